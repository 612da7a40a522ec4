//! Takes a step in the model and in the product, and then asks both about each connected client.
//!
//! Each place where a caller without a ticket may get another answer is a rule of `docs/tickets.md` or of `permissions/mod.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{Access, Action, ClientNames, Clock as _};
use portcullis_store::NEWEST_VERSION;

use super::commands::{make_change, proof};
use super::members::{Condition, Members, PLACES};
use super::reference::{Stored, TrueClient, Who};
use super::steps::{Credential, Fault, Step, TOPICS};
use crate::login::tests::node::{Names, TestNode};
use crate::permissions::{Asker, PastLogin};

const MAX_CONNECTIONS: usize = 14;
/// `permissions/removals.rs` denies the name of a deleted user for a day.
const ALMOST_A_DAY: Duration = Duration::from_secs(23 * 3600);

/// How often the runs have reached each case.
#[derive(Debug, Default)]
pub(super) struct Counts {
    steps: u64,
    allowed_logins: u64,
    denied_logins: u64,
    allowed_by_ticket: u64,
    cut_off_by_ticket: u64,
    equal_by_names: u64,
    with_namesake: u64,
    forgotten: u64,
    allowed_subscriptions: u64,
    /// A node has the login, although it does not reach the node that has allowed it.
    relayed: u64,
}

struct Connected {
    client: TrueClient,
    session: PastLogin,
    /// The node that has allowed it.
    place: usize,
    /// The nodes that must have its login, and those that have saved it.
    holders: BTreeSet<usize>,
    savers: BTreeSet<usize>,
    /// Its login is from before a restore or a new key.
    is_of_old_cluster: bool,
    /// The node cannot tell it from a later client that has taken the place of its remembered login.
    is_replaced: bool,
    logged_in_at: Duration,
    ended_at: Option<Duration>,
}

pub(super) struct Comparison<'a> {
    node: TestNode,
    stored: Stored,
    backup: Stored,
    connections: Vec<Connected>,
    /// Also those that have disconnected.
    all_clients: Vec<TrueClient>,
    members: Members,
    counts: &'a mut Counts,
}

impl Counts {
    pub(super) fn has_each_kind(&self) -> bool {
        let logins = [self.allowed_logins, self.denied_logins];
        let answers = [
            self.allowed_by_ticket,
            self.cut_off_by_ticket,
            self.equal_by_names,
            self.with_namesake,
            self.forgotten,
            self.allowed_subscriptions,
        ];
        self.relayed > self.steps / 200 && logins.into_iter().chain(answers).all(|count| count > self.steps / 20)
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn new(has_small_table: bool, counts: &'a mut Counts) -> Self {
        let node = TestNode::new(NEWEST_VERSION);
        Self {
            members: Members::new(&node, has_small_table),
            node,
            stored: Stored::default(),
            backup: Stored::default(),
            connections: Vec::new(),
            all_clients: Vec::new(),
            counts,
        }
    }

    /// Sends the next logins and questions to this node.
    fn turn_to(&mut self, place: usize) {
        self.node.caches = Arc::clone(&self.members.all[place].caches);
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.node.clock.now().0)
    }

    /// Fails with the first difference.
    pub(super) async fn take(&mut self, step: &Step) -> Result<(), String> {
        self.counts.steps += 1;
        // A token names its expiry in whole seconds.
        self.node
            .clock
            .advance(Duration::from_millis(1000 - self.node.clock.now().0 % 1000));
        let now = self.now();
        match step {
            Step::LogIn(number, names, credential) => {
                let running = self.members.running();
                self.log_in(running[number % running.len()], names, credential).await?;
            }
            Step::Change(change) => {
                make_change(&self.node, change, now).await;
                self.stored.change(
                    change,
                    now,
                    self.connections.iter_mut().map(|connected| &mut connected.client),
                );
            }
            Step::Wait(time) => self.node.clock.advance(*time),
            Step::Fault(fault) => self.cause(*fault),
            Step::Copy { place, pages } if self.members.running().contains(place) => {
                self.members.copy(*place, *pages).await
            }
            Step::Copy { .. } => {}
            Step::QuietRounds => self.run_quiet_rounds().await?,
            Step::Restart => self.restart_all(),
            Step::BackUp => {
                self.node.back_up();
                self.backup = self.stored.clone();
            }
            Step::Restore => {
                self.node.restore();
                PLACES
                    .into_iter()
                    .for_each(|place| self.members.start(place, &self.node));
                self.stored = self.backup.clone();
                self.end_all_logins();
            }
            Step::ReplaceKeyAfterCompromise => {
                self.node.replace_logins_key();
                self.end_all_logins();
            }
        }
        for connected in self
            .connections
            .iter_mut()
            .filter(|connected| connected.client.is_ended)
        {
            connected.ended_at.get_or_insert(now);
        }
        self.node.wait_until_open().await;
        // One node is asked after each step, and all after quiet rounds.
        let running = self.members.running();
        self.compare_at(running[self.counts.steps as usize % running.len()])
    }

