//! Converts the requests and responses of the `Login` service.

use std::time::Duration;

use portcullis_client::grpc_timeout;
use portcullis_client::pb::v1;
use portcullis_cluster::ReadRequirement;
use portcullis_model::auth::{
    Access, Action, Credentials, LoginOutcome, LoginStep, LoginTrace, Permission, Reason, RequestedNamespace, Secret,
    StepVerdict, groups_in,
};
use portcullis_model::fields::Violation;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::convert::timestamp;
use crate::admin::Caller;
use crate::login::{Authorization, CallSpan, LoginError, LoginRequest, LoginResponse};
use crate::permissions::{Asker, Basis, Client, LaterQuestions, PastLogin, Source};
use crate::words;

/// A login ends at most this long before the caller's timeout.
const MAX_TIMEOUT_MARGIN: Duration = Duration::from_millis(20);

/// Converts a request. Values that the domain cannot represent become violations.
pub(super) fn login_request(request: v1::AuthenticateRequest, timeout: Duration, call: CallSpan) -> LoginRequest {
    let mut violations = Vec::new();
    let peer_port = u16::try_from(request.peer_port);
    if peer_port.is_err() {
        violations.push(Violation::new("peer_port", "must be at most 65535"));
    }
    if v1::Consistency::try_from(request.consistency).is_err() {
        violations.push(Violation::new("consistency", "must be LOCAL or LINEARIZABLE"));
    }
    if request.password.is_some() && request.password_text.is_some() {
        violations.push(Violation::new("password_text", "excludes `password`"));
    }
    let accesses: Option<Vec<_>> = request.accesses.into_iter().map(access).collect();
    if accesses.is_none() {
        violations.push(Violation::new("accesses", "each `action` must be PUBLISH or SUBSCRIBE"));
    }
    LoginRequest {
        patience: None,
        accesses: accesses.unwrap_or_default(),
        only_chain: None,
        only_namespace: None,
        login: PastLogin::default(),
        default_chain: None,
        later: LaterQuestions::ByTicketOrNames,
        keeps_client_id: false,
        wants_readmission: false,
        asker: Asker::Service,
        is_check: false,
        operator: Default::default(),
        credentials: Credentials {
            listener: request.listener,
            client_id: request.client_id,
            username: request.username,
            password: request
                .password
                .map(Secret::new)
                .or(request.password_text.map(Secret::new)),
            namespace: RequestedNamespace {
                name: request.namespace,
                is_from_key: false,
            },
            is_bearer: false,
            auth_method: request.auth_method,
            auth_data: request.auth_data.into(),
            exchange: request.exchange.into(),
            peer_host: request.peer_host,
            peer_port: peer_port.unwrap_or_default(),
            cert_common_name: request.cert_common_name,
            cert_subject: request.cert_subject,
            cert_pem: request.cert_pem.into(),
            zone: request.zone,
            client_attrs: request.client_attrs,
            trace: LoginTrace::default(),
            ..Credentials::default()
        },
        requirement: ReadRequirement {
            linearizable: request.consistency == v1::Consistency::Linearizable as i32,
            min_revision: request.min_revision,
        },
        timeout,
        call,
        violations,
    }
}

pub(super) fn from_caller(caller: &Caller, request: LoginRequest) -> LoginRequest {
    LoginRequest {
        only_chain: caller.scope.chain.clone(),
        only_namespace: caller.scope.namespace.clone(),
        operator: caller.id.as_str().into(),
        ..request
    }
}

pub(super) fn access(sent: v1::Access) -> Option<Access> {
    let action = match sent.action() {
        v1::Action::Publish => Action::Publish,
        v1::Action::Subscribe => Action::Subscribe,
        v1::Action::Unspecified => return None,
    };
    Some(Access {
        qos: Some(sent.qos),
        retain: Some(sent.retain),
        ..Access::new(action, sent.topic)
    })
}

