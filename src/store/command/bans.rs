//! Adds and removes bans.

use portcullis_model::auth::encoding::Since;
use portcullis_model::auth::{Ban, ClientSelector, Timestamp, UserOwner, is_unset};
use serde::{Deserialize, Serialize, Serializer};

use super::{ApplyResult, Definition, Secrets, check_name, check_namespace, check_note};
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::sites::{own_ban, require_no_ban_of_centre, set_own_ban};
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::{Refusal, Reply};

/// A ban to be added. The log stores it as a tuple.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct NewBan {
    pub subject: ClientSelector,
    /// `None` bans for good.
    pub until: Option<Timestamp>,
    pub reason: String,
    /// This takes no bytes while it is unset.
    #[serde(default)]
    pub spares_tenants: bool,
}

#[derive(Serialize)]
#[serde(transparent)]
struct NewFlag(#[serde(serialize_with = "Since::<4>::serialize")] bool);

impl Serialize for NewBan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            subject,
            until,
            reason,
            spares_tenants,
        } = self;
        if *spares_tenants {
            return (subject, until, reason, NewFlag(true)).serialize(serializer);
        }
        (subject, until, reason).serialize(serializer)
    }
}

/// Adds bans with their expiry and reason, or replaces them. A ban neither ends earlier nor spares more than before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddBans {
    pub namespace: String,
    pub bans: Vec<NewBan>,
    /// Refuses bans that exist and have not expired.
    pub only_new: bool,
    /// The chain whose file has these bans. It is empty for bans that an operator adds, and these then belong to no file.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub file_of: String,
}

impl AddBans {
    fn files_after(&self, old: Option<&Ban>) -> Vec<String> {
        if self.file_of.is_empty() {
            return Vec::new();
        }
        let mut chains = old.map(|old| old.files_of.clone()).unwrap_or_default();
        if !chains.contains(&self.file_of) {
            chains.push(self.file_of.clone());
        }
        chains
    }

    /// Whether a file brings a ban that exists with the same end. Files are compared to the second.
    fn takes_over(&self, old: &Ban, until: Option<Timestamp>) -> bool {
        let second = |end: Timestamp| end.0 / 1000;
        !self.file_of.is_empty() && old.until.map(second) == until.map(second)
    }
}

impl Definition for AddBans {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let NewBan { subject, reason, .. } = self.bans.first()?;
        let action = match subject {
            ClientSelector::Username(_) => ChangeAction::BannedUserName,
            ClientSelector::ClientId(_) => ChangeAction::BannedClientId,
            ClientSelector::Network(_) => ChangeAction::BannedAddress,
        };
        Some(summary(action, &self.namespace, subject, self.bans.len(), reason))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        check_namespace(&self.namespace)?;
        check_note("file_of", &self.file_of)?;
        for NewBan {
            subject,
            until,
            reason,
            spares_tenants,
        } in &self.bans
        {
            check_name("value", &subject.to_string())?;
            check_note("reason", reason)?;
            let key = key::ban(&self.namespace, subject);
            let old = own_ban(tx, &key)?.filter(|old| old.is_active(tx.at));
            let is_taken_over = old.as_ref().is_some_and(|old| self.takes_over(old, *until));
            if self.only_new && old.is_some() && !is_taken_over {
                return Err(Refusal::already_exists("ban", &subject.to_string()).into());
            }
            let mut ban = Ban {
                namespace: self.namespace.clone(),
                subject: subject.clone(),
                until: *until,
                reason: reason.clone(),
                created_at: tx.at,
                created_by: tx.author().to_owned(),
                spares_tenants: *spares_tenants,
                tenants_until: None,
                files_of: self.files_after(old.as_ref()),
            };
            if let Some(old) = old {
                let files_of = ban.files_of.clone();
                match ban.merged_with(&old) {
                    Some(merged) if !is_taken_over => ban = merged,
                    _ => {
                        if files_of != old.files_of {
                            set_own_ban(tx, "file_of", key, Some(&Ban { files_of, ..old }))?;
                        }
                        continue;
                    }
                }
            }
            set_own_ban(tx, "reason", key, Some(&ban))?;
            revocations::record(
                tx,
                RevocationCause::Banned,
                Revoked::Ban {
                    namespace: ban.namespace,
                    subject: ban.subject,
                },
            )?;
        }
        Ok(Reply::Done)
    }
}

/// The identity of a ban. The log stores it as a tuple.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct BanKey {
    pub namespace: String,
    pub subject: ClientSelector,
}

impl Serialize for BanKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { namespace, subject } = self;
        (namespace, subject).serialize(serializer)
    }
}

/// Removes bans. An operator is refused if none of them is active.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveBans {
    pub bans: Vec<BanKey>,
    /// Skips bans that have been renewed, and is not recorded as a change.
    pub only_expired: bool,
}

impl Definition for RemoveBans {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        if self.only_expired {
            return None;
        }
        let BanKey { namespace, subject } = self.bans.first()?;
        let action = match subject {
            ClientSelector::Username(_) => ChangeAction::UnbannedUserName,
            ClientSelector::ClientId(_) => ChangeAction::UnbannedClientId,
            ClientSelector::Network(_) => ChangeAction::UnbannedAddress,
        };
        Some(summary(action, namespace, subject, self.bans.len(), ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut removed = 0;
        for BanKey { namespace, subject } in &self.bans {
            let key = key::ban(namespace, subject);
            if !self.only_expired {
                require_no_ban_of_centre(tx, &key)?;
            }
            let Some(ban) = own_ban(tx, &key)? else {
                continue;
            };
            // For an operator, an expired ban no longer exists.
            let has_expired = !ban.is_active(tx.at);
            if has_expired == self.only_expired {
                set_own_ban(tx, "value", key, None)?;
                removed += 1;
            }
        }
        match self.bans.first() {
            Some(first) if removed == 0 && !self.only_expired => {
                Err(Refusal::not_found("ban", &first.subject.to_string()).into())
            }
            _ => Ok(Reply::Removed(removed)),
        }
    }
}

fn summary(action: ChangeAction, namespace: &str, first: &ClientSelector, count: usize, reason: &str) -> ChangeSummary {
    let detail = [
        (count > 1).then(|| format!("and {} more", count - 1)),
        (!reason.is_empty()).then(|| reason.to_owned()),
    ];
    let owner = UserOwner::whole_namespace(namespace);
    ChangeSummary::new(action, owner, &first.to_string()).with_detail(detail)
}
