//! What a large update costs the logins of a site, and how long a revocation takes on a thin line with steady changes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_user, delete_user, is_allowed, set_algorithm, status};
use cluster_tests::command_line::succeed;
use cluster_tests::line::MEGABIT;
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Cluster, isolated_command, let_pass, wait_at_most};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;

use crate::fleet::{PASSWORD, name, start_nodes};
use crate::node_program;
use crate::process_figures::{peak_mib, processor_time, resident_mib};
use crate::site_line::{ROUND_TRIP, RealSite};
use crate::sites::{DEADLINE, import_groups};
use crate::table::Table;

const BETWEEN_LOGINS: Duration = Duration::from_millis(5);
const BETWEEN_CHANGES: Duration = Duration::from_millis(100);
const THIN_LINE: u32 = MEGABIT / 1000 * 128;

struct Centre {
    cluster: Cluster,
    client: Client,
    token: String,
}

impl Centre {
    /// One in `step` users is in the group `plant`.
    async fn start(users: u64, step: u64) -> Result<Self> {
        let cluster = start_nodes(1).await?;
        let client = cluster.client(1).await?;
        set_algorithm(&client, json!({"name": "sha256", "salt_position": "prefix"})).await?;
        import_groups(&cluster, 0..users, |user| {
            if user.is_multiple_of(step) { "plant" } else { "other" }.to_owned()
        })
        .await?;
        let created = succeed(&cluster, &["site", "create", "plant"]).await?;
        let token = created.lines().last().unwrap_or_default().to_owned();
        Ok(Self { cluster, client, token })
    }

    /// The old passwords stay valid.
    async fn rotate_group(&self) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let output = isolated_command(&node_program::path()?.to_string_lossy())
            .args("user bulk rotate --group plant --overlap 1d --yes --passwords".split(' '))
            .arg(folder.path().join("passwords.csv"))
            .env("PORTCULLIS_ENDPOINT", format!("http://{}", self.cluster.node(1)?.api))
            .env("PORTCULLIS_API_KEY", self.cluster.api_key())
            .output()
            .await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    async fn wait_for_site(&self, site: &RealSite) -> Result<()> {
        let revision = status(&self.client).await?.applied_index;
        site.wait_until("the update", |copy| copy.centre_revision >= revision)
            .await
    }

    async fn add_users_for_ever(&self) -> Result<()> {
        let mut ticks = tokio::time::interval(BETWEEN_CHANGES);
        for number in 0..=u64::MAX {
            ticks.tick().await;
            create_user(&self.client, &format!("new-{number}"), PASSWORD).await?;
        }
        Ok(())
    }
}

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    large_updates(table, span, (users / 5).max(1)).await?;
    revocations(table, span, (users / 50).max(4 * u64::from(table.rounds().end))).await
}

async fn large_updates(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let centre = Centre::start(users, 1).await?;
    let site = RealSite::follow(centre.token.clone(), SiteLine::open(&centre.cluster).await?).await?;
    let pid = site.cluster.pid(1)?;
    let update = async || {
        centre.wait_for_site(&site).await?;
        wait_until_idle(pid, span).await
    };
    let during_first = longest_login(&site, update()).await?;
    let when_idle = longest_login(&site, wait_until_idle(pid, span)).await?;
    let what = format!("the longest login during a first copy of {users} users, beside an idle site");
    table.compare(&what, "ms", during_first, when_idle, "≤ 100 ms");
    table.compare(
        "  peak memory, beside that afterwards",
        "MiB",
        peak_mib(pid)?,
        resident_mib(pid)?,
        "≤ 600 MiB",
    );

    site.line.set(Fault::Cut);
    centre.rotate_group().await?;
    site.line.set(Fault::None);
    let during_rotation = longest_login(&site, update()).await?;
    let what = "the longest login during a rotation of all, beside an idle site";
    table.compare(what, "ms", during_rotation, when_idle, "≤ 100 ms");
    table.compare(
        "  peak memory up to its end, beside that afterwards",
        "MiB",
        peak_mib(pid)?,
        resident_mib(pid)?,
        "≤ 600 MiB",
    );
    site.cluster.passed()?;
    centre.cluster.passed()
}

