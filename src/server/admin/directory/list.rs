//! Lists and shows built-in users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::NameLock;
use portcullis_client::pb::v1::Claim;
use portcullis_model::auth::{
    AclRule, AuthenticatorKey, Ban, Reason, Secret, Timestamp, UserDirectory as _, UserKey, UserOwner, UserRecord,
};
use portcullis_store::{Role, TypedOutcome, UserPage, UserQuery, WriteOptions, WrittenUser};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::service::DirectoryService;
use super::status::{StatusReader, UserStatus};
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::AdminError;
use crate::admin::paging::{name_before, page_size, token_after};

/// Algorithms that `password_hash_algorithm` offers, but that are fast to guess.
const FAST_HASHES: [&str; 5] = ["plain", "md5", "sha", "sha256", "sha512"];

/// A page with a filter that few users pass is handed out after this time, even if it is not full.
const SEARCH_TIME: Duration = Duration::from_millis(400);

/// A user without its password hash.
#[derive(Clone, Debug, PartialEq)]
pub struct User {
    pub key: UserKey,
    pub is_superuser: bool,
    pub disabled: bool,
    pub expires_at: Option<Timestamp>,
    pub attributes: BTreeMap<String, String>,
    pub acl: Vec<AclRule>,
    /// Empty text lets the user have any client ID.
    pub client_id: String,
    /// The name of the hash algorithm.
    pub hash: String,
    pub has_weak_hash: bool,
    pub revision: u64,
    pub updated_at: Timestamp,
    pub status: UserStatus,
    pub ban: Option<Box<Ban>>,
    pub lock: NameLock,
    pub groups: Vec<String>,
    /// Set during the overlap of a rotation.
    pub old_password_until: Option<Timestamp>,
    pub uses_old_password: bool,
    /// The start of the day of the last login.
    pub last_login: Option<Timestamp>,
    /// Set for a user of a certificate authenticator; empty if it is not pinned.
    pub certificate_sha256: Option<String>,
    /// A generated password is set only in the reply to the change that has generated it.
    pub generated: Option<Secret>,
    /// Only the reply to a change has warnings and a claim.
    pub warnings: Vec<String>,
    pub claim: Option<Box<Claim>>,
}

impl User {
    /// [`StatusReader`] adds the status, the ban and the lock.
    pub(super) fn new(key: UserKey, record: &UserRecord, now: Timestamp) -> Self {
        // The pattern names every field, so that the compiler asks about a new one.
        let UserRecord {
            password,
            is_superuser,
            disabled,
            expires_at,
            attributes,
            acl,
            client_id,
            groups,
            old_password,
            last_login,
            revision,
            updated_at,
            valid_from: _,
            weaker_hash: _,
            #[cfg(feature = "next-version")]
                probe: _,
        } = record;
        let algorithm = portcullis_hash::algorithm_name(password.expose());
        Self {
            key,
            is_superuser: *is_superuser,
            disabled: *disabled,
            expires_at: *expires_at,
            attributes: attributes.clone(),
            acl: acl.clone(),
            client_id: client_id.clone(),
            hash: algorithm.to_owned(),
            has_weak_hash: FAST_HASHES.contains(&algorithm) || portcullis_hash::weakness(password.expose()).is_some(),
            revision: *revision,
            updated_at: *updated_at,
            status: UserStatus::Unspecified,
            ban: None,
            lock: NameLock::default(),
            groups: groups.clone(),
            old_password_until: record.old_password_at(now).map(|_| old_password.until),
            uses_old_password: record.uses_old_password(now),
            last_login: last_login.time(),
            certificate_sha256: portcullis_hash::pinned_certificate(password.expose()).map(str::to_owned),
            generated: None,
            warnings: Vec::new(),
            claim: None,
        }
    }

    /// Viewers do not see attributes, which can be personal data.
    pub(crate) fn seen_by(mut self, role: Role) -> Self {
        if role < Role::Editor {
            self.attributes.clear();
        }
        self
    }
}

/// Selects users. Empty filters match all.
#[derive(Clone, Debug, Default)]
pub struct UserListRequest {
    pub owner: UserOwner,
    pub prefix: String,
    pub contains: String,
    pub is_superuser: Option<bool>,
    /// Why the users cannot log in; `Some(None)` selects those that can.
    pub blocked: Option<Option<Reason>>,
    pub group: String,
    pub has_own_rules: bool,
    /// Selects users that have all these attributes.
    pub attributes: BTreeMap<String, String>,
    /// Selects only users with one of these stored names.
    pub names: Option<BTreeSet<String>>,
    /// Selects users without a login for this long.
    pub unused_for: Option<Duration>,
    pub uses_old_password: bool,
    /// 0: the default.
    pub page_size: i32,
    pub page_token: String,
}

impl UserListRequest {
    /// Whether the last logins decide which users are selected.
    pub const fn is_by_logins(&self) -> bool {
        self.unused_for.is_some() || self.uses_old_password
    }
}

/// A page of users, sorted by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserList {
    pub users: Vec<User>,
    /// Empty on the last page.
    pub next_page_token: String,
    /// The number of all users; 0: unknown.
    pub total_size: u64,
}

