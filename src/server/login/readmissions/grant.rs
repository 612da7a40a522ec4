//! Decides whether a broker may repeat an allowed login by itself, and for how long.

use std::time::Duration;

use portcullis_model::auth::{
    Chain, ClientIdentity, Credentials, Decision, Link, LoginOutcome, LoginStep, StepVerdict, Timestamp, UserKind,
    UserName,
};

use super::note::{LoginNote, NotedUser};
use super::renewal::{LoginGrounds, PasswordMark, digest_of_links};
use crate::login::log::own_client_id;
use crate::login::service::LoginService;
use crate::permissions::Tenant;

/// The nodes keep what a long ticket needs for 30 days, which is longer than this.
pub(super) const MAX_READMISSION: Duration = Duration::from_secs(7 * 24 * 3600);
/// A weak hash is replaced only at a login that a node sees.
const WITH_WEAK_HASH: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Readmission {
    /// The rule sources of the client can shorten this time.
    pub(crate) lasts: Duration,
    /// The broker sends this text back for each use and each renewal.
    pub(crate) note: String,
    /// The broker should use the readmission only during an outage.
    pub(crate) prefers_node: bool,
}

/// A login with the chain that has allowed it.
#[derive(Clone, Copy)]
struct AllowedBy<'a> {
    chain: &'a Chain,
    link: &'a Link,
    sent: &'a Credentials,
    identity: &'a ClientIdentity,
}

impl LoginService {
    /// `None` unless the login is allowed, and only a time or a change that leases follow can alter that.
    pub(in crate::login) fn readmission(
        &self,
        chain: &Chain,
        sent: &Credentials,
        decision: &Decision,
    ) -> Option<Readmission> {
        let LoginOutcome::Allow(identity) = &decision.outcome else {
            return None;
        };
        // A client without an ID of its own never repeats a request.
        if own_client_id(sent).is_empty() {
            return None;
        }
        let login = AllowedBy {
            chain,
            link: chain.link(&decision.authenticator)?,
            sent,
            identity,
        };
        let now = self.clock.now();
        let mut end = login.link.provider.allows_alike_until()?;
        let mut steps = chain.links.iter().zip(&decision.steps);
        if !steps.all(|(link, step)| login.repeats_step(link, step)) || self.can_lose_client_id(login) {
            return None;
        }

        let mut note = LoginNote {
            chain: chain.name.clone(),
            authenticator: login.link.id.clone(),
            known_tags: self.known_tags(login),
            user: None,
            grounds: login.grounds(decision, end),
        };
        if let Some(user) = &identity.user {
            let name = UserName {
                namespace: &user.namespace,
                user_id: &user.user_id,
            };
            let record = self
                .store
                .connected_user(&chain.name, &name.owner(&login.link.id), name.user_id)?;
            let is_old_password = user.new_login.unwrap_or(record.last_login).is_old_password;
            if is_old_password {
                end = end.min(record.old_password.until);
            }
            note.user = Some(NotedUser::new(user, is_old_password));
            // A user that has changed during the login can have another password than the one that was checked.
            if record.revision != user.revision {
                note.grounds = None;
            } else if let Some(grounds) = &mut note.grounds {
                grounds.password = PasswordMark::of(&record, is_old_password)?;
            }
        }
        let lasts = Duration::from_millis(end.min(login.own_end(now)).0.saturating_sub(now.0));
        Some(Readmission {
            lasts,
            prefers_node: false,
            note: note.seal(&*self.caches.memory.key(&self.store)?)?,
        })
    }

    fn can_lose_client_id(&self, login: AllowedBy<'_>) -> bool {
        let tenant = Tenant {
            store: &self.store,
            chain: &login.chain.name,
            namespace: login.identity.namespace(&login.sent.namespace),
        };
        let ids = [&login.sent.client_id, &login.identity.client_id_override];
        ids.into_iter().any(|id| tenant.can_lose_client_id(id, login.chain))
    }

    fn known_tags(&self, login: AllowedBy<'_>) -> Vec<u64> {
        let AllowedBy { chain, link, sent, .. } = login;
        let Some(name) = link.provider.lookup_name(sent) else {
            return Vec::new();
        };
        let guesses = &self.caches.guesses;
        guesses.tags_of_client(&chain.name, &name, &sent.client_id, &sent.peer_host)
    }
}

impl AllowedBy<'_> {
    /// The authenticator decides alike until `alike_until`.
    fn grounds(self, decision: &Decision, alike_until: Timestamp) -> Option<LoginGrounds> {
        let mut without_user = Vec::new();
        for (position, (link, step)) in self.chain.links.iter().zip(&decision.steps).enumerate() {
            if link.users.is_some() && step.verdict == StepVerdict::NotFound {
                without_user.push(position);
            }
        }
        let ends = [self.identity.login_end(), self.identity.acl_expire_at];
        Some(LoginGrounds {
            links: digest_of_links(self.chain, &self.link.id)?,
            without_user,
            end: ends.into_iter().flatten().fold(alike_until, Timestamp::min),
            replaced_id: self.identity.client_id_override.clone(),
            password: PasswordMark::default(),
            has_weak_hash: self.identity.rehash_revision.is_some(),
        })
    }

    /// Whether this authenticator would treat the same request in the same way.
    fn repeats_step(self, link: &Link, step: &LoginStep) -> bool {
        match step.verdict {
            StepVerdict::Skipped | StepVerdict::NotReached => true,
            StepVerdict::Allowed => !self.can_change_namespace(link, step),
            StepVerdict::NotFound => {
                let is_alike = step.reason.is_some_and(|reason| link.provider.passes_on_alike(reason));
                is_alike && !self.can_change_namespace(link, step)
            }
            StepVerdict::Denied | StepVerdict::Failed | StepVerdict::Continues => false,
        }
    }

    /// A name is looked up without its namespace while that has no users. Those users have other names, so no lease follows them.
    fn can_change_namespace(self, link: &Link, step: &LoginStep) -> bool {
        let Some(users) = link.users else {
            return false;
        };
        let name = match (users.kind, &self.identity.subject) {
            (UserKind::Certificate, Some(subject)) => subject,
            _ => users.id_type.pick(self.sent.names()),
        };
        let claimed = users.claimed(&self.sent.namespace, name).namespace;
        let own_namespace = self.identity.user.as_ref().map(|user| user.namespace.as_str());
        let has_own_user = step.verdict == StepVerdict::Allowed && own_namespace == Some(claimed);
        !claimed.is_empty() && !self.sent.namespace.is_from_key && !has_own_user
    }

    /// When the user, the token or the certificate ends, or a node must see the password again.
    fn own_end(self, now: Timestamp) -> Timestamp {
        let longest = if self.identity.rehash_revision.is_some() {
            WITH_WEAK_HASH
        } else {
            MAX_READMISSION
        };
        let ends = [self.identity.expire_at, self.identity.acl_expire_at];
        ends.into_iter().flatten().fold(now.plus(longest), Timestamp::min)
    }
}
