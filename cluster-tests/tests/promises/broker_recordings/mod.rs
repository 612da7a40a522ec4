//! Replays the conversations of real EMQX and VerneMQ brokers with the example fleet. Neither broker runs here.

mod emqx;
mod vernemq;

use std::fs;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::calls::{create_authenticator, create_built_in};
use cluster_tests::conformance::merge;
use cluster_tests::guesses::turn_limits_off;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, Options, node_binary};
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use crate::command_line::shell::Shell;

const FLEET: &str = "\
rules set --group meters 'allow publish data/${client_attrs.site}/${username}/#'
rules set --group readers 'allow subscribe data/#'
user create meter-001 --group meters --attribute site=east --password-stdin <<< secret-001
user create meter-002 --group meters --attribute site=east --password-stdin <<< secret-002
user create billing --group readers --password-stdin <<< secret-billing";

struct FleetNode {
    cluster: Cluster,
    shell: Shell,
    http: Client,
}

impl FleetNode {
    async fn start() -> Result<Self> {
        let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
        let client = cluster.client(1).await?;
        turn_limits_off(&client).await?;
        let mut tokens = hs256_authenticator();
        let claims = json!({"username_claim": "sub", "groups_claim": "roles", "attribute_claims": {"site": "site"}});
        merge(&mut tokens["settings"], claims);
        create_authenticator(&client, tokens).await?;
        create_built_in(&client, json!({})).await?;
        let shell = Shell::new(&cluster, 1)?;
        shell.script(FLEET).await?;
        Ok(Self {
            cluster,
            shell,
            http: Client::builder().no_proxy().build()?,
        })
    }

    fn post(&self, recorded: &Value) -> Result<RequestBuilder> {
        let path = recorded["path"].as_str().context("no path")?;
        Ok(self
            .http
            .post(format!("http://{}{path}", self.cluster.node(1)?.adapters)))
    }
}

fn recording(file: &str) -> Result<Vec<Value>> {
    let text = fs::read_to_string(format!("{}/data/{file}", env!("CARGO_MANIFEST_DIR")))?;
    Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Signs a recorded token with the secret of the tests. A token that has expired since loses its expiry.
fn renew_token(login: &mut Value) -> Result<()> {
    const YEAR_2100: u64 = 4_102_444_800;
    let Some(token) = login["password"].as_str().filter(|text| text.starts_with("eyJ")) else {
        return Ok(());
    };
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).context("no claims")?)?;
    let mut claims: serde_json::Map<String, Value> = serde_json::from_slice(&payload)?;
    claims.retain(|name, value| name != "exp" || value.as_u64() >= Some(YEAR_2100));
    login["password"] = hs256_token(&claims.into()).into();
    Ok(())
}
