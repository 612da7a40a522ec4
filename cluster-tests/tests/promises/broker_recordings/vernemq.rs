//! The webhooks of VerneMQ 2.1.2 and 2.2.0.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::authority::Authority;
use cluster_tests::calls::{create_authenticator, create_user};
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use super::{FleetNode, recording, renew_token};

/// The login of a built-in user before one of its questions. The recording has each shape of a login only once.
fn left_out_login(question: &Value) -> Option<Value> {
    let password = match question["username"].as_str()? {
        "billing" => "secret-billing",
        "meter-001" => "secret-001",
        _ => return None,
    };
    let mut login = question.clone();
    login["password"] = password.into();
    Some(login)
}

async fn replay(file: &str) -> Result<()> {
    let node = FleetNode::start().await?;
    let client = node.cluster.client(1).await?;
    // VerneMQ replaces each byte that is not UTF-8, so only the first of these two passwords can be right.
    create_user(&client, "fffd", "a\u{fffd}b").await?;
    create_user(&client, "latin", "Zähler").await?;
    // The recording lacks the authority of its certificate.
    let authority = Authority::new("fleet")?;
    let certificate = CertificateDer::from_pem_slice(authority.client("meter-003")?.certificate.as_bytes())?;
    let settings = json!({"cacertfile": authority.certificate});
    create_authenticator(&client, json!({"mechanism": "certificate", "settings": settings})).await?;
    node.shell
        .script("user create meter-003 --authenticator certificate --group meters --attribute site=east")
        .await?;

    let exchanges = recording(file)?;
    assert_eq!(exchanges.len(), 55);
    for recorded in exchanges {
        let mut text = recorded["body"].as_str().context("no body")?.to_owned();
        let sent: Value = serde_json::from_str(&text)?;
        let mut renewed = sent.clone();
        renew_token(&mut renewed)?;
        if sent["client_cert"].is_string() {
            renewed["client_cert"] = STANDARD.encode(&certificate).into();
        }
        if renewed != sent {
            text = renewed.to_string();
        }
        let hook = recorded["headers"]["vernemq-hook"].as_str().context("no hook")?;
        let send = async |hook: &str, text: String| {
            let request = node.post(&recorded)?.header("vernemq-hook", hook).body(text);
            anyhow::Ok(request.basic_auth("portcullis", Some(node.shell.key())).send().await?)
        };
        if !hook.contains("register")
            && let Some(login) = left_out_login(&sent)
        {
            send("auth_on_register", login.to_string()).await?;
        }
        let response = send(hook, text).await?;
        assert_eq!(response.status().as_u16(), recorded["status"], "{sent}");
        assert_eq!(response.text().await?, recorded["response"], "{sent}");
    }
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_versions_get_the_recorded_responses() -> Result<()> {
    replay("vernemq/2.1.2.ndjson").await?;
    replay("vernemq/2.2.0.ndjson").await
}
