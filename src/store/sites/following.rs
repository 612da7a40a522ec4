//! What a site stores about its centre and its copy, and the guard that keeps the copy read-only.

use std::sync::Arc;

use portcullis_model::auth::{
    Ban, ClientSelector, ClusterSettings, LastLogin, Moment, Since, Timestamp, UserKey, UserRecord, is_unset,
};
use serde::{Deserialize, Serialize};

use super::copied::{CopiedChain, CopiedRecord, Position, decision_settings};
use crate::command::Command;
use crate::encryption::secrets::SecretText;
use crate::handle::Store;
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};
use crate::writes::reply::Refusal;

/// Within this difference, the clocks of a site and its centre count as equal. A call can take a good part of it on a bad line.
pub const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The centre that this cluster follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Following {
    /// The name of this site at the centre.
    pub site: String,
    pub endpoints: Vec<String>,
    /// The key of the site and its certificates. They are encrypted here; see [`Store::centre_credentials`].
    pub credentials: SecretText,
    /// The first copy may replace what the site has in that chain.
    pub replaces_chain: bool,
    /// The revision at which the site began to follow in this way.
    pub since_revision: u64,
    pub revision: u64,
    pub state: CopyState,
}

/// How far the site is. Only its leader writes this.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyState {
    /// The digest of the copy that is in force. `None` before the first one.
    pub digest: Option<u64>,
    /// When the copy was last known to be equal to the scope, by the clock of the site.
    pub confirmed_at: Timestamp,
    /// The age of the copy when this state was written. A clock that is set back does not lower it.
    pub age_ms: u64,
    /// The epoch and the revision of the centre at `confirmed_at`.
    pub epoch: u64,
    pub centre_revision: u64,
    /// The centre has had an older state within this epoch.
    pub is_held: bool,
    /// The centre has deleted the site, and the copy is erased.
    pub is_deleted: bool,
    /// Why the last attempt has failed.
    pub problem: Option<String>,
    /// While an update takes several pages: the records that the site has with those that are staged, and all of the scope.
    pub progress: Option<(u64, u64)>,
    /// How far the clock of the site was ahead of that of the centre then.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub clock_ahead_ms: i64,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub last_change: Option<CentreChange>,
}

impl CopyState {
    /// A slow clock that has reached the centre's time of then can have been set right, and that step is no time without the line.
    pub fn age_ms_by_clock(&self, now: Timestamp) -> u64 {
        let shown = now.0.saturating_sub(self.confirmed_at.0);
        let behind = self.clock_ahead_ms.min(0).unsigned_abs();
        if shown.saturating_add(CLOCK_TOLERANCE_MS) < behind {
            return shown;
        }
        shown.saturating_sub(behind)
    }
}

/// Names a change of the centre. Its time tells it from one that got the same number after a return to an older disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CentreChange {
    pub number: u64,
    pub at: Timestamp,
}

/// A change that waits for the switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedChange {
    #[serde(with = "serde_bytes")]
    pub(crate) key: Vec<u8>,
    /// `None` deletes the record.
    pub(crate) new: Option<StagedRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StagedRecord {
    pub(crate) fingerprint: u64,
    pub(crate) record: CopiedRecord,
    /// The size of the record as it was sent.
    pub(crate) bytes: usize,
}

/// Marks a record as a part of the copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyMark {
    pub(crate) fingerprint: u64,
    /// From when the logins that depend on the record are valid at the centre. If this changes, those of the site end too.
    pub(crate) logins_from: Moment,
    /// The record as the centre has sent it, if it is a ban.
    pub(crate) centre_ban: Option<Box<Ban>>,
    /// The site's own ban of the same name. It remains when the centre lifts its ban.
    pub(crate) own_ban: Option<Box<Ban>>,
}

pub struct UserLogin {
    pub user: UserKey,
    pub login: LastLogin,
    /// The revision of the last rotation of its password.
    pub rotated_at: u64,
}

impl StagedChange {
    /// `None` if the change deletes a record.
    pub fn record(&self) -> Option<&CopiedRecord> {
        self.new.as_ref().map(|new| &new.record)
    }

    /// About how much the change adds to an entry of the log.
    pub fn bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        OVERHEAD + self.key.len() + self.new.as_ref().map_or(0, |new| new.bytes)
    }
}

impl Store {
    /// `None` unless this cluster is a site.
    pub fn following(&self) -> Option<Arc<Following>> {
        self.view().decoded.load().following.clone()
    }

    /// `None` unless this cluster is a site with a copy.
    pub fn copied_chain(&self) -> Option<Arc<CopiedChain>> {
        self.view().decoded.load().copied_chain.clone()
    }