pub(super) fn authorize_request(sent: v1::AuthorizeRequest, timeout: Duration) -> LoginRequest {
    let lacks_accesses = sent.accesses.is_empty();
    let client = v1::AuthenticateRequest {
        listener: sent.listener,
        username: sent.username,
        client_id: sent.client_id,
        peer_host: sent.peer_host,
        accesses: sent.accesses,
        consistency: sent.consistency,
        min_revision: sent.min_revision,
        namespace: sent.namespace,
        ..Default::default()
    };
    let mut request = login_request(client, timeout, CallSpan::default());
    if lacks_accesses {
        request.violations.push(Violation::new("accesses", "must not be empty"));
    }
    request.login.ticket = sent.ticket;
    request.is_check = sent.is_check;
    request
}

pub(super) fn authorize_response(
    id: u64,
    node: &str,
    result: Result<Authorization, LoginError>,
) -> v1::AuthorizeResponse {
    let mut response = v1::AuthorizeResponse {
        id,
        node: node.to_owned(),
        ..Default::default()
    };
    match result {
        Ok(Authorization {
            permissions,
            client,
            freshness,
            is_check,
            ..
        }) => {
            let chain = client.clients.first().map_or("", |first| &first.chain);
            response.undecided = permissions.iter().any(|decided| decided.failure().is_some());
            response.permissions = if is_check {
                permissions
                    .into_iter()
                    .map(|decided| named_permission(decided, chain))
                    .collect()
            } else {
                permissions.into_iter().map(permission).collect()
            };
            response.assumed_empty = client
                .assumed_empty()
                .iter()
                .map(|value| value.variable().to_owned())
                .collect();
            if client.basis != Basis::Ticket {
                let assumed = client.clients.into_iter().map(|one| assumed_client(one, client.basis));
                response.assumed = assumed.collect();
            }
            response.revision = freshness.revision;
            response.staleness = freshness.staleness.map(Into::into);
        }
        Err(error) => response.error = Some(login_error(error)),
    }
    response
}

fn assumed_client(client: Client, basis: Basis) -> v1::AssumedClient {
    v1::AssumedClient {
        is_remembered: basis == Basis::RememberedLogin,
        chain: client.chain,
        authenticator: client.authenticator,
        namespace: client.namespace,
        user_id: match client.source {
            Source::User { user_id, .. } => user_id,
            Source::Backend(_) | Source::NoLogin => String::new(),
        },
        subject: client.subject,
    }
}

pub(super) fn call_span(method: &'static str, metadata: &MetadataMap) -> CallSpan {
    let traceparent = metadata.get("traceparent").and_then(|value| value.to_str().ok());
    CallSpan {
        method,
        traceparent: traceparent.unwrap_or_default().into(),
    }
}

/// The time for a login: a little less than `grpc-timeout`, because at the full time the transport has already cancelled the call.
pub(super) fn login_timeout(metadata: &MetadataMap, default: Duration) -> Duration {
    grpc_timeout(metadata.as_ref()).map_or(default, |timeout| {
        let margin = (timeout / 10).min(MAX_TIMEOUT_MARGIN);
        timeout.saturating_sub(margin)
    })
}

