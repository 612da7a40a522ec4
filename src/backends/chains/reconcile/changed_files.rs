//! Reopens the authenticators whose files have changed, and those that could not be opened.
//!
//! A new key, CA or CRL can withdraw trust, so it applies at once. A new credential applies when the backend has accepted it.
//! An HTTP service that answers the made-up client of the test with 401 or 403 cannot show that, so its new secret applies untested.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, Provider as _, ProviderStatus, PublicFiles, UsedFiles,
};
use portcullis_model::tasks::run_blocking;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Reconciler, RunningAuthenticator, chains_of, wait_for_probe};
use crate::backend::Context;
use crate::chains::instance::Instance;
use crate::secrets::secret_folder::{FileContents, RefusedFiles, SecretFolder};

const REOPEN_INTERVAL: Duration = Duration::from_secs(10);
/// A probe ends before the next round, so that a hanging backend delays no CRL.
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const REOPENED_AT_ONCE: usize = 16;
/// The settings that say to which account a credential belongs.
const ACCOUNT_SETTINGS: [&str; 5] = ["server", "servers", "url", "endpoint", "username"];

impl Reconciler {
    /// Never returns.
    pub async fn reopen_periodically(self: Arc<Self>) {
        self.reopen_every(REOPEN_INTERVAL).await;
    }

