//! Finds the caller of each call, and refuses what the table of `admin` forbids before a service reads the request.
#![warn(clippy::large_futures)]

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt as _};
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderMap, Request, Response};
use portcullis_client::{CLI_AGENT, CLIENT_STREAMS, SITE_AGENT};
use portcullis_cluster::Cluster;
use portcullis_cluster::net::{RequestBody, client_address, limit_request_body};
use portcullis_store::Role;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::convert::role;
use super::error::{no_keys_yet, permission_denied, status, unauthenticated};
use super::own_writes;
use super::server::Services;
use crate::admin::{self, AdminContext, Caller, HistoryService, OperatorService, ReadFor};
use crate::audit::{self, AuditClass, AuditEvent, AuditOutcome};
use crate::login::LoginLog;
use crate::replication::FeedService;

/// The largest request of a method that needs no API key.
pub const PUBLIC_REQUEST_BYTES: usize = 16 << 10;

/// The name of a method in the table of operations and in audit events.
fn method(path: &str) -> &str {
    path.strip_prefix("/portcullis.v1.").unwrap_or(path)
}

/// Limits the size and the duration of a request with a single message. Streams may pause, so their services limit each message.
fn limit_body(path: &str, body: RequestBody) -> RequestBody {
    if CLIENT_STREAMS.contains(&path) || path.starts_with("/grpc.reflection.") {
        return body;
    }
    let is_public = admin::Policy::of_method(method(path)).is_some_and(admin::Policy::is_public);
    limit_request_body(body, if is_public { PUBLIC_REQUEST_BYTES } else { usize::MAX })
}

