//! Records of who changed what, and the versions of settings.

use serde::{Deserialize, Serialize};

use super::command::{Command, Origin, shortened};
use super::key;
use crate::auth::{AuthenticatorKey, AuthenticatorRecord, ChainRules, ClusterSettings, Timestamp};

/// One change. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRecord {
    pub revision: u64,
    pub at: Timestamp,
    /// The id of an API key, or the name of an account.
    pub by: String,
    pub origin: Origin,
    pub request_id: String,
    pub summary: ChangeSummary,
    /// Users that an import or a deletion has changed.
    pub users: u64,
}

/// What a command changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSummary {
    /// Such as `created user`.
    pub action: String,
    /// The chain and authenticator, as far as the change is about one.
    pub owner: AuthenticatorKey,
    /// Of a user, an operator or a node.
    pub name: String,
    /// The changed fields of objects that have no versions.
    pub detail: String,
}

/// An object that has versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VersionedObject {
    Authenticator(AuthenticatorKey),
    /// Of the chain with this name.
    Order(String),
    /// Of the chain with this name.
    Rules(String),
    Settings,
}

impl VersionedObject {
    /// The key of its present record.
    pub(super) fn key(&self) -> Vec<u8> {
        match self {
            Self::Authenticator(owner) => key::authenticator(&owner.chain, &owner.id),
            Self::Order(chain) => key::chain(chain),
            Self::Rules(chain) => key::chain_rules(chain),
            Self::Settings => vec![key::SETTINGS],
        }
    }
}

/// An object as a change has left it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub object: VersionedObject,
    pub revision: u64,
    /// The revision of the version before; 0 for the first one.
    pub previous: u64,
    pub at: Timestamp,
    pub by: String,
    /// `None` if the change has deleted it.
    pub content: Option<VersionContent>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionContent {
    Authenticator(AuthenticatorRecord),
    Order(Vec<String>),
    Rules(ChainRules),
    Settings(ClusterSettings),
}

impl Command {
    /// The objects that get a new version.
    pub(super) fn versioned_objects(&self) -> Vec<VersionedObject> {
        use VersionedObject::{Authenticator, Order, Rules, Settings};
        match self {
            Self::CreateAuthenticator(record) => {
                vec![Authenticator(record.key.clone()), Order(record.key.chain.clone())]
            }
            Self::DeleteAuthenticator { key } => vec![Authenticator(key.clone()), Order(key.chain.clone())],
            Self::UpdateAuthenticator { key, .. } => vec![Authenticator(key.clone())],
            Self::MoveAuthenticator { key, .. } => vec![Order(key.chain.clone())],
            Self::ReorderAuthenticators { chain, .. } => vec![Order(chain.clone())],
            Self::UpdateChainRules { chain, .. } => vec![Rules(chain.clone())],
            Self::UpdateSettings { .. } => vec![Settings],
            _ => Vec::new(),
        }
    }

