//! Admits clients by their TLS certificates. The broker has checked that the client has the private key.
//!
//! # Decisions
//!
//! - **OpenSSL checks the paths of client certificates**, and nothing else: TLS is rustls. The verifier of rustls is
//!   made for the web, and refuses much that fleets have, such as version 1 and most forms of RSA-PSS. We link the
//!   library of the system, which costs no build time and gets its security updates.

mod authorities;
mod constraints;
mod encoding;
mod list;
mod list_scope;
mod names;
mod path;
mod policies;
mod revocation;
mod settings;
#[cfg(test)]
mod tests;
mod trust;
mod x509;

use std::future::ready;
use std::sync::Arc;

use portcullis_hash::{Algorithm, pinned_certificate};
use portcullis_model::auth::{
    AuthenticatorKey, BoxFuture, ClientIdentity, Credentials, Feature, Health, LastLogin, NAMESPACE_ATTRIBUTE,
    Provider, ProviderError, Reason, Rejection, Timestamp, TrustedAuthority, UserRecord, UserSource, Verdict,
    namespace_error,
};
use portcullis_model::fields::Violation;

use self::names::NameSource;
pub use self::names::{certificate_names_user, claimed_name, fill_certificate_names};
pub(super) use self::settings::CertificateSettings;
use self::trust::Trust;
use self::x509::SentCertificates;
use super::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use crate::SecretFolder;
use crate::settings::client_id::wrong_client_id;

impl BackendSettings for CertificateSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(Certificates {
            trust: self
                .trust(&context.secrets_dir)
                .map_err(|violation| unavailable(violation.to_string()))?,
            name_from: self.name_from,
            require_user: self.require_user,
            trusts_rabbitmq: self.trust_rabbitmq,
            source: self.source(),
            key: key.clone(),
            context: context.clone(),
            opened: context.clock.now(),
        }))
    }

    fn verify(&self) -> Result<(), Violation> {
        if !self.names_files() {
            self.trust(&SecretFolder::default())?;
        }
        Ok(())
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn user_source(&self) -> Option<UserSource> {
        Some(self.source())
    }

    fn since(&self) -> Option<VersionedSetting> {
        match self.needs_version_3() {
            Some(name) => Some(VersionedSetting {
                name,
                feature: Feature::RabbitMq,
            }),
            None => Some(VersionedSetting {
                name: "mechanism",
                feature: Feature::Certificates,
            }),
        }
    }

    fn password_algorithm(&self) -> Option<Algorithm> {
        Some(Algorithm::Certificate)
    }
}

/// An open authenticator.
struct Certificates {
    trust: Trust,
    name_from: NameSource,
    require_user: bool,
    trusts_rabbitmq: bool,
    source: UserSource,
    key: AuthenticatorKey,
    context: Context,
    opened: Timestamp,
}

impl Certificates {
    /// A foreign certificate passes to the next authenticator, which can have its CA. A client learns about its user only if its
    /// certificate is trusted.
    fn decide(&self, credentials: &Credentials) -> Result<Box<ClientIdentity>, Verdict> {
        if credentials.is_named_by_rabbitmq {
            return self.decide_by_name(credentials);
        }
        if credentials.cert_pem.is_empty() {
            return Err(Verdict::Ignore(Rejection::new(
                Reason::MissingCredential,
                "the broker has sent no certificate",
            )));
        }
        let sent = SentCertificates::read(&credentials.cert_pem)
            .map_err(|why| Verdict::Ignore(Rejection::new(Reason::CertificateUntrusted, why)))?;
        let now = self.context.clock.now();
        let fingerprint = &sent.own.fingerprint;
        let chain = &*self.key.chain;
        let id = &*self.key.id;
        let users = &*self.context.users;

        let names = self.name_from.names(&sent.own.x509);
        let proven = names
            .iter()
            .find(|name| **name == credentials.username)
            .or(names.first());
        let name = proven.map(|name| self.source.locate(users, chain, id, &credentials.namespace, name));
        let user = name.and_then(|name| name.find(users, chain, id));
        let pin = user
            .as_deref()
            .map_or(PinStatus::None, |user| PinStatus::of(user, fingerprint, now));
        if matches!(pin, PinStatus::Matches { .. }) {
            self.trust.check_pinned(&sent, now)?;
        } else {
            let common_name = if self.name_from == NameSource::CommonName {
                proven
            } else {
                None
            };
            self.trust.check(&sent, common_name.map(String::as_str), now)?;
        }

        let (Some(proven), Some(name)) = (proven, name) else {
            return Err(deny(
                Reason::CertificateNameMismatch,
                &format!("the certificate has no {}", self.name_from.label()),
            ));
        };
        credentials
            .trace
            .note(|| format!("the certificate names `{proven}`, and has the SHA-256 {fingerprint}"));
        // Rules and the broker's log trust the user name.
        if !credentials.username.is_empty() && credentials.username != *proven {
            return Err(deny(
                Reason::CertificateNameMismatch,
                "the client sends another user name than its certificate has: send that one, or none",
            ));
        }

        let mut identity = match user {
            None if self.require_user => {
                let why = "the certificate is accepted, but its name has no user here: a user with a password does not count. \
                    Add one to this authenticator, or turn `require_user` off";
                return Err(Verdict::Ignore(Rejection::new(Reason::UnknownUser, why)));
            }
            None => self.identity_without_user(proven, credentials).map_err(Verdict::Deny)?,
            Some(user) => {
                check_user(&user, pin, credentials, now)?;
                ClientIdentity::of_user(name, &user, LastLogin::at(now, pin.is_old()))
            }
        };
        identity.end_at(sent.own.end);
        identity.credential_start = Some(sent.own.start);
        identity.subject = Some(proven.clone());
        identity.is_named_by_subject = true;
        Ok(Box::new(identity))
    }

