//! What a real site sends over a thin line: for its first copy, for one changed user, and while it is idle.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_tests::calls::{delete_user, get_user};
use cluster_tests::line::MEGABIT;
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Cluster, Options, let_pass, wait_at_most};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;

use crate::fleet::{name, start_nodes};
use crate::node_program;
use crate::rate::per_second;
use crate::sites::{DEADLINE, create_site, idle_time, import_groups};
use crate::table::Table;

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(150);
const TIME_BETWEEN_BREAKS: Duration = Duration::from_secs(28);
const BREAK: Duration = Duration::from_secs(2);
/// The time for the polls that follow a switch, so that their bytes count for the same change.
const SETTLING: Duration = Duration::from_secs(7);
const SECONDS_OF_DAY: f64 = 86_400.0;

pub(crate) struct RealSite {
    pub(crate) cluster: Cluster,
    pub(crate) client: Client,
    pub(crate) line: SiteLine,
}

impl RealSite {
    pub(crate) async fn follow(token: String, line: SiteLine) -> Result<Self> {
        let options = Options::as_shipped(node_program::path()?, 1);
        let (cluster, _) = options.start_without_authenticators().await?;
        let client = cluster.client(1).await?;
        let request = v1::FollowRequest {
            endpoints: line.endpoints(),
            token,
            ..v1::FollowRequest::default()
        };
        client.sites().follow(request).await?;
        Ok(Self { cluster, client, line })
    }

    pub(crate) async fn wait_until(&self, what: &str, condition: impl Fn(v1::SiteCopy) -> bool) -> Result<()> {
        wait_at_most(what, DEADLINE, async || {
            let copy = self.client.sites().get_copy(v1::GetCopyRequest {}).await?;
            Ok(condition(copy.into_inner()).then_some(()))
        })
        .await
    }

    async fn break_line_for_ever(&self) {
        loop {
            let_pass(TIME_BETWEEN_BREAKS).await;
            self.line.set(Fault::Cut);
            let_pass(BREAK).await;
            self.line.set(Fault::None);
        }
    }
}

fn kilobytes(bytes: u64) -> f64 {
    per_second(bytes, Duration::from_secs(1000))
}

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let count = (users / 5).max(table.rounds().count() as u64);
    let centre = start_nodes(3).await?;
    import_groups(&centre, 0..count, |_| "plant".to_owned()).await?;
    let client = centre.client(1).await?;
    let token = create_site(&client, "plant").await?;

    // The second site first has the same scope on a perfect line, and then none of those users.
    let other = RealSite::follow(create_site(&client, "other").await?, SiteLine::open(&centre).await?).await?;
    let bytes_without_breaks = copy_and_drop_group(&client, &other, count).await?;

    let site = RealSite::follow(token, SiteLine::open_slow(&centre, ROUND_TRIP, MEGABIT).await?).await?;
    let started = Instant::now();
    tokio::select! {
        copied = site.wait_until("the first copy", |copy| copy.is_deciding) => copied?,
        () = site.break_line_for_ever() => {}
    }
    site.line.set(Fault::None);
    let what = format!("the first copy of {count} users with breaks, beside its bytes on an ideal line");
    let ideal_seconds = 1000.0 * kilobytes(bytes_without_breaks) / f64::from(MEGABIT);
    table.compare(&what, "s", started.elapsed().as_secs_f64(), ideal_seconds, "");
    let bytes = kilobytes(site.line.bytes());
    table.compare(
        "  its traffic, beside that without breaks",
        "kB",
        bytes,
        kilobytes(bytes_without_breaks),
        "",
    );

    for (user, _) in (0..).zip(table.rounds()) {
        change_user(table, &client, [&site, &other], &name(user), span).await?;
    }
    let before = site.line.bytes();
    let time = 2 * idle_time(span, users);
    let_pass(time).await;
    let daily = per_second(site.line.bytes() - before, time) * SECONDS_OF_DAY / 1e6;
    table.state("traffic of an idle site", "MB/day", daily, "≤ 5");
    site.cluster.passed()?;
    other.cluster.passed()?;
    centre.passed()
}

/// Returns the traffic of the copy.
async fn copy_and_drop_group(centre: &Client, site: &RealSite, users: u64) -> Result<u64> {
    let set_group = async |group: &str| {
        let request = v1::UpdateSiteRequest {
            site: Some(v1::Site {
                name: "other".to_owned(),
                groups: vec![group.to_owned()],
                ..v1::Site::default()
            }),
            ..v1::UpdateSiteRequest::default()
        };
        centre.sites().update(request).await.map(drop)
    };
    set_group("plant").await?;
    site.wait_until("all users", |copy| copy.records > users).await?;
    let bytes = site.line.bytes();
    set_group("other").await?;
    site.wait_until("no users", |copy| copy.records < users).await?;
    Ok(bytes)
}

async fn change_user(
    table: &mut Table,
    centre: &Client,
    [site, other]: [&RealSite; 2],
    user: &str,
    span: Duration,
) -> Result<()> {
    let_pass(SETTLING.min(span * 2)).await;
    let own_before = site.line.bytes();
    let other_before = other.line.bytes();
    delete_user(centre, user).await?;
    let started = Instant::now();
    wait_at_most("the deletion", DEADLINE, async || {
        let found = get_user(&site.client, user).await;
        Ok(found.err().filter(|status| status.code() == tonic::Code::NotFound))
    })
    .await?;
    table.state(
        "a deleted user is gone at the site after",
        "s",
        started.elapsed().as_secs_f64(),
        "≤ 2.15",
    );
    let_pass(SETTLING.min(span * 2)).await;
    table.state(
        "  traffic of that site",
        "kB",
        kilobytes(site.line.bytes() - own_before),
        "≤ 64",
    );
    table.state(
        "  traffic of another site",
        "kB",
        kilobytes(other.line.bytes() - other_before),
        "0",
    );
    Ok(())
}
