//! Access to dashboard pages by role.

use anyhow::{Result, ensure};
use cluster_tests::browser::{PASSWORD, WebClient, account_name};
use cluster_tests::calls::{create_user, ensure_account};
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;

const DATABASE: &str = "/authenticators/password_based:built_in_database";
/// Pages for all roles.
const FOR_ALL: &[&str] = &[
    "/authenticators",
    "/authenticators/password_based:built_in_database",
    "/authenticators/password_based:built_in_database/settings",
    "/authenticators/password_based:built_in_database/users",
    "/authenticators/password_based:built_in_database/users?prefix=a&superuser=no",
    "/authenticators/password_based:built_in_database/users?contains=d",
    "/authenticators/password_based:built_in_database/users/ada",
    "/authenticators/password_based:built_in_database/users/import/template.csv?kind=plain",
    "/try",
    "/",
    "/?range=24h&view=table",
    "/denials",
    "/bans",
    "/addresses",
    "/groups",
    "/groups/rules?name=meters",
    "/permissions?username=ada&topic=a",
    "/namespaces",
    "/sites",
    "/connect",
    "/connect/envoy",
    "/changes",
    "/cluster",
    "/settings",
    "/account",
    "/help",
    "/help/password_based:postgresql",
    "/ui/palette?q=a",
];
const FOR_EDITORS: &[&str] = &[
    "/authenticators/new",
    "/authenticators/new/rules",
    "/authenticators/password_based:built_in_database/skip",
    "/authenticators/new/password_based/redis",
    "/authenticators/new/jwt/none",
    "/chains/new",
    "/authenticators/password_based:built_in_database/delete",
    "/authenticators/password_based:built_in_database/users/new",
    "/authenticators/password_based:built_in_database/users/import",
];
const FOR_ADMINS: &[&str] = &[
    "/operators",
    "/operators/accounts/ada",
    "/sites/new",
    "/sites/restore",
    "/authenticators/password_based:built_in_database/export",
    "/cluster/nodes/2/remove",
    "/cluster/nodes/2/hand-over",
];

async fn web_clients(cluster: &Cluster) -> Result<Vec<(Role, WebClient)>> {
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    let node = format!("http://{}", cluster.node(1)?.http);
    let mut web_clients = Vec::new();
    for role in [Role::Viewer, Role::Editor, Role::Admin] {
        ensure_account(&client, account_name(role), role, PASSWORD).await?;
        let web_client = WebClient::new(&node)?.sign_in(account_name(role), PASSWORD).await?;
        web_clients.push((role, web_client));
    }
    Ok(web_clients)
}

