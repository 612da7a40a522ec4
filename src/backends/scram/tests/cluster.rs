//! Users and keys in memory, and nodes over them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use portcullis_hash::{Algorithm, Hasher, Settings};
use portcullis_model::auth::{
    AuthenticatorKey, Clock, ClusterKey, KeyRing, PasswordRecord, Provider, Rehasher, SealingKey, Secret, SharedKeys,
    TestClock, Timestamp, UserDirectory, UserKey, UserRecord,
};
use portcullis_model::fields::read;
use serde_json::{Value, json};

use crate::Context;
use crate::backend::BackendSettings as _;
use crate::scram::ScramDatabaseSettings;

/// Users of the authenticator `scram` in `global`, and the keys of the cluster.
pub(super) struct InMemoryCluster {
    pub(super) users: Mutex<HashMap<String, UserRecord>>,
    pub(super) keys: Mutex<Option<Arc<SharedKeys>>>,
    pub(super) clock: TestClock,
}

impl UserDirectory for InMemoryCluster {
    fn user(&self, chain: &str, authenticator: &str, user_id: &str) -> Option<Arc<UserRecord>> {
        assert_eq!((chain, authenticator), ("global", "scram"));
        self.users.lock().get(user_id).cloned().map(Arc::new)
    }
}

impl KeyRing for InMemoryCluster {
    fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
        self.keys.lock().clone()
    }
}

impl Rehasher for InMemoryCluster {
    fn offer(&self, _user: UserKey, _revision: u64, _password: &Secret) {}
}

impl Clock for InMemoryCluster {
    fn now(&self) -> Timestamp {
        self.clock.now()
    }

    fn instant(&self) -> portcullis_model::auth::Instant {
        self.clock.instant()
    }
}

pub(super) fn keys(newest: u8) -> Option<Arc<SharedKeys>> {
    let key = |id: u8| SealingKey {
        id: id.into(),
        key: ClusterKey::new([id; 32]),
        since: Timestamp(0),
    };
    Some(Arc::new(SharedKeys {
        sealing: (1..=newest).rev().take(3).map(key).collect(),
        decoy: ClusterKey::new([77; 32]),
        cache: ClusterKey::new([0; 32]),
    }))
}

pub(super) async fn cluster() -> Arc<InMemoryCluster> {
    let cluster = InMemoryCluster {
        users: Mutex::default(),
        keys: Mutex::new(keys(1)),
        clock: TestClock::at(1_000_000),
    };
    cluster.put("user", "pencil", "sha256").await;
    Arc::new(cluster)
}

impl InMemoryCluster {
    pub(super) async fn put(&self, name: &str, password: &str, algorithm: &str) {
        let hasher = hasher();
        let settings = read::<ScramDatabaseSettings>(&json!({ "algorithm": algorithm }))
            .ok()
            .unwrap();
        let made = settings.password_algorithm().unwrap();
        assert!(matches!(made, Algorithm::Scram(_)));
        let record = hasher.hash(&made, password.as_bytes()).await.unwrap();
        let user = UserRecord {
            password: PasswordRecord::new(record),
            is_superuser: true,
            disabled: false,
            expires_at: None,
            attributes: BTreeMap::from([("tenant".to_owned(), "a".to_owned())]),
            revision: 4,
            updated_at: Timestamp(0),
            acl: Vec::new(),
            client_id: String::new(),
            groups: Default::default(),
            last_login: Default::default(),
            valid_from: Default::default(),
            weaker_hash: 0,
            old_password: Default::default(),
        };
        self.users.lock().insert(name.to_owned(), user);
    }

    pub(super) fn change(&self, name: &str, change: impl FnOnce(&mut UserRecord)) {
        change(self.users.lock().get_mut(name).unwrap());
    }

    /// A node of the cluster: an instance of its own over the same cluster.
    pub(super) fn node(self: &Arc<Self>) -> Arc<dyn Provider> {
        self.node_with("scram", json!({}))
    }

    pub(super) fn node_with(self: &Arc<Self>, id: &str, settings: Value) -> Arc<dyn Provider> {
        self.node_of("global", id, settings)
    }

    pub(super) fn node_of(self: &Arc<Self>, chain: &str, id: &str, settings: Value) -> Arc<dyn Provider> {
        let settings = Box::new(read::<ScramDatabaseSettings>(&settings).ok().unwrap());
        let key = AuthenticatorKey {
            chain: chain.to_owned(),
            id: id.to_owned(),
        };
        settings.open(&key, &self.context()).unwrap()
    }

    pub(super) fn context(self: &Arc<Self>) -> Context {
        Context {
            users: self.clone(),
            hasher: hasher(),
            clock: self.clone(),
            keys: self.clone(),
            upgrades: self.clone(),
            cache_dir: std::path::PathBuf::new(),
            is_trial: false,
            secret_hosts: Arc::default(),
            secrets_dir: crate::SecretFolder::default(),
            credential_cache: Arc::new(crate::CredentialCache::new(
                &Settings::default(),
                self.clone(),
                Arc::new(TestClock::default()),
            )),
        }
    }
}

fn hasher() -> Hasher {
    Hasher::new(&Settings {
        threads: 1,
        queue: 8,
        queue_timeout_ms: 5000,
        ..Settings::default()
    })
}
