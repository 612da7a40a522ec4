//! Each type of authenticator: how its chain is made, and how it gets an account.

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::calls::{create_authenticator, message};
use cluster_tests::conformance::{Server, User, merge};
use cluster_tests::servers::openldap::{READER, READER_PASSWORD};
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::wait_for;
use jiff::Timestamp;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

use super::backends::Backends;
use super::ways::{Device, TestedNode, Way};

/// The password of the example in RFC 7677, whose keys the SCRAM service returns.
pub(super) const PASSWORD: &str = "pencil";
/// The hash of [`PASSWORD`] in a form that go-auth checks by default.
const GO_AUTH_HASH: &str = "PBKDF2$sha512$1000$AAECAwQFBgcICQoLDA0ODw==$2wnHz18g8IivGThT6RpzUXykktqlwkLnAhnVMjV4Gyg=";
const SCRAM_KEYS: [(&str, &str); 3] = [
    ("salt", "W22ZaJ0SNY7soEsUEjb6gQ=="),
    ("stored_key", "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY="),
    ("server_key", "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="),
];
/// HTTP's basic authentication cannot have a colon in a name.
pub(super) const SEPARATOR: char = '@';
pub(super) const ADDRESS: &str = "192.0.2.1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoginKind {
    BuiltIn,
    PostgreSql,
    MySql,
    MySqlIgnoringCase,
    MovedMySql,
    Mongo,
    Redis,
    Ldap,
    Http,
    Token,
    /// `verify_claims` ties the token to the user name, so it brings no name of its own.
    TiedToken,
    TokenAsName,
    Scram,
    ScramHttp,
    Certificate,
    CertificateAlone,
    ClientInfo,
    Anonymous,
}

/// What an authenticator knows of a client.
#[derive(Clone, Default)]
pub(super) struct Account {
    pub(super) name: String,
    pub(super) namespace: &'static str,
    pub(super) groups: Vec<&'static str>,
    pub(super) end: Option<Timestamp>,
    pub(super) client_id_override: Option<String>,
}

