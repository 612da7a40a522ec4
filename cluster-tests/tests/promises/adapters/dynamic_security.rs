//! Gives the same requests to Mosquitto with its own checks and with our plugin.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::{Mosquitto, find};
use tokio::process::Command;

use super::fleets::plugin_lines;
use super::setup::{AdapterTest, output_of};
use crate::command_line::shell::Shell;

/// What a broker has allowed, such as `ada subscribes a/#`. `root` must be allowed everything, with the password `pw`.
pub(super) async fn allowed(
    broker: SocketAddr,
    logins: &[Connect<'_>],
    topics: &[&str],
    filters: &[&str],
) -> Result<BTreeSet<String>> {
    let root = async |client_id| {
        Connect {
            client_id,
            ..Connect::new("root", "pw")
        }
        .attempt(broker)
        .await?
        .context("root is refused")
    };
    let (mut observer, mut sender, mut allowed) = (root("observer").await?, root("sender").await?, BTreeSet::new());
    observer.subscribe("#").await?;
    for login in logins {
        let (name, mut client) = (
            format!("{} {} {}", login.username, login.password, login.client_id),
            login.send(broker).await?,
        );
        if client.reason_code().await? != Some(0) {
            continue;
        }
        allowed.insert(format!("{name} logs in"));
        for topic in topics {
            client.publish(topic).await?;
        }
        allowed.extend(
            observer
                .received_topics()
                .await?
                .iter()
                .map(|topic| format!("{name} publishes {topic}")),
        );
        for filter in filters {
            if client.may_subscribe(filter).await? {
                allowed.insert(format!("{name} subscribes {filter}"));
            }
        }
        for topic in topics {
            sender.publish(topic).await?;
        }
        allowed.extend(
            client
                .received_topics()
                .await?
                .iter()
                .map(|topic| format!("{name} receives {topic}")),
        );
        observer.received_topics().await?;
        client.disconnect().await?;
    }
    Ok(allowed)
}

/// Starts a broker with dynamic security, and runs each line with `mosquitto_ctrl`. Also returns its configuration.
pub(super) async fn start_dynamic_security(test: &AdapterTest, commands: &str) -> Result<(Mosquitto, String)> {
    let (control, file) = (
        find("mosquitto_ctrl", "mosquitto")?,
        test.folder.path().join("dynamic-security.json"),
    );
    output_of(
        Command::new(&control)
            .args(["dynsec", "init"])
            .arg(&file)
            .args(["root", "pw"]),
    )
    .await?;
    let plugin = PathBuf::from(format!(
        "/usr/lib/{}-linux-gnu/mosquitto_dynamic_security.so",
        std::env::consts::ARCH
    ));
    let lines = format!(
        "plugin {}\nplugin_opt_config_file {}\n",
        plugin.display(),
        file.display()
    );
    let broker = Mosquitto::start(&lines).await?;
    let for_root = "addRoleACL admin publishClientSend # allow\naddRoleACL admin subscribePattern # allow\n";
    for line in for_root
        .lines()
        .chain(commands.lines())
        .filter(|line| !line.trim().is_empty())
    {
        let port = broker.address().port().to_string();
        output_of(
            Command::new(&control)
                .args(["-h", "127.0.0.1", "-p", &port, "-u", "root", "-P", "pw", "dynsec"])
                .args(line.split_whitespace()),
        )
        .await?;
    }
    Ok((broker, lines))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_decide_like_those_of_dynamic_security() -> Result<()> {
    let test = AdapterTest::start().await?;
    let groups = [
        ("sensors", "allow data/#|deny admin/reset"),
        ("quarantine", "deny data/secret|allow status"),
        ("staff", "allow admin/#|allow data/secret|deny status"),
    ];
    let users = [
        ("u1", "sensors"),
        ("u2", "quarantine sensors"),
        ("u3", "sensors quarantine"),
        ("u4", "staff quarantine"),
        ("u5", "quarantine sensors staff"),
        ("u6", ""),
    ];
    let (mut theirs, mut ours) = (String::new(), "rules set --no-rules\n".to_owned());
    for (group, rules) in groups {
        theirs += &format!("createRole {group}\ncreateGroup {group}\naddGroupRole {group} {group}\n");
        ours += &format!("\nrules set --group {group}");
        for (permission, topic) in rules.split('|').filter_map(|rule| rule.split_once(' ')) {
            for kind in ["publishClientSend", "publishClientReceive", "subscribePattern"] {
                theirs += &format!("addRoleACL {group} {kind} {topic} {permission}\n");
            }
            ours += &format!(" '{permission} all {topic}'");
        }
    }
    for (user, groups) in users {
        theirs += &format!("createClient {user} -p pw\n");
        ours += &format!("\nuser create {user} --password-stdin");
        for (group, priority) in groups.split_whitespace().zip((0..9).rev()) {
            theirs += &format!("addGroupClient {group} {user} {priority}\n");
            ours += &format!(" --group {group}");
        }
        ours += " <<< pw";
    }
    Shell::new(&test.cluster, 1)?.script(&ours).await?;
    let (reference, _) = start_dynamic_security(&test, &theirs).await?;
    let broker = Mosquitto::start(&(plugin_lines(&test)? + "plugin_opt_filter_subscriptions true")).await?;
    let (logins, topics) = (
        users.map(|(user, _)| Connect::new(user, "pw")),
        ["data/a", "data/secret", "admin/reset", "admin/b", "status", "other"],
    );
    let filters = [&topics[..], &["data/#", "data/+"]].concat();
    let (expected, found) = (
        allowed(reference.address(), &logins, &topics, &filters).await?,
        allowed(broker.address(), &logins, &topics, &filters).await?,
    );
    // `filter_subscriptions` also accepts a filter of which only a part is allowed. The deliveries are the same.
    let differences: Vec<_> = expected.symmetric_difference(&found).collect();
    assert_eq!(
        differences,
        ["u4 pw u4 subscribes data/#", "u4 pw u4 subscribes data/+"]
    );
    assert!(expected.len() > 50, "{expected:?}");
    test.passed()
}
