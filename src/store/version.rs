//! The cluster version. It says which commands may enter the log, so that programs of two releases can work together.

use super::command::Command;
use super::handle::Store;
use super::key;

/// This program works in clusters of version 1 up to this one.
pub const NEWEST_VERSION: u32 = if cfg!(feature = "next-version") { 2 } else { 1 };

impl Command {
    /// The first cluster version that knows this command. A command that is added after a release needs a new version here.
    pub const fn since(&self) -> u32 {
        match self {
            #[cfg(feature = "next-version")]
            Self::NextVersionProbe => 2,
            Self::CreateUsers { .. }
            | Self::UpdateUser { .. }
            | Self::DeleteUser { .. }
            | Self::RestoreUser { .. }
            | Self::DeleteUsers { .. }
            | Self::ImportUsers { .. }
            | Self::BootstrapUsers { .. }
            | Self::UpgradePasswords { .. }
            | Self::CreateAuthenticator { .. }
            | Self::UpdateAuthenticator { .. }
            | Self::DeleteAuthenticator { .. }
            | Self::MoveAuthenticator { .. }
            | Self::ReorderAuthenticators { .. }
            | Self::CreateOperator { .. }
            | Self::DeleteOperator { .. }
            | Self::InitializeCluster { .. }
            | Self::IssueSetupToken { .. }
            | Self::CreateFirstAccount { .. }
            | Self::CreateAccount { .. }
            | Self::UpdateAccount { .. }
            | Self::DeleteAccount { .. }
            | Self::OpenSession { .. }
            | Self::RenewSession { .. }
            | Self::ConfirmSession { .. }
            | Self::EndSession { .. }
            | Self::EndOtherSessions { .. }
            | Self::UpdateSettings { .. }
            | Self::RetireNode { .. }
            | Self::RotateKeys { .. }
            | Self::UpdateChainRules { .. }
            | Self::RotateOperator { .. }
            | Self::SetKeyRing { .. }
            | Self::RewriteRecords { .. }
            | Self::RecordKeyUse { .. }
            | Self::RecordRestore { .. }
            | Self::SetClusterVersion { .. }
            | Self::RevokeJoinSecret { .. } => 1,
        }
    }
}

impl Store {
    pub fn cluster_version(&self) -> u32 {
        self.get(&[key::CLUSTER_VERSION]).unwrap_or(1)
    }
}

/// Fails if a program that knows the versions up to `newest` is too old for the cluster.
pub fn check_version(cluster: u32, newest: u32) -> Result<(), String> {
    if cluster > newest {
        return Err(format!(
            "the cluster was finalised at version {cluster}, but this program knows only version {newest}: install the newer release"
        ));
    }
    Ok(())
}
