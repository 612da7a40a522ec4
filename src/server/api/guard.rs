//! Access control: the role that each public method requires, checked before a service gets the call.

use std::fmt::Display;

use axum::middleware::Next;
use futures_util::{Stream, StreamExt as _};
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderMap, Request, Response};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::convert::role;
use super::error::{permission_denied, status, unauthenticated};
use crate::admin::{self, Caller, Role};
use crate::audit::AuditClass::{Change, Read, Sensitive, Unrecorded};
use crate::audit::{self, AuditClass, AuditEvent};
use crate::auth::KeyScope;
use crate::cluster::Cluster;
use crate::net::{RequestBody, client_address, limit_request_body};
use crate::wire::{CLI_AGENT, CLIENT_STREAMS};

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
const RULES: &[(&str, Rule, AuditClass)] = &[
    ("Login/Authenticate", Logins, Unrecorded),
    ("Login/AuthenticateStream", Logins, Unrecorded),
    ("Login/Authorize", Logins, Unrecorded),
    ("Login/AuthorizeStream", Logins, Unrecorded),
    ("Login/Explain", AtLeast(Viewer), Sensitive),
    ("Denials/List", AtLeast(Viewer), Read),
    ("Users/List", AtLeast(Viewer), Read),
    ("Users/Get", AtLeast(Viewer), Read),
    ("Users/Create", AtLeast(Editor), Change),
    ("Users/Update", AtLeast(Editor), Change),
    ("Users/Delete", AtLeast(Editor), Change),
    ("Users/Restore", AtLeast(Editor), Change),
    ("Users/BatchDelete", AtLeast(Editor), Change),
    ("Users/Import", AtLeast(Editor), Change),
    // An export contains the password hashes.
    ("Users/Export", AtLeast(Admin), Sensitive),
    ("Users/GetImportTemplate", AtLeast(Viewer), Read),
    ("Authenticators/List", AtLeast(Viewer), Read),
    ("Authenticators/Get", AtLeast(Viewer), Read),
    ("Authenticators/GetStatus", AtLeast(Viewer), Read),
    ("Authenticators/ListBackends", AtLeast(Viewer), Read),
    // It lets every node connect to an address that the caller chooses.
    ("Authenticators/Test", AtLeast(Editor), Sensitive),
    ("Authenticators/ResetMetrics", AtLeast(Editor), Change),
    ("Authenticators/PurgeCache", AtLeast(Editor), Change),
    ("Authenticators/Create", AtLeast(Editor), Change),
    ("Authenticators/Update", AtLeast(Editor), Change),
    ("Authenticators/Delete", AtLeast(Editor), Change),
    ("Authenticators/SetEnabled", AtLeast(Editor), Change),
    ("Authenticators/Move", AtLeast(Editor), Change),
    ("Authenticators/Reorder", AtLeast(Editor), Change),
    ("Authenticators/GetRules", AtLeast(Viewer), Read),
    ("Authenticators/UpdateRules", AtLeast(Editor), Change),
    ("Authenticators/ListVersions", AtLeast(Viewer), Read),
    ("Authenticators/Restore", AtLeast(Editor), Change),
    ("Operators/List", AtLeast(Admin), Sensitive),
    ("Operators/Create", AtLeast(Admin), Change),
    ("Operators/Rotate", AtLeast(Admin), Change),
    ("Operators/Delete", AtLeast(Admin), Change),
    ("Operators/ListAccounts", AtLeast(Admin), Sensitive),
    ("Operators/CreateAccount", UnlimitedAdmin, Change),
    ("Operators/UpdateAccount", UnlimitedAdmin, Change),
    ("Operators/DeleteAccount", AtLeast(Admin), Change),
    ("Operators/CreateSetupToken", UnlimitedAdmin, Change),
    // There is no API key before the cluster exists. The request has a secret of its own.
    ("Nodes/InitCluster", Public, Change),
    ("Nodes/ListNodes", AtLeast(Viewer), Read),
    ("Nodes/GetNodeStatus", AtLeast(Viewer), Read),
    ("Nodes/Diagnose", AtLeast(Viewer), Read),
    ("Nodes/CreateJoinToken", UnlimitedAdmin, Change),
    ("Nodes/AddNode", AtLeast(Admin), Change),
    ("Nodes/RotateIdentity", AtLeast(Admin), Change),
    ("Nodes/PromoteNode", AtLeast(Admin), Change),
    ("Nodes/RemoveNode", AtLeast(Admin), Change),
    ("Nodes/TransferLeadership", AtLeast(Admin), Change),
    ("Nodes/TakeSnapshot", AtLeast(Admin), Change),
    ("Nodes/Backup", AtLeast(Admin), Sensitive),
    ("Nodes/Finalise", AtLeast(Admin), Change),
    ("Nodes/GetSettings", AtLeast(Viewer), Read),
    ("Nodes/UpdateSettings", AtLeast(Admin), Change),
    ("Nodes/ListSettingsVersions", AtLeast(Viewer), Read),
    ("Nodes/RestoreSettings", AtLeast(Admin), Change),
    ("Nodes/RotateRootKey", AtLeast(Admin), Change),
    ("Nodes/ExportRootKey", UnlimitedAdmin, Sensitive),
    ("Audit/ListChanges", AtLeast(Viewer), Read),
    ("Audit/List", AtLeast(Admin), Read),
    ("Audit/Watch", AtLeast(Admin), Read),
    ("Audit/Verify", AtLeast(Admin), Read),
    ("/grpc.health.v1.Health/Check", Public, Unrecorded),
    ("/grpc.health.v1.Health/Watch", Public, Unrecorded),
    ("/grpc.health.v1.Health/List", Public, Unrecorded),
    (
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        Public,
        Unrecorded,
    ),
    (
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        Public,
        Unrecorded,
    ),
];

