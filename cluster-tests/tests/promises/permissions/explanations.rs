//! Why a client cannot publish, for operators and for tenants.

use anyhow::Result;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account};
use portcullis::wire::pb::v1::Role;

use crate::api::json_api::start;

const FLEET: &str = "
    rules set --group meters 'allow publish data/${client_attrs.site}/#'
    user create moved --generate --group meters --attribute site=west
    user create misspelt --generate --group /Meters --group metres";

fn assert_has(text: &str, parts: &[&str]) {
    let missing: Vec<_> = parts.iter().filter(|part| !text.contains(**part)).collect();
    assert!(missing.is_empty(), "{missing:?} not in {text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_topic_shows_groups_attributes_and_the_nearest_rule() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    shell.script(FLEET).await?;
    let viewer = shell.with_new_key("looker --role viewer").await?;
    let broker = shell.with_new_key("broker --role client").await?;
    let line = "authorize --username moved publish data/east/1";
    let text = String::from_utf8(shell.run(line).await?.stdout)?;
    assert_has(
        &text,
        &[
            "site=west",
            "Nearest: allow publish data/west/#",
            "the topic has `east`",
        ],
    );
    for other in [&viewer, &broker] {
        assert!(!format!("{:?}", other.run(line).await?).contains("west"));
    }
    let misspelt = shell.run("authorize --username misspelt publish data/east/1").await?;
    assert_has(
        &String::from_utf8(misspelt.stdout)?,
        &[
            "/Meters (no rules, but `meters` has some)",
            "metres (no rules, but `meters`",
        ],
    );
    assert_eq!(shell.json("rules list").await?["groupsWithoutRules"]["/Meters"], "1");

    let client = cluster.client(1).await?;
    let check = "/permissions?username=moved&topic=data/east/1";
    for (name, role) in [("ed", Role::Editor), ("vera", Role::Viewer)] {
        ensure_account(&client, name, role, PASSWORD).await?;
        let account = WebClient::new(&url)?.sign_in(name, PASSWORD).await?;
        let page = account.get(check).await?.body;
        assert_has(&page, &["Nearest", "/Meters"]);
        assert_eq!(page.contains("west"), role == Role::Editor, "{name}");
        assert_has(&account.get("/groups").await?.body, &["/Meters", "No rules"]);
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_can_depend_on_the_network_of_the_client() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let create = |networks: &str| {
        let block = format!(r#"{{"when": "in_network(peerhost, {networks})", "rules": "allow all plant/#"}}"#);
        format!(r#"authenticator create -f - <<< {{"mechanism": "rules", "backend": "list", "blocks": [{block}]}}"#)
    };
    shell.refused(&create("'10.20.0.0/33'"), "a network must be").await?;
    shell.text(&create("'10.20.0.0/14', '2001:db8::/32'")).await?;
    shell.text("user create m1 --generate").await?;
    for (address, is_inside) in [
        ("10.23.255.255", true),
        ("::ffff:10.20.0.1", true),
        ("2001:db8::7", true),
        ("10.24.0.0", false),
    ] {
        let options = format!("--username m1 --peer-host {address} publish plant/1");
        assert_eq!(
            shell.permission(&options).await?.starts_with("ALLOW"),
            is_inside,
            "{address}"
        );
    }
    assert!(
        !shell
            .permission("--username m1 publish plant/1")
            .await?
            .starts_with("ALLOW")
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_form_sets_up_a_tenant_that_sees_its_topics_and_tries_only_its_own_logins() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    shell
        .script(
            "rules set 'allow subscribe news/${namespace}' 'deny all internal/#' 'allow all status/${username}' 'allow all x/${namespace}/${username}'
            user create ours --password-stdin <<< secret",
        )
        .await?;
    ensure_account(&cluster.client(1).await?, "ada", Role::Admin, PASSWORD).await?;
    let admin = WebClient::new(&url)?.sign_in("ada", PASSWORD).await?;
    let form = format!("/authenticators/{BUILT_IN}/tenant?namespace=acme");
    let fields = [
        ("separator", "on"),
        ("topics", "on"),
        ("client_id_prefix", "on"),
        ("name", "alice"),
        ("new_password", PASSWORD),
        ("password", PASSWORD),
    ];
    shell.text("rules set --group meters 'allow all data/+/kwh'").await?;
    let clashing = admin.get(&form.replace("acme", "data")).await?.body;
    assert_has(&clashing, &["Your own devices use topics below data/"]);
    assert_eq!(admin.post(&form, &fields).await?.status, 303);
    shell
        .text("user create m1 --namespace acme --password-stdin <<< secret")
        .await?;
    let device = "--username acme:m1 --client-id acme:1";
    assert_eq!(
        shell.login(&format!("{device} --password-stdin <<< secret")).await?,
        "ALLOW"
    );
    assert!(
        shell
            .permission(&format!("{device} publish acme/kwh"))
            .await?
            .starts_with("ALLOW")
    );

    let tenant = WebClient::new(&url)?.sign_in("alice", PASSWORD).await?;
    let permissions = tenant.get("/permissions").await?.body;
    assert_has(
        &permissions,
        &["acme/#", "news/acme", "<code>acme:</code>", "No match → denied"],
    );
    assert!(!permissions.contains("internal/") && !permissions.contains("status/"));
    let denied = shell.run(&format!("authorize {device} publish status/m1")).await?;
    assert_has(
        &String::from_utf8(denied.stdout)?,
        &["does not apply to tenants", "allow all x/acme/m1"],
    );
    assert_eq!(tenant.get("/permissions/rules").await?.location, "/permissions");
    assert_has(&tenant.get("/help").await?.body, &["Your devices"]);
    assert_eq!(tenant.post(&form, &fields).await?.status, 403);
    for (name, password, expected) in [
        ("m1", "secret", "Allowed"),
        ("acme:m1", "wrong", "Wrong password"),
        ("ours", "secret", "None of your users"),
    ] {
        let fields = [("username", name), ("password", password), ("client_id", "acme:1")];
        assert_has(&tenant.post("/try", &fields).await?.body, &[expected]);
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_knows_other_words_and_a_rule_source_begins_with_the_connection_of_a_database() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    let settings = r#"{"mechanism": "password_based", "backend": "postgresql", "server": "127.0.0.1:1",
        "database": "fleet", "username": "reader", "password": "stored secret", "enable": false,
        "query": "SELECT password_hash FROM users WHERE name = ${username}"}"#;
    shell
        .text(&format!("authenticator create --no-test -f - <<< {settings}"))
        .await?;
    ensure_account(&cluster.client(1).await?, "ed", Role::Editor, PASSWORD).await?;
    let editor = WebClient::new(url)?.sign_in("ed", PASSWORD).await?;
    for (word, page) in [("tenant", "/namespaces"), ("acl", "/permissions")] {
        assert_has(&editor.get(&format!("/ui/palette?q={word}")).await?.body, &[page]);
    }
    let form = editor
        .get("/authenticators/password_based:postgresql/as-source")
        .await?
        .location;
    let form = editor.get(&form).await?.body;
    assert_has(&form, &["127.0.0.1:1", "fleet", "reader"]);
    assert!(!form.contains("stored secret") && !form.contains("FROM users"));
    cluster.passed()
}