/// The name in audit events of an interface that translates to gRPC. An extension of the request.
#[derive(Clone, Copy)]
pub struct Interface(pub &'static str);

pub(super) type PendingResponse<'a> = BoxFuture<'a, Response<RequestBody>>;

/// Why the response to a call names the revision of this node.
#[derive(Clone, Copy)]
struct RevisionNeeds {
    is_change: bool,
    /// The caller has seen a revision that this node must apply first.
    is_behind: bool,
}

/// Checks the access of every call.
pub(super) struct Guard {
    pub(super) context: Arc<AdminContext>,
    pub(super) feed: FeedService,
    pub(super) history: Arc<HistoryService>,
    pub(super) operators: Arc<OperatorService>,
    pub(super) cluster: Cluster,
    pub(super) log: Arc<LoginLog>,
}

impl Guard {
    /// Passes an allowed call on, and records it unless it is a login.
    ///
    /// This is no `async fn`, because the future of a login would then have room for all other calls too.
    pub(super) fn check<'a>(&'a self, mut request: Request<RequestBody>, next: &'a Services) -> PendingResponse<'a> {
        let path = request.uri().path();
        let headers = request.headers();
        let address = client_address(request.extensions());
        let find_caller = |key: &str| self.operators.authenticate_request(key, request.extensions());
        let name = |id: &str| self.history.event_by(id).actor;
        let policy = admin::Policy::of_method(method(path));
        // Our own client moves to another node at once, so a node that stops need not wait for it.
        if path.starts_with("/grpc.health.") && !has_agent(headers, CLI_AGENT) && !has_agent(headers, SITE_AGENT) {
            self.cluster.note_health_check();
        }
        if policy.is_some_and(admin::Policy::is_for_sites)
            && let Some((token, address)) = bearer(headers).zip(address)
            && let Some(site) = self.feed.authenticate_site(token, address)
        {
            request.extensions_mut().insert(site);
            return pass_on(request, next);
        }
        let class = policy.map_or(AuditClass::Unrecorded, |policy| policy.class);
        let is_behind = own_writes::must_catch_up(&self.cluster, class, &request);
        let knows_key = |key: &str| self.check_knows_key(key);
        let (checked, actor) = match authorize(path, policy, headers, find_caller, name, knows_key) {
            Ok(caller) if class == AuditClass::Unrecorded && !is_behind => {
                add_caller(&mut request, caller);
                return pass_on(request, next);
            }
            Ok(caller) => {
                let checked = policy.map_or(Ok(()), |policy| self.context.check_node_for(policy, caller.as_ref()));
                (checked.map_err(Status::from), caller)
            }
            Err(status) => {
                self.note_refusal(&request, &status);
                (
                    Err(self.with_missing_cluster(status)),
                    bearer(headers).and_then(find_caller),
                )
            }
        };
        let event = Box::new(AuditEvent {
            method: method(path).to_owned(),
            address: address
                .map(|address| address.to_canonical().to_string())
                .unwrap_or_default(),
            interface: interface_of(&request).to_owned(),
            ..actor
                .as_ref()
                .map(|caller| self.history.event_by(&caller.id))
                .unwrap_or_default()
        });
        let revisions = actor.is_some().then_some(RevisionNeeds {
            is_change: class == AuditClass::Change,
            is_behind,
        });
        add_caller(&mut request, actor);
        let call = async move {
            let response = match (checked, revisions) {
                (Ok(()), Some(needs)) => self.pass_on_with_revisions(needs, request, next).await,
                // A stranger can neither cause work for the leader nor learn the revision.
                (Ok(()), None) => pass_on(request, next).await,
                (Err(status), _) => status.into_http(),
            };
            audit::annotate(|event| set_outcome(event, response.headers()));
            response
        };
        Box::pin(self.context.audit.record_call(class, event, call))
    }

    async fn pass_on_with_revisions(
        &self,
        needs: RevisionNeeds,
        request: Request<RequestBody>,
        next: &Services,
    ) -> Response<RequestBody> {
        let RevisionNeeds { is_change, is_behind } = needs;
        let purpose = if is_change { ReadFor::Change } else { ReadFor::Response };
        if is_behind && let Err(error) = self.context.ensure_linearizable(purpose).await {
            return Status::from(error).into_http();
        }
        let is_stream = CLIENT_STREAMS.contains(&request.uri().path());
        let mut response = pass_on(request, next).await;
        if is_change || is_behind {
            own_writes::add_revision(&self.cluster, &mut response);
        }
        if is_change && is_stream && !response.headers().contains_key(Status::GRPC_STATUS) {
            return response.map(|body| own_writes::with_final_revision(self.cluster.clone(), body));
        }
        response
    }

    /// Fails if a key that this node has refused can be newer than its data.
    fn check_knows_key(&self, key: &str) -> Result<(), Status> {
        if let Err(why) = self.cluster.ready() {
            return Err(status(Code::Unavailable, "NOT_READY", why.to_string()));
        }
        if admin::shown_key_id(key).is_some() && !self.cluster.has_quorum() {
            let why =
                "this node does not accept the API key, but has no quorum and can lack a new key: ask another node";
            return Err(status(Code::Unavailable, "NO_QUORUM", why));
        }
        Ok(())
    }

    /// Before the cluster has its first admin, an operator cannot send a key, and must learn what the node waits for.
    fn with_missing_cluster(&self, refusal: Status) -> Status {
        if refusal.code() == Code::Unauthenticated
            && !self.cluster.has_admin()
            && let Err(why) = self.cluster.ready()
        {
            return no_keys_yet(why.to_string());
        }
        refusal
    }

    /// Tells operators of an invalid key, and of a program that cannot check logins. Other refusals are only in the audit log.
    fn note_refusal(&self, request: &Request<RequestBody>, refusal: &Status) {
        let key = bearer(request.headers());
        let name = method(request.uri().path());
        let asks_for_decision = name.starts_with("Login/Authenticate") || name.starts_with("Login/Authorize");
        let is_noted = match refusal.code() {
            Code::Unauthenticated => asks_for_decision || key.is_some(),
            Code::PermissionDenied => asks_for_decision,
            _ => false,
        };
        if is_noted {
            let now = self.context.clock.instant();
            let address = client_address(request.extensions());
            let key_id = key.and_then(admin::shown_key_id);
            self.log.refused_keys.add(key_id, address, now);
            self.log.record_refused_key(key_id, address, refusal.message(), now);
        }
    }
}

fn has_agent(headers: &HeaderMap, name: &str) -> bool {
    headers
        .get(USER_AGENT)
        .is_some_and(|agent| agent.as_bytes().starts_with(name.as_bytes()))
}

fn interface_of(request: &Request<RequestBody>) -> &'static str {
    if let Some(&Interface(name)) = request.extensions().get::<Interface>() {
        return name;
    }
    if has_agent(request.headers(), CLI_AGENT) {
        "cli"
    } else {
        "grpc"
    }
}

/// Fails each message of a stream once the caller's key no longer works. The guard checks the key only when a call begins.
pub(super) fn while_key_works<T, S: Stream<Item = Result<T, Status>>>(
    operators: &Arc<OperatorService>,
    caller: &Caller,
    messages: S,
) -> impl Stream<Item = Result<T, Status>> + use<T, S> {
    let operators = Arc::clone(operators);
    let caller = caller.clone();
    messages.map(move |message| {
        if operators.is_still_valid(&caller) {
            message
        } else {
            Err(unauthenticated("the API key was deleted or rotated, or has expired"))
        }
    })
}

