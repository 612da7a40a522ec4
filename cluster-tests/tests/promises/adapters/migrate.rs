//! Gives the same requests to Mosquitto with its own files, and with our plugin after `migrate` and `apply`.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use cluster_tests::calls::create_built_in;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::{Mosquitto, find};
use serde_json::{Value, json};
use tokio::process::Command;

use super::dynamic_security::{allowed, start_dynamic_security};
use super::fleets::plugin_lines;

use super::setup::{AdapterTest, output_of};
use crate::command_line::shell::Shell;

const TOPICS: [&str; 12] = [
    "a", "a/b", "a/c", "a/b/c", "b/u1", "b/u2", "b/c1/x", "b/%u", "c/u3-x", "c d/e", "d/*", "news",
];
const FILTERS: [&str; 12] = [
    "#", "a/#", "a/+", "a/b", "a/b/#", "b/+", "b/u1", "b/%u", "+/+/x", "c d/#", "d/*", "news",
];

/// Migrates and applies a configuration. Returns the broker with our plugin, and the list of what was not carried over.
pub(super) async fn moved(test: &AdapterTest, lines: &str) -> Result<(Mosquitto, String)> {
    let (shell, folder) = (Shell::new(&test.cluster, 1)?, test.folder.path().display());
    fs::write(test.folder.path().join("old.conf"), lines)?;
    shell
        .text("authenticator delete password_based:built_in_database --yes")
        .await?;
    let listed = shell
        .text(&format!("migrate mosquitto {folder}/old.conf --out {folder}/moved"))
        .await?;
    shell.text(&format!("apply -f {folder}/moved --yes")).await?;
    let written = fs::read_to_string(test.folder.path().join("moved/broker.conf"))?;
    let options: Vec<_> = written
        .lines()
        .filter(|line| line.contains("_subscriptions "))
        .collect();
    Ok((
        Mosquitto::start(&(plugin_lines(test)? + options.join("\n").as_str())).await?,
        listed,
    ))
}

