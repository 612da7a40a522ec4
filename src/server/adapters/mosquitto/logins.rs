//! The logins of the plugin. Mosquitto checks the queue and the subscriptions of a client next, so a login includes its rules.

use std::ffi::CString;
use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::auth::{
    Action, Credentials, Deadline, LoginOutcome, Patience, Reason, Secret, Timestamp, Waiter, is_unset,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::leases::{self, LeaseFields};
use super::query::PluginQuery;
use super::readmissions::{self, ReadmissionFields};
use super::{client, take_list};
use crate::adapters::call::{AdapterCall, CallError, CallResult};
use crate::adapters::field_list::FieldList;
use crate::adapters::messages::{RequestFields, json_response, read_body};
use crate::login::{LoginError, LoginRequest, LoginResponse, Readmission};
use crate::permissions::{ExpiryCheck, MissingSource, PastLogin};

/// A login of a released plugin waits this long for the rules of its lease. If they come later, the first message finds them.
const RELEASED_SOURCE_WAIT: Duration = Duration::from_millis(20);
/// The plugin sends at most this many topics of a queue.
const MAX_QUEUED_TOPICS: usize = 32;

#[derive(Serialize)]
struct AdmissionFields<'a> {
    result: &'static str,
    auth_data: String,
    username: Option<&'a str>,
    session: String,
    /// The expiry is a duration, because the broker's clock can differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_in_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseFields>,
    #[serde(skip_serializing_if = "Option::is_none")]
    readmission: Option<ReadmissionFields>,
    /// The earlier login in the request has admitted the client.
    #[serde(skip_serializing_if = "is_unset")]
    is_confirmation: bool,
    /// No earlier session can need the remembered login, so the plugin may report the end of this one.
    #[serde(skip_serializing_if = "is_unset")]
    is_first_session: bool,
}

/// A login that is allowed, and that still lacks its rules.
struct Admission {
    session: PastLogin,
    proven_username: Option<String>,
    auth_data: Vec<u8>,
    ends_at: Option<Timestamp>,
    readmission: Option<Readmission>,
    is_confirmation: bool,
    is_first_session: bool,
}

struct PluginLogin<'a> {
    call: &'a AdapterCall<'a>,
    fields: RequestFields,
    query: PluginQuery,
    started: Instant,
}

/// An MQTT password can be any bytes, and the plugin writes them into its JSON as they are.
#[derive(Deserialize)]
struct BinaryLogin {
    /// `serde_json` does not require UTF-8 for this type.
    password: CString,
    #[serde(flatten)]
    others: FieldList,
}

/// Returns the fields of a login, and its password if that is not UTF-8.
fn parse_login(body: &[u8]) -> CallResult<(RequestFields, Option<Secret>)> {
    if str::from_utf8(body).is_err()
        && let Ok(login) = serde_json::from_slice::<BinaryLogin>(body)
    {
        return Ok((
            RequestFields(login.others),
            Some(Secret::new(login.password.into_bytes())),
        ));
    }
    Ok((RequestFields::parse(body)?, None))
}

pub(super) async fn log_in(call: &mut AdapterCall<'_>, query: PluginQuery, request: Request) -> CallResult<Response> {
    let started = Instant::now();
    let (fields, binary_password) = parse_login(&read_body(call, request).await?)?;
    // The plugin avoids a node that does not respond in time. One slow login must not cause that.
    if let Some(millis) = fields.parsed("timeout_ms")? {
        call.timeout = call.timeout.min(Duration::from_millis(millis));
    }
    call.wants_readmission = readmissions::is_wanted(&fields)?;
    let login = PluginLogin {
        call,
        fields,
        query,
        started,
    };
    if let Some(admission) = login.confirm_earlier().await? {
        return login.admit(admission).await;
    }

    let LoginResponse {
        decision,
        freshness,
        ticket,
        readmission,
        has_known_names,
        ..
    } = call.exchange(login.credentials(binary_password)?).await?;
    match decision.outcome {
        LoginOutcome::Allow(identity) => {
            let user_id = || Some(identity.user.as_ref()?.user_id.clone());
            let admission = Admission {
                session: PastLogin {
                    revision: Some(freshness.revision),
                    ticket,
                    authenticator: decision.authenticator,
                    subject: identity.subject.clone().or_else(user_id).unwrap_or_default(),
                    ..PastLogin::default()
                },
                proven_username: identity.proven_username().map(str::to_owned),
                ends_at: identity.login_end(),
                auth_data: identity.auth_data,
                readmission,
                is_confirmation: false,
                is_first_session: !has_known_names,
            };
            login.admit(admission).await
        }
        LoginOutcome::Continue(challenge) => Ok(json_response(&json!({
            "result": "continue",
            "auth_data": STANDARD.encode(challenge.auth_data),
            "exchange": STANDARD.encode(challenge.exchange),
        }))),
        LoginOutcome::Deny(Reason::Banned) => Ok(json_response(
            &json!({"result": "deny", "reason": Reason::Banned.name()}),
        )),
        LoginOutcome::Deny(_) => Err(CallError::Denied),
    }
}

