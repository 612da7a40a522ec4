//! Access control: the role that each public method requires, checked before a service gets the call.

use std::fmt::Display;

use axum::middleware::Next;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request, Response};
use tonic::{Code, Status};

use super::convert::role;
use super::error::{permission_denied, status, unauthenticated};
use crate::admin::{self, Caller, Role};
use crate::auth::KeyScope;
use crate::cluster::Cluster;
use crate::net::{RequestBody, client_address, limit_request_body};
use crate::wire::CLIENT_STREAMS;

/// The largest request of a method that needs no API key.
pub(super) const PUBLIC_REQUEST_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// No API key is needed.
    Public,
    /// An API key with at least this role is needed: `Client < Viewer < Editor < Admin`.
    AtLeast(Role),
    /// Every role except `Viewer`, who could otherwise test passwords.
    Logins,
    /// The method gives access that never expires, so the key of the admin must have no limits.
    UnlimitedAdmin,
}

use Role::{Admin, Client, Editor, Viewer};
use Rule::{AtLeast, Logins, Public, UnlimitedAdmin};

/// Every public method. Logins are first, because most calls are logins.
const RULES: &[(&str, Rule)] = &[
    ("/portcullis.v1.Login/Authenticate", Logins),
    ("/portcullis.v1.Login/AuthenticateStream", Logins),
    ("/portcullis.v1.Login/Authorize", Logins),
    ("/portcullis.v1.Login/AuthorizeStream", Logins),
    ("/portcullis.v1.Login/Explain", AtLeast(Viewer)),
    ("/portcullis.v1.Users/List", AtLeast(Viewer)),
    ("/portcullis.v1.Users/Get", AtLeast(Viewer)),
    ("/portcullis.v1.Users/Create", AtLeast(Editor)),
    ("/portcullis.v1.Users/Update", AtLeast(Editor)),
    ("/portcullis.v1.Users/Delete", AtLeast(Editor)),
    ("/portcullis.v1.Users/BatchDelete", AtLeast(Editor)),
    ("/portcullis.v1.Users/Import", AtLeast(Editor)),
    // An export contains the password hashes.
    ("/portcullis.v1.Users/Export", AtLeast(Admin)),
    ("/portcullis.v1.Users/GetImportTemplate", AtLeast(Viewer)),
    ("/portcullis.v1.Authenticators/List", AtLeast(Viewer)),
    ("/portcullis.v1.Authenticators/Get", AtLeast(Viewer)),
    ("/portcullis.v1.Authenticators/GetStatus", AtLeast(Viewer)),
    ("/portcullis.v1.Authenticators/ListBackends", AtLeast(Viewer)),
    // It lets every node connect to an address that the caller chooses.
    ("/portcullis.v1.Authenticators/Test", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/ResetMetrics", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/PurgeCache", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/Create", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/Update", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/Delete", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/SetEnabled", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/Move", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/Reorder", AtLeast(Editor)),
    ("/portcullis.v1.Authenticators/GetRules", AtLeast(Viewer)),
    ("/portcullis.v1.Authenticators/UpdateRules", AtLeast(Editor)),
    ("/portcullis.v1.Operators/List", AtLeast(Admin)),
    ("/portcullis.v1.Operators/Create", AtLeast(Admin)),
    ("/portcullis.v1.Operators/Rotate", AtLeast(Admin)),
    ("/portcullis.v1.Operators/Delete", AtLeast(Admin)),
    ("/portcullis.v1.Operators/ListAccounts", AtLeast(Admin)),
    ("/portcullis.v1.Operators/CreateAccount", UnlimitedAdmin),
    ("/portcullis.v1.Operators/UpdateAccount", UnlimitedAdmin),
    ("/portcullis.v1.Operators/DeleteAccount", AtLeast(Admin)),
    ("/portcullis.v1.Operators/CreateSetupToken", UnlimitedAdmin),
    // There is no API key before the cluster exists. The request has a secret of its own.
    ("/portcullis.v1.Nodes/InitCluster", Public),
    ("/portcullis.v1.Nodes/ListNodes", AtLeast(Viewer)),
    ("/portcullis.v1.Nodes/GetNodeStatus", AtLeast(Viewer)),
    ("/portcullis.v1.Nodes/Diagnose", AtLeast(Viewer)),
    ("/portcullis.v1.Nodes/CreateJoinToken", UnlimitedAdmin),
    ("/portcullis.v1.Nodes/RotateIdentity", AtLeast(Admin)),
    ("/portcullis.v1.Nodes/PromoteNode", AtLeast(Admin)),
    ("/portcullis.v1.Nodes/RemoveNode", AtLeast(Admin)),
    ("/portcullis.v1.Nodes/TransferLeadership", AtLeast(Admin)),
    ("/portcullis.v1.Nodes/TakeSnapshot", AtLeast(Admin)),
    ("/portcullis.v1.Nodes/GetSettings", AtLeast(Viewer)),
    ("/portcullis.v1.Nodes/UpdateSettings", AtLeast(Admin)),
    ("/grpc.health.v1.Health/Check", Public),
    ("/grpc.health.v1.Health/Watch", Public),
    ("/grpc.health.v1.Health/List", Public),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Public),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Public),
];

