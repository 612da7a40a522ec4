//! A node without a cluster: commands go straight to its store.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::time::Instant;

use super::credentials::{PASSWORD, certificate, token};
use crate::admin::rehash_queue;
use crate::auth::{
    Access, Action, AuthenticatorKey, Clock as _, ClusterKey, Credentials, Decision, LoginOutcome, Permission, Reason,
    RequestedNamespace, Secret, TestClock,
};
use crate::backends::{Context, CredentialCache, GuessLimiter, Reconciler};
use crate::hash::{self, Hasher, ScramClient, ScramHash};
use crate::login::decider::{Decider, LoginStart};
use crate::login::{LoginCaches, LoginRequest, PastLogin};
use crate::store::{
    ClusterKeys, Command, CommittedEntry, Envelope, Payload, Reply, Store, WrappedKeys, WriteOptions, command,
};

/// The time at which each test begins, in seconds.
pub(super) const BEGIN: u64 = 1_800_000_000;

pub(super) struct TestNode {
    pub(super) store: Store,
    pub(super) clock: Arc<TestClock>,
    authenticators: Reconciler,
    caches: LoginCaches,
    _folder: TempDir,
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
}

/// What a broker says about a client, at its login and later.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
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
}

impl Names {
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
            keeps_rules: true,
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
            hasher: Hasher::new(&hash::Settings::default()),
            credential_cache: credential_cache(&store, &clock),
            clock: clock.clone(),
            keys: shared.clone(),
            upgrades: Arc::new(rehash_queue(1).0),
            cache_dir: folder.path().to_owned(),
            secrets_dir: folder.path().to_owned(),
            secret_hosts: Arc::default(),
        };
        let node = Self {
            authenticators: Reconciler::new(shared, context),
            caches: empty_caches(&store, &clock),
            store,
            clock,
            _folder: folder,
        };
        node.write(command::SetClusterVersion(version));
        node.create_keys();
        node
    }

    fn create_keys(&self) {
        let key = |byte| ClusterKey::new([byte; 32]);
        let root = key(1);
        let keys = ClusterKeys {
            permanent: key(2),
            logins: key(3),
            data: vec![(1, key(4))],
        };
        self.write(command::SetKeyRing(WrappedKeys {
            version: 1,
            root_id: root.id(),
            ciphertext: keys.encrypt(&root).unwrap(),
            ..WrappedKeys::default()
        }));
        self.store.set_root_keys(vec![root]).unwrap();
        self.write(command::RotateKeys {
            newest: 0,
            sealing: key(5),
            decoy: key(6),
            cache: key(7),
        });
    }

    /// Applies a command, which the store can refuse.
    pub(super) fn try_write(&self, command: impl Into<Command>) -> Reply {
        self.clock.advance(Duration::from_millis(1));
        let index = self.store.applied().index + 1;
        let entry = CommittedEntry {
            index,
            position: index.to_string().into(),
            payload: Payload::Command(Envelope {
                at: self.clock.now(),
                options: WriteOptions::system(),
                command: self.store.encrypt(command.into()).unwrap(),
                required_role: None,
            }),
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
    }

    /// Loses all that the node has in memory of its logins.
    pub(super) fn forget_logins(&mut self) {
        self.caches = empty_caches(&self.store, &self.clock);
    }

    fn decider(&self) -> Decider<'_> {
        Decider {
            store: &self.store,
            authenticators: &self.authenticators,
            caches: &self.caches,
            clock: &*self.clock,
        }
    }

    pub(super) async fn log_in(&self, names: &Names, proof: &Proof) -> Result<Connection, Reason> {
        let mut request = names.request();
        let credentials = &mut request.credentials;
        match proof {
            Proof::Password => credentials.password = Some(Secret::new(PASSWORD)),
            Proof::Token(claims) => credentials.password = Some(Secret::new(token(claims))),
            Proof::Certificate => credentials.cert_pem = certificate(&names.username),
            Proof::Scram => request = self.answer_challenge(names).await?,
        }
        let decision = self.decide(&mut request).await;
        let identity = match decision.outcome {
            LoginOutcome::Allow(identity) => identity,
            LoginOutcome::Deny(reason) => return Err(reason),
            LoginOutcome::Continue(_) => panic!("the exchange has not ended"),
        };
        let user_id = identity.user.map(|user| user.user_id);
        Ok(Connection {
            names: names.clone(),
            session: PastLogin {
                revision: Some(self.store.applied().index),
                at: None,
                authenticator: decision.authenticator,
                subject: identity.subject.or(user_id).unwrap_or_default(),
            },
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
        let challenge = match self.decide(&mut message(client.first())).await.outcome {
            LoginOutcome::Continue(challenge) => challenge,
            LoginOutcome::Deny(reason) => return Err(reason),
            // A chain without an enabled authenticator.
            LoginOutcome::Allow(_) => return Ok(names.request()),
        };
        let mut answer = message(client.prove(&challenge.auth_data).unwrap().message.clone());
        answer.credentials.exchange = challenge.exchange;
        Ok(answer)
    }

    async fn decide(&self, request: &mut LoginRequest) -> Decision {
        let start = LoginStart {
            revision: self.store.applied().index,
            chain: self.decider().choose_chain(request).unwrap(),
            settings: self.store.settings(),
            deadline: Instant::now() + Duration::from_secs(60),
        };
        self.decider().log_in(request, &start).await
    }

    /// Asks whether a client may publish to a topic. `past` is what its broker has kept of the login.
    pub(super) fn ask(&self, names: &Names, past: &PastLogin, topic: &str) -> Permission {
        let mut request = LoginRequest {
            login: past.clone(),
            ..names.request()
        };
        let chain = self.decider().choose_chain(&mut request).unwrap();
        let rules = self.decider().rules(&request, &chain, false);
        rules.decide(&Access::new(Action::Publish, topic), request.credentials.names())
    }
}

fn credential_cache(store: &Store, clock: &Arc<TestClock>) -> Arc<CredentialCache> {
    let settings = hash::Settings::default();
    Arc::new(CredentialCache::new(&settings, Arc::new(store.clone()), clock.clone()))
}

fn empty_caches(store: &Store, clock: &Arc<TestClock>) -> LoginCaches {
    let guesses = Arc::new(GuessLimiter::new(Arc::new(store.clone()), clock.clone()));
    LoginCaches::new(credential_cache(store, clock), guesses, clock.clone())
}
