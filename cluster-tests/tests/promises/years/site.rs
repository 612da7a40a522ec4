//! A site that ages with its centre. It is without its line while the time passes.

use anyhow::{Result, ensure};
use cluster_tests::calls::is_allowed;
use cluster_tests::clock::ShiftedClock;
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Cluster, Options, node_binary, wait_for};

use super::fixture::{AgeingCluster, PASSWORD};
use crate::command_line::shell::Shell;
use crate::sites::{follow, token_of, wait_for_output};

pub(super) struct AgeingSite {
    pub(super) cluster: Cluster,
    clock: ShiftedClock,
    line: SiteLine,
    token: String,
}

impl AgeingSite {
    pub(super) async fn start(centre: &AgeingCluster) -> Result<Self> {
        let options = Options::new(node_binary!(), 1)
            .set("node", "min_free_bytes", 1 << 20)
            .with_small_snapshots();
        let (mut cluster, _) = options.start_without_authenticators().await?;
        let clock = ShiftedClock::set(cluster.node_mut(1)?, centre.now())?;
        cluster.node_mut(1)?.kill().await?;
        cluster.start_all()?;
        cluster.ready().await?;
        let line = SiteLine::open(&centre.cluster).await?;
        let create = "site create plant-7 --max-offline 90d --secrets-of jwt";
        let token = token_of(&centre.shell(1)?, create).await?;
        follow(&Shell::new(&cluster, 1)?, &line.endpoints(), &token).await?;
        let site = Self {
            cluster,
            clock,
            line,
            token,
        };
        site.check_logins().await?;
        site.line.set(Fault::Cut);
        Ok(site)
    }

    /// Catches up with the time of the centre, decides alone, and then takes a ban and its end.
    pub(super) async fn step(&mut self, centre: &AgeingCluster, id: u64, number: u64) -> Result<()> {
        self.clock.skip(centre.now().duration_since(self.clock.now()))?;
        if number.is_multiple_of(3) {
            self.cluster.node_mut(1)?.kill().await?;
            self.cluster.start_all()?;
        }
        self.check_logins().await?;

        // The centre can have other nodes by now, and a year is a usual age for a token.
        let at_centre = centre.shell(id)?;
        if number.is_multiple_of(15) {
            self.token = token_of(&at_centre, "site rotate plant-7").await?;
        }
        self.line = SiteLine::open(&centre.cluster).await?;
        follow(&Shell::new(&self.cluster, 1)?, &self.line.endpoints(), &self.token).await?;
        at_centre.text("ban add --username meter-3").await?;
        self.wait_for_login("meter-3", false).await?;
        wait_for_output(&at_centre, "ban add --username meter-3 --wait", "1 of 1 site").await?;
        at_centre.text("ban remove --username meter-3").await?;
        self.wait_for_login("meter-3", true).await?;
        let shown = at_centre.json("site get plant-7").await?;
        ensure!(shown["machines"].as_array().map(Vec::len) == Some(1), "{shown}");
        self.line.set(Fault::Cut);
        Ok(())
    }

    async fn check_logins(&self) -> Result<()> {
        self.wait_for_login("meter-1", true).await?;
        self.wait_for_login("meter-2", false).await
    }

    async fn wait_for_login(&self, name: &str, expected: bool) -> Result<()> {
        wait_for(&format!("the decision about {name} at the site"), async || {
            let outcome = is_allowed(&self.cluster.client(1).await?, name, PASSWORD).await?;
            Ok((outcome == expected).then_some(()))
        })
        .await
    }
}
