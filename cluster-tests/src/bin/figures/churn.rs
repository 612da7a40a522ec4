//! The memory and the disk of nodes whose tables have filled under steady change.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{
    create_authenticator, credentials, import, message, set_rules, sha256_file, update_authenticator,
};
use cluster_tests::guesses::metric;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, Options};
use futures_util::TryStreamExt as _;
use jiff::{SignedDuration, Timestamp};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::import_users_header::Format;
use serde_json::json;
use tokio::time::interval;

use crate::fleet::{PASSWORD, name};
use crate::imports::{Peak, patient_client, restart, rows};
use crate::logins::require_allowed;
use crate::node_program;
use crate::process_figures::resident_mib;
use crate::table::Table;

const PERIODS: u32 = 6;
/// These happen in each round, which takes a second.
const LOGINS: u64 = 1000;
const DENIALS: u64 = 100;
const GUESTS: u64 = 100;
const BANS: u64 = 30;
const ROTATIONS: u64 = 10;
/// A guest is a user that is deleted after this many rounds.
const ROUNDS_OF_GUEST: u64 = 60;

struct Churn {
    cluster: Cluster,
    users: u64,
    token_authenticator: String,
    round: u64,
}

/// The values of the largest node in one period, in MiB.
#[derive(Default)]
struct Usage {
    mean_memory: f64,
    peak_memory: f64,
    peak_disk: f64,
    audit_log: f64,
}

/// With few `users`, it only shows that the section works.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let period = if users < 1000 { span } else { span * 1800 / PERIODS };
    let mut churn = Churn::start(users).await?;
    let (young_start, young_memory) = restart(&mut churn.cluster, 3).await?;
    let mut earlier = Usage::default();
    let mut last = Usage::default();
    let mut peak_memory = 0.0_f64;
    for _ in 0..PERIODS {
        earlier = last;
        last = churn.run(period).await?;
        peak_memory = peak_memory.max(last.peak_memory);
    }
    table.state("rounds of churn", "", churn.round as f64, "");
    table.compare(
        "  mean memory at its end",
        "MiB",
        last.mean_memory,
        earlier.mean_memory,
        "",
    );
    table.compare(
        "  peak memory, beside a young node",
        "MiB",
        peak_memory,
        young_memory,
        "",
    );
    table.compare("  peak disk at its end", "MiB", last.peak_disk, earlier.peak_disk, "");
    table.compare(
        "  audit log on top",
        "MiB",
        last.audit_log,
        earlier.audit_log,
        "≤ 256 MiB",
    );
    let (start, memory) = restart(&mut churn.cluster, 3).await?;
    table.compare("  start afterwards, beside a young node", "s", start, young_start, "");
    table.compare("  memory after that start", "MiB", memory, young_memory, "");
    churn.cluster.passed()
}

impl Churn {
    async fn start(users: u64) -> Result<Self> {
        let cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
        let client = patient_client(&cluster, 1).await?;
        let done = import(&client, sha256_file(Format::Csv), rows(users)?.into()).await?;
        ensure!(done.created == users, "{done:?}");
        let token_authenticator = create_authenticator(&client, hs256_authenticator()).await?.id;
        set_rules(&client, "", &["allow all devices/${username}/#"]).await?;
        cluster.agree().await?;
        Ok(Self {
            cluster,
            users,
            token_authenticator,
            round: 0,
        })
    }

    async fn run(&mut self, period: Duration) -> Result<Usage> {
        let ids = self.cluster.ids();
        let pids: Vec<_> = ids.iter().map(|id| self.cluster.pid(*id)).collect::<Result<_>>()?;
        let peaks: Vec<_> = pids.iter().map(|pid| Peak::watch(*pid)).collect();
        let mut usage = Usage::default();
        let mut samples = Vec::new();
        let mut ticks = interval(Duration::from_secs(1));
        let started = Instant::now();
        while started.elapsed() < period {
            ticks.tick().await;
            self.round += 1;
            let id = self.round % 3 + 1;
            // A busy machine can cost a call its deadline, which must not end a run of an hour.
            if let Err(error) = self.play_round(id).await {
                ensure!(self.round > 1, "{error:#}");
                eprintln!("round {}: {error:#}", self.round);
            }
            let memories: Vec<_> = pids.iter().map(|pid| resident_mib(*pid)).collect::<Result<_>>()?;
            samples.push(memories.iter().copied().fold(0.0, f64::max));
            let node = self.cluster.node(id)?;
            let audit_log = node.kib_of("audit")? as f64 / 1024.0;
            let disk = node.kib_of(".")? as f64 / 1024.0 - audit_log;
            usage.audit_log = usage.audit_log.max(audit_log);
            usage.peak_disk = usage.peak_disk.max(disk);
            if self.round.is_multiple_of(60) {
                self.print_progress(id, &memories, disk).await?;
            }
        }
        for peak in peaks {
            usage.peak_memory = usage.peak_memory.max(peak.end()?);
        }
        usage.mean_memory = samples.iter().sum::<f64>() / samples.len() as f64;
        Ok(usage)
    }