/// The name of a method in [`RULES`] and in audit events.
fn method(path: &str) -> &str {
    path.strip_prefix("/portcullis.v1.").unwrap_or(path)
}

fn policy(path: &str) -> Option<(Rule, AuditClass)> {
    let name = method(path);
    RULES
        .iter()
        .find(|(method, ..)| *method == name)
        .map(|(_, rule, class)| (*rule, *class))
}

fn rule(path: &str) -> Option<Rule> {
    policy(path).map(|(rule, _)| rule)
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
    /// Passes an allowed call on, and records it unless it is a login.
    pub(super) async fn check(self, request: Request<RequestBody>, next: Next) -> Response<RequestBody> {
        let (path, headers, address) = (
            request.uri().path(),
            request.headers(),
            client_address(request.extensions()),
        );
        let find_caller = |key: &str| self.admin.authenticate(key, address?);
        let name = |id: &str| self.admin.event_by(id).actor;
        let class = policy(path).map_or(Unrecorded, |(_, class)| class);
        let (checked, actor) = match authorize(path, headers, find_caller, name, || self.cluster.ready()) {
            Ok(caller) if class == Unrecorded => return pass_on(caller, request, next).await,
            Ok(caller) => (self.check_node(path, class).map_err(Status::from), caller),
            Err(status) => (Err(status), bearer(headers).and_then(find_caller)),
        };
        let is_cli = headers
            .get(USER_AGENT)
            .is_some_and(|agent| agent.as_bytes().starts_with(CLI_AGENT.as_bytes()));
        let event = AuditEvent {
            method: method(path).to_owned(),
            address: address
                .map(|address| address.to_canonical().to_string())
                .unwrap_or_default(),
            interface: if is_cli { "cli" } else { "grpc" }.to_owned(),
            ..actor
                .as_ref()
                .map(|caller| self.admin.event_by(&caller.id))
                .unwrap_or_default()
        };
        let call = async {
            let response = match checked {
                Ok(()) => pass_on(actor, request, next).await,
                Err(status) => status.into_http(),
            };
            audit::annotate(|event| set_outcome(event, response.headers()));
            response
        };
        // Boxed, so that the future of a login stays small.
        Box::pin(self.admin.audit.record_call(class, event, call)).await
    }

    /// Whether this node can take a call of an operator now.
    fn check_node(&self, path: &str, class: AuditClass) -> Result<(), admin::AdminError> {
        // Audit files and denials need no quorum, but a stale node does not know whether the key was deleted.
        if method(path).starts_with("Audit/") || method(path).starts_with("Denials/") {
            self.cluster.check_fresh()?;
        }
        self.admin.require_audit(class)
    }
}

