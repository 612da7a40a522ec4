//! Counts the members of each group, and knows where they are, so that a page need not read all users.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use parking_lot::RwLock;
use portcullis_model::auth::UserOwner;

use super::key;
use crate::handle::Store;

/// The names of a larger group would take much memory, and a search finds its members soon.
pub(crate) const MAX_NAMED_MEMBERS: usize = 1000;
/// The names of all groups take about 15 MB at this limit. A group that grows beyond it gives up its names.
const MAX_NAMES: usize = 250_000;

/// A set of users that the index follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserSet<'a> {
    Group(&'a str),
    WithOwnRules,
}

impl<'a> UserSet<'a> {
    /// No group has the empty name.
    const fn name(self) -> &'a str {
        match self {
            Self::Group(name) => name,
            Self::WithOwnRules => "",
        }
    }
}

/// Where the members of a set are among the users of their owner.
#[derive(Clone)]
pub(crate) enum MemberNames {
    Exactly(BTreeSet<Box<[u8]>>),
    /// The range never shrinks, so its ends need not be members any more.
    Between {
        first: Box<[u8]>,
        last: Box<[u8]>,
    },
}

impl Default for MemberNames {
    fn default() -> Self {
        Self::Exactly(BTreeSet::new())
    }
}

#[derive(Clone, Default)]
struct Members {
    count: u64,
    names: MemberNames,
}

impl Members {
    /// `all_names` counts the names that all sets hold.
    fn add(&mut self, name: &[u8], all_names: &mut usize) {
        self.count += 1;
        match &mut self.names {
            MemberNames::Exactly(names) => {
                *all_names += usize::from(names.insert(name.into()));
                if names.len() > MAX_NAMED_MEMBERS || *all_names > MAX_NAMES {
                    *all_names -= names.len();
                    self.names = MemberNames::Between {
                        first: names.first().cloned().unwrap_or_default(),
                        last: names.last().cloned().unwrap_or_default(),
                    };
                }
            }
            MemberNames::Between { first, last } => {
                if name < &**first {
                    *first = name.into();
                } else if name > &**last {
                    *last = name.into();
                }
            }
        }
    }

    fn remove(&mut self, name: &[u8], all_names: &mut usize) {
        self.count = self.count.saturating_sub(1);
        if let MemberNames::Exactly(names) = &mut self.names {
            *all_names -= usize::from(names.remove(name));
        }
    }
}

/// The index is not stored. A node builds it while it loads the users.
#[derive(Default)]
pub(crate) struct GroupIndex {
    content: RwLock<IndexedSets>,
}

#[derive(Clone, Default)]
struct IndexedSets {
    sets: BTreeMap<Vec<u8>, Members>,
    all_names: usize,
}

fn set_key(owner: &[u8], set: UserSet<'_>) -> Vec<u8> {
    [owner, set.name().as_bytes()].concat()
}

impl Clone for GroupIndex {
    fn clone(&self) -> Self {
        Self {
            content: RwLock::new(self.content.read().clone()),
        }
    }
}

impl GroupIndex {
    /// Follows the change of a user. Neither list may name a set twice.
    pub(crate) fn update(&self, user_key: &[u8], new: &[UserSet<'_>], old: &[UserSet<'_>]) {
        if new == old {
            return;
        }
        let Some(owner) = key::block_prefix(user_key) else {
            return;
        };
        let name = user_key.strip_prefix(owner).unwrap_or_default();

        let IndexedSets { sets, all_names } = &mut *self.content.write();
        for joined in new.iter().filter(|set| !old.contains(set)) {
            sets.entry(set_key(owner, *joined)).or_default().add(name, all_names);
        }
        for left in old.iter().filter(|set| !new.contains(set)) {
            let key = set_key(owner, *left);
            let Some(members) = sets.get_mut(&key) else {
                continue;
            };
            members.remove(name, all_names);
            if members.count == 0 {
                sets.remove(&key);
            }
        }
    }

    pub(crate) fn names(&self, owner: &[u8], set: UserSet<'_>) -> MemberNames {
        let sets = &self.content.read().sets;
        let members = sets.get(&set_key(owner, set));
        members.map(|members| members.names.clone()).unwrap_or_default()
    }
}

impl Store {
    /// The first wanted groups that users of this owner are in, each with the number of its members.
    pub fn groups_of(&self, owner: &UserOwner, is_wanted: impl Fn(&str) -> bool, limit: usize) -> Vec<(String, u64)> {
        let prefix = key::users_of(owner);
        let mut groups = Vec::new();
        let mut after = prefix.clone();
        // Apply waits for the index, so `is_wanted` runs without its lock.
        while groups.len() < limit {
            let view = self.view();
            let index = view.users.groups.content.read();
            let next = index
                .sets
                .range::<[u8], _>((Bound::Excluded(&*after), Bound::Unbounded))
                .next();
            let Some((key, members)) = next.filter(|(key, _)| key.starts_with(&prefix)) else {
                break;
            };
            after.clone_from(key);
            let members = members.count;
            drop(index);
            let name = key::name_after(&after, &prefix).unwrap_or_default();
            if is_wanted(name) {
                groups.push((name.to_owned(), members));
            }
        }
        groups
    }

    pub fn count_members(&self, owner: &UserOwner, set: UserSet<'_>) -> u64 {
        let view = self.view();
        let sets = &view.users.groups.content.read().sets;
        let members = sets.get(&set_key(&key::users_of(owner), set));
        members.map_or(0, |members| members.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_gives_up_its_names_when_the_index_is_full() {
        let mut members = Members::default();
        let mut all_names = MAX_NAMES - 1;
        members.add(b"b", &mut all_names);
        assert!(matches!(members.names, MemberNames::Exactly(_)));
        members.add(b"a", &mut all_names);
        assert!(matches!(members.names, MemberNames::Between { first, last } if *first == *b"a" && *last == *b"b"));
        assert_eq!(all_names, MAX_NAMES - 1);
    }
}