pub(super) fn response(id: u64, node: &str, result: Result<LoginResponse, LoginError>) -> v1::AuthenticateResponse {
    let mut response = v1::AuthenticateResponse {
        id,
        node: node.to_owned(),
        ..Default::default()
    };
    let LoginResponse {
        decision,
        freshness,
        retry_after,
        ticket,
        ..
    } = match result {
        Ok(answer) => answer,
        Err(error) => {
            response.error = Some(login_error(error));
            return response;
        }
    };
    response.revision = freshness.revision;
    response.staleness = freshness.staleness.map(Into::into);
    response.authenticator = decision.authenticator;
    match decision.outcome {
        LoginOutcome::Allow(identity) => {
            response.decision = v1::Decision::Allow.into();
            match identity.user {
                Some(user) => {
                    response.namespace = user.namespace;
                    response.groups = user.groups;
                }
                None => response.groups = groups_in(&identity.client_attrs),
            }
            response.ticket = ticket;
            response.is_superuser = identity.is_superuser;
            response.client_attrs = identity.client_attrs;
            response.expire_at = identity.expire_at.map(timestamp);
            response.client_id_override = identity.client_id_override;
            response.acl = identity.acl.into_iter().map(Into::into).collect();
            response.auth_data = identity.auth_data.into();
        }
        LoginOutcome::Continue(challenge) => {
            response.decision = v1::Decision::Continue.into();
            response.auth_data = challenge.auth_data.into();
            response.exchange = challenge.exchange.into();
        }
        LoginOutcome::Deny(denied) => {
            response.decision = v1::Decision::Deny.into();
            response.reason = reason(denied).into();
            response.undecided = denied.is_failure();
            response.auth_data = decision.last_message.into();
            response.retry_after = retry_after.map(Into::into);
        }
    }
    response
}

/// An error in a stream has the same code and message as the status of a unary call.
fn login_error(error: LoginError) -> v1::Undecided {
    let reason = match &error {
        LoginError::Undecided { reason: known, .. } => reason(*known),
        LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_) => {
            v1::Reason::Unspecified
        }
    };
    let status = Status::from(error);
    v1::Undecided {
        code: status.code() as i32,
        reason: reason.into(),
        message: status.message().to_owned(),
    }
}

pub(super) fn step(step: LoginStep) -> v1::Step {
    let unless_zero = |time: Duration| (!time.is_zero()).then(|| time.into());
    v1::Step {
        authenticator: step.authenticator,
        verdict: verdict(step.verdict).into(),
        reason: step.reason.map_or(v1::Reason::Unspecified, reason).into(),
        detail: step.detail,
        took: Some(step.took.into()),
        queued: unless_zero(step.times.queued),
        backend: unless_zero(step.times.backend),
        hashing: unless_zero(step.times.hashing),
    }
}

pub(super) fn reason(reason: Reason) -> v1::Reason {
    v1::Reason::from_str_name(reason.name()).unwrap_or_default()
}

fn verdict(verdict: StepVerdict) -> v1::Verdict {
    v1::Verdict::from_str_name(verdict.name()).unwrap_or_default()
}

pub(super) fn permission(permission: Permission) -> v1::Permission {
    let decision = if permission.denial.is_some() {
        v1::Decision::Deny
    } else {
        v1::Decision::Allow
    };
    v1::Permission {
        decision: decision.into(),
        reason: permission.denial.map_or(v1::Reason::Unspecified, reason).into(),
        source_name: permission.source_name,
        source_row: permission.source_row,
        detail: String::new(),
        decided_by: String::new(),
        rule: permission.rule.map(|rule| rule.to_string()).unwrap_or_default(),
        source: v1::permission::Source::from_str_name(permission.source.name())
            .unwrap_or_default()
            .into(),
    }
}

/// A permission with the name of its rule, which brokers do not need.
fn named_permission(decided: Permission, chain: &str) -> v1::Permission {
    v1::Permission {
        decided_by: words::decided_by(&decided.origin(), chain),
        ..permission(decided)
    }
}

/// A permission with the details that only operators may see.
pub(super) fn explained_permission(mut decided: Permission, chain: &str) -> v1::Permission {
    let detail = std::mem::take(&mut decided.detail);
    v1::Permission {
        detail,
        ..named_permission(decided, chain)
    }
}

#[cfg(test)]
mod tests {
    use portcullis_cluster::Freshness;
    use portcullis_model::auth::{ClientIdentity, Decision, Timestamp};
    use tonic::Code;

    use super::*;

    fn decode(request: v1::AuthenticateRequest) -> LoginRequest {
        login_request(request, Duration::ZERO, CallSpan::default())
    }

