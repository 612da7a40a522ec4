//! Checks that a request stays within the chain and the authenticator that its API key is limited to.

use tonic::{Request, Status};

use super::convert::with_caller;
use crate::admin::{AdminError, Caller, audit_object, chain_or_global, user_database};
use crate::auth::{AuthenticatorKey, KeyScope};
use crate::wire::pb::v1 as pb;

/// A request about a chain, an authenticator or its users.
pub(super) trait ScopedRequest {
    /// Also names the authenticator in the audit event.
    fn is_within(&self, scope: &KeyScope) -> bool;
}

/// Like [`with_caller`], and refuses a request outside the caller's scope.
pub(super) fn in_scope<T: ScopedRequest>(request: Request<T>) -> Result<(Caller, T), Status> {
    let (caller, request) = with_caller(request)?;
    check_scope(&caller, &request).map(|()| (caller, request))
}

pub(super) fn check_scope(Caller { scope, .. }: &Caller, request: &impl ScopedRequest) -> Result<(), Status> {
    let is_within = request.is_within(scope);
    let Some(chain) = scope.chain.as_ref().filter(|_| !is_within) else {
        return Ok(());
    };
    let authenticator = scope
        .authenticator
        .as_ref()
        .map_or_else(String::new, |id| format!("the authenticator `{id}` of "));
    Err(AdminError::Forbidden(format!(
        "the API key is limited to {authenticator}the chain `{chain}`: name it in the request"
    ))
    .into())
}

macro_rules! scoped {
    ($($message:ident),+ => |$sent:ident, $scope:ident| $check:expr) => {$(
        impl ScopedRequest for pb::$message {
            fn is_within(&self, $scope: &KeyScope) -> bool {
                let $sent = self;
                $check
            }
        }
    )+};
}

scoped!(
    User, ListUsersRequest, GetUserRequest, DeleteUserRequest, RestoreUserRequest, BatchDeleteUsersRequest, ImportUsersHeader
    => |sent, scope| {
        let database = user_database(&sent.chain, &sent.authenticator);
        audit_object(&database, "");
        scope.allows(&database.chain, Some(&database.id))
    }
);
scoped!(CreateUserRequest => |sent, scope| sent.user.is_within(scope) && (sent.also_in.is_empty() || scope.authenticator.is_none()));
scoped!(UpdateUserRequest => |sent, scope| sent.user.is_within(scope));
scoped!(
    Authenticator, GetAuthenticatorRequest, DeleteAuthenticatorRequest, SetEnabledRequest, GetAuthenticatorStatusRequest,
    ResetMetricsRequest, PurgeCacheRequest, ListVersionsRequest, RestoreRequest
    => |sent, scope| {
        let key = AuthenticatorKey { chain: chain_or_global(&sent.chain), id: sent.id.clone() };
        audit_object(&key, "");
        scope.allows(&key.chain, Some(&key.id))
    }
);
scoped!(
    CreateAuthenticatorRequest, UpdateAuthenticatorRequest, TestAuthenticatorRequest
    => |sent, scope| sent.authenticator.is_within(scope)
);
scoped!(
    MoveAuthenticatorRequest, ReorderAuthenticatorsRequest, GetRulesRequest, ChainRules
    => |sent, scope| scope.allows(&chain_or_global(&sent.chain), None)
);
scoped!(UpdateRulesRequest => |sent, scope| sent.rules.is_within(scope));
// Here an empty name means all chains.
scoped!(ListAuthenticatorsRequest, ListDenialsRequest => |sent, scope| scope.allows(&sent.chain, None));

impl<T: ScopedRequest> ScopedRequest for Option<T> {
    fn is_within(&self, scope: &KeyScope) -> bool {
        self.as_ref().is_some_and(|sent| sent.is_within(scope))
    }
}
