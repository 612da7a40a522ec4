//! The connection of a site to one node of its centre.

use std::future::Future;
use std::time::Duration;

use portcullis_client::pb::v1::{
    FetchChangesRequest, FetchChangesResponse, FetchRecordsRequest, FetchRecordsResponse, PollSiteRequest,
    PollSiteResponse, ReportLoginsRequest,
};
use portcullis_client::{Client, ClientError, Connection};
use portcullis_model::text::{deepest_cause, first_chars, printable, shown_address};
use tonic::{Code, Request, Response, Status};

/// The time for a poll beyond its wait.
const PATIENCE: Duration = Duration::from_secs(30);
/// The largest record takes about half of this time on 32 kbit/s. The probes of TCP notice a dead line much earlier.
const PAGE_TIMEOUT: Duration = Duration::from_secs(300);
const PROXY_ERROR: &str =
    "a proxy has answered in its place: it must reach the centre, and let a request wait for 50 seconds";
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
    /// Connects to the first endpoint whose node has a quorum, or else to the first that answers.
    pub async fn connect(connection: &Connection) -> Result<Self, LineError> {
        match Client::connect_as_site(connection).await {
            Ok(client) => Ok(Self { client }),
            Err(ClientError::Unreachable { endpoint, why }) => Err(LineError::Unreachable {
                endpoint,
                why: shown(&why),
            }),
            Err(error @ ClientError::Invalid { .. }) => Err(LineError::Invalid(error.to_string())),
        }
    }

    pub async fn poll(&self, request: PollSiteRequest) -> Result<PollSiteResponse, LineError> {
        let limit = Duration::from_millis(request.wait_ms) + PATIENCE;
        self.answer(self.client.sites().poll(within(limit, request))).await
    }

    pub async fn fetch(&self, request: FetchRecordsRequest) -> Result<FetchRecordsResponse, LineError> {
        let request = within(PAGE_TIMEOUT, request);
        self.answer(self.client.sites().fetch(request)).await
    }

    pub async fn fetch_changes(&self, request: FetchChangesRequest) -> Result<FetchChangesResponse, LineError> {
        let request = within(PAGE_TIMEOUT, request);
        self.answer(self.client.sites().fetch_changes(request)).await
    }

    pub async fn report_logins(&self, request: ReportLoginsRequest) -> Result<(), LineError> {
        let request = within(PAGE_TIMEOUT, request);
        self.answer(self.client.sites().report_logins(request)).await?;
        Ok(())
    }

    async fn answer<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, LineError> {
        let endpoint = shown_address(self.client.endpoint()).to_owned();
        let status = match call.await {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) => status,
        };
        let why = match std::error::Error::source(&status) {
            Some(source) => deepest_cause(source),
            // tonic reads the error page of a proxy as a message of gRPC.
            None if status.message().contains("invalid compression flag") => PROXY_ERROR.to_owned(),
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
