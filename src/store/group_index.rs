//! Counts the members of each group, and knows where they are, so that a page need not read all users.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::RwLock;
use portcullis_model::auth::UserOwner;

use super::handle::Store;
use super::key;

/// The names of a larger group would take much memory, and a search finds its members soon.
pub(super) const MAX_NAMED_MEMBERS: usize = 1000;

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
pub(super) enum MemberNames {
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

#[derive(Default)]
struct Members {
    count: u64,
    names: MemberNames,
}

impl Members {
    fn add(&mut self, name: &[u8]) {
        self.count += 1;
        match &mut self.names {
            MemberNames::Exactly(names) => {
                names.insert(name.into());
                if names.len() > MAX_NAMED_MEMBERS {
                    self.names = MemberNames::Between {
                        first: names.pop_first().unwrap_or_default(),
                        last: names.pop_last().unwrap_or_default(),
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

    fn remove(&mut self, name: &[u8]) {
        self.count = self.count.saturating_sub(1);
        if let MemberNames::Exactly(names) = &mut self.names {
            names.remove(name);
        }
    }
}

/// The index is not stored. A node builds it while it loads the users.
#[derive(Default)]
pub(super) struct GroupIndex {
    sets: RwLock<BTreeMap<Vec<u8>, Members>>,
}

fn set_key(owner: &[u8], set: UserSet<'_>) -> Vec<u8> {
    [owner, set.name().as_bytes()].concat()
}

impl GroupIndex {
    /// Follows the change of a user. Neither list may name a set twice.
    pub(super) fn update(&self, user_key: &[u8], new: &[UserSet<'_>], old: &[UserSet<'_>]) {
        if new == old {
            return;
        }
        let Some(owner) = key::block_prefix(user_key) else {
            return;
        };
        let name = user_key.strip_prefix(owner).unwrap_or_default();

        let mut sets = self.sets.write();
        for joined in new.iter().filter(|set| !old.contains(set)) {
            sets.entry(set_key(owner, *joined)).or_default().add(name);
        }
        for left in old.iter().filter(|set| !new.contains(set)) {
            let key = set_key(owner, *left);
            let Some(members) = sets.get_mut(&key) else {
                continue;
            };
            members.remove(name);
            if members.count == 0 {
                sets.remove(&key);
            }
        }
    }

    pub(super) fn names(&self, owner: &[u8], set: UserSet<'_>) -> MemberNames {
        let sets = self.sets.read();
        let members = sets.get(&set_key(owner, set));
        members.map(|members| members.names.clone()).unwrap_or_default()
    }
}

impl Store {
    pub fn count_members(&self, owner: &UserOwner, set: UserSet<'_>) -> u64 {
        let view = self.view();
        let sets = view.users.groups.sets.read();
        let members = sets.get(&set_key(&key::users_of(owner), set));
        members.map_or(0, |members| members.count)
    }
}
