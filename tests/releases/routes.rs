//! The HTTP routes and the metrics of each release, at a running node.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::authority::Authority;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};

use crate::sample::{RELEASES, SampleNode, data, has_all_lines};
use crate::site::FORMAT_5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "three metrics of the process need /proc")]
async fn the_routes_and_metrics_of_each_release_are_served() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT_5.centre).await?;
    // Only a port with a certificate has its metrics.
    let (folder, certificate) = (tempfile::tempdir()?, Authority::new("test")?.server(&["localhost"])?);
    for (name, pem) in [("CERT", &certificate.certificate), ("KEY", &certificate.key)] {
        fs::write(folder.path().join(name), pem)?;
        let variable = format!("PORTCULLIS__ADAPTERS__TLS__{name}");
        node.cluster
            .node_mut(1)?
            .set_environment(&variable, &folder.path().join(name));
    }
    node.start().await?;
    ensure!(node.is_allowed("ada", "lovelace").await? && !node.is_allowed("ada", "wrong").await?);
    let client = Client::builder().no_proxy().redirect(Policy::none());
    let client = client.tls_danger_accept_invalid_certs(true).build()?;
    let mut site = SampleNode::with_folder(FORMAT_5.site).await?;
    site.start().await?;
    let mut metrics = String::new();
    for source in [&node, &site] {
        let request = client.get(format!("http://{}/metrics", source.cluster.node(1)?.http));
        metrics += &request.send().await?.text().await?;
    }
    site.cluster.passed()?;
    let metrics = metric_lines(&metrics);

    for release in RELEASES {
        has_all_lines(&format!("{release}/metrics.txt"), &metrics)?;
        for route in fs::read_to_string(data(release).join("routes.txt"))?.lines() {
            ensure!(is_served(&node, &client, route).await?, "`{route}` is gone");
        }
    }
    for unknown in [
        "http GET /nothing",
        "http GET /logout",
        "http POST /help",
        "http GET /api/v5/nothing",
        "http PUT /api/v5/banned",
        "http POST /portcullis.v1.Users/Nothing",
        "http POST /portcullis.v1.Nothing/Get",
        "adapters POST /emqx/nothing",
        "adapters POST /grpc.AuthService/Nothing",
    ] {
        ensure!(!is_served(&node, &client, unknown).await?, "`{unknown}` seems to exist");
    }
    node.cluster.passed()
}

/// The type and the labels of each metric.
fn metric_lines(text: &str) -> Vec<String> {
    let mut lines = BTreeSet::new();
    for line in text.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            lines.insert(name_and_type.to_owned());
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let labels = labels.split("\",").filter_map(|label| label.split_once('='));
            lines.extend(labels.map(|(label, _)| format!("{name} label {label}")));
        }
    }
    lines.into_iter().collect()
}

/// `route` is the port, the method and the path. The request has no session and no body, so it changes nothing.
async fn is_served(node: &SampleNode, client: &Client, route: &str) -> Result<bool> {
    let [port, method, path] = route.split(' ').collect::<Vec<_>>()[..] else {
        anyhow::bail!("`{route}` is no route");
    };
    let addresses = node.cluster.node(1)?;
    let url = match port {
        "http" => format!("http://{}", addresses.http),
        _ => format!("https://{}", addresses.adapters),
    };
    let path = path.replace("{key}", &node.admin_key);
    let segments = path
        .split('/')
        .map(|part| if part.starts_with('{') { "1" } else { part });
    let request = client.request(
        method.parse()?,
        format!("{url}{}", segments.collect::<Vec<_>>().join("/")),
    );
    let request = request.header("sec-fetch-site", "same-origin");
    let response = request.header("x-portcullis-key", &node.admin_key).send().await?;
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    // The dashboard answers a GET that a path does not have with a redirect to its parent.
    let is_fallback = method == "GET" && header("location").is_some_and(|to| !to.starts_with("/login"));
    let is_unknown = [
        StatusCode::NOT_FOUND,
        StatusCode::METHOD_NOT_ALLOWED,
        StatusCode::NOT_IMPLEMENTED,
    ]
    .contains(&response.status());
    Ok(!is_unknown && header("grpc-status") != Some("12") && !is_fallback)
}
