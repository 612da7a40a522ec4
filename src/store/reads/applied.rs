//! Reads what was last applied from a configuration.

use portcullis_model::auth::{RuleSet, RuleSetKey};

use crate::command::{DeclaredObject, MatchRecord};
use crate::state::key;
use crate::{Store, Version, VersionedObject};

impl Store {
    /// The revision at which an object was last applied; 0: never.
    pub fn applied_at(&self, object: &VersionedObject) -> u64 {
        self.get(&key::applied(&object.key())).unwrap_or(0)
    }

    /// The revision at which a rule set was last applied; 0: never.
    pub fn rule_set_applied_at(&self, set: &RuleSetKey) -> u64 {
        self.get(&key::applied(&key::of_rule_set(set))).unwrap_or(0)
    }

    /// When `apply` last found an object equal to its files.
    pub fn last_match(&self, object: &DeclaredObject) -> Option<MatchRecord> {
        self.get(&object.match_key())
    }

    /// Who has deleted the rules of a group or a namespace, and when, as a set without rules.
    pub fn deleted_rule_set(&self, set: &RuleSetKey) -> Option<RuleSet> {
        let record = key::of_rule_set(set);
        self.get(&key::deleted_rule_set(&record))
    }

    /// The revision of the last deletion of the rules of a group or a namespace, or 0 if there was none.
    pub fn last_rule_set_deletion(&self) -> u64 {
        let deleted: Vec<RuleSet> = self.view().list(key::DELETED_RULE_SETS).unwrap_or_default();
        deleted.iter().map(|set| set.revision).max().unwrap_or(0)
    }

    /// The objects that have a version with this revision.
    pub fn objects_at(&self, revision: u64) -> Vec<VersionedObject> {
        let keys = self.view().keys_with(&key::version(revision, &[])).unwrap_or_default();
        keys.iter()
            .filter_map(|key| Some(self.get::<Version>(key)?.object))
            .collect()
    }

    /// The versions of all objects that a change has touched.
    pub fn versions_at(&self, revision: u64) -> Vec<Version> {
        self.objects_at(revision)
            .into_iter()
            .filter_map(|object| self.version(Some(&object), revision))
            .collect()
    }
}
