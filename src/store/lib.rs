//! The applied state: users, authenticators, operators, settings. In memory, and kept on disk by sled. Also the journal.
//!
//! # Decisions
//!
//! - **Two storage engines.** A sled flush does not survive every power loss, so sled holds only what can be rebuilt.
//!   redb checksums its pages and syncs each commit, so it holds votes and the log.
//! - **Logins read from memory.** Concurrent readers of sled can see half of a batch, and its point reads take
//!   microseconds. The large tables are sorted blocks, the same in memory as in sled, which is read at start. After a
//!   node has switched to a snapshot, readers use sled until the new blocks have replaced the old ones in memory.
//! - **sled is behind.** A write waits only for the log. sled gets the changed blocks in one batch about once a second,
//!   and is synced before the log is purged. After a crash the log replays the rest.
//! - **Encryption at the edge of the store.** Other modules see plain text, and apply sees ciphertext. Settings are
//!   encrypted as a whole, so a new field cannot be forgotten. Where apply compares hashes, the leader first gives them
//!   the data keys of the stored ones (`store/encryption/equal_hashes.rs`).
//! - **A namespace is part of the owner of a user** (`UserOwner`, stored as `ID/NAMESPACE`). So all that is keyed by
//!   the owner is keyed by the namespace, and a login costs one lookup however many there are.
//! - **Groups have no stored list of members.** Each node counts them while it loads and changes users. It keeps the
//!   names of a small group, and only the first and last name of a large one (`store/state/group_index.rs`).

mod apply;
pub mod command;
pub mod disk;
mod encryption;
mod error;
mod handle;
mod history;
pub mod journal;
pub mod legacy;
mod operators;
mod reads;
mod revocations;
pub mod sites;
mod snapshots;
mod state;
#[cfg(test)]
mod tests;
mod version;
mod writes;

pub use portcullis_model::auth::{NewUser, UserChange};

pub use self::command::{
    AuthenticatorChange, Command, ImportCounts, OnConflict, PasswordUpgrade, Position, SettingsChange, password_digest,
};
pub use self::error::StoreError;
pub use self::handle::{JournalFacts, LoadedSnapshot, Settings, Store};
pub use self::version::{NEWEST_VERSION, check_version};
pub use crate::encryption::cipher::{ClusterKeys, OpenKeys, WrappedKeys};
pub use crate::encryption::secrets::SecretText;
pub use crate::history::action::{ChangeAction, ChangedObject};
pub use crate::history::changed_values::ChangedValue;
pub use crate::history::changes::{ChangeRecord, ChangeSummary, Version, VersionContent, VersionedObject};
pub use crate::legacy::version_1_changes::Version1Change;
pub use crate::operators::records::{
    AccountChange, AccountRecord, InvitationRecord, KeyHandover, NewAccount, NewSession, OperatorRecord, Role,
    SecretHash, SessionRecord, SetupTokenRecord, account_name_error,
};
pub use crate::operators::second_factor::{RightCode, SecondFactorRecord};
pub use crate::operators::seen_by::{Colleague, SeenBy};
pub use crate::operators::sign_in::{PROVIDER_ACCOUNT_PREFIX, ProviderIdentity, ProviderLink, SignInRecord};
pub use crate::reads::bans::BannedNames;
pub use crate::reads::rule_sets::RuleSetPage;
pub use crate::reads::user_list::{UserPage, UserQuery};
pub use crate::revocations::log::{Revocation, RevocationCause, RevocationPage, Revoked};
pub use crate::revocations::rights_changes::{ChangedRights, name_bucket};
pub use crate::revocations::validity::{AuthenticatorState, NamespaceDeletion};
pub use crate::snapshots::paced_file::PacedFile;
pub use crate::snapshots::pending_snapshot::PendingSnapshot;
pub use crate::snapshots::snapshot_file::{SNAPSHOT_FORMAT, SnapshotHeader, snapshot_format};
pub use crate::state::group_index::UserSet;
pub use crate::state::value::exceeded_user_limit;
pub use crate::state::view::AppliedState;
pub use crate::writes::actor::Actor;
pub use crate::writes::entry::{CommittedEntry, Envelope, Origin, Payload, WriteOptions};
pub use crate::writes::reply::{Outcome, RecordLimit, Refusal, Reply};
pub use crate::writes::requests::import_request_id;
pub use crate::writes::restrictions::LiftedRestrictions;
pub use crate::writes::typed_reply::{
    AuthenticatorDeletion, DeletionCounts, RemovedBans, TypedCommand, TypedOutcome, TypedReply, WrittenUser,
};
pub use crate::writes::write_response::{FirstAttempt, WriteResponse};
