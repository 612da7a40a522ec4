//! A revocation does not wait for a large update. `figures sites` has the times.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{import, sha256_file};
use cluster_tests::line::MEGABIT;
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use portcullis::wire::pb::v1::import_users_header::Format;
use sha2::{Digest as _, Sha256};

use super::{CentreAndSite, DISABLED, follow, wait_for_login, wait_for_output, wait_for_state};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ban_and_a_deletion_overtake_an_update_that_takes_minutes() -> Result<()> {
    let pair = CentreAndSite::start("").await?;
    let CentreAndSite { at_centre, at_site, .. } = &pair;
    let thin = SiteLine::open_slow(&pair.centre, Duration::from_millis(50), MEGABIT / 32).await?;
    follow(at_site, &thin.endpoints(), &pair.token).await?;
    pair.line.set(Fault::Cut);
    let row = |number: u64| {
        format!(
            "meter-{number},{},salt\n",
            hex::encode(Sha256::digest(number.to_le_bytes()))
        )
    };
    let file = format!(
        "user_id,password_hash,salt\n{}",
        String::from_iter((0..10_000).map(row))
    );
    import(&pair.centre.client(1).await?, sha256_file(Format::Csv), file.into()).await?;
    wait_for_output(at_site, "status", "it has received").await?;

    at_centre.script("ban add --username ada\nuser delete bob").await?;
    wait_for_login(at_site, "ada", "BANNED").await?;
    wait_for_login(at_site, "bob", DISABLED).await?;
    at_site.refused("user get meter-9999", "meter-9999").await?;

    at_centre.text("ban remove --username ada").await?;
    pair.line.set(Fault::None);
    follow(at_site, &pair.line.endpoints(), &pair.token).await?;
    wait_for_state(at_centre, "UP_TO_DATE").await?;
    wait_for_login(at_site, "ada", "ALLOW").await?;
    at_site.refused("user get bob", "bob").await?;
    pair.passed()
}
