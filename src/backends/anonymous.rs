//! Admits the clients that send no user name, password, certificate or authentication method.

use std::future::ready;
use std::sync::Arc;

use portcullis_model::auth::{
    ANONYMOUS, AnonymousRights, AuthenticatorKey, AuthenticatorRecord, BoxFuture, ClientIdentity, Credentials, Feature,
    GROUPS_ATTRIBUTE, Health, Provider, ProviderError, Reason, Rejection, Timestamp, Verdict,
};
use portcullis_model::fields::Fields;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};

/// # Anonymous clients
/// Admits clients without any credential. They get the rules of the group `anonymous`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(extend(
    "x-summary" = "With rules of their own",
    "x-basic" = ["use_chain_rules"],
    "examples" = [{"use_chain_rules": false}],
))]
pub(super) struct AnonymousSettings {
    /// # Rules of the chain
    /// Besides those of the group `anonymous`, they get the rules of their client ID, of the sources and of the chain.
    use_chain_rules: bool,
}

impl Fields for AnonymousSettings {}

impl BackendSettings for AnonymousSettings {
    fn open(self: Box<Self>, _: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(AnonymousClients {
            opened: context.clock.now(),
        }))
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(VersionedSetting {
            name: "mechanism",
            feature: Feature::AnonymousClients,
        })
    }
}

/// The rights of the authenticator's clients, if it admits anonymous ones.
pub fn anonymous_rights(record: &AuthenticatorRecord) -> Option<AnonymousRights> {
    if record.mechanism != ANONYMOUS {
        return None;
    }
    let settings: AnonymousSettings = serde_json::from_str(&record.settings).unwrap_or_default();
    if settings.use_chain_rules {
        Some(AnonymousRights::AllRules)
    } else {
        Some(AnonymousRights::OwnRules)
    }
}

struct AnonymousClients {
    opened: Timestamp,
}

fn decide(client: &Credentials) -> Verdict {
    let has_password = client
        .password
        .as_ref()
        .is_some_and(|password| !password.expose().is_empty());
    let has_certificate =
        !client.cert_pem.is_empty() || !client.cert_common_name.is_empty() || !client.cert_subject.is_empty();
    if !client.username.is_empty() || has_password || has_certificate {
        return Verdict::Ignore(Rejection::new(Reason::MethodMismatch, "the client is not anonymous"));
    }
    if client.is_beyond_rules {
        return Verdict::Ignore(Rejection::new(
            Reason::MethodMismatch,
            "a proxy checks no rules, so it gets no anonymous clients",
        ));
    }
    Verdict::Allow(Box::new(ClientIdentity {
        client_attrs: [(GROUPS_ATTRIBUTE.to_owned(), ANONYMOUS.to_owned())].into(),
        ..ClientIdentity::default()
    }))
}

impl Provider for AnonymousClients {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(ready(Ok(decide(credentials))))
    }

    fn allows_alike_until(&self) -> Option<Timestamp> {
        Some(Timestamp::NEVER)
    }

    fn health(&self) -> Health {
        Health::connected(self.opened)
    }
}