    async fn print_progress(&self, id: u64, memories: &[f64], disk: f64) -> Result<()> {
        let logins = metric(&self.cluster, id, r#"portcullis_remembered{kind="rules"}"#).await?;
        let known = metric(&self.cluster, id, r#"portcullis_remembered{kind="clients"}"#).await?;
        let round = self.round;
        eprintln!(
            "round {round}: memory {memories:.0?} MiB, disk {disk:.0} MiB, {logins} logins, {known} known clients"
        );
        Ok(())
    }

    async fn play_round(&self, id: u64) -> Result<()> {
        let client = patient_client(&self.cluster, id).await?;
        self.log_in(&client).await.context("logins")?;
        self.get_denied(&client).await.context("denials")?;
        self.change_users(&client).await.context("users")?;
        self.ban(&client).await.context("bans")?;
        if self.round % 5 == 1 {
            let timeout = format!("{}s", self.round % 2 + 4);
            let changed = json!({"id": self.token_authenticator, "timeout": timeout});
            update_authenticator(&client, changed, &["timeout"]).await?;
        }
        if self.round % 300 == 1 {
            let mut parts = client.nodes().backup(v1::BackupRequest {}).await?.into_inner();
            while parts.try_next().await?.is_some() {}
        }
        Ok(())
    }

    /// Each round has its own numbers.
    const fn numbers(&self, count: u64) -> std::ops::Range<u64> {
        self.round * count..(self.round + 1) * count
    }

    async fn log_in(&self, client: &Client) -> Result<()> {
        let token = hs256_token(&json!({"sub": "app", "exp": Timestamp::now().as_second() + 3600}));
        let logins: Vec<_> = self
            .numbers(LOGINS)
            .map(|number| {
                if number.is_multiple_of(10) {
                    new_client(number, "app", &token)
                } else {
                    new_client(number, &name(number % self.users), PASSWORD)
                }
            })
            .collect();
        let mut responses = client
            .login()
            .authenticate_stream(tokio_stream::iter(logins))
            .await?
            .into_inner();
        while let Some(response) = responses.try_next().await? {
            require_allowed(&response)?;
        }
        Ok(())
    }

    async fn get_denied(&self, client: &Client) -> Result<()> {
        let guesses = self
            .numbers(DENIALS)
            .map(|number| new_client(number, &format!("stranger-{number}"), "wrong"));
        let mut responses = client
            .login()
            .authenticate_stream(tokio_stream::iter(guesses))
            .await?
            .into_inner();
        while let Some(response) = responses.try_next().await? {
            ensure!(response.decision() == v1::Decision::Deny, "{response:?}");
        }
        let questions = self.numbers(DENIALS).map(|number| v1::AuthorizeRequest {
            username: format!("stranger-{number}"),
            accesses: vec![v1::Access {
                action: v1::Action::Publish.into(),
                topic: format!("other/{number}"),
                ..v1::Access::default()
            }],
            ..v1::AuthorizeRequest::default()
        });
        let mut responses = client
            .login()
            .authorize_stream(tokio_stream::iter(questions))
            .await?
            .into_inner();
        while responses.try_next().await?.is_some() {}
        Ok(())
    }

    async fn change_users(&self, client: &Client) -> Result<()> {
        let file = rows(GUESTS)?.replace("user-", &format!("{}-user-", self.round));
        import(client, sha256_file(Format::Csv), file.into()).await?;
        for number in 0..ROTATIONS {
            let user_id = format!("{}-{}", self.round, name(number));
            let rotation =
                json!({"userId": user_id, "password": {"password": "next"}, "overlap": "30s", "requestId": user_id});
            client
                .users()
                .rotate(message::<v1::RotateUserRequest>(rotation)?)
                .await?;
        }
        if let Some(old_round) = self.round.checked_sub(ROUNDS_OF_GUEST) {
            let request = v1::BatchDeleteUsersRequest {
                user_ids: (0..GUESTS)
                    .map(|number| format!("{old_round}-{}", name(number)))
                    .collect(),
                ..v1::BatchDeleteUsersRequest::default()
            };
            client.users().batch_delete(request).await?;
        }
        Ok(())
    }

    async fn ban(&self, client: &Client) -> Result<()> {
        let until = (Timestamp::now() + SignedDuration::from_mins(1)).to_string();
        let ban = |number| json!({"kind": "CLIENT_ID", "value": format!("banned-{number}"), "until": until});
        let bans: Vec<_> = self.numbers(BANS).map(ban).collect();
        client
            .bans()
            .add(message::<v1::AddBansRequest>(json!({"bans": bans}))?)
            .await?;
        Ok(())
    }
}

/// Each number has its own client ID and its own network.
fn new_client(number: u64, username: &str, password: &str) -> v1::AuthenticateRequest {
    v1::AuthenticateRequest {
        client_id: format!("client-{number}"),
        peer_host: Ipv4Addr::from_bits((number as u32 + (11 << 16)) << 8).to_string(),
        ..credentials(username, password)
    }
}
