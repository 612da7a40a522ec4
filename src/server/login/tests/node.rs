//! A node without a cluster: commands go straight to its store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use portcullis_backends::{Context, CredentialCache, GuessLimiter, Reconciler};
use portcullis_hash::{Hasher, ScramClient, ScramHash};
use portcullis_model::auth::{
    Access, Action, AuthenticatorKey, ClientNames, Clock as _, ClusterKey, Credentials, Feature, LoginOutcome,
    Permission, ProviderStatus, Reason, RequestedNamespace, Secret, TestClock,
};
use portcullis_store::disk::Disk;
use portcullis_store::{
    ClusterKeys, Command, CommittedEntry, Envelope, Payload, Reply, Store, WrappedKeys, WriteOptions, command,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::Instant;

use super::credentials::{PASSWORD, certificate, token};
use crate::login::decider::{Decider, LoginEnd, LoginStart};
use crate::login::{LoginCaches, LoginRequest, SavedLogins};
use crate::permissions::{Asker, ClientPermissions, ExpiryCheck, LaterQuestions, Lease, PastLogin};
use crate::upkeep::rehash_queue;

/// The time at which each test begins, in seconds.
pub(super) const BEGIN: u64 = 1_800_000_000;

pub(super) struct TestNode {
    pub(super) store: Store,
    pub(super) clock: Arc<TestClock>,
    authenticators: Reconciler,
    pub(super) caches: Arc<LoginCaches>,
    pub(super) folder: TempDir,
    /// A restore gives the cluster a new id.
    restores: u32,
}

/// What a client proves at its login.
#[derive(Clone, Debug)]
pub(super) enum Proof {
    Password,
    Scram,
    /// With the user name as its common name.
    Certificate,
    /// With these claims.
    Token(Value),
    Nothing,
}

/// What a broker says about a client, at its login and later.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    /// The id of the broker's API key. A key whose id is that of the namespace is limited to it.
    pub(super) operator: String,
    pub(super) listener: String,
    pub(super) namespace: String,
    pub(super) username: String,
    pub(super) client_id: String,
}

/// A client that has logged in.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) names: Names,
    /// What the Mosquitto plugin keeps of the login.
    pub(super) session: PastLogin,
    /// The id of the authenticator that has allowed it.
    pub(super) authenticator: String,
}

impl Names {
    pub(super) fn is_limited(&self) -> bool {
        !self.namespace.is_empty() && self.operator == self.namespace
    }

    fn request(&self) -> LoginRequest {
        let mut request = LoginRequest {
            credentials: Credentials {
                listener: self.listener.clone(),
                username: self.username.clone(),
                client_id: self.client_id.clone(),
                namespace: RequestedNamespace {
                    name: self.namespace.clone(),
                    is_from_key: false,
                },
                ..Credentials::default()
            },
            later: LaterQuestions::ByTicketOrNames,
            operator: self.operator.as_str().into(),
            only_namespace: self.is_limited().then(|| self.namespace.clone()),
            ..LoginRequest::default()
        };
        request.choose_namespace().unwrap();
        request
    }
}

impl TestNode {
    /// A node of a cluster with this version, and without authenticators.
    pub(super) fn new(version: u32) -> Self {
        let folder = TempDir::new().unwrap();
        let (store, _) = Store::open(&folder.path().join("store"), 1, None, &Default::default()).unwrap();
        let clock = Arc::new(TestClock::at(BEGIN * 1000));
        let shared = Arc::new(store.clone());
        let context = Context {
            users: shared.clone(),
            hasher: Hasher::new(&portcullis_hash::Settings::default()),
            credential_cache: credential_cache(&store, &clock),
            clock: clock.clone(),
            keys: shared.clone(),
            upgrades: Arc::new(rehash_queue(1).0),
            cache_dir: folder.path().to_owned(),
            secrets_dir: folder.path().into(),
            is_trial: false,
            secret_hosts: Arc::default(),
        };
        let mut node = Self {
            authenticators: Reconciler::new(shared, context),
            caches: Arc::new(empty_caches(&store, &clock, &folder)),
            store,
            clock,
            folder,
            restores: 0,
        };
        node.write(command::SetClusterVersion(version));
        node.create_keys();
        node.start_again();
        node
    }