/// Returns when the process has used less than a fifth of a core for this time.
async fn wait_until_idle(pid: i32, span: Duration) -> Result<()> {
    wait_at_most("an idle site", DEADLINE, async || {
        let before = processor_time(pid)?;
        let_pass(span).await;
        Ok((processor_time(pid)? - before < span / 5).then_some(()))
    })
    .await
}

/// Logs in until `work` ends. Returns the longest time in milliseconds, and fails if a site that is ready does not admit the device.
async fn longest_login(site: &RealSite, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let readiness = format!("http://{}/readyz", site.cluster.node(1)?.http);
    let http = reqwest::Client::new();
    let mut longest = Duration::ZERO;
    let logins = async {
        let mut is_ready = false;
        loop {
            is_ready = is_ready || http.get(&readiness).send().await?.status().is_success();
            let started = Instant::now();
            let outcome = is_allowed(&site.client, &name(0), PASSWORD).await;
            let took = started.elapsed();
            longest = longest.max(took);
            ensure!(
                !is_ready || matches!(outcome, Ok(true)),
                "a ready site has answered {outcome:?}"
            );
            // The logins of a slow build must leave the site idle too.
            let_pass((took * 20).clamp(BETWEEN_LOGINS, BETWEEN_LOGINS * 10)).await;
        }
    };
    tokio::select! {
        done = work => done?,
        failed = logins => return failed,
    }
    Ok(longest.as_secs_f64() * 1000.0)
}

async fn revocations(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let centre = Centre::start(users, 10).await?;
    let mut site = RealSite::follow(centre.token.clone(), SiteLine::open(&centre.cluster).await?).await?;
    centre.wait_for_site(&site).await?;
    site.line.set(Fault::Cut);
    site.line = SiteLine::open_slow(&centre.cluster, ROUND_TRIP, THIN_LINE).await?;
    let request = v1::FollowRequest {
        endpoints: site.line.endpoints(),
        token: centre.token.clone(),
        ..v1::FollowRequest::default()
    };
    site.client.sites().follow(request).await?;

    let count = 2 * u64::from(table.rounds().end);
    let measured = async {
        let what =
            format!("the slowest of {count} bans and deletions, with {users} users and steady changes on 128 kbit/s");
        table.state(
            &what,
            "s",
            slowest_revocation(&centre, &site, 0..count, span).await?,
            "≤ 5",
        );
        let started = Instant::now();
        centre.wait_for_site(&site).await?;
        table.state("  the copy is behind by", "s", started.elapsed().as_secs_f64(), "");

        let started = Instant::now();
        centre.rotate_group().await?;
        let slowest = slowest_revocation(&centre, &site, count..2 * count, span).await?;
        table.state(
            "  the slowest while a rotation of a tenth is on its way",
            "s",
            slowest,
            "≤ 5",
        );
        centre.wait_for_site(&site).await?;
        table.state(
            "  the copy has caught up with that after",
            "s",
            started.elapsed().as_secs_f64(),
            "",
        );
        anyhow::Ok(())
    };
    tokio::select! {
        done = measured => done?,
        failed = centre.add_users_for_ever() => failed?,
    }
    site.cluster.passed()?;
    centre.cluster.passed()
}

/// Bans and deletes these users in turn. Returns the longest time in seconds until the site refused one.
async fn slowest_revocation(
    centre: &Centre,
    site: &RealSite,
    users: std::ops::Range<u64>,
    span: Duration,
) -> Result<f64> {
    let mut slowest = Duration::ZERO;
    for number in users {
        // The pauses differ, so that the revocations meet different moments of a page.
        let_pass(span * (5 + u32::try_from(number % 7)?) / 10).await;
        let user = name(number);
        ensure!(is_allowed(&site.client, &user, PASSWORD).await?);
        let started = Instant::now();
        if number.is_multiple_of(2) {
            succeed(&centre.cluster, &["ban", "add", "--username", &user]).await?;
        } else {
            delete_user(&centre.client, &user).await?;
        }
        wait_at_most("the refusal", DEADLINE, async || {
            Ok((!is_allowed(&site.client, &user, PASSWORD).await?).then_some(()))
        })
        .await?;
        slowest = slowest.max(started.elapsed());
    }
    Ok(slowest.as_secs_f64())
}
