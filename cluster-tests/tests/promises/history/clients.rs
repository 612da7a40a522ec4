//! Clients that write and read a few users on all nodes, and record every call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::wait::pause;
use cluster_tests::{Cluster, calls, wait_for};
use fastrand::Rng;
use portcullis::wire::pb::v1;
use portcullis::wire::{Client, Connection};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tonic::{Code, Status};

use super::operation::{Call, Login, Operation, Outcome, Version, WriteId, WriteKind};

const WRITERS: usize = 4;
/// The clients use this many users at a time …
const USERS: u64 = 2;
/// … and take new ones after this many writes, because the time of a check grows fast with the length of a history.
const WRITES_PER_GENERATION: u64 = 50;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The attribute of a user that names its last write.
const ATTRIBUTE: &str = "write";

/// What the clients have done so far.
#[derive(Default)]
pub(super) struct Recording {
    pub history: Vec<Operation>,
    pub acknowledged_writes: u64,
    /// The highest revision that a response to a write or a read of a user has shown.
    pub revision: u64,
    /// Failed attempts by node.
    pub failures: BTreeMap<u64, u64>,
    last_write: WriteId,
    /// By user, in the order of their start.
    writes: BTreeMap<u64, Vec<WriteId>>,
    /// The ticket of a login with the password of each write.
    tickets: BTreeMap<WriteId, String>,
}

impl Recording {
    fn user(&self, slot: u64) -> u64 {
        self.last_write / WRITES_PER_GENERATION * USERS + slot
    }
}

pub(super) struct Clients {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    interval: Duration,
    rng: Rng,
}

struct Shared {
    nodes: watch::Sender<BTreeMap<u64, Client>>,
    started: Instant,
    is_stopped: AtomicBool,
    recording: watch::Sender<Recording>,
}

impl Clients {
    /// Each writer begins a write per `interval`. Each node has a reader, which is twice as fast.
    pub(super) async fn start(cluster: &Cluster, interval: Duration, rng: &mut Rng) -> Result<Self> {
        let shared = Arc::new(Shared {
            nodes: watch::Sender::default(),
            started: Instant::now(),
            is_stopped: AtomicBool::new(false),
            recording: watch::Sender::new(Recording::default()),
        });
        let mut clients = Self {
            shared,
            tasks: JoinSet::new(),
            interval,
            rng: rng.fork(),
        };
        for id in cluster.ids() {
            clients.add_node(cluster, id).await?;
        }
        for _ in 0..WRITERS {
            clients
                .tasks
                .spawn(Arc::clone(&clients.shared).keep_writing(interval, rng.fork()));
        }
        Ok(clients)
    }

    pub(super) async fn add_node(&mut self, cluster: &Cluster, id: u64) -> Result<()> {
        let connection = Connection {
            timeout: CALL_TIMEOUT,
            ..cluster.connection(id)?
        };
        let client = Client::connect(&connection).await?;
        self.shared.nodes.send_modify(|nodes| drop(nodes.insert(id, client)));
        let reader = Arc::clone(&self.shared).keep_reading(id, self.interval / 2, self.rng.fork());
        self.tasks.spawn(reader);
        Ok(())
    }

    pub(super) fn remove_node(&self, id: u64) {
        self.shared.nodes.send_modify(|nodes| drop(nodes.remove(&id)));
    }

    /// The time in the history.
    pub(super) fn now(&self) -> Duration {
        self.shared.started.elapsed()
    }

    pub(super) fn look<T>(&self, look: impl FnOnce(&Recording) -> T) -> T {
        look(&self.shared.recording.borrow())
    }

    /// Returns as soon as the condition holds.
    pub(super) async fn wait(
        &self,
        what: &str,
        timeout: Duration,
        condition: impl FnMut(&Recording) -> bool,
    ) -> Result<()> {
        let mut recording = self.shared.recording.subscribe();
        let waited = tokio::time::timeout(timeout, recording.wait_for(condition)).await;
        waited.with_context(|| format!("waited {timeout:?} for {what}"))??;
        Ok(())
    }

    /// Stops the clients, reads every user once more, and returns the history.
    pub(super) async fn finish(&mut self) -> Result<Vec<Operation>> {
        let shared = &self.shared;
        shared.is_stopped.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        let users: Vec<_> = self.look(|recording| recording.writes.keys().copied().collect());
        let nodes: Vec<_> = shared.nodes.borrow().keys().copied().collect();
        for (user, &node) in users.into_iter().zip(nodes.iter().cycle()) {
            let began = self.now();
            let call = wait_for("the last read of a user", async || {
                Ok(Some(shared.get(node, user).await?))
            })
            .await?;
            shared.record(user, node, began, call);
        }
        Ok(self.look(|recording| recording.history.clone()))
    }
}

