//! The gRPC server for clients and operators.
#![warn(clippy::large_futures)]

use std::future::Future;
use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{Request, Response};
use portcullis_client::pb::DESCRIPTORS;
use portcullis_client::pb::v1::audit_server::AuditServer;
use portcullis_client::pb::v1::authenticators_server::AuthenticatorsServer;
use portcullis_client::pb::v1::bans_server::BansServer;
use portcullis_client::pb::v1::configuration_server::ConfigurationServer;
use portcullis_client::pb::v1::denials_server::DenialsServer;
use portcullis_client::pb::v1::login_server::LoginServer;
use portcullis_client::pb::v1::nodes_server::NodesServer;
use portcullis_client::pb::v1::operators_server::OperatorsServer;
use portcullis_client::pb::v1::rule_sets_server::RuleSetsServer;
use portcullis_client::pb::v1::sites_server::SitesServer;
use portcullis_client::pb::v1::users_server::UsersServer;
use portcullis_client::pb::v1::{
    audit_server, authenticators_server, bans_server, configuration_server, denials_server, login_server, nodes_server,
    operators_server, rule_sets_server, sites_server, users_server,
};
use portcullis_cluster::Cluster;
use portcullis_cluster::net::{
    ConnectionLimits, Connections, Port, PortLimits, PortRoutes, PortTls, RequestBody, Serving, TlsError,
    TrustedProxies, single_response, take_single_message,
};
use portcullis_model::auth::BoxFuture;
use portcullis_model::tasks::supervise;
use prost::Message;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tower::Service as _;

use super::Settings;
use super::audit::AuditApi;
use super::authenticators::AuthenticatorsApi;
use super::bans::BansApi;
use super::configuration::ConfigurationApi;
use super::counting::CountedCall;
use super::denials::DenialsApi;
use super::guard::{Guard, PUBLIC_REQUEST_BYTES, PendingResponse};
use super::health::HealthApi;
use super::login::LoginApi;
use super::nodes::NodesApi;
use super::operators::OperatorsApi;
use super::rule_sets::RuleSetsApi;
use super::sites::SitesApi;
use super::users::{self, UsersApi};
use crate::admin::{AdminServices, OperatorService};
use crate::login::LoginService;
use crate::replication::FeedService;
use crate::telemetry::CallCounts;

pub(super) const PUBLIC_SERVICES: &[&str] = &[
    login_server::SERVICE_NAME,
    users_server::SERVICE_NAME,
    authenticators_server::SERVICE_NAME,
    operators_server::SERVICE_NAME,
    nodes_server::SERVICE_NAME,
    audit_server::SERVICE_NAME,
    denials_server::SERVICE_NAME,
    rule_sets_server::SERVICE_NAME,
    bans_server::SERVICE_NAME,
    configuration_server::SERVICE_NAME,
    sites_server::SERVICE_NAME,
];

#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    #[error("reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

pub struct PublicParts {
    pub admin: AdminServices,
    pub login: Arc<LoginService>,
    pub shutdown: CancellationToken,
}

/// The services behind the [`Guard`].
pub(super) struct Services {
    /// Logins bypass the router, which would add to the cost of each login.
    logins: LoginServer<LoginApi>,
    login_api: Arc<LoginApi>,
    users: UsersApi,
    max_message_bytes: usize,
    others: Router,
}

impl Services {
    /// The most frequent call and the most frequent change are served in one piece. Each has a future of its own size.
    pub(super) fn serve(&self, request: Request<RequestBody>) -> PendingResponse<'_> {
        match request.uri().path() {
            "/portcullis.v1.Login/Authenticate" => Box::pin(self.authenticate(request)),
            "/portcullis.v1.Users/Create" => Box::pin(self.create_user(request)),
            _ => Box::pin(self.call(request)),
        }
    }

    async fn authenticate(&self, mut request: Request<RequestBody>) -> Response<RequestBody> {
        let Some(sent) = take_single_message(&mut request, self.max_message_bytes, decode_boxed).await else {
            return self.call(request).await;
        };
        let request = tonic::Request::from_http(request.map(|_| sent));
        match self.login_api.decide(request).await {
            Ok(response) => whole_response(&response),
            Err(status) => status.into_http(),
        }
    }

    async fn create_user(&self, mut request: Request<RequestBody>) -> Response<RequestBody> {
        let Some(sent) = take_single_message(&mut request, self.max_message_bytes, decode_boxed).await else {
            return self.call(request).await;
        };
        let request = tonic::Request::from_http(request.map(|_| sent));
        match self.users.create_user(request).await {
            Ok(user) => whole_response(&users::message(user)),
            Err(status) => status.into_http(),
        }
    }

    /// Services are always ready. Each call needs its own clone.
    fn call(&self, request: Request<RequestBody>) -> impl Future<Output = Response<RequestBody>> + Send + use<> {
        if request.uri().path().starts_with("/portcullis.v1.Login/") {
            let response = self.logins.clone().call(request);
            response
                .map(|Ok(response)| response.map(RequestBody::new))
                .left_future()
        } else {
            let response = self.others.clone().call(request);
            response.map(|Ok(response)| response).right_future()
        }
    }
}

/// A request has up to a kilobyte, and each layer on its way would copy that.
fn decode_boxed<T: Message + Default>(bytes: Bytes) -> Option<Box<T>> {
    let mut message = Box::<T>::default();
    message.merge(bytes).ok()?;
    Some(message)
}

