//! The dashboard behind a load balancer that sends each request to another node.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::browser::{PASSWORD, PageResponse, WebClient};
use cluster_tests::calls::{create_user, ensure_account, get_user, is_allowed};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;

const USERS: &str = "/authenticators/password_based:built_in_database/users";

/// A client that sends each request to the next node, as behind a load balancer.
struct Balanced<'a> {
    cluster: &'a Cluster,
    web_client: WebClient,
    requests: AtomicUsize,
}

impl<'a> Balanced<'a> {
    async fn editor(cluster: &'a Cluster, name: &str) -> Result<Self> {
        ensure_account(&cluster.client(1).await?, name, Role::Editor, PASSWORD).await?;
        let web_client = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
        Ok(Self {
            cluster,
            web_client: web_client.sign_in(name, PASSWORD).await?,
            requests: AtomicUsize::new(0),
        })
    }

    /// The client of the next node.
    fn next_node(&self) -> Result<WebClient> {
        let nodes = self.cluster.running();
        let index = self.requests.fetch_add(1, Ordering::Relaxed) % nodes.len();
        let node = self.cluster.node(*nodes.get(index).context("no node runs")?)?;
        Ok(self.web_client.at_node(format!("http://{}", node.http)))
    }

    async fn get(&self, path: &str) -> Result<PageResponse> {
        self.next_node()?.get(path).await
    }

    /// Submits a form and expects a redirect.
    async fn post(&self, path: &str, fields: &[(&str, &str)]) -> Result<PageResponse> {
        let response = self.next_node()?.post(path, fields).await?;
        ensure!(response.status == 303, "{path}: {} {}", response.status, response.body);
        Ok(response)
    }

    /// Waits until the page shows a text on every node.
    async fn wait_for_text(&self, path: &str, text: &str) -> Result<()> {
        for _ in self.cluster.running() {
            wait_for(text, async || {
                let page = self.next_node()?.get(path).await?;
                ensure!(page.status == 200, "{path}: {} {}", page.status, page.body);
                let main = page.body.split_once("<main").map_or("", |(_, main)| main);
                ensure!(page.body.contains(text), "the page is {main}");
                Ok(Some(()))
            })
            .await?;
        }
        Ok(())
    }
}

/// A token signed with this secret.
fn signed(secret: &str) -> String {
    let text = |json: &str| URL_SAFE_NO_PAD.encode(json);
    let message = format!(
        "{}.{}",
        text("{\"alg\":\"HS256\",\"typ\":\"JWT\"}"),
        text("{\"sub\":\"ada\"}")
    );
    let tag = hmac::sign(&hmac::Key::new(HMAC_SHA256, secret.as_bytes()), message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(tag))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drafts_undo_and_imports_work_behind_a_load_balancer() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    drafts_with_secrets_work_behind_a_load_balancer(&cluster).await?;
    deleted_users_are_restored_through_any_node(&cluster).await?;
    imports_work_behind_a_load_balancer(&cluster).await?;
    cluster.passed()
}

async fn drafts_with_secrets_work_behind_a_load_balancer(cluster: &Cluster) -> Result<()> {
    const FIRST: &str = "the first of two secrets, of 32 bytes";
    const SECOND: &str = "the second of two secrets, of 32 bytes";
    let editor = Balanced::editor(cluster, "edgar").await?;
    let page = "/authenticators/new/jwt/none";
    let form = [("id", "tokens"), ("settings.algorithm", "hmac-based")];
    let test = [&form[..], &[("settings.secret", FIRST), ("action", "test")]].concat();
    let tested = editor.next_node()?.post(page, &test).await?;
    ensure!(tested.status == 200, "{tested:?}");
    let draft = tested.hidden_field("draft")?;
    editor
        .post(page, &[&form[..], &[("draft", &draft), ("action", "save")]].concat())
        .await?;
    cluster.agree().await?;
    ensure!(
        is_allowed(&cluster.client(2).await?, "ada", &signed(FIRST)).await?,
        "the tested secret was not stored"
    );

    let page = "/authenticators/tokens/settings";
    let change = [&form[..], &[("settings.secret", SECOND), ("action", "test")]].concat();
    let draft = editor.next_node()?.post(page, &change).await?.hidden_field("draft")?;
    let (other_editor, with_draft) = (
        Balanced::editor(cluster, "edith").await?,
        format!("{page}?draft={draft}"),
    );
    for _ in 0..3 {
        let shown = editor.get(&with_draft).await?;
        ensure!(
            shown.hidden_field("settings.secret.typed").is_ok() && !shown.body.contains(SECOND),
            "{shown:?}"
        );
        let other = other_editor.get(&with_draft).await?;
        ensure!(
            other.location == page,
            "the draft is shown to another editor: {other:?}"
        );
    }
    let applied = editor
        .post(page, &[&form[..], &[("draft", &draft), ("action", "save")]].concat())
        .await?;
    ensure!(applied.location == "/authenticators/tokens", "{applied:?}");
    cluster.agree().await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        ensure!(
            is_allowed(&client, "ada", &signed(SECOND)).await?,
            "node {id} does not use the new secret"
        );
        ensure!(
            !is_allowed(&client, "ada", &signed(FIRST)).await?,
            "node {id} still uses the old secret"
        );
    }
    Ok(())
}

