//! The `Login` service.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use portcullis_client::pb::v1;
use portcullis_client::pb::v1::login_server::Login;
use portcullis_cluster::net::ConnectionEnd;
use portcullis_model::auth::{LoginOutcome, without_token};
use tonic::{Request, Status, Streaming};

use super::convert::{MessageStream, RpcResult, with_caller};
use super::guard::while_key_works;
use super::login_messages::{
    authorize_request, authorize_response, call_span, explained_permission, from_caller, login_request, login_timeout,
    response, step,
};
use super::pipeline::pipeline;
use super::revocations;
use super::settings::Settings;
use crate::admin::{AdminContext, AdminError, AdminServices, Caller, OperatorService, Policy, ReadFor, op};
use crate::login::{Authorization, BrokerChecks, CallSpan, LoginError, LoginRequest, LoginResponse, LoginService};

/// How a caller wants to learn that an authenticator or a rule source has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FailureForm {
    Denial,
    Error,
}

impl FailureForm {
    const fn of(fail_if_undecided: bool) -> Self {
        if fail_if_undecided { Self::Error } else { Self::Denial }
    }

    fn of_login(self, result: Result<LoginResponse, LoginError>) -> Result<LoginResponse, LoginError> {
        if self == Self::Error
            && let Ok(LoginResponse { decision, .. }) = &result
            && let LoginOutcome::Deny(reason) = decision.outcome
            && reason.is_failure()
        {
            let message = format!("an authenticator could not decide: {reason}");
            return Err(LoginError::Undecided { reason, message });
        }
        result
    }

    fn of_topics(self, result: Result<Authorization, LoginError>) -> Result<Authorization, LoginError> {
        if self == Self::Error
            && let Some(reason) = result.as_ref().ok().and_then(Authorization::failure)
        {
            let message = format!("a rule source could not decide: {reason}");
            return Err(LoginError::Undecided { reason, message });
        }
        result
    }
}

pub(super) struct LoginApi {
    login: Arc<LoginService>,
    context: Arc<AdminContext>,
    operators: Arc<OperatorService>,
    /// Id of this node.
    node: Arc<str>,
    default_timeout: Duration,
    /// Maximum number of concurrent logins of one stream.
    max_pipelined: usize,
    /// Each open stream holds a clone.
    open_streams: Arc<()>,
}

impl LoginApi {
    pub(super) fn new(login: Arc<LoginService>, admin: &AdminServices, settings: &Settings) -> Self {
        Self {
            node: login.cluster.node_id().to_string().into(),
            login,
            context: Arc::clone(&admin.context),
            operators: Arc::clone(&admin.operators),
            default_timeout: Duration::from_millis(settings.default_timeout_ms),
            max_pipelined: settings.max_pipelined,
            open_streams: Arc::default(),
        }
    }

    #[warn(clippy::large_futures)]
    pub(super) async fn decide(
        &self,
        request: Request<Box<v1::AuthenticateRequest>>,
    ) -> Result<v1::AuthenticateResponse, Status> {
        let id = request.get_ref().id;
        let on_failure = FailureForm::of(request.get_ref().fail_if_undecided);
        let mut request = self.read_login(request)?;
        let answer = on_failure.of_login(self.login.authenticate(&mut request).await)?;
        Ok(response(id, &self.node, Ok(answer)))
    }

    /// This is a function of its own, so that its values take no room in the future of a login.
    fn read_login(&self, request: Request<Box<v1::AuthenticateRequest>>) -> Result<Box<LoginRequest>, Status> {
        let timeout = login_timeout(request.metadata(), self.default_timeout);
        let call = call_span("Authenticate", request.metadata());
        let (caller, request) = with_caller(request)?;
        Ok(Box::new(from_caller(&caller, login_request(*request, timeout, call))))
    }

    /// The caller and the requests of a stream.
    fn open_stream<T: Send + 'static>(
        &self,
        request: Request<Streaming<T>>,
    ) -> Result<(Caller, MessageStream<T>), Status> {
        // A stream ends with the maximum age of its connection, because the client's certificate may have been revoked.
        let ConnectionEnd(end) = request.extensions().get::<ConnectionEnd>().cloned().unwrap_or_default();
        let (caller, requests) = with_caller(request)?;
        let requests = while_key_works(&self.operators, &caller, requests);
        Ok((caller, Box::pin(requests.take_until(end.cancelled_owned()))))
    }
}

#[tonic::async_trait]
impl Login for LoginApi {
    async fn authenticate(&self, request: Request<v1::AuthenticateRequest>) -> RpcResult<v1::AuthenticateResponse> {
        Ok(self.decide(request.map(Box::new)).await?.into())
    }

    type AuthenticateStreamStream = MessageStream<v1::AuthenticateResponse>;

