//! The nodes of a client, their health, and which one gets a call.

use std::error::Error;
use std::pin::pin;
use std::time::Duration;

use portcullis_model::text::{deepest_cause, shown_address};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::client::{ClientError, invalid};
use crate::protocol::QUORUM_HEALTH;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const SILENT_AFTER: Duration = Duration::from_secs(2);
const MIN_SILENCE: Duration = Duration::from_millis(250);
/// A new client waits this long for an earlier endpoint before it uses a later one.
const HEAD_START: Duration = Duration::from_secs(1);
/// After a failed call, other nodes of the same health come first for this time.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

/// The better health comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    HasQuorum,
    #[default]
    Unchecked,
    /// The node has no quorum, is not ready, or has a release that does not say.
    Answers,
    Silent,
    Unreachable,
}

#[derive(Clone, Default)]
struct NodeState {
    health: Health,
    failed_at: Option<Instant>,
    /// Why the last check got no connection.
    error: Option<String>,
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) index: usize,
    pub(super) channel: Channel,
    url: String,
}

pub(crate) struct Nodes {
    all: Vec<Node>,
    states: watch::Sender<Vec<NodeState>>,
    /// The checks end with the client.
    checks: JoinSet<()>,
}

impl Nodes {
    pub(crate) async fn connect(
        urls: &[String],
        prepare: impl Fn(&str) -> Result<Endpoint, ClientError>,
        limit: Duration,
    ) -> Result<Self, ClientError> {
        let (first, others) = urls
            .split_first()
            .ok_or_else(|| invalid("endpoints", "the list is empty"))?;
        let mut endpoints = vec![(first, prepare(first)?)];
        // Released programs work with a mistake in a later endpoint while an earlier one answers.
        let mut mistake = None;
        for url in others {
            match prepare(url) {
                Ok(endpoint) => endpoints.push((url, endpoint)),
                Err(error) => mistake = Some(error),
            }
        }
        Self::connect_to(&endpoints, limit)
            .await
            .map_err(|error| mistake.unwrap_or(error))
    }

    async fn connect_to(endpoints: &[(&String, Endpoint)], limit: Duration) -> Result<Self, ClientError> {
        let last = endpoints.last().map_or("", |(url, _)| url);
        let unreachable = |why: Option<String>| ClientError::Unreachable {
            endpoint: shown_address(last).to_owned(),
            why: why.unwrap_or_else(|| format!("no answer within {limit:?}")),
        };
        if let [(_, endpoint)] = endpoints {
            let connected = timeout(limit, endpoint.connect())
                .await
                .map_err(|_| unreachable(None))?;
            let channel = connected.map_err(|error| unreachable(Some(deepest_cause(&error))))?;
            return Ok(Self::single(last.to_owned(), channel));
        }

        let mut nodes = Self {
            all: Vec::new(),
            states: watch::Sender::new(vec![NodeState::default(); endpoints.len()]),
            checks: JoinSet::new(),
        };
        // A client with a short timeout must notice a silent node within that time.
        let patience = (limit / 2).clamp(MIN_SILENCE, SILENT_AFTER);
        for (index, (url, endpoint)) in endpoints.iter().enumerate() {
            let node = Node {
                index,
                channel: endpoint.connect_lazy(),
                url: (*url).clone(),
            };
            nodes
                .checks
                .spawn(keep_checking(node.clone(), nodes.states.clone(), patience));
            nodes.all.push(node);
        }
        nodes.wait_for_first_checks(limit).await;
        if !nodes.states.borrow().iter().any(answers) {
            return Err(unreachable(
                nodes.states.borrow().last().and_then(|state| state.error.clone()),
            ));
        }
        Ok(nodes)
    }

    /// A single node needs no checks, because there is no choice.
    fn single(url: String, channel: Channel) -> Self {
        let state = NodeState {
            health: Health::Answers,
            ..NodeState::default()
        };
        Self {
            all: vec![Node { index: 0, channel, url }],
            states: watch::Sender::new(vec![state]),
            checks: JoinSet::new(),
        }
    }

    async fn wait_for_first_checks(&self, limit: Duration) {
        let deadline = after(limit);
        let is_first_choice_known = |states: &[NodeState]| {
            let mut healths = states.iter().map(|state| state.health);
            healths.find(|health| *health <= Health::Unchecked) != Some(Health::Unchecked)
        };
        let _late = timeout(HEAD_START.min(limit / 2), self.until(is_first_choice_known)).await;
        let is_settled = |states: &[NodeState]| !matches!(best_health(states), Health::Unchecked | Health::Silent);
        let _late = timeout_at(deadline, self.until(is_settled)).await;
    }

