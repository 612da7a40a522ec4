//! Reads across all chains, from the memory of this node. Pages need many of them at once, so one check allows them all.

use std::ops::Deref;
use std::sync::Arc;

use portcullis_backends::user_source;
use portcullis_client::pb::v1::{Finding, ImportTemplate, ObjectVersion};
use portcullis_model::auth::{
    Access, AuthenticatorKey, ChainRules, ClientIdentity, Credentials, DeniedLogin, Link, NameKind, NameProof,
    Patience, Permission, RequestedNamespace, SourceCall, Timestamp, UserDirectory as _, UserKey, UserOwner, Waiter,
};
use portcullis_store::{AccountRecord, Colleague, OperatorRecord, Role, SessionRecord, VersionedObject};

use super::access::caller::Caller;
use super::access::{ChainName, Operation as _, Policy, WholeCluster, op};
use super::bulk::jobs::NodeBulkChange;
use super::chains::effective::EffectiveChain;
use super::chains::list::AuthenticatorView;
use super::chains::status::AuthenticatorStatus;
use super::denials::logins::{ClusterDenial, DenialFilter};
use super::denials::topics::{ClusterTopicDenial, TopicDenialFilter};
use super::directory::list::{User, UserList, UserListRequest};
use super::error::AdminError;
use super::history::changes::ObjectEdit;
use super::imports::jobs::NodeImport;
use super::imports::options::{ImportOptions, PasswordType};
use super::nodes::health::ClusterHealth;
use super::nodes::members::{MemberStatus, NodeList};
use super::nodes::settings::SettingsView;
use super::operators::exposed_secrets::FormerAdmin;
use super::paging::ListPage;
use super::services::AdminServices;
use crate::audit::{AuditEvent, Difference};
use crate::permissions::{AllowedLogin, StoreView, rules_at_login};
use portcullis_foreign::user_files::ImportFormat;

/// The cluster as one caller may see it. It leaves out what the caller's role hides. Needs no quorum.
pub struct ClusterView {
    admin: AdminServices,
    caller: Caller,
}

/// The recent denials of one user, newest first.
#[derive(Debug, Default)]
pub struct UserDenials {
    pub logins: Vec<ClusterDenial>,
    pub topics: Vec<ClusterTopicDenial>,
}

/// The operations, each of which needs its own call.
impl Deref for ClusterView {
    type Target = AdminServices;

    fn deref(&self) -> &AdminServices {
        &self.admin
    }
}

/// Reads that are the same for every role. The methods of the services describe them.
macro_rules! same_for_all {
    ($($service:ident.$name:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)+) => {$(
        pub fn $name(&self, $($argument: $kind),*) $(-> $result)? {
            self.admin.$service.$name($($argument),*)
        }
    )+};
}

impl ClusterView {
    /// Fails unless the caller may use [`op::ViewCluster`].
    pub fn new(admin: &AdminServices, caller: Caller) -> Result<Self, AdminError> {
        admin.context.call(op::ViewCluster, caller.clone(), WholeCluster)?;
        let admin = admin.clone();
        Ok(Self { admin, caller })
    }

    /// The view for the account of a namespace. It has no authenticators, and no users or denials of other namespaces.
    pub fn of_namespace(admin: &AdminServices, caller: Caller) -> Result<Self, AdminError> {
        admin.context.call(op::ListDatabases, caller.clone(), ())?;
        Ok(Self {
            admin: admin.clone(),
            caller,
        })
    }

    pub fn has_bans(&self) -> bool {
        self.admin.context.store.has_bans()
    }

    pub fn has_rule_sets(&self) -> bool {
        self.admin.context.store.has_rule_sets()
    }

    /// A change of many users that the caller may list.
    pub fn find_bulk_change(&self, id: &str) -> Option<NodeBulkChange> {
        let change = self.admin.bulk.find_bulk_change(id)?;
        let owner = change.owner();
        (self.within_scope(&owner).ok()? == owner).then_some(change)
    }

    /// The users of one namespace, or those without one.
    pub fn count_listed_users(&self, owner: &UserOwner) -> u64 {
        self.within_scope(owner)
            .map_or(0, |owner| self.admin.context.store.users_of(&owner))
    }