/// Services get the [`Caller`] as an extension.
fn add_caller(request: &mut Request<RequestBody>, caller: Option<Caller>) {
    if let Some(caller) = caller {
        request.extensions_mut().insert(caller);
    }
}

/// Services must not see the API key.
fn pass_on(mut request: Request<RequestBody>, next: &Services) -> PendingResponse<'_> {
    request.headers_mut().remove(AUTHORIZATION);
    let body = std::mem::take(request.body_mut());
    *request.body_mut() = limit_body(request.uri().path(), body);
    next.serve(request)
}

/// A call that fails has its status in the headers. Its message is left out, because that can repeat the request.
fn set_outcome(event: &mut AuditEvent, headers: &HeaderMap) {
    let Some(status) = Status::from_header_map(headers).filter(|status| status.code() != Code::Ok) else {
        event.outcome = AuditOutcome::Ok.into();
        return;
    };
    event.outcome = match status.code() {
        Code::PermissionDenied | Code::Unauthenticated => AuditOutcome::Denied.into(),
        _ => AuditOutcome::Failed.into(),
    };
    event.reason = match status.get_details_error_info() {
        Some(info) => info.reason,
        None => format!("{:?}", status.code()),
    };
}

/// Returns the caller, or `None` if the method is public.
fn authorize(
    path: &str,
    policy: Option<admin::Policy>,
    headers: &HeaderMap,
    find_caller: impl Fn(&str) -> Option<Caller>,
    name: impl Fn(&str) -> String,
    check_knows_key: impl Fn(&str) -> Result<(), Status>,
) -> Result<Option<Caller>, Status> {
    let Some(policy) = policy else {
        let why = format!("no such method: `{path}`");
        return Err(status(Code::Unimplemented, "UNKNOWN_METHOD", why));
    };
    if policy.is_public() {
        return Ok(None);
    }
    let key = bearer(headers).ok_or_else(|| unauthenticated("send an API key: `authorization: Bearer pck_…`"))?;
    let caller = find_caller(key).ok_or_else(|| match check_knows_key(key) {
        Err(undecided) => undecided,
        Ok(()) => unauthenticated("the API key is not valid, has expired, or does not work from this address"),
    })?;
    match policy.check(&caller) {
        Err(why) => Err(refused(&name(&caller.id), caller.role, why)),
        Ok(()) => Ok(Some(caller)),
    }
}

fn refused(key: &str, has: Role, why: admin::AccessError) -> Status {
    permission_denied(role(has).as_str_name(), format!("the API key `{key}` {why}"))
}

pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, key) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| key.trim())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use http_body_util::BodyExt as _;
    use portcullis_client::pb::DESCRIPTORS;
    use portcullis_store::Role::{Admin, Client, Editor, Viewer};
    use prost_reflect::DescriptorPool;
    use tonic_types::StatusExt;

    use super::*;
    use crate::admin::{CallerKind, OPERATIONS};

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
                kind: CallerKind::ApiKey { secret_hash: [1; 32] },
            })
        };
        let mut headers = HeaderMap::new();
        if let Some(value) = authorization {
            headers.insert(AUTHORIZATION, value.parse().unwrap());
        }
        let starting = || status(Code::Unavailable, "NOT_READY", "starting");
        let check_ready = |_: &str| if is_ready { Ok(()) } else { Err(starting()) };
        authorize(
            path,
            admin::Policy::of_method(method(path)),
            &headers,
            find_caller,
            str::to_owned,
            check_ready,
        )
        .map_err(|status| {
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
        let rules: BTreeSet<String> = OPERATIONS
            .iter()
            .flat_map(|(_, methods)| methods.iter())
            .filter(|name| !name.starts_with("/grpc."))
            .map(|name| format!("/portcullis.v1.{name}"))
            .collect();
        assert_eq!(methods, rules);
    }

    #[test]
    fn the_client_may_repeat_every_read() {
        for known in &portcullis_client::METHODS {
            let path = format!("/{}/{}", known.service, known.name);
            if admin::Policy::of_method(method(&path)).is_some_and(|policy| policy.class == AuditClass::Read) {
                assert_eq!(
                    known.repetition,
                    portcullis_client::Repetition::Harmless,
                    "{path} lacks `idempotency_level`"
                );
            }
        }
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
