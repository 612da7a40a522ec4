//! Has the cluster check the clients that revocations can concern, and has the broker disconnect the revoked ones.

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::join_all;
use portcullis_client::Client;
use portcullis_client::pb::v1::{CheckClientsRequest, Revocations};
use portcullis_model::text::printable;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::brokers::{BrokerApi, Selection};
use super::http_api::{BrokerError, CONCURRENT_REQUESTS};
use crate::cli::terminal::error::describe;
use crate::cli::terminal::output::{count, note, warn};

/// If more names are waiting, all clients are checked instead. So an outage of the broker's API costs bounded memory.
const MAX_WAITING: usize = 1000;
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const RESTRICTIONS_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// An error that lasts is printed again after this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const REPEAT_PRECISION: Duration = Duration::from_millis(100);

/// A login can be on its way, and RabbitMQ lists a connection only after five seconds. So each check is repeated after these times.
const REPEATS: [Duration; 3] = [Duration::from_secs(2), Duration::from_secs(6), Duration::from_secs(15)];

/// The node that has sent the newest message.
#[derive(Clone)]
struct NewestNode {
    client: Client,
    revision: u64,
}

pub(super) struct Disconnector {
    broker: BrokerApi,
    waiting: RefCell<BTreeSet<Selection>>,
    /// The failed selections, in the order of their retries.
    failed: RefCell<VecDeque<Selection>>,
    /// When each recent error was printed.
    reported: RefCell<BTreeMap<String, Instant>>,
    /// When each selection is due again.
    repeats: RefCell<BTreeMap<Selection, Vec<Instant>>>,
    node: RefCell<Option<NewestNode>>,
    has_work: Notify,
}

impl Disconnector {
    pub(super) fn new(broker: BrokerApi) -> Self {
        Self {
            broker,
            waiting: RefCell::default(),
            failed: RefCell::default(),
            reported: RefCell::default(),
            repeats: RefCell::default(),
            node: RefCell::default(),
            has_work: Notify::new(),
        }
    }

    pub(super) fn add(&self, news: Revocations, node: Client) {
        let newest = NewestNode {
            client: node,
            revision: news.revision,
        };
        let is_first = self.node.replace(Some(newest)).is_none();
        let mut selections: Vec<_> = news
            .revocations
            .into_iter()
            .flat_map(|revocation| self.broker.selections(revocation))
            .collect();
        if is_first || news.check_everybody {
            selections.push(Selection::Everybody);
        }

        let now = Instant::now();
        let mut repeats = self.repeats.borrow_mut();
        for selection in selections {
            // Closing all connections of a user again would hit those with its new password.
            if !matches!(selection, Selection::WholeUser(_)) {
                let repeated = if repeats.len() < MAX_WAITING {
                    selection.clone()
                } else {
                    Selection::Everybody
                };
                repeats.insert(repeated, REPEATS.map(|delay| now + delay).into());
            }
            self.enqueue(selection);
        }
    }

    fn enqueue(&self, selection: Selection) {
        let mut waiting = self.waiting.borrow_mut();
        waiting.insert(selection);
        if waiting.len() > MAX_WAITING {
            *waiting = [Selection::Everybody].into();
        }
        self.has_work.notify_waiters();
    }

    fn repeat_due(&self) {
        let now = Instant::now();
        self.repeats.borrow_mut().retain(|selection, times| {
            if times.first().is_some_and(|due| *due <= now) {
                times.retain(|due| *due > now);
                self.enqueue(selection.clone());
            }
            !times.is_empty()
        });
    }

    /// New names wait neither for each other, nor for retries, nor for a check of all clients.
    pub(super) async fn run(&self) {
        tokio::join!(
            self.warn_of_restrictions(),
            join_all((0..CONCURRENT_REQUESTS).map(|_| self.serve_names())),
            self.retry_names(),
            self.serve_full_checks(),
            self.schedule_repeats(),
        );
    }

    /// The broker can start later than this command. Until then, the check of all clients reports the errors.
    async fn warn_of_restrictions(&self) {
        loop {
            match self.broker.restrictions().await {
                Ok(warnings) => return warn(&warnings),
                Err(_) => back_off(RESTRICTIONS_RETRY_INTERVAL).await,
            }
        }
    }

