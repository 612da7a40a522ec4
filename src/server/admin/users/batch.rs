//! What every batch has: its caller, and its users by database.

use std::collections::BTreeMap;

use portcullis_model::auth::{KeyScope, UserOwner};
use portcullis_store::command::WithTwins;
use portcullis_store::{Command, WriteOptions};

use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, Operation};

/// What a batch needs of a checked call. A job in the background keeps it.
#[derive(Clone)]
pub(in crate::admin) struct BatchCall {
    pub(in crate::admin) options: WriteOptions,
    pub(in crate::admin) scope: KeyScope,
    pub(in crate::admin) owner: UserOwner,
    pub(in crate::admin) twins: Twins,
}

impl BatchCall {
    pub(in crate::admin) fn of<O: Operation<Target = UserOwner>>(call: &Call<O>) -> Self {
        Self {
            options: call.options.clone(),
            scope: call.scope.clone(),
            owner: call.target.clone(),
            twins: call.twins,
        }
    }
}

/// The entries of one write: those for the users of the call, and those for their twins.
pub(in crate::admin) struct BatchWithTwins<T> {
    own: UserOwner,
    entries: BTreeMap<UserOwner, Vec<T>>,
}

impl<T> BatchWithTwins<T> {
    pub(in crate::admin) fn new(own: &UserOwner) -> Self {
        Self {
            own: own.clone(),
            entries: BTreeMap::new(),
        }
    }

    pub(in crate::admin) fn add(&mut self, owner: UserOwner, entry: T) {
        self.entries.entry(owner).or_default().push(entry);
    }

    pub(in crate::admin) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(in crate::admin) fn into_command<C: Into<Command>>(
        mut self,
        command: impl Fn(UserOwner, Vec<T>) -> C,
    ) -> WithTwins<C> {
        let own_entries = self.entries.remove(&self.own).unwrap_or_default();
        let twins = self.entries.into_iter();
        WithTwins {
            own: command(self.own, own_entries),
            twins: twins.map(|(owner, entries)| command(owner, entries).into()).collect(),
        }
    }
}