    /// Only a user without a pin can be admitted by its name alone. Shovels also log in without a password, so other names are unknown.
    fn decide_by_name(&self, credentials: &Credentials) -> Result<Box<ClientIdentity>, Verdict> {
        if !self.trusts_rabbitmq {
            let why = "RabbitMQ sends only the name from a certificate: to admit it, set `trust_rabbitmq`";
            return Err(Verdict::Ignore(Rejection::new(Reason::MissingCredential, why)));
        }
        let AuthenticatorKey { chain, id } = &self.key;
        let users = &*self.context.users;
        let name = self
            .source
            .locate(users, chain, id, &credentials.namespace, &credentials.username);
        let user = name
            .find(users, chain, id)
            .ok_or_else(|| Verdict::ignore(Reason::UnknownUser))?;
        if pinned_certificate(user.password.expose()) != Some("") {
            return Err(deny(
                Reason::CertificateUntrusted,
                "the user is pinned, and RabbitMQ does not pass its certificate on",
            ));
        }
        let now = self.context.clock.now();
        check_user(&user, PinStatus::None, credentials, now)?;
        Ok(Box::new(ClientIdentity {
            subject: Some(credentials.username.clone()),
            is_named_by_subject: true,
            ..ClientIdentity::of_user(name, &user, LastLogin::at(now, false))
        }))
    }

    /// A certificate must not escape its user or its namespace through the namespace that a broker names.
    fn identity_without_user(&self, proven: &str, credentials: &Credentials) -> Result<ClientIdentity, Rejection> {
        let mismatch = |why| Err(Rejection::new(Reason::CertificateNameMismatch, why));
        if self.context.users.user(&self.key.chain, &self.key.id, proven).is_some() {
            return mismatch("the certificate belongs to a user without a namespace");
        }
        let parts = self.source.separator.and_then(|separator| proven.split_once(separator));
        let Some((namespace, name)) = parts.filter(|(namespace, _)| namespace_error(namespace).is_none()) else {
            return Ok(ClientIdentity::default());
        };
        let requested = &credentials.namespace.name;
        if !requested.is_empty() && requested != namespace {
            return mismatch("the certificate names another namespace than its broker");
        }
        Ok(ClientIdentity {
            client_attrs: [(NAMESPACE_ATTRIBUTE.to_owned(), namespace.to_owned())].into(),
            name_in_namespace: Some(name.to_owned()),
            ..ClientIdentity::default()
        })
    }
}

fn deny(reason: Reason, why: &str) -> Verdict {
    Verdict::Deny(Rejection::new(reason, why))
}

/// Checks that the user of a trusted certificate may log in with it.
fn check_user(user: &UserRecord, pin: PinStatus, credentials: &Credentials, now: Timestamp) -> Result<(), Verdict> {
    if matches!(pin, PinStatus::Differs) {
        return Err(deny(
            Reason::CertificateUntrusted,
            "the user is pinned to another certificate",
        ));
    }
    if let Some(reason) = user.blocked(now) {
        return Err(Verdict::deny(reason));
    }
    if let Some(why) = wrong_client_id(&user.client_id, &credentials.client_id) {
        return Err(deny(Reason::ClientIdMismatch, why));
    }
    Ok(())
}

/// How a certificate compares with the one to which its user is pinned.
#[derive(Clone, Copy)]
enum PinStatus {
    /// The CA decides.
    None,
    /// The CA decides, because the user had no pin before its rotation.
    NoneUntilOverlapEnds,
    Matches {
        is_old: bool,
    },
    Differs,
}

impl PinStatus {
    /// Whether the certificate is admitted only until the overlap of a rotation ends.
    const fn is_old(self) -> bool {
        matches!(self, Self::Matches { is_old: true } | Self::NoneUntilOverlapEnds)
    }

    fn of(user: &UserRecord, fingerprint: &str, now: Timestamp) -> Self {
        /// The stored fingerprint of a user without a pin.
        const UNPINNED: &str = "";

        let current = pinned_certificate(user.password.expose());
        let old = user
            .old_password_at(now)
            .and_then(|old| pinned_certificate(old.expose()));
        if current == Some(fingerprint) {
            Self::Matches { is_old: false }
        } else if old == Some(fingerprint) {
            Self::Matches { is_old: true }
        } else if current == Some(UNPINNED) {
            Self::None
        } else if old == Some(UNPINNED) {
            Self::NoneUntilOverlapEnds
        } else {
            Self::Differs
        }
    }
}

impl Provider for Certificates {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        let verdict = match self.decide(credentials) {
            Ok(identity) => Verdict::Allow(identity),
            Err(verdict) => verdict,
        };
        Box::pin(ready(Ok(verdict)))
    }

    fn allows_alike_until(&self) -> Option<Timestamp> {
        Some(self.trust.next_end(self.context.clock.now()))
    }

    fn health(&self) -> Health {
        Health {
            error: self.trust.warnings(self.context.clock.now()).join("; "),
            ..Health::connected(self.opened)
        }
    }

    fn authorities(&self) -> Vec<TrustedAuthority> {
        self.trust.authorities()
    }

    /// Only computing takes time here.
    fn timeout_reason(&self) -> Reason {
        Reason::Overloaded
    }
}
