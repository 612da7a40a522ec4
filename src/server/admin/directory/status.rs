//! Finds out what a login of a built-in user would get.

use std::cell::OnceCell;

use portcullis_backends::{NameLock, ParsedSettings, user_source};
use portcullis_model::auth::{
    AuthenticatorRecord, Ban, NameKind, Reason, Timestamp, UserKey, UserName, UserOwner, UserRecord, UserSource,
};
use portcullis_store::BannedNames;

use super::list::User;
use super::service::DirectoryService;

pub use portcullis_client::pb::v1::user::Status as UserStatus;

/// Describes the users of one authenticator. Most users need none of its settings, so these are read on first use.
pub(in crate::admin) struct StatusReader<'a> {
    service: &'a DirectoryService,
    authenticator: AuthenticatorRecord,
    settings: OnceCell<ParsedSettings>,
    source: OnceCell<UserSource>,
    pub(in crate::admin) now: Timestamp,
}

impl<'a> StatusReader<'a> {
    pub(in crate::admin) fn new(service: &'a DirectoryService, owner: &UserOwner) -> Self {
        Self {
            service,
            authenticator: service
                .context
                .store
                .authenticator(&owner.authenticator())
                .unwrap_or_default(),
            settings: OnceCell::new(),
            source: OnceCell::new(),
            now: service.context.clock.now(),
        }
    }

    pub(in crate::admin) fn user(&self, key: UserKey, record: &UserRecord) -> User {
        let mut user = User::new(key, record, self.now);
        user.lock = self.lock_of(&user.key);
        user.ban = self.ban_of(&user).map(Box::new);
        user.status = self.status_of(&user, record);
        user
    }

    fn settings(&self) -> &ParsedSettings {
        self.settings
            .get_or_init(|| ParsedSettings::stored(&self.authenticator))
    }

    fn source(&self) -> &UserSource {
        self.source
            .get_or_init(|| user_source(&self.authenticator).unwrap_or_default())
    }

    /// The sign with which a client of this user can put its namespace before its name.
    fn separator_of(&self, user: &UserKey) -> Option<char> {
        if user.owner().namespace().is_empty() {
            return None;
        }
        self.source().separator
    }

    fn lock_of(&self, user: &UserKey) -> NameLock {
        match self.authenticator.mechanism.as_str() {
            "certificate" => NameLock::default(),
            "scram" => self.service.own_lock(user),
            _ => {
                let at_backends = self.service.lock_at_earlier_backends(user, self.separator_of(user));
                self.service.own_lock(user).and(at_backends)
            }
        }
    }

    /// A lock comes last, because it ends by itself and spares most clients.
    fn status_of(&self, user: &User, record: &UserRecord) -> UserStatus {
        if user.ban.is_some() {
            return UserStatus::Banned;
        }
        match record.blocked(self.now) {
            Some(Reason::UserDisabled) => return UserStatus::Disabled,
            Some(_) => return UserStatus::Expired,
            None => {}
        }
        if !self.authenticator.enabled {
            return UserStatus::AuthenticatorOff;
        }
        let hash = record.password.expose();
        if portcullis_hash::weakness(hash).is_some() && self.settings().refuses_hash(hash) {
            return UserStatus::HashTooWeak;
        }
        if user.lock.is_locked() {
            return UserStatus::Locked;
        }
        UserStatus::Active
    }

    /// A ban that no client of this user can avoid.
    fn ban_of(&self, user: &User) -> Option<Ban> {
        let store = &self.service.context.store;
        if !store.has_bans() {
            return None;
        }

        let owner = user.key.owner();
        let namespace = owner.namespace();
        let mut names = vec![user.key.user_id.clone()];
        if let Some(separator) = self.separator_of(&user.key) {
            let user_id = &user.key.user_id;
            names.push(UserName { namespace, user_id }.whole(separator));
        }
        let is_name_client_id = self.source().id_type == NameKind::ClientId
            || (user.client_id.is_empty() && self.settings().ties_client_ids());
        let mut ban = names.iter().find_map(|name| {
            let banned = BannedNames {
                namespace,
                username: name,
                client_id: if is_name_client_id { name } else { &user.client_id },
                address: "",
                is_tenants: !namespace.is_empty(),
            };
            store.ban_of(banned, self.now)
        })?;
        // The operators of a tenant may not list the bans of the whole cluster.
        if ban.namespace != namespace {
            ban.reason.clear();
        }
        Some(ban)
    }
}
