//! Has the cluster check the clients that revocations can concern, and has the broker disconnect the revoked ones.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::brokers::{BrokerApi, Selection};
use crate::cli::error::describe;
use crate::cli::output::{count, note};
use crate::wire::Client;
use crate::wire::pb::v1::{CheckClientsRequest, Revocations};

/// With more names waiting, all clients are checked instead. So an outage of the broker's API costs bounded memory.
const MAX_WAITING: usize = 1000;
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A login can be on its way, and RabbitMQ lists a connection only after five seconds. So each check is repeated after these times.
const REPEATS: [Duration; 3] = [Duration::from_secs(2), Duration::from_secs(6), Duration::from_secs(15)];

pub(super) struct Disconnector {
    broker: BrokerApi,
    waiting: RefCell<BTreeSet<Selection>>,
    /// When each selection is due again.
    repeats: RefCell<BTreeMap<Selection, Vec<Instant>>>,
    /// The node that has sent the newest message, and its revision.
    node: RefCell<Option<(Client, u64)>>,
    has_work: Notify,
}

impl Disconnector {
    pub(super) fn new(broker: BrokerApi) -> Self {
        Self {
            broker,
            waiting: RefCell::default(),
            repeats: RefCell::default(),
            node: RefCell::default(),
            has_work: Notify::new(),
        }
    }

    pub(super) fn add(&self, news: Revocations, node: Client) {
        let is_first = self.node.replace(Some((node, news.revision))).is_none();
        let named = news
            .revocations
            .into_iter()
            .map(|revocation| self.broker.selection(revocation));
        let (now, mut repeats) = (Instant::now(), self.repeats.borrow_mut());
        for selection in named.chain((is_first || news.check_everybody).then_some(Selection::Everybody)) {
            // Closing all connections of a user again would hit those with its new password.
            if !matches!(selection, Selection::WholeUser(_)) {
                let repeated = if repeats.len() < MAX_WAITING {
                    selection.clone()
                } else {
                    Selection::Everybody
                };
                repeats.insert(repeated, REPEATS.map(|delay| now + delay).into());
            }
            self.wait([selection]);
        }
    }

    fn wait(&self, selections: impl IntoIterator<Item = Selection>) {
        let mut waiting = self.waiting.borrow_mut();
        waiting.extend(selections);
        if waiting.len() > MAX_WAITING {
            *waiting = [Selection::Everybody].into();
        }
        self.has_work.notify_one();
    }

    fn repeat_due(&self) {
        let now = Instant::now();
        self.repeats.borrow_mut().retain(|selection, times| {
            if times.first().is_some_and(|due| *due <= now) {
                times.retain(|due| *due > now);
                self.wait([selection.clone()]);
            }
            !times.is_empty()
        });
    }

    /// Names do not wait for a check of all clients, which can take long.
    pub(super) async fn run(&self) {
        let named = async {
            loop {
                self.has_work.notified().await;
                self.until_done(|selection| *selection != Selection::Everybody).await;
            }
        };
        let all = async {
            // It also finds expired users, and clients that a lagging node has admitted after their revocation.
            let mut due = Instant::now() + self.broker.check_interval;
            loop {
                let _elapsed = timeout_at(
                    due.min(Instant::now() + RETRY_INTERVAL / 5),
                    std::future::pending::<()>(),
                )
                .await;
                self.repeat_due();
                if due <= Instant::now() {
                    self.wait([Selection::Everybody]);
                }
                if self.until_done(|selection| *selection == Selection::Everybody).await {
                    due = Instant::now() + self.broker.check_interval;
                }
            }
        };
        tokio::join!(named, all);
    }

    /// Retries each waiting selection of this kind until the broker has done it. Returns whether there was one.
    async fn until_done(&self, is_wanted: impl Fn(&Selection) -> bool) -> bool {
        let (mut reported, mut had_work) = (None, false);
        loop {
            let Some(next) = self
                .waiting
                .borrow()
                .iter()
                .find(|selection| is_wanted(selection))
                .cloned()
            else {
                return had_work;
            };
            self.waiting.borrow_mut().remove(&next);
            had_work = true;
            let Err(error) = self.disconnect(&next).await else {
                continue;
            };
            self.wait([next]);
            let error = Some(describe(&error));
            if reported != error {
                note(&format!(
                    "warning: clients not disconnected yet, retrying: {}",
                    error.as_deref().unwrap_or_default()
                ));
            }
            reported = error;
            let _elapsed = timeout(RETRY_INTERVAL, std::future::pending::<()>()).await;
        }
    }

    async fn disconnect(&self, selection: &Selection) -> anyhow::Result<()> {
        if let Selection::WholeUser(name) = selection {
            return self.broker.close_user(name).await;
        }
        // Disconnecting moves the later clients to earlier pages, so it comes last.
        let mut revoked = Vec::new();
        for page in 1.. {
            let (found, has_more) = self.broker.clients(selection, page).await?;
            let (handles, clients): (Vec<_>, Vec<_>) = found.into_iter().unzip();
            let (node, min_revision) = self.node.borrow().clone().context("no node has answered yet")?;
            let request = CheckClientsRequest {
                clients,
                min_revision,
                adapter: self.broker.name().to_owned(),
            };
            let checked = timeout(CHECK_TIMEOUT, node.login().check_clients(request))
                .await
                .context("the node does not answer")??;
            revoked.extend(
                checked
                    .into_inner()
                    .revoked
                    .into_iter()
                    .filter_map(|position| handles.get(position as usize).cloned()),
            );
            if !has_more {
                break;
            }
        }
        self.broker.close(&revoked).await?;
        if !revoked.is_empty() {
            note(&format!("Disconnected {}", count(revoked.len() as u64, "client")));
        }
        Ok(())
    }
}