fn rule(path: &str) -> Option<Rule> {
    RULES.iter().find(|(method, _)| *method == path).map(|(_, rule)| *rule)
}

/// Limits the size and the duration of a request with a single message. Streams may pause, so their services limit each message.
fn limit_body(path: &str, body: RequestBody) -> RequestBody {
    if CLIENT_STREAMS.contains(&path) || path.starts_with("/grpc.reflection.") {
        return body;
    }
    let is_public = rule(path) == Some(Public);
    limit_request_body(body, if is_public { PUBLIC_REQUEST_BYTES } else { usize::MAX })
}

/// Checks the access of every call.
#[derive(Clone)]
pub(super) struct Guard {
    pub(super) admin: admin::Admin,
    pub(super) cluster: Cluster,
}

impl Guard {
    /// Passes an allowed call on, with its [`Caller`] as an extension.
    pub(super) async fn check(self, mut request: Request<RequestBody>, next: Next) -> Response<RequestBody> {
        let path = request.uri().path();
        let find_caller = |key: &str| self.admin.authenticate(key, client_address(request.extensions())?);
        let caller = match authorize(path, request.headers(), find_caller, || self.cluster.ready()) {
            Ok(caller) => caller,
            Err(status) => {
                tracing::debug!(path, code = ?status.code(), "call refused");
                return status.into_http();
            }
        };
        // Services must not see the API key.
        request.headers_mut().remove(AUTHORIZATION);
        if let Some(caller) = caller {
            request.extensions_mut().insert(caller);
        }
        let (head, body) = request.into_parts();
        let body = limit_body(head.uri.path(), body);
        next.run(Request::from_parts(head, body)).await
    }
}

/// Returns the caller, or `None` if the method is public.
fn authorize<E: Display>(
    path: &str,
    headers: &HeaderMap,
    find_caller: impl Fn(&str) -> Option<Caller>,
    check_ready: impl Fn() -> Result<(), E>,
) -> Result<Option<Caller>, Status> {
    let unknown = || {
        status(
            Code::Unimplemented,
            "UNKNOWN_METHOD",
            format!("no such method: `{path}`"),
        )
    };
    let rule = rule(path).ok_or_else(unknown)?;
    if rule == Public {
        return Ok(None);
    }
    let key = bearer(headers).ok_or_else(|| unauthenticated("send an API key: `authorization: Bearer pck_…`"))?;
    let caller = find_caller(key).ok_or_else(|| match check_ready() {
        // The key may be valid: this node may not have heard of the operator yet.
        Err(why) => status(Code::Unavailable, "NOT_READY", why.to_string()),
        Ok(()) => unauthenticated("the API key is not valid, has expired, or does not work from this address"),
    })?;
    match refusal(rule, path, &caller) {
        Some(why) => Err(permission_denied(
            role(caller.role).as_str_name(),
            format!("operator `{}` {why}", caller.id),
        )),
        None => Ok(Some(caller)),
    }
}

