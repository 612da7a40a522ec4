//! Shows and lifts the locks that wrong passwords cause.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_backends::{NameLock, user_source};
use portcullis_cluster::request;
use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorRecord, LookupName, LookupSource, UserKey, UserName, UserOwner, UserPresence,
};

use super::names::stored_user_id_error;
use super::service::DirectoryService;
use crate::admin::access::{Call, op};
use crate::admin::context::auditing::audit_object;
use crate::admin::error::AdminError;

const UNLOCK_TIMEOUT: Duration = Duration::from_secs(2);
const OUTSIDE_NAMESPACE: &str =
    "the name is also locked at a backend that all namespaces share. Ask an operator without a namespace to unlock it";

/// The result of an unlock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlocked {
    /// The lock before it was lifted.
    pub lock: NameLock,
    /// There is a warning for each node that has not confirmed the unlock, and one for a lock that the caller may not lift.
    pub warnings: Vec<String>,
}

/// The tags under which backends count the wrong passwords of a user.
#[derive(Default)]
struct BackendTags {
    /// These tags are within the namespace of the user.
    own: Vec<u64>,
    /// These tags are locked at a backend that all namespaces share.
    shared: Vec<u64>,
}

/// User names and client IDs share their budgets.
fn name_of(namespace: &str, user_id: &str) -> LookupName<'static> {
    LookupName {
        kind: LookupSource::Username,
        text: user_id.to_owned().into(),
        namespace: namespace.to_owned().into(),
    }
}

fn is_password_backend(record: &AuthenticatorRecord) -> bool {
    record.enabled && record.checks_passwords() && !record.is_built_in()
}

/// Whether a backend finds the same user for the clients of all namespaces.
fn ignores_namespaces(record: &AuthenticatorRecord) -> bool {
    !record.settings.contains("${namespace}") && !record.settings.contains("${client_attrs.tns}")
}

/// The names under which backends can count the logins of a user. They get the name as the client has sent it.
fn names_at_backends(namespace: &str, user_id: &str, separators: &[char]) -> Vec<LookupName<'static>> {
    let mut names = vec![name_of(namespace, user_id)];
    if namespace.is_empty() {
        return names;
    }
    names.push(name_of("", user_id));
    for separator in separators {
        let whole_name = UserName { namespace, user_id }.whole(*separator);
        names.push(name_of(namespace, &whole_name));
        names.push(name_of("", &whole_name));
    }
    names
}

impl DirectoryService {
    /// The lock of a built-in user's own password.
    pub(super) fn own_lock(&self, user: &UserKey) -> NameLock {
        let name = name_of(user.owner().namespace(), &user.user_id);
        self.context
            .guesses
            .lock_of(&name, UserPresence::Stored, self.context.store.settings().guess_limit)
    }

    /// The locks of a user's name at the backends that are asked before its database.
    pub(super) fn lock_at_earlier_backends(&self, user: &UserKey, separator: Option<char>) -> NameLock {
        let owner = user.owner();
        let limits = self.context.store.settings().guess_limit;
        let mut all = NameLock::default();
        for name in names_at_backends(owner.namespace(), &user.user_id, separator.as_slice()) {
            let lock = self.context.guesses.lock_of(&name, UserPresence::Remote, limits);
            if !lock.is_locked() {
                continue;
            }
            let records = self.context.store.authenticators();
            let chain = records.iter().filter(|record| record.key.chain == user.chain);
            let earlier = chain.take_while(|record| record.key.id != owner.authenticator_id());
            let mut backends = earlier.filter(|record| is_password_backend(record));
            if backends.any(|backend| name.namespace == owner.namespace() || ignores_namespaces(backend)) {
                all = all.and(lock);
            }
        }
        all
    }