impl LoginKind {
    pub(super) fn all() -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for kind in portcullis_backends::kinds()
            .iter()
            .filter(|kind| !kind.is_rule_source())
        {
            all.extend_from_slice(match (kind.mechanism, kind.backend) {
                ("password_based", "built_in_database") => &[Self::BuiltIn],
                ("password_based", "postgresql") => &[Self::PostgreSql],
                ("password_based", "mysql") => &[Self::MySql, Self::MySqlIgnoringCase, Self::MovedMySql],
                ("password_based", "mongodb") => &[Self::Mongo],
                ("password_based", "redis") => &[Self::Redis],
                ("password_based", "ldap") => &[Self::Ldap],
                ("password_based", "http") => &[Self::Http],
                ("jwt", _) => &[Self::Token, Self::TiedToken, Self::TokenAsName],
                ("scram", "built_in_database") => &[Self::Scram],
                ("scram", "http") => &[Self::ScramHttp],
                ("certificate", _) => &[Self::Certificate, Self::CertificateAlone],
                ("cinfo", _) => &[Self::ClientInfo],
                ("anonymous", _) => &[Self::Anonymous],
                _ => bail!("the table of guards has no cells for {}", kind.title),
            });
        }
        Ok(all)
    }

    pub(super) fn chain(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) const fn has_users(self) -> bool {
        matches!(self, Self::BuiltIn | Self::Scram | Self::Certificate)
    }

    pub(super) const fn is_token(self) -> bool {
        matches!(self, Self::Token | Self::TiedToken | Self::TokenAsName)
    }

    pub(super) const fn is_certificate(self) -> bool {
        matches!(self, Self::Certificate | Self::CertificateAlone)
    }

    pub(super) const fn needs_no_exchange_or_backend(self) -> bool {
        self.is_token() || self.is_certificate() || matches!(self, Self::BuiltIn | Self::ClientInfo | Self::Anonymous)
    }

    pub(super) const fn has_password(self) -> bool {
        !self.is_token() && !self.is_certificate() && !matches!(self, Self::ClientInfo | Self::Anonymous)
    }

    /// Whether an account can have a namespace, groups and an expiry.
    pub(super) const fn has_fields(self) -> bool {
        !matches!(
            self,
            Self::MovedMySql | Self::Ldap | Self::CertificateAlone | Self::ClientInfo | Self::Anonymous
        )
    }

    /// Why no client of this type comes on this way.
    pub(super) const fn excuse(self, way: Way) -> Option<&'static str> {
        if matches!(self, Self::Scram | Self::ScramHttp) && !way.speaks_scram() {
            return Some("The program has no SCRAM.");
        }
        if self.is_certificate() && !way.sends_certificate() {
            return Some("The program sends no certificate.");
        }
        if matches!(self, Self::Anonymous) && !way.asks_about_topics() {
            return Some("The program checks no rules, so it gets no anonymous clients.");
        }
        None
    }

    /// Creates the chain, and returns the id of its authenticator.
    pub(super) async fn create(self, node: &TestedNode, backends: &Backends) -> Result<String> {
        let chain = self.chain();
        let id = if self == Self::MovedMySql {
            backends.move_in(node, &chain, "").await?;
            let request: v1::ListAuthenticatorsRequest = message(json!({"chain": chain}))?;
            let listed = node.admin.authenticators().list(request).await?.into_inner();
            listed.authenticators.first().context("nothing has moved")?.id.clone()
        } else {
            let mut authenticator = self.authenticator(backends);
            authenticator["chain"] = json!(chain);
            create_authenticator(&node.admin, authenticator).await?.id
        };
        if !self.has_users() {
            // Only a database has the setting with which names select their namespace.
            let mut database = Self::BuiltIn.authenticator(backends);
            merge(&mut database, json!({"chain": chain, "enabled": false}));
            create_authenticator(&node.admin, database).await?;
        }
        wait_until_connected(node, &chain, &id).await?;
        Ok(id)
    }

    pub(super) fn authenticator(self, backends: &Backends) -> Value {
        let of_type = |mechanism: &str, backend: &str, settings: Value| json!({"mechanism": mechanism, "backend": backend, "settings": settings});
        let with_password = |backend: &str, settings: Value| of_type("password_based", backend, settings);
        let url = backends.service.url();
        let separator = SEPARATOR.to_string();
        match self {
            Self::BuiltIn => {
                let hash = json!({"name": "sha256", "salt_position": "prefix"});
                let settings = json!({"password_hash_algorithm": hash, "namespace_separator": separator});
                with_password("built_in_database", settings)
            }
            Self::PostgreSql => with_password("postgresql", backends.postgresql.settings()),
            Self::MySql | Self::MySqlIgnoringCase | Self::MovedMySql => {
                let mut settings = backends.mariadb.settings();
                if self == Self::MySqlIgnoringCase {
                    settings["name_matching"] = json!("ignore_case");
                }
                with_password("mysql", settings)
            }
            Self::Mongo => with_password("mongodb", backends.mongo.settings()),
            Self::Redis => with_password("redis", backends.redis.settings()),
            Self::Ldap => {
                let settings = json!({
                    "server": backends.directory.address().to_string(), "username": READER, "password": READER_PASSWORD,
                    "base_dn": "dc=test", "filter": "(uid=${username})", "method": {"type": "bind"},
                    "groups_base_dn": "ou=groups,dc=test",
                });
                with_password("ldap", settings)
            }
            Self::Http => {
                let body = json!({"key": "${username}", "password": "${password}"});
                with_password("http", json!({"method": "post", "url": url, "body": body}))
            }
            Self::Token => with_tokens(json!({"username_claim": "sub"})),
            Self::TiedToken => with_tokens(json!({"verify_claims": {"sub": "${username}"}})),
            Self::TokenAsName => with_tokens(json!({"from": "username", "username_claim": "sub"})),
            Self::Scram => of_type(
                "scram",
                "built_in_database",
                json!({"algorithm": "sha256", "namespace_separator": separator}),
            ),
            Self::ScramHttp => of_type(
                "scram",
                "http",
                json!({"method": "post", "url": url, "body": {"key": "${username}"}, "algorithm": "sha256"}),
            ),
            Self::Certificate | Self::CertificateAlone => {
                let settings = json!({
                    "cacertfile": backends.authority.certificate,
                    "require_user": self == Self::Certificate,
                    "namespace_separator": separator,
                });
                of_type("certificate", "", settings)
            }
            Self::ClientInfo => {
                let checks = json!([{"is_match": "str_neq(username, '')", "result": "allow"}]);
                of_type("cinfo", "", json!({"checks": checks}))
            }
            Self::Anonymous => of_type("anonymous", "", json!({"use_chain_rules": true})),
        }
    }

    /// Stores the account, and returns a device of it. A tenant's device has the namespace before its name.
    pub(super) async fn add(
        self,
        node: &TestedNode,
        backends: &Backends,
        id: &str,
        account: &Account,
    ) -> Result<Device> {
        let name = account.whole_name();
        let mut device = Device {
            username: name.clone(),
            password: if self.has_password() { PASSWORD } else { "" }.to_owned(),
            uses_scram: matches!(self, Self::Scram | Self::ScramHttp),
            client_id: format!("{}:{}-", account.namespace, account.name),
            address: ADDRESS.to_owned(),
            ..Device::default()
        };
        match self {
            Self::BuiltIn | Self::Scram | Self::Certificate => self.create_user(node, id, account).await?,
            Self::PostgreSql => backends.postgresql.put(&account.row()).await?,
            Self::MySql | Self::MySqlIgnoringCase => backends.mariadb.put(&account.row()).await?,
            Self::MovedMySql => {
                let mut row = account.row();
                row.password_hash = Some(GO_AUTH_HASH.to_owned());
                backends.mariadb.put(&row).await?;
            }
            Self::Mongo => backends.mongo.put(&account.row()).await?,
            Self::Redis => backends.redis.put(&account.row()).await?,
            Self::Http | Self::ScramHttp => {
                let answer = account.answer_of_service()?;
                backends.answers.lock().unwrap().insert(name.clone(), answer);
            }
            Self::Token | Self::TiedToken => device.password = account.token(),
            Self::TokenAsName => {
                device.username = account.token();
                "unused".clone_into(&mut device.password);
            }
            Self::ClientInfo => "unused".clone_into(&mut device.password),
            Self::Anonymous => device.username.clear(),
            // The directory has its entries from the start.
            Self::Ldap | Self::CertificateAlone => {}
        }
        if self.is_certificate() {
            device.certificate = backends.authority.client(&name)?.certificate;
        }
        Ok(device)
    }

    async fn create_user(self, node: &TestedNode, id: &str, account: &Account) -> Result<()> {
        let mut request = json!({"user": {
            "chain": self.chain(), "authenticator": id, "userId": account.name, "namespace": account.namespace,
            "groups": account.groups, "expiresAt": account.end.map(|end| end.to_string()),
        }});
        if self.has_password() {
            request["password"] = json!({"password": PASSWORD});
        }
        let request: v1::CreateUserRequest = message(request)?;
        node.admin.users().create(request).await?;
        Ok(())
    }
}