/// Checks that each page responds according to the role, and never with a server error.
async fn check_all_pages(web_clients: &[(Role, WebClient)]) -> Result<()> {
    for (role, web_client) in web_clients {
        for (least, pages) in [
            (Role::Viewer, FOR_ALL),
            (Role::Editor, FOR_EDITORS),
            (Role::Admin, FOR_ADMINS),
        ] {
            let expected = if *role >= least { 200 } else { 403 };
            for page in pages {
                let response = web_client.get(page).await?;
                ensure!(
                    response.status == expected,
                    "the status of {page} for {role:?} is {}, not {expected}",
                    response.status
                );
                ensure!(
                    expected == 200 || response.body.contains("can do this."),
                    "{page} does not show the needed role"
                );
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_opens_and_changes_only_what_it_may() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let web_clients = web_clients(&cluster).await?;
    pages_require_a_session(&cluster).await?;
    forbidden_changes_are_refused(&web_clients).await?;
    user_pages_have_no_switch_for_the_authenticator(&web_clients).await?;
    every_page_answers_each_role_with_or_without_a_quorum(&cluster, &web_clients).await?;
    cluster.passed()
}

async fn every_page_answers_each_role_with_or_without_a_quorum(
    cluster: &Cluster,
    web_clients: &[(Role, WebClient)],
) -> Result<()> {
    check_all_pages(web_clients).await?;

    cluster.isolate(1, Fault::Silence);
    let (_, viewer) = &web_clients[0];
    wait_for("the banner of a node without a quorum", async || {
        let page = viewer.get("/authenticators").await?;
        Ok(page.body.contains("cannot reach a majority").then_some(()))
    })
    .await?;
    check_all_pages(web_clients).await?;
    let (_, admin) = &web_clients[2];
    for page in ["/authenticators", "/settings", "/operators", "/cluster"] {
        let body = admin.get(page).await?.body;
        ensure!(
            body.contains("title=\"This node has no leader, so it cannot make changes.\""),
            "{page} has enabled controls"
        );
    }
    cluster.heal();
    Ok(())
}

async fn forbidden_changes_are_refused(web_clients: &[(Role, WebClient)]) -> Result<()> {
    let path = |path: &str| format!("{DATABASE}{path}");
    for (path, fields) in [
        (path("/enabled"), &[("enabled", "false"), ("sure", "true")][..]),
        (path("/settings"), &[("action", "save")]),
        (path("/reset"), &[]),
        (path("/skip"), &[]),
        (path("/users"), &[("user", "ada"), ("action", "disable")]),
        (path("/delete"), &[]),
        (path("/users/new"), &[]),
        (path("/users/ada/unlock"), &[]),
        (path("/users/ada/disabled"), &[]),
        (path("/users/ada/end-rotation"), &[]),
        ("/groups/members".to_owned(), &[]),
        ("/groups/membership".to_owned(), &[]),
        (path("/users/ada/delete"), &[]),
        (
            "/authenticators/order".into(),
            &[("chain", "global"), ("was", "a"), ("order", "a"), ("move", "up a")],
        ),
        ("/settings".into(), &[("no_authenticator", "allow")]),
        ("/cluster/snapshot".into(), &[]),
        ("/operators/keys".into(), &[("key_name", "x"), ("key_role", "admin")]),
        (
            "/operators/accounts".into(),
            &[("name", "x"), ("role", "admin"), ("password", PASSWORD)],
        ),
    ] {
        let response = web_clients[0].1.post(&path, fields).await?;
        ensure!(
            response.status == 403 && response.body.contains("can do this."),
            "{path}: {response:?}"
        );
    }
    for path in [
        "/settings",
        "/operators/keys",
        "/operators/keys/x",
        "/connect/emqx",
        "/cluster/snapshot",
        "/cluster/join",
    ] {
        let response = web_clients[1].1.post(path, &[]).await?;
        ensure!(response.status == 403, "{path}: {}", response.status);
    }
    Ok(())
}

async fn user_pages_have_no_switch_for_the_authenticator(web_clients: &[(Role, WebClient)]) -> Result<()> {
    let (_, editor) = &web_clients[1];
    for (page, is_about_users) in [
        ("", false),
        ("/settings", false),
        ("/users", true),
        ("/users/new", true),
        ("/users/ada", true),
        ("/users/import", true),
    ] {
        let body = editor.get(&format!("{DATABASE}{page}")).await?.body;
        let has_switch = body.contains(&format!("action=\"{DATABASE}/enabled\""));
        ensure!(has_switch != is_about_users, "{DATABASE}{page}: {body}");
    }
    let user = editor.get(&format!("{DATABASE}/users/ada")).await?.body;
    ensure!(user.contains("name=\"disabled\""), "a user cannot be disabled: {user}");
    Ok(())
}

async fn pages_require_a_session(cluster: &Cluster) -> Result<()> {
    let signed_out = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
    for page in FOR_ALL.iter().chain(FOR_EDITORS).chain(FOR_ADMINS) {
        let response = signed_out.get(page).await?;
        ensure!(
            response.status == 303 && response.location.starts_with("/login?next=") && response.body.is_empty(),
            "the status of {page} without a session is {}",
            response.status
        );
    }
    let stream = signed_out.open_event_stream("cluster").await?;
    ensure!(
        stream.status() == 401,
        "the status of the event stream is {}",
        stream.status()
    );
    Ok(())
}
