//! Starts each timer of a node, and checks that its effect holds shortly before its end and is over soon after.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{
    create_built_in, create_operator, create_user, delete_user, ensure_account, get_user, is_allowed, join_token,
    message,
};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use jiff::SignedDuration;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::fixture::{
    ACCOUNT_PASSWORD, AgeingCluster, OLDEST_NODE, PASSWORD, admits_from, exhaust_address, limited_token,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timer {
    JoinToken,
    ListedAddress,
    RestorableUser,
    IdleSession,
    BusySession,
    Token,
    EndedSession,
    Ban,
    StoredBan,
    OldApiKey,
    WrongPassword,
    VerifiedPassword,
    Denial,
    DeniedTopic,
    DeletedName,
    OldPassword,
    ExpiringUser,
    Invitation,
    KnownClient,
    RememberedLogin,
    DeletedVersions,
}

const HOUR: i64 = 60;
const DAY: i64 = 24 * HOUR;

/// Each timer has its minutes.
pub(super) const TIMERS: [(Timer, i64); 21] = [
    (Timer::JoinToken, 10),
    (Timer::ListedAddress, 10),
    (Timer::RestorableUser, 30),
    (Timer::IdleSession, 30),
    (Timer::BusySession, HOUR),
    (Timer::Token, HOUR),
    (Timer::EndedSession, 2 * HOUR),
    (Timer::Ban, DAY),
    (Timer::StoredBan, DAY),
    (Timer::OldApiKey, DAY),
    (Timer::WrongPassword, DAY),
    (Timer::VerifiedPassword, DAY),
    (Timer::Denial, DAY),
    (Timer::DeniedTopic, DAY),
    (Timer::DeletedName, DAY),
    (Timer::OldPassword, 7 * DAY),
    (Timer::ExpiringUser, 7 * DAY),
    (Timer::Invitation, 7 * DAY),
    (Timer::KnownClient, 30 * DAY),
    (Timer::RememberedLogin, 30 * DAY),
    (Timer::DeletedVersions, 30 * DAY),
];

/// A check can renew or use up what it looks at, so the check before the end and the one after it have their own subjects.
struct Subject {
    timer: Timer,
    should_hold: bool,
    name: String,
    address: String,
    /// The start has returned this, for example a token.
    receipt: String,
}

struct TimerTest<'a> {
    test: &'a mut AgeingCluster,
    client: Client,
    broker_key: String,
}

/// Takes 35 days, in which nothing else may fill the tables. It leaves users and bans behind. Each run needs its own number.
pub(super) async fn fire_all(test: &mut AgeingCluster, run: u8) -> Result<()> {
    let client = test.cluster.client(OLDEST_NODE).await?;
    let broker = create_operator(&client, &format!("timers-{run}"), v1::Role::Client).await?;
    let timers = TimerTest {
        test,
        client,
        broker_key: broker.api_key,
    };
    let mut checks_by_minute: BTreeMap<i64, Vec<Subject>> = BTreeMap::new();
    for (timer, minutes) in TIMERS {
        // The starts and the checks take real time too.
        for (should_hold, minute) in [(true, minutes * 85 / 100 - 4), (false, minutes * 115 / 100)] {
            let mut subject = Subject {
                timer,
                should_hold,
                name: format!("{timer:?}-{run}-{should_hold}").to_lowercase(),
                address: format!("{}.{}.{}.1", 20 + run, timer as u8, u8::from(should_hold)),
                receipt: String::new(),
            };
            subject.receipt = timers
                .start(&subject, minutes)
                .await
                .with_context(|| format!("start {timer:?}"))?;
            checks_by_minute.entry(minute).or_default().push(subject);
        }
    }

    let mut failures = Vec::new();
    let started = timers.test.now();
    while let Some((minute, due)) = checks_by_minute.pop_first() {
        let time_left = (started + SignedDuration::from_mins(minute)).duration_since(timers.test.now());
        timers
            .test
            .advance(SignedDuration::from_secs(time_left.as_secs().max(0)))
            .await?;
        for subject in due {
            let what = format!("{} at minute {minute}", subject.name);
            failures.extend(timers.check(&subject).await.context(what).err());
        }
        timers.stay_busy(checks_by_minute.values().flatten()).await?;
    }
    ensure!(failures.is_empty(), "{failures:?}");
    timers.delete_key(&timers.broker_key).await
}

/// Whether a call has succeeded. Only the expected refusal counts as a no.
fn succeeds<T>(result: Result<T, Status>, refusal: Code) -> Result<bool> {
    match result {
        Ok(_) => Ok(true),
        Err(status) if status.code() == refusal => Ok(false),
        Err(status) => Err(status.into()),
    }
}

fn id_of(api_key: &str) -> &str {
    api_key.split('_').nth(1).unwrap()
}

