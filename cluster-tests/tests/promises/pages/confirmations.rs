//! Warnings and confirmations of the dashboard.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::browser::{PASSWORD, WebClient, account_name};
use cluster_tests::calls::{
    BUILT_IN, SCRAM, create_operator, delete_authenticator, ensure_account, global_chain, import, message, set_enabled,
    set_no_authenticator,
};
use cluster_tests::scram::start;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::Role;
use portcullis::wire::pb::v1::import_users_header::{Format, PasswordType};
use serde_json::json;
use tonic::Code;

/// A signed-in client with this role at a node.
async fn web_client(cluster: &Cluster, node: u64, role: Role) -> Result<WebClient> {
    ensure_account(&cluster.client(node).await?, account_name(role), role, PASSWORD).await?;
    let base = format!("http://{}", cluster.node(node)?.http);
    WebClient::new(base)?.sign_in(account_name(role), PASSWORD).await
}

/// Opens a page and checks that it contains these words.
async fn page_contains(web_client: &WebClient, page: &str, texts: &[&str]) -> Result<String> {
    let response = web_client.get(page).await?;
    ensure!(response.status == 200, "{page}: {}", response.status);
    for text in texts {
        ensure!(
            response.body.contains(text),
            "{page} does not contain `{text}`: {}",
            response.body
        );
    }
    Ok(response.body)
}

async fn page_lacks(web_client: &WebClient, page: &str, text: &str) -> Result<()> {
    let body = page_contains(web_client, page, &[]).await?;
    ensure!(!body.contains(text), "{page} contains `{text}`");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dangerous_changes_cause_a_warning_or_need_a_confirmation() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    deleting_operators_needs_a_confirmation_and_the_password(&cluster).await?;
    forbidden_actions_are_disabled_with_a_reason(&cluster).await?;
    a_weaker_hash_algorithm_causes_a_warning(&cluster).await?;
    settings_that_fail_their_test_need_a_confirmation(&cluster).await?;
    doubtful_bans_need_a_confirmation_or_return_a_warning(&cluster).await?;
    pages_warn_when_every_login_is_allowed(&cluster).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_gives_lasting_access_as_admin_only_with_the_password() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    ensure_account(&cluster.client(1).await?, "bob", Role::Viewer, PASSWORD).await?;
    let forms = [
        (
            "/operators/keys",
            "key_confirmation",
            &[("key_name", "mine"), ("key_role", "admin")][..],
        ),
        (
            "/operators/accounts",
            "confirmation",
            &[("name", "eve"), ("role", "admin")],
        ),
        ("/operators/accounts/bob", "confirmation", &[("role", "admin")]),
        ("/operators/accounts/bob/invitation", "link_confirmation", &[]),
        (
            "/operators/accounts/ada",
            "confirmation",
            &[("password", "a new long password")],
        ),
    ];
    for (page, field, fields) in forms {
        let admin = web_client(&cluster, 1, Role::Admin).await?;
        for (typed, error) in [("", "is required"), ("wrong", "is wrong")] {
            let refused = admin.post(page, &[fields, &[(field, typed)]].concat()).await?;
            ensure!(
                refused.status == 422 && refused.body.contains(error),
                "{page}: {refused:?}"
            );
        }
        let done = admin.post(page, &[fields, &[(field, PASSWORD)]].concat()).await?;
        ensure!(done.status < 400, "{page}: {done:?}");
    }
    cluster.passed()
}

