//! The reply of each command as a type of its own. Only [`Reply`] is stored and sent between nodes.

use std::sync::Arc;

use portcullis_model::auth::{AuthenticatorRecord, ChainRules, ClusterSettings, UserKey, UserRecord};

use super::reply::{Outcome, Reply};
use crate::command::{Command, EditCounts, ImportCounts};
use crate::operators::records::{AccountRecord, OperatorRecord};

/// A command with the type of its reply.
pub trait TypedCommand: Into<Command> {
    type Reply: TypedReply;
}

/// A command of any kind gives its caller only the revision.
impl TypedCommand for Command {
    type Reply = ();
}

/// The content of one variant of [`Reply`].
pub trait TypedReply: Sized {
    /// Returns `None` for another variant.
    fn from_stored(reply: Reply) -> Option<Self>;

    fn into_stored(self) -> Reply;
}

/// The outcome of a command that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedOutcome<R> {
    pub revision: u64,
    /// A retry gets `None` if the record of its first attempt no longer exists.
    pub reply: Option<R>,
}

impl Outcome {
    /// Converts the result of [`Self::accepted`].
    pub fn typed<R: TypedReply>(self) -> TypedOutcome<R> {
        TypedOutcome {
            revision: self.revision,
            reply: R::from_stored(self.reply),
        }
    }
}

/// The user that a command has written, or the first of several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenUser {
    pub key: UserKey,
    pub user: Box<UserRecord>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletionCounts {
    pub deleted: u64,
    /// The number of requested users that did not exist.
    pub missing: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthenticatorDeletion {
    pub existed: bool,
    /// The number of users that were deleted with the authenticator.
    pub users: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovedBans {
    pub count: u64,
}

impl TypedReply for () {
    fn from_stored(_: Reply) -> Option<Self> {
        Some(())
    }

    fn into_stored(self) -> Reply {
        Reply::Done
    }
}

impl TypedReply for Reply {
    fn from_stored(reply: Reply) -> Option<Self> {
        Some(reply)
    }

    fn into_stored(self) -> Reply {
        self
    }
}

impl TypedReply for WrittenUser {
    fn from_stored(reply: Reply) -> Option<Self> {
        match reply {
            Reply::User { key, user } => Some(Self { key, user }),
            _ => None,
        }
    }

    fn into_stored(self) -> Reply {
        let Self { key, user } = self;
        Reply::User { key, user }
    }
}

impl TypedReply for DeletionCounts {
    fn from_stored(reply: Reply) -> Option<Self> {
        match reply {
            Reply::UsersDeleted { deleted, missing } => Some(Self { deleted, missing }),
            _ => None,
        }
    }

    fn into_stored(self) -> Reply {
        let Self { deleted, missing } = self;
        Reply::UsersDeleted { deleted, missing }
    }
}

impl TypedReply for AuthenticatorDeletion {
    fn from_stored(reply: Reply) -> Option<Self> {
        match reply {
            Reply::AuthenticatorDeleted { existed, users } => Some(Self { existed, users }),
            _ => None,
        }
    }

    fn into_stored(self) -> Reply {
        let Self { existed, users } = self;
        Reply::AuthenticatorDeleted { existed, users }
    }
}

impl TypedReply for RemovedBans {
    fn from_stored(reply: Reply) -> Option<Self> {
        match reply {
            Reply::Removed(count) => Some(Self { count }),
            _ => None,
        }
    }

    fn into_stored(self) -> Reply {
        let Self { count } = self;
        Reply::Removed(count)
    }
}

/// Implements [`TypedReply`] for a type that is the only field of its variant.
macro_rules! content_of_variant {
    ($variant:ident, $content:ty) => {
        impl TypedReply for $content {
            fn from_stored(reply: Reply) -> Option<Self> {
                match reply {
                    Reply::$variant(content) => Some(content),
                    _ => None,
                }
            }

            fn into_stored(self) -> Reply {
                Reply::$variant(self)
            }
        }
    };
}

content_of_variant!(Imported, ImportCounts);
content_of_variant!(Authenticator, Box<AuthenticatorRecord>);
content_of_variant!(Chain, Vec<AuthenticatorRecord>);
content_of_variant!(Operator, Arc<OperatorRecord>);
content_of_variant!(Account, Arc<AccountRecord>);
content_of_variant!(Settings, Arc<ClusterSettings>);
content_of_variant!(ChainRules, Arc<ChainRules>);
content_of_variant!(UsersEdited, EditCounts);
