//! Certificates, rotation and namespaces through Mosquitto, and certificates in the requests of other brokers.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::{Mosquitto, find};
use cluster_tests::wait_for;
use serde_json::json;
use tokio::process::Command;

use super::mqtt::{Subscriber, publish};
use super::setup::{AdapterTest, SUPERUSER, run};
use crate::command_line::shell::Shell;
use crate::logins::certificates::Certificates;

/// The lines for a broker whose plugin knows all nodes, and waits long enough for a busy machine.
pub(super) fn plugin_lines(test: &AdapterTest) -> Result<String> {
    Ok(default_plugin_lines(test)? + "plugin_opt_timeout_ms 5000\n")
}

/// The same with the default of each option.
pub(super) fn default_plugin_lines(test: &AdapterTest) -> Result<String> {
    let nodes = test
        .cluster
        .ids()
        .into_iter()
        .map(|id| Ok(test.cluster.node(id)?.adapters));
    plugin_lines_for(test, &nodes.collect::<Result<Vec<_>>>()?)
}

/// The same for a plugin that asks these addresses.
pub(super) fn plugin_lines_for(test: &AdapterTest, nodes: &[SocketAddr]) -> Result<String> {
    let plugin = Mosquitto::build_plugin(test.folder.path())?;
    let urls: String = nodes.iter().map(|node| format!("http://{node} ")).collect();
    Ok(format!(
        "plugin {}\nplugin_opt_url {urls}\nplugin_opt_api_key {}\n",
        plugin.display(),
        test.key
    ))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_admits_certificates_rotated_passwords_and_users_of_namespaces() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let (shell, tls) = (Shell::new(&test.cluster, 1)?, test.ports.take()?);
    let files = Certificates::create(&shell).await?;
    let [trusted, own, key] = ["both.crt", "server.crt", "device.key"].map(|name| files.path(name));
    let listener = format!(
        "listener {} 127.0.0.1\ncafile {trusted}\ncertfile {own}\nkeyfile {key}\nrequire_certificate true",
        tls.port()
    );
    let broker = Mosquitto::start(&(plugin_lines(&test)? + listener.as_str())).await?;
    let mut observer = Subscriber::start(broker.address(), SUPERUSER, "#")
        .await?
        .context("cannot subscribe")?;
    let connects = async |certificate: &str, options: &str| {
        let line = format!(
            "-h 127.0.0.1 -p {} --cafile {trusted} --key {key} --cert {} -q 1 -m x {options}",
            tls.port(),
            files.path(certificate)
        );
        anyhow::Ok(
            run(Command::new(find("mosquitto_pub", "mosquitto-clients")?).args(line.split(' ')))
                .await?
                .status
                .success(),
        )
    };
    for (certificate, name) in [
        ("revoked.crt", ""),
        ("foreign.crt", ""),
        ("expired.crt", ""),
        ("stranger.crt", ""),
        ("ada.crt", " -u root"),
    ] {
        assert!(
            !connects(certificate, &format!("-t devices/ada/denied{name}")).await?,
            "{certificate}"
        );
    }
    assert!(connects("ada.crt", "-t devices/bob/a").await? && connects("ada.crt", "-t devices/ada/a").await?);
    assert_eq!(observer.next_topic().await?, "devices/ada/a");
    wait_for("the reasons", async || {
        let denials = shell.text("denials").await?;
        Ok(["CERTIFICATE_REVOKED", "CERTIFICATE_NAME_MISMATCH"]
            .iter()
            .all(|reason| denials.contains(reason))
            .then_some(()))
    })
    .await?;
    brokers_pass_certificates(&test, &files).await?;
    a_rotation_denies_nobody(&shell, broker.address()).await?;

    shell
        .script(
            "
        authenticator update password_based:built_in_database --set namespace_separator=:
        user create ada --namespace acme --password-stdin <<< acme
        rules set --namespace acme 'deny all devices/#' 'allow all acme/${username}'",
        )
        .await?;
    for topic in ["devices/ada/b", "acme/ada"] {
        assert!(publish(broker.address(), ("acme:ada", "acme"), topic).await?);
    }
    assert_eq!(observer.next_topic().await?, "acme/ada");
    let tenant = Mosquitto::start(&(plugin_lines(&test)? + "plugin_opt_namespace acme")).await?;
    assert!(
        publish(tenant.address(), ("ada", "acme"), "a").await? && !publish(tenant.address(), SUPERUSER, "a").await?
    );
    test.passed()
}

async fn a_rotation_denies_nobody(shell: &Shell, broker: SocketAddr) -> Result<()> {
    let password = async |line| {
        anyhow::Ok(
            shell.json(line).await?["generated"]["password"]
                .as_str()
                .context("no password")?
                .to_owned(),
        )
    };
    let old = password("user create pump --generate").await?;
    let mut connected = Connect::new("pump", &old).attempt(broker).await?.context("refused")?;
    let new = password("user rotate pump --generate --overlap 1h").await?;
    assert!(publish(broker, ("pump", &old), "a").await? && publish(broker, ("pump", &new), "a").await?);
    shell.text("user update pump --end-overlap").await?;
    assert!(!publish(broker, ("pump", &old), "a").await?);
    connected.ping().await
}

/// EMQX and VerneMQ do not run here. Both send the DER in base64: `emqx_channel` and `vmq_webhooks_plugin`.
async fn brokers_pass_certificates(test: &AdapterTest, files: &Certificates) -> Result<()> {
    let der = base64::engine::general_purpose::STANDARD.encode(std::fs::read(files.path("ada.der"))?);
    for (path, field, allowed) in [
        ("/emqx/authenticate", "cert_pem", "\"allow\""),
        ("/vernemq", "client_cert", "\"ok\""),
    ] {
        for certificate in [&der, "undefined", ""] {
            let request = reqwest::Client::new()
                .post(test.url(path))
                .bearer_auth(&test.key)
                .header("vernemq-hook", "auth_on_register");
            let response = request
                .body(json!({"clientid": "a", field: certificate}).to_string())
                .send()
                .await?
                .text()
                .await?;
            assert_eq!(response.contains(allowed), certificate == der, "{path}: {response}");
        }
    }
    Ok(())
}