impl DirectoryService {
    /// Lists the users of the database of the call.
    pub async fn list_users(
        &self,
        call: &Call<op::ListUsers>,
        mut request: UserListRequest,
    ) -> Result<UserList, AdminError> {
        request.owner.clone_from(&call.target);
        self.context.ensure_linearizable(ReadFor::Response).await?;
        if let Some(claimed) = self.claimed_user(&request.owner, &request.prefix) {
            request.owner = claimed.owner();
            request.prefix = claimed.user_id;
        }
        let with_total = true;
        self.local_users(call.role, request, with_total).await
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
        let mut query = UserQuery {
            after,
            limit,
            with_total,
            ..self.user_query(role, &request).await?
        };
        let deadline = Instant::now() + SEARCH_TIME;
        let mut page = self.read_users(&query).await?;
        while page.more && page.users.len() < limit && Instant::now() < deadline {
            query.after = page.next_after;
            query.limit = limit - page.users.len();
            let next = self.read_users(&query).await?;
            page.users.extend(next.users);
            page.more = next.more;
            page.next_after = next.next_after;
        }

        let reader = StatusReader::new(self, &request.owner);
        let users = page
            .users
            .into_iter()
            .map(|(key, record)| reader.user(key, &record).seen_by(role));
        let mut users: Vec<_> = users.collect();
        if request.blocked == Some(None) {
            users.retain(|user| user.status == UserStatus::Active);
        }
        Ok(UserList {
            users,
            // A filtered page can be empty although more pages follow.
            next_page_token: if page.more {
                token_after(&page.next_after)
            } else {
                String::new()
            },
            total_size: page.total.unwrap_or(0),
        })
    }

    /// The filters of a request, without its page.
    pub(in crate::admin) async fn user_query(
        &self,
        role: Role,
        request: &UserListRequest,
    ) -> Result<UserQuery, AdminError> {
        self.algorithm_of(&request.owner)?;
        if role < Role::Editor && !request.attributes.is_empty() {
            let why = "a filter for attributes needs the role editor, because viewers do not see attributes";
            return Err(AdminError::Forbidden(why.to_owned()));
        }
        if request.unused_for.is_some() {
            self.context
                .require_finalised("the last login needs", ReadFor::Response)
                .await?;
        }
        let now = self.context.clock.now();
        let request = request.clone();
        Ok(UserQuery {
            owner: request.owner,
            prefix: request.prefix,
            contains: request.contains,
            is_superuser: request.is_superuser,
            blocked: request.blocked.map(|reason| (reason, now)),
            group: request.group,
            has_own_rules: request.has_own_rules,
            attributes: request.attributes,
            names: request.names,
            unused_since: request.unused_for.map(|time| earlier_by(now, time)),
            with_old_password_at: request.uses_old_password.then_some(now),
            ..UserQuery::default()
        })
    }

    pub(in crate::admin) async fn read_users(&self, query: &UserQuery) -> Result<UserPage, AdminError> {
        let store = self.context.store.clone();
        let query = query.clone();
        let page = spawn_blocking(move || store.users(&query)).await;
        Ok(page.map_err(|error| AdminError::Internal(format!("a read of the store failed: {error}")))??)
    }

    /// Returns a user.
    pub async fn get_user(&self, call: &Call<op::GetUser>, user_id: &str) -> Result<User, AdminError> {
        let key = self.find_user_key(&call.target, user_id, ReadFor::Response).await?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(self.stored_user(key)?.seen_by(call.role))
    }

    /// Returns a user as this node has it. Needs no quorum.
    pub(crate) fn local_user(&self, owner: &UserOwner, user_id: &str) -> Result<User, AdminError> {
        self.chains.authenticator_record(&owner.authenticator())?;
        self.stored_user(owner.user(user_id))
    }

    fn stored_user(&self, key: UserKey) -> Result<User, AdminError> {
        let record = self.context.store.user(&key.chain, &key.authenticator, &key.user_id);
        let record = record.ok_or_else(|| AdminError::not_found("user", &key.user_id))?;
        Ok(self.user_with_status(key, &record))
    }

    /// The user that a write has stored.
    pub(crate) fn user_from_outcome(
        &self,
        options: &WriteOptions,
        outcome: TypedOutcome<WrittenUser>,
    ) -> Result<User, AdminError> {
        let WrittenUser { key, user } = outcome
            .reply
            .ok_or_else(|| already_applied(options, outcome.revision))?;
        Ok(self.user_with_status(key, &user))
    }

    fn user_with_status(&self, key: UserKey, record: &UserRecord) -> User {
        StatusReader::new(self, &key.owner()).user(key, record)
    }

    /// The number of users of an authenticator on this node, with all its namespaces.
    pub(crate) fn count_users(&self, authenticator: &AuthenticatorKey) -> u64 {
        self.context.store.all_users_of(authenticator)
    }

    /// Counts the users of an authenticator in all namespaces.
    pub fn get_user_count(&self, call: &Call<op::GetAuthenticator>) -> u64 {
        self.count_users(&call.target)
    }

    pub(in crate::admin) fn user_record(&self, key: &UserKey) -> Option<Arc<UserRecord>> {
        self.context.store.user(&key.chain, &key.authenticator, &key.user_id)
    }
}

fn earlier_by(Timestamp(millis): Timestamp, time: Duration) -> Timestamp {
    let distance = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Timestamp(millis.saturating_sub(distance))
}
