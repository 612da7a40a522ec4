//! A node whose users have different passwords, and devices with addresses, for the tests of the limits on guesses.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::routing::post;
use parking_lot::Mutex;
use portcullis_hash::{ScramClient, ScramHash, hash_generated};
use portcullis_model::auth::{
    AuthenticatorKey, Credentials, LoginOutcome, LoginTrace, NewUser, PasswordRecord, Reason, RequestedNamespace,
    Secret, UserOwner,
};
use portcullis_store::{NEWEST_VERSION, OnConflict, command};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::credentials::{Mechanism, PASSWORD};
use super::node::TestNode;
use crate::login::LoginRequest;

/// An authenticator of the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Database {
    ByName,
    ByClientId,
    /// All its users have [`PASSWORD`].
    Scram,
    Certificates,
    /// An HTTP server that answers a wrong password with `deny`.
    DenyingBackend,
    /// An HTTP server that answers a wrong password as it answers an unknown user.
    IgnoringBackend,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Account {
    pub(super) database: Database,
    pub(super) namespace: &'static str,
    pub(super) name: String,
}

/// What a client sends.
#[derive(Clone, Debug, Default)]
pub(super) struct Device {
    pub(super) namespace: String,
    pub(super) username: String,
    pub(super) client_id: String,
    pub(super) address: String,
    pub(super) password: String,
    pub(super) uses_scram: bool,
    pub(super) certificate: Vec<u8>,
}

#[derive(Default)]
struct BackendState {
    passwords: BTreeMap<String, String>,
    requests: usize,
}

pub(super) struct Fleet {
    pub(super) node: TestNode,
    backend: Arc<Mutex<BackendState>>,
}

impl Database {
    pub(super) const fn is_backend(self) -> bool {
        matches!(self, Self::DenyingBackend | Self::IgnoringBackend)
    }

    fn key(self) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: "global".to_owned(),
            id: format!("{self:?}"),
        }
    }

    pub(super) fn account(self, namespace: &'static str, name: &str) -> Account {
        Account {
            database: self,
            namespace,
            name: name.to_owned(),
        }
    }
}

impl Account {
    /// A device with [`PASSWORD`]. Each number gives it a network of its own, and a client ID unless that is the account's name.
    pub(super) fn device(&self, number: usize) -> Device {
        let mut device = Device {
            namespace: self.namespace.to_owned(),
            username: self.name.clone(),
            client_id: format!("client-{number}"),
            address: format!("10.{}.{}.1", number / 256, number % 256),
            password: PASSWORD.to_owned(),
            uses_scram: self.database == Database::Scram,
            certificate: Vec::new(),
        };
        if self.database == Database::ByClientId {
            "device".clone_into(&mut device.username);
            device.client_id.clone_from(&self.name);
        }
        device
    }

    fn owner(&self) -> UserOwner {
        UserOwner::new(&self.database.key(), self.namespace)
    }
}

impl Device {
    pub(super) fn with_password(&self, password: impl ToString) -> Self {
        Self {
            password: password.to_string(),
            ..self.clone()
        }
    }

    fn credentials(&self) -> Credentials {
        Credentials {
            username: self.username.clone(),
            client_id: self.client_id.clone(),
            peer_host: self.address.clone(),
            cert_pem: self.certificate.clone(),
            password: (!self.uses_scram).then(|| Secret::new(self.password.as_str())),
            namespace: RequestedNamespace {
                name: self.namespace.clone(),
                is_from_key: false,
            },
            ..Credentials::default()
        }
    }
}

impl Fleet {
    pub(super) async fn new(chain: &[Database]) -> Self {
        let fleet = Self {
            node: TestNode::new(NEWEST_VERSION),
            backend: Arc::default(),
        };
        for database in chain {
            fleet.add_authenticator(*database).await;
        }
        // The first login waits until the authenticators are open.
        let nameless = Device::default();
        assert!(fleet.connect(&nameless).await.is_err());
        fleet
    }

    async fn add_authenticator(&self, database: Database) {
        let mechanism = match database {
            Database::Scram => Mechanism::Scram,
            Database::Certificates => Mechanism::Certificate,
            _ => Mechanism::Password,
        };
        let mut record = mechanism.authenticator(database.key());
        let mut settings: Value = serde_json::from_str(&record.settings).unwrap();
        if database == Database::ByClientId {
            settings["user_id_type"] = json!("clientid");
        }
        if database.is_backend() {
            "http".clone_into(&mut record.backend);
            settings = json!({
                "method": "post",
                "url": self.start_backend(database).await,
                "body": {"username": "${username}", "password": "${password}"},
                "request_timeout": "30s",
            });
        }
        record.settings = portcullis_backends::check(&record.mechanism, &record.backend, &settings)
            .unwrap()
            .to_string();
        self.node.write(command::CreateAuthenticator(Box::new(record)));
    }