    /// The scope by which this cluster decides. It outlasts `unfollow`, because the cluster still lacks what is outside of it.
    pub fn site_limits(&self) -> Option<Arc<CopiedChain>> {
        self.view().decoded.load().site_limits().cloned()
    }

    /// Whether this chain is the copy of a site, or still has the limits of one.
    pub fn is_chain_of_site(&self, chain: &str) -> bool {
        self.site_limits().is_some_and(|copy| copy.scope.chain == chain)
    }

    /// The tenant to which this site limits all its brokers.
    pub fn site_namespace(&self) -> Option<String> {
        self.site_limits()?.scope.namespace.clone()
    }

    /// If this site has erased its copy, no snapshot and no entry of the log from before this revision may remain.
    pub fn erased_before(&self) -> Option<u64> {
        let following = self.following()?;
        following.state.is_deleted.then_some(following.revision)
    }

    pub fn centre_credentials(&self, following: &Following) -> SecretText {
        let mut credentials = following.credentials.clone();
        let decoded = self.view().decoded.load();
        decoded.decrypt(&[key::FOLLOWING], credentials.expose_mut());
        credentials
    }

    /// The number of records that the centre has sent, without those that are only staged.
    pub fn copied_records(&self) -> u64 {
        self.view().blocks.count(&[key::COPY_MARKS])
    }

    pub fn is_copied_ban(&self, namespace: &str, subject: &ClientSelector) -> bool {
        let mark = key::copy_mark(&Position::of(&key::ban(namespace, subject)));
        self.view().read(&mark, |mark| mark.is_some())
    }

    /// The last login of each user of a chain that has one. Blocking.
    pub fn last_logins_in(&self, chain: &str) -> Vec<UserLogin> {
        let view = self.view_for_long();
        let mut logins = Vec::new();
        for (owner, _) in view.blocks.prefixes(&key::within_chain(key::USERS, chain), usize::MAX) {
            for (key, bytes) in view.blocks.records_from(&owner, &owner) {
                if let Ok(user) = value::decode::<UserRecord>(&bytes)
                    && user.last_login.time().is_some()
                {
                    logins.extend(key::to_user(&key).map(|key| UserLogin {
                        user: key,
                        login: user.last_login,
                        rotated_at: user.old_password.since_revision,
                    }));
                }
            }
        }
        logins
    }

    /// The copy, if it is of this chain and can lack users.
    pub(crate) fn partial_copy(&self, chain: &str) -> Option<Arc<CopiedChain>> {
        self.site_limits()
            .filter(|copy| copy.scope.chain == chain && copy.scope.is_partial())
    }
}

/// Refuses a command of the site itself that has written to its copy. It looks at the written keys, so it holds for every command.
pub(crate) fn check_own_write(tx: &Transaction<'_>, command: &Command) -> Result<(), ApplyError> {
    if !tx.exists(&[key::COPIED_CHAIN]) {
        return Ok(());
    }
    // These commands keep the copy. Those of bans change only the bans of the site itself.
    let is_harmless = matches!(
        command,
        Command::UpdateCopy(_)
            | Command::RecordLogins(_)
            | Command::RewriteRecords(_)
            | Command::SetClusterVersion(_)
            | Command::AddBans(_)
            | Command::RemoveBans(_)
    );
    if is_harmless {
        return Ok(());
    }
    let copy: CopiedChain = tx.require("copy", "", &[key::COPIED_CHAIN])?;
    for written in tx.written_keys() {
        if let Some(what) = copied_object(tx, &copy, written)? {
            return Err(copy_refusal(tx, what));
        }
    }
    Ok(())
}

pub(super) fn copy_refusal(tx: &Transaction<'_>, what: String) -> ApplyError {
    match tx.require::<Following>("centre", "", &[key::FOLLOWING]) {
        Ok(following) => {
            let centre = following.endpoints.into_iter().next().unwrap_or_default();
            Refusal::Copied { what, centre }.into()
        }
        Err(error) => error,
    }
}

/// Names the object with this key, if the centre decides about it.
fn copied_object(tx: &Transaction<'_>, copy: &CopiedChain, written: &[u8]) -> Result<Option<String>, ApplyError> {
    let chain = &copy.scope.chain;
    if key::is_of_chain(written, chain) {
        return Ok(Some(format!("the chain `{chain}`")));
    }
    let what = match written.first() {
        Some(&key::BANS) if tx.exists(&key::copy_mark(&Position::of(written))) => "this ban",
        Some(&key::DELETED_NAMESPACES) => "the list of namespaces",
        Some(&key::SETTINGS) => {
            let settings: ClusterSettings = tx.get(written)?.unwrap_or_default();
            if decision_settings(&settings) == copy.settings {
                return Ok(None);
            }
            "each setting that affects a decision"
        }
        _ => return Ok(None),
    };
    Ok(Some(what.to_owned()))
}