    fn create_keys(&self) {
        let key = |byte| ClusterKey::new([byte; 32]);
        self.replace_logins_key();
        self.store.set_root_keys(vec![key(1)]).unwrap();
        self.write(command::RotateKeys {
            newest: 0,
            sealing: key(5),
            decoy: key(6),
            cache: key(7),
        });
    }

    /// Does what a rotation of the root key does after a compromise.
    pub(super) fn replace_logins_key(&self) {
        let key = |byte| ClusterKey::new([byte; 32]);
        let root = key(1);
        let keys = ClusterKeys {
            permanent: key(2),
            logins: key(3).derive(&self.clock.now().0.to_le_bytes()),
            data: vec![(1, key(4))],
        };
        self.write(command::SetKeyRing(WrappedKeys {
            version: self.store.wrapped_keys().map_or(1, |keys| keys.version + 1),
            root_id: root.id(),
            ciphertext: keys.encrypt(&root).unwrap(),
            ..WrappedKeys::default()
        }));
    }

    /// Applies a command, which the store can refuse.
    pub(super) fn try_write(&self, command: impl Into<Command>) -> Reply {
        self.clock.advance(Duration::from_millis(1));
        let index = self.store.applied().index + 1;
        let entry = CommittedEntry {
            index,
            position: index.to_string().into(),
            payload: Payload::Command(Box::new(Envelope {
                at: self.clock.now(),
                options: WriteOptions::system(),
                command: self.store.encrypt(command.into()).unwrap(),
                has_doubtful_time: false,
                required_role: None,
            })),
            has_caller: false,
        };
        self.store.apply(&[entry]).unwrap().remove(0).reply
    }