    /// Forgets the wrong passwords for a name. That applies to all chains, so a key that is limited to one may not do it.
    pub async fn unlock_user(
        &self,
        call: &Call<op::UnlockUser>,
        namespace: &str,
        user_id: &str,
    ) -> Result<Unlocked, AdminError> {
        let namespace = call.namespace(namespace)?;
        let claimed = self.claimed_user_in(None, &namespace, user_id);
        let mut tags = BTreeSet::new();
        if claimed.is_some() {
            // Backends, and databases without the separator, count the whole name.
            tags.insert(
                self.context
                    .guesses
                    .name_tag(&name_of(&namespace, user_id), UserPresence::Stored),
            );
        }
        let user = claimed.unwrap_or_else(|| UserOwner::whole_namespace(&namespace).user(user_id));
        let owner = user.owner();
        let namespace = owner.namespace();
        let user_id = user.user_id.as_str();
        audit_object(&owner, user_id);
        if let Some(why) = stored_user_id_error(user_id) {
            return Err(AdminError::invalid("user_id", why));
        }
        tags.insert(
            self.context
                .guesses
                .name_tag(&name_of(namespace, user_id), UserPresence::Stored),
        );
        let limits = self.context.store.settings().guess_limit;
        let mut warnings = BTreeSet::new();
        let at_backends = self.tags_at_backends(namespace, user_id);
        tags.extend(at_backends.own);
        if call.scope.namespace.is_none() {
            tags.extend(at_backends.shared);
        } else if !at_backends.shared.is_empty() {
            warnings.insert(OUTSIDE_NAMESPACE.to_owned());
        }

        let locks = tags.iter().map(|tag| self.context.guesses.all_locks_of(*tag, limits));
        let lock = locks.fold(NameLock::default(), NameLock::and);
        let unconfirmed = join_all(tags.into_iter().map(|tag| self.unlock(tag))).await;
        warnings.extend(unconfirmed.into_iter().flatten());
        Ok(Unlocked {
            lock,
            warnings: warnings.into_iter().collect(),
        })
    }

    fn tags_at_backends(&self, namespace: &str, user_id: &str) -> BackendTags {
        let records = self.context.store.authenticators();
        let separators: Vec<_> = records
            .iter()
            .filter_map(|record| user_source(record)?.separator)
            .collect();
        let has_global_backend = records
            .iter()
            .any(|record| is_password_backend(record) && ignores_namespaces(record));

        let limits = self.context.store.settings().guess_limit;
        let is_locked = |tag, name: &LookupName<'_>| {
            if name.namespace == namespace {
                return self.context.guesses.all_locks_of(tag, limits).is_locked();
            }
            self.context
                .guesses
                .lock_of(name, UserPresence::Remote, limits)
                .is_locked()
        };
        let mut tags = BackendTags::default();
        for name in names_at_backends(namespace, user_id, &separators) {
            let tag = self.context.guesses.name_tag(&name, UserPresence::Remote);
            // The logins with a tenant's key count in its namespace, also at a backend that has the users of others.
            if name.namespace == namespace && (namespace.is_empty() || !has_global_backend) {
                tags.own.push(tag);
            } else if has_global_backend && is_locked(tag, &name) {
                tags.shared.push(tag);
            }
        }
        if namespace.is_empty() && has_global_backend {
            for key in self.context.store.operators() {
                let name = name_of(key.scope.namespace.as_deref().unwrap_or_default(), user_id);
                let tag = self.context.guesses.name_tag(&name, UserPresence::Remote);
                if self.context.guesses.all_locks_of(tag, limits).wrong_passwords > 0 {
                    tags.shared.push(tag);
                }
            }
        }
        tags
    }

    /// Unlocks the name or the address with this tag, and returns the warnings. Asks all nodes, so that the next login need not wait
    /// until they have copied it.
    pub(crate) async fn unlock(&self, tag: u64) -> Vec<String> {
        self.context.guesses.unlock(tag);
        let nodes = self
            .context
            .ask_nodes(None, request::Unlock { name: tag }, UNLOCK_TIMEOUT)
            .await
            .into_iter();
        let others = nodes.filter(|node| node.node != self.context.cluster.node_id());
        let errors = others.filter_map(|node| node.result.err());
        errors
            .map(|why| format!("{why}. It lifts the lock when it reaches this node again"))
            .collect()
    }
}
