//! The connection of a site to one node of its centre.

use std::future::Future;
use std::time::Duration;

use portcullis_client::pb::v1::{
    FetchRecordsRequest, FetchRecordsResponse, PollSiteRequest, PollSiteResponse, ReportLoginsRequest,
};
use portcullis_client::{Client, ClientError, Connection};
use portcullis_model::text::{deepest_cause, first_chars, printable, shown_address};
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status};

/// The time for a handshake, and for a poll beyond its wait.
const PATIENCE: Duration = Duration::from_secs(30);
/// The largest record takes about half of this time on 32 kbit/s. The probes of TCP notice a dead line much earlier.
const PAGE_TIMEOUT: Duration = Duration::from_secs(300);
const MAX_MESSAGE_CHARS: usize = 200;

/// Why a call of the centre has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// An address, the token or a certificate cannot be used.
    #[error("{0}")]
    Invalid(String),
    #[error("the centre does not answer at {endpoint} ({why})")]
    Unreachable { endpoint: String, why: String },
    #[error(
        "the centre refuses the token of this site: check the address, or get a new token there with `portcullis site rotate`"
    )]
    TokenRefused,
    #[error("{0} has no sites: name the gRPC port of a centre with release 0.4.0 or later")]
    NoCentre(String),
}

pub struct CentreLine {
    client: Client,
}

impl CentreLine {
    /// Connects to the only endpoint of `connection`.
    pub async fn connect(connection: &Connection) -> Result<Self, LineError> {
        let unreachable = |why: &str| LineError::Unreachable {
            endpoint: shown_address(connection.endpoints.first().map_or("", String::as_str)).to_owned(),
            why: shown(why),
        };
        match timeout(PATIENCE, Client::connect_as_site(connection)).await {
            Ok(Ok(client)) => Ok(Self { client }),
            Ok(Err(ClientError::Unreachable { why, .. })) => Err(unreachable(&why)),
            Ok(Err(error @ ClientError::Invalid { .. })) => Err(LineError::Invalid(error.to_string())),
            Err(_) => Err(unreachable("no handshake in time")),
        }
    }

    pub async fn poll(&self, request: PollSiteRequest) -> Result<PollSiteResponse, LineError> {
        let limit = Duration::from_millis(request.wait_ms) + PATIENCE;
        self.answer(limit, self.client.sites().poll(within(limit, request)))
            .await
    }

    pub async fn fetch(&self, request: FetchRecordsRequest) -> Result<FetchRecordsResponse, LineError> {
        let request = within(PAGE_TIMEOUT, request);
        self.answer(PAGE_TIMEOUT, self.client.sites().fetch(request)).await
    }

    pub async fn report_logins(&self, request: ReportLoginsRequest) -> Result<(), LineError> {
        let request = within(PAGE_TIMEOUT, request);
        self.answer(PAGE_TIMEOUT, self.client.sites().report_logins(request))
            .await?;
        Ok(())
    }

    /// The deadline of tonic ends with the head of a response, so the body gets one here.
    async fn answer<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, LineError> {
        let endpoint = shown_address(self.client.endpoint()).to_owned();
        let status = match timeout(limit, call).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("no answer in time"),
        };
        let why = match std::error::Error::source(&status) {
            Some(source) => deepest_cause(source),
            None => status.message().to_owned(),
        };
        Err(match status.code() {
            Code::Unauthenticated | Code::PermissionDenied => LineError::TokenRefused,
            Code::Unimplemented => LineError::NoCentre(endpoint),
            _ => LineError::Unreachable {
                endpoint,
                why: shown(&why),
            },
        })
    }
}

fn within<T>(limit: Duration, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// The other side chooses this text.
fn shown(text: &str) -> String {
    first_chars(&printable(text), MAX_MESSAGE_CHARS)
}
