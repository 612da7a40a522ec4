//! One request of a broker or proxy. It has three outcomes: allowed, denied, and not decided.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Bytes;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt as _;
use http::StatusCode;
use portcullis_model::auth::{Access, Action, Adapter, ClientIdentity, Credentials, LoginOutcome, Reason};
use portcullis_model::fields::Violation;
use tonic::Status;

use crate::login::{Authorization, BrokerChecks, CallSpan, LoginError, LoginRequest, LoginResponse, LoginService};
use crate::permissions::{Asker, LaterQuestions, PastLogin};
use crate::telemetry::{UndecidedAt, UndecidedKind};

/// EMQX and VerneMQ start a timer for the expiry of a login. Erlang crashes the connection if that is about 290 years away.
pub(super) const FARTHEST_EXPIRY: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Why a request is not allowed.
#[derive(Debug)]
pub(super) enum CallError {
    Denied,
    /// A denial by the limits on guesses.
    Limited(GuessDenial),
    /// The program gets a denial, and operators get this text.
    Malformed(String),
    /// The login service has refused the request, and has listed it among the denials. The log gets this text.
    Refused(String),
    /// This node or a backend has failed.
    Undecided(Reason),
}

/// Why a password was not checked, and when the next one will be.
#[derive(Clone, Copy, Debug)]
pub(super) struct GuessDenial {
    pub(super) reason: Reason,
    retry_after: Duration,
}

impl GuessDenial {
    pub(super) const fn of<T>(result: &CallResult<T>) -> Option<Self> {
        match result {
            Err(CallError::Limited(limit)) => Some(*limit),
            _ => None,
        }
    }

    /// The value of the header `Retry-After`.
    pub(super) fn seconds(self) -> String {
        self.retry_after.as_millis().div_ceil(1000).to_string()
    }
}

/// The text of a denial, for programs that log one.
pub(super) fn denial_text(limit: Option<GuessDenial>) -> String {
    match limit {
        Some(limit) => format!("{}: retry in {} s", limit.reason, limit.seconds()),
        None => "denied".to_owned(),
    }
}

pub(super) type CallResult<T = ()> = Result<T, CallError>;

impl CallError {
    pub(super) fn malformed(field: &str, why: &str) -> Self {
        Self::Malformed(Violation::new(field, why).to_string())
    }
}

impl From<LoginError> for CallError {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_) => {
                Self::Refused(error.detail())
            }
            LoginError::Undecided { reason, .. } => Self::Undecided(reason),
        }
    }
}

/// There is no decision. It becomes status 503 in HTTP and UNAVAILABLE in gRPC.
#[derive(Debug, thiserror::Error)]
#[error("could not decide: {0}")]
pub(super) struct NoDecision(pub(super) Reason);

pub(super) type HttpResult = Result<Response, NoDecision>;

/// The response has no `Retry-After`, because the HTTP client of RabbitMQ would then repeat the request forever.
impl IntoResponse for NoDecision {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{self}\n")).into_response()
    }
}

impl From<NoDecision> for Status {
    fn from(error: NoDecision) -> Self {
        Self::unavailable(error.to_string())
    }
}

/// The context of a request.
pub(super) struct AdapterCall<'a> {
    pub(super) login: &'a LoginService,
    /// The adapter's name.
    pub(super) name: &'static str,
    /// The id of the caller's API key, or `nats`.
    pub(super) broker: Arc<str>,
    /// The chain that the caller's key is limited to.
    pub(super) only_chain: Option<String>,
    /// The namespace that the caller's key is limited to.
    pub(super) only_namespace: Option<String>,
    /// What the broker has kept of the login of the client.
    pub(super) past_login: PastLogin,
    pub(super) later: LaterQuestions,
    /// Whether the program is known to give a client the ID that its login returns.
    pub(super) replaces_client_ids: bool,
    pub(super) wants_readmission: bool,
    pub(super) checks: BrokerChecks,
    pub(super) timeout: Duration,
    pub(super) traceparent: Arc<str>,
    /// The denial of a malformed request takes the names of the client from this body.
    pub(super) body: OnceLock<Bytes>,
}

