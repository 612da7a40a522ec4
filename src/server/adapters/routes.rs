//! The adapters' port: identifies the calling program, and passes its request to an adapter.
//!
//! No adapter takes a client's certificate from an HTTP header, because the client could set that header.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use futures_util::FutureExt as _;
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderName, StatusCode};
use percent_encoding::percent_decode_str;
use portcullis_cluster::net::{
    ClientCertificate, Port, PortLimits, PortRoutes, PortTls, TrustedProxies, client_address,
};
use portcullis_model::auth::{Adapter, Credentials};
use tokio::net::TcpListener;
use tonic::{Code, Status};

use super::call::AdapterCall;
use super::messages::{authorization, header, not_found};
use super::refusals::UNKNOWN_PATH;
use super::settings::Settings;
use super::visitor_groups::DemandedGroups;
use super::{emqx, envoy, exhook, forward_auth, freeradius, go_auth, mosquitto, rabbitmq, vernemq};
use crate::admin::{AccessError, Caller, OperatorService, Policy, op};
use crate::login::{BrokerChecks, LoginRequest, LoginService};
use crate::permissions::{LaterQuestions, PastLogin};

const PORT_NAME: &str = "adapters";
static KEY_HEADER: HeaderName = HeaderName::from_static("x-portcullis-key");
static TRACE_HEADER: HeaderName = HeaderName::from_static("traceparent");
const GRPC_SERVICES: [(&str, Adapter); 4] = [
    ("envoy.service.auth.v3.Authorization", Adapter::Envoy),
    ("emqx.exhook.v2.HookProvider", Adapter::Emqx),
    ("emqx.exhook.v3.HookProvider", Adapter::Emqx),
    ("grpc.AuthService", Adapter::GoAuth),
];

/// Serves brokers and proxies.
pub struct Adapters {
    operators: Arc<OperatorService>,
    login: Arc<LoginService>,
    timeout: Duration,
}

impl Adapters {
    pub fn port(
        settings: &Settings,
        listener: TcpListener,
        operators: Arc<OperatorService>,
        login: Arc<LoginService>,
    ) -> Port {
        let adapters = Arc::new(Self {
            operators,
            login,
            timeout: Duration::from_millis(settings.timeout_ms),
        });
        Port {
            name: PORT_NAME,
            listener,
            tls: PortTls::Files(settings.tls.clone()),
            routes: PortRoutes::new(move |request| Arc::clone(&adapters).serve(request)),
            routes_over_limit: None,
            certificate: Default::default(),
            // At this port, the forwarded address belongs to the visitor of a proxy.
            proxies: TrustedProxies::default(),
            limits: PortLimits::adapters(
                settings.max_connections_per_address,
                Duration::from_secs(settings.idle_timeout_s),
            ),
        }
    }

    /// Paths are `/NAME/ENDPOINT` or `/key/KEY/NAME/ENDPOINT`, so they must never be logged.
    async fn serve(self: Arc<Self>, request: Request) -> Response {
        let uri = request.uri().clone();
        let (key, path) = match uri.path().strip_prefix("/key/") {
            Some(rest) => first_segment(rest),
            None => ("", first_segment(uri.path()).1),
        };
        let (demanded, path) = without_demanded_groups(path);
        let (name, endpoint) = first_segment(path);
        let grpc = GRPC_SERVICES.iter().find(|(service, _)| *service == name);
        let is_grpc = grpc.is_some();
        let Some(adapter) = grpc.map(|(_, adapter)| *adapter).or_else(|| Adapter::named(name)) else {
            // A request without a key can come from a port scan or a health check. This adapter accepts a key in every place.
            if let Some(caller) = self.caller(Adapter::GoAuth, key, &request) {
                self.record_refusal(PORT_NAME, Some(&caller), &request, UNKNOWN_PATH);
            }
            return not_found();
        };
        let caller = match self.caller(adapter, key, &request) {
            Some(caller) if may_use(&caller, adapter) => caller,
            caller => return self.refuse(adapter, caller.as_ref(), &request, is_grpc),
        };
        self.login.log.note_broker();
        let call = AdapterCall {
            login: &self.login,
            name: adapter.name(),
            broker: caller.id.into(),
            only_chain: caller.scope.chain,
            only_namespace: caller.scope.namespace.or_else(|| self.login.store.site_namespace()),
            past_login: PastLogin::default(),
            later: later_questions(adapter, is_grpc),
            replaces_client_ids: false,
            wants_readmission: false,
            checks: BrokerChecks::default(),
            timeout: self.timeout,
            traceparent: header(request.headers(), &TRACE_HEADER).into(),
            body: OnceLock::new(),
        };
        let response = match adapter {
            Adapter::Emqx if is_grpc => return exhook::serve(&call, endpoint, request).boxed().await,
            Adapter::Envoy if is_grpc => return envoy::serve(&call, endpoint, request).boxed().await,
            Adapter::GoAuth if is_grpc => return go_auth::serve_grpc(call, endpoint, request).boxed().await,
            Adapter::Envoy => return call.refuse_path(),
            Adapter::Emqx => emqx::serve(call, endpoint, request).boxed(),
            Adapter::ForwardAuth => forward_auth::serve(&call, request.headers(), demanded).boxed(),
            Adapter::FreeRadius => freeradius::serve(&call, endpoint, request).boxed(),
            Adapter::GoAuth => go_auth::serve(&call, endpoint, request).boxed(),
            Adapter::Mosquitto => mosquitto::serve(call, endpoint, request).boxed(),
            Adapter::RabbitMq => rabbitmq::serve(call, endpoint, request).boxed(),
            Adapter::VerneMq => vernemq::serve(call, request).boxed(),
        };
        response.await.into_response()
    }