async fn doubtful_bans_need_a_confirmation_or_return_a_warning(cluster: &Cluster) -> Result<()> {
    let editor = web_client(cluster, 1, Role::Editor).await?;
    let ban = async |value: &str, confirmed: &str| {
        let fields = [("kind", "username"), ("value", value), ("confirmed", confirmed)];
        editor.post("/bans/new", &fields).await
    };
    let confirmed = "user name \"ada \"";
    for question in [ban("ada ", "").await?, ban("198.51.100.0/24", confirmed).await?] {
        ensure!(
            question.status == 422 && question.body.contains("Ban anyway"),
            "{question:?}"
        );
    }
    page_contains(&editor, "/bans", &["No bans"]).await?;
    assert_eq!(ban("ada ", confirmed).await?.status, 303);
    page_contains(&editor, "/bans", &["&quot;ada &quot;"]).await?;

    let http = cluster_tests::http::client()?;
    let request = http
        .post(format!("http://{}/api/v5/banned", cluster.node(1)?.http))
        .bearer_auth(cluster.api_key())
        .header("content-type", "application/json")
        .body(r#"{"as": "clientid", "who": "pump-*"}"#);
    let response = request.send().await?.error_for_status()?.text().await?;
    ensure!(response.contains("no wildcards"), "{response}");
    Ok(())
}

async fn pages_warn_when_every_login_is_allowed(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let admin = web_client(cluster, 1, Role::Admin).await?;
    let page = |name: &str| format!("/authenticators/{BUILT_IN}/{name}");
    for (decision, result, banner) in [
        ("ALLOW", "allowed", "Chain <code>global</code> allows every client: "),
        ("DENY", "denied", "Chain <code>global</code> denies every client: "),
    ] {
        set_no_authenticator(&client, decision).await?;
        set_enabled(&client, BUILT_IN, true).await?;
        page_contains(&admin, "/authenticators", &["No match → denied"]).await?;
        page_lacks(&admin, "/help", banner).await?;
        let consequence = format!("Then chain global has no authenticator, and every client is {result}.");
        page_contains(&admin, &page("delete"), &[&consequence]).await?;
        let question = admin.post(&page("enabled"), &[("enabled", "false")]).await?;
        ensure!(
            question.status == 200 && question.body.contains(&format!("Every client will be {result}. ")),
            "{question:?}"
        );
        page_contains(&admin, "/authenticators", &["No match → denied"]).await?;

        let confirmed = [("enabled", "false"), ("sure", "true")];
        ensure!(
            admin.post(&page("enabled"), &confirmed).await?.status == 303,
            "the confirmed change was refused"
        );
        let end = format!("No authenticator → {result}");
        page_contains(&admin, "/authenticators", &[&end, banner]).await?;
        page_contains(&admin, "/help", &[banner]).await?;
        page_lacks(&admin, &page("delete"), &consequence).await?;
    }
    Ok(())
}

async fn settings_that_fail_their_test_need_a_confirmation(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let editor = web_client(cluster, 1, Role::Editor).await?;
    let form = "/authenticators/new/password_based/redis";
    // Nothing listens on port 1.
    let fields = [
        ("id", "cache"),
        ("settings.server", "127.0.0.1:1"),
        ("settings.cmd", "HMGET user:${username} password_hash"),
        ("on_failure", "deny"),
    ];
    let warning = "The test failed on n1. Until it works, clients that reach it are denied.";
    let refused_form = editor
        .post(form, &[&fields[..], &[("action", "save")]].concat())
        .await?;
    ensure!(
        refused_form.status == 422 && refused_form.body.contains(warning),
        "{refused_form:?}"
    );
    ensure!(
        global_chain(&client).await? == [BUILT_IN],
        "the authenticator was created without a confirmation"
    );
    let draft = refused_form.hidden_field("draft")?;
    let anyway = [("draft", &*draft), ("action", "save-anyway")];
    let other = editor
        .post(form, &[&fields[..], &anyway, &[("timeout", "3s")]].concat())
        .await?;
    ensure!(
        other.status == 422,
        "a confirmation holds for other settings: {other:?}"
    );
    let created = editor.post(form, &[&fields[..], &anyway].concat()).await?;
    ensure!(created.status == 303, "{created:?}");
    ensure!(
        global_chain(&client).await? == [BUILT_IN, "cache"],
        "the authenticator is not the last of the chain"
    );

    let changed = [&fields[2..], &[("settings.server", "127.0.0.1:2"), ("action", "save")]].concat();
    let refused = editor.post("/authenticators/cache/settings", &changed).await?;
    ensure!(refused.status == 422 && refused.body.contains(warning), "{refused:?}");
    delete_authenticator(&client, "cache").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_and_node_removal_need_the_password_and_keep_the_quorum() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    a_leadership_transfer_needs_the_password_and_checks_the_leader(&cluster).await?;
    a_node_that_the_quorum_needs_cannot_be_removed(&mut cluster).await?;
    cluster.passed()
}

async fn a_node_that_the_quorum_needs_cannot_be_removed(cluster: &mut Cluster) -> Result<()> {
    let leader = cluster.leader().await?;
    let others = cluster.others(leader);
    let [alive, dead] = others.as_slice() else {
        anyhow::bail!("there are {others:?}");
    };
    let admin = web_client(cluster, leader, Role::Admin).await?;
    let page = |id: &u64| format!("/cluster/nodes/{id}/remove");
    cluster.agree().await?;
    wait_for("reports of all nodes", async || {
        let both = "2 voters, of which 2 respond now";
        page_contains(&admin, &page(alive), &[both]).await.map(Some)
    })
    .await?;
    cluster.node_mut(*dead)?.kill().await?;
    wait_for("the number of remaining nodes", async || {
        let one = "2 voters, of which 1 respond now";
        page_contains(&admin, &page(alive), &[one]).await.map(Some)
    })
    .await?;
    let unconfirmed = admin.post(&page(dead), &[("password", "not mine")]).await?;
    ensure!(unconfirmed.status == 422, "{unconfirmed:?}");
    let why = format!("node {alive} cannot be removed now: node {dead} did not answer");
    let refused = admin.post(&page(alive), &[("password", PASSWORD)]).await?;
    ensure!(refused.status == 422 && refused.body.contains(&why), "{refused:?}");
    let mut api = cluster.client(*alive).await?.nodes();
    let refused = api
        .remove_node(v1::RemoveNodeRequest {
            id: *alive,
            compromised: false,
        })
        .await;
    let refused = refused.expect_err("the quorum would be lost");
    ensure!(
        refused.code() == Code::FailedPrecondition && refused.message().starts_with(&why),
        "{refused:?}"
    );

    page_contains(&admin, &page(dead), &["2 voters, of which 2 respond now"]).await?;
    let removed = admin.post(&page(dead), &[("password", PASSWORD)]).await?;
    ensure!(removed.status == 303, "{removed:?}");
    Ok(())
}

async fn a_leadership_transfer_needs_the_password_and_checks_the_leader(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader().await?;
    let admin = web_client(cluster, leader, Role::Admin).await?;
    let page = format!("/cluster/nodes/{leader}/hand-over");
    page_contains(&admin, "/cluster", &[&format!("href=\"{page}\"")]).await?;
    page_contains(&admin, &page, &["Your password"]).await?;
    let unconfirmed = admin.post(&page, &[]).await?;
    ensure!(unconfirmed.status == 422, "{unconfirmed:?}");
    ensure!(
        cluster.leader().await? == leader,
        "the leadership was transferred without a password"
    );
    let done = admin.post(&page, &[("password", PASSWORD)]).await?;
    ensure!(done.status == 303, "{done:?}");
    let next = wait_for("another leader", async || {
        let now = cluster.leader().await?;
        Ok((now != leader).then_some(now))
    })
    .await?;
    // Submitting the old page again changes nothing.
    let repeated = admin.post(&page, &[]).await?;
    ensure!(
        repeated.status == 409 && repeated.body.contains("does not lead"),
        "{repeated:?}"
    );
    ensure!(cluster.leader().await? == next, "the leadership was transferred again");
    Ok(())
}

async fn deleting_operators_needs_a_confirmation_and_the_password(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let admin = web_client(cluster, 1, Role::Admin).await?;
    let viewer = web_client(cluster, 1, Role::Viewer).await?;
    let created = create_operator(&client, "billing", Role::Viewer).await?;
    let key = created.operator.context("no operator")?.id;
    let name = account_name(Role::Viewer);
    let pages = [
        (
            format!("/operators/accounts/{name}/delete"),
            "<strong>1 open session</strong>.",
        ),
        (format!("/operators/keys/{key}/delete"), "are refused."),
    ];
    for (page, loss) in &pages {
        page_contains(&admin, "/operators", &[&format!("href=\"{page}\"")]).await?;
        page_contains(&admin, page, &["Your password", loss]).await?;
        ensure!(viewer.get(page).await?.status == 403, "a viewer can open {page}");
        ensure!(
            viewer.post(page, &[]).await?.status == 403,
            "a viewer can submit {page}"
        );
        let unconfirmed = admin.post(page, &[]).await?;
        ensure!(unconfirmed.status == 422, "{page}: {unconfirmed:?}");
    }
    let page = admin.get("/operators").await?.body;
    ensure!(
        page.contains("billing") && page.contains(name),
        "an operator was deleted without the password"
    );
    for (page, _) in &pages {
        let done = admin.post(page, &[("password", PASSWORD)]).await?;
        ensure!(done.status == 303, "{page}: {done:?}");
        ensure!(admin.get(page).await?.status == 404, "{page} still exists");
    }
    ensure!(
        viewer.get("/help").await?.status == 303,
        "a deleted account is still signed in"
    );
    Ok(())
}

async fn a_weaker_hash_algorithm_causes_a_warning(cluster: &Cluster) -> Result<()> {
    const WARNING: &str = "New passwords get a weaker hash than before";
    let client = cluster.client(1).await?;
    let mut test: v1::TestAuthenticatorRequest = message(json!({ "authenticator": {
        "id": BUILT_IN, "mechanism": "password_based", "backend": "built_in_database",
        "settings": { "password_hash_algorithm": "plain" },
    } }))?;
    let tested = client.authenticators().test(test.clone()).await?.into_inner();
    ensure!(
        tested.warnings.iter().any(|warning| warning.contains(WARNING)),
        "{tested:?}"
    );
    test.warnings_only = true;
    let checked = client.authenticators().test(test).await?.into_inner();
    ensure!(
        checked.nodes.is_empty() && checked.warnings == tested.warnings,
        "{checked:?}"
    );

    let editor = web_client(cluster, 1, Role::Editor).await?;
    let form = [("settings.password_hash_algorithm", "plain"), ("action", "save")];
    let sent = editor
        .post(&format!("/authenticators/{BUILT_IN}/settings"), &form)
        .await?;
    ensure!(sent.status == 422 && sent.body.contains(WARNING), "{sent:?}");
    Ok(())
}

async fn forbidden_actions_are_disabled_with_a_reason(cluster: &Cluster) -> Result<()> {
    let viewer = web_client(cluster, 1, Role::Viewer).await?;
    let admin = web_client(cluster, 1, Role::Admin).await?;
    let disabled = |label: &str, roles: &str| {
        format!("role=\"link\" aria-disabled=\"true\" title=\"Only {roles} can do this.\">{label}</a>")
    };
    let settings = format!("/authenticators/{BUILT_IN}/settings");
    page_contains(
        &viewer,
        &settings,
        &[&disabled("Delete…", "editors and admins"), "Only admins can do this."],
    )
    .await?;
    page_lacks(&viewer, "/cluster", "href=\"/operators\"").await?;
    page_contains(&viewer, "/cluster", &[&disabled("Remove n1…", "admins")]).await?;
    page_contains(
        &admin,
        "/cluster",
        &["title=\"There is no other node.\">Remove n1…</a>"],
    )
    .await?;
    let found = page_contains(&viewer, "/ui/palette?q=add", &["Only editors and admins can do this."]).await?;
    ensure!(!found.contains("data-to"), "{found}");
    page_contains(&admin, "/ui/palette?q=add", &["data-to=\"/authenticators/new\""]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_database_accepts_its_import_templates() -> Result<()> {
    let (cluster, mut clients) = start(Options::new(node_binary!(), 1)).await?;
    let client = clients.pop().context("no node")?;
    let viewer = web_client(&cluster, 1, Role::Viewer).await?;
    for (kind, passwords) in [("plain", PasswordType::Plain), ("hash", PasswordType::Hash)] {
        let page = format!("/authenticators/{SCRAM}/users/import/template.csv?kind={kind}");
        let file = page_contains(&viewer, &page, &["user-2"]).await?;
        let mut header = v1::ImportUsersHeader {
            authenticator: SCRAM.into(),
            ..v1::ImportUsersHeader::default()
        };
        header.set_format(Format::Csv);
        header.set_password_type(passwords);
        let done = import(&client, header, file.into()).await?;
        ensure!((done.total, done.failed) == (2, 0), "{kind}: {done:?}");
    }
    cluster.passed()
}
