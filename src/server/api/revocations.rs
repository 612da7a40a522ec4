//! The stream of revocations, and the check of connected clients.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use futures_util::stream::Stream;
use portcullis_client::pb::v1::revocation::Cause;
use portcullis_client::pb::{millis, v1};
use portcullis_cluster::ReadRequirement;
use portcullis_model::auth::{Adapter, ClientSelector, Credentials, RequestedNamespace};
use portcullis_store::RevocationCause;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::convert::timestamp;
use super::login_messages::from_caller;
use crate::admin::Caller;
use crate::login::{ClientRevocation, LoginError, LoginRequest, LoginService, RevocationFeed};
use crate::permissions::{Asker, PastLogin, Standing};

/// A reader that hears nothing for longer knows that this node hangs.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// Reads a page only when the reader takes it.
pub(super) fn watch(
    login: Arc<LoginService>,
    caller: &Caller,
    after: Option<u64>,
) -> impl Stream<Item = Result<v1::Revocations, Status>> + use<> {
    let feed = RevocationFeed {
        after,
        only_chain: caller.scope.chain.clone(),
        only_namespace: caller.scope.namespace.clone(),
    };
    let watch = RevocationWatch {
        login,
        feed,
        heartbeat_at: Instant::now(),
    };
    stream::try_unfold(watch, |mut watch| async move {
        let message = watch.next_message().await?;
        Ok(message.map(|message| (message, watch)))
    })
}

struct RevocationWatch {
    login: Arc<LoginService>,
    feed: RevocationFeed,
    /// At this time a message is sent even without news.
    heartbeat_at: Instant,
}

impl RevocationWatch {
    /// Waits for news or for the next heartbeat. Returns `None` if the store is gone.
    async fn next_message(&mut self) -> Result<Option<v1::Revocations>, Status> {
        let mut applied = self.login.store.watch_applied();
        loop {
            applied.mark_unchanged();
            let news = self.login.read_revocations(&mut self.feed).await?;
            if news.check_everybody || !news.revocations.is_empty() || self.heartbeat_at <= Instant::now() {
                let message = v1::Revocations {
                    revocations: news.revocations.into_iter().map(revocation).collect(),
                    revision: news.revision,
                    check_everybody: news.check_everybody,
                    node: self.login.cluster.node_id().to_string(),
                    staleness: news.freshness.staleness.map(Into::into),
                };
                self.heartbeat_at = Instant::now() + HEARTBEAT;
                return Ok(Some(message));
            }
            if !news.has_more && matches!(timeout_at(self.heartbeat_at, applied.changed()).await, Ok(Err(_))) {
                return Ok(None);
            }
        }
    }
}

fn revocation(revocation: ClientRevocation) -> v1::Revocation {
    let cause = match revocation.cause {
        RevocationCause::UserDisabled => Cause::UserDisabled,
        RevocationCause::UserDeleted => Cause::UserDeleted,
        RevocationCause::PasswordReplaced => Cause::PasswordReplaced,
        RevocationCause::Banned => Cause::Banned,
        RevocationCause::AuthenticatorDeleted => Cause::AuthenticatorDeleted,
        RevocationCause::NamespaceDeleted => Cause::NamespaceDeleted,
        RevocationCause::UsersImported => Cause::UsersImported,
        RevocationCause::LoginsEnded => Cause::Unspecified,
    };
    let mut message = v1::Revocation {
        revision: revocation.revision,
        time: Some(timestamp(revocation.at)),
        cause: cause.into(),
        authenticator: revocation.user.owner().authenticator_id().to_owned(),
        chain: revocation.user.chain,
        namespace: revocation.namespace,
        ..v1::Revocation::default()
    };
    match revocation.clients {
        Some(ClientSelector::Username(name)) => message.username = name,
        Some(ClientSelector::ClientId(id)) => message.client_id = id,
        Some(network @ ClientSelector::Network(_)) => message.network = network.to_string(),
        None => {}
    }
    message
}

pub(super) async fn check(
    login: &LoginService,
    caller: &Caller,
    request: v1::CheckClientsRequest,
    timeout: Duration,
) -> Result<v1::CheckClientsResponse, Status> {
    let revision = login.cluster.freshness().revision.max(request.min_revision);
    let clients = login_requests(caller, request, timeout)?;
    // The caller may not check deliveries, so an expired user would go on receiving.
    let revoked = login.revoked_clients(clients, Standing::ExpiredUser).await?;
    Ok(v1::CheckClientsResponse { revoked, revision })
}

fn login_requests(
    caller: &Caller,
    request: v1::CheckClientsRequest,
    timeout: Duration,
) -> Result<Vec<LoginRequest>, LoginError> {
    // The count is checked first, because an empty client takes two bytes in a message and hundreds as a request.
    LoginService::check_client_count(request.clients.len())?;
    let requirement = ReadRequirement {
        linearizable: false,
        min_revision: request.min_revision,
    };
    let default_chain = Adapter::named(&request.adapter).map(Adapter::name);
    let requests = request.clients.into_iter().map(|sent| LoginRequest {
        requirement,
        timeout,
        default_chain,
        ..from_caller(caller, connected_client(sent))
    });
    Ok(requests.collect())
}

fn connected_client(sent: v1::ConnectedClient) -> LoginRequest {
    LoginRequest {
        credentials: Credentials {
            listener: sent.listener,
            username: sent.username,
            client_id: sent.client_id,
            peer_host: sent.peer_host,
            namespace: RequestedNamespace {
                name: sent.namespace,
                is_from_key: false,
            },
            ..Credentials::default()
        },
        login: PastLogin {
            revision: Some(sent.login_revision).filter(|revision| *revision > 0),
            at: sent.connected_at.map(millis),
            authenticator: sent.authenticator,
            ticket: sent.ticket,
            ..PastLogin::default()
        },
        asker: Asker::Watcher,
        ..LoginRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use portcullis_store::Role;

    use super::*;
    use crate::admin::CallerKind;
    use crate::login::MAX_CHECKED_CLIENTS;

    #[test]
    fn too_many_clients_are_refused_instead_of_converted() {
        let caller = Caller {
            id: "broker".into(),
            role: Role::Client,
            scope: Default::default(),
            kind: CallerKind::ApiKey { secret_hash: [1; 32] },
        };
        let convert = |count| {
            let request = v1::CheckClientsRequest {
                clients: vec![v1::ConnectedClient::default(); count],
                ..Default::default()
            };
            login_requests(&caller, request, Duration::from_secs(1))
        };
        assert_eq!(convert(MAX_CHECKED_CLIENTS).unwrap().len(), MAX_CHECKED_CLIENTS);
        let Err(LoginError::Invalid(violations)) = convert(MAX_CHECKED_CLIENTS + 1) else {
            panic!("the clients were converted");
        };
        assert_eq!(violations[0].field, "clients");
    }
}