    /// Path and certificate come first, because the visitors of a proxy can add headers.
    fn caller(&self, adapter: Adapter, path_key: &str, request: &Request) -> Option<Caller> {
        let address = client_address(request.extensions())?;
        let with_key = |key: &str| self.operators.authenticate_request(key, request.extensions());
        if !path_key.is_empty() {
            return with_key(path_key);
        }
        let certificate = request.extensions().get::<ClientCertificate>();
        let in_header = |name: &HeaderName| with_key(&header(request.headers(), name));
        let caller =
            certificate.and_then(|certificate| self.operators.authenticate_certificate(certificate.0, address));
        let caller = caller.or_else(|| in_header(&KEY_HEADER));
        // Behind a proxy, the other headers belong to the visitor.
        if caller.is_some() || adapter == Adapter::ForwardAuth {
            return caller;
        }
        match authorization(&header(request.headers(), AUTHORIZATION)).ok()?.password {
            Some(key) => with_key(str::from_utf8(key.expose()).ok()?),
            // This is the only header that go-auth lets operators set.
            None => in_header(&USER_AGENT),
        }
    }

    /// The body is not read, so the denial has the address of the program and no names.
    fn record_refusal(&self, adapter: &'static str, caller: Option<&Caller>, request: &Request, why: &str) {
        self.login.log.record_refusal(adapter, why, self.login.clock.instant());
        let address = client_address(request.extensions());
        let refused = LoginRequest {
            credentials: Credentials {
                listener: adapter.to_owned(),
                peer_host: address.as_ref().map(ToString::to_string).unwrap_or_default(),
                ..Credentials::default()
            },
            only_chain: caller.and_then(|caller| caller.scope.chain.clone()),
            only_namespace: caller.and_then(|caller| caller.scope.namespace.clone()),
            ..LoginRequest::default()
        };
        self.login.list_refusal(&refused, why.to_owned());
    }

    fn refuse(&self, adapter: Adapter, caller: Option<&Caller>, request: &Request, is_grpc: bool) -> Response {
        let (status, code, why) = if caller.is_some() {
            (
                StatusCode::FORBIDDEN,
                Code::PermissionDenied,
                "the role or the limits of the API key exclude this adapter",
            )
        } else if self.login.cluster.ready().is_err() {
            // This node may not have heard of the key yet.
            (
                StatusCode::SERVICE_UNAVAILABLE,
                Code::Unavailable,
                "this node is not ready",
            )
        } else {
            (
                StatusCode::UNAUTHORIZED,
                Code::Unauthenticated,
                "the API key is missing, not valid or expired",
            )
        };
        self.record_refusal(adapter.name(), caller, request, why);
        if code != Code::Unavailable {
            let key_id = caller.map(|caller| caller.id.as_str());
            let address = client_address(request.extensions());
            self.login
                .log
                .refused_keys
                .add(key_id, address, self.login.clock.instant());
        }
        if is_grpc {
            Status::new(code, why).into_http()
        } else {
            (status, format!("{why}\n")).into_response()
        }
    }
}

const fn later_questions(adapter: Adapter, is_grpc: bool) -> LaterQuestions {
    match adapter {
        Adapter::Envoy | Adapter::ForwardAuth | Adapter::FreeRadius => LaterQuestions::None,
        Adapter::GoAuth => LaterQuestions::ByUsername,
        Adapter::Emqx if is_grpc => LaterQuestions::ByNames,
        Adapter::RabbitMq | Adapter::VerneMq => LaterQuestions::ByNames,
        // Mosquitto asks without a ticket about sessions whose client is offline.
        Adapter::Emqx | Adapter::Mosquitto => LaterQuestions::ByTicketOrNames,
    }
}

/// The table refuses a key that is limited to an adapter, which is right everywhere except at that adapter.
fn may_use(caller: &Caller, adapter: Adapter) -> bool {
    let refusal = Policy::from(op::Authenticate).check(caller).err();
    refusal.is_none_or(|why| why == AccessError::Adapter(adapter))
}

/// Splits `group/NAMES/forward-auth`. The names come first, because a proxy can append the path of its visitor, and so that a node of an
/// earlier release refuses the request.
fn without_demanded_groups(path: &str) -> (Option<DemandedGroups>, &str) {
    let Some(rest) = path.strip_prefix("group/") else {
        return (None, path);
    };
    // A name can have slashes, as at Keycloak, and Caddy decodes `%2F`. So the names reach up to the first `forward-auth`.
    let mut splits = rest
        .match_indices('/')
        .filter_map(|(at, _)| Some((rest.get(..at)?, rest.get(at + 1..)?)));
    let Some((names, rest)) = splits.find(|(_, rest)| first_segment(rest).0 == Adapter::ForwardAuth.name()) else {
        return (None, path);
    };
    let names = percent_decode_str(names).decode_utf8_lossy();
    (Some(DemandedGroups::parse(&names)), rest)
}

fn first_segment(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}
