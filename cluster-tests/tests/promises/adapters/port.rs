//! Who may use the adapters' port: keys, their limits, and client certificates.

use anyhow::Result;
use cluster_tests::authority::{Authority, CertifiedKey};
use cluster_tests::calls::{
    BUILT_IN, authenticate, create_built_in, create_user_of, credentials, login, with_listener,
};
use cluster_tests::{Options, node_binary};
use reqwest::{Certificate, Client, Identity};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::process::Command;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tonic::Code;

use super::contracts::send;
use super::setup::{ADA, AdapterTest, ROOT, output_of, python_program};
use crate::command_line::cli::succeed;

const LOGIN: &str = "/rabbitmq/user?username=root&password=pw";

/// Returns the last line of the output, which is the key.
async fn create_key(test: &AdapterTest, options: &[&str]) -> Result<String> {
    let output = succeed(
        &test.cluster,
        &[&["operator", "create", "other", "--role"], options].concat(),
    )
    .await?;
    Ok(output.lines().last().unwrap().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_works_in_every_form_and_only_within_its_limits() -> Result<()> {
    let (test, http) = (AdapterTest::start().await?, Client::new());
    let http_2 = Client::builder().http2_prior_knowledge().build()?;
    for (key, status) in [(test.key.clone(), 200), (format!("{}0", test.key), 401)] {
        for request in [
            http.get(test.url(LOGIN)).bearer_auth(&key),
            http.get(test.url(LOGIN)).basic_auth("any", Some(&key)),
            http.get(test.url(LOGIN)).header("user-agent", &key),
            http.get(test.url(&format!("/key/{key}{LOGIN}"))),
            http_2.get(test.url(LOGIN)).header("x-portcullis-key", &key),
        ] {
            assert_eq!(request.send().await?.status(), status);
        }
    }
    let get = async |path: &str, key: &str| send(http.get(test.url(path)).bearer_auth(key)).await;
    assert_eq!(
        get("/forward-auth", &test.key).await?,
        "401 the API key is missing, not valid or expired"
    );
    for path in ["/", "/login", "/metrics", "/portcullis.v1.Users/List"] {
        assert!(get(path, &test.key).await?.starts_with("404"), "{path}");
    }

    assert!(
        get(LOGIN, &create_key(&test, &["viewer"]).await?)
            .await?
            .starts_with("403")
    );
    let only_emqx = create_key(&test, &["client", "--adapter", "emqx"]).await?;
    assert!(
        get("/emqx/authenticate?username=root&password=pw", &only_emqx)
            .await?
            .contains("allow")
    );
    assert!(get(LOGIN, &only_emqx).await?.starts_with("403"));
    let limited = test.cluster.client_with_key(1, Some(only_emqx)).await?;
    assert_eq!(
        login(&limited, "root", "pw").await.unwrap_err().code(),
        Code::PermissionDenied
    );

    let admin = test.cluster.client(1).await?;
    assert!(create_key(&test, &["client", "--chain", "shop"]).await.is_err());
    for chain in ["shop", "rabbitmq"] {
        create_built_in(&admin, json!({"chain": chain})).await?;
        create_user_of(&admin, chain, BUILT_IN, chain, "pw").await?;
    }
    let only_shop = create_key(&test, &["client", "--chain", "shop"]).await?;
    for (key, own_user) in [(&test.key, "rabbitmq"), (&only_shop, "shop")] {
        for user in ["root", "rabbitmq", "shop"] {
            assert_eq!(
                get(&LOGIN.replace("root", user), key).await? == "200 allow",
                user == own_user,
                "{user}"
            );
        }
    }
    let limited = test.cluster.client_with_key(1, Some(only_shop.clone())).await?;
    for (listener, error) in [
        ("tcp:default", None),
        ("global", Some(Code::PermissionDenied)),
        ("rabbitmq", Some(Code::PermissionDenied)),
    ] {
        let response = authenticate(&limited, with_listener(listener, credentials("shop", "pw"))).await;
        assert_eq!(response.err().map(|status| status.code()), error, "{listener}");
    }
    // Without its chain, the key does not reach `global`.
    succeed(&test.cluster, &["authenticator", "delete", BUILT_IN, "--chain", "shop"]).await?;
    assert_eq!(get(LOGIN, &only_shop).await?, "200 deny");
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_replaces_the_key_for_exhook_and_go_auth() -> Result<()> {
    let (authority, folder) = (Authority::new("adapters")?, tempfile::tempdir()?);
    let (cert, key) = authority.local_server()?.write(folder.path(), "node")?;
    let tls = toml::Value::try_from(json!({"cert": cert, "key": key}))?;
    let test = AdapterTest::start_with(Options::new(node_binary!(), 1).set("adapters", "tls", tls)).await?;
    let (known, unknown) = (Authority::new("any")?.client("broker")?, authority.client("broker")?);
    let fingerprint = hex::encode(Sha256::digest(CertificateDer::from_pem_slice(
        known.certificate.as_bytes(),
    )?));
    for (role, is_created) in [("admin", false), ("client", true), ("client", false)] {
        assert_eq!(
            create_key(&test, &[role, "--certificate-sha256", &fingerprint])
                .await
                .is_ok(),
            is_created
        );
    }

    let address = format!("localhost:{}", test.node.port());
    for (identity, key, status) in [
        (Some(&known), "", 200),
        (Some(&unknown), "", 401),
        (None, "", 401),
        (None, &test.key, 200),
    ] {
        let mut client = Client::builder()
            .http1_only()
            .tls_certs_only([Certificate::from_pem(authority.certificate.as_bytes())?]);
        if let Some(CertifiedKey { certificate, key }) = identity {
            client = client.identity(Identity::from_pem(format!("{certificate}{key}").as_bytes())?);
        }
        let request = client
            .build()?
            .get(format!("https://{address}{LOGIN}"))
            .header("x-portcullis-key", key);
        assert_eq!(request.send().await?.status(), status);
    }

    test.write("ca.pem", &authority.certificate)?;
    let (cert, key) = known.write(folder.path(), "client")?;
    let mut python = Command::new(python_program("python")?);
    python
        .env("PYTHONPATH", format!("{ROOT}/cluster-tests/proto"))
        .current_dir(&test.folder);
    python
        .arg(format!("{ROOT}/cluster-tests/data/grpc_adapters.py"))
        .args([&address, ADA.1, "ca.pem"])
        .args([cert, key]);
    output_of(&mut python).await?;
    test.passed()
}
