//! Lists and shows built-in users.

use std::collections::BTreeMap;

use tokio::task::spawn_blocking;

use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::admin::handle::{Admin, WriteOptions, already_applied};
use crate::admin::paging::{name_before, page_size, token_after};
use crate::auth::{AclRule, AuthenticatorKey, Reason, Timestamp, UserDirectory as _, UserKey, UserRecord};
use crate::hash;
use crate::store::{Outcome, Reply, Role, UserQuery};

/// Algorithms that `password_hash_algorithm` offers, but that are fast to guess.
const FAST_HASHES: [&str; 5] = ["plain", "md5", "sha", "sha256", "sha512"];

/// A user without its password hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub key: UserKey,
    pub is_superuser: bool,
    pub disabled: bool,
    pub expires_at: Option<Timestamp>,
    pub attributes: BTreeMap<String, String>,
    pub acl: Vec<AclRule>,
    /// The name of the hash algorithm.
    pub hash: String,
    pub has_weak_hash: bool,
    pub revision: u64,
    pub updated_at: Timestamp,
}

impl User {
    fn new(key: UserKey, record: &UserRecord) -> Self {
        let algorithm = hash::algorithm_name(record.password.expose());
        Self {
            key,
            is_superuser: record.is_superuser,
            disabled: record.disabled,
            expires_at: record.expires_at,
            attributes: record.attributes.clone(),
            acl: record.acl.clone(),
            hash: algorithm.to_owned(),
            has_weak_hash: FAST_HASHES.contains(&algorithm) || hash::weakness(record.password.expose()).is_some(),
            revision: record.revision,
            updated_at: record.updated_at,
        }
    }

    /// Viewers do not see attributes, which can be personal data.
    pub(crate) fn seen_by(mut self, role: Role) -> Self {
        if role < Role::Editor {
            self.attributes.clear();
        }
        self
    }

    /// The user that a write has stored.
    pub(crate) fn from_outcome(options: &WriteOptions, outcome: Outcome) -> Result<Self, AdminError> {
        match outcome.reply {
            Reply::User { key, user } => Ok(Self::new(key, &user)),
            _ => Err(already_applied(options, outcome.revision)),
        }
    }
}

/// Selects users. Empty filters match all.
#[derive(Clone, Debug, Default)]
pub struct UserListRequest {
    pub owner: AuthenticatorKey,
    pub prefix: String,
    pub contains: String,
    pub is_superuser: Option<bool>,
    /// Why the users cannot log in; `Some(None)` selects those that can.
    pub blocked: Option<Option<Reason>>,
    /// 0: the default.
    pub page_size: i32,
    pub page_token: String,
}

/// A page of users, sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserList {
    pub users: Vec<User>,
    /// Empty on the last page.
    pub next_page_token: String,
    /// The number of all users; 0: unknown.
    pub total_size: u64,
}

impl Admin {
    /// Lists the users of the database of the call.
    pub async fn list_users(
        &self,
        call: &Call<op::ListUsers>,
        mut request: UserListRequest,
    ) -> Result<UserList, AdminError> {
        request.owner.clone_from(&call.target);
        self.ensure_linearizable().await?;
        self.local_users(call.role, request, true).await
    }

    /// Lists users as this node has them. Needs no quorum. Their total number can take as long as reading them all.
    pub(crate) async fn local_users(
        &self,
        role: Role,
        request: UserListRequest,
        with_total: bool,
    ) -> Result<UserList, AdminError> {
        let mut violations = Vec::new();
        let limit = page_size(request.page_size, &mut violations);
        let after = name_before(&request.page_token, &mut violations);
        AdminError::unless_empty(violations)?;
        self.algorithm_of(&request.owner)?;
        let query = UserQuery {
            owner: request.owner,
            prefix: request.prefix,
            contains: request.contains,
            is_superuser: request.is_superuser,
            blocked: request.blocked.map(|reason| (reason, self.clock.now())),
            after,
            limit,
            with_total,
        };
        let store = self.store.clone();
        let page = spawn_blocking(move || store.users(&query)).await;
        let page = page.map_err(|error| AdminError::Internal(format!("a read of the store failed: {error}")))??;
        let users = page
            .users
            .into_iter()
            .map(|(key, record)| User::new(key, &record).seen_by(role));
        Ok(UserList {
            users: users.collect(),
            // A filtered page can be empty although more pages follow.
            next_page_token: if page.more {
                token_after(&page.next_after)
            } else {
                String::new()
            },
            total_size: page.total.unwrap_or(0),
        })
    }

    /// Returns a user.
    pub async fn get_user(&self, call: &Call<op::GetUser>, user_id: &str) -> Result<User, AdminError> {
        let key = self.find_user_key(&call.target, user_id).await?;
        self.ensure_linearizable().await?;
        Ok(self.stored_user(key)?.seen_by(call.role))
    }

    /// Returns a user as this node has it. Needs no quorum.
    pub(crate) fn local_user(&self, owner: &AuthenticatorKey, user_id: &str) -> Result<User, AdminError> {
        self.authenticator_record(owner)?;
        self.stored_user(owner.user(user_id))
    }

    fn stored_user(&self, key: UserKey) -> Result<User, AdminError> {
        let record = self.store.user(&key.chain, &key.authenticator, &key.user_id);
        let record = record.ok_or_else(|| AdminError::not_found("user", &key.user_id))?;
        Ok(User::new(key, &record))
    }

    /// The number of users of an authenticator on this node.
    pub(crate) fn count_users(&self, owner: &AuthenticatorKey) -> u64 {
        self.store.users_of(owner)
    }
}
