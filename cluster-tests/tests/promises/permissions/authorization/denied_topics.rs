//! The list of denied topics, and the ban that follows from it.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{create_built_in, create_user};
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::{Cluster, TIMEOUT, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

use super::{decide, publishing};
use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_lists_denied_topics_with_their_rules() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    create_user(&cluster.client(1).await?, "ada", "pw").await?;
    create_built_in(&cluster.client(1).await?, json!({"chain": "shop"})).await?;
    let fleet = format!(
        "rules set --group meters 'allow publish data/#' 'deny publish config/#'
        rules set 'deny all other' 'deny all +/secret'
        user update ada --group meters
        user create bob --namespace acme --password-stdin <<< pw
        operator account create tenant --role editor --namespace acme --password-stdin <<< {PASSWORD}"
    );
    let shell = Shell::new(&cluster, 1)?;
    shell.script(&fleet).await?;
    cluster.agree().await?;
    let check = shell.json("authorize --username ada publish config/checked").await?;
    assert_eq!(check["permissions"][0]["decidedBy"], "Group meters, rule 2");

    denials_of_mosquitto_are_listed(&cluster).await?;
    let listed = shell.text("denials --topics").await?;
    ensure!(
        listed.contains("config/1") && !listed.contains("checked") && !listed.contains("data/"),
        "{listed}"
    );
    ensure!(
        !shell.text("denials").await?.contains("config/1"),
        "a pipe gets a second table"
    );

    let tenant = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
    let tenant = tenant.sign_in("tenant", PASSWORD).await?;
    limited_callers_see_only_their_own(&cluster, &tenant).await?;
    without_scripts_the_sentence_comes_before_the_ban(&tenant).await?;
    cluster.passed()
}

/// Waits until the list has a row for this topic with at least this count.
async fn row_of(shell: &Shell, topic: &str, count: u64) -> Result<Value> {
    wait_for(topic, async || {
        let row = shell.json(&format!("denials --topic {topic}")).await?["topics"][0].clone();
        let listed: u64 = row["count"].as_str().unwrap_or("0").parse()?;
        Ok((listed >= count).then_some(row))
    })
    .await
}

async fn denials_of_mosquitto_are_listed(cluster: &Cluster) -> Result<()> {
    let shell = Shell::new(cluster, 2)?;
    let broker_key = shell.with_new_key("broker --role client").await?;
    cluster.agree().await?;
    let url = format!("url http://{}", cluster.node(1)?.adapters);
    let key = format!("api_key {}", broker_key.key());
    let broker = Mosquitto::with_plugin(&[&url, &key, "timeout_ms 10000", "cache_ms 3600000"]).await?;
    for password in ["pw", "pw", "wrong", "wrong"] {
        let line = format!(
            "-h 127.0.0.1 -p {} -u ada -P {password} -t config/1 -m on -q 1 -r",
            broker.address().port()
        );
        let mut publish = Command::new("mosquitto_pub");
        timeout(TIMEOUT, publish.args(line.split(' ')).kill_on_drop(true).output()).await??;
    }
    let mut device = Connect::new("ada", "pw")
        .attempt(broker.address())
        .await?
        .context("refused")?;
    for topic in ["data/1", "burst/1", "burst/1", "burst/2"] {
        device.publish(topic).await?;
    }
    assert!(!device.may_subscribe("news").await?);

    let row = row_of(&shell, "config/1", 2).await?;
    assert_eq!(row["deniedBy"], "Group meters, rule 2");
    assert_eq!(row["rule"], "deny publish config/#");
    assert_eq!(row["username"], "ada");
    assert_eq!(row["peerHost"], "127.0.0.1");
    assert_eq!(row["qos"], 1);
    assert_eq!(row["retain"], true);
    assert_eq!(row_of(&shell, "burst/2", 1).await?["deniedBy"], "No rule matches");
    assert_eq!(row_of(&shell, "news", 1).await?["action"], "SUBSCRIBE");

    let both = shell.json("denials").await?;
    assert_eq!(both["denials"][0]["count"], "2", "{both}");
    assert_eq!(both["topics"].as_array().map(Vec::len), Some(4), "{both}");
    Ok(())
}

async fn limited_callers_see_only_their_own(cluster: &Cluster, tenant: &WebClient) -> Result<()> {
    let question = v1::AuthorizeRequest {
        namespace: "acme".into(),
        ..publishing("bob", "acme/secret")
    };
    decide(&cluster.client(1).await?, question).await?;
    let admin = Shell::new(cluster, 1)?;
    let of_tenant = admin.with_new_key("acme --role viewer --namespace acme").await?;
    let of_chain = admin.with_new_key("shop --role viewer --chain shop").await?;
    cluster.agree().await?;

    let page = tenant.get("/denials?kind=topics").await?.body;
    ensure!(page.contains("1 client was denied a topic since"), "{page}");
    let of_user = tenant
        .get("/authenticators/password_based:built_in_database/users/bob?namespace=acme")
        .await?
        .body;
    ensure!(
        of_user.contains("acme/secret") && !of_user.contains("config/1"),
        "{of_user}"
    );
    for list in [of_tenant.text("denials --topics").await?, page] {
        ensure!(
            list.contains("acme/secret") && list.contains("Chain global, rule 2"),
            "{list}"
        );
        ensure!(!list.contains("config/1") && !list.contains("+/secret"), "{list}");
    }
    for (filter, is_found) in [
        ("client=ACME/s&rule=CHAIN_RULE&from=1h", true),
        ("rule=NO_MATCH", false),
        ("client=ada", false),
    ] {
        let page = tenant.get(&format!("/denials?kind=topics&{filter}")).await?.body;
        assert_eq!(page.contains("acme/secret"), is_found, "{filter}");
    }
    assert_eq!(tenant.get("/denials?kind=topics&namespace=beta").await?.status, 403);
    of_chain.refused("denials --topics", "PERMISSION_DENIED").await?;
    ensure!(!of_chain.text("denials --topics --chain shop").await?.contains("global"));
    Ok(())
}

async fn without_scripts_the_sentence_comes_before_the_ban(tenant: &WebClient) -> Result<()> {
    // The warning does not tell a tenant which names exist outside its namespace.
    for (name, is_unknown) in [
        ("bob", false),
        ("ada", true),
        ("bob&kind=client_id", true),
        ("test&kind=client_id", false),
    ] {
        let page = tenant.get(&format!("/bans/new?name={name}")).await?.body;
        assert_eq!(page.contains("Check its spelling"), is_unknown, "{name}");
    }
    let ban = async |shown| {
        tenant
            .post(
                "/bans/new",
                &[("value", "203.0.113.0/24"), ("kind", ""), ("shown", shown)],
            )
            .await
    };
    for shown in ["", "user name bob"] {
        let page = ban(shown).await?.body;
        ensure!(
            page.contains("from 203.0.113.0 to 203.0.113.255") && page.contains("Ban network"),
            "{page}"
        );
    }
    assert_eq!(ban("network 203.0.113.0/24").await?.status, 303);
    wait_for("a ban whose end has no label", async || {
        Ok(tenant
            .get("/bans")
            .await?
            .body
            .contains("<td>Network</td><td>For good</td>")
            .then_some(()))
    })
    .await
}
