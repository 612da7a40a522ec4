//! Reference for logins: the same gRPC service in its own process, which allows every login.

use std::net::SocketAddr;
use std::pin::Pin;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use axum::response::IntoResponse as _;
use cluster_tests::ports::PortBlock;
use cluster_tests::wait_for;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::login_server::{Login, LoginServer};
use portcullis::wire::{Client, Connection};
use tokio::process::{Child, Command};
use tokio_stream::{Stream, StreamExt as _};
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// Serves until the process is killed.
pub(crate) async fn serve(listen: SocketAddr) -> Result<()> {
    // Other paths get an empty response: over HTTP/1, or as a gRPC message.
    let empty = async |request: axum::extract::Request| {
        if request.version() == axum::http::Version::HTTP_2 {
            let service = tower::service_fn(async |_: Request<()>| Ok(Response::new(())));
            return Grpc::new(ProstCodec::<(), ()>::default())
                .unary(service, request)
                .await
                .into_response();
        }
        axum::body::to_bytes(request.into_body(), usize::MAX)
            .await
            .map_or("", |_| "allow")
            .into_response()
    };
    let routes = Routes::new(LoginServer::new(Echo)).into_axum_router().fallback(empty);
    let mut server = tonic::transport::Server::builder().tcp_nodelay(true).accept_http1(true);
    Ok(server.add_routes(routes.into()).serve(listen).await?)
}

/// The service in a child process.
#[derive(Debug)]
pub(crate) struct EchoProcess {
    child: Child,
    pub(crate) address: SocketAddr,
    _ports: PortBlock,
}

impl EchoProcess {
    pub(crate) fn start() -> Result<Self> {
        let mut ports = PortBlock::reserve()?;
        let address = ports.take()?;
        let child = Command::new(std::env::current_exe()?)
            .args(["echo", &address.to_string()])
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            child,
            address,
            _ports: ports,
        })
    }

    pub(crate) fn pid(&self) -> Result<i32> {
        Ok(i32::try_from(self.child.id().context("the echo service has ended")?)?)
    }

    /// Connects with the same client as to a node.
    pub(crate) async fn client(&self, connection: &Connection) -> Result<Client> {
        let connection = Connection {
            endpoints: vec![format!("http://{}", self.address)],
            ..connection.clone()
        };
        wait_for("the echo service", async || {
            Ok(Some(Client::connect(&connection).await?))
        })
        .await
    }
}

struct Echo;

type Answers = Pin<Box<dyn Stream<Item = Result<v1::AuthenticateResponse, Status>> + Send>>;

fn response(request: &v1::AuthenticateRequest) -> v1::AuthenticateResponse {
    v1::AuthenticateResponse {
        id: request.id,
        decision: v1::Decision::Allow.into(),
        ..v1::AuthenticateResponse::default()
    }
}

#[tonic::async_trait]
impl Login for Echo {
    type WatchRevocationsStream = futures_util::stream::Empty<Result<portcullis::wire::pb::v1::Revocations, Status>>;

    async fn watch_revocations(
        &self,
        _: Request<portcullis::wire::pb::v1::WatchRevocationsRequest>,
    ) -> Result<tonic::Response<Self::WatchRevocationsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn check_clients(
        &self,
        _: Request<portcullis::wire::pb::v1::CheckClientsRequest>,
    ) -> Result<tonic::Response<portcullis::wire::pb::v1::CheckClientsResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    type AuthenticateStreamStream = Answers;

    async fn authenticate(
        &self,
        request: Request<v1::AuthenticateRequest>,
    ) -> Result<Response<v1::AuthenticateResponse>, Status> {
        Ok(Response::new(response(request.get_ref())))
    }

    async fn authenticate_stream(
        &self,
        request: Request<Streaming<v1::AuthenticateRequest>>,
    ) -> Result<Response<Answers>, Status> {
        let responses = request.into_inner().map(|request| Ok(response(&request?)));
        Ok(Response::new(Box::pin(responses)))
    }

    type AuthorizeStreamStream = tokio_stream::Empty<Result<v1::AuthorizeResponse, Status>>;

    async fn authorize(
        &self,
        _request: Request<v1::AuthorizeRequest>,
    ) -> Result<Response<v1::AuthorizeResponse>, Status> {
        Err(Status::unimplemented("only logins are compared"))
    }

    async fn authorize_stream(
        &self,
        _request: Request<Streaming<v1::AuthorizeRequest>>,
    ) -> Result<Response<Self::AuthorizeStreamStream>, Status> {
        Err(Status::unimplemented("only logins are compared"))
    }

    async fn explain(
        &self,
        _request: Request<v1::AuthenticateRequest>,
    ) -> Result<Response<v1::ExplainResponse>, Status> {
        Err(Status::unimplemented("only logins are compared"))
    }
}