    fn compare_at(&mut self, place: usize) -> Result<(), String> {
        self.turn_to(place);
        let result = (0..self.connections.len()).try_for_each(|number| self.compare(number, place));
        result.map_err(|difference| format!("at node {place}, {difference}"))
    }

    fn cause(&mut self, fault: Fault) {
        let (place, condition) = match fault {
            Fault::CutLink { from, to } => {
                self.members.cut_links.insert((from, to));
                return;
            }
            Fault::HealLinks => return self.members.cut_links.clear(),
            Fault::Recover(place) => return self.recover(place),
            Fault::Pause(place) => (place, Condition::Paused),
            Fault::Crash(place) => (place, Condition::Crashed),
            Fault::Remove(place) => (place, Condition::Removed),
        };
        let running = self.members.running();
        if running.len() > 1 && running.contains(&place) {
            self.members.all[place].condition = condition;
        }
    }

    fn recover(&mut self, place: usize) {
        match self.members.all[place].condition {
            Condition::Running | Condition::Paused => self.members.all[place].condition = Condition::Running,
            Condition::Crashed | Condition::Removed => self.start(place),
        }
    }

    fn start(&mut self, place: usize) {
        let is_new = self.members.all[place].condition == Condition::Removed;
        self.members.start(place, &self.node);
        for connected in &mut self.connections {
            if is_new {
                connected.savers.remove(&place);
            }
            if !connected.savers.contains(&place) {
                connected.holders.remove(&place);
            }
        }
    }

    fn restart_all(&mut self) {
        for place in self.members.running() {
            self.turn_to(place);
            self.node.save_logins();
            for connected in self.connections.iter_mut().filter(|one| one.holders.contains(&place)) {
                connected.savers.insert(place);
            }
        }
        PLACES.into_iter().for_each(|place| self.start(place));
    }

    /// Afterwards each running node has what any of them had, and gives the same answers.
    async fn run_quiet_rounds(&mut self) -> Result<(), String> {
        let running = self.members.running();
        for place in running.repeat(2) {
            self.members.copy(place, usize::MAX).await;
        }
        if !self.members.are_connected() || self.members.has_small_tables {
            return Ok(());
        }

        for number in 0..self.connections.len() {
            let mut answers = Vec::new();
            for &place in &running {
                self.turn_to(place);
                answers.push(self.real_topics(Asker::Broker, &self.connections[number].client, &PastLogin::default()));
            }
            let connected = &mut self.connections[number];
            if answers.iter().any(|answer| *answer != answers[0]) {
                return Err(format!(
                    "the nodes {running:?} allow {:?} {answers:?}",
                    connected.client
                ));
            }
            if running.iter().any(|place| connected.holders.contains(place)) {
                let lacking = running.iter().filter(|place| connected.holders.insert(**place)).count();
                let is_cut = running
                    .iter()
                    .any(|place| !self.members.reaches(*place, connected.place));
                self.counts.relayed += u64::from(lacking > 0 && is_cut);
            }
        }
        running.into_iter().try_for_each(|place| self.compare_at(place))
    }

    fn end_all_logins(&mut self) {
        for connected in &mut self.connections {
            connected.client.is_ended = true;
            connected.holders.clear();
            connected.savers.clear();
            connected.is_of_old_cluster = true;
        }
    }

    async fn log_in(&mut self, place: usize, names: &Names, credential: &Credential) -> Result<(), String> {
        self.turn_to(place);
        let now = self.now();
        let expected = self.stored.log_in(names, credential, now);
        let (client, connection) = match (expected, self.node.log_in(names, &proof(credential, now)).await) {
            (Some(client), Ok(connection)) => (client, connection),
            (None, Err(_)) => {
                self.counts.denied_logins += 1;
                return Ok(());
            }
            (expected, real) => return Err(format!("the login gives {expected:?} in the model, but {real:?}")),
        };
        self.counts.allowed_logins += 1;
        for earlier in &mut self.connections {
            let is_cut_off = self.stored.is_cut_off(&earlier.client, now);
            earlier.is_replaced |=
                takes_names_of(&client, &earlier.client) && (is_cut_off || is_same_client(&client, &earlier.client));
        }
        self.all_clients.push(client.clone());
        self.connections.push(Connected {
            client,
            session: connection.session,
            place,
            holders: [place].into(),
            savers: BTreeSet::new(),
            is_of_old_cluster: false,
            is_replaced: false,
            logged_in_at: now,
            ended_at: None,
        });
        if self.connections.len() > MAX_CONNECTIONS {
            self.connections.remove(0);
        }
        Ok(())
    }