impl Account {
    pub(super) fn whole_name(&self) -> String {
        if self.namespace.is_empty() {
            return self.name.clone();
        }
        format!("{}{SEPARATOR}{}", self.namespace, self.name)
    }

    fn attributes(&self) -> Value {
        let mut attributes = json!({"groups": self.groups});
        if !self.namespace.is_empty() {
            attributes["tns"] = json!(self.namespace);
        }
        attributes
    }

    fn row(&self) -> User {
        User {
            client_attrs: Some(self.attributes()),
            expire_at: self.end.map(Timestamp::as_second),
            clientid_override: self.client_id_override.clone(),
            ..User::new(self.whole_name(), portcullis_hash::hash_generated(PASSWORD.as_bytes()))
        }
    }

    fn answer_of_service(&self) -> Result<Value> {
        let mut answer = json!({
            "result": "allow", "client_attrs": self.attributes(), "expire_at": self.end.map(Timestamp::as_second),
            "clientid_override": self.client_id_override,
        });
        for (name, key) in SCRAM_KEYS {
            answer[name] = json!(hex::encode(STANDARD.decode(key)?));
        }
        Ok(answer)
    }

    fn token(&self) -> String {
        let mut claims = json!({"sub": self.whole_name(), "roles": self.groups});
        if !self.namespace.is_empty() {
            claims["client_attrs"] = json!({"tns": self.namespace});
        }
        if let Some(end) = self.end {
            claims["exp"] = json!(end.as_second());
        }
        if let Some(id) = &self.client_id_override {
            claims["clientid_override"] = json!(id);
        }
        hs256_token(&claims)
    }
}

pub(super) async fn wait_until_connected(node: &TestedNode, chain: &str, id: &str) -> Result<()> {
    let request: v1::GetAuthenticatorStatusRequest = message(json!({"chain": chain, "id": id}))?;
    wait_for(&format!("`{id}` in `{chain}` to connect"), async || {
        let status = node.admin.authenticators().get_status(request.clone()).await?;
        Ok((status.into_inner().status() == v1::authenticator_status::Status::Connected).then_some(()))
    })
    .await
}

fn with_tokens(settings: Value) -> Value {
    let mut authenticator = hs256_authenticator();
    merge(&mut authenticator["settings"], settings);
    authenticator["settings"]["groups_claim"] = json!("roles");
    authenticator
}
