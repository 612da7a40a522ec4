//! Adds and removes bans.

use portcullis_model::auth::{Ban, BanSubject, Timestamp, UserOwner};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, check_name, check_namespace, check_note};
use crate::history::ChangeSummary;
use crate::operators::Role;
use crate::reply::{Refusal, Reply};
use crate::revocations::{RevocationCause, Revoked};
use crate::transaction::Transaction;
use crate::{key, revocations};

/// Adds bans with their expiry and reason, or replaces them. A ban that lasts longer stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddBans {
    pub namespace: String,
    pub bans: Vec<(BanSubject, Option<Timestamp>, String)>,
    /// Refuses bans that exist and have not expired.
    pub only_new: bool,
}

impl Definition for AddBans {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let (subject, _, reason) = self.bans.first()?;
        Some(summary("banned", &self.namespace, subject, self.bans.len(), reason))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        check_namespace(&self.namespace)?;
        for (subject, until, reason) in &self.bans {
            check_name("value", &subject.to_string())?;
            check_note("reason", reason)?;
            let key = key::ban(&self.namespace, subject);
            let old = tx.get::<Ban>(&key)?.filter(|old| old.is_active(tx.at));
            if self.only_new && old.is_some() {
                return Err(Refusal::already_exists("ban", &subject.to_string()).into());
            }
            if until.is_some_and(|end| old.is_some_and(|old| old.is_active(end))) {
                continue;
            }
            let ban = Ban {
                namespace: self.namespace.clone(),
                subject: subject.clone(),
                until: *until,
                reason: reason.clone(),
                created_at: tx.at,
                created_by: tx.author().to_owned(),
            };
            tx.put("reason", key, &ban)?;
            revocations::record(tx, RevocationCause::Banned, Revoked::Ban(ban.namespace, ban.subject))?;
        }
        Ok(Reply::Done)
    }
}

/// Removes bans, each with its namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveBans {
    pub bans: Vec<(String, BanSubject)>,
    /// Skips bans that have been renewed, and is not recorded as a change.
    pub only_expired: bool,
}

impl Definition for RemoveBans {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let (namespace, subject) = self.bans.first().filter(|_| !self.only_expired)?;
        Some(summary("unbanned", namespace, subject, self.bans.len(), ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut removed = 0;
        for (namespace, subject) in &self.bans {
            let key = key::ban(namespace, subject);
            if tx
                .get::<Ban>(&key)?
                .is_some_and(|ban| ban.is_active(tx.at) != self.only_expired)
            {
                tx.remove(key);
                removed += 1;
            }
        }
        match self.bans.first() {
            Some((_, first)) if removed == 0 && !self.only_expired => {
                Err(Refusal::not_found("ban", &first.to_string()).into())
            }
            _ => Ok(Reply::Removed(removed)),
        }
    }
}

fn summary(verb: &str, namespace: &str, first: &BanSubject, count: usize, reason: &str) -> ChangeSummary {
    let detail = [
        (count > 1).then(|| format!("and {} more", count - 1)),
        (!reason.is_empty()).then(|| reason.to_owned()),
    ];
    let owner = UserOwner::whole_namespace(namespace);
    ChangeSummary::new(&format!("{verb} {}", first.kind()), owner, &first.to_string()).with_detail(detail)
}
