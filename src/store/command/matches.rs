//! Records that `apply` has found objects equal to its files, so that their last change is no conflict later.

use portcullis_model::auth::RuleSetKey;
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::{Reply, Role};

/// One object remembers this many operators, and forgets the earliest.
const MAX_OPERATORS: usize = 32;

/// An object that the files of `apply` can declare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeclaredObject {
    Versioned(VersionedObject),
    RuleSet(RuleSetKey),
    /// The name of a site. From cluster version 4 on.
    Site(String),
}

impl DeclaredObject {
    pub(crate) fn match_key(&self) -> Vec<u8> {
        let record = match self {
            Self::Versioned(object) => object.key(),
            Self::RuleSet(set) => key::of_rule_set(set),
            Self::Site(name) => key::site(name),
        };
        key::matched(&record)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MatchedObject {
    pub object: DeclaredObject,
    /// The object had this revision when it was compared. A change since then stays a conflict.
    pub revision: u64,
}

/// The newest revision of an object that was equal to the files, and the operators who had these files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MatchRecord {
    pub revision: u64,
    pub operators: Vec<String>,
}

/// This command changes no object, and so has no entry in the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordMatches {
    pub objects: Vec<MatchedObject>,
}

impl RecordMatches {
    /// The first cluster version that can record matches.
    pub const VERSION: u32 = 3;
}

impl Definition for RecordMatches {
    const SINCE: u32 = Self::VERSION;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        for matched in &self.objects {
            let key = matched.object.match_key();
            let mut record: MatchRecord = tx.get(&key)?.unwrap_or_default();
            if record.revision > matched.revision {
                continue;
            }
            if record.revision < matched.revision {
                record.revision = matched.revision;
                record.operators.clear();
            }
            record.operators.retain(|operator| *operator != tx.author());
            record.operators.insert(0, tx.author().to_owned());
            record.operators.truncate(MAX_OPERATORS);
            tx.put("objects", key, &record)?;
        }
        Ok(Reply::Done)
    }
}
