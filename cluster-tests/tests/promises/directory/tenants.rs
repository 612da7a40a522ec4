//! Tenants do not meet: in backends, in their client IDs, and in names that have a namespace in front.

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{create_authenticator, create_built_in, message};
use cluster_tests::{Cluster, Options, node_binary};
use portcullis::wire::pb::v1::WatchRevocationsRequest;
use serde_json::{Value, json};

use crate::command_line::shell::Shell;

/// A node whose built-in database has the separator `:`, and one user each in `acme` and `zeta`.
async fn start_with_separator() -> Result<(Cluster, Shell)> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let settings = json!({"namespace_separator": ":", "password_hash_algorithm": {"name": "sha256"}});
    create_built_in(&cluster.client(1).await?, json!({"settings": settings})).await?;
    let shell = Shell::new(&cluster, 1)?;
    shell
        .script(
            "user create ada --namespace acme --password-stdin <<< pw\nuser create zeta:ada --password-stdin <<< pw",
        )
        .await?;
    Ok((cluster, shell))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_of_a_namespace_finds_only_the_clients_that_a_backend_puts_there() -> Result<()> {
    let server = AuthServer::start(|request| {
        let text = request.text();
        let attributes = match () {
            () if text.contains("of-acme") => json!({"tns": "acme", "rabbitmq_tags": "administrator"}),
            () if text.contains("of-zeta") => json!({"tns": "zeta"}),
            () => json!({}),
        };
        let result = if text.contains("right") { "allow" } else { "deny" };
        Reply::json(json!({"result": result, "is_superuser": true, "client_attrs": attributes}))
    })
    .await?;
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let client = cluster.client(1).await?;
    let shell = Shell::new(&cluster, 1)?;
    for (chain, tenant) in [("global", ""), ("asking", "${namespace}")] {
        let body = json!({"username": "${username}", "password": "${password}", "tenant": tenant});
        let settings = json!({"method": "post", "url": server.url(), "body": body});
        create_authenticator(
            &client,
            json!({"chain": chain, "mechanism": "password_based", "backend": "http", "settings": settings}),
        )
        .await?;
    }
    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    let log_in = async |options: &str| tenant.json(&format!("login --password-stdin {options}")).await;

    shell.text("settings set --detailed-reasons true").await?;
    for name in ["staff", "of-zeta"] {
        let with_right = log_in(&format!("--username {name} <<< right")).await?;
        let with_wrong = log_in(&format!("--username {name} <<< wrong")).await?;
        assert_eq!(with_right["decision"], "DENY");
        assert!(with_right["reason"].is_string());
        assert_eq!(with_right["reason"], with_wrong["reason"], "{name}");
    }
    let own = log_in("--username of-acme <<< right").await?;
    assert_eq!(
        (&own["decision"], &own["clientAttrs"]),
        (&json!("ALLOW"), &json!({"tns": "acme"}))
    );
    assert_ne!(own["isSuperuser"], true);

    let asked = log_in("--listener asking --username staff <<< right").await?;
    assert_eq!(asked["decision"], "ALLOW");
    assert_ne!(asked["isSuperuser"], true);
    assert!(
        server
            .requests()
            .iter()
            .any(|request| request.text().contains(r#""tenant":"acme""#))
    );
    assert_eq!(
        log_in("--listener asking --username of-zeta <<< right").await?["decision"],
        "DENY"
    );
    assert_eq!(
        shell.json("login --password-stdin --username staff <<< right").await?["isSuperuser"],
        true
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_can_neither_take_nor_get_the_client_id_of_another() -> Result<()> {
    let (cluster, shell) = start_with_separator().await?;
    let zeta = shell.with_new_key("portal --role editor --namespace zeta").await?;
    let log_in = async |client_id: &str| {
        shell
            .login(&format!(
                "--username zeta:ada --client-id '{client_id}' --password-stdin <<< pw"
            ))
            .await
    };
    zeta.refused("user create pump --client-id acme:ada --generate", "another namespace")
        .await?;
    shell
        .refused("user update zeta:ada --client-id acme:ada", "another namespace")
        .await?;
    assert_eq!(log_in("acme:ada").await?, "BAD_USERNAME_OR_PASSWORD");
    assert_eq!([log_in("pump").await?, log_in("aa:bb:cc").await?], ["ALLOW", "ALLOW"]);

    assert!(shell.json("doctor").await?.to_string().contains("--client-id-prefix"));
    shell
        .refused("rules set --client-id-prefix '${namespace}-'", "that no namespace has")
        .await?;
    shell.text("rules set --client-id-prefix '${namespace}/'").await?;
    assert!(!shell.json("doctor").await?.to_string().contains("--client-id-prefix"));
    zeta.refused("user update ada --client-id pump", "must begin with `zeta/`")
        .await?;
    for (client_id, expected) in [
        ("zeta/pump", "ALLOW"),
        ("", "ALLOW"),
        ("pump", "BAD_USERNAME_OR_PASSWORD"),
    ] {
        assert_eq!(log_in(client_id).await?, expected, "{client_id}");
    }

    let folder = tempfile::tempdir()?;
    let dump = folder.path().join("dump").display().to_string();
    shell.text(&format!("dump {dump}")).await?;
    shell.text("rules set --client-id-prefix ''").await?;
    assert_eq!(log_in("pump").await?, "ALLOW");
    shell.text(&format!("apply -f {dump} --yes --overwrite")).await?;
    assert_eq!(log_in("pump").await?, "BAD_USERNAME_OR_PASSWORD");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_reads_a_name_with_a_separator_as_a_login_does() -> Result<()> {
    let (cluster, shell) = start_with_separator().await?;
    let log_in = async |name: &str| shell.login(&format!("--username {name} --password-stdin <<< pw")).await;
    shell.text("settings set --detailed-reasons true").await?;
    shell.text("user create acme:bob --password-stdin <<< pw").await?;
    shell
        .text("user import - <<< user_id,password\nacme:cid,pw\nnew:dan,pw\n")
        .await?;
    assert_eq!(shell.users("--namespace acme").await?, "ada bob cid");
    assert_eq!(
        [shell.users("").await?, shell.users("--prefix acme:b").await?],
        ["", "bob"]
    );
    assert_eq!(
        [log_in("acme:bob").await?, log_in("new:dan").await?],
        ["ALLOW", "ALLOW"]
    );
    assert_eq!(shell.json("user get acme:bob").await?["namespace"], "acme");
    shell
        .refused(
            "user create acme:boss --superuser --generate",
            "must be false in a namespace",
        )
        .await?;

    shell.text("rules set --username acme:bob 'allow all own'").await?;
    assert!(
        shell
            .permission("--username acme:bob publish own")
            .await?
            .starts_with("ALLOW NAME_RULE")
    );
    assert!(shell.text("rules get --username acme:bob").await?.contains("own"));
    shell.text("ban add --username acme:bob").await?;
    assert_eq!(log_in("bob --namespace acme").await?, "BANNED");
    shell
        .script("ban remove --username acme:bob\nuser disable acme:bob")
        .await?;
    assert_eq!(log_in("acme:bob").await?, "USER_DISABLED");
    shell
        .script("user enable acme:bob\nuser delete acme:bob\nuser restore acme:bob")
        .await?;
    assert_eq!(log_in("acme:bob").await?, "ALLOW");
    shell.text("user rotate acme:bob --generate --overlap 0s").await?;
    assert_eq!(log_in("acme:bob").await?, "BAD_USERNAME_OR_PASSWORD");
    assert_eq!(shell.json("user get acme:bob").await?["lock"]["wrongPasswords"], 1);
    shell.text("user unlock acme:bob").await?;
    assert_eq!(shell.json("user get acme:bob").await?["lock"], Value::Null);
    assert_eq!(
        shell.json("user delete acme:cid new:dan acme:nobody --yes").await?["deleted"],
        "2"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_whose_whole_name_has_the_separator_stay_within_reach() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    shell
        .script(
            r#"
        user create job:mail --password-stdin <<< pw
        user create acme:bob --generate
        user create bob --namespace acme --generate
        authenticator update password_based:built_in_database --set namespace_separator=:
        user create job:backup --password-stdin <<< pw"#,
        )
        .await?;
    assert_eq!(shell.users("").await?, "acme:bob job:backup job:mail");
    assert_eq!(
        shell.login("--username job:mail --password-stdin <<< pw").await?,
        "ALLOW"
    );
    shell.refused("user disable acme:bob", "can mean two users").await?;
    shell.script("user delete :acme:bob\nuser disable acme:bob").await?;
    assert_eq!(shell.json("user get bob --namespace acme").await?["disabled"], true);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_that_is_banned_in_a_namespace_gets_no_password_checked_there() -> Result<()> {
    let (cluster, shell) = start_with_separator().await?;
    shell.text("ban add --address 192.0.2.66 --namespace acme").await?;
    for (login, expected) in [
        ("acme:ada <<< wrong", "BANNED"),
        ("acme:ada <<< pw", "BANNED"),
        ("zeta:ada <<< pw", "ALLOW"),
    ] {
        assert_eq!(
            shell
                .login(&format!("--address 192.0.2.66 --password-stdin --username {login}"))
                .await?,
            expected
        );
    }
    assert_eq!(shell.json("user get acme:ada").await?["lock"], Value::Null);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenants_user_that_is_found_by_client_id_has_the_rules_of_the_name_that_it_sends() -> Result<()> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let settings = json!({"user_id_type": "clientid"});
    create_built_in(&cluster.client(1).await?, json!({"settings": settings})).await?;
    let shell = Shell::new(&cluster, 1)?;
    shell
        .script("user create pump-1 --namespace acme --generate\nrules set 'allow all users/${username}' --tenant-topics shared")
        .await?;
    let client = "--namespace acme --username ada --client-id pump-1";
    let permission = async |topic: &str| shell.permission(&format!("{client} publish {topic}")).await;
    assert_eq!(permission("users/ada").await?, "ALLOW CHAIN_RULE");
    assert!(permission("users/pump-1").await?.starts_with("DENY"));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ban_is_announced_with_each_name_that_its_clients_can_have_sent() -> Result<()> {
    let (cluster, shell) = start_with_separator().await?;
    let request = message::<WatchRevocationsRequest>(json!({}))?;
    let mut stream = cluster
        .client(1)
        .await?
        .login()
        .watch_revocations(request)
        .await?
        .into_inner();
    stream.message().await?;
    shell.text("ban add --username ada --namespace acme").await?;
    let mut names = Vec::new();
    while names.is_empty() {
        let news = stream.message().await?.context("the stream has ended")?;
        names.extend(news.revocations.into_iter().map(|revocation| revocation.username));
    }
    assert_eq!(names, ["acme:ada", "ada"]);
    cluster.passed()
}
