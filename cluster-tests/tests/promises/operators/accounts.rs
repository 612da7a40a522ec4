//! Dashboard accounts: management on the command line, sessions, and secrets on disk.

use anyhow::{Context as _, Result};
use cluster_tests::browser::WebClient;
use cluster_tests::calls::{create_operator, faulty_fields, message, reason_of};
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;
use tonic::{Code, Status};

use crate::command_line::cli::{ask, errors, json};
use crate::secrets::secrets_at_rest::files_with;

const PASSWORD: &str = "correct horse battery";
const ANOTHER: &str = "staple of a battery";

async fn setup_token(client: &Client) -> Result<String, Status> {
    let response = client
        .operators()
        .create_setup_token(v1::CreateSetupTokenRequest {})
        .await?;
    Ok(response.into_inner().setup_token)
}

async fn create(client: &Client, name: &str, role: v1::Role, password: &str) -> Result<v1::Account, Status> {
    let request = v1::CreateAccountRequest {
        account: Some(v1::Account {
            name: name.into(),
            role: role.into(),
            ..v1::Account::default()
        }),
        password: password.into(),
        request_id: String::new(),
    };
    Ok(client.operators().create_account(request).await?.into_inner())
}

async fn names(client: &Client) -> Result<Vec<String>> {
    let request = v1::ListAccountsRequest::default();
    let listed = client.operators().list_accounts(request).await?.into_inner();
    Ok(listed.accounts.into_iter().map(|account| account.name).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setup_tokens_are_issued_until_the_first_account_exists() -> Result<()> {
    let (cluster, first) = Options::new(node_binary!(), 3).start_without_authenticators().await?;
    let client = cluster.client(2).await?;
    let second = setup_token(&client).await?;
    for token in [&first, &second] {
        assert!(token.starts_with("pcs_") && token.len() == 47, "{token}");
    }
    assert_ne!(first, second);

    create(&client, "ann", v1::Role::Viewer, PASSWORD).await?;
    for id in cluster.ids() {
        let refused = setup_token(&cluster.client(id).await?)
            .await
            .expect_err("an account exists");
        let found = (refused.code(), reason_of(&refused));
        assert_eq!(
            found,
            (Code::FailedPrecondition, "FAILED_PRECONDITION".into()),
            "node {id}"
        );
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_manages_accounts_through_any_node() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let account = async |id: u64, arguments: &[&str], input: &str| {
        let arguments = [&["--output", "json", "operator", "account"], arguments].concat();
        ask(&cluster, id, &arguments, input).await
    };
    let create = ["create", "Ann", "--role", "viewer", "--password-stdin"];
    let created = json(&account(1, &create, &format!("{PASSWORD}\n")).await?)?;
    assert_eq!((&created["name"], &created["role"]), (&"Ann".into(), &"VIEWER".into()));
    assert!(
        created["createdBy"]
            .as_str()
            .is_some_and(|by| cluster.api_key().contains(by)),
        "{created}"
    );

    let other_case = ["create", "ann", "--role", "admin", "--password-stdin"];
    let taken = account(2, &other_case, &format!("{PASSWORD}\n")).await?;
    assert!(
        !taken.status.success() && errors(&taken).contains("already exists"),
        "{}",
        errors(&taken)
    );
    let weak = account(2, &["create", "b b", "--role", "admin", "--password-stdin"], "short\n").await?;
    let output = errors(&weak);
    assert!(
        !weak.status.success() && output.contains("`name`") && output.contains("`password`"),
        "{output}"
    );
    assert!(!output.contains("short"), "{output}");

    let changed = json(&account(3, &["update", "ann", "--role", "editor"], "").await?)?;
    assert_eq!((&changed["name"], &changed["role"]), (&"Ann".into(), &"EDITOR".into()));
    assert_eq!(changed["passwordChangedAt"], created["passwordChangedAt"]);
    let changed = json(&account(3, &["update", "ann", "--password-stdin"], &format!("{ANOTHER}\n")).await?)?;
    assert_ne!(changed["passwordChangedAt"], created["passwordChangedAt"]);
    assert_eq!(changed["role"], "EDITOR");
    let stale = account(3, &["delete", "ann", "--if-revision", "1"], "").await?;
    assert!(errors(&stale).contains("REVISION_MISMATCH"), "{}", errors(&stale));
    assert!(!account(3, &["update", "ann"], "").await?.status.success());

    let listed = json(&account(1, &["list"], "").await?)?;
    assert_eq!(
        (&listed["accounts"][0]["name"], &listed["accounts"][1]),
        (&"Ann".into(), &json!(null))
    );
    assert!(account(2, &["delete", "ANN"], "").await?.status.success());
    assert_eq!(names(&cluster.client(3).await?).await?, Vec::<String>::new());
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_admins_manage_accounts_and_the_last_one_stays() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    only_admins_manage_accounts(&cluster).await?;
    the_last_admin_cannot_be_removed(&cluster).await?;
    cluster.passed()
}

async fn the_last_admin_cannot_be_removed(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    create(&client, "ann", v1::Role::Admin, PASSWORD).await?;
    let own = cluster.api_key().split('_').nth(1).context("the key has no id")?;
    let delete_own_key = async || {
        let request = v1::DeleteOperatorRequest {
            id: own.to_owned(),
            ..v1::DeleteOperatorRequest::default()
        };
        client.operators().delete(request).await
    };
    let to_role = async |role: &str| {
        let request: v1::UpdateAccountRequest = message(json!({ "account": { "name": "ann", "role": role } }))?;
        anyhow::Ok(client.operators().update_account(request).await?)
    };
    to_role("EDITOR").await?;
    let refused = delete_own_key().await.expect_err("the key is the last admin");
    assert_eq!(faulty_fields(&refused), ["id"]);
    to_role("ADMIN").await?;
    delete_own_key().await?;
    let refused = names(&client).await.expect_err("the key was deleted");
    let code = refused.downcast_ref::<Status>().map(Status::code);
    assert_eq!(code, Some(Code::Unauthenticated), "{refused}");
    Ok(())
}

async fn only_admins_manage_accounts(cluster: &Cluster) -> Result<()> {
    let editor = create_operator(&cluster.client(1).await?, "editor", v1::Role::Editor).await?;
    let editor = cluster.client_with_key(1, Some(editor.api_key)).await?;
    let refused = create(&editor, "eve", v1::Role::Admin, PASSWORD).await;
    assert_eq!(refused.err().map(|status| status.code()), Some(Code::PermissionDenied));
    let token = setup_token(&editor).await;
    assert_eq!(token.err().map(|status| status.code()), Some(Code::PermissionDenied));
    assert!(names(&editor).await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_file_of_a_node_contains_passwords_or_tokens() -> Result<()> {
    let (cluster, first) = Options::new(node_binary!(), 3)
        .set("telemetry", "log", "debug,portcullis=trace")
        // Each heartbeat writes hundreds of such lines. At the usual pace, a busy machine falls behind and loses its quorum.
        .with_steady_leader()
        .set("raft", "heartbeat_ms", 1000)
        .set("cluster", "freshness_probe_ms", 1000)
        // The reserve file for a full disk is large and empty: skip it.
        .set("node", "min_free_bytes", 0)
        .start_without_authenticators()
        .await?;
    let client = cluster.client(2).await?;
    let token = setup_token(&client).await?;
    create(&client, "ann", v1::Role::Admin, PASSWORD).await?;
    let request: v1::UpdateAccountRequest =
        message(json!({ "account": { "name": "ann" }, "password": ANOTHER, "updateMask": ["password"] }))?;
    client.operators().update_account(request).await?;
    cluster.agree().await?;
    for id in cluster.ids() {
        let folder = cluster.node(id)?.data_dir();
        let folder = folder.parent().context("a node has a folder")?;
        // The search works: the account's name is in the state and in the log.
        assert!(!files_with(folder, &["ann"])?.is_empty());
        // The guide tells operators to move this file away.
        let _only_on_the_founder = std::fs::remove_file(cluster.node(id)?.data_dir().join("first-admin.key"));
        let secrets = [PASSWORD, ANOTHER, &token, &first, cluster.api_key()];
        assert_eq!(files_with(folder, &secrets)?, Vec::<String>::new());
    }
    let log = cluster.node(2)?.log();
    assert!(
        log.contains("account created") && log.contains("account changed"),
        "{log}"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_prints_the_setup_token_and_its_page() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    cluster.start_all()?;
    cluster.client(1).await?;
    for init_key in [String::new(), "0".repeat(64)] {
        let refused = cluster
            .client(1)
            .await?
            .nodes()
            .init_cluster(v1::InitClusterRequest { init_key })
            .await;
        assert_eq!(cluster_tests::calls::faulty_fields(&refused.unwrap_err()), ["init_key"]);
    }
    let data_dir = cluster.node(1)?.data_dir().display().to_string();
    let printed = ask(&cluster, 1, &["cluster", "init", "--data-dir", &data_dir], "").await?;
    assert_eq!(
        reqwest::get(format!("http://{}/readyz", cluster.node(1)?.http))
            .await?
            .status(),
        200
    );
    let printed = String::from_utf8(printed.stdout)?;
    let page = format!("http://{}/setup", cluster.node(1)?.http);
    assert!(printed.contains(&page), "{page}: {printed}");
    assert!(
        printed.lines().any(|line| line.starts_with("pcs_") && line.len() == 47),
        "{printed}"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cookie_of_another_application_keeps_nobody_out() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    create(&cluster.client(1).await?, "ann", v1::Role::Viewer, PASSWORD).await?;
    let base = format!("http://{}", cluster.node(1)?.http);
    let ann = WebClient::new(&base)?.sign_in("ann", PASSWORD).await?;
    for city in [&b"Z\xc3\xbcrich"[..], b"Z\xfcrich"] {
        let cookies = [b"city=", city, b"; ", ann.session().as_bytes()].concat();
        let request = reqwest::Client::new().get(format!("{base}/account"));
        let page = request.header("cookie", cookies).timeout(TIMEOUT).send().await?;
        assert_eq!(page.url().path(), "/account");
    }
    cluster.passed()
}