impl AdapterCall<'_> {
    /// Decides a login, or one step of an exchange.
    pub(super) fn exchange(&self, credentials: Credentials) -> impl Future<Output = CallResult<LoginResponse>> {
        self.attempt(credentials)
            .inspect(|result| self.note_if_undecided(result))
    }

    pub(super) fn note_if_undecided(&self, login: &CallResult<LoginResponse>) {
        if matches!(login, Err(CallError::Undecided(_))) {
            self.note_undecided(UndecidedKind::Login);
        }
    }

    /// Like [`Self::exchange`], for a caller that repeats an undecided login by itself.
    ///
    /// This is no `async fn`, because each future on the way would then have room for the credentials.
    pub(super) fn attempt(&self, credentials: Credentials) -> impl Future<Output = CallResult<LoginResponse>> {
        Box::pin(self.decide(Box::new(self.request(credentials))))
    }

    #[warn(clippy::large_futures)]
    async fn decide(&self, mut request: Box<LoginRequest>) -> CallResult<LoginResponse> {
        let response = self.login.authenticate(&mut request).await?;
        if let LoginOutcome::Deny(reason) = response.decision.outcome {
            if reason.is_failure() {
                return Err(CallError::Undecided(reason));
            }
            if let Some(retry_after) = response.retry_after {
                return Err(CallError::Limited(GuessDenial { reason, retry_after }));
            }
        }
        Ok(response)
    }

    pub(super) async fn log_in(&self, credentials: Credentials) -> CallResult<Box<ClientIdentity>> {
        match self.exchange(credentials).await?.decision.outcome {
            LoginOutcome::Allow(identity) => Ok(identity),
            LoginOutcome::Deny(_) | LoginOutcome::Continue(_) => Err(CallError::Denied),
        }
    }

    pub(super) async fn ask(&self, client: Credentials, accesses: Vec<Access>) -> CallResult<Authorization> {
        let kind = match accesses.first().map(|access| access.action) {
            Some(Action::Publish) => UndecidedKind::Publication,
            Some(Action::Subscribe) => UndecidedKind::Subscription,
            Some(Action::Receive) => UndecidedKind::Delivery,
            None => UndecidedKind::Login,
        };
        let request = LoginRequest {
            accesses,
            ..self.request(client)
        };
        let answer = self.login.authorize(request, self.checks).await;
        let is_undecided = match &answer {
            Ok(answer) => answer.failure().is_some(),
            Err(error) => matches!(error, LoginError::Undecided { .. }),
        };
        if is_undecided {
            self.note_undecided(kind);
        }
        Ok(answer?)
    }

    /// The plugin for Mosquitto can ask another node or use an old list, so it reports by itself what has stayed undecided.
    pub(super) fn note_undecided(&self, kind: UndecidedKind) {
        if self.name != Adapter::Mosquitto.name() {
            self.count_undecided(kind, 1);
        }
    }

    pub(super) fn count_undecided(&self, kind: UndecidedKind, count: u64) {
        let at = UndecidedAt {
            adapter: self.name,
            broker: &self.broker,
        };
        let counts = &self.login.log.undecided;
        counts.add(at, kind, count, self.login.clock.instant());
    }

    /// Returns for each access whether it is allowed.
    pub(super) async fn authorize_each(&self, client: Credentials, accesses: Vec<Access>) -> CallResult<Vec<bool>> {
        let answer = self.ask(client, accesses).await?;
        if let Some(reason) = answer.failure() {
            return Err(CallError::Undecided(reason));
        }
        Ok(answer
            .permissions
            .iter()
            .map(|permission| permission.denial.is_none())
            .collect())
    }

    /// Succeeds if all accesses are allowed.
    pub(super) async fn authorize(&self, client: Credentials, accesses: Vec<Access>) -> CallResult {
        allow_if(!self.authorize_each(client, accesses).await?.contains(&false))
    }

    pub(super) async fn require_superuser(&self, client: Credentials) -> CallResult {
        allow_if(self.ask(client, Vec::new()).await?.client.is_superuser())
    }

    /// Reduces a result to the three outcomes. `None` is a denial.
    pub(super) fn outcome<T>(&self, result: CallResult<T>) -> Result<Option<T>, NoDecision> {
        match result {
            Ok(allowed) => Ok(Some(allowed)),
            Err(CallError::Denied | CallError::Limited(_)) => Ok(None),
            Err(CallError::Malformed(error)) => {
                self.refuse(self.client_in_body(), error);
                Ok(None)
            }
            Err(CallError::Refused(error)) => {
                self.login
                    .log
                    .record_refusal(self.name, &error, self.login.clock.instant());
                Ok(None)
            }
            Err(CallError::Undecided(reason)) => Err(NoDecision(reason)),
        }
    }

    pub(super) fn request(&self, mut credentials: Credentials) -> LoginRequest {
        if credentials.listener.is_empty() {
            credentials.listener = self.only_chain.as_deref().unwrap_or(self.name).to_owned();
        }
        LoginRequest {
            credentials,
            only_chain: self.only_chain.clone(),
            only_namespace: self.only_namespace.clone(),
            login: self.past_login.clone(),
            default_chain: Some(self.name),
            later: self.later,
            keeps_client_id: !self.replaces_client_ids,
            wants_readmission: self.wants_readmission,
            asker: Asker::Broker,
            operator: Arc::clone(&self.broker),
            timeout: self.timeout,
            call: CallSpan {
                method: self.name,
                traceparent: Arc::clone(&self.traceparent),
            },
            ..LoginRequest::default()
        }
    }
}

pub(super) fn allow_if(is_allowed: bool) -> CallResult {
    if is_allowed { Ok(()) } else { Err(CallError::Denied) }
}