fn whole_response(message: &impl Message) -> Response<RequestBody> {
    single_response(message.encoded_len(), |bytes| message.encode_raw(bytes))
}

/// The services with their [`Guard`], for the gRPC port and for the interfaces that translate to gRPC. Cheap to clone.
#[derive(Clone)]
pub struct GuardedServices {
    guarded: Arc<GuardAndServices>,
}

struct GuardAndServices {
    guard: Guard,
    services: Services,
    calls: Arc<CallCounts>,
}

impl GuardedServices {
    /// Checks the access of a gRPC request, and passes it to its service.
    pub fn call(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<RequestBody>> {
        let guarded = Arc::clone(&self.guarded);
        let counted = CountedCall::begin(&guarded.calls, &request);
        Box::pin(async move {
            let response = guarded.guard.check(request, &guarded.services).await;
            counted.end_with(response)
        })
    }

    pub fn calls(&self) -> Arc<CallCounts> {
        Arc::clone(&self.guarded.calls)
    }

    pub fn operators(&self) -> &OperatorService {
        &self.guarded.guard.operators
    }

    pub fn cluster(&self) -> &Cluster {
        &self.guarded.guard.cluster
    }
}

/// Serves clients and operators, and returns the same services for other interfaces.
pub fn public_server(
    settings: &Settings,
    listener: TcpListener,
    connections: Connections,
    parts: PublicParts,
) -> Result<(Serving, GuardedServices), ServeError> {
    let PublicParts { admin, login, shutdown } = parts;
    let health = HealthApi::new(Arc::clone(&admin.own_copy), login.cluster.clone());
    let max = settings.max_message_bytes;
    let guard = Guard {
        context: Arc::clone(&admin.context),
        feed: FeedService::new(&admin),
        history: Arc::clone(&admin.history),
        operators: Arc::clone(&admin.operators),
        cluster: login.cluster.clone(),
        log: Arc::clone(&login.log),
    };
    let login_api = Arc::new(LoginApi::new(login, &admin, settings));
    let logins = LoginServer::from_arc(Arc::clone(&login_api))
        .accept_compressed(Gzip)
        .max_decoding_message_size(max);
    let routes = admin_routes(&admin, max)
        .add_service(
            HealthServer::new(health.clone())
                .accept_compressed(Gzip)
                .max_decoding_message_size(PUBLIC_REQUEST_BYTES),
        )
        .add_service(
            reflection()
                .build_v1()?
                .accept_compressed(Gzip)
                .max_decoding_message_size(PUBLIC_REQUEST_BYTES),
        )
        .add_service(
            reflection()
                .build_v1alpha()?
                .accept_compressed(Gzip)
                .max_decoding_message_size(PUBLIC_REQUEST_BYTES),
        );
    let others = routes.prepare().into_axum_router();
    let services = GuardedServices {
        guarded: Arc::new(GuardAndServices {
            guard,
            calls: Arc::default(),
            services: Services {
                logins,
                login_api,
                users: UsersApi::new(&admin),
                max_message_bytes: max,
                others,
            },
        }),
    };

    let port_services = services.clone();
    let port = Port {
        name: "api",
        listener,
        tls: PortTls::Files(settings.tls.clone()),
        routes: PortRoutes::boxed(move |request| port_services.call(request)),
        routes_over_limit: None,
        certificate: Default::default(),
        proxies: TrustedProxies::new(&settings.trusted_proxies),
        limits: PortLimits {
            connections: ConnectionLimits {
                per_address: settings.max_connections_per_address,
                ..PortLimits::GRPC.connections
            },
            max_streams: settings.max_streams,
            ..PortLimits::GRPC
        },
    };
    let serving = port.serve(connections, shutdown.clone())?;
    let serving = Box::pin(async move {
        tokio::spawn(supervise("grpc-health", (health, shutdown), |(health, shutdown)| {
            health.keep_updating(shutdown)
        }));
        serving.await
    });
    Ok((serving, services))
}

/// `max` is the size limit of a request, in bytes.
fn admin_routes(admin: &AdminServices, max: usize) -> Routes {
    // The generated servers have no trait for these settings.
    macro_rules! service {
        ($server:ident, $api:ident) => {
            $server::new($api::new(admin))
                .accept_compressed(Gzip)
                .max_decoding_message_size(max)
        };
    }
    Routes::default()
        .add_service(service!(UsersServer, UsersApi))
        .add_service(service!(AuthenticatorsServer, AuthenticatorsApi))
        .add_service(service!(OperatorsServer, OperatorsApi))
        .add_service(service!(AuditServer, AuditApi))
        .add_service(service!(DenialsServer, DenialsApi))
        .add_service(service!(RuleSetsServer, RuleSetsApi))
        .add_service(service!(BansServer, BansApi))
        .add_service(service!(SitesServer, SitesApi))
        .add_service(service!(ConfigurationServer, ConfigurationApi))
        .add_service(service!(NodesServer, NodesApi))
}

/// Describes the public services, but not those between nodes.
fn reflection() -> tonic_reflection::server::Builder<'static> {
    let builder = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .with_service_name(tonic_health::pb::health_server::SERVICE_NAME);
    PUBLIC_SERVICES
        .iter()
        .fold(builder, |builder, name| builder.with_service_name(*name))
}