/// What only the old broker has allowed, and what the new one allows.
async fn lost(
    old: &Mosquitto,
    new: &Mosquitto,
    logins: &[Connect<'_>],
) -> Result<(BTreeSet<String>, BTreeSet<String>)> {
    let filters = [&FILTERS[..], &["$share/workers/a/b", "$share/workers/news"]].concat();
    let (before, after) = tokio::try_join!(
        allowed(old.address(), logins, &TOPICS, &filters),
        allowed(new.address(), logins, &TOPICS, &filters)
    )?;
    assert_eq!(&after - &before, BTreeSet::new(), "allowed only now");
    println!(
        "{} requests, {} allowed before, {} now",
        logins.len() * (1 + 2 * TOPICS.len() + filters.len()),
        before.len(),
        after.len()
    );
    assert!(after.len() > 60, "{after:?}");
    Ok((&before - &after, after))
}

fn covers(filter: &str, topic: &str) -> bool {
    let pattern = filter
        .replace("/#", "(/.*)?")
        .replace('#', ".*")
        .replace("/*", "/\\*")
        .replace('+', "[^/]*");
    regex::Regex::new(&format!("^{pattern}$")).unwrap().is_match(topic)
}

fn logins(names: &[String]) -> Vec<Connect<'_>> {
    let mut logins: Vec<_> = names
        .iter()
        .map(|name| Connect {
            client_id: "c1",
            ..Connect::new(name, "pw")
        })
        .collect();
    logins.extend([
        Connect::new("u1", "wrong"),
        Connect::new("nobody", "pw"),
        Connect {
            client_id: "c#",
            ..Connect::new("u2", "pw")
        },
    ]);
    logins
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_and_acl_files_allow_no_more_after_a_migration() -> Result<()> {
    let (test, mut random) = (AdapterTest::start().await?, fastrand::Rng::with_seed(31));
    let names: Vec<_> = (1..=12)
        .map(|number| format!("u{number}"))
        .chain(["u+".to_owned(), "c1/x".to_owned()])
        .collect();
    let [passwords, acl] = ["passwd", "acl"].map(|name| test.folder.path().join(name));
    fs::write(
        &passwords,
        names
            .iter()
            .map(|name| format!("{name}:pw\n"))
            .chain(["root:pw\n".to_owned()])
            .collect::<String>(),
    )?;
    output_of(
        Command::new(find("mosquitto_passwd", "mosquitto")?)
            .arg("-U")
            .arg(&passwords),
    )
    .await?;
    // The hash of Mosquitto 1.6, which is too weak for new passwords here.
    output_of(
        Command::new(find("mosquitto_passwd", "mosquitto")?)
            .args(["-H", "sha512", "-b"])
            .arg(&passwords)
            .args(["u3", "pw"]),
    )
    .await?;
    let mut text =
        "topic readwrite #\nuser root\ntopic #\npattern write b/%u\npattern read b/%c/#\npattern c/%u-x\n".to_owned();
    for name in &names {
        text += format!("# {name}\nuser {name}\n").as_str();
        for _ in 0..4 {
            let (access, filter) = (
                random.choice(["read", "write", "readwrite", "deny"]),
                random.choice(FILTERS),
            );
            text += format!("topic {} {}\n", access.unwrap(), filter.unwrap()).as_str();
        }
    }
    fs::write(&acl, text + "pattern deny a/c\npattern read news\npattern write a/#\n")?;
    let lines = format!("password_file {}\nacl_file {}\n", passwords.display(), acl.display());
    let (old, (new, listed)) = (Mosquitto::start(&lines).await?, moved(&test, &lines).await?);

    let (lost, kept) = lost(&old, &new, &logins(&names)).await?;
    for one in &lost {
        let (login, topic) = [" publishes ", " receives ", " subscribes "]
            .iter()
            .find_map(|verb| one.split_once(verb))
            .unwrap_or((one, ""));

        let widened = ["b/%u", "d/*"]
            .iter()
            .any(|odd| topic.starts_with(&odd[..2]) && listed.contains(&format!("deny {odd}` becomes")));
        let cause = match () {
            () if login.contains(['+', '#']) => "Clients with `+` or `#`",
            () if login.contains('/') && topic.contains("c1/x") => "contains `/`",
            () if topic.starts_with("$share/") => "and a shared one",
            () if widened => "becomes `deny all",
            () if one.contains(" subscribes ")
                && !TOPICS
                    .iter()
                    .filter(|name| covers(topic, name))
                    .any(|name| kept.contains(&format!("{login} receives {name}"))) =>
            {
                "A subscription is refused"
            }
            () => panic!("`{one}` is lost without a cause in:\n{listed}"),
        };
        assert!(listed.contains(cause), "{one}: {listed}");
    }
    assert!(listed.contains("acl:1: `topic readwrite #` is left out"), "{listed}");
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dynamic_security_allows_no_more_after_a_migration() -> Result<()> {
    let (test, mut random) = (AdapterTest::start().await?, fastrand::Rng::with_seed(31));
    let names: Vec<_> = (1..=10).map(|number| format!("u{number}")).collect();
    let mut commands = "setDefaultACLAccess publishClientSend allow\ncreateGroup all\n".to_owned();
    for role in 0..5 {
        commands += format!("createRole r{role}\n").as_str();
        let mut filters: Vec<_> = FILTERS
            .into_iter()
            .filter(|filter| !filter.contains([' ', '*']))
            .collect();
        random.shuffle(&mut filters);
        for (filter, kind) in filters.into_iter().zip([
            "publishClientSend",
            "publishClientSend",
            "publishClientReceive",
            "subscribePattern",
            "subscribePattern",
            "subscribeLiteral",
        ]) {
            commands += format!(
                "addRoleACL r{role} {kind} {filter} {} {}\n",
                if random.u8(..3) == 0 { "deny" } else { "allow" },
                random.u8(..3)
            )
            .as_str();
        }
    }
    for name in &names {
        commands += format!(
            "createClient {name} -p pw\naddClientRole {name} r{} {}\naddGroupClient all {name}\n",
            random.u8(..4),
            random.u8(..3)
        )
        .as_str();
    }
    let (old, lines) = start_dynamic_security(
        &test,
        &(commands + "addGroupRole all r4\ndisableClient u9\nsetClientId u10 other"),
    )
    .await?;
    let (new, listed) = moved(&test, &lines).await?;

    for one in lost(&old, &new, &logins(&names)).await?.0 {
        let cause = match () {
            () if one.contains(" subscribes ") || one.contains(" receives ") => "can allow less than in Mosquitto",
            () if one.contains(" publishes b/") => "took `%u` and `%c` as text",
            () => panic!("`{one}` is lost without a cause in:\n{listed}"),
        };
        assert!(listed.contains(cause), "{one}: {listed}");
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_literal_subscription_allows_no_other_after_a_migration() -> Result<()> {
    let test = AdapterTest::start().await?;
    // `mosquitto_ctrl` 2.0.11 cannot change the default access, so this test edits the file.
    let (_, lines) = start_dynamic_security(&test, "").await?;
    let path = test.folder.path().join("dynamic-security.json");
    let mut file: Value = serde_json::from_slice(&fs::read(&path)?)?;
    let root = file["clients"][0].clone();
    let client = |name: &str, roles: Value| {
        let mut client = root.clone();
        client["username"] = name.into();
        client["roles"] = roles;
        client
    };
    let acl = |kind: &str, topic: &str, allow: bool| json!({"acltype": kind, "topic": topic, "allow": allow});
    file["defaultACLAccess"]["publishClientReceive"] = false.into();
    file["clients"] = json!([
        root,
        client("u1", json!([{"rolename": "monitor"}])),
        client(
            "u2",
            json!([{"rolename": "monitor"}, {"rolename": "blocked", "priority": 1}])
        ),
    ]);
    file["roles"] = json!([
        file["roles"][0],
        {"rolename": "blocked", "acls": [acl("subscribePattern", "#", false)]},
        {"rolename": "monitor", "acls": [
            acl("subscribeLiteral", "#", true),
            acl("subscribeLiteral", "a/b", true),
            acl("subscribePattern", "$SYS/#", true),
            acl("publishClientReceive", "a/#", true),
            acl("publishClientReceive", "$SYS/#", true),
        ]},
    ]);
    fs::write(&path, file.to_string())?;
    let old = Mosquitto::start(&lines).await?;
    let (new, listed) = moved(&test, &lines).await?;
    let logins = [Connect::new("u1", "pw"), Connect::new("u2", "pw")];
    let filters = ["#", "a/#", "a/b", "a/c", "$SYS/unused"];
    let topics = ["a/b", "a/c", "news"];
    let before = allowed(old.address(), &logins, &topics, &filters).await?;
    let after = allowed(new.address(), &logins, &topics, &filters).await?;
    assert_eq!(&after - &before, BTreeSet::new(), "allowed only now");
    assert!(after.contains("u1 pw u1 receives a/b"), "{after:?}");
    assert!(listed.contains("`u1` can be refused subscriptions"), "{listed}");
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_migration_does_not_open_the_users_of_the_first() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let folder = test.folder.path();
    let definitions =
        r#"{"users": [{"name": "narrow", "password": "pw"}], "permissions": [{"user": "narrow", "vhost": "/"}]}"#;
    fs::write(folder.join("definitions.json"), definitions)?;
    fs::write(folder.join("old.conf"), "password_file passwd")?;
    fs::write(folder.join("passwd"), "")?;
    let at = folder.display();
    shell
        .script(&format!(
            "migrate rabbitmq {at}/definitions.json --chain first --out {at}/first\n\
             apply -f {at}/first\n\
             apply -f {at}/first\n\
             rules set --chain first 'allow all own/#'\n\
             migrate mosquitto {at}/old.conf --chain first --out {at}/same\n\
             migrate mosquitto {at}/old.conf --out {at}/other\n\
             apply -f {at}/other --yes"
        ))
        .await?;
    assert!(fs::read_to_string(folder.join("first/broker.conf"))?.contains("--role client --chain first"));
    shell
        .refused(&format!("apply -f {at}/same"), "has clients already")
        .await?;
    let question = "--listener first --username narrow publish a/b";
    assert!(shell.permission(question).await?.starts_with("DENY"));
    shell.text(&format!("apply -f {at}/same --yes --overwrite")).await?;
    assert!(shell.permission(question).await?.starts_with("ALLOW"));

    // The user of a trial cluster belongs to no broker.
    shell
        .script(&format!(
            "user delete narrow --chain first\nuser create demo --chain first --generate\napply -f {at}/first"
        ))
        .await?;
    assert!(shell.permission(question).await?.starts_with("DENY"));
    test.passed()
}

/// Scripts of release 0.2.0 have no `--yes`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_is_stopped_only_before_a_migration_replaces_stored_rules() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let at = test.folder.path().display();
    test.write("passwd", "")?;
    test.write("acl", "pattern moved/%u\n")?;
    test.write("old.conf", "password_file passwd\nacl_file acl")?;
    for (chain, stored, is_stopped) in [
        ("never-set", None, false),
        ("emptied", Some("--no-rules"), false),
        ("with-rules", Some("'allow all own/#'"), true),
        ("open", Some("--no-match allow"), true),
    ] {
        create_built_in(&test.cluster.client(1).await?, json!({"chain": chain})).await?;
        shell
            .text(&format!("user create ada --chain {chain} --generate"))
            .await?;
        if let Some(rules) = stored {
            shell.text(&format!("rules set --chain {chain} {rules}")).await?;
        }
        shell
            .text(&format!(
                "migrate mosquitto {at}/old.conf --chain {chain} --out {at}/{chain}"
            ))
            .await?;

        let output = shell.run(&format!("apply -f {at}/{chain}")).await?;
        let messages = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(is_stopped.into()), "{chain}: {messages}");
        assert!(messages.contains("has clients already"), "{chain}: {messages}");
        let rules = shell.text(&format!("rules get --chain {chain}")).await?;
        assert_eq!(rules.contains("moved/"), !is_stopped, "{chain}: {rules}");
    }
    test.passed()
}

/// Anonymous clients must publish and receive the same before and after the move.
async fn compare_anonymous(test: AdapterTest, lines: &str) -> Result<()> {
    let lines = format!("{lines}\nallow_anonymous true\n");
    let old = Mosquitto::start(&lines).await?;
    let (new, _) = moved(&test, &lines).await?;
    let logins = [Connect::anonymous("c1"), Connect::new("u1", "any")];
    let before = allowed(old.address(), &logins, &TOPICS, &FILTERS).await?;
    let after = allowed(new.address(), &logins, &TOPICS, &FILTERS).await?;
    assert_eq!(&after - &before, BTreeSet::new(), "allowed only now");
    assert!(
        after.contains("  c1 publishes a/b") && after.contains("  c1 receives news"),
        "{after:?}"
    );
    for lost in &before - &after {
        assert!(lost.contains(" subscribes "), "{lost}");
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_clients_of_an_acl_file_keep_their_topics() -> Result<()> {
    let test = AdapterTest::start().await?;
    let acl = "topic write a/#\ntopic deny a/c\nuser root\ntopic #\nuser u1\ntopic a/c\npattern read news\npattern b/%u\npattern b/%c/#\n";
    test.write("acl", acl)?;
    let lines = format!("acl_file {}/acl", test.folder.path().display());
    compare_anonymous(test, &lines).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_clients_of_dynamic_security_keep_their_topics() -> Result<()> {
    let test = AdapterTest::start().await?;
    let commands = "createClient u1 -p pw\ncreateRole public\naddRoleACL public publishClientSend a/# allow 1\n\
        addRoleACL public publishClientSend a/c deny 2\naddRoleACL public subscribePattern news allow 1\n\
        createGroup guests\naddGroupRole guests public\nsetAnonymousGroup guests";
    let (_, lines) = start_dynamic_security(&test, commands).await?;
    compare_anonymous(test, &lines).await
}