    /// The topics that the product allows.
    fn real_topics(&self, asker: Asker, client: &TrueClient, past: &PastLogin) -> Vec<&'static str> {
        allowed_topics(&self.node, asker, &client.names, past)
    }

    fn true_topics(&self, client: &TrueClient) -> Vec<&'static str> {
        TOPICS
            .into_iter()
            .filter(|topic| self.stored.allows(client, topic, self.now()))
            .collect()
    }

    fn compare(&mut self, number: usize, place: usize) -> Result<(), String> {
        let connected = &self.connections[number];
        // A full table also drops a login for those that it copies.
        let is_displaced = self.members.has_small_tables && connected.logged_in_at != self.now();
        let can_be_forgotten = is_displaced || !connected.holders.contains(&place);
        let client = &connected.client;
        let expected = self.true_topics(client);
        let is_cut_off = self.stored.is_cut_off(client, self.now());
        let difference = |how: &str, real: &[&str], limit: &[&str]| {
            Err(format!("{how}, {client:?} may use {real:?} and not {limit:?}"))
        };

        let by_ticket = self.real_topics(Asker::Broker, client, &connected.session);
        if by_ticket != expected {
            return difference("with its ticket", &by_ticket, &expected);
        }
        let check = self
            .node
            .permissions(Asker::Watcher, &client.names, &connected.session)
            .cut_off();
        if check.is_some() != is_cut_off {
            return Err(format!("a check of {client:?} says {check:?}"));
        }
        self.counts.allowed_by_ticket += u64::from(!expected.is_empty());
        self.counts.allowed_subscriptions += u64::from(expected.iter().any(|topic| is_filter(topic)));
        self.counts.cut_off_by_ticket += u64::from(is_cut_off);

        let by_names = self.real_topics(Asker::Broker, client, &PastLogin::default());
        let is_within = |limit: &[&str]| by_names.iter().all(|topic| limit.contains(topic));
        let has_namesake = self
            .all_clients
            .iter()
            .filter(|other| takes_names_of(other, client))
            .count()
            > 1;
        if connected.is_replaced || can_be_forgotten && has_namesake {
            return Ok(());
        }
        if can_be_forgotten {
            self.counts.forgotten += 1;
            let limit = [expected, self.limit_if_forgotten(connected)].concat();
            return if is_within(&limit) {
                Ok(())
            } else {
                difference("forgotten", &by_names, &limit)
            };
        }
        if has_namesake {
            self.counts.with_namesake += 1;
            return if is_within(&expected) {
                Ok(())
            } else {
                difference("beside a namesake", &by_names, &expected)
            };
        }
        self.counts.equal_by_names += 1;
        if by_names == expected {
            Ok(())
        } else {
            difference("by its names", &by_names, &expected)
        }
    }

    /// A forgotten client is never a superuser. Otherwise it counts as its user is now, or as a client without rules of its own.
    fn limit_if_forgotten(&self, connected: &Connected) -> Vec<&'static str> {
        let mut client = connected.client.clone();
        let has_other_chain = self.stored.chain_of(&client.names) != client.chain;
        let is_long_gone = connected.ended_at.is_some_and(|end| self.now() > end + ALMOST_A_DAY);
        let mut limit = TOPICS.to_vec();
        if !connected.is_of_old_cluster && !has_other_chain && !is_long_gone {
            client.is_ended = false;
            if !matches!(client.who, Who::User(_) | Who::Anonymous(_)) {
                client.who = Who::Forgotten;
                client.namespace.clone_from(&client.names.namespace);
            }
            limit = self.true_topics(&client);
        }
        limit.retain(|topic| *topic != "admin");
        limit
    }
}

pub(super) fn allowed_topics(node: &TestNode, asker: Asker, names: &Names, past: &PastLogin) -> Vec<&'static str> {
    let permissions = node.permissions(asker, names, past);
    let names = ClientNames {
        username: &names.username,
        client_id: &names.client_id,
    };
    let is_allowed = |topic: &&str| {
        let action = if is_filter(topic) {
            Action::Subscribe
        } else {
            Action::Publish
        };
        permissions
            .decide(&Access::new(action, *topic), names, false)
            .denial
            .is_none()
    };
    TOPICS.into_iter().filter(is_allowed).collect()
}

fn is_filter(topic: &str) -> bool {
    topic.contains(['+', '#'])
}

/// Whether a question about `other` without a ticket can find the login of `client`.
fn takes_names_of(client: &TrueClient, other: &TrueClient) -> bool {
    let own = &client.names;
    let asked = &other.names;
    let is_found_in_namespace =
        own.namespace == asked.namespace || !client.namespace.is_empty() && client.namespace == asked.namespace;
    own.operator == asked.operator
        && own.username == asked.username
        && own.client_id == asked.client_id
        && is_found_in_namespace
}

/// Whether both are the same user, or have the same subject.
fn is_same_client(one: &TrueClient, other: &TrueClient) -> bool {
    let has_same_proof = match (&one.who, &other.who) {
        (
            Who::Token { subject, rights, .. },
            Who::Token {
                subject: other,
                rights: others,
                ..
            },
        ) => {
            let has_same_rights = (rights.is_superuser, &rights.rules, rights.group)
                == (others.is_superuser, &others.rules, others.group);
            subject == other && (!subject.is_empty() || has_same_rights)
        }
        (one, other) => one == other,
    };
    has_same_proof && one.chain == other.chain && one.namespace == other.namespace
}