    /// A backend that begins to refuse the old credential has probably got the new one, so that starts a round too. It starts only
    /// one, because many wrong passwords can lock an account.
    pub(super) async fn reopen_every(&self, period: Duration) {
        let mut rounds = interval(period);
        let mut checks = interval(FAILURE_CHECK_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut known_failures = 0;
        loop {
            let is_due = tokio::select! {
                _ = rounds.tick() => true,
                _ = checks.tick() => false,
            };
            let failures = self.failures_with_old_files();
            if is_due || failures > known_failures {
                self.reopen().await;
            }
            known_failures = failures;
        }
    }

    fn failures_with_old_files(&self) -> usize {
        let running = self.running.lock();
        running
            .iter()
            .filter(|entry| entry.instance.fails_with_old_files())
            .count()
    }

    pub(super) async fn reopen(&self) {
        let mut entries = self.running.lock().clone();
        entries.retain(|entry| entry.record.enabled && !entry.instance.is_opening());
        let reopen = |entry: RunningAuthenticator| async move {
            if entry.instance.error().is_some() {
                self.retry(entry).await;
            } else {
                self.follow_files(entry).await;
            }
        };
        stream::iter(entries)
            .for_each_concurrent(REOPENED_AT_ONCE, reopen)
            .await;
    }

    async fn retry(&self, mut entry: RunningAuthenticator) {
        let folder = self.context.secrets_dir.with_copied(&entry.copied_files);
        let settings = entry.record.settings.clone();
        let files = run_blocking(move || folder.holding_all(&settings)).await;
        let reopened = open(&entry.record, self.context_with(files)).await;
        if reopened.error() != entry.instance.error() {
            self.replace(&mut entry, reopened);
        }
    }

    async fn follow_files(&self, mut entry: RunningAuthenticator) {
        let used = entry.instance.secrets.lock().clone();
        let settings = entry.record.settings.clone();
        let changes = run_blocking(move || used.changes(&settings)).await;
        let mut problems = Vec::new();
        for name in &changes.unreadable {
            problems.push(format!("`file:{}` cannot be read", name.display()));
        }

        if !changes.trust.is_empty() {
            let files = entry.instance.secrets.lock().holding(&changes.trust);
            let reopened = open(&entry.record, self.context_with(files)).await;
            match reopened.error() {
                Some(error) => problems.push(error.detail.clone()),
                None => self.replace(&mut entry, reopened),
            }
        }
        if !changes.credentials.is_empty() {
            match timeout(PROBE_TIMEOUT, self.try_credentials(&entry, changes.credentials)).await {
                Ok(Ok(candidate)) => self.replace(&mut entry, candidate),
                Ok(Err(why)) => problems.push(format!(
                    "a test of the new content has failed ({why}), and is repeated when the old one fails"
                )),
                Err(_) => problems.push("the backend has not answered a test of the new content".to_owned()),
            }
        }

        if entry.instance.set_outdated(&problems) {
            let AuthenticatorKey { chain, id } = &entry.record.key;
            let error = problems.join("; ");
            tracing::warn!(%chain, authenticator = %id, error, "changed secrets do not work, keeping the old ones");
        }
    }

    /// Returns an instance with the new credentials if the backend accepts them.
    ///
    /// Wrong passwords can lock an account. So refused credentials are tried again only when the old ones fail, and each refusal is
    /// followed by a login with the old ones, which resets the backend's count.
    async fn try_credentials(
        &self,
        entry: &RunningAuthenticator,
        contents: FileContents,
    ) -> Result<Arc<Instance>, String> {
        let refused = entry.instance.refused.lock().clone();
        if let Some(refused) = refused.filter(|refused| refused.contents == contents)
            && !entry.instance.fails_with_old_files()
            && self.accepts_old_credentials(entry).await
        {
            return Err(refused.why);
        }
        let candidate = self.open_trial(entry, &contents).await;
        let Err(why) = check_credentials(&candidate, &entry.instance).await else {
            return Ok(candidate);
        };
        drop(candidate);
        // Otherwise the backend can be down, and has said nothing about the new credentials.
        if self.accepts_old_credentials(entry).await {
            let why = why.clone();
            *entry.instance.refused.lock() = Some(RefusedFiles { contents, why });
        }
        Err(why)
    }

    /// This needs a new connection, because open ones outlast the change of a password.
    async fn accepts_old_credentials(&self, entry: &RunningAuthenticator) -> bool {
        let trial = self.open_trial(entry, &FileContents::new()).await;
        wait_for_probe(&trial).await;
        trial.health().status == ProviderStatus::Connected && !trial.refuses_test_request().await
    }

    async fn open_trial(&self, entry: &RunningAuthenticator, changed: &FileContents) -> Arc<Instance> {
        let files = entry.instance.secrets.lock().holding(changed);
        let trial = Context {
            is_trial: true,
            ..self.context_with(files)
        };
        open(&entry.record, trial).await
    }

    /// The CAs, CRLs and public keys with which the enabled authenticators decide now.
    pub async fn public_files(&self) -> BTreeMap<AuthenticatorKey, Arc<UsedFiles>> {
        self.catch_up();
        let entries = self.running.lock().clone();
        let mut all = BTreeMap::new();
        for RunningAuthenticator { record, instance, .. } in entries {
            if record.enabled
                && let Some(files) = instance.public_files(&record.settings).await
            {
                all.insert(record.key, files);
            }
        }
        all
    }

    /// Reports when an authenticator has been opened with other files.
    pub fn watch_files(&self) -> watch::Receiver<()> {
        self.reopened.subscribe()
    }

    /// The context for new settings. While they name the same account, they keep the credentials that work in `before`.
    pub(super) fn context_after(
        &self,
        before: Option<&RunningAuthenticator>,
        record: &AuthenticatorRecord,
        copied_files: &Arc<PublicFiles>,
    ) -> Context {
        let mut files = self.context.secrets_dir.with_copied(copied_files);
        if let Some(before) = before
            && has_same_account(&before.record, record)
            && !before.instance.fails_with_old_files()
        {
            files = files.with_credentials_of(&before.instance.secrets.lock(), &record.settings);
        }
        self.context_with(files)
    }

    fn context_with(&self, secrets_dir: SecretFolder) -> Context {
        Context {
            secrets_dir,
            ..self.context.clone()
        }
    }

    fn replace(&self, entry: &mut RunningAuthenticator, reopened: Arc<Instance>) {
        let old = std::mem::replace(&mut entry.instance, reopened);
        let mut running = self.running.lock();
        // The old instance is gone if the settings have changed in the meantime.
        let Some(same) = running.iter_mut().find(|other| Arc::ptr_eq(&other.instance, &old)) else {
            return;
        };
        same.instance = Arc::clone(&entry.instance);
        self.chains.replace(self.chains.version(), chains_of(&running));
        self.reopened.send_replace(());
        if entry.instance.error().is_none() {
            let AuthenticatorKey { chain, id } = &entry.record.key;
            tracing::info!(%chain, authenticator = %id, "authenticator reopened");
        }
    }
}

fn has_same_account(before: &AuthenticatorRecord, after: &AuthenticatorRecord) -> bool {
    let account_of = |record: &AuthenticatorRecord| {
        let settings: Value = serde_json::from_str(&record.settings).unwrap_or_default();
        ACCOUNT_SETTINGS.map(|name| settings.get(name).cloned())
    };
    before.backend == after.backend && account_of(before) == account_of(after)
}

async fn open(record: &AuthenticatorRecord, context: Context) -> Arc<Instance> {
    let record = record.clone();
    run_blocking(move || Instance::open_now(&record, &context)).await
}

async fn check_credentials(candidate: &Instance, running: &Instance) -> Result<(), String> {
    wait_for_probe(candidate).await;
    let health = candidate.health();
    if health.status != ProviderStatus::Connected {
        return Err(health.error);
    }
    // Many services give this answer for every unknown client, so only a difference shows a wrong secret.
    if candidate.refuses_test_request().await && !running.refuses_test_request().await {
        return Err("the service answers with status 401 or 403".to_owned());
    }
    Ok(())
}
