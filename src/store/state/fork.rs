//! A second view, in which a site builds its next copy while logins read the first.
//!
//! It shares all blocks that it does not change. It takes the changes in pieces, because they need much more memory than blocks.

use std::cell::RefCell;
use std::collections::BTreeMap;

use sled::IVec;

use super::database::Writes;
use super::transaction::Changes;
use super::view::{AppliedState, View};
use crate::error::StoreError;

pub(crate) struct Fork {
    pub view: View,
    /// This has the hash of the records in `view`.
    applied: RefCell<AppliedState>,
    /// A block can change with each piece, and sled needs only its last value.
    writes: RefCell<BTreeMap<Vec<u8>, Option<IVec>>>,
}

pub(crate) struct FinishedFork {
    pub view: View,
    pub applied: AppliedState,
    pub writes: Writes,
}

impl Fork {
    /// `applied` has the hash of `view`, and the position that the fork will have.
    pub(crate) fn of(view: &View, applied: AppliedState) -> Self {
        Self {
            view: view.copy(),
            applied: RefCell::new(applied),
            writes: RefCell::default(),
        }
    }

    pub(crate) fn take(&self, changes: &Changes) -> Result<(), StoreError> {
        let mut applied = self.applied.borrow_mut();
        let mut writes = Writes::new();
        self.view.change_records(changes, &mut applied, &mut writes);
        self.view.change_blocks(changes, &mut applied, &mut writes)?;
        self.writes.borrow_mut().extend(writes);
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<FinishedFork, StoreError> {
        let applied = self.applied.into_inner();
        self.view.decode_records()?;
        self.view.applied.store(applied.clone().into());
        Ok(FinishedFork {
            view: self.view,
            applied,
            writes: self.writes.into_inner().into_iter().collect(),
        })
    }
}