impl PluginLogin<'_> {
    fn credentials(&self, binary_password: Option<Secret>) -> CallResult<Credentials> {
        let fields = &self.fields;
        let sent = client(fields)?;
        Ok(Credentials {
            password: binary_password.or(sent.password),
            auth_method: fields.text(&["auth_method"])?.into(),
            auth_data: fields.base64("auth_data")?,
            exchange: fields.base64("exchange")?,
            cert_pem: fields.certificate("certificate")?,
            deadline: Deadline::default().giving_up_at(self.query.wait.map(|wait| self.started + wait)),
            ..sent
        })
    }

    /// The plugin has kept the late answer to an equal request. `None` if there is none, or if it no longer holds.
    async fn confirm_earlier(&self) -> CallResult<Option<Admission>> {
        let session = self.fields.text(&["earlier_session"])?;
        if session.is_empty() {
            return Ok(None);
        }
        let proven_username = self.fields.text(&["earlier_username"])?;
        let admission = Admission {
            session: PastLogin::parse(session),
            proven_username: (!proven_username.is_empty()).then(|| proven_username.to_owned()),
            auth_data: Vec::new(),
            ends_at: None,
            readmission: None,
            is_confirmation: true,
            is_first_session: false,
        };
        let confirmed = Box::pin(self.call.login.confirm_login(self.connected(&admission)?)).await;
        Ok(confirmed.map(|confirmed| Admission {
            ends_at: confirmed.ends_at,
            ..admission
        }))
    }

    /// The client as the plugin will ask about it.
    fn connected(&self, admission: &Admission) -> CallResult<LoginRequest> {
        let mut request = self.call.request(client(&self.fields)?);
        request.login = admission.session.clone();
        request.patience = Some(self.patience()?);
        // The plugin gives the proven name to a client that has sent none.
        if request.credentials.username.is_empty() {
            request.credentials.username = admission.proven_username.clone().unwrap_or_default();
        }
        Ok(request)
    }

    fn patience(&self) -> CallResult<Patience> {
        if !self.query.bridges_outages {
            return Ok(Patience::of(Waiter::Broker, RELEASED_SOURCE_WAIT));
        }
        Ok(Patience {
            deadline: self.started + self.call.timeout,
            waiter: Waiter::Caller,
            broker_wait: self.fields.parsed("topic_timeout_ms")?.map(Duration::from_millis),
        })
    }

    async fn admit(mut self, mut admission: Admission) -> CallResult<Response> {
        let login = self.call.login;
        if self.fields.parsed("clean_session")? == Some(true) {
            login.begin_clean_session(&client(&self.fields)?.client_id);
        }
        let mut lease = None;
        if leases::is_wanted(&self.fields)? {
            let note = if admission.is_confirmation {
                readmissions::note_in(&self.fields)?
            } else {
                ""
            };
            match login.lease(self.connected(&admission)?, ExpiryCheck::Exact, note).await {
                Ok(issued) => lease = issued,
                Err(LoginError::Undecided { reason, .. }) if self.query.bridges_outages => {
                    return self.demand_retry(reason);
                }
                // An earlier plugin admits its clients without a lease.
                Err(_) => {}
            }
        }
        if self.query.bridges_outages {
            // A change has ended the login while it was decided. Its list would deny the whole queue.
            if lease.as_ref().is_some_and(|issued| issued.lease.must_log_in) {
                return self.demand_retry(Reason::Stale);
            }
            let mut missing = lease.as_ref().and_then(|issued| issued.lease.missing_source.clone());
            if missing.is_none() {
                missing = self.prepare_queue_check(&admission).await?;
            }
            if let Some(source) = missing {
                return self.hold_back(&admission, &source);
            }
        }
        if let Some(issued) = &mut lease
            && admission.readmission.is_some()
        {
            issued.readmission = admission.readmission.take();
            // The readmission has not seen the changes during the login.
            issued.revision = issued.revision.min(admission.session.revision.unwrap_or_default());
        }
        let mut lease = lease.map(|issued| LeaseFields::new(issued, self.query));
        let readmission = lease.as_mut().and_then(|lease| lease.readmission.take());
        Ok(json_response(&AdmissionFields {
            result: "allow",
            auth_data: STANDARD.encode(&admission.auth_data),
            username: admission.proven_username.as_deref(),
            session: admission.session.to_string(),
            expires_in_ms: admission.ends_at.map(|end| end.0.saturating_sub(login.clock.now().0)),
            lease,
            readmission,
            is_confirmation: admission.is_confirmation,
            is_first_session: admission.is_first_session,
        }))
    }

    /// Asks the sources about the queued topics that no list decides.
    async fn prepare_queue_check(&mut self, admission: &Admission) -> CallResult<Option<MissingSource>> {
        let mut requests = Vec::new();
        for message in take_list(&mut self.fields, "queued")?.iter().take(MAX_QUEUED_TOPICS) {
            requests.push(LoginRequest {
                accesses: vec![message.access(Action::Receive)?],
                ..self.connected(admission)?
            });
        }
        if requests.is_empty() {
            return Ok(None);
        }
        Ok(Box::pin(self.call.login.prepare_answers(requests)).await)
    }

    fn hold_back(&self, admission: &Admission, source: &MissingSource) -> CallResult<Response> {
        let why = format!(
            "the login is right, but the rule source `{}` has given no answer, so the client must retry",
            source.id
        );
        self.call
            .login
            .list_denial_at(&source.id, &self.connected(admission)?, source.reason, why);
        self.demand_retry(source.reason)
    }

    fn demand_retry(&self, reason: Reason) -> CallResult<Response> {
        // After an error the plugin would repeat the last step of an exchange at another node, which can take that for a replay.
        if self.fields.text(&["auth_method"])?.is_empty() {
            return Err(CallError::Undecided(reason));
        }
        Ok(json_response(&json!({"result": "undecided"})))
    }
}
