//! Where a site allows less than its centre, or for a shorter time. All warnings about that come from here.
//!
//! They follow from the guards beside this file, and from the settings as each backend reads them. The model of sites fails if a
//! site denies a client for which there is no warning.

use std::fmt;
use std::time::Duration;

use portcullis_model::auth::{ANONYMOUS, AuthenticatorRecord, UserKind};
use portcullis_model::fields::exact_duration;

use crate::catalog;
use crate::secrets::public_files::public_names;
use crate::secrets::values::named_secrets;

/// An authenticator or a rule source, and what a site has of it.
#[derive(Clone, Copy)]
pub struct LinkAtSite<'a> {
    pub record: &'a AuthenticatorRecord,
    pub is_withheld: bool,
    pub lacks_users: bool,
    pub has_public_files: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteLimit {
    pub id: String,
    pub cause: LimitCause,
    /// The later authenticators to which the clients concerned do not get.
    pub blocked: Vec<String>,
    is_rule_source: bool,
    has_precondition: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LimitCause {
    Withheld,
    /// The site reads this `file:` or `env:` value on its own machine.
    OwnSecret(String),
    /// As `OwnSecret`, for a CA, CRL or public key that the site is too old to get.
    OwnPublicFile(String),
    /// The backend is a server. What it has sent serves for this time without it.
    Server(Option<Duration>),
    Outsiders {
        kind: UserKind,
        are_users_optional: bool,
    },
}

/// The limits of a chain, whose links are in their order.
pub fn site_limits(chain: &[LinkAtSite<'_>]) -> Vec<SiteLimit> {
    let mut limits = Vec::new();
    let mut links = chain.iter().filter(|link| link.record.enabled);
    while let Some(link) = links.next() {
        for cause in causes(link) {
            let blocked = links.clone().filter(|later| blocks(link.record, &cause, later.record));
            let blocked = Vec::from_iter(blocked.map(|later| later.record.key.id.clone()));
            // The users outside the scope are meant to stay outside.
            if blocked.is_empty()
                && matches!(
                    cause,
                    LimitCause::Outsiders {
                        are_users_optional: false,
                        ..
                    }
                )
            {
                continue;
            }
            limits.push(SiteLimit {
                id: link.record.key.id.clone(),
                cause,
                blocked,
                is_rule_source: link.record.is_rule_source(),
                has_precondition: !link.record.precondition.is_empty(),
            });
        }
    }
    limits
}

fn causes(link: &LinkAtSite<'_>) -> Vec<LimitCause> {
    if link.is_withheld {
        return vec![LimitCause::Withheld];
    }
    let mut causes = Vec::new();
    let public = public_names(&link.record.settings);
    for reference in named_secrets(&link.record.settings) {
        if !public.contains_key(&reference.name) {
            causes.push(LimitCause::OwnSecret(reference.name));
        } else if !link.has_public_files {
            causes.push(LimitCause::OwnPublicFile(reference.name));
        }
    }
    causes.dedup();
    let Ok(settings) = catalog::settings_of(link.record) else {
        return causes;
    };
    if settings.is_remote() {
        causes.push(LimitCause::Server(settings.lasts_without_server()));
    }
    if link.lacks_users
        && let Some(users) = settings.user_source()
    {
        causes.push(LimitCause::Outsiders {
            kind: users.kind,
            are_users_optional: users.is_optional,
        });
    }
    causes
}

/// Whether a client of a later authenticator can be among those that this cause stops.
fn blocks(record: &AuthenticatorRecord, cause: &LimitCause, later: &AuthenticatorRecord) -> bool {
    if record.is_rule_source() || later.is_rule_source() {
        return false;
    }
    let has_same_method = (record.mechanism == "scram") == (later.mechanism == "scram");
    match cause {
        // An authenticator that cannot be opened fails for each client.
        LimitCause::OwnSecret(_) | LimitCause::OwnPublicFile(_) => true,
        LimitCause::Withheld | LimitCause::Server(_) => has_same_method,
        LimitCause::Outsiders { kind, .. } => {
            has_same_method && (*kind == UserKind::Certificate || later.mechanism != ANONYMOUS)
        }
    }
}

impl SiteLimit {
    /// Whether the limit can keep out clients of other links, or needs work at each site.
    pub fn can_break_site(&self) -> bool {
        match self.cause {
            LimitCause::OwnSecret(_) | LimitCause::OwnPublicFile(_) => true,
            _ => !self.has_precondition && (self.is_rule_source || !self.blocked.is_empty()),
        }
    }

    fn effect(&self) -> String {
        if self.is_rule_source {
            return "clients have only the rules before it".to_owned();
        }
        let mut effect = match self.cause {
            LimitCause::Outsiders {
                kind: UserKind::Password,
                ..
            } => "a client with a password and an unknown name",
            LimitCause::Outsiders {
                kind: UserKind::Scram, ..
            } => "a client of SCRAM with an unknown name",
            LimitCause::Outsiders {
                kind: UserKind::Certificate,
                ..
            } => "a certificate without a user",
            _ => "each client that it is asked about",
        }
        .to_owned();
        effect += " is denied";
        if self.has_precondition {
            effect += " if it meets the precondition";
        }
        if !self.blocked.is_empty() {
            effect += &format!(", and does not get to `{}`", self.blocked.join("`, `"));
        }
        effect
    }
}

impl fmt::Display for SiteLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = &self.id;
        let effect = self.effect();
        match &self.cause {
            LimitCause::Withheld => write!(
                f,
                "the site does not get the secrets of `{id}`, so {effect}. To send them, name it in `--secrets-of` of \
                 `portcullis site update`"
            ),
            LimitCause::OwnSecret(name) => write!(
                f,
                "`{id}` reads `{name}` on each node: give the site its own copy. Without that, {effect}"
            ),
            LimitCause::OwnPublicFile(name) => write!(
                f,
                "`{name}` of `{id}` reaches the site only when both sides have release 0.5.0 and are finalised. An old \
                 copy there admits what is revoked, and without one, {effect}"
            ),
            LimitCause::Server(None) => write!(f, "`{id}` asks a server. While the site cannot reach that, {effect}"),
            LimitCause::Server(Some(time)) => write!(
                f,
                "without its server, `{id}` works for {} after its last answer (`max_stale`). Then {effect}",
                exact_duration(*time)
            ),
            LimitCause::Outsiders { .. } => {
                write!(f, "while `{id}` has a user outside the scope, {effect}")?;
                if self.can_break_site() {
                    write!(
                        f,
                        ". If such clients are honest, change the order, or give `{id}` a precondition"
                    )?;
                }
                Ok(())
            }
        }
    }
}