    async fn schedule_repeats(&self) {
        let mut ticks = interval(REPEAT_PRECISION);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.repeat_due();
        }
    }

    /// Waits for a selection of this kind, and takes it out of the waiting ones.
    async fn take(&self, is_wanted: impl Fn(&Selection) -> bool) -> Selection {
        loop {
            let new_work = self.has_work.notified();
            let next = self
                .waiting
                .borrow()
                .iter()
                .find(|selection| is_wanted(selection))
                .cloned();
            if let Some(selection) = next {
                self.waiting.borrow_mut().remove(&selection);
                return selection;
            }
            new_work.await;
        }
    }

    async fn serve_names(&self) {
        loop {
            let selection = self.take(|selection| *selection != Selection::Everybody).await;
            if let Err(error) = self.disconnect(&selection).await {
                self.retry_later(selection, &error);
            }
        }
    }

    /// Retries one name at a time, so that a broker in trouble gets few requests.
    async fn retry_names(&self) {
        loop {
            let next = self.failed.borrow_mut().pop_front();
            if let Some(selection) = next {
                match self.disconnect(&selection).await {
                    Ok(()) => continue,
                    Err(error) => self.retry_later(selection, &error),
                }
            }
            back_off(RETRY_INTERVAL).await;
        }
    }

    fn retry_later(&self, selection: Selection, error: &anyhow::Error) {
        self.report(error);
        let mut failed = self.failed.borrow_mut();
        if error.downcast_ref().is_some_and(BrokerError::refuses_name) || failed.len() >= MAX_WAITING {
            self.enqueue(Selection::Everybody);
        } else if !failed.contains(&selection) {
            failed.push_back(selection);
        }
    }

    /// The periodic check also finds expired users, and clients that a lagging node has admitted after their revocation.
    async fn serve_full_checks(&self) {
        loop {
            let requested = self.take(|selection| *selection == Selection::Everybody);
            let selection = timeout(self.broker.check_interval, requested)
                .await
                .unwrap_or(Selection::Everybody);
            if let Err(error) = self.disconnect(&selection).await {
                self.report(&error);
                self.enqueue(selection);
                back_off(RETRY_INTERVAL).await;
            }
        }
    }

    fn report(&self, error: &anyhow::Error) {
        let mut reported = self.reported.borrow_mut();
        reported.retain(|_, at| at.elapsed() < REPORT_INTERVAL);
        if let Entry::Vacant(entry) = reported.entry(describe(error)) {
            note(&format!(
                "warning: clients not disconnected yet, retrying: {}",
                entry.key()
            ));
            entry.insert(Instant::now());
        }
    }

    async fn disconnect(&self, selection: &Selection) -> anyhow::Result<()> {
        if let Selection::WholeUser(name) = selection {
            self.broker.close_user(name).await?;
            note(&format!("Closed any connection of `{}`", printable(name)));
            return Ok(());
        }
        // Disconnecting moves the later clients to earlier pages, so it comes last.
        let mut revoked = Vec::new();
        let search = self.find_revoked(selection, &mut revoked).await;
        let outcome = self.broker.close(&revoked).await;
        if outcome.closed > 0 {
            note(&format!("Disconnected {}", count(outcome.closed as u64, "client")));
        }
        match outcome.last_error {
            Some(error) => Err(error.into()),
            None => search,
        }
    }

    /// Adds the handles of the revoked clients. After an error, `revoked` has those of the earlier pages.
    async fn find_revoked(&self, selection: &Selection, revoked: &mut Vec<String>) -> anyhow::Result<()> {
        for number in 1.. {
            let page = self.broker.clients(selection, number).await?;
            let node = self.node.borrow().clone().context("no node has answered yet")?;
            let request = CheckClientsRequest {
                clients: page.clients.iter().map(|listed| listed.client.clone()).collect(),
                min_revision: node.revision,
                adapter: self.broker.name().to_owned(),
            };
            let checked = timeout(CHECK_TIMEOUT, node.client.login().check_clients(request))
                .await
                .context("the node does not answer")??;
            for position in checked.into_inner().revoked {
                revoked.extend(page.clients.get(position as usize).map(|listed| listed.handle.clone()));
            }
            if !page.has_more {
                break;
            }
        }
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "backoff after a failed request")]
async fn back_off(duration: Duration) {
    tokio::time::sleep(duration).await;
}