    /// The users of one namespace, or without one those of the whole authenticator.
    pub fn count_users_of(&self, owner: &UserOwner) -> u64 {
        match owner.namespace() {
            "" => self.admin.directory.count_users(&owner.authenticator()),
            _ => self.admin.context.store.users_of(owner),
        }
    }

    /// The owner within the namespace of the caller. Fails if the caller may not list its users.
    fn within_scope(&self, owner: &UserOwner) -> Result<UserOwner, AdminError> {
        Ok(self
            .admin
            .context
            .call(op::ListUsers, self.caller.clone(), owner.clone())?
            .target)
    }

    pub fn denials(
        &self,
        filter: &DenialFilter,
        size: i32,
        token: &str,
    ) -> Result<ListPage<ClusterDenial>, AdminError> {
        if self.caller.scope.namespace.is_none() {
            return self.admin.denials.denials(filter, size, token);
        }
        let call = self
            .admin
            .context
            .call(op::ListDenials, self.caller.clone(), ChainName(filter.chain.clone()))?;
        Ok(self
            .admin
            .denials
            .list_denials(&call, filter.clone(), size, token)?
            .page)
    }

    /// The newest denied topics that the caller may see.
    pub fn latest_topic_denials(&self, limit: i32) -> Result<Vec<ClusterTopicDenial>, AdminError> {
        let call = self
            .admin
            .context
            .call(op::ListDenials, self.caller.clone(), ChainName(String::new()))?;
        let found = self
            .admin
            .denials
            .list_topic_denials(&call, TopicDenialFilter::default(), limit, "")?;
        Ok(found.page.items)
    }

    /// At most `limit` denied logins and as many denied topics of a built-in user.
    pub fn denials_of_user(&self, user: &UserKey, limit: usize) -> Result<UserDenials, AdminError> {
        let owner = self.within_scope(&user.owner())?;
        let store = &self.admin.context.store;
        let record = store.authenticator(&owner.authenticator());
        let Some(source) = record.and_then(|record| user_source(&record)) else {
            return Ok(UserDenials::default());
        };
        let is_own_login = |login: &DeniedLogin| {
            let sent = match source.id_type {
                NameKind::Username => &login.username,
                NameKind::ClientId => &login.client_id,
            };
            let requested = RequestedNamespace {
                name: login.namespace.clone(),
                is_from_key: false,
            };
            let name = source.locate(store, owner.chain(), owner.authenticator_id(), &requested, sent);
            login.step.chain == user.chain && name.namespace == owner.namespace() && name.user_id == user.user_id
        };
        let is_own_topic = |row: &ClusterTopicDenial| {
            row.denied.user_id == user.user_id
                && row.denied.chain == user.chain
                && row.denied.authenticator == owner.authenticator_id()
                && row.denied.namespace == owner.namespace()
        };

        self.admin.denials.collect_denials();
        let tenant = self.caller.scope.namespace.as_deref();
        let mut logins = self.admin.denials.find_denied_logins(tenant, is_own_login);
        let mut topics = self.admin.denials.find_denied_topics(tenant, is_own_topic);
        logins.truncate(limit);
        topics.truncate(limit);
        Ok(UserDenials { logins, topics })
    }

    /// The view of the lowest role that has one, for parts of pages that are rendered once for all sessions.
    pub fn shared(admin: AdminServices) -> Self {
        let caller = Caller::account(String::new(), Role::Viewer);
        Self { admin, caller }
    }

