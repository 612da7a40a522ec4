//! What a site allows stays the same after `unfollow`, and both sides say where that is less.

use anyhow::Result;
use cluster_tests::calls::{create_authenticator, create_built_in};
use serde_json::json;

use super::{CentreAndSite, login, printed, wait_for_login, wait_for_output};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copied_chain_stays_the_default_until_the_limits_are_lifted() -> Result<()> {
    let pair = CentreAndSite::start("").await?;
    let CentreAndSite { at_centre, at_site, .. } = &pair;
    create_built_in(&pair.centre.client(1).await?, json!({"chain": "plant"})).await?;
    let changes = "user create meter --chain plant --password-stdin <<< pw
                   site update plant-7 --chain plant";
    at_centre.script(changes).await?;
    wait_for_login(at_site, "meter", "ALLOW").await?;
    pair.site.create_built_in().await?;
    at_site.text("user create local --password-stdin <<< pw").await?;
    assert_eq!(login(at_site, "meter").await?, "ALLOW");
    assert_eq!(login(at_site, "local --listener global").await?, "ALLOW");

    at_site.text("site unfollow").await?;
    assert_eq!(login(at_site, "meter").await?, "ALLOW");
    at_site.refused("site unfollow", "follows no centre").await?;
    let lifted = printed(at_site, "site unfollow --lift-limits").await?;
    assert!(lifted.contains("no longer uses the chain `plant`"), "{lifted}");
    assert_eq!(login(at_site, "local").await?, "ALLOW");
    assert_ne!(login(at_site, "meter").await?, "ALLOW");
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_say_how_long_tokens_last_and_a_move_warns() -> Result<()> {
    let pair = CentreAndSite::start("").await?;
    let endpoint = format!("http://{}/keys", pair.centre.node(1)?.http);
    let tokens = json!({"mechanism": "jwt", "settings": {"use_jwks": true, "endpoint": endpoint}});
    create_authenticator(&pair.centre.client(1).await?, tokens).await?;
    wait_for_output(&pair.at_centre, "site get plant-7", "`jwt` works for 1h").await?;
    wait_for_output(&pair.at_site, "site get", "`jwt` works for 1h").await?;
    let moved = printed(&pair.at_centre, "authenticator move jwt front").await?;
    assert!(moved.contains("This concerns the site `plant-7`"), "{moved}");
    pair.passed()
}