    /// `None` for sessions and for routine writes of the nodes.
    pub fn summary(&self) -> Option<ChangeSummary> {
        let chain = |chain: &str| AuthenticatorKey {
            chain: chain.to_owned(),
            id: String::new(),
        };
        let cluster = chain("");
        let (action, owner, name): (_, _, &str) = match self {
            Self::CreateUsers { users } => ("created user", users.first()?.0.owner(), &users.first()?.0.user_id),
            Self::UpdateUser { key, .. } => ("changed user", key.owner(), &key.user_id),
            Self::DeleteUser { key, .. } => ("deleted user", key.owner(), &key.user_id),
            Self::RestoreUser { key, .. } => ("restored user", key.owner(), &key.user_id),
            Self::DeleteUsers { owner, .. } => ("deleted users", owner.clone(), ""),
            Self::BootstrapUsers { rows, .. } if rows.is_empty() => return None,
            Self::ImportUsers { owner, .. } | Self::BootstrapUsers { owner, .. } => {
                ("imported users", owner.clone(), "")
            }
            Self::CreateAuthenticator(record) => ("created authenticator", record.key.clone(), ""),
            Self::UpdateAuthenticator { key, change } => match (&change.settings, change.enabled) {
                (None, Some(true)) => ("enabled authenticator", key.clone(), ""),
                (None, Some(false)) => ("disabled authenticator", key.clone(), ""),
                _ => ("changed authenticator", key.clone(), ""),
            },
            Self::DeleteAuthenticator { key } => ("deleted authenticator", key.clone(), ""),
            Self::MoveAuthenticator { key, .. } => ("moved authenticator", key.clone(), ""),
            Self::ReorderAuthenticators { chain: name, .. } => ("reordered chain", chain(name), ""),
            Self::UpdateChainRules { chain: name, .. } => ("changed permissions", chain(name), ""),
            Self::CreateOperator(record) => ("created API key", cluster, &record.id),
            Self::RotateOperator { id, .. } => ("rotated API key", cluster, id),
            Self::DeleteOperator { id } => ("deleted API key", cluster, id),
            Self::InitializeCluster { .. } => ("created cluster", cluster, ""),
            Self::IssueSetupToken(_) => ("created setup token", cluster, ""),
            Self::CreateFirstAccount { account, .. } | Self::CreateAccount { account } => {
                ("created account", cluster, &account.name)
            }
            Self::UpdateAccount { name, .. } => ("changed account", cluster, name),
            Self::DeleteAccount { name } => ("deleted account", cluster, name),
            Self::UpdateSettings { .. } => ("changed cluster settings", cluster, ""),
            Self::RecordRestore(id) => ("restored cluster", cluster, id),
            Self::RevokeJoinSecret(_) => ("revoked shared secret", cluster, ""),
            Self::SetClusterVersion(version) => ("finalised version", cluster, &version.to_string()),
            #[cfg(feature = "next-version")]
            Self::NextVersionProbe => ("tested version", cluster, ""),
            Self::RetireNode { id, .. } => ("removed node", cluster, &id.to_string()),
            Self::SetKeyRing(keys) if keys.has_old_records => ("rotated encryption keys", cluster, ""),
            Self::OpenSession { .. }
            | Self::RenewSession { .. }
            | Self::ConfirmSession { .. }
            | Self::EndSession { .. }
            | Self::EndOtherSessions { .. }
            | Self::UpgradePasswords { .. }
            | Self::RotateKeys { .. }
            | Self::SetKeyRing(_)
            | Self::RewriteRecords(_)
            | Self::RecordKeyUse(_) => return None,
        };
        Some(ChangeSummary {
            action: action.to_owned(),
            owner,
            name: shortened(name),
            detail: shortened(&self.detail()),
        })
    }

    fn detail(&self) -> String {
        let named = |is_changed: bool, name: &str| is_changed.then(|| name.to_owned());
        let role = |role| format!("role {role:?}").to_lowercase();
        let parts = match self {
            Self::CreateUsers { users } => {
                let others = users
                    .iter()
                    .skip(1)
                    .map(|(key, _)| Some(format!("also in {}", key.authenticator)));
                others
                    .chain([named(users.iter().any(|(_, user)| user.is_superuser), "superuser")])
                    .collect()
            }
            Self::UpdateUser { change, .. } => vec![
                named(change.password.is_some(), "password"),
                change
                    .is_superuser
                    .map(|is| if is { "superuser" } else { "no superuser" }.to_owned()),
                change
                    .disabled
                    .map(|is| if is { "disabled" } else { "enabled" }.to_owned()),
                named(change.expires_at.is_some(), "expiry"),
                named(change.attributes.is_some(), "attributes"),
                named(change.acl.is_some(), "permissions"),
            ],
            Self::DeleteUsers { user_ids, .. } => return user_ids.join(", "),
            Self::CreateOperator(record) => vec![Some(record.name.clone()), Some(role(record.role))],
            Self::CreateFirstAccount { account, .. } | Self::CreateAccount { account } => return role(account.role),
            Self::UpdateAccount { change, .. } => {
                vec![change.role.map(role), named(change.password.is_some(), "password")]
            }
            _ => Vec::new(),
        };
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}
