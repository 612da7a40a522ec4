//! A rolling restart behind a real load balancer that checks `/readyz`, and never repeats a request.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::servers::find_conda;
use cluster_tests::{Options, TIMEOUT, let_pass, node_binary, wait_for};
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::adapters::setup::{ADA, AdapterTest};

const CLIENTS: usize = 4;

async fn log_in(http: &reqwest::Client, proxy: SocketAddr, key: &str) -> Result<Value> {
    let request = http.post(format!("http://{proxy}/portcullis.v1.Login/Authenticate"));
    let credentials = json!({"username": ADA.0, "passwordText": ADA.1});
    let response = request.bearer_auth(key).body(credentials.to_string()).send().await?;
    let status = response.status();
    let text = response.text().await?;
    ensure!(status == 200 && text.contains("ALLOW"), "{status}: {text}");
    Ok(serde_json::from_str(&text)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_fails_no_login() -> Result<()> {
    let mut test = AdapterTest::start_with(Options::new(node_binary!(), 3)).await?;
    let proxy = test.ports.take()?;
    let mut servers = Vec::new();
    for id in test.cluster.ids() {
        servers.push(json!({"url": format!("http://{}", test.cluster.node(id)?.http)}));
    }
    let check = json!({"path": "/readyz", "interval": "1s", "timeout": "900ms"});
    let routes = json!({"http": {
        "routers": {"nodes": {"rule": "PathPrefix(`/`)", "service": "nodes"}},
        "services": {"nodes": {"loadBalancer": {"servers": servers, "healthCheck": check}}},
    }});
    test.write("routes.yaml", &routes.to_string())?;
    let arguments = [
        &format!("--entrypoints.web.address={proxy}"),
        "--providers.file.filename=routes.yaml",
        "--global.checknewversion=false",
    ];
    let _traefik = test.serve(find_conda("traefik", "traefik")?, &arguments, proxy).await?;
    let http = reqwest::Client::new();
    let key = test.key.clone();
    wait_for("Traefik to load its routes", async || {
        log_in(&http, proxy, &key).await.map(Some)
    })
    .await?;

    let last_node = Cell::new(0);
    let is_done = Cell::new(false);
    let logins = (0..CLIENTS).map(async |_| {
        while !is_done.get() {
            let response = log_in(&http, proxy, &key).await?;
            last_node.set(response["node"].as_str().unwrap_or_default().parse()?);
            let_pass(Duration::from_millis(5)).await;
        }
        anyhow::Ok(())
    });
    let restarts = async {
        for id in test.cluster.ids() {
            // The balancer has checked the node, and uses it.
            let_pass(Duration::from_secs(2)).await;
            let node = test.cluster.node_mut(id)?;
            node.terminate()?;
            ensure!(node.exited(TIMEOUT).await?.success());
            node.start()?;
            wait_for("the balancer to use the node again", async || {
                Ok((last_node.get() == id).then_some(()))
            })
            .await?;
        }
        is_done.set(true);
        Ok(())
    };
    tokio::try_join!(try_join_all(logins), restarts)?;
    test.passed()
}