    async fn authenticate_stream(
        &self,
        request: Request<Streaming<v1::AuthenticateRequest>>,
    ) -> RpcResult<Self::AuthenticateStreamStream> {
        let call = call_span("AuthenticateStream", request.metadata());
        let (caller, requests) = self.open_stream(request)?;
        let login = Arc::clone(&self.login);
        let node = Arc::clone(&self.node);
        let timeout = self.default_timeout;
        let respond = move |request: v1::AuthenticateRequest| {
            let login = Arc::clone(&login);
            let node = Arc::clone(&node);
            let id = request.id;
            let on_failure = FailureForm::of(request.fail_if_undecided);
            let mut request = Box::new(from_caller(&caller, login_request(request, timeout, call.clone())));
            async move { response(id, &node, on_failure.of_login(login.authenticate(&mut request).await)) }
        };
        // The timeout of a login starts when it is read. So while many passwords wait to be hashed, each stream may read only its share.
        let login = Arc::clone(&self.login);
        let streams = Arc::clone(&self.open_streams);
        let max = self.max_pipelined;
        let limit = move || {
            // The service itself holds one clone.
            let open = Arc::strong_count(&streams) - 1;
            login.share_of_stream(open, timeout).map_or(max, |share| share.min(max))
        };
        Ok(pipeline(requests, respond, limit).boxed().into())
    }

    async fn authorize(&self, request: Request<v1::AuthorizeRequest>) -> RpcResult<v1::AuthorizeResponse> {
        let timeout = login_timeout(request.metadata(), self.default_timeout);
        let (caller, request) = with_caller(request)?;
        let id = request.id;
        let on_failure = FailureForm::of(request.fail_if_undecided);
        let request = from_caller(&caller, authorize_request(request, timeout));
        let decided = on_failure.of_topics(self.login.authorize(request, BrokerChecks::default()).await)?;
        Ok(authorize_response(id, &self.node, Ok(decided)).into())
    }

    type AuthorizeStreamStream = MessageStream<v1::AuthorizeResponse>;

    async fn authorize_stream(
        &self,
        request: Request<Streaming<v1::AuthorizeRequest>>,
    ) -> RpcResult<Self::AuthorizeStreamStream> {
        let (caller, requests) = self.open_stream(request)?;
        let login = Arc::clone(&self.login);
        let node = Arc::clone(&self.node);
        let timeout = self.default_timeout;
        let respond = move |request: v1::AuthorizeRequest| {
            let login = Arc::clone(&login);
            let node = Arc::clone(&node);
            let id = request.id;
            let on_failure = FailureForm::of(request.fail_if_undecided);
            let request = from_caller(&caller, authorize_request(request, timeout));
            async move {
                let decided = login.authorize(request, BrokerChecks::default()).await;
                authorize_response(id, &node, on_failure.of_topics(decided))
            }
        };
        let max = self.max_pipelined;
        Ok(pipeline(requests, respond, move || max).boxed().into())
    }

    type WatchRevocationsStream = MessageStream<v1::Revocations>;

    async fn watch_revocations(
        &self,
        request: Request<v1::WatchRevocationsRequest>,
    ) -> RpcResult<Self::WatchRevocationsStream> {
        let ConnectionEnd(end) = request.extensions().get::<ConnectionEnd>().cloned().unwrap_or_default();
        let (caller, request) = with_caller(request)?;
        self.context
            .require_finalised("revocations need", ReadFor::Response)
            .await?;
        let messages = revocations::watch(Arc::clone(&self.login), &caller, request.after_revision);
        let messages = while_key_works(&self.operators, &caller, messages).take_until(end.cancelled_owned());
        Ok(messages.boxed().into())
    }

    async fn check_clients(&self, request: Request<v1::CheckClientsRequest>) -> RpcResult<v1::CheckClientsResponse> {
        let timeout = login_timeout(request.metadata(), self.default_timeout);
        let (caller, request) = with_caller(request)?;
        Ok(revocations::check(&self.login, &caller, request, timeout).await?.into())
    }

    async fn explain(&self, request: Request<v1::AuthenticateRequest>) -> RpcResult<v1::ExplainResponse> {
        let sent = request.get_ref();
        crate::audit::annotate(|event| {
            event.chain.clone_from(&sent.listener);
            event.name = without_token(&sent.username).into();
        });
        let timeout = login_timeout(request.metadata(), self.default_timeout);
        let (caller, request) = with_caller(request)?;
        let has_secret = request.password.is_some()
            || request.password_text.is_some()
            || !request.cert_pem.is_empty()
            || !request.auth_data.is_empty()
            || !request.exchange.is_empty();
        if has_secret && Policy::from(op::TestPassword).check(&caller).is_err() {
            return Err(AdminError::Forbidden("viewers can explain only logins without a password".into()).into());
        }
        let id = request.id;
        let on_failure = FailureForm::of(request.fail_if_undecided);
        let request = from_caller(&caller, login_request(request, timeout, CallSpan::default()));
        let explanation = self.login.explain(request).await?;
        let response = v1::ExplainResponse {
            decision: Some(response(id, &self.node, on_failure.of_login(explanation.response))),
            steps: explanation.steps.into_iter().map(step).collect(),
            permissions: explanation
                .permissions
                .into_iter()
                .map(|decided| explained_permission(decided, &explanation.chain))
                .collect(),
        };
        Ok(response.into())
    }
}
