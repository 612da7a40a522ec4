//! Records of who changed what, and the versions of settings.

use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, ChainRules, ClusterSettings, Since, Timestamp, UserOwner, is_unset,
};
use serde::{Deserialize, Serialize};

use super::action::ChangeAction;
use super::changed_values::ChangedValue;
use crate::handle::Store;
use crate::operators::records::Role;
use crate::operators::sign_in::SignInRecord;
use crate::state::key;
use crate::writes::entry::Origin;
use crate::writes::reply::shortened;

/// The detail of a change of many users begins with these words if it has ended their overlaps.
pub(crate) const OVERLAP_ENDED: &str = "overlap ended";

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
    /// Users that an import, a deletion or a change of many users has changed.
    pub users: u64,
    /// The names of the objects that `apply` has changed.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub objects: Vec<String>,
    /// The old and new values of users and rule sets.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub values: Vec<ChangedValue>,
}

impl ChangeRecord {
    fn ends_overlap(&self) -> bool {
        self.summary.detail.starts_with(OVERLAP_ENDED) || self.values.iter().any(ChangedValue::ends_overlap)
    }
}

/// What a command changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSummary {
    /// The text of a [`ChangeAction`], such as `created user`.
    pub action: String,
    /// The chain and authenticator, as far as the change is about one.
    pub owner: UserOwner,
    /// The name of a user, an operator or a node.
    pub name: String,
    /// The changed fields of objects that have no versions.
    pub detail: String,
}

impl ChangeSummary {
    pub(crate) fn new(action: ChangeAction, owner: impl Into<UserOwner>, name: &str) -> Self {
        Self {
            action: action.text().to_owned(),
            owner: owner.into(),
            name: shortened(name),
            detail: String::new(),
        }
    }

    pub(crate) fn of_chain(action: ChangeAction, chain: &str) -> Self {
        let chain = chain.to_owned();
        let id = String::new();
        Self::new(action, AuthenticatorKey { chain, id }, "")
    }

    pub(crate) fn of_cluster(action: ChangeAction, name: &str) -> Self {
        Self::new(action, UserOwner::default(), name)
    }

    pub(crate) fn with_detail(self, parts: impl IntoIterator<Item = Option<String>>) -> Self {
        let detail = shortened(&parts.into_iter().flatten().collect::<Vec<_>>().join(", "));
        Self { detail, ..self }
    }
}

/// A part of a detail: the name of a field, if it is changed.
pub(crate) fn named(is_changed: bool, name: &str) -> Option<String> {
    is_changed.then(|| name.to_owned())
}

pub(crate) fn role_detail(role: Role) -> String {
    format!("role {role:?}").to_lowercase()
}

/// An object that has versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VersionedObject {
    Authenticator(AuthenticatorKey),
    /// The order of the chain with this name.
    Order(String),
    /// The rules of the chain with this name.
    Rules(String),
    Settings,
    SignIn,
}

impl VersionedObject {
    /// The names by which a filter finds the changes of this object.
    pub fn names(self) -> Vec<String> {
        match self {
            Self::Authenticator(key) => vec![key.id, key.chain],
            Self::Order(chain) | Self::Rules(chain) => vec![chain],
            Self::Settings | Self::SignIn => Vec::new(),
        }
    }

    /// The key of its present record.
    pub(crate) fn key(&self) -> Vec<u8> {
        match self {
            Self::Authenticator(owner) => key::authenticator(&owner.chain, &owner.id),
            Self::Order(chain) => key::chain(chain),
            Self::Rules(chain) => key::chain_rules(chain),
            Self::Settings => vec![key::SETTINGS],
            Self::SignIn => vec![key::SIGN_IN],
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
    /// `None` if the change has deleted the object.
    pub content: Option<VersionContent>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionContent {
    Authenticator(AuthenticatorRecord),
    Order(Vec<String>),
    Rules(ChainRules),
    Settings(ClusterSettings),
    SignIn(SignInRecord),
}

impl Store {
    /// The recorded changes, newest first.
    pub fn changes(&self) -> impl Iterator<Item = ChangeRecord> {
        let numbers = (1..=self.view().last_number(key::CHANGES)).rev();
        numbers.map_while(|number| self.change(number))
    }

    /// The changes that can contain one of these texts, newest first. The others are not decoded, which makes a search quick.
    pub fn changes_containing(&self, texts: &[&str]) -> impl Iterator<Item = ChangeRecord> {
        let numbers = (1..=self.change_count()).rev();
        let searched = numbers.map_while(|number| Some((number, self.change_contains(number, texts)?)));
        searched
            .filter(|(_, is_found)| *is_found)
            .filter_map(|(number, _)| self.change(number))
    }

    /// Whether the change at this revision is still recorded, and has ended the overlap of a rotation.
    pub fn has_ended_overlap(&self, revision: u64) -> bool {
        let mut numbers = 1..self.change_count() + 1;
        while !numbers.is_empty() {
            let middle = numbers.start.midpoint(numbers.end);
            match self.change(middle) {
                Some(change) if change.revision == revision => return change.ends_overlap(),
                Some(change) if change.revision > revision => numbers.end = middle,
                // The oldest records are gone.
                _ => numbers.start = middle + 1,
            }
        }
        false
    }

    /// Every format stores a text as its UTF-8 bytes. Returns `None` if the change is no longer kept.
    fn change_contains(&self, number: u64, texts: &[&str]) -> Option<bool> {
        self.view().read(&key::numbered(key::CHANGES, &[number]), |bytes| {
            let record = String::from_utf8_lossy(bytes?);
            Some(texts.iter().any(|text| record.contains(text)))
        })
    }

    /// The iterator of [`Self::changes`] is compiled in the crate of its caller. This function keeps the decoder here.
    #[inline(never)]
    /// `None` if the change with this number is no longer kept, or has not happened.
    pub fn change(&self, number: u64) -> Option<ChangeRecord> {
        self.get(&key::numbered(key::CHANGES, &[number]))
    }

    /// Grows with each new record of [`Self::changes`].
    pub fn change_count(&self) -> u64 {
        self.view().last_number(key::CHANGES)
    }

    /// The revisions that have created versions, newest first.
    pub fn version_revisions(&self) -> Vec<u64> {
        let keys = self.view().keys_with(&[key::HISTORY]).unwrap_or_default();
        let mut revisions: Vec<_> = keys.iter().rev().filter_map(|key| key::number(key)).collect();
        revisions.dedup();
        revisions
    }

    /// The versions of an object, newest first.
    pub fn versions(&self, object: &VersionedObject) -> Vec<Version> {
        let record = object.key();
        let keys = self.view().keys_with(&[key::HISTORY]).unwrap_or_default();
        let keys = keys.iter().rev().filter(|key| key::is_version_of(key, &record));
        keys.filter_map(|key| self.version(Some(object), key::number(key)?))
            .collect()
    }

    /// The version that a change has created: of `object`, or else of the main object of that change.
    pub fn version(&self, object: Option<&VersionedObject>, revision: u64) -> Option<Version> {
        let key = match object {
            Some(object) => key::version(revision, &object.key()),
            None => self
                .view()
                .keys_with(&key::version(revision, &[]))
                .ok()?
                .into_iter()
                .next()?,
        };
        let mut version: Version = self.get(&key)?;
        match &mut version.content {
            Some(VersionContent::Authenticator(record)) => self.view().decoded.load().decrypt_settings(record),
            Some(VersionContent::SignIn(record)) => self.decrypt_provider(record),
            _ => {}
        }
        Some(version)
    }
}
