//! Who a client is. Its login establishes that, and everything later uses the answer.
//!
//! Tickets and remembered logins contain these types in format 1, so their fields and variants keep their order.

use std::collections::BTreeMap;

use portcullis_model::auth::{
    AclRule, Chain, ClientIdentity, ConnectionValue, ConnectionValues, Credentials, Link, LiveChains, Moment, NameKind,
    NameProof, Timestamp, UserKind, UserName, UserRecord, UserSource,
};
use portcullis_store::Store;
use serde::{Deserialize, Serialize};

use super::facts::{KeptLogin, LoginFacts};
use super::proof::LoginProof;
use super::question::PastLogin;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    /// The chain that has allowed the client. Its rules apply, also after the listener has got another chain.
    pub chain: String,
    /// The id of the authenticator that has allowed the client; empty if none has.
    pub authenticator: String,
    pub namespace: String,
    pub(super) login: LoginTime,
    /// The name that the client's token, certificate or SCRAM exchange has proved; empty if there is none.
    pub subject: String,
    /// The user name for rules, if that is not the one that the client has sent.
    pub(crate) rule_name: Option<String>,
    pub source: Source,
    /// Tickets and remembered logins have this behind their other bytes.
    #[serde(skip)]
    pub(super) kept: KeptLogin,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// Each question reads the user's rules, groups, attributes and status again.
    User {
        user_id: String,
        id_type: NameKind,
        /// If this is set, the user also has the name `NAMESPACE` `separator` `USER`.
        separator: Option<char>,
    },
    /// A token, a backend, or a certificate without a user.
    Backend(BackendRights),
    /// The client has only the rules of the names that it sends, and those of the chain.
    NoLogin,
}

/// What a token or a backend has given a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendRights {
    pub(crate) is_superuser: bool,
    pub(crate) acl: Vec<AclRule>,
    /// The attributes include the client's groups.
    pub(crate) attributes: BTreeMap<String, String>,
    pub(crate) expires_at: Option<Timestamp>,
    pub(crate) proof: LoginProof,
}

/// When a client has logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum LoginTime {
    /// The deciding node had applied this revision.
    Revision(u64),
    /// The time by the clock of the broker.
    Time(Timestamp),
    Unknown,
}

/// All that a decision reads besides the [`Client`].
#[derive(Clone, Copy)]
pub(crate) struct StoreView<'a> {
    pub(crate) store: &'a Store,
    /// A client has the rule sources and the separators of the chain that has allowed it.
    pub(crate) chains: &'a LiveChains,
    /// The names and the address that the broker has sent.
    pub(crate) sent: &'a Credentials,
    pub(crate) now: Timestamp,
}

/// A login that a chain has allowed.
#[derive(Clone, Copy)]
pub(crate) struct AllowedLogin<'a> {
    pub(crate) chain: &'a str,
    /// Empty if the chain has no enabled authenticator.
    pub(crate) authenticator: &'a str,
    /// Set if that authenticator has built-in users.
    pub(crate) users: Option<UserSource>,
    pub(crate) name_proof: NameProof,
    pub(crate) identity: &'a ClientIdentity,
    /// The revision that the node had applied before it asked the chain.
    pub(crate) revision: u64,
    /// A rule source of the chain reads the whole certificate, which is too long to keep otherwise.
    pub(crate) keeps_certificate: bool,
}

impl<'a> AllowedLogin<'a> {
    pub(crate) fn new(chain: &'a Chain, authenticator: &'a str, identity: &'a ClientIdentity, revision: u64) -> Self {
        let link = chain.link(authenticator);
        Self {
            chain: &chain.name,
            authenticator,
            users: link.and_then(|link| link.users),
            name_proof: link.map_or(NameProof::Subject, Link::name_proof),
            identity,
            revision,
            keeps_certificate: chain
                .sources
                .iter()
                .any(|source| source.reads.contains(&ConnectionValue::Certificate)),
        }
    }
}

impl AllowedLogin<'_> {
    fn facts(self, sent: &Credentials) -> KeptLogin {
        let mut facts = LoginFacts {
            connection: ConnectionValues::of_login(sent),
            ends_at: self.identity.login_end(),
            starts_at: self.identity.credential_start,
            denying_groups: self.identity.denying_groups.clone(),
            ..LoginFacts::default()
        };
        if !self.keeps_certificate {
            facts.connection.cert_pem.take_if(|certificate| !certificate.is_empty());
        }
        let replacement = &self.identity.client_id_override;
        if !replacement.is_empty() && *replacement != sent.client_id {
            facts.client_ids = vec![sent.client_id.clone(), replacement.clone()];
        }
        for (kind, name) in &self.identity.stored_spellings {
            match kind {
                NameKind::Username => facts.stored_usernames.push(name.clone()),
                NameKind::ClientId => facts.client_ids.push(name.clone()),
            }
        }
        KeptLogin::Whole(Box::new(facts))
    }
}

impl LoginTime {
    pub(super) fn is_before(self, moment: Moment) -> bool {
        match self {
            Self::Revision(revision) => revision < moment.revision,
            Self::Time(at) => at < moment.at,
            Self::Unknown => false,
        }
    }
}