impl Shared {
    /// Every write draws the same amount of random numbers, so that a seed gives the same kinds whatever the responses are.
    async fn keep_writing(self: Arc<Self>, interval: Duration, mut rng: Rng) {
        let (mut ticks, mut node) = (self.ticks(interval), self.next_node(0));
        while self.goes_on(&mut ticks).await {
            let kind = match rng.u8(..10) {
                0..3 => WriteKind::Create,
                3..7 => WriteKind::Change,
                7..9 => WriteKind::Disable,
                _ => WriteKind::Delete,
            };
            let [moves, gives_up, repeats] = [(); 3].map(|()| rng.u8(..8) == 0);
            let (slot, mut user, mut id) = (rng.u64(..USERS), 0, 0);
            self.recording.send_modify(|recording| {
                recording.last_write += 1;
                (user, id) = (recording.user(slot), recording.last_write);
                recording.writes.entry(user).or_default().push(id);
            });
            if moves {
                node = self.next_node(node);
            }
            let began = self.started.elapsed();
            let outcome = loop {
                match self.write(node, user, id, kind).await {
                    Some(outcome) => break outcome,
                    None if gives_up || self.is_stopped.load(Ordering::Relaxed) => break Outcome::Unknown,
                    None => node = self.next_node(node),
                }
                pause().await;
            };
            self.record(user, node, began, Call::Write(id, kind, outcome));
            if repeats && matches!(outcome, Outcome::Done(_)) {
                let (began, other) = (self.started.elapsed(), self.next_node(node));
                let outcome = self.write(other, user, id, kind).await.unwrap_or(Outcome::Unknown);
                self.record(user, other, began, Call::Repeat(id, outcome));
            }
        }
    }

    /// One attempt. `None` if another one may get a response.
    async fn write(&self, node: u64, user: u64, id: WriteId, kind: WriteKind) -> Option<Outcome> {
        match send_write(&self.client(node).ok()?, user, id, kind).await {
            Ok(version) => Some(Outcome::Done(version)),
            Err(status) => match (status.code(), kind == WriteKind::Create) {
                (Code::AlreadyExists, true) | (Code::NotFound, false) => Some(Outcome::Refused),
                // A late retry: the first attempt has left the log, or its user was deleted.
                (Code::InvalidArgument | Code::FailedPrecondition, _) => Some(Outcome::Unknown),
                _ => {
                    self.count_failure(node);
                    None
                }
            },
        }
    }

    async fn keep_reading(self: Arc<Self>, node: u64, interval: Duration, mut rng: Rng) {
        let mut ticks = self.ticks(interval);
        while self.goes_on(&mut ticks).await && self.client(node).is_ok() {
            let (kind, slot, age) = (rng.u8(..7), rng.u64(..USERS), rng.usize(..4));
            let (user, password) = {
                let recording = self.recording.borrow();
                let user = recording.user(slot);
                let newest_first = recording.writes.get(&user).into_iter().flatten().rev();
                (user, newest_first.copied().nth(age).unwrap_or(0))
            };
            let began = self.started.elapsed();
            let ticket = self.recording.borrow().tickets.get(&password).cloned();
            let is_local = kind % 2 == 1;
            let read = match (kind, ticket) {
                (0, _) => self.get(node, user).await,
                (5 | 6, Some(ticket)) => self.ask_about_topic(node, user, password, ticket, is_local).await,
                _ => self.login(node, user, password, is_local).await,
            };
            match read {
                Ok(call) => self.record(user, node, began, call),
                Err(_) => self.count_failure(node),
            }
        }
    }

    async fn get(&self, node: u64, user: u64) -> Result<Call, Status> {
        match calls::get_user(&self.client(node)?, &name(user)).await {
            Ok(found) => Ok(Call::Get(Some(version(&found)))),
            Err(status) if status.code() == Code::NotFound => Ok(Call::Get(None)),
            Err(status) => Err(status),
        }
    }

