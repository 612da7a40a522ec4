//! The replicated changes. Each is a type that implements [`Definition`], and a line in the list below.

mod accounts;
mod authenticators;
mod bans;
mod cluster;
mod configuration;
mod deleted_users;
mod end_logins;
mod following;
mod import;
mod invitations;
mod keys;
mod last_logins;
mod many_users;
mod matches;
mod namespaces;
mod nodes;
mod operators;
mod provider_accounts;
mod rotation;
mod rule_sets;
mod rules;
mod second_factor;
mod sessions;
mod sign_in;
mod sites;
mod switch;
mod twins;
mod users;

use std::sync::Arc;

use portcullis_model::auth::{AuthenticatorRecord, ChainRules, ClusterSettings, namespace_error};
pub use portcullis_model::auth::{NewUser, UserChange};
use serde::{Deserialize, Serialize};

pub use self::authenticators::{AuthenticatorChange, Position};
pub use self::bans::{BanKey, NewBan};
pub use self::cluster::SettingsChange;
pub use self::configuration::ConfigurationStep;
pub(super) use self::deleted_users::drop_expired;
pub use self::following::CopyStep;
pub(crate) use self::import::was_upgraded_from;
pub use self::import::{ImportCounts, OnConflict};
pub use self::keys::RewrittenRecord;
pub use self::last_logins::RecordedLogin;
pub use self::many_users::{EditCounts, KeptPassword, UserEdit};
pub use self::matches::{DeclaredObject, MatchRecord, MatchedObject};
pub use self::provider_accounts::{AccountRights, SessionStep};
pub use self::rotation::Rotation;
pub use self::rule_sets::NewRuleSet;
pub use self::sign_in::ProviderChange;
pub use self::twins::WithTwins;
pub(super) use self::users::to_key as user_place;
pub use self::users::{PasswordUpgrade, digest as password_digest};
use super::error::StoreError;
use crate::encryption::secrets::SecretField;
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::operators::records::{AccountRecord, OperatorRecord, Role};
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::actor::Actor;
use crate::writes::entry::WriteOptions;
use crate::writes::reply::{Refusal, Reply};
use crate::writes::typed_reply::{
    AuthenticatorDeletion, DeletionCounts, RemovedBans, TypedCommand, TypedReply, WrittenUser,
};

/// The longest name, in bytes.
const MAX_NAME: usize = 1024;
const MAX_REQUEST_ID: usize = 256;

type ApplyResult = Result<Reply, ApplyError>;

/// Finds the password hashes and settings in a command. `None` if it never has any.
type Secrets<C> = Option<fn(&mut C) -> Vec<SecretField<'_>>>;

/// All that the store and the cluster know about one command. Items that are unsafe to forget have no default.
trait Definition: TypedCommand {
    /// The first cluster version that knows this command. A command that is added after a release needs a new version.
    const SINCE: u32;

    /// The role that its author needs, unless a node writes it. `None` if a session or a token authorizes it.
    const ROLE: Option<Role>;

    /// The secrets are encrypted before the command enters the log.
    const SECRETS: Secrets<Self>;

    /// Whether the command is accepted when disks are almost full: deletions, changes that can take rights away, and what operators need to
    /// sign in for them.
    const IS_ALLOWED_ON_LOW_DISK: bool = false;

    /// Whether applying it takes only microseconds, whatever the state holds.
    const IS_QUICK: bool = false;

    /// A command overrides this if its role depends on its values or on its author.
    fn required_role(&self, _by: &str) -> Option<Role> {
        Self::ROLE
    }

    /// Describes the command for the history and the audit log. `None` for sessions and for routine writes of the nodes.
    fn summary(&self) -> Option<ChangeSummary>;

    /// The objects that get a new version.
    fn versioned_objects(&self) -> Vec<VersionedObject> {
        Vec::new()
    }

    /// Changes the state. A refusal undoes all its writes. The result is stored with the request id, so records belong in
    /// [`Self::reply`].
    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult;

    /// The record that the command has written, as it is stored now. The caller gets it instead of [`Reply::Done`].
    fn reply(&self, _tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        Ok(None)
    }