impl Client {
    pub(crate) fn of_login(login: AllowedLogin<'_>, sent: &Credentials) -> Self {
        let identity = login.identity;
        let subject = identity.subject.clone().unwrap_or_default();
        if let Some(user) = &identity.user {
            let name = UserName {
                namespace: &user.namespace,
                user_id: &user.user_id,
            };
            return Self {
                // The user can be newer than the revision, because the node has applied changes during the login.
                login: LoginTime::Revision(login.revision.max(user.revision)),
                subject,
                kept: login.facts(sent),
                ..Self::of_user(login.chain, login.authenticator, login.users.unwrap_or_default(), name)
            };
        }
        let mut client = Self::without_login(login.chain, identity.namespace(&sent.namespace));
        client.login = LoginTime::Revision(login.revision);
        client.kept = login.facts(sent);
        if !login.authenticator.is_empty() {
            login.authenticator.clone_into(&mut client.authenticator);
            client.rule_name = identity.rule_name().map(str::to_owned);
            client.subject = subject;
            client.source = Source::Backend(BackendRights {
                is_superuser: identity.is_superuser,
                acl: identity.acl.clone(),
                attributes: identity.client_attrs.clone(),
                expires_at: identity.rules_end(),
                proof: LoginProof {
                    name: login.name_proof,
                    lacks_subject: identity.subject.as_deref() == Some(""),
                },
            });
        }
        client
    }

    /// A client of a built-in user, without the time of its login.
    pub(super) fn of_user(chain: &str, authenticator: &str, users: UserSource, name: UserName<'_>) -> Self {
        // The sent name can have the namespace in front, and the client of a certificate need not send one.
        let is_in_namespace = !name.namespace.is_empty() && users.id_type == NameKind::Username;
        let is_named_by_id = is_in_namespace || users.kind == UserKind::Certificate;
        Self {
            authenticator: authenticator.to_owned(),
            rule_name: is_named_by_id.then(|| name.user_id.to_owned()),
            source: Source::User {
                user_id: name.user_id.to_owned(),
                id_type: users.id_type,
                separator: if name.namespace.is_empty() {
                    None
                } else {
                    users.separator
                },
            },
            ..Self::without_login(chain, name.namespace)
        }
    }

    pub(super) fn without_login(chain: &str, namespace: &str) -> Self {
        Self {
            chain: chain.to_owned(),
            authenticator: String::new(),
            namespace: namespace.to_owned(),
            login: LoginTime::Unknown,
            subject: String::new(),
            rule_name: None,
            source: Source::NoLogin,
            kept: KeptLogin::Nothing,
        }
    }

    /// The address in the question, or else that of the login.
    pub(super) fn address<'a>(&'a self, sent: &'a Credentials) -> &'a str {
        let at_login = self
            .kept
            .facts()
            .and_then(|facts| facts.connection.peer_host.as_deref());
        match at_login {
            Some(address) if sent.peer_host.is_empty() => address,
            _ => &sent.peer_host,
        }
    }

    /// Notes what the broker will send with each question, besides the names.
    pub(crate) fn note_marks(&mut self, marks: &PastLogin, sent: &Credentials) {
        let is_tagged = marks.is_tagged.is_some() && self.has_alias(sent);
        if let KeptLogin::Whole(facts) = &mut self.kept {
            facts.session_scope.clone_from(&marks.session_scope);
            facts.is_tagged = is_tagged;
        }
    }

    pub(super) fn connection(&self) -> Option<&ConnectionValues> {
        Some(&self.kept.facts()?.connection)
    }

    pub(super) fn session_scope(&self) -> Option<&str> {
        self.kept.facts()?.session_scope.as_deref()
    }

    /// Whether a connection in this mountpoint or virtual host can be the client's. An unknown one can be any.
    pub(super) fn is_in_scope(&self, scope: Option<&str>) -> bool {
        self.session_scope().zip(scope).is_none_or(|(own, asked)| own == asked)
    }

    pub(crate) fn is_tagged(&self) -> bool {
        self.kept.facts().is_some_and(|facts| facts.is_tagged)
    }

    /// When the client must log in again.
    pub(super) fn ends_at(&self) -> Option<Timestamp> {
        self.kept.facts()?.ends_at
    }

    /// Whether a token or a backend has given the client something that the rules depend on.
    pub(super) fn has_own_rights(&self) -> bool {
        let Source::Backend(rights) = &self.source else {
            return false;
        };
        !rights.acl.is_empty() || !rights.attributes.is_empty() || self.rule_name.is_some()
    }

    /// Whether the client has logged in without any credential.
    pub(super) fn is_anonymous(&self) -> bool {
        matches!(&self.source, Source::Backend(rights) if rights.proof.name == NameProof::Anonymous)
    }

    /// The user name that the login has proved; empty if it has proved none.
    pub(super) fn proven_name<'a>(&'a self, sent: &'a Credentials) -> &'a str {
        if let Some(name) = &self.rule_name {
            return name;
        }
        match &self.source {
            Source::User {
                user_id,
                id_type: NameKind::Username,
                ..
            } => user_id,
            Source::User { .. } => "",
            Source::Backend(rights) if rights.proof.name == NameProof::SentName => &sent.username,
            Source::Backend(_) | Source::NoLogin => &self.subject,
        }
    }

    /// The client's built-in user as it is stored now. `None` for other clients, and if the user was deleted.
    pub(super) fn user(&self, store: &Store) -> Option<UserRecord> {
        let Source::User { user_id, .. } = &self.source else {
            return None;
        };
        let name = UserName {
            namespace: &self.namespace,
            user_id,
        };
        store.connected_user(&self.chain, &name.owner(&self.authenticator), user_id)
    }
}

impl BackendRights {
    pub(super) fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }
}
