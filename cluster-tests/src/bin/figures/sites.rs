//! What a thousand sites cost their centre.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{import, message};
use cluster_tests::{Cluster, let_pass, wait_at_most};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;
use tokio::task::JoinSet;

use crate::fleet::{Fleet, name, patient_client, start_nodes};
use crate::logins::{sha256_hash, unary_each};
use crate::process_figures::{processor_time, resident_mib};
use crate::table::Table;
use crate::writes::creates;

const USERS_OF_SITE: u64 = 1000;
/// A real site waits this long.
pub(crate) const POLL: Duration = Duration::from_secs(55);
pub(crate) const DEADLINE: Duration = Duration::from_secs(900);

struct Speed {
    logins: f64,
    creations: f64,
}

/// Imports users with SHA-256 hashes. `group_of` gets the number of each.
pub(crate) async fn import_groups(
    cluster: &Cluster,
    users: Range<u64>,
    group_of: impl Fn(u64) -> String,
) -> Result<()> {
    let mut rows = String::from("user_id,password_hash,groups\n");
    for user in users.clone() {
        writeln!(rows, "{},\"{}\",{}", name(user), sha256_hash(user), group_of(user))?;
    }
    let header = message(json!({"format": "CSV", "passwordType": "HASH"}))?;
    let done = import(&patient_client(cluster).await?, header, rows.into()).await?;
    ensure!(done.created == users.end - users.start, "{done:?}");
    cluster.agree().await?;
    Ok(())
}

/// Creates a site for the group of its name, and returns its token.
pub(crate) async fn create_site(client: &Client, name: &str) -> Result<String> {
    let request: v1::CreateSiteRequest = message(json!({"site": {"name": name, "groups": [name]}}))?;
    Ok(client.sites().create(request).await?.into_inner().token)
}

/// A whole poll of a real site, or next to nothing in a run that only shows that the section works.
pub(crate) fn idle_time(span: Duration, users: u64) -> Duration {
    if users < USERS_OF_SITE { span } else { POLL }
}

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let count = users.div_ceil(USERS_OF_SITE);
    let centre = start_nodes(3).await?;
    let client = patient_client(&centre).await?;
    let fleet = Fleet::of_at_most(users);
    let group_of = |user| format!("site-{}", user % count);
    import_groups(&centre, 0..fleet.size(), group_of).await?;
    fleet.log_in_once(&client).await?;
    if users > fleet.size() {
        import_groups(&centre, fleet.size()..users, group_of).await?;
    }
    let mut tokens = Vec::new();
    for site in 0..count {
        tokens.push(create_site(&client, &format!("site-{site}")).await?);
    }
    centre.agree().await?;

    let memory_before = resident_mib(centre.pid(1)?)?;
    let started = Instant::now();
    let mut sites = connect_sites(&centre, &tokens).await?;
    let what = format!("{count} sites call a centre that has no index yet, until all are up to date");
    table.state(&what, "s", started.elapsed().as_secs_f64(), "");
    let idle_with_sites = busiest_share(&centre, idle_time(span, users)).await?;
    let memory = resident_mib(centre.pid(1)?)?;
    table.compare("memory of a node, beside that before", "MiB", memory, memory_before, "");
    sites.shutdown().await;
    let idle = busiest_share(&centre, idle_time(span, users) / 4).await?;
    let what = format!("the busiest idle node with {count} sites");
    table.compare(&what, "% of a core", idle_with_sites, idle, "under 10%");

    for round in table.rounds() {
        let alone = speed(&centre, fleet, 2 * round, span).await?;
        let mut sites = connect_sites(&centre, &tokens).await?;
        let with_sites = speed(&centre, fleet, 2 * round + 1, span).await?;
        table.compare(
            "logins beside the sites",
            "1/s",
            with_sites.logins,
            alone.logins,
            "≥ 0.9",
        );
        table.compare(
            "creations beside the sites",
            "1/s",
            with_sites.creations,
            alone.creations,
            "≥ 0.9",
        );
        let started = Instant::now();
        client.sites().list(v1::ListSitesRequest::default()).await?;
        table.state(
            "the first page of the sites",
            "ms",
            1000.0 * started.elapsed().as_secs_f64(),
            "",
        );
        if let Some(ended) = sites.try_join_next() {
            ended?.context("a simulated site has stopped")?;
        }
        sites.shutdown().await;
    }
    centre.passed()
}

/// Returns when the centre counts all as up to date.
async fn connect_sites(centre: &Cluster, tokens: &[String]) -> Result<JoinSet<Result<()>>> {
    let mut sites = JoinSet::new();
    let (waiting, mut counted) = tokio::sync::mpsc::unbounded_channel();
    for (token, node) in tokens.iter().zip(centre.ids().into_iter().cycle()) {
        let mut connection = centre.connection(node)?;
        connection.api_key = Some(token.clone());
        connection.timeout = DEADLINE;
        let client = Client::connect_as_site(&connection).await?;
        let waiting = waiting.clone();
        sites.spawn(async move {
            let digest = poll(&client, None).await?;
            waiting.send(())?;
            drop(waiting);
            keep_polling(&client, digest).await
        });
    }
    drop(waiting);
    while counted.recv().await.is_some() {}
    let client = centre.client(1).await?;
    wait_at_most("all sites to be up to date", DEADLINE, async || {
        let counts = client
            .sites()
            .list(v1::ListSitesRequest::default())
            .await?
            .into_inner()
            .counts;
        Ok((counts.get("UP_TO_DATE") == Some(&(tokens.len() as u64))).then_some(()))
    })
    .await?;
    Ok(sites)
}

async fn keep_polling(client: &Client, mut digest: u64) -> Result<()> {
    loop {
        digest = poll(client, Some(digest)).await?;
    }
}

/// Returns the digest of the scope.
async fn poll(client: &Client, digest: Option<u64>) -> Result<u64> {
    let request = v1::PollSiteRequest {
        digest,
        wait_ms: u64::try_from(POLL.as_millis())?,
        ..v1::PollSiteRequest::default()
    };
    let scope = client.sites().poll(request).await?.into_inner().scope;
    Ok(scope.context("no scope")?.digest)
}

/// The processor time of the node that uses the most, in percent of a core.
async fn busiest_share(centre: &Cluster, span: Duration) -> Result<f64> {
    let times = || -> Result<Vec<Duration>> {
        let ids = centre.ids().into_iter();
        ids.map(|id| processor_time(centre.pid(id)?)).collect()
    };
    let before = times()?;
    let_pass(span).await;
    let used = times()?.into_iter().zip(before).map(|(after, before)| after - before);
    Ok(100.0 * used.max().unwrap_or_default().div_duration_f64(span))
}

/// The new users belong to no site, so each node has to find out that no scope has changed.
async fn speed(centre: &Cluster, fleet: Fleet, run: u32, span: Duration) -> Result<Speed> {
    let client = centre.client(1).await?;
    let logins = unary_each(vec![client], centre.pid(1)?, span, move |number| fleet.login(number)).await?;
    let leader = centre.client(centre.leader().await?).await?;
    let creations = creates(&leader, run, 16, span).await?;
    centre.agree().await?;
    Ok(Speed {
        logins: logins.per_second,
        creations: creations.per_second,
    })
}
