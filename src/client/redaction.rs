//! Prints messages without their secrets.

use std::fmt;

use crate::pb::{peer, v1};

/// Implements `Debug` for messages that can hold secrets. It prints their name only.
macro_rules! hide_fields {
    ($($message:ty),* $(,)?) => {$(
        impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(stringify!($message))
            }
        }
    )*};
}

hide_fields!(
    v1::AuthenticateRequest,
    v1::NewPassword,
    v1::UserPassword,
    v1::ImportUsersHeader,
    v1::InviteAccountResponse,
    v1::SignInSettings,
    v1::TestSignInRequest,
    v1::BackupResponse,
    v1::GeneratedPassword,
    v1::ImportUsersRequest,
    v1::AddToImportRequest,
    v1::ExportUsersResponse,
    v1::CreateOperatorResponse,
    v1::CreateAccountRequest,
    v1::UpdateAccountRequest,
    v1::CreateSetupTokenResponse,
    v1::InitClusterResponse,
    v1::InitClusterRequest,
    v1::JoinToken,
    v1::RootKey,
    v1::Authenticator,
    v1::SiteWithToken,
    v1::FollowRequest,
    v1::FetchRecordsResponse,
    v1::fetch_records_response::Range,
    peer::v1::RaftRequest,
    peer::v1::AppendMessage,
    peer::v1::SnapshotChunk,
    peer::v1::LeaderRequest,
    peer::v1::NodeRequest,
    peer::v1::NodeResponse,
    peer::v1::node_response::Response,
    peer::v1::LeaderResponse,
    peer::v1::leader_response::Response,
    peer::v1::JoinRequest,
    peer::v1::JoinResponse,
    peer::v1::CompareClustersResponse,
);

/// Callers log decisions, so this leaves out only the ticket and the messages of SCRAM, which allow guessing a password offline.
impl fmt::Debug for v1::AuthenticateResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticateResponse")
            .field("id", &self.id)
            .field("decision", &self.decision())
            .field("reason", &self.reason())
            .field("authenticator", &self.authenticator)
            .field("is_superuser", &self.is_superuser)
            .field("client_attrs", &self.client_attrs)
            .field("expire_at", &self.expire_at)
            .field("client_id_override", &self.client_id_override)
            .field("acl", &self.acl)
            .field("node", &self.node)
            .field("revision", &self.revision)
            .field("staleness", &self.staleness)
            .field("error", &self.error)
            .field("retry_after", &self.retry_after)
            .field("namespace", &self.namespace)
            .field("groups", &self.groups)
            .field("hint", &self.hint)
            .field("undecided", &self.undecided)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