    #[test]
    fn an_absent_password_differs_from_an_empty_one() {
        let absent = decode(v1::AuthenticateRequest::default());
        assert!(absent.credentials.password.is_none());
        let empty = decode(v1::AuthenticateRequest {
            password: Some(bytes::Bytes::new()),
            ..Default::default()
        });
        assert_eq!(empty.credentials.password.unwrap().expose(), b"");
    }

    #[test]
    fn values_out_of_range_are_violations() {
        let request = decode(v1::AuthenticateRequest {
            peer_port: 70_000,
            consistency: 9,
            ..Default::default()
        });
        let fields: Vec<_> = request.violations.iter().map(|found| found.field.as_str()).collect();
        assert_eq!(fields, ["peer_port", "consistency"]);
    }

    #[test]
    fn a_login_ends_shortly_before_the_callers_timeout_and_else_after_the_default() {
        let default = Duration::from_secs(5);
        let timeout = |value: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", value.parse().unwrap());
            login_timeout(&metadata, default)
        };
        for (value, millis) in [("1S", 980), ("100m", 90), ("2M", 119_980)] {
            assert_eq!(timeout(value), Duration::from_millis(millis), "{value}");
        }
        for unreadable in ["", "S", "12", "1x", "-1S", "123456789S"] {
            assert_eq!(timeout(unreadable), default, "{unreadable}");
        }
    }

    fn answer(outcome: LoginOutcome) -> Result<LoginResponse, LoginError> {
        let decision = Decision {
            outcome,
            authenticator: "users".into(),
            last_message: b"e=other-error".to_vec(),
            steps: vec![],
        };
        let freshness = Freshness {
            revision: 42,
            staleness: Some(Duration::from_millis(1500)),
        };
        Ok(LoginResponse {
            decision,
            freshness,
            retry_after: None,
            ticket: String::new(),
            is_tagged: false,
            has_known_names: false,
            readmission: None,
        })
    }

    #[test]
    fn reasons_and_verdicts_have_the_same_names_in_the_protocol() {
        for known in Reason::ALL {
            assert_eq!(reason(*known).as_str_name(), known.name());
        }
        for known in [
            StepVerdict::Allowed,
            StepVerdict::Denied,
            StepVerdict::NotFound,
            StepVerdict::Skipped,
            StepVerdict::Failed,
            StepVerdict::Continues,
            StepVerdict::NotReached,
        ] {
            assert_eq!(verdict(known).as_str_name(), known.name());
        }
    }

    #[test]
    fn a_response_names_its_node_and_the_age_of_its_data() {
        let identity = ClientIdentity {
            is_superuser: true,
            expire_at: Some(Timestamp(61_500)),
            ..Default::default()
        };
        let response = response(9, "3", answer(LoginOutcome::Allow(Box::new(identity))));
        assert_eq!((response.id, response.node.as_str(), response.revision), (9, "3", 42));
        assert_eq!(response.staleness.unwrap().nanos, 500_000_000);
        assert_eq!(response.expire_at.unwrap().seconds, 61);
        assert!(response.is_superuser && response.auth_data.is_empty());
    }

    #[test]
    fn a_denied_exchange_ends_with_a_message_for_the_client() {
        let response = response(1, "3", answer(LoginOutcome::Deny(Reason::ScramBadProof)));
        assert_eq!(response.reason(), v1::Reason::ScramBadProof);
        assert_eq!(response.auth_data, "e=other-error");
    }

    #[test]
    fn a_stream_returns_the_same_error_as_a_unary_call() {
        let overloaded = LoginError::Undecided {
            reason: Reason::Overloaded,
            message: "full".into(),
        };
        let response = response(7, "2", Err(overloaded));
        let error = response.error.clone().unwrap();
        assert_eq!((response.id, error.code), (7, Code::ResourceExhausted as i32));
        assert_eq!(
            (error.reason(), error.message.as_str()),
            (v1::Reason::Overloaded, "full")
        );
        assert_eq!(response.decision(), v1::Decision::Unspecified);
    }
}
