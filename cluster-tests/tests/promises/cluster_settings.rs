//! Cluster settings.

use anyhow::Result;
use cluster_tests::calls::{authenticate, credentials, faulty_fields, message, reason_of};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::command_line::cli::{ask, errors, json as output};

async fn set(client: &Client, request: Value) -> Result<v1::ClusterSettings, Status> {
    let request: v1::UpdateSettingsRequest = message(request).map_err(|why| Status::internal(why.to_string()))?;
    Ok(client.nodes().update_settings(request).await?.into_inner())
}

async fn get(client: &Client) -> Result<v1::ClusterSettings, Status> {
    Ok(client
        .nodes()
        .get_settings(v1::GetSettingsRequest {})
        .await?
        .into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_apply_on_every_node_and_invalid_changes_are_refused() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    omitted_settings_stay_unchanged(&cluster).await?;
    a_cluster_setting_applies_on_every_node(&cluster).await?;
    session_limits_apply_on_every_node(&cluster).await?;
    an_invalid_settings_change_is_refused(&cluster).await?;
    cluster.passed()
}

async fn omitted_settings_stay_unchanged(cluster: &Cluster) -> Result<()> {
    let [one, two, three] = [
        cluster.client(1).await?,
        cluster.client(2).await?,
        cluster.client(3).await?,
    ];
    set(&one, json!({ "settings": { "detailedReasons": true } })).await?;
    let both = set(&two, json!({ "settings": { "maxStaleness": "90s" } })).await?;
    assert_eq!(
        (both.detailed_reasons, both.no_authenticator().as_str_name()),
        (Some(true), "ALLOW")
    );
    let last = set(
        &three,
        json!({ "settings": { "noAuthenticator": "DENY", "detailedReasons": false } }),
    )
    .await?;
    assert_eq!(last.detailed_reasons, Some(false));
    assert_eq!(last.max_staleness.map(|bound| bound.seconds), Some(90));
    for client in [&one, &two, &three] {
        assert_eq!(get(client).await?, last);
    }
    Ok(())
}

async fn a_cluster_setting_applies_on_every_node(cluster: &Cluster) -> Result<()> {
    set(
        &cluster.client(1).await?,
        json!({ "settings": { "detailedReasons": true } }),
    )
    .await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        wait_for(&format!("the exact reason on node {id}"), async || {
            let response = authenticate(&client, credentials("unknown", "x")).await?;
            Ok((response.reason() == v1::Reason::UnknownUser).then_some(()))
        })
        .await?;
    }
    Ok(())
}

async fn an_invalid_settings_change_is_refused(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(cluster.follower().await?).await?;
    let before = set(&client, json!({ "settings": { "maxStaleness": "90s" } })).await?;
    for (request, fields) in [
        (json!({ "settings": {} }), &["update_mask"][..]),
        (
            json!({ "settings": { "maxStaleness": "0s" }, "updateMask": ["max_staleness", "no_authenticator"] }),
            &["max_staleness", "no_authenticator"],
        ),
        (
            json!({ "settings": {}, "updateMask": ["max_stalenes", "detailed_reasons"] }),
            &["detailed_reasons", "update_mask"],
        ),
        (json!({}), &["settings"]),
    ] {
        let status = set(&client, request.clone())
            .await
            .expect_err("the settings were accepted");
        assert_eq!(status.code(), Code::InvalidArgument, "{request}");
        assert_eq!(faulty_fields(&status), fields, "{request}");
    }
    let stale = json!({
        "settings": { "detailedReasons": true },
        "ifRevision": (before.revision + 1).to_string(),
    });
    let status = set(&client, stale).await.expect_err("the revision does not match");
    assert_eq!(
        (status.code(), &*reason_of(&status)),
        (Code::Aborted, "REVISION_MISMATCH")
    );
    assert_eq!(get(&client).await?, before);
    let right = json!({
        "settings": { "detailedReasons": true },
        "ifRevision": before.revision.to_string(),
    });
    assert!(set(&client, right).await?.revision > before.revision);
    Ok(())
}

async fn session_limits_apply_on_every_node(cluster: &Cluster) -> Result<()> {
    let set = [
        "settings",
        "--output",
        "json",
        "set",
        "--session-idle",
        "10m",
        "--session-lifetime",
        "8h",
    ];
    let changed = output(&ask(cluster, 1, &set, "").await?)?;
    assert_eq!(
        (&changed["sessionIdle"], &changed["sessionLifetime"]),
        (&"600s".into(), &"28800s".into())
    );
    let other = ["settings", "--output", "json", "set", "--detailed-reasons", "true"];
    let last = output(&ask(cluster, 2, &other, "").await?)?;
    assert_eq!(last["sessionIdle"], "600s");
    let short = ask(cluster, 2, &["settings", "set", "--session-idle", "10s"], "").await?;
    assert!(
        !short.status.success() && errors(&short).contains("`session_idle`"),
        "{}",
        errors(&short)
    );
    for id in cluster.ids() {
        assert_eq!(
            output(&ask(cluster, id, &["settings", "--output", "json", "get"], "").await?)?,
            last
        );
    }
    Ok(())
}