    async fn login(&self, node: u64, user: u64, id: WriteId, is_local: bool) -> Result<Call, Status> {
        let mut request = calls::credentials(&name(user), &password(id));
        if !is_local {
            request.set_consistency(v1::Consistency::Linearizable);
        }
        let response = calls::authenticate(&self.client(node)?, request).await?;
        if !response.ticket.is_empty() {
            self.recording
                .send_modify(|recording| drop(recording.tickets.insert(id, response.ticket.clone())));
        }
        Ok(Call::Login(Login {
            password: id,
            is_topic: false,
            is_allowed: response.decision() == v1::Decision::Allow,
            revision: response.revision,
            staleness: is_local.then(|| calls::staleness(&response)),
        }))
    }

    /// The ticket can come from any node.
    async fn ask_about_topic(
        &self,
        node: u64,
        user: u64,
        id: WriteId,
        ticket: String,
        is_local: bool,
    ) -> Result<Call, Status> {
        let access = json!({"action": "PUBLISH", "topic": format!("devices/{}", name(user))});
        let request = json!({"username": name(user), "clientId": "test", "ticket": ticket, "accesses": [access]});
        let mut request: v1::AuthorizeRequest = calls::message(request).expect("a request");
        if !is_local {
            request.set_consistency(v1::Consistency::Linearizable);
        }
        let response = self.client(node)?.login().authorize(request).await?.into_inner();
        let staleness = response.staleness.and_then(|staleness| staleness.try_into().ok());
        Ok(Call::Login(Login {
            password: id,
            is_topic: true,
            is_allowed: response.permissions[0].decision() == v1::Decision::Allow,
            revision: response.revision,
            staleness: is_local.then(|| staleness.unwrap_or_default()),
        }))
    }

    fn client(&self, node: u64) -> Result<Client, Status> {
        let client = self.nodes.borrow().get(&node).cloned();
        client.ok_or_else(|| Status::unavailable("the node was removed"))
    }

    fn record(&self, user: u64, node: u64, began: Duration, call: Call) {
        let operation = Operation {
            user,
            node,
            began,
            ended: self.started.elapsed(),
            call,
        };
        self.recording.send_modify(|recording| {
            recording.acknowledged_writes += u64::from(matches!(call, Call::Write(.., Outcome::Done(_))));
            let revision = operation.version().map_or(0, |version| version.revision);
            recording.revision = recording.revision.max(revision);
            recording.history.push(operation);
        });
    }

    fn count_failure(&self, node: u64) {
        self.recording
            .send_modify(|recording| *recording.failures.entry(node).or_default() += 1);
    }

    fn next_node(&self, node: u64) -> u64 {
        let nodes = self.nodes.borrow();
        let later = nodes.keys().filter(|id| **id > node);
        *later.chain(nodes.keys()).next().expect("a cluster has nodes")
    }

    /// All clients tick at the same instants, so that their calls overlap.
    fn ticks(&self, interval: Duration) -> Interval {
        let mut ticks = tokio::time::interval_at(self.started, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }

    async fn goes_on(&self, ticks: &mut Interval) -> bool {
        ticks.tick().await;
        !self.is_stopped.load(Ordering::Relaxed)
    }
}

async fn send_write(client: &Client, user: u64, id: WriteId, kind: WriteKind) -> Result<Version, Status> {
    let mut new = calls::new_user(&name(user), &password(id), &format!("write-{id}"));
    let record = new.user.get_or_insert_default();
    record.attributes.insert(ATTRIBUTE.to_owned(), id.to_string());
    record.disabled = kind == WriteKind::Disable;
    let written = match kind {
        WriteKind::Create => client.users().create(new).await?,
        WriteKind::Change | WriteKind::Disable => {
            let mut paths = vec!["attributes", "disabled"];
            paths.extend(kind.sets_password().then_some("password"));
            let request = v1::UpdateUserRequest {
                user: new.user,
                password: new.password.filter(|_| kind.sets_password()),
                request_id: new.request_id,
                ..calls::message(json!({ "updateMask": { "paths": paths } })).expect("a field mask")
            };
            client.users().update(request).await?
        }
        WriteKind::Delete => {
            let request = v1::DeleteUserRequest {
                user_id: name(user),
                request_id: new.request_id,
                ..Default::default()
            };
            let revision = client.users().delete(request).await?.into_inner().revision;
            return Ok(Version { write: id, revision });
        }
    };
    Ok(version(written.get_ref()))
}

/// A user without the attribute names write 0, which does not exist.
fn version(user: &v1::User) -> Version {
    let write = user.attributes.get(ATTRIBUTE).and_then(|id| id.parse().ok());
    Version {
        write: write.unwrap_or(0),
        revision: user.revision,
    }
}

fn name(user: u64) -> String {
    format!("user-{user}")
}

fn password(id: WriteId) -> String {
    format!("password-{id}")
}
