//! The changes of `apply` in the history.

use anyhow::{Context as _, Result};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::ensure_account;
use portcullis::wire::pb::v1::Role;

use crate::api::json_api::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_object_of_an_apply_is_found_and_restored_by_itself() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("main.yaml");
    let declared = "\
authenticators:
  - {id: first, mechanism: scram, backend: built_in_database}
  - {mechanism: password_based, backend: built_in_database, timeout: 7s}
namespaces: {acme: {groups: {staff: [allow all a]}}}";
    std::fs::write(&file, declared)?;
    shell.text(&format!("apply -f {}", file.display())).await?;
    ensure_account(&cluster.client(1).await?, "ada", Role::Admin, PASSWORD).await?;
    let web = WebClient::new(url)?.sign_in("ada", PASSWORD).await?;

    let database = "password_based:built_in_database";
    for object in [database, "global", "acme", "staff", "untouched"] {
        for found in [
            shell.text(&format!("audit changes --object {object}")).await?,
            shell.text(&format!("audit list --object {object}")).await?,
            web.get(&format!("/changes?object={object}")).await?.body,
        ] {
            assert_eq!(
                found.contains("applied configuration"),
                object != "untouched",
                "{object}: {found}"
            );
        }
    }
    let list = web.get("/changes?object=Built-in").await?.body;
    assert!(list.contains("authenticator Built-in database") && !list.contains('`'));

    shell.text(&format!("authenticator disable {database}")).await?;
    let page = web.get(&format!("/authenticators/{database}/changes")).await?.body;
    let restore = page.split('"').find(|part| part.contains("/restore/"));
    web.post(restore.context("no button")?, &[]).await?;
    let restored = shell.json(&format!("authenticator get {database}")).await?;
    assert_eq!(restored["enabled"], true);
    cluster.passed()
}
