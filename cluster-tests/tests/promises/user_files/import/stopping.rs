//! The button that stops an import.

use anyhow::Result;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account};
use cluster_tests::wait_for;
use portcullis::wire::pb::v1::Role;

use crate::api::json_api::start;

/// So many slow hashes take much longer than the request that stops them.
const ROWS: u64 = 20_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_import_has_counted_all_that_it_stores_and_frees_its_place() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    ensure_account(&cluster.client(1).await?, "ed", Role::Editor, PASSWORD).await?;
    let editor = WebClient::new(url)?.sign_in("ed", PASSWORD).await?;
    let stored = async |prefix: &str| {
        let list = shell
            .json(&format!("user list --page-size 1 --prefix {prefix}"))
            .await?;
        anyhow::Ok(list["totalSize"].as_str().unwrap_or("0").parse::<u64>()?)
    };

    // A node runs two imports at once, so the third shows that the others have ended.
    for prefix in ["a-", "b-", "c-"] {
        let rows: Vec<_> = (0..ROWS).map(|row| format!("{prefix}{row},secret\n")).collect();
        let file = format!("user_id,password\n{}", rows.concat());
        let fields = [
            ("all_or_nothing", "on"),
            ("passwords", "plain"),
            ("algorithm", "pbkdf2"),
            ("hash_function", "sha512"),
            ("iterations", "500"),
        ];
        let form = format!("/authenticators/{BUILT_IN}/users/import");
        let page = editor.upload(&form, &fields, ("users.csv", &file)).await?.location;
        wait_for(
            "the first users",
            async || Ok((stored(prefix).await? > 0).then_some(())),
        )
        .await?;
        editor.post(&format!("{page}/stop"), &[]).await?;

        let body = wait_for("the end", async || {
            let body = editor.get(&page).await?.body;
            Ok(body.contains("The import was stopped").then_some(body))
        })
        .await?;
        let users = stored(prefix).await?;
        assert!(users < ROWS);
        assert!(
            body.replace(',', "").contains(&format!("{users} rows are stored")),
            "{users}: {body}"
        );
    }
    cluster.passed()
}