    same_for_all! {
        chains.chains() -> Vec<String>;
        authenticators.check_new_chain(name: &str) -> Result<(), AdminError>;
        chains.effective_chain(chain: &str) -> EffectiveChain;
        chains.effective_chain_if_disabled(key: &AuthenticatorKey) -> EffectiveChain;
        chains.chain_rules(chain: &str) -> Result<Arc<ChainRules>, AdminError>;
        chains.chain_status(chain: &str) -> Vec<(AuthenticatorView, AuthenticatorStatus)>;
        chains.authenticator_status(key: &AuthenticatorKey) -> Result<AuthenticatorStatus, AdminError>;
        directory.count_users(authenticator: &AuthenticatorKey) -> u64;
        imports.check_import(options: &ImportOptions) -> Result<(), AdminError>;
        imports.find_import(id: &str) -> Option<NodeImport>;
        imports.imports_with_passwords(session: &str) -> Vec<NodeImport>;
        imports.import_template(owner: Option<&UserOwner>, format: ImportFormat, password_type: PasswordType)
            -> Result<ImportTemplate, AdminError>;
        nodes.cluster_health() -> ClusterHealth;
        nodes.voters_without(node: u64) -> portcullis_cluster::VoterCount;
        nodes.list_nodes() -> NodeList;
        nodes.node_status(id: u64) -> Result<MemberStatus, AdminError>;
        nodes.settings() -> SettingsView;
        diagnosis.diagnose() -> Vec<Finding>;
        denials.collect_denials();

        denials.denials_known_since() -> Timestamp;
        history.setting_changes() -> impl Iterator<Item = ObjectEdit>;
        history.changed_nothing(revision: u64) -> bool;
        history.changed_objects(revision: u64) -> Vec<VersionedObject>;
        operators.author_name(by: &str) -> String;
        key_holders.colleague_behind(key: &OperatorRecord) -> Option<Colleague>;
        operators.former_holder(key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Option<FormerAdmin>;
    }

    /// The authenticators of a chain as a viewer sees them. An empty name means all chains.
    pub fn authenticators(&self, chain: &str) -> Vec<AuthenticatorView> {
        let mut views = self.authenticators_and_sources(chain);
        views.retain(|view| !view.record.is_rule_source());
        views
    }

    /// Like [`Self::authenticators`], with the rule sources.
    pub fn authenticators_and_sources(&self, chain: &str) -> Vec<AuthenticatorView> {
        self.only_for(
            op::ListAuthenticators::POLICY,
            self.admin.chains.authenticators(Role::Viewer, chain),
        )
    }

    pub fn authenticator(&self, key: &AuthenticatorKey) -> Result<AuthenticatorView, AdminError> {
        self.admin.chains.authenticator(self.caller.role, key)
    }

    /// Whether the caller can choose among namespaces.
    pub fn sees_namespaces(&self) -> bool {
        self.caller.scope.namespace.is_none() && !self.admin.context.store.namespaces().is_empty()
    }

    pub fn has_namespaces(&self, key: &AuthenticatorKey) -> bool {
        self.admin.context.store.has_namespaces(&key.chain, &key.id)
    }

    /// Decides about an access of a client after a test of its login. The node that has decided does not say which user it has found.
    pub async fn permission_after_test(
        &self,
        key: &AuthenticatorKey,
        client: &Credentials,
        identity: &ClientIdentity,
        access: &Access,
    ) -> Option<Permission> {
        let reconciler = &self.admin.context.reconciler;
        let chain = reconciler.chain(&key.chain);
        let name_proof = chain.link(&key.id).map_or(NameProof::Subject, Link::name_proof);
        let store = &self.admin.context.store;
        let mut identity = identity.clone();
        identity.is_named_by_subject |= name_proof == NameProof::Claim;
        let users = store.authenticator(key).and_then(|record| user_source(&record));
        if let Some(source) = users {
            let sent = identity
                .subject
                .clone()
                .unwrap_or_else(|| source.id_type.pick(client.names()).to_owned());
            let name = source.locate(store, &key.chain, &key.id, &client.namespace, &sent);
            identity.user = name
                .find(store, &key.chain, &key.id)
                .and_then(|user| ClientIdentity::of_user(name, &user, user.last_login).user);
        }
        let login = AllowedLogin {
            chain: &key.chain,
            authenticator: &key.id,
            users,
            name_proof,
            identity: &identity,
            revision: self.admin.context.revision(),
            keeps_certificate: true,
        };
        let view = StoreView {
            chains: reconciler.chains(),
            store,
            sent: client,
            now: self.admin.context.clock.now(),
        };
        let mut rules = rules_at_login(login, view);
        let call = SourceCall {
            sent: client,
            patience: Patience::of(Waiter::Caller, super::chains::list::DEFAULT_TIMEOUT),
            clock: &*self.admin.context.clock,
        };
        rules.ask_sources(access, call).await;
        Some(rules.decide(access, client.names()))
    }

    /// The user in the namespace with which a name begins, if logins read the name in this way.
    pub fn claimed_user(&self, owner: &UserOwner, name: &str) -> Option<UserKey> {
        self.admin.directory.claimed_user(&self.within_scope(owner).ok()?, name)
    }

    /// Whether a login of this client finds a built-in user. `None` if the authenticator stores no users, the client has no name,
    /// or the caller may not see that namespace.
    pub fn has_user_of_client(&self, key: &AuthenticatorKey, client: &Credentials) -> Option<bool> {
        let store = &self.admin.context.store;
        let source = user_source(&store.authenticator(key)?)?;
        let name = source.id_type.pick(client.names());
        if name.is_empty() {
            return None;
        }
        let user = source.locate(store, &key.chain, &key.id, &client.namespace, name);
        let owner = self.within_scope(&UserOwner::new(key, user.namespace)).ok()?;
        Some(store.has_user(owner.chain(), owner.stored_id(), user.user_id))
    }

    /// The user that a login with this name finds.
    pub fn user_of_login(&self, owner: &UserOwner, name: &str) -> Result<User, AdminError> {
        match self.claimed_user(owner, name) {
            Some(claimed) => self.local_user(&claimed.owner(), &claimed.user_id),
            None => self.local_user(owner, name),
        }
    }

    /// Counting all users can take as long as reading them.
    pub async fn local_users(&self, mut request: UserListRequest, with_total: bool) -> Result<UserList, AdminError> {
        request.owner = self.within_scope(&request.owner)?;
        self.admin
            .directory
            .local_users(self.caller.role, request, with_total)
            .await
    }

    pub fn local_user(&self, owner: &UserOwner, user_id: &str) -> Result<User, AdminError> {
        Ok(self
            .admin
            .directory
            .local_user(&self.within_scope(owner)?, user_id)?
            .seen_by(self.caller.role))
    }

    /// The bad rows of an import as CSV, without a header: line, user, column, reason.
    pub async fn import_bad_rows(&self, import: &NodeImport) -> Result<Vec<u8>, AdminError> {
        self.admin.imports.import_bad_rows(import).await
    }

    /// All recorded changes without their differences, newest first.
    pub fn change_events(&self) -> impl Iterator<Item = AuditEvent> {
        self.admin.history.change_events(self.caller.role)
    }

    /// What a change did to its object, as a viewer sees it.
    pub fn differences_at(&self, revision: u64) -> Vec<Difference> {
        self.admin.history.differences_at(revision, Role::Viewer)
    }

    /// The versions of an object, newest first, with their differences from `compare_to` or the version before.
    pub fn versions(
        &self,
        object: &VersionedObject,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        self.admin.history.versions(self.caller.role, object, compare_to)
    }

    /// Empty unless the caller may list API keys.
    pub fn operators(&self) -> Vec<Arc<OperatorRecord>> {
        self.only_for(op::ListKeys::POLICY, self.admin.operators.operators())
    }

    pub fn has_key_named(&self, name: &str) -> bool {
        self.admin.operators.operators().iter().any(|key| key.name == name)
    }

    /// Empty unless the caller may list accounts.
    pub fn accounts(&self) -> Vec<Arc<AccountRecord>> {
        self.only_for(op::ListAccounts::POLICY, self.admin.operators.accounts())
    }

    /// The open sessions, newest first. For another account, empty unless the caller may list accounts.
    pub fn sessions_of(&self, account: &str) -> Vec<Arc<SessionRecord>> {
        let sessions = self.admin.sign_in.sessions_of(account);
        if !self.caller.is_key() && self.caller.id == account {
            return sessions;
        }
        self.only_for(op::ListAccounts::POLICY, sessions)
    }

    fn only_for<T>(&self, policy: Policy, items: Vec<T>) -> Vec<T> {
        match policy.check(&self.caller) {
            Ok(()) => items,
            Err(_) => Vec::new(),
        }
    }
}