async fn deleted_users_are_restored_through_any_node(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    create_user(&client, "ann", "secret").await?;
    let editor = Balanced::editor(cluster, "edgar").await?;
    // Delete and restore at each pair of nodes.
    for _ in 0..2 {
        let deleted = editor.post(&format!("{USERS}/ann/delete"), &[]).await?;
        ensure!(
            !is_allowed(&client, "ann", "secret").await?,
            "a deleted user can log in"
        );
        let web_client = editor.next_node()?;
        let list = web_client
            .with_session(&format!("{}; {}", web_client.session(), deleted.flash))
            .get(&deleted.location)
            .await?;
        let fields = [("user_id", "ann"), ("deletion", &list.hidden_field("deletion")?)];
        editor.post(&format!("{USERS}/restore"), &fields).await?;
        cluster.agree().await?;
        ensure!(is_allowed(&client, "ann", "secret").await?, "the password is lost");
    }
    Ok(())
}

/// Uploads a file and returns the address of its import.
async fn upload(web_client: &WebClient, rows: &str, options: &[(&str, &str)]) -> Result<String> {
    let file = format!("user_id,password,is_superuser\n{rows}");
    let fields = [&[("passwords", "plain"), ("on_conflict", "replace")], options].concat();
    let sent = web_client
        .upload(&format!("{USERS}/import"), &fields, ("users.csv", &file))
        .await?;
    ensure!(sent.status == 303, "{sent:?}");
    Ok(sent.location)
}

async fn imports_work_behind_a_load_balancer(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let editor = Balanced::editor(cluster, "edgar").await?;
    for id in cluster.ids() {
        let web_client = editor.web_client.at_node(format!("http://{}", cluster.node(id)?.http));
        let rows = format!("user-{id},secret,false\n,bad,false\n");
        let check = upload(&web_client, &rows, &[("check_only", "on")]).await?;
        editor
            .wait_for_text(&check, "1 row can be stored, 1 cannot. Nothing was stored.")
            .await?;
        let refused = upload(&web_client, &rows, &[("all_or_nothing", "on")]).await?;
        editor
            .wait_for_text(&refused, "Nothing was stored: 1 invalid row rejected.")
            .await?;
        let name = format!("user-{id}");
        ensure!(get_user(&client, &name).await.is_err(), "a user was stored");
        // Another node gets the request, and the file stays where it is.
        let other = *cluster.others(id).first().context("no other node")?;
        let other = editor
            .web_client
            .at_node(format!("http://{}", cluster.node(other)?.http));
        wait_for("the other node to offer the import", async || {
            Ok(other.get(&refused).await?.body.contains("Import now").then_some(()))
        })
        .await?;
        let import = other.post(&refused, &[]).await?.location;
        editor
            .wait_for_text(&import, "The import is done. 1 invalid row rejected.")
            .await?;
        ensure!(
            is_allowed(&client, &name, "secret").await?,
            "the file of node {id} was not stored"
        );
        for _ in cluster.ids() {
            let rejected = editor.get(&format!("{import}/rejected.csv")).await?;
            ensure!(
                rejected.status == 200 && rejected.body.lines().count() == 2,
                "{rejected:?}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_result_of_an_import_is_shown_while_its_node_is_down() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let node = cluster.follower().await?;
    let editor = Balanced::editor(&cluster, "edgar").await?;
    let web_client = editor
        .web_client
        .at_node(format!("http://{}", cluster.node(node)?.http));
    let import = upload(&web_client, "ann,secret,false\n,bad,false\n", &[]).await?;
    let result = "The import is done. 1 invalid row rejected.";
    let other = *cluster.others(node).first().context("no other node")?;
    let web_client = web_client.at_node(format!("http://{}", cluster.node(other)?.http));
    wait_for("the other node to show the result", async || {
        let page = web_client.get(&import).await?;
        Ok(page.body.contains(result).then_some(()))
    })
    .await?;
    cluster.node_mut(node)?.kill().await?;
    let page = web_client.get(&import).await?;
    ensure!(page.status == 200 && page.body.contains(result), "{page:?}");
    let rejected = web_client.get(&format!("{import}/rejected.csv")).await?;
    let message = format!("node {node}, which runs this, has failed");
    ensure!(
        rejected.status == 409 && rejected.body.contains(&message),
        "{rejected:?}"
    );
    cluster.node_mut(node)?.start()?;
    wait_for("the node to report again", async || {
        let page = web_client.get(&import).await?;
        Ok((page.status == 410 && page.body.contains("No node knows this import")).then_some(()))
    })
    .await?;
    cluster.passed()
}
