//! The applied state: users, authenticators, operators, settings. In memory, and kept on disk by sled. Also the journal.

mod action;
mod actor;
mod applied;
mod apply;
mod bans;
mod blocks;
mod changed_values;
mod cipher;
pub mod command;
mod data_dir;
mod database;
pub mod disk;
mod entry;
mod equal_hashes;
mod error;
mod fork;
pub mod format_0;
mod group_index;
mod handle;
mod history;
pub mod journal;
mod key;
mod lost_revisions;
mod namespaces;
mod operators;
mod paced_file;
mod pending_snapshot;
mod reply;
mod requests;
mod restrictions;
mod revocations;
mod rights_changes;
mod rule_sets;
mod second_factor;
mod secrets;
mod seen_by;
mod sign_in;
pub mod sites;
mod snapshot_file;
#[cfg(test)]
mod tests;
mod transaction;
mod typed_reply;
mod user_index;
mod user_list;
mod validity;
mod value;
mod version;
mod version_1_changes;
mod view;
mod write_behind;
mod write_response;
mod writer;

pub use portcullis_model::auth::{NewUser, UserChange};

pub use self::action::{ChangeAction, ChangedObject};
pub use self::actor::Actor;
pub use self::bans::BannedNames;
pub use self::changed_values::ChangedValue;
pub use self::cipher::{ClusterKeys, OpenKeys, WrappedKeys};
pub use self::command::{
    AuthenticatorChange, Command, ImportCounts, OnConflict, PasswordUpgrade, Position, SettingsChange, password_digest,
};
pub use self::entry::{CommittedEntry, Envelope, Origin, Payload, WriteOptions};
pub use self::error::StoreError;
pub use self::group_index::UserSet;
pub use self::handle::{JournalFacts, LoadedSnapshot, Settings, Store};
pub use self::history::{ChangeRecord, ChangeSummary, Version, VersionContent, VersionedObject};
pub use self::operators::{
    AccountChange, AccountRecord, InvitationRecord, KeyHandover, NewAccount, NewSession, OperatorRecord, Role,
    SecretHash, SessionRecord, SetupTokenRecord, account_name_error,
};
pub use self::paced_file::PacedFile;
pub use self::pending_snapshot::PendingSnapshot;
pub use self::reply::{Outcome, RecordLimit, Refusal, Reply};
pub use self::requests::import_request_id;
pub use self::restrictions::LiftedRestrictions;
pub use self::revocations::{Revocation, RevocationCause, RevocationPage, Revoked};
pub use self::rights_changes::{ChangedRights, name_bucket};
pub use self::rule_sets::RuleSetPage;
pub use self::second_factor::{RightCode, SecondFactorRecord};
pub use self::secrets::SecretText;
pub use self::seen_by::{Colleague, SeenBy};
pub use self::sign_in::{PROVIDER_ACCOUNT_PREFIX, ProviderIdentity, ProviderLink, SignInRecord};
pub use self::snapshot_file::{SNAPSHOT_FORMAT, SnapshotHeader, snapshot_format};
pub use self::typed_reply::{
    AuthenticatorDeletion, DeletionCounts, RemovedBans, TypedCommand, TypedOutcome, TypedReply, WrittenUser,
};
pub use self::user_list::{UserPage, UserQuery};
pub use self::validity::{AuthenticatorState, NamespaceDeletion};
pub use self::value::exceeded_user_limit;
pub use self::version::{NEWEST_VERSION, check_version};
pub use self::version_1_changes::Version1Change;
pub use self::view::AppliedState;
pub use self::write_response::{FirstAttempt, WriteResponse};