    /// Closes the connections to all other nodes.
    pub(crate) fn only_best(self) -> Self {
        match self.best() {
            Some(node) => Self::single(node.url.clone(), node.channel.clone()),
            None => self,
        }
    }

    pub(crate) fn best_url(&self) -> &str {
        self.best().map_or("", |node| &node.url)
    }

    fn best(&self) -> Option<&Node> {
        self.all
            .get(first_choice(&self.states.borrow(), &[], Health::HasQuorum)?)
    }

    pub(super) fn are_several(&self) -> bool {
        self.all.len() > 1
    }

    /// The best node that was not `tried`. It is as healthy as any other, or has at least the health `enough`.
    pub(super) async fn choose(&self, tried: &[usize], enough: Health) -> Option<&Node> {
        let is_known = |states: &[NodeState]| {
            let next = first_choice(states, tried, Health::Unreachable);
            next.is_none_or(|index| health_of(states, index) != Health::Unchecked)
        };
        self.until(is_known).await;
        self.all.get(first_choice(&self.states.borrow(), tried, enough)?)
    }

    pub(super) fn note_failure(&self, node: &Node) {
        update(&self.states, node, |state| state.failed_at = Some(Instant::now()));
    }

    /// The next successful check undoes this.
    pub(super) fn note_broken_connection(&self, node: &Node) {
        update(&self.states, node, |state| state.health = Health::Unreachable);
    }

    /// Waits until a node is silent while another one answers. If all are slow, a move would only add load.
    pub(super) async fn until_silent(&self, index: usize) {
        self.until(|states| health_of(states, index) == Health::Silent && states.iter().any(answers))
            .await;
    }

    /// Waits until another node answers with a better health than this one.
    pub(super) async fn until_surpassed(&self, index: usize) {
        self.until(|states| {
            states
                .iter()
                .any(|other| answers(other) && other.health < health_of(states, index))
        })
        .await;
    }

    async fn until(&self, holds: impl Fn(&[NodeState]) -> bool) {
        // The sender lives as long as `self`.
        let _open = self.states.subscribe().wait_for(|states| holds(states)).await.is_ok();
    }
}

/// The instant after a time, which can be longer than the clock can count.
pub(super) fn after(time: Duration) -> Instant {
    const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
    Instant::now() + time.min(YEAR)
}

fn answers(state: &NodeState) -> bool {
    matches!(state.health, Health::HasQuorum | Health::Answers)
}

fn health_of(states: &[NodeState], index: usize) -> Health {
    states.get(index).map_or(Health::Unreachable, |state| state.health)
}

fn best_health(states: &[NodeState]) -> Health {
    states
        .iter()
        .map(|state| state.health)
        .min()
        .unwrap_or(Health::Unreachable)
}

fn first_choice(states: &[NodeState], tried: &[usize], enough: Health) -> Option<usize> {
    let worst = best_health(states).max(enough);
    let candidates = states
        .iter()
        .enumerate()
        .filter(|(index, state)| state.health <= worst && !tried.contains(index));
    let recent_failure = |state: &NodeState| state.failed_at.filter(|at| at.elapsed() < AVOIDED_FOR);
    let (index, _) = candidates.min_by_key(|(_, state)| (state.health, recent_failure(state)))?;
    Some(index)
}

/// Only a change of the health wakes the waiting calls.
fn update(states: &watch::Sender<Vec<NodeState>>, node: &Node, change: impl FnOnce(&mut NodeState)) {
    states.send_if_modified(|states| {
        let before = health_of(states, node.index);
        if let Some(state) = states.get_mut(node.index) {
            change(state);
        }
        health_of(states, node.index) != before
    });
}

async fn keep_checking(node: Node, states: watch::Sender<Vec<NodeState>>, patience: Duration) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let mut check = pin!(check(node.channel.clone()));
        let result = match timeout(patience, &mut check).await {
            Ok(result) => result,
            Err(_) => {
                update(&states, &node, |state| state.health = Health::Silent);
                // A slow link still brings the answer. The limits of the handshake and the pings end a dead connection.
                check.await
            }
        };
        update(&states, &node, |state| {
            state.health = *result.as_ref().unwrap_or(&Health::Unreachable);
            state.error = result.err();
        });
    }
}

async fn check(channel: Channel) -> Result<Health, String> {
    let request = HealthCheckRequest {
        service: QUORUM_HEALTH.to_owned(),
    };
    match HealthClient::new(channel).check(request).await {
        Ok(response) if response.get_ref().status() == ServingStatus::Serving => Ok(Health::HasQuorum),
        // Only an error of the connection has a source.
        Err(status) if status.source().is_some() => Err(deepest_cause(&status)),
        _ => Ok(Health::Answers),
    }
}
