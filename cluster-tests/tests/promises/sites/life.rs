//! A site from its creation to its deletion, by the command line.

use anyhow::Result;
use cluster_tests::calls::{create_authenticator, is_allowed};
use cluster_tests::proxy::Fault;
use cluster_tests::wait_for;
use serde_json::json;

use super::{
    CentreAndSite, DISABLED, follow, login, metrics, token_of, wait_for_login, wait_for_output, wait_for_state,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_follows_its_scope_until_it_is_deleted() -> Result<()> {
    let pair = CentreAndSite::prepare("--group plant-7").await?;
    a_wrong_start_changes_nothing(&pair).await?;
    follow(&pair.at_site, &pair.line.endpoints(), &pair.token).await?;
    pair.at_site.text("status --wait 25s").await?;
    assert_eq!(login(&pair.at_site, "ada").await?, "ALLOW");
    assert_eq!(pair.at_site.users("").await?, "ada");

    the_copy_is_read_only(&pair).await?;
    both_sides_say_how_old_the_copy_is(&pair).await?;
    logins_and_receipts_include_the_site(&pair).await?;
    scope_and_token_can_change(&pair).await?;
    the_centre_learns_why_a_site_keeps_its_chain(&pair).await?;

    let deleted = pair.at_centre.text("site delete plant-7 --wait").await?;
    assert!(
        deleted.contains("earlier scopes have 2 users") && deleted.contains("ada"),
        "{deleted}"
    );
    assert!(deleted.contains("1 of 1 site has the change"), "{deleted}");
    assert_ne!(login(&pair.at_site, "bob").await?, "ALLOW");
    let code = wait_for_output(&pair.at_site, "status", "the centre has deleted this site").await?;
    assert_eq!(code, Some(1));
    pair.passed()
}

async fn a_wrong_start_changes_nothing(pair: &CentreAndSite) -> Result<()> {
    let CentreAndSite { at_centre, at_site, .. } = pair;
    for (command, why) in [
        ("site create plant-7", "already exists"),
        ("site create 'a b'", "name"),
        ("site create a --group ''", "is empty"),
        ("site create a --chain typo", "has no authenticator"),
        ("site create a --secrets-of typo", "typo"),
        ("site create a --max-offline 1s", "must be between"),
        ("site get", "follows no centre"),
        ("site unfollow", "follows no centre"),
        ("site accept-restore --all", "nothing to accept"),
    ] {
        at_centre.refused(command, why).await?;
    }
    let endpoints = pair.line.endpoints();
    let other_secret = format!("pce_plant-7_{}", "0".repeat(64));
    for (token, why) in [
        (at_centre.key(), "not the whole token"),
        (&other_secret, "refuses the token"),
    ] {
        let error = follow(at_site, &endpoints, token).await.unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    let error = follow(at_centre, &endpoints, &pair.token).await.unwrap_err();
    assert!(error.to_string().contains("of its own"), "{error}");
    at_site.refused("site get", "follows no centre").await
}

async fn the_copy_is_read_only(pair: &CentreAndSite) -> Result<()> {
    let centre = pair.line.endpoints().remove(0);
    for command in [
        "user create eve --password-stdin <<< pw",
        "user update ada --superuser true",
        "user delete ada",
        "rules set 'allow all #'",
        "authenticator delete password_based:built_in_database",
        "settings set --no-authenticator allow",
    ] {
        pair.at_site.refused(command, &centre).await?;
    }
    let bulk = pair.at_site.run("user bulk disable --group plant-7 --yes").await?;
    let errors = String::from_utf8(bulk.stderr)?;
    assert!(errors.contains(&centre) && !errors.contains("again"), "{errors}");
    pair.at_site.text("ban add --username ada").await?;
    assert_eq!(login(&pair.at_site, "ada").await?, "BANNED");
    pair.at_site.text("ban remove --username ada").await?;
    Ok(())
}

async fn both_sides_say_how_old_the_copy_is(pair: &CentreAndSite) -> Result<()> {
    for command in ["status", "doctor --wide", "site get"] {
        wait_for_output(&pair.at_site, command, "ts copy was up to date").await?;
    }
    wait_for_output(&pair.at_centre, "status", "the site plant-7: up to date").await?;
    for cluster in [&pair.centre, &pair.site] {
        let text = metrics(cluster).await?;
        assert!(text.contains("portcullis_site_copy_age_seconds{site=\"plant-7\"} "));
        assert!(text.contains("portcullis_site_max_offline_seconds{site=\"plant-7\"} 2592000"));
    }
    Ok(())
}

async fn logins_and_receipts_include_the_site(pair: &CentreAndSite) -> Result<()> {
    let CentreAndSite { at_centre, at_site, .. } = pair;
    let client = pair.site.client(1).await?;
    assert!(is_allowed(&client, "ada", "pw").await?);
    wait_for("the login of the site", async || {
        Ok(at_centre.json("user get ada").await?.get("lastLogin").map(drop))
    })
    .await?;

    let receipt = at_centre.text("user disable ada --wait").await?;
    assert!(receipt.contains("1 of 1 site has the change"), "{receipt}");
    assert_eq!(login(at_site, "ada").await?, DISABLED);
    at_centre.text("user enable ada").await?;
    wait_for_login(at_site, "ada", "ALLOW").await?;

    pair.line.set(Fault::Cut);
    let output = at_centre.run("ban add --username ada --wait").await?;
    let receipt = String::from_utf8(output.stdout)?;
    assert!(receipt.contains("The site plant-7 can still accept until"), "{receipt}");
    assert_eq!(output.status.code(), Some(3));
    pair.line.set(Fault::None);
    wait_for_login(at_site, "ada", "BANNED").await
}

async fn scope_and_token_can_change(pair: &CentreAndSite) -> Result<()> {
    let CentreAndSite { at_centre, at_site, .. } = pair;
    let token = token_of(at_centre, "site rotate plant-7 --overlap 0s").await?;
    at_centre.text("site update plant-7 --group plant-8").await?;
    wait_for_output(at_site, "status", "refuses the token").await?;
    assert_eq!(at_site.users("").await?, "ada");
    follow(at_site, &pair.line.endpoints(), &token).await?;
    wait_for_login(at_site, "bob", "ALLOW").await?;
    assert_eq!(at_site.users("").await?, "bob");
    wait_for_state(at_centre, "UP_TO_DATE").await
}

async fn the_centre_learns_why_a_site_keeps_its_chain(pair: &CentreAndSite) -> Result<()> {
    let authenticator = json!({"chain": "tcp", "mechanism": "password_based", "backend": "built_in_database"});
    for cluster in [&pair.centre, &pair.site] {
        create_authenticator(&cluster.client(1).await?, authenticator.clone()).await?;
    }
    pair.at_centre.text("site update plant-7 --chain tcp").await?;
    wait_for_output(&pair.at_centre, "site get plant-7", "a chain `tcp` of its own").await?;
    assert_eq!(login(&pair.at_site, "bob").await?, "ALLOW");
    pair.at_centre.text("site update plant-7 --chain global").await?;
    wait_for_state(&pair.at_centre, "UP_TO_DATE").await
}
