//! Finds the *twins* of a user: the users of its name in the other built-in databases of its chain, such as the one for SCRAM.

use std::collections::BTreeSet;
use std::sync::Arc;

use portcullis_backends::user_source;
use portcullis_hash::saslprep;
use portcullis_model::auth::{
    AuthenticatorFeed as _, Feature, KeyScope, UserDirectory as _, UserKey, UserKind, UserName, UserOwner, UserRecord,
    UserSource,
};

use super::service::DirectoryService;
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, ChainName, Target as _, op};

pub struct Twin {
    pub(in crate::admin) key: UserKey,
    pub(in crate::admin) record: Arc<UserRecord>,
    pub(in crate::admin) source: UserSource,
    /// Both users have passwords, or both have certificates.
    pub has_like_credential: bool,
}

impl Twin {
    pub fn is_disabled(&self) -> bool {
        self.record.disabled
    }
}

/// Serves the users of one authenticator. It reads the authenticators once, so it lives for one call.
pub(in crate::admin) struct TwinFinder<'a> {
    service: &'a DirectoryService,
    pub(in crate::admin) own_source: UserSource,
    pub(in crate::admin) others: Vec<OtherDatabase>,
}

pub(in crate::admin) struct OtherDatabase {
    pub(in crate::admin) owner: UserOwner,
    source: UserSource,
}

impl<'a> TwinFinder<'a> {
    /// With [`Twins::Untouched`], the finder finds none.
    pub(in crate::admin) fn new(service: &'a DirectoryService, owner: &UserOwner, twins: Twins) -> Self {
        let mut finder = Self {
            service,
            own_source: UserSource::default(),
            others: Vec::new(),
        };
        if twins == Twins::Untouched {
            return finder;
        }
        let records = service.context.store.authenticators();
        for record in records.iter().filter(|record| record.key.chain == owner.chain()) {
            let Some(source) = user_source(record) else {
                continue;
            };
            if record.key.id == owner.authenticator_id() {
                finder.own_source = source;
                continue;
            }
            finder.others.push(OtherDatabase {
                owner: UserOwner::new(&record.key, ""),
                source,
            });
        }
        finder
    }

    /// Finds twins only if a caller with this scope could change them now.
    pub(in crate::admin) fn for_offer(service: &'a DirectoryService, owner: &UserOwner, scope: &KeyScope) -> Self {
        let can_change =
            service.context.store.has(Feature::Twins) && ChainName(owner.chain().to_owned()).is_within(scope);
        Self::new(service, owner, Twins::included_if(can_change))
    }

    /// The twins that a change includes. One in another namespace has other groups and operators, so it only causes a warning.
    pub(in crate::admin) fn changed_with(&self, user: &UserKey) -> Vec<Twin> {
        let twins = self.others.iter().filter_map(|other| self.twin_in(other, user));
        twins
            .filter(|twin| twin.key.owner().namespace() == user.owner().namespace())
            .collect()
    }

    /// Without `require_user`, deleting the user of a certificate would only lift its restrictions. So it stays, and causes a warning.
    pub(in crate::admin) fn deleted_with(&self, user: &UserKey) -> Vec<Twin> {
        let mut twins = self.changed_with(user);
        twins.retain(|twin| !twin.source.is_optional);
        twins
    }

    pub(in crate::admin) fn twin_in(&self, other: &OtherDatabase, user: &UserKey) -> Option<Twin> {
        let OtherDatabase { owner, source, .. } = other;
        let mut key = owner.in_namespace(user.owner().namespace()).user(&user.user_id);
        // SCRAM stores names after SASLprep. If another user has the prepared name, the twin belongs to that user.
        if source.kind == UserKind::Scram
            && self.service.user_record(&key).is_none()
            && let Ok(prepared) = saslprep(&user.user_id)
            && self.service.user_record(&user.owner().user(&prepared)).is_none()
        {
            key.user_id = prepared.into_owned();
        }
        // Two databases can read a name such as `acme:bob` differently.
        if source.separator != self.own_source.separator
            && self.service.user_record(&key).is_none()
            && let Some(sent) = self.login_name(user)
        {
            key = self
                .service
                .claimed_user(owner, &sent)
                .unwrap_or_else(|| owner.user(&sent));
        }
        let has_certificates = |source: &UserSource| source.kind == UserKind::Certificate;
        Some(Twin {
            record: self.service.user_record(&key)?,
            key,
            source: *source,
            has_like_credential: has_certificates(source) == has_certificates(&self.own_source),
        })
    }

    /// The name with which a client finds this user, unless its broker must name the namespace.
    fn login_name(&self, user: &UserKey) -> Option<String> {
        let user_id = &user.user_id;
        match user.owner().namespace() {
            "" => Some(user_id.clone()),
            namespace => Some(UserName { namespace, user_id }.whole(self.own_source.separator?)),
        }
    }
}

impl DirectoryService {
    /// The ids of the authenticators in which a change of these users could include twins that it concerns.
    pub fn twin_authenticators(
        &self,
        call: &Call<op::UpdateUser>,
        user_ids: &[String],
        is_concerned: &dyn Fn(&Twin) -> bool,
    ) -> Vec<String> {
        let finder = TwinFinder::for_offer(self, &call.target, &call.scope);
        let mut ids = BTreeSet::new();
        for name in user_ids {
            if ids.len() == finder.others.len() {
                break;
            }
            let Ok(key) = self.meant_user(&call.target, name) else {
                continue;
            };
            let twins = finder.changed_with(&key).into_iter().filter(is_concerned);
            ids.extend(twins.map(|twin| twin.key.owner().authenticator_id().to_owned()));
        }
        Vec::from_iter(ids)
    }

    /// The ids of the authenticators in which users that are not chosen yet can have twins.
    pub fn possible_twin_authenticators(&self, call: &Call<op::UpdateUser>) -> Vec<String> {
        let namespace = call.target.namespace();
        let has_users = |owner: &UserOwner| {
            self.context
                .store
                .has_users(owner.chain(), owner.in_namespace(namespace).stored_id())
                || (namespace.is_empty() && !self.context.store.namespaces_of(&owner.authenticator()).is_empty())
        };
        let others = TwinFinder::for_offer(self, &call.target, &call.scope).others;
        let owners = others.into_iter().map(|other| other.owner).filter(has_users);
        owners.map(|owner| owner.authenticator_id().to_owned()).collect()
    }
}
