//! Who may write a command, and when.

use super::command::{Command, WriteOptions};
use super::operators::Role;

impl Command {
    /// Whether it is accepted when disks are almost full: deletions, changes that can take rights away, and what operators need to
    /// sign in for them.
    pub const fn is_allowed_on_low_disk(&self) -> bool {
        matches!(
            self,
            Self::UpdateUser { .. }
                | Self::UpdateAuthenticator { .. }
                | Self::UpdateChainRules { .. }
                | Self::UpdateSettings { .. }
                | Self::UpdateAccount { .. }
                | Self::RotateOperator { .. }
                | Self::DeleteUser { .. }
                | Self::DeleteUsers { .. }
                | Self::DeleteAuthenticator { .. }
                | Self::DeleteOperator { .. }
                | Self::DeleteAccount { .. }
                | Self::RetireNode { .. }
                | Self::RevokeJoinSecret(_)
                | Self::RotateKeys { .. }
                | Self::SetKeyRing(_)
                | Self::OpenSession { .. }
                | Self::RenewSession { .. }
                | Self::ConfirmSession { .. }
                | Self::EndSession { .. }
                | Self::EndOtherSessions { .. }
        )
    }

    /// The role that its author needs. `None` for writes of the nodes, and for those that a session or a token authorizes.
    pub fn required_role(&self, options: &WriteOptions) -> Option<Role> {
        match self {
            _ if options.by == WriteOptions::system().by => None,
            Self::CreateFirstAccount { .. }
            | Self::OpenSession { .. }
            | Self::RenewSession { .. }
            | Self::ConfirmSession { .. }
            | Self::EndSession { .. }
            | Self::EndOtherSessions { .. } => None,
            Self::UpdateAccount { name, change } if change.role.is_none() && *name == options.by => Some(Role::Viewer),
            Self::CreateUsers { .. }
            | Self::UpdateUser { .. }
            | Self::DeleteUser { .. }
            | Self::RestoreUser { .. }
            | Self::DeleteUsers { .. }
            | Self::ImportUsers { .. }
            | Self::CreateAuthenticator(_)
            | Self::UpdateAuthenticator { .. }
            | Self::DeleteAuthenticator { .. }
            | Self::MoveAuthenticator { .. }
            | Self::ReorderAuthenticators { .. }
            | Self::UpdateChainRules { .. } => Some(Role::Editor),
            _ => Some(Role::Admin),
        }
    }
}