    /// Whether the command differs from an accepted command with the same request id, which returned `first`. `None`: their summaries decide.
    fn is_other_change(&self, _tx: &Transaction<'_>, _first: &Reply) -> Option<bool> {
        None
    }
}

/// Exports the listed types, and declares [`Command`] with a variant for each. Its methods call those of the [`Definition`].
macro_rules! commands {
    ($($(#[$condition:meta])* $file:ident::$name:ident -> $reply:ty,)*) => {
        $(
            $(#[$condition])*
            pub use self::$file::$name;

            $(#[$condition])*
            impl TypedCommand for $name {
                type Reply = $reply;
            }

            $(#[$condition])*
            impl From<$name> for Command {
                fn from(command: $name) -> Self {
                    Self::$name(command)
                }
            }
        )*

        /// A replicated change. It is refused if what it changes does not exist, or what it creates does, unless noted otherwise.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Command {
            $($(#[$condition])* $name($name),)*
        }

        impl Command {
            pub const fn since(&self) -> u32 {
                match self { $($(#[$condition])* Self::$name(_) => $name::SINCE,)* }
            }

            pub fn is_allowed_on_low_disk(&self) -> bool {
                match self.without_twins() { $($(#[$condition])* Self::$name(_) => $name::IS_ALLOWED_ON_LOW_DISK,)* }
            }

            pub const fn is_quick(&self) -> bool {
                match self { $($(#[$condition])* Self::$name(_) => $name::IS_QUICK,)* }
            }

            /// The role that the author needs. The nodes need none.
            pub fn required_role(&self, options: &WriteOptions) -> Option<Role> {
                let Actor::Operator(by) = &options.by else {
                    return None;
                };
                match self { $($(#[$condition])* Self::$name(command) => command.required_role(by),)* }
            }

            pub(super) fn secrets(&mut self) -> Vec<SecretField<'_>> {
                let secrets = match self { $($(#[$condition])* Self::$name(command) => $name::SECRETS.map(move |find| find(command)),)* };
                secrets.unwrap_or_default()
            }

            pub fn summary(&self) -> Option<ChangeSummary> {
                match self { $($(#[$condition])* Self::$name(command) => command.summary(),)* }
            }

            pub(super) fn versioned_objects(&self) -> Vec<VersionedObject> {
                match self { $($(#[$condition])* Self::$name(command) => command.versioned_objects(),)* }
            }

            pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
                match self { $($(#[$condition])* Self::$name(command) => command.apply(tx),)* }
            }

            pub(super) fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Reply>, StoreError> {
                match self { $($(#[$condition])* Self::$name(command) => Ok(command.reply(tx)?.map(TypedReply::into_stored)),)* }
            }

            pub(super) fn is_other_change(&self, tx: &Transaction<'_>, first: &Reply) -> Option<bool> {
                match self { $($(#[$condition])* Self::$name(command) => command.is_other_change(tx, first),)* }
            }
        }
    };
}

// Each line has a command and the type of its reply.
// The log identifies a command by its position in format 1, and by its name in format 2. A new one goes to the end.
commands! {
    users::CreateUsers -> WrittenUser,
    users::UpdateUser -> WrittenUser,
    users::DeleteUser -> (),
    deleted_users::RestoreUser -> WrittenUser,
    users::DeleteUsers -> DeletionCounts,
    import::ImportUsers -> ImportCounts,
    import::BootstrapUsers -> ImportCounts,
    users::UpgradePasswords -> (),
    authenticators::CreateAuthenticator -> Box<AuthenticatorRecord>,
    authenticators::UpdateAuthenticator -> Box<AuthenticatorRecord>,
    authenticators::DeleteAuthenticator -> AuthenticatorDeletion,
    authenticators::MoveAuthenticator -> Vec<AuthenticatorRecord>,
    authenticators::ReorderAuthenticators -> Vec<AuthenticatorRecord>,
    operators::CreateOperator -> Arc<OperatorRecord>,
    operators::DeleteOperator -> (),
    accounts::InitializeCluster -> (),
    accounts::IssueSetupToken -> (),
    accounts::CreateFirstAccount -> (),
    accounts::CreateAccount -> Arc<AccountRecord>,
    accounts::UpdateAccount -> Arc<AccountRecord>,
    accounts::DeleteAccount -> (),
    sessions::OpenSession -> (),
    sessions::RenewSession -> (),
    sessions::ConfirmSession -> (),
    sessions::EndSession -> (),
    sessions::EndOtherSessions -> (),
    cluster::UpdateSettings -> Arc<ClusterSettings>,
    nodes::RetireNode -> (),
    keys::RotateKeys -> (),
    rules::UpdateChainRules -> Arc<ChainRules>,
    operators::RotateOperator -> Arc<OperatorRecord>,
    keys::SetKeyRing -> (),
    keys::RewriteRecords -> (),
    operators::RecordKeyUse -> (),
    cluster::RecordRestore -> (),
    cluster::SetClusterVersion -> (),
    nodes::RevokeJoinSecret -> (),
    rotation::RotatePasswords -> WrittenUser,
    last_logins::RecordLogins -> (),
    rule_sets::SetRuleSets -> (),
    bans::AddBans -> (),
    bans::RemoveBans -> RemovedBans,
    namespaces::DeleteNamespace -> DeletionCounts,
    configuration::ApplyConfiguration -> (),
    end_logins::EndLogins -> (),
    end_logins::AnnounceEndOfTickets -> (),
    nodes::ConfirmRemoval -> (),
    matches::RecordMatches -> (),
    namespaces::DeleteNamespaceOfTokens -> DeletionCounts,
    nodes::AdmitNode -> (),
    many_users::EditUsers -> EditCounts,
    many_users::RotateUsers -> EditCounts,
    accounts::DeleteAccountAndKeys -> (),
    invitations::InviteAccount -> Arc<AccountRecord>,
    invitations::AcceptInvitation -> (),
    second_factor::SetSecondFactor -> (),
    second_factor::RemoveSecondFactor -> Arc<AccountRecord>,
    second_factor::RecordWrongCode -> (),
    second_factor::OpenSessionWithCode -> (),
    sign_in::UpdateSignIn -> (),
    sign_in::SetProviderDraft -> (),
    provider_accounts::SetProviderAccount -> (),
    provider_accounts::UseProviderSignIn -> (),
    sites::CreateSite -> (),
    sites::UpdateSite -> (),
    sites::RotateSiteKey -> (),
    sites::AcceptRestore -> (),
    sites::DeleteSite -> (),
    following::Follow -> (),
    following::Unfollow -> (),
    following::UpdateCopy -> (),
    twins::ChangeWithTwins -> Reply,
    following::LiftSiteLimits -> (),
    following::BeginSiteRun -> (),
    sites::ForgetMachine -> (),
    #[cfg(feature = "next-version")]
    cluster::NextVersionProbe -> (),
}

/// Checks a name. It becomes part of a key, whose parts are separated by NUL.
fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(Refusal::invalid(field, "must not be empty"));
    }
    check_text(field, name, MAX_NAME)
}

/// Accepts an empty name, which means no namespace.
fn check_namespace(name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Ok(());
    }
    match namespace_error(name) {
        Some(why) => Err(Refusal::invalid("namespace", why)),
        None => Ok(()),
    }
}

/// Checks text that is stored next to a name. It can be empty.
fn check_note(field: &str, text: &str) -> Result<(), Refusal> {
    check_text(field, text, MAX_NAME)
}

pub(super) fn check_options(options: &WriteOptions) -> Result<(), Refusal> {
    check_text("by", options.by.name(), MAX_NAME)?;
    check_text("request_id", &options.request_id, MAX_REQUEST_ID)
}

fn check_text(field: &str, text: &str, limit: usize) -> Result<(), Refusal> {
    if text.len() > limit {
        let why = format!("has {} bytes, the limit is {limit}", text.len());
        return Err(Refusal::invalid(field, why));
    }
    if text.contains('\0') {
        return Err(Refusal::invalid(field, "must not contain NUL"));
    }
    Ok(())
}
