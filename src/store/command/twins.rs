//! Changes users together with their twins: the users of the same names in other databases of the chain.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, Serialize, de};

use super::{ApplyResult, Command, Definition, Secrets};
use crate::apply::history;
use crate::error::StoreError;
use crate::history::changes::{ChangeSummary, named};
use crate::operators::records::Role;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::Refusal;
use crate::writes::typed_reply::TypedCommand;

/// Applies all commands or none. The reply, the expected revision and the request id belong to `own`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeWithTwins {
    #[serde(deserialize_with = "without_nesting")]
    pub own: Box<Command>,
    /// A twin that was deleted in the meantime stays deleted, and causes no refusal.
    #[serde(deserialize_with = "without_nesting")]
    pub twins: Vec<Command>,
}

// serde passes no context to the fields of a value.
thread_local! {
    /// A field of a [`ChangeWithTwins`] is being decoded.
    static IS_WITHIN_CHANGE: Cell<bool> = const { Cell::new(false) };
}

/// Clears [`IS_WITHIN_CHANGE`] when it is dropped.
struct NestingGuard;

impl Drop for NestingGuard {
    fn drop(&mut self) {
        IS_WITHIN_CHANGE.set(false);
    }
}

/// Refuses a [`ChangeWithTwins`] within another before it reads further. No node writes one, and postcard would follow
/// the levels until the stack overflows.
fn without_nesting<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    if IS_WITHIN_CHANGE.replace(true) {
        return Err(de::Error::custom("a change with twins contains another"));
    }
    let _guard = NestingGuard;
    T::deserialize(deserializer)
}

/// A [`ChangeWithTwins`] that keeps the type of its reply. Without twins it is only `own`, which older clusters know too.
pub struct WithTwins<C> {
    pub own: C,
    pub twins: Vec<Command>,
}

impl<C: TypedCommand> TypedCommand for WithTwins<C> {
    type Reply = C::Reply;
}

impl<C: TypedCommand> From<WithTwins<C>> for Command {
    fn from(WithTwins { own, twins }: WithTwins<C>) -> Self {
        if twins.is_empty() {
            return own.into();
        }
        let own = Box::new(own.into());
        ChangeWithTwins { own, twins }.into()
    }
}

impl Command {
    /// What the caller has asked for by name. A retry can find other twins than the first attempt did.
    pub fn without_twins(&self) -> &Self {
        match self {
            Self::ChangeWithTwins(change) => &change.own,
            _ => self,
        }
    }

    /// Other commands can need a higher role than [`ChangeWithTwins`].
    const fn can_have_twins(&self) -> bool {
        matches!(
            self,
            Self::UpdateUser(_)
                | Self::DeleteUser(_)
                | Self::DeleteUsers(_)
                | Self::EditUsers(_)
                | Self::RotateUsers(_)
                | Self::ImportUsers(_)
        )
    }
}

impl Definition for ChangeWithTwins {
    const SINCE: u32 = 5;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        let mut secrets = command.own.secrets();
        secrets.extend(command.twins.iter_mut().flat_map(Command::secrets));
        secrets
    });

    fn summary(&self) -> Option<ChangeSummary> {
        let own = self.own.summary()?;
        let detail = [
            Some("with twins".to_owned()),
            named(!own.detail.is_empty(), &own.detail),
        ];
        Some(own.with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        if !self.own.can_have_twins() || !self.twins.iter().all(Command::can_have_twins) {
            return Err(Refusal::invalid("twins", "must be changes of users").into());
        }
        let reply = self.own.apply(tx)?;
        tx.if_revision = None;
        for twin in &self.twins {
            let applied = match twin {
                Command::ImportUsers(import) => import.without_new_users(tx).apply(tx),
                _ => twin.apply(tx),
            };
            match applied {
                // These commands write nothing before they find their user or authenticator.
                Err(ApplyError::Refused(Refusal::NotFound { .. })) => {}
                applied => history::record(tx, twin, &applied?)?,
            }
        }
        Ok(reply)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        self.own.reply(tx)
    }
}
