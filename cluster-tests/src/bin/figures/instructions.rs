//! The instructions of a login, a topic check and a creation, beside their committed figures.

use std::fs;
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::Options;
use cluster_tests::calls::set_rules;
use cluster_tests::manual::in_repository;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;

use crate::callgrind::Callgrind;
use crate::fleet::{Fleet, patient_client};
use crate::logins::{IN_FLIGHT, require_allowed, sha256_hash};
use crate::table::Table;
use crate::{adapters, node_program, tickets, writes};

const COMMITTED: &str = "cluster-tests/data/instructions.txt";
const PROFILES: &str = "target/callgrind";
const MAX_USERS: u64 = 2000;
/// A count has this many operations for each user, so that the node's timers add little to the total.
const REPEATS: u64 = 5;
const ALLOWED_GROWTH: f64 = 1.1;
/// Under callgrind, a batch of creations can take longer than the shipped limit of a write. A count does not depend on its time.
const WRITE_TIMEOUT_MS: i64 = 300_000;

#[derive(Clone, Copy)]
enum Work {
    StreamLogin,
    SingleLogin,
    EmqxLogin,
    /// The node remembers each client since its login through EMQX, so this must come after that.
    RememberedLogin,
    TopicCheck,
    Creation,
}

impl Work {
    const ALL: [Self; 6] = [
        Self::StreamLogin,
        Self::SingleLogin,
        Self::EmqxLogin,
        Self::RememberedLogin,
        Self::TopicCheck,
        Self::Creation,
    ];

    /// Names the committed figure and the profile.
    const fn key(self) -> &'static str {
        match self {
            Self::StreamLogin => "stream-login",
            Self::SingleLogin => "single-login",
            Self::EmqxLogin => "emqx-login",
            Self::RememberedLogin => "remembered-login",
            Self::TopicCheck => "topic-check",
            Self::Creation => "creation",
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::StreamLogin => "login on a stream",
            Self::SingleLogin => "login as a call of its own",
            Self::EmqxLogin => "login through EMQX's adapter",
            Self::RememberedLogin => "login on a stream that the node remembers",
            Self::TopicCheck => "topic check with a ticket on a stream",
            Self::Creation => "creation of a user",
        }
    }

    /// Returns `None` if the file has no figure for this processor.
    fn committed(self) -> Result<Option<f64>> {
        let text = fs::read_to_string(in_repository(COMMITTED)).with_context(|| format!("cannot read {COMMITTED}"))?;
        let start = format!("{} {} ", std::env::consts::ARCH, self.key());
        let figure = text.lines().find_map(|line| line.strip_prefix(&start));
        Ok(figure.map(str::parse).transpose()?)
    }
}

struct Load {
    client: Client,
    fleet: Fleet,
    http: reqwest::Client,
    emqx_url: String,
    api_key: String,
    questions: Vec<v1::AuthorizeRequest>,
}

impl Load {
    /// Does the operations with these numbers.
    async fn run(&self, work: Work, numbers: Range<u64>) -> Result<()> {
        let at_once = usize::try_from(IN_FLIGHT)?;
        let each = stream::iter(numbers.clone()).map(Ok);
        match work {
            Work::StreamLogin | Work::RememberedLogin => self.log_in_on_stream(numbers).await,
            Work::SingleLogin => {
                each.try_for_each_concurrent(at_once, |number| self.log_in(number))
                    .await
            }
            Work::EmqxLogin => {
                each.try_for_each_concurrent(at_once, |number| self.log_in_as_emqx(number))
                    .await
            }
            Work::TopicCheck => self.ask_on_stream(numbers).await,
            Work::Creation => {
                each.try_for_each_concurrent(at_once, |number| self.create(number))
                    .await
            }
        }
    }

    async fn log_in_on_stream(&self, numbers: Range<u64>) -> Result<()> {
        let fleet = self.fleet;
        let logins = stream::iter(numbers.map(move |number| fleet.login(number)));
        let mut responses = self.client.login().authenticate_stream(logins).await?.into_inner();
        while let Some(response) = responses.try_next().await? {
            require_allowed(&response)?;
        }
        Ok(())
    }

    async fn log_in(&self, number: u64) -> Result<()> {
        require_allowed(
            self.client
                .login()
                .authenticate(self.fleet.login(number))
                .await?
                .get_ref(),
        )
    }

    async fn log_in_as_emqx(&self, number: u64) -> Result<()> {
        let request = self.http.post(&self.emqx_url).bearer_auth(&self.api_key);
        let response = request.body(adapters::login(self.fleet.user(number))).send().await?;
        let text = response.error_for_status()?.text().await?;
        ensure!(text.contains("allow"), "a login was not allowed: {text:?}");
        Ok(())
    }

    async fn ask_on_stream(&self, numbers: Range<u64>) -> Result<()> {
        let questions: Vec<_> = self.questions.iter().cycle().take(numbers.count()).cloned().collect();
        let mut responses = self
            .client
            .login()
            .authorize_stream(stream::iter(questions))
            .await?
            .into_inner();
        while let Some(response) = responses.try_next().await? {
            tickets::require_permitted(&response)?;
        }
        Ok(())
    }

    async fn create(&self, number: u64) -> Result<()> {
        self.client
            .users()
            .create(writes::creation(format!("new-{number:09}")))
            .await?;
        Ok(())
    }
}

/// Adds a row for each kind of work. If `checks_growth` is set, a count that exceeds its committed figure by a tenth is an error.
pub(crate) async fn measure(table: &mut Table, users: u64, checks_growth: bool) -> Result<()> {
    let callgrind = Callgrind::new(&node_program::path()?)?;
    // The node records no last logins during a count, because it does so only once a day for each user.
    let options = Options::as_shipped(callgrind.launcher(), 1)
        .set("admin", "last_login_interval_s", 3600)
        .set("cluster", "write_timeout_ms", WRITE_TIMEOUT_MS);
    let cluster = options.start().await?;
    let client = patient_client(&cluster).await?;
    let fleet = Fleet::of_at_most(users.min(MAX_USERS));
    fleet
        .import(&client, v1::ImportUsersHeader::default(), |user| Ok(sha256_hash(user)))
        .await?;
    set_rules(&client, "", &["allow all devices/${username}/#"]).await?;
    let load = Load {
        questions: tickets::questions(&client, fleet).await?,
        client,
        fleet,
        http: reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?,
        emqx_url: format!("http://{}/emqx/authenticate", cluster.node(1)?.adapters),
        api_key: cluster.api_key().to_owned(),
    };

    let node = cluster.pid(1)?;
    let profiles = in_repository(PROFILES);
    fs::create_dir_all(&profiles)?;
    callgrind.start(node).await?;
    let mut grown = Vec::new();
    for work in Work::ALL {
        // Connections and caches are warm afterwards.
        load.run(work, 0..fleet.size()).await?;
        let count = fleet.size() * REPEATS;
        let counted = load.run(work, fleet.size()..fleet.size() + count);
        let total = callgrind.count(node, counted, &profiles.join(work.key())).await?;
        let each = total as f64 / count as f64;
        let Some(committed) = work.committed()? else {
            table.state(work.title(), "instructions", each, "");
            continue;
        };
        table.compare(work.title(), "instructions", each, committed, "≤ 1.1");
        if each > committed * ALLOWED_GROWTH {
            grown.push(work.key());
        }
    }
    cluster.passed()?;
    ensure!(
        grown.is_empty() || !checks_growth,
        "{} grew by more than a tenth. The profiles are in {PROFILES}. If the growth is meant, raise the figure in {COMMITTED}",
        grown.join(", ")
    );
    Ok(())
}
