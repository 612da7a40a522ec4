//! Permissions for topics: stored rules, and rules that come with a login.

mod denied_topics;

use anyhow::Result;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{
    BUILT_IN, create_authenticator, create_built_in, create_user, create_user_of, delete_authenticator, delete_user,
    ensure_account, export, faulty_fields, get_user, import, is_allowed, message, set_enabled, set_rules, sha256_file,
};
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, node_binary, wait_for};
use futures_util::TryStreamExt as _;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis_model::auth::{Clock as _, SystemClock};
use serde_json::json;

use crate::command_line::cli::{ask, succeed};

fn publishing(name: &str, topic: &str) -> v1::AuthorizeRequest {
    message(json!({"username": name, "clientId": "test", "accesses": [{"action": "PUBLISH", "topic": topic}]})).unwrap()
}

/// The decision and its source.
async fn decide(client: &Client, request: v1::AuthorizeRequest) -> Result<String> {
    let permission = client
        .login()
        .authorize(request)
        .await?
        .into_inner()
        .permissions
        .remove(0);
    Ok(format!("{:?} {:?}", permission.decision(), permission.source()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_rules_decide_in_api_command_line_and_dashboard() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    the_first_matching_rule_decides(&cluster, &client).await?;
    the_command_line_names_the_rule(&cluster).await?;
    a_deletion_never_gives_a_user_more(&cluster, &client).await?;
    an_invalid_request_does_not_end_its_stream(&client).await?;
    invalid_rules_are_refused(&client).await?;
    rules_survive_export_and_import(&client).await?;
    each_chain_has_its_own_rules(&cluster, &client).await?;
    the_dashboard_changes_and_tries_rules(&cluster, &client).await?;
    cluster.passed()
}

async fn the_first_matching_rule_decides(cluster: &Cluster, client: &Client) -> Result<()> {
    for user in [
        &[
            "ada",
            "--rule",
            "deny all news/ada",
            "--rule",
            "allow publish own qos=0 retain=false",
        ][..],
        &["root", "--superuser"],
        &["former", "--superuser", "--disabled"],
    ] {
        succeed(cluster, &[&["user", "create", "--password-stdin"], user].concat()).await?;
    }
    succeed(
        cluster,
        &[
            "rules",
            "set",
            "deny all news/secret",
            "deny publish news/%u/config",
            "allow all news/#",
        ],
    )
    .await?;
    for (name, topic, expected) in [
        ("ada", "own", "Allow ClientRule"),
        ("ada", "news/ada", "Deny ClientRule"),
        ("ada", "news/1", "Allow ChainRule"),
        ("ada", "news/secret", "Deny ChainRule"),
        ("bob", "news/bob/config", "Deny ChainRule"),
        ("bob", "news/ada/config", "Allow ChainRule"),
        ("ada", "other", "Deny NoMatch"),
        ("root", "news/secret", "Allow Superuser"),
        ("former", "news/1", "Deny UserStatus"),
    ] {
        assert_eq!(
            decide(client, publishing(name, topic)).await?,
            expected,
            "{name} {topic}"
        );
    }
    cluster.wait_for_log(1, "rule=\"deny all news/secret\"").await
}

async fn the_command_line_names_the_rule(cluster: &Cluster) -> Result<()> {
    for (command, code, expected) in [
        ("authorize --username ada publish news/1", 0, "allow all news/#"),
        ("authorize --username ada subscribe news/+", 1, "deny all news/ada"),
        ("authorize --username ada publish own --retain", 1, "no match"),
        ("authorize --username ada publish news/+", 2, "only in a subscription"),
        (
            "login --username ada --password-stdin --explain --publish own",
            0,
            "allow publish own",
        ),
    ] {
        let output = ask(cluster, 1, &command.split(' ').collect::<Vec<_>>(), "pw").await?;
        assert!(
            output.status.code() == Some(code) && format!("{output:?}").contains(expected),
            "{command}: {output:?}"
        );
    }
    Ok(())
}

async fn a_deletion_never_gives_a_user_more(cluster: &Cluster, client: &Client) -> Result<()> {
    for name in ["disabled", "deleted"] {
        create_user(client, name, "pw").await?;
        assert!(is_allowed(client, name, "pw").await?);
        assert_eq!(decide(client, publishing(name, "news/1")).await?, "Allow ChainRule");
        if name == "disabled" {
            succeed(cluster, &["user", "update", name, "--disabled", "true"]).await?;
        }
        delete_user(client, name).await?;
        assert_eq!(decide(client, publishing(name, "news/1")).await?, "Deny UserStatus");
    }
    // The names can be used again, by a new user or with a token.
    create_user(client, "deleted", "pw").await?;
    create_authenticator(client, hs256_authenticator()).await?;
    assert!(is_allowed(client, "disabled", &hs256_token(&json!({}))).await?);
    for name in ["disabled", "deleted"] {
        assert_eq!(decide(client, publishing(name, "news/1")).await?, "Allow ChainRule");
    }
    delete_authenticator(client, "jwt").await?;
    Ok(())
}

async fn an_invalid_request_does_not_end_its_stream(client: &Client) -> Result<()> {
    let mut requests: Vec<_> = (0..1000)
        .map(|id| v1::AuthorizeRequest {
            id,
            ..publishing("ada", "own")
        })
        .collect();
    requests[0].accesses.clear();
    requests[1].accesses[0].qos = 3;
    requests[2].accesses[0].action = 0;
    requests[3].accesses = vec![requests[3].accesses[0].clone(); 1001];
    let responses = client.login().authorize_stream(tokio_stream::iter(requests)).await?;
    let responses: Vec<_> = responses.into_inner().try_collect().await?;
    assert_eq!(responses.len(), 1000);
    for response in responses {
        assert_eq!(
            [response.error.is_some(), response.permissions.is_empty()],
            [response.id < 4; 2]
        );
    }
    Ok(())
}

async fn invalid_rules_are_refused(client: &Client) -> Result<()> {
    for (topic, field) in [
        ("a/#/b".to_owned(), "acl[0]"),
        ("a/$username".to_owned(), "acl[0]"),
        ("a".repeat(270_000), "acl"),
    ] {
        let request = json!({"rules": {"acl": [{"permission": "deny", "action": "all", "topic": topic}]}});
        let refused = client
            .authenticators()
            .update_rules(message::<v1::UpdateRulesRequest>(request)?)
            .await;
        assert_eq!(faulty_fields(&refused.unwrap_err()), [field]);
    }
    Ok(())
}

async fn rules_survive_export_and_import(client: &Client) -> Result<()> {
    use v1::import_users_header::Format;
    let rules = get_user(client, "ada").await?.acl;
    assert_eq!(rules.len(), 2);
    for (written, read) in [
        (v1::UserFileFormat::Csv, Format::Csv),
        (v1::UserFileFormat::Json, Format::Json),
    ] {
        let (file, _) = export(client, BUILT_IN, written).await?;
        delete_user(client, "ada").await?;
        import(client, sha256_file(read), file).await?;
        assert_eq!(get_user(client, "ada").await?.acl, rules);
    }
    Ok(())
}

async fn each_chain_has_its_own_rules(cluster: &Cluster, client: &Client) -> Result<()> {
    let request = v1::AuthorizeRequest {
        listener: "shop".into(),
        ..publishing("ada", "news/1")
    };
    assert!(set_rules(client, "shop", &["allow all #"]).await.is_err());
    assert_eq!(decide(client, request.clone()).await?, "Allow ChainRule");
    create_built_in(client, json!({"chain": "shop"})).await?;
    assert_eq!(decide(client, request.clone()).await?, "Deny NoMatch");
    succeed(cluster, &["rules", "set", "--chain", "shop", "--no-match", "allow"]).await?;
    assert_eq!(decide(client, request).await?, "Allow NoMatch");
    Ok(())
}

async fn the_dashboard_changes_and_tries_rules(cluster: &Cluster, client: &Client) -> Result<()> {
    let sign_in = async |name, role| {
        ensure_account(client, name, role, PASSWORD).await?;
        WebClient::new(format!("http://{}", cluster.node(1)?.http))?
            .sign_in(name, PASSWORD)
            .await
    };
    let (editor, viewer) = (
        sign_in("edgar", v1::Role::Editor).await?,
        sign_in("vera", v1::Role::Viewer).await?,
    );
    let revision = editor.get("/permissions/rules").await?.hidden_field("revision")?;
    for (operator, rules, status) in [
        (&viewer, "allow all #", 403),
        (&editor, "allow all a\r\nallow b", 422),
        (&editor, "allow all a\r\n\r\nallow all b", 303),
        // The revision is outdated now.
        (&editor, "allow all #", 422),
    ] {
        let response = operator
            .post("/permissions", &[("revision", &revision), ("rules", rules)])
            .await?;
        assert_eq!(response.status, status, "{rules}");
    }
    editor
        .post(
            &format!("/authenticators/{BUILT_IN}/users/ada"),
            &[("rules", "deny all a")],
        )
        .await?;
    for (topic, expected) in [
        ("a", "Own rule 1: <code>deny all a"),
        ("b", "Chain global, rule 2: <code>allow all b"),
        ("c", "No rule matches"),
    ] {
        assert_eq!(
            viewer
                .post("/try", &[("username", "ada"), ("password", "pw")])
                .await?
                .status,
            403
        );
        let page = editor
            .post("/try", &[("username", "ada"), ("password", "pw"), ("topic", topic)])
            .await?;
        assert!(page.body.contains(expected), "{}", page.body);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_from_a_login_apply_on_every_node_until_they_expire() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    create_authenticator(&client, hs256_authenticator()).await?;
    succeed(&cluster, &["authenticator", "move", "jwt", "front"]).await?;
    succeed(&cluster, &["user", "create", "root", "--superuser", "--password-stdin"]).await?;
    let wait_until = async |client: &Client, name, expected| {
        wait_for(expected, async || {
            Ok((decide(client, publishing(name, "a")).await? == expected).then_some(()))
        })
        .await
    };

    assert!(is_allowed(&client, "joe", &hs256_token(&json!({"acl": {"pub": ["a"]}}))).await?);
    wait_until(&cluster.client(2).await?, "joe", "Allow ClientRule").await?;
    create_built_in(&client, json!({"chain": "other"})).await?;
    for (client_id, listener) in [("other", ""), ("test", "other")] {
        let other = v1::AuthorizeRequest {
            client_id: client_id.into(),
            listener: listener.into(),
            ..publishing("joe", "a")
        };
        assert_eq!(decide(&client, other).await?, "Deny NoMatch");
    }
    cluster.node_mut(1)?.kill().await?;
    cluster.start_all()?;
    cluster.ready().await?;
    let client = cluster.client(1).await?;
    assert_eq!(decide(&client, publishing("joe", "a")).await?, "Allow ClientRule");

    // A token never gets the rights of the built-in user with the same names, also not when that logs in later.
    let expiring = json!({"sub": "holder", "acl": {"pub": ["a"]}, "exp": SystemClock.now().0 / 1000 + 8});
    for (password, expected) in [
        (hs256_token(&json!({"sub": "holder"})), "Deny NoMatch"),
        ("pw".into(), "Deny NoMatch"),
        (hs256_token(&expiring), "Allow ClientRule"),
    ] {
        assert!(is_allowed(&client, "root", &password).await?);
        assert_eq!(decide(&client, publishing("root", "a")).await?, expected);
    }
    wait_until(&client, "root", "Deny UserStatus").await?;

    // Nor does the user of another database.
    create_built_in(&client, json!({"id": "first", "precondition": "clientid == 'other'"})).await?;
    succeed(&cluster, &["authenticator", "move", "first", "front"]).await?;
    create_user_of(&client, "", "first", "ada", "x").await?;
    succeed(
        &cluster,
        &[
            "user",
            "update",
            "ada",
            "--authenticator",
            "first",
            "--superuser",
            "true",
        ],
    )
    .await?;
    create_user(&client, "ada", "lovelace").await?;
    assert!(is_allowed(&client, "ada", "lovelace").await?);
    assert_eq!(decide(&client, publishing("ada", "a")).await?, "Deny NoMatch");
    delete_user(&client, "ada").await?;
    assert_eq!(decide(&client, publishing("ada", "a")).await?, "Deny UserStatus");
    rights_end_with_their_authenticator(&cluster, &client).await?;
    cluster.passed()
}

/// The chain allows the topic, so a client that merely lost its rules would be allowed.
async fn rights_end_with_their_authenticator(cluster: &Cluster, client: &Client) -> Result<()> {
    set_rules(client, "", &["allow all a"]).await?;
    let expect_everywhere = async |expected: [&str; 3]| {
        for (name, expected) in ["boss", "limited", "plain"].into_iter().zip(expected) {
            for node in cluster.running() {
                let client = cluster.client(node).await?;
                wait_for(&format!("{name} on node {node}: {expected}"), async || {
                    Ok((decide(&client, publishing(name, "a")).await? == expected).then_some(()))
                })
                .await?;
            }
        }
        anyhow::Ok(())
    };
    let granted = ["Allow Superuser", "Deny ClientRule", "Allow ChainRule"];
    let revoked = ["Deny UserStatus"; 3];
    let log_in = async || {
        for (name, claims) in [
            ("boss", json!({"is_superuser": true})),
            ("limited", json!({"acl": {"pub": ["b"]}})),
            ("plain", json!({})),
        ] {
            assert!(is_allowed(client, name, &hs256_token(&claims)).await?);
        }
        expect_everywhere(granted).await
    };

    log_in().await?;
    succeed(cluster, &["authenticator", "purge-cache", BUILT_IN]).await?;
    expect_everywhere(granted).await?;
    succeed(cluster, &["authenticator", "purge-cache", "jwt"]).await?;
    expect_everywhere(revoked).await?;

    log_in().await?;
    set_enabled(client, "jwt", false).await?;
    expect_everywhere(revoked).await?;
    set_enabled(client, "jwt", true).await?;
    expect_everywhere(granted).await?;

    delete_authenticator(client, "jwt").await?;
    expect_everywhere(revoked).await?;
    create_authenticator(client, hs256_authenticator()).await?;
    cluster.agree().await?;
    expect_everywhere(revoked).await?;
    log_in().await
}
