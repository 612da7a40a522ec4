//! A device with its users, which logs in and publishes.

use anyhow::Result;
use cluster_tests::calls::{BUILT_IN, SCRAM, authenticate, login, message};
use cluster_tests::scram::Exchange;
use portcullis::wire::pb::v1 as pb;
use serde_json::{Value, json};

use super::{CONNECTION, Change, Fleet};

pub(super) const OLD_PASSWORD: &str = "first-secret";
pub(super) const NEW_PASSWORD: &str = "second-secret";
/// A file that deletes the device has this user instead.
pub(super) const OTHER_USER: &str = "another";
/// The logins of the harness send this ID.
const CLIENT_ID: &str = "test";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Superuser,
    Certificate,
    WithScramTwin,
    WithCertificateTwin,
    OfTenant,
    OfTenantWithScramTwin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Credential {
    Password,
    Scram,
    Certificate,
}

impl Kind {
    /// The operator changes the user of the first.
    pub(super) fn credentials(self) -> &'static [Credential] {
        match self {
            Self::Plain | Self::Superuser | Self::OfTenant => &[Credential::Password],
            Self::Certificate => &[Credential::Certificate],
            Self::WithScramTwin | Self::OfTenantWithScramTwin => &[Credential::Password, Credential::Scram],
            Self::WithCertificateTwin => &[Credential::Password, Credential::Certificate],
        }
    }
}

impl Credential {
    pub(super) fn database(self) -> &'static str {
        match self {
            Self::Password => BUILT_IN,
            Self::Scram => SCRAM,
            Self::Certificate => "certificate",
        }
    }

    /// A warning about this credential has this word.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Password => "old credential still works",
            Self::Scram => "scram",
            Self::Certificate => "certificate",
        }
    }
}

pub(super) struct Device {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) namespace: &'static str,
    pub(super) database: &'static str,
    /// The operator asks each interface to change the twins too.
    pub(super) includes_twins: bool,
}

impl Device {
    pub(super) async fn create(fleet: &Fleet, kind: Kind, name: String) -> Result<Self> {
        let is_of_tenant = matches!(kind, Kind::OfTenant | Kind::OfTenantWithScramTwin);
        let device = Self {
            kind,
            name,
            includes_twins: false,
            namespace: if is_of_tenant { "acme" } else { "" },
            database: kind.credentials()[0].database(),
        };
        for credential in kind.credentials() {
            let mut request = json!({"user": device.key()});
            request["user"]["authenticator"] = credential.database().into();
            request["user"]["groups"] = json!(["meters"]);
            request["user"]["isSuperuser"] = json!(kind == Kind::Superuser);
            if *credential != Credential::Certificate {
                request["password"] = json!({"password": OLD_PASSWORD});
            }
            fleet
                .client
                .users()
                .create(message::<pb::CreateUserRequest>(request)?)
                .await?;
        }
        Ok(device)
    }

    /// Whether this cause of access can outlast a change with twins.
    pub(super) fn may_remain(&self, cause: &str, change: Change) -> bool {
        match change {
            Change::QuarantineLast => true,
            Change::EndOverlap => cause == CONNECTION || self.kind == Kind::OfTenantWithScramTwin,
            // The certificates of this fleet need no user.
            Change::Delete => cause == Credential::Certificate.word(),
            _ => false,
        }
    }

    /// The fields that name its first user in a request.
    pub(super) fn key(&self) -> Value {
        json!({"authenticator": self.database, "namespace": self.namespace, "userId": self.name})
    }

    /// The twin of a tenant's user is forgotten here, and so has the old password as its only one.
    pub(super) async fn rotate(&self, fleet: &Fleet) -> Result<()> {
        let mut request = self.key();
        request["password"] = json!({"password": NEW_PASSWORD});
        request["overlap"] = json!("3600s");
        if self.kind == Kind::WithScramTwin {
            request["alsoIn"] = json!([SCRAM]);
        }
        fleet
            .client
            .users()
            .rotate(message::<pb::RotateUserRequest>(request)?)
            .await?;
        Ok(())
    }

    pub(super) async fn remove(&self, fleet: &Fleet) -> Result<()> {
        for credential in self.kind.credentials() {
            let request = json!({"authenticator": credential.database(), "namespace": self.namespace, "userIds": [self.name, OTHER_USER]});
            fleet
                .client
                .users()
                .batch_delete(message::<pb::BatchDeleteUsersRequest>(request)?)
                .await?;
        }
        Ok(())
    }

    fn login_name(&self) -> String {
        match self.namespace {
            "" => self.name.clone(),
            namespace => format!("{namespace}:{}", self.name),
        }
    }

    /// Returns the ticket if the old credential works.
    pub(super) async fn log_in(&self, fleet: &Fleet, credential: Credential) -> Result<Option<String>> {
        let client = &fleet.client;
        let name = self.login_name();
        let response = match credential {
            Credential::Password => login(client, &name, OLD_PASSWORD).await?,
            Credential::Scram => {
                Exchange::begin(client, "SCRAM-SHA-256", &name, OLD_PASSWORD)
                    .await?
                    .finish(client)
                    .await?
            }
            Credential::Certificate => {
                let request = pb::AuthenticateRequest {
                    cert_pem: fleet.authority.client(&name)?.certificate.into(),
                    username: name,
                    client_id: CLIENT_ID.to_owned(),
                    ..Default::default()
                };
                authenticate(client, request).await?
            }
        };
        Ok((response.decision() == pb::Decision::Allow).then_some(response.ticket))
    }

    pub(super) async fn may_publish(&self, fleet: &Fleet, credential: Credential, ticket: &str) -> Result<bool> {
        let username = if credential == Credential::Scram {
            String::new()
        } else {
            self.login_name()
        };
        let request = json!({"username": username, "clientId": CLIENT_ID, "ticket": ticket, "accesses": [{"action": "PUBLISH", "topic": "acme/1"}]});
        let response = fleet
            .client
            .login()
            .authorize(message::<pb::AuthorizeRequest>(request)?)
            .await?;
        Ok(response.get_ref().permissions[0].decision() == pb::Decision::Allow)
    }
}
