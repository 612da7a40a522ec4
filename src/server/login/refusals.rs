//! Lists requests among the denials that no chain has decided.

use portcullis_model::auth::{Chain, Feature, Reason};

use super::bans::refusal;
use super::request::LoginRequest;
use super::service::{LoginError, LoginService};

/// A denial shows this name in place of an authenticator.
pub(crate) const STEP: &str = "Request";

impl LoginError {
    /// The cause for operators, with each invalid field.
    pub fn detail(&self) -> String {
        let Self::Invalid(violations) = self else {
            return self.to_string();
        };
        let texts: Vec<_> = violations.iter().map(ToString::to_string).collect();
        texts.join("; ")
    }
}

impl LoginService {
    /// Lists a request that is invalid or not permitted. `detail` must not contain values of the request.
    pub fn list_refusal(&self, request: &LoginRequest, detail: String) {
        // A node of an earlier release drops the whole report of another node if it does not know one of its reasons.
        let reason = if self.store.has(Feature::RefusedRequests) {
            Reason::RequestRefused
        } else {
            Reason::NotAuthorized
        };
        self.list_denial(request, reason, detail);
    }

    pub(super) fn list_error(&self, request: &LoginRequest, error: &LoginError) {
        if request.credentials.trace.is_recording() {
            return;
        }
        match error {
            LoginError::Undecided { reason, .. } => self.list_denial(request, *reason, error.detail()),
            _ => self.list_refusal(request, error.detail()),
        }
    }

    pub(crate) fn list_denial(&self, request: &LoginRequest, reason: Reason, detail: String) {
        self.list_denial_at(STEP, request, reason, detail);
    }

    /// `step` is the id of a rule source, or [`STEP`]. The denial stays within the limits of the API key, so that a tenant cannot write
    /// into the list of another one.
    pub(crate) fn list_denial_at(&self, step: &str, request: &LoginRequest, reason: Reason, detail: String) {
        let mut scoped = LoginRequest {
            credentials: request.credentials.clone(),
            only_chain: request.only_chain.clone(),
            default_chain: request.default_chain,
            ..LoginRequest::default()
        };
        if let Some(own) = &request.only_namespace {
            scoped.credentials.namespace.name.clone_from(own);
        }
        let chain = self.decider().choose_chain(&mut scoped).unwrap_or_else(|_| {
            let own = Chain {
                name: request.only_chain.clone().unwrap_or_default(),
                ..Chain::default()
            };
            own.into()
        });
        let decision = refusal(step, reason, detail, Vec::new());
        self.log
            .add_refusal(&chain, &scoped.credentials, &decision, self.clock.now());
    }
}