/// Why a caller may not use a method. The services check the chain and the authenticator of a request (see [`super::scope`]).
fn refusal(rule: Rule, path: &str, Caller { role, scope, .. }: &Caller) -> Option<String> {
    let needs = |needed: Role| format!("has role {role:?}, but `{path}` needs {needed:?}");
    let is_of = |service: &str| {
        path.strip_prefix("/portcullis.v1.")
            .is_some_and(|rest| rest.starts_with(service))
    };
    Some(match rule {
        AtLeast(minimum) if *role < minimum => needs(minimum),
        Logins if *role == Viewer => needs(Client),
        UnlimitedAdmin if *role < Admin => needs(Admin),
        UnlimitedAdmin if *scope != KeyScope::default() => {
            "expires or is limited to addresses, so it cannot give access without these limits".to_owned()
        }
        _ if scope.chain.is_some() && is_of("Nodes/") => "is limited to a chain".to_owned(),
        _ if scope.authenticator.is_some() && is_of("Login/") => "is limited to an authenticator".to_owned(),
        _ => format!("is limited to the adapter `{}`", scope.adapter?.name()),
    })
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, key) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| key.trim())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use http_body_util::BodyExt as _;
    use prost_reflect::DescriptorPool;
    use tonic_types::StatusExt;

    use super::*;
    use crate::wire::pb::DESCRIPTORS;

    fn call(is_ready: bool, path: &str, authorization: Option<&str>) -> Result<Option<Caller>, Code> {
        let find_caller = |key: &str| {
            let role = match key {
                "pck_c_x" => Client,
                "pck_v_x" => Viewer,
                "pck_e_x" => Editor,
                "pck_a_x" => Admin,
                _ => return None,
            };
            Some(Caller {
                id: key.into(),
                role,
                scope: Default::default(),
                secret_hash: Default::default(),
            })
        };
        let mut headers = HeaderMap::new();
        if let Some(value) = authorization {
            headers.insert(AUTHORIZATION, value.parse().unwrap());
        }
        let check_ready = || if is_ready { Ok(()) } else { Err("starting") };
        authorize(path, &headers, find_caller, check_ready).map_err(|status| {
            assert!(status.get_error_details().error_info().is_some(), "{status:?}");
            status.code()
        })
    }

    #[test]
    fn every_method_has_exactly_one_rule() {
        let pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
        let methods: BTreeSet<String> = pool
            .services()
            .filter(|service| service.full_name().starts_with("portcullis.v1."))
            .flat_map(|service| {
                let name = service.full_name().to_owned();
                service
                    .methods()
                    .map(move |m| format!("/{name}/{}", m.name()))
                    .collect::<Vec<_>>()
            })
            .collect();
        let rules: BTreeSet<String> = RULES
            .iter()
            .map(|(path, _)| (*path).to_owned())
            .filter(|p| p.starts_with("/portcullis."))
            .collect();
        assert_eq!(methods, rules);
    }

    #[test]
    fn a_call_without_a_valid_key_is_unauthenticated() {
        for authorization in [
            None,
            Some("Bearer pck_nobody_x"),
            Some("pck_a_x"),
            Some("Basic pck_a_x"),
            Some("Bearer"),
        ] {
            let result = call(true, "/portcullis.v1.Login/Authenticate", authorization);
            assert_eq!(result, Err(Code::Unauthenticated), "{authorization:?}");
        }
    }

    #[test]
    fn a_starting_node_does_not_reject_unknown_keys() {
        let result = call(false, "/portcullis.v1.Users/List", Some("Bearer pck_new_x"));
        assert_eq!(result, Err(Code::Unavailable));
    }

    #[tokio::test]
    async fn public_methods_accept_only_small_requests() {
        let is_accepted = async |path| {
            let body = RequestBody::from(vec![0; PUBLIC_REQUEST_BYTES + 1]);
            limit_body(path, body).collect().await.is_ok()
        };
        assert!(!is_accepted("/grpc.health.v1.Health/Check").await);
        assert!(!is_accepted("/portcullis.v1.Nodes/InitCluster").await);
        assert!(is_accepted("/portcullis.v1.Users/Create").await);
        assert!(is_accepted("/portcullis.v1.Users/Import").await);
    }

    #[test]
    fn an_unknown_method_is_unimplemented() {
        let result = call(true, "/portcullis.v1.Users/Steal", Some("Bearer pck_a_x"));
        assert_eq!(result, Err(Code::Unimplemented));
    }
}
