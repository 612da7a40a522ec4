//! What a tenant can learn, take and leave behind.

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::wait_for;
use serde_json::{Value, json};

use super::logins::add_service;
use super::{Broker, start, token, with};

fn of_tenant(namespace: &str) -> Value {
    json!({"client_attrs": {"tns": namespace}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_cannot_test_the_passwords_of_a_shared_backend() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let service = AuthServer::start(|request| {
        Reply::status(if request.text().contains("right") {
            "204 No Content"
        } else {
            "404 Not Found"
        })
    })
    .await?;
    add_service(&cluster, &service, json!({})).await?;
    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    let broker = Broker::at(&cluster, 1, &tenant)?;
    let guess = |password: &str| json!({"username": "meter", "clientid": password, "password": password});

    assert!(!broker.admits(&guess("right")).await?);
    assert!(!broker.admits(&guess("wrong")).await?);
    let denials = wait_for("both denials", async || {
        let list = tenant.json("denials").await?;
        Ok(list["denials"][1].is_object().then_some(list))
    })
    .await?;
    for field in ["reason", "authenticator"] {
        assert_eq!(denials["denials"][0][field], denials["denials"][1][field]);
    }

    shell.text("settings set --guess-limit-unknown 2").await?;
    tenant.run("user unlock meter").await?;
    let asked = service.requests().len();
    broker.admits(&guess("third")).await?;
    assert_eq!(service.requests().len(), asked);
    shell.text("user unlock meter").await?;
    broker.admits(&guess("third")).await?;
    assert_eq!(service.requests().len(), asked + 1);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_neither_sees_shared_rules_nor_names_its_way_to_a_topic() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    shell
        .text("rules set 'deny all zeta/plant-7/#' 'allow publish status/${username}'")
        .await?;
    tenant
        .text("user create meter --password-stdin <<< a-long-password")
        .await?;
    let check = "authorize --username meter subscribe '#'";
    assert!(shell.json(check).await?.to_string().contains("plant-7"));
    assert!(!tenant.json(check).await?.to_string().contains("plant-7"));

    let report = "--username acme:meter publish status/meter";
    assert_eq!(shell.permission(report).await?, "DENY NO_MATCH");
    assert!(
        shell
            .json("doctor")
            .await?
            .to_string()
            .contains("does not apply to tenants")
    );
    let folder = tempfile::tempdir()?;
    let files = folder.path().display();
    shell.text(&format!("dump {files}/apart")).await?;
    shell.text("rules set --tenant-topics shared").await?;
    assert_eq!(shell.permission(report).await?, "ALLOW CHAIN_RULE");
    assert!(shell.json("doctor").await?.to_string().contains("the same topics"));

    shell.text(&format!("dump {files}/shared")).await?;
    for (mode, decision) in [("apart", "DENY NO_MATCH"), ("shared", "ALLOW CHAIN_RULE")] {
        shell
            .text(&format!("apply -f {files}/{mode} --overwrite --yes"))
            .await?;
        assert_eq!(shell.permission(report).await?, decision);
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rules_of_a_whole_name_can_be_removed_in_its_namespace_and_end_with_the_tenant() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let set = "rules set --username acme:bob 'allow all secret'";
    let create = "user create bob --namespace acme --password-stdin <<< pw";
    let check = "--username acme:bob publish secret";
    shell
        .script(&format!("{set}\n{create}\nrules get --username bob --namespace acme"))
        .await?;
    assert!(shell.permission(check).await?.starts_with("ALLOW"));
    shell.script(&format!("namespace delete acme --yes\n{create}")).await?;
    assert_eq!(shell.permission(check).await?, "DENY NO_MATCH");

    shell
        .text("rules set --username bob --namespace acme 'allow all secret'")
        .await?;
    assert!(shell.permission(check).await?.starts_with("ALLOW"));
    shell
        .text("rules set --username bob --namespace acme --no-rules --yes")
        .await?;
    assert_eq!(shell.permission(check).await?, "DENY NO_MATCH");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_override_frees_the_sent_id_from_its_prefix_only_where_it_applies() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    shell.text("rules set --client-id-prefix '${namespace}:'").await?;
    let password = token("dev", with(of_tenant("acme"), json!({"clientid_override": "acme:dev"})));
    let login = json!({"username": "dev", "clientid": "beta:1", "password": password});
    assert!(!broker.admits(&login).await?);
    assert!(broker.admits(&with(login, json!({"applies_override": "true"}))).await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ban_of_an_own_user_spares_its_namesake_at_a_tenant() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    shell
        .script("user create meter --password-stdin <<< pw\nuser create meter --namespace acme --password-stdin <<< pw")
        .await?;
    let login = |name: &str| json!({"username": name, "clientid": "c", "password": "pw"});
    let of_acme = broker.connect(login("acme:meter")).await?;

    let output = shell.text("ban add --username meter").await?;
    assert!(broker.allows(&of_acme, "publish", "open").await?);
    assert!(output.contains("outside of tenants"), "{output}");
    assert!(broker.admits(&login("acme:meter")).await?);
    assert!(!broker.admits(&login("meter")).await?);
    // This namespace has no users, so the login falls back to the banned one.
    assert!(
        !broker
            .admits(&with(login("meter"), json!({"namespace": "other"})))
            .await?
    );

    shell
        .script("authenticator move jwt front\nban add --client-id c --no-tenants")
        .await?;
    assert!(broker.admits(&login("acme:meter")).await?);
    let with_token = |claims| with(login("meter"), json!({"password": token("meter", claims)}));
    assert!(broker.admits(&with_token(of_tenant("zeta"))).await?);
    assert!(!broker.admits(&with_token(json!({}))).await?);
    assert!(!broker.admits(&login("meter")).await?);

    shell.text("ban add --username meter --all-namespaces").await?;
    assert!(!broker.allows(&of_acme, "publish", "open").await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_passwords_at_one_tenant_do_not_limit_the_address_at_another() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let acme = Broker::at(
        &cluster,
        1,
        &shell.with_new_key("acme --role client --namespace acme").await?,
    )?;
    let zeta = Broker::at(
        &cluster,
        1,
        &shell.with_new_key("zeta --role client --namespace zeta").await?,
    )?;
    let login = |name: &str| json!({"username": name, "clientid": "c", "peerhost": "172.17.0.1", "password": "pw"});
    shell.text("settings set --guess-limit-address 1").await?;
    for namespace in ["acme", "zeta"] {
        shell
            .text(&format!(
                "user create meter --namespace {namespace} --password-stdin <<< pw"
            ))
            .await?;
    }

    for number in 0..5 {
        assert!(!acme.admits(&login(&format!("guess-{number}"))).await?);
    }
    assert!(zeta.admits(&login("meter")).await?);
    assert!(shell.text("address list").await?.contains("172.17.0.1"));
    shell.text("address unlock 172.17.0.1").await?;
    assert!(!shell.text("address list").await?.contains("172.17.0.1"));
    assert!(acme.admits(&login("meter")).await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_tenant_of_tokens_is_cut_off_and_leaves_nothing_to_its_successor() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    let login = json!({"username": "dev", "clientid": "", "password": token("dev", of_tenant("acme"))});
    let queue = json!({"username": "dev", "vhost": "/", "resource": "queue", "name": "amq.gen-JzTY20BRgKO-HjmUJj0wLg"});
    let declare = with(queue.clone(), json!({"permission": "configure"}));
    let client = broker.connect(login.clone()).await?;
    assert_eq!(broker.rabbitmq("user", &login).await?, "allow");
    assert_eq!(broker.rabbitmq("resource", &declare).await?, "allow");
    assert!(!broker.allows(&client, "publish", "old-secret").await?);
    let has_denial = async || {
        anyhow::Ok(
            shell
                .text("denials --topics --output json")
                .await?
                .contains("old-secret"),
        )
    };
    wait_for("the denial", async || Ok(has_denial().await?.then_some(()))).await?;

    shell.refused("namespace delete acne --yes", "does not exist").await?;
    shell.text("namespace delete acme --yes").await?;
    assert!(!has_denial().await?);
    assert!(!broker.allows(&client, "publish", "open").await?);
    shell.text("rules set --namespace acme 'allow all acme/#'").await?;
    assert_eq!(broker.rabbitmq("user", &login).await?, "allow");
    assert_eq!(
        broker
            .rabbitmq("resource", &with(queue, json!({"permission": "read"})))
            .await?,
        "deny"
    );
    cluster.passed()
}
