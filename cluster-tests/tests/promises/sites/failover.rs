//! A site skips a frozen or isolated node of its centre.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, node_binary, wait_at_most, wait_for};

use super::{USERS, follow, login, token_of};
use crate::command_line::shell::Shell;
use crate::faults::partition::is_serving;

/// A site that had chosen the bad node would stay there for 30 seconds or more.
const LIMIT: Duration = Duration::from_secs(25);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_passes_over_a_frozen_or_isolated_node_of_its_centre() -> Result<()> {
    let centre = Cluster::start(node_binary!(), 3).await?;
    let leader = centre.leader().await?;
    let bad = centre.follower().await?;
    let at_centre = Shell::new(&centre, leader)?;
    let token = token_of(&at_centre, "site create plant-7").await?;
    centre.agree().await?;
    centre.isolate(bad, Fault::Silence);
    at_centre.script(USERS).await?;
    wait_for("the node to notice its isolation", async || {
        Ok((!is_serving(&centre, bad, "portcullis.quorum").await?).then_some(()))
    })
    .await?;
    // The site picks its first endpoint at random. Listing the bad node many times makes it the likely choice.
    let mut endpoints = vec![centre.connection(bad)?.endpoints.concat(); 15];
    endpoints.extend(centre.connection(leader)?.endpoints);

    for is_frozen in [true, false] {
        if is_frozen {
            centre.node(bad)?.pause()?;
        }
        let (site, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
        let at_site = Shell::new(&site, 1)?;
        let mut is_following = false;
        let copied = async || {
            // Each call starts the copy again.
            if !is_following {
                follow(&at_site, &endpoints, &token).await?;
                is_following = true;
            }
            Ok((login(&at_site, "ada").await? == "ALLOW").then_some(()))
        };
        wait_at_most("a user that the bad node lacks", LIMIT, copied).await?;
        centre.node(bad)?.resume()?;
        site.passed()?;
    }
    centre.passed()
}
