//! Real nodes with a mock of an OpenID provider. `src/server/admin/tests` has the sign-ins, and the browser tests have real providers.

use std::fs;

use anyhow::{Result, ensure};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::{Cluster, node_binary, wait_for};
use serde_json::json;

use crate::command_line::shell::Shell;

struct Provider {
    server: AuthServer,
    key: Ed25519KeyPair,
}

impl Provider {
    /// Its token endpoint refuses each code, and does not look at the client.
    async fn start() -> Result<Self> {
        let key = Ed25519KeyPair::generate()?;
        let server = AuthServer::start(|_| Reply::HangUp).await?;
        let issuer = server.url();
        let document = json!({
            "issuer": issuer, "jwks_uri": format!("{issuer}/keys"), "token_endpoint": format!("{issuer}/token"),
            "authorization_endpoint": format!("{issuer}/page"),
        });
        let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key())}]});
        server.decide(move |request| match request.line() {
            "GET /keys" => Reply::json(&keys),
            "POST /token" => Reply::Raw(
                "HTTP/1.1 400 Bad Request".into(),
                br#"{"error": "invalid_grant"}"#.into(),
            ),
            _ => Reply::json(&document),
        });
        Ok(Self { server, key })
    }

    async fn is_accepted_by(&self, shell: &Shell) -> Result<bool> {
        let parts = [
            json!({"alg": "EdDSA"}),
            json!({"iss": self.server.url(), "sub": "meter"}),
        ];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()));
        let login = format!("login --username meter --token-stdin <<< {signed}.{signature}");
        Ok(shell.run(&login).await?.status.success())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_new_issuer_counts_after_a_change() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let old = Provider::start().await?;
    let new = Provider::start().await?;
    let settings = json!({"mechanism": "jwt", "issuer": old.server.url(), "username_claim": "sub"});
    shell.text(&format!("authenticator create -f - <<< {settings}")).await?;
    wait_for("the old issuer", async || {
        Ok(old.is_accepted_by(&shell).await?.then_some(()))
    })
    .await?;

    shell
        .text(&format!(
            "authenticator update jwt --set issuer={} --test",
            new.server.url()
        ))
        .await?;
    ensure!(!old.is_accepted_by(&shell).await?);
    wait_for("the new issuer", async || {
        Ok(new.is_accepted_by(&shell).await?.then_some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_test_of_a_provider_runs_on_every_node_and_says_what_it_could_not_check() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let leader = cluster.leader().await?;
    let shell = Shell::new(&cluster, leader)?;
    let provider = Provider::start().await?;
    let without_file = leader % 3 + 1;
    for id in cluster.ids().into_iter().filter(|id| *id != without_file) {
        let secrets = cluster.node(id)?.data_dir().join("secrets");
        fs::create_dir_all(&secrets)?;
        fs::write(secrets.join("sso-secret"), "secret")?;
    }
    let settings = json!({
        "issuer": provider.server.url(), "client_id": "portcullis", "client_secret": "file:sso-secret",
        "dashboard_url": "https://dashboard.test", "roles": ["admin if groups = ops"],
    });
    let set = format!("operator sign-in set -f - <<< {settings}");
    shell
        .refused(&set, &format!("has failed on node {without_file}: "))
        .await?;

    cluster.node_mut(without_file)?.kill().await?;
    shell.text(&set).await?;
    let tested = shell.run("operator sign-in test").await?;
    let output = String::from_utf8(tested.stdout)?;
    let warnings = String::from_utf8(tested.stderr)?;
    ensure!(
        output.contains("on 2 nodes") && output.contains("the secret, the redirect URI"),
        "{output}"
    );
    ensure!(
        warnings.contains(&format!("node {without_file} has not run the test")),
        "{warnings}"
    );
    cluster.passed()
}