/// Fails each message of a stream once the caller's key no longer works. The guard checks the key only when a call begins.
pub(super) fn while_key_works<T, S: Stream<Item = Result<T, Status>>>(
    admin: &admin::Admin,
    caller: &Caller,
    messages: S,
) -> impl Stream<Item = Result<T, Status>> + use<T, S> {
    let (admin, caller) = (admin.clone(), caller.clone());
    messages.map(move |message| {
        if admin.is_still_valid(&caller) {
            message
        } else {
            Err(unauthenticated("the API key was deleted or rotated, or has expired"))
        }
    })
}

/// Services get the [`Caller`] as an extension, and must not see the API key.
async fn pass_on(caller: Option<Caller>, request: Request<RequestBody>, next: Next) -> Response<RequestBody> {
    let (mut head, body) = request.into_parts();
    head.headers.remove(AUTHORIZATION);
    if let Some(caller) = caller {
        head.extensions.insert(caller);
    }
    let body = limit_body(head.uri.path(), body);
    next.run(Request::from_parts(head, body)).await
}

/// A call that fails has its status in the headers. Its message is left out, because that can repeat the request.
fn set_outcome(event: &mut AuditEvent, headers: &HeaderMap) {
    event.outcome = audit::OK.into();
    if let Some(status) = Status::from_header_map(headers).filter(|status| status.code() != Code::Ok) {
        let is_denied = matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated);
        event.outcome = if is_denied { audit::DENIED } else { audit::FAILED }.into();
        event.reason = status
            .get_details_error_info()
            .map_or_else(|| format!("{:?}", status.code()), |info| info.reason);
    }
}

/// Returns the caller, or `None` if the method is public.
fn authorize<E: Display>(
    path: &str,
    headers: &HeaderMap,
    find_caller: impl Fn(&str) -> Option<Caller>,
    name: impl Fn(&str) -> String,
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
            format!("the API key `{}` {why}", name(&caller.id)),
        )),
        None => Ok(Some(caller)),
    }
}

/// Why a caller may not use a method. The services check the chain and the authenticator of a request (see [`super::scope`]).
fn refusal(rule: Rule, path: &str, Caller { role, scope, .. }: &Caller) -> Option<String> {
    let needs = |needed: Role| format!("has the role {role:?}, but this needs the role {needed:?}").to_lowercase();
    let is_of = |service: &str| method(path).starts_with(service);
    Some(match rule {
        AtLeast(minimum) if *role < minimum => needs(minimum),
        Logins if *role == Viewer => needs(Client),
        UnlimitedAdmin if *role < Admin => needs(Admin),
        UnlimitedAdmin if *scope != KeyScope::default() => {
            "expires or is limited to addresses, so it cannot give access without these limits".to_owned()
        }
        _ if scope.chain.is_some() && (is_of("Nodes/") || is_of("Audit/")) => "is limited to a chain".to_owned(),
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
        authorize(path, &headers, find_caller, str::to_owned, check_ready).map_err(|status| {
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
            .filter(|(name, ..)| !name.starts_with("/grpc."))
            .map(|(name, ..)| format!("/portcullis.v1.{name}"))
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
