//! Reference for logins: the same gRPC service in its own process, which allows every login.

use std::net::SocketAddr;
use std::pin::Pin;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use cluster_tests::ports::PortBlock;
use cluster_tests::wait_for;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::login_server::{Login, LoginServer};
use portcullis::wire::{Client, Connection};
use tokio::process::{Child, Command};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

/// Serves until the process is killed.
pub(crate) async fn serve(listen: SocketAddr) -> Result<()> {
    let server = tonic::transport::Server::builder()
        .tcp_nodelay(true)
        .add_service(LoginServer::new(Echo));
    Ok(server.serve(listen).await?)
}

/// The service in a child process.
#[derive(Debug)]
pub(crate) struct EchoProcess {
    child: Child,
    address: SocketAddr,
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
