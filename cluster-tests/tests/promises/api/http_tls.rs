//! TLS on the HTTP port.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::{Options, TIMEOUT, node_binary, wait_for};
use reqwest::{Certificate, Client, Version};
use toml::Table;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn monitoring_works_over_tls_with_http_1_and_http_2() -> Result<()> {
    let authority = Authority::new("http")?;
    let folder = tempfile::tempdir()?;
    let (cert, key) = authority.local_server()?.write(folder.path(), "node")?;
    let mut tls = Table::new();
    tls.insert("cert".into(), cert.display().to_string().into());
    tls.insert("key".into(), key.display().to_string().into());
    let cluster = Options::new(node_binary!(), 1).set("http", "tls", tls).start().await?;
    let trusted = Certificate::from_pem(authority.certificate.as_bytes())?;
    let client = || Client::builder().tls_certs_only([trusted.clone()]).timeout(TIMEOUT);
    let port = cluster.node(1)?.http.port();
    for (client, version) in [(client(), Version::HTTP_2), (client().http1_only(), Version::HTTP_11)] {
        let client = client.build()?;
        for (path, expected) in [
            ("readyz", "ready\n"),
            ("healthz", "ok\n"),
            ("metrics", "portcullis_ready 1\n"),
        ] {
            let response = client.get(format!("https://localhost:{port}/{path}")).send().await?;
            ensure!(
                response.status() == 200 && response.version() == version,
                "{response:?}"
            );
            let text = response.text().await?;
            ensure!(text.contains(expected), "{text}");
        }
    }
    let untrusting = Client::builder().timeout(TIMEOUT).build()?;
    let refused = untrusting.get(format!("https://localhost:{port}/healthz")).send().await;
    ensure!(refused.is_err(), "a certificate of an unknown authority was accepted");
    let plain = Client::new()
        .get(format!("http://localhost:{port}/healthz"))
        .send()
        .await;
    ensure!(plain.is_err(), "HTTP without TLS was accepted");
    ensure!(
        !cluster.node(1)?.log().contains("without TLS"),
        "the node warns though TLS is on"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_reload_and_foreign_host_names_are_refused() -> Result<()> {
    let (old, new, clients, folder) = (
        Authority::new("old")?,
        Authority::new("new")?,
        Authority::new("clients")?,
        tempfile::tempdir()?,
    );
    let (cert, key) = old.local_server()?.write(folder.path(), "node")?;
    let [ca, crl] = ["ca", "crl"].map(|name| folder.path().join(name));
    std::fs::write(&ca, &clients.certificate)?;
    std::fs::write(&crl, clients.revocation_list("eve")?)?;
    let tls = toml::Value::try_from(serde_json::json!({"cert": cert, "key": key, "ca": ca, "crl": crl}))?;
    let cluster = Options::new(node_binary!(), 1)
        .set("http", "tls", tls)
        .set("http", "hosts", vec!["auth.example"])
        .start()
        .await?;
    let url = format!("https://localhost:{}/metrics", cluster.node(1)?.http.port());
    let request = |trusted: &Authority, name| {
        let own = clients.client(name)?;
        let client = Client::builder()
            .http1_only()
            .tls_certs_only([Certificate::from_pem(trusted.certificate.as_bytes())?]);
        anyhow::Ok(
            client
                .identity(reqwest::Identity::from_pem(
                    [own.certificate, own.key].concat().as_bytes(),
                )?)
                .build()?
                .get(&url),
        )
    };
    for (host, status) in [
        ("Auth.example:1", 200),
        ("[::1]", 200),
        ("attacker.example", 421),
        ("localhost.example", 421),
    ] {
        assert_eq!(
            request(&old, "bob")?.header("host", host).send().await?.status(),
            status,
            "{host}"
        );
    }

    std::fs::write(&cert, "broken")?;
    cluster.node(1)?.reload()?;
    cluster.wait_for_log(1, "certificate not reloaded").await?;
    let metrics = request(&old, "bob")?.send().await?.text().await?;
    // The certificates of the tests expire in the year 4096.
    for line in [
        "reload_failing{port=\"http\"} 1",
        "expiry_timestamp_seconds{port=\"http\"} 67090118400",
    ] {
        ensure!(metrics.contains(line), "{metrics}");
    }

    std::fs::write(&crl, clients.revocation_list("bob")?)?;
    new.local_server()?.write(folder.path(), "node")?;
    cluster.node(1)?.reload()?;
    wait_for("the new certificate", async || {
        Ok(Some(request(&new, "ann")?.send().await?))
    })
    .await?;
    assert!(
        request(&new, "bob")?.send().await.is_err(),
        "a revoked certificate works"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_names_of_the_certificate_are_served_and_health_checks_may_send_any() -> Result<()> {
    let authority = Authority::new("http")?;
    let folder = tempfile::tempdir()?;
    let issue = |name| authority.server(&["localhost", name])?.write(folder.path(), "node");
    let (cert, key) = issue("*.old.example")?;
    let tls = toml::Value::try_from(serde_json::json!({"cert": cert, "key": key}))?;
    let cluster = Options::new(node_binary!(), 1).set("http", "tls", tls).start().await?;
    let trusted = Certificate::from_pem(authority.certificate.as_bytes())?;
    let client = Client::builder().http1_only().tls_certs_only([trusted]).build()?;
    let port = cluster.node(1)?.http.port();
    let status = async |host: &str, path: &str| {
        let request = client.get(format!("https://localhost:{port}/{path}"));
        anyhow::Ok(request.header("host", host).send().await?.status())
    };

    for (host, path, expected) in [
        ("node1.old.example:7602", "metrics", 200),
        ("node1.old.example", "login", 200),
        ("new.example", "metrics", 421),
        ("new.example", "login", 421),
        ("new.example", "healthz", 200),
        ("outbound|7600||portcullis", "readyz", 200),
    ] {
        assert_eq!(status(host, path).await?, expected, "{host} {path}");
    }

    issue("new.example")?;
    cluster.node(1)?.reload()?;
    wait_for("the new name", async || {
        Ok((status("new.example", "metrics").await? == 200).then_some(()))
    })
    .await?;
    assert_eq!(status("node1.old.example", "metrics").await?, 421);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_certificate_stops_the_start_and_is_named() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cert, _) = Authority::new("one")?.local_server()?.write(folder.path(), "one")?;
    let (_, key) = Authority::new("other")?.local_server()?.write(folder.path(), "other")?;
    let mut tls = Table::new();
    tls.insert("cert".into(), cert.display().to_string().into());
    tls.insert("key".into(), key.display().to_string().into());
    let mut cluster = Options::new(node_binary!(), 1)
        .set("http", "tls", tls)
        .prepare()
        .await?;
    cluster.start_all()?;
    let status = cluster.node_mut(1)?.exited(Duration::from_secs(30)).await?;
    ensure!(!status.success(), "{status}");
    let expected = format!("cannot use `http.tls`: `{}`: it is not the key", key.display());
    wait_for("the reason", async || {
        Ok(cluster.node(1)?.log().contains(&expected).then_some(()))
    })
    .await?;
    cluster.passed()
}