    /// Returns the URL. The server ends with the runtime of the test.
    async fn start_backend(&self, database: Database) -> String {
        let state = Arc::clone(&self.backend);
        let answer = move |body: String| async move {
            let sent: Value = serde_json::from_str(&body).unwrap();
            let mut state = state.lock();
            state.requests += 1;
            let result = match state.passwords.get(sent["username"].as_str().unwrap()) {
                Some(password) if sent["password"] == *password => "allow",
                Some(_) if database == Database::DenyingBackend => "deny",
                _ => "ignore",
            };
            (
                [("content-type", "application/json")],
                json!({"result": result}).to_string(),
            )
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(answer))).into_future());
        url
    }

    pub(super) fn backend_requests(&self) -> usize {
        self.backend.lock().requests
    }

    /// Creates or replaces the user with [`PASSWORD`].
    pub(super) async fn create(&self, account: &Account) {
        self.store(account, |_| {}).await;
    }

    /// Like [`Self::create`], and lets the caller change a built-in user first.
    pub(super) async fn store(&self, account: &Account, change: impl FnOnce(&mut NewUser)) {
        if account.database.is_backend() {
            self.backend
                .lock()
                .passwords
                .insert(account.name.clone(), PASSWORD.to_owned());
            return;
        }
        let mut user = NewUser::new(match account.database {
            Database::Scram => Mechanism::Scram.password_record().await,
            _ => PasswordRecord::new(hash_generated(PASSWORD.as_bytes())),
        });
        change(&mut user);
        self.node.write(command::ImportUsers {
            owner: account.owner(),
            rows: vec![(account.name.clone(), user)],
            on_conflict: OnConflict::Replace,
            namespaces: Vec::new(),
            stated_fields: Vec::new(),
        });
    }

    pub(super) fn delete(&self, account: &Account) {
        if account.database.is_backend() {
            self.backend.lock().passwords.remove(&account.name);
            return;
        }
        self.node.try_write(command::DeleteUser {
            key: account.owner().user(&account.name),
            can_restore: false,
        });
    }

    pub(super) async fn connect(&self, device: &Device) -> Result<(), Reason> {
        let credentials = if device.uses_scram {
            self.scram_answer(device).await
        } else {
            device.credentials()
        };
        match self.decide(credentials).await {
            LoginOutcome::Allow(_) => Ok(()),
            LoginOutcome::Deny(reason) => Err(reason),
            LoginOutcome::Continue(_) => panic!("the exchange has not ended"),
        }
    }

    /// Sends a wrong password, and returns whether the right one would have got in instead.
    pub(super) async fn guess(&self, attacker: &Device) -> bool {
        let wrong = attacker.with_password(uuid::Uuid::new_v4());
        if attacker.uses_scram {
            return self.connect(&wrong).await == Err(Reason::ScramBadProof);
        }
        // An explanation does not make the attacker known.
        let right = Credentials {
            trace: LoginTrace::recording(self.node.clock.clone()),
            ..attacker.with_password(PASSWORD).credentials()
        };
        let is_checked = matches!(self.decide(right).await, LoginOutcome::Allow(_));
        assert!(self.connect(&wrong).await.is_err());
        is_checked
    }

    async fn decide(&self, credentials: Credentials) -> LoginOutcome {
        let mut request = LoginRequest {
            credentials,
            ..LoginRequest::default()
        };
        self.node.decide(&mut request).await.decision.outcome
    }

    /// Sends the first message of an exchange, and returns the second.
    async fn scram_answer(&self, device: &Device) -> Credentials {
        const METHOD: &str = "SCRAM-SHA-256";
        let hash = ScramHash::from_mechanism(METHOD).unwrap();
        let client = ScramClient::new(hash, &device.username, device.password.clone().into()).unwrap();
        let message = |data: String| Credentials {
            auth_method: METHOD.to_owned(),
            auth_data: data.into_bytes(),
            ..device.credentials()
        };
        let LoginOutcome::Continue(challenge) = self.decide(message(client.first())).await else {
            panic!("the node has sent no challenge");
        };
        let answer = if device.password == PASSWORD {
            client.prove(&challenge.auth_data).unwrap().message.clone()
        } else {
            // Any bytes are a wrong proof, and they cost no hash.
            let server_first = String::from_utf8(challenge.auth_data).unwrap();
            let (nonce, _) = server_first.split_once(',').unwrap();
            format!("c=biws,{nonce},p={}=", "A".repeat(43))
        };
        Credentials {
            exchange: challenge.exchange,
            ..message(answer)
        }
    }
}