    #[track_caller]
    pub(super) fn write(&self, command: impl Into<Command>) {
        let reply = self.try_write(command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    /// Does what `authenticator purge-cache` does.
    pub(super) fn purge_cache(&self, authenticator: &AuthenticatorKey) {
        self.caches.revoke(authenticator);
        if self.store.has(Feature::Tickets) {
            self.write(command::EndLogins(authenticator.clone()));
        }
    }

    /// Loses all that the node has in memory of its logins, and loads what it has saved.
    pub(super) fn start_again(&mut self) {
        self.caches = Arc::new(self.start_caches(&self.folder));
    }

    /// The caches of a process that starts with this folder.
    pub(super) fn start_caches(&self, folder: &TempDir) -> LoginCaches {
        let caches = empty_caches(&self.store, &self.clock, folder);
        caches.memory.join_cluster(&format!("cluster {}", self.restores));
        assert!(caches.load(&self.store));
        caches
    }

    pub(super) fn save_logins(&self) {
        assert!(self.caches.save(&self.store));
    }

    pub(super) fn back_up(&self) {
        self.store
            .write_snapshot(&self.folder.path().join("backup"), "cluster")
            .unwrap();
    }

    /// Becomes the first node of a new cluster, with the state of the last backup.
    pub(super) fn restore(&mut self) {
        let backup = self.store.load(&self.folder.path().join("backup")).unwrap();
        self.store.replace(backup).unwrap();
        self.write(command::RecordRestore(String::new()));
        self.restores += 1;
        self.start_again();
    }

    fn decider(&self) -> Decider<'_> {
        Decider {
            store: &self.store,
            authenticators: &self.authenticators,
            caches: &self.caches,
            clock: &*self.clock,
        }
    }

    /// The name of the chain that decides about a client. `None` if a site refuses to decide.
    pub(super) fn chain_of(&self, names: &Names) -> Option<String> {
        let chain = self.decider().choose_chain(&mut names.request()).ok()?;
        Some(chain.name.clone())
    }

    pub(super) async fn log_in(&self, names: &Names, proof: &Proof) -> Result<Connection, Reason> {
        let mut request = names.request();
        let credentials = &mut request.credentials;
        match proof {
            Proof::Password => credentials.password = Some(Secret::new(PASSWORD)),
            Proof::Token(claims) => credentials.password = Some(Secret::new(token(claims))),
            Proof::Certificate => credentials.cert_pem = certificate(&names.username),
            Proof::Nothing => {}
            Proof::Scram => request = self.answer_challenge(names).await?,
        }
        let LoginEnd { decision, added } = self.decide(&mut request).await;
        let identity = match decision.outcome {
            LoginOutcome::Allow(identity) => identity,
            LoginOutcome::Deny(reason) => return Err(reason),
            LoginOutcome::Continue(_) => panic!("the exchange has not ended"),
        };
        let user_id = identity.user.map(|user| user.user_id);
        let session = PastLogin {
            revision: Some(self.store.applied().index),
            ticket: added.ticket,
            authenticator: decision.authenticator,
            subject: identity.subject.or(user_id).unwrap_or_default(),
            ..PastLogin::default()
        };
        Ok(Connection {
            names: names.clone(),
            session: PastLogin::parse(&session.to_string()),
            authenticator: session.authenticator,
        })
    }

    /// Sends the first message of a SCRAM exchange, and returns the second.
    async fn answer_challenge(&self, names: &Names) -> Result<LoginRequest, Reason> {
        const METHOD: &str = "SCRAM-SHA-256";
        let hash = ScramHash::from_mechanism(METHOD).unwrap();
        let client = ScramClient::new(hash, &names.username, PASSWORD.to_owned().into()).unwrap();
        let message = |data: String| {
            let mut request = names.request();
            request.credentials.auth_method = METHOD.to_owned();
            request.credentials.auth_data = data.into_bytes();
            request
        };
        let challenge = match self.decide(&mut message(client.first())).await.decision.outcome {
            LoginOutcome::Continue(challenge) => challenge,
            LoginOutcome::Deny(reason) => return Err(reason),
            // A chain without an enabled authenticator.
            LoginOutcome::Allow(_) => return Ok(names.request()),
        };
        let mut answer = message(client.prove(&challenge.auth_data).unwrap().message.clone());
        answer.credentials.exchange = challenge.exchange;
        Ok(answer)
    }

    pub(super) async fn decide(&self, request: &mut LoginRequest) -> LoginEnd {
        let start = LoginStart {
            revision: self.store.applied().index,
            chain: self.decider().choose_chain(request).unwrap(),
            settings: self.store.settings(),
            deadline: Instant::now() + Duration::from_secs(60),
        };
        self.decider().log_in(request, &start).await
    }

    /// `past` is what the asker has kept of the login.
    pub(super) fn permissions(&self, asker: Asker, names: &Names, past: &PastLogin) -> ClientPermissions {
        let mut request = LoginRequest {
            login: past.clone(),
            asker,
            ..names.request()
        };
        let chain = self.decider().choose_chain(&mut request).unwrap();
        let mut permissions = self.decider().permissions(&request, &chain, ExpiryCheck::Exact);
        // The sources of these tests are lists, which answer at once.
        permissions
            .list_sources(self.decider().source_call(&request))
            .now_or_never()
            .unwrap();
        permissions
    }

    pub(super) async fn wait_until_open(&self) {
        self.authenticators.chains();
        while self
            .authenticators
            .status()
            .iter()
            .any(|report| report.health.status == ProviderStatus::Connecting)
        {
            tokio::task::yield_now().await;
        }
    }

    pub(super) fn lease(&self, names: &Names, past: &PastLogin) -> Lease {
        let mut request = names.request();
        let chain = self.decider().choose_chain(&mut request).unwrap();
        self.permissions(Asker::Broker, names, past)
            .lease(&chain, self.decider().view(&request.credentials))
    }
}

/// Whether a client with these permissions may publish to a topic.
pub(super) fn publish(permissions: &ClientPermissions, names: &Names, topic: &str) -> Permission {
    let names = ClientNames {
        username: &names.username,
        client_id: &names.client_id,
    };
    permissions.decide(&Access::new(Action::Publish, topic), names, false)
}

fn credential_cache(store: &Store, clock: &Arc<TestClock>) -> Arc<CredentialCache> {
    let settings = portcullis_hash::Settings::default();
    Arc::new(CredentialCache::new(&settings, Arc::new(store.clone()), clock.clone()))
}

fn empty_caches(store: &Store, clock: &Arc<TestClock>, folder: &TempDir) -> LoginCaches {
    let guesses = Arc::new(GuessLimiter::new(Arc::new(store.clone()), clock.clone()));
    let saved = SavedLogins::new(folder.path(), Disk::open(folder.path(), 0));
    LoginCaches::new(credential_cache(store, clock), guesses, saved, clock.clone())
}