impl TimerTest<'_> {
    /// Returns the receipt of the subject.
    async fn start(&self, subject: &Subject, minutes: i64) -> Result<String> {
        let Subject { name, address, .. } = subject;
        let client = &self.client;
        let end = self.test.now() + SignedDuration::from_mins(minutes);
        let duration = format!("{}s", minutes * 60);
        match subject.timer {
            Timer::JoinToken => while !self.holds(subject).await? {},
            Timer::ListedAddress => exhaust_address(client, address).await?,
            Timer::RestorableUser | Timer::DeletedName => {
                create_user(client, name, PASSWORD).await?;
                delete_user(client, name).await?;
            }
            Timer::IdleSession | Timer::BusySession => {
                ensure_account(client, name, v1::Role::Viewer, ACCOUNT_PASSWORD).await?;
                let browser = self.test.browser(OLDEST_NODE)?.sign_in(name, ACCOUNT_PASSWORD).await?;
                return Ok(browser.session().to_owned());
            }
            Timer::Token => return Ok(hs256_token(&json!({"sub": name, "exp": end.as_second()}))),
            Timer::RememberedLogin => drop(self.log_in_with_token(name).await?),
            Timer::EndedSession => {
                let session = self.log_in_with_token(name).await?;
                let ended = json!({"username": name, "client_id": name, "session": session});
                self.ask("revocations", json!({"ended": [ended]})).await?;
            }
            Timer::Ban => {
                create_user(client, name, PASSWORD).await?;
                let ban = json!({"kind": "USERNAME", "value": name, "until": end.to_string()});
                client
                    .bans()
                    .add(message::<v1::AddBansRequest>(json!({"bans": [ban]}))?)
                    .await?;
            }
            Timer::StoredBan => return Ok(self.removals_of_bans()),
            Timer::OldApiKey => {
                let key = create_operator(client, name, v1::Role::Viewer).await?.api_key;
                let request: v1::RotateOperatorRequest = message(json!({"id": id_of(&key), "overlap": duration}))?;
                client.operators().rotate(request).await?;
                return Ok(key);
            }
            Timer::WrongPassword | Timer::Denial => {
                create_user(client, name, PASSWORD).await?;
                ensure!(!admits_from(client, address, name, "wrong").await?);
                self.wait_until_it_holds(subject).await?;
            }
            Timer::VerifiedPassword | Timer::KnownClient => {
                create_user(client, name, PASSWORD).await?;
                ensure!(admits_from(client, address, name, PASSWORD).await?);
            }
            Timer::DeniedTopic => {
                ensure!(!self.may_publish(name, "secret").await?);
                self.wait_until_it_holds(subject).await?;
            }
            Timer::OldPassword => {
                create_user(client, name, PASSWORD).await?;
                let rotation = json!({"userId": name, "password": {"password": "next"}, "overlap": duration});
                client
                    .users()
                    .rotate(message::<v1::RotateUserRequest>(rotation)?)
                    .await?;
            }
            Timer::ExpiringUser => {
                let user =
                    json!({"user": {"userId": name, "expiresAt": end.to_string()}, "password": {"password": PASSWORD}});
                client.users().create(message::<v1::CreateUserRequest>(user)?).await?;
            }
            Timer::Invitation => {
                let request: v1::InviteAccountRequest =
                    message(json!({"account": {"name": name, "role": v1::Role::Viewer}}))?;
                return Ok(client.operators().invite_account(request).await?.into_inner().token);
            }
            Timer::DeletedVersions => return self.create_and_delete_authenticator(name).await,
        }
        Ok(String::new())
    }

    /// Whether the effect of the timer is still there.
    async fn holds(&self, subject: &Subject) -> Result<bool> {
        let Subject {
            name, address, receipt, ..
        } = subject;
        let client = &self.client;
        match subject.timer {
            Timer::JoinToken => match join_token(client).await {
                Err(error) if error.to_string().contains("wait until one expires") => Ok(true),
                issued => issued.map(|_| false),
            },
            Timer::ListedAddress => self.lists("address list", address).await,
            Timer::RestorableUser => {
                let request: v1::RestoreUserRequest = message(json!({"userId": name}))?;
                succeeds(client.users().restore(request).await, Code::NotFound)
            }
            Timer::IdleSession | Timer::BusySession => {
                let browser = self.test.browser(OLDEST_NODE)?.with_session(receipt);
                Ok(browser.get("/cluster").await?.status == 200)
            }
            Timer::Token => is_allowed(client, name, receipt).await,
            Timer::EndedSession | Timer::RememberedLogin => {
                ensure!(
                    !self.may_publish(name, "data/valve").await?,
                    "the client has gained a topic"
                );
                self.may_publish(name, "own").await
            }
            Timer::Ban => Ok(!is_allowed(client, name, PASSWORD).await?),
            Timer::StoredBan => Ok(self.removals_of_bans() == *receipt),
            Timer::OldApiKey => {
                let old = self
                    .test
                    .cluster
                    .client_with_key(OLDEST_NODE, Some(receipt.clone()))
                    .await?;
                let works = succeeds(get_user(&old, "meter-1").await, Code::Unauthenticated)?;
                self.delete_key(receipt).await?;
                Ok(works)
            }
            Timer::WrongPassword => Ok(get_user(client, name).await?.lock.is_some()),
            Timer::VerifiedPassword => {
                let before = self.hash_jobs().await?;
                ensure!(admits_from(client, address, name, PASSWORD).await?);
                Ok(self.hash_jobs().await? == before)
            }
            Timer::Denial => self.lists("denials", name).await,
            Timer::DeniedTopic => self.lists("denials --topics", name).await,
            Timer::DeletedName => Ok(!self.may_publish(name, "data/kwh").await?),
            Timer::OldPassword | Timer::ExpiringUser => is_allowed(client, name, PASSWORD).await,
            Timer::Invitation => {
                let fields = [
                    ("token", receipt.as_str()),
                    ("password", ACCOUNT_PASSWORD),
                    ("again", ACCOUNT_PASSWORD),
                ];
                let response = self
                    .test
                    .browser(OLDEST_NODE)?
                    .post(&format!("/invitation/{name}"), &fields)
                    .await?;
                Ok(!response.session.is_empty())
            }
            Timer::KnownClient => {
                exhaust_address(client, address).await?;
                admits_from(client, address, name, PASSWORD).await
            }
            Timer::DeletedVersions => {
                // Old versions go when the next one is recorded.
                self.create_and_delete_authenticator("next").await?;
                let request: v1::ListVersionsRequest = message(json!({"chain": name, "id": receipt}))?;
                succeeds(client.authenticators().list_versions(request).await, Code::NotFound)
            }
        }
    }

    /// Only what a background task ends gets several attempts, because other checks change their subject.
    async fn check(&self, subject: &Subject) -> Result<()> {
        let is_right = async || anyhow::Ok(self.holds(subject).await? == subject.should_hold);
        if matches!(subject.timer, Timer::StoredBan | Timer::Denial | Timer::DeniedTopic) {
            return wait_for("the task", async || Ok(is_right().await?.then_some(()))).await;
        }
        ensure!(is_right().await?, "the timer has fired too early, or not at all");
        Ok(())
    }

    async fn wait_until_it_holds(&self, subject: &Subject) -> Result<()> {
        wait_for(&subject.name, async || Ok(self.holds(subject).await?.then_some(()))).await
    }

    /// Uses the sessions and the logins that must not be idle.
    async fn stay_busy(&self, subjects: impl Iterator<Item = &Subject>) -> Result<()> {
        for session in subjects.filter(|subject| subject.timer == Timer::BusySession) {
            ensure!(self.holds(session).await?);
        }
        ensure!(self.test.may_publish(OLDEST_NODE, "busy", "own").await?);
        ensure!(self.test.may_publish(OLDEST_NODE, "meter-1", "data/kwh").await?);
        Ok(())
    }

    async fn ask(&self, endpoint: &str, fields: Value) -> Result<Value> {
        self.test
            .ask_as_plugin(OLDEST_NODE, &self.broker_key, endpoint, fields)
            .await
    }

    /// Returns the session with its ticket.
    async fn log_in_with_token(&self, name: &str) -> Result<Value> {
        let login = json!({"username": name, "client_id": name, "password": limited_token(name)});
        Ok(self.ask("login", login).await?["session"].take())
    }

    async fn may_publish(&self, name: &str, topic: &str) -> Result<bool> {
        let question =
            json!({"username": name, "client_id": name, "action": "publish", "topic": topic, "is_will": true});
        Ok(self.ask("authorize", question).await?["result"] == "allow")
    }

    async fn lists(&self, command: &str, text: &str) -> Result<bool> {
        let listed = self
            .test
            .shell(OLDEST_NODE)?
            .text(&format!("--output json {command}"))
            .await?;
        Ok(listed.contains(text))
    }

    fn removals_of_bans(&self) -> String {
        self.test.count_in_logs("expired bans removed").to_string()
    }

    async fn hash_jobs(&self) -> Result<String> {
        let metrics = self.test.metrics(OLDEST_NODE).await?;
        Ok(metrics
            .lines()
            .filter(|line| line.starts_with("portcullis_hash_jobs_total"))
            .collect())
    }

    /// Returns its id.
    async fn create_and_delete_authenticator(&self, chain: &str) -> Result<String> {
        let id = create_built_in(&self.client, json!({"chain": chain})).await?.id;
        let request: v1::DeleteAuthenticatorRequest = message(json!({"chain": chain, "id": id}))?;
        self.client.authenticators().delete(request).await?;
        Ok(id)
    }

    async fn delete_key(&self, key: &str) -> Result<()> {
        let request: v1::DeleteOperatorRequest = message(json!({"id": id_of(key)}))?;
        self.client.operators().delete(request).await?;
        Ok(())
    }
}
