//! NATS: its auth callout. This node connects to the NATS servers and answers their requests with signed tokens.

mod denials;
mod permissions;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_nats::{Client, ConnectOptions, Event, Message, ServerAddr};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::StreamExt as _;
use nkeys::{KeyPair, KeyPairType};
use portcullis_cluster::net::repaired_client;
use portcullis_model::auth::{Action, BoxFuture, ClientNames, Credentials, LoginOutcome, Reason};
use portcullis_model::text::{read_key_file, shown_path};
use serde_json::{Value, json};
use tokio::time::Instant;
use zeroize::Zeroizing;

use self::permissions::{may_respond, permissions};
use super::call::{AdapterCall, CallError, CallResult, GuessDenial, denial_text};
use super::messages::password;
use super::settings::{NatsSettings, Settings};
use crate::login::{BrokerChecks, LoginResponse, LoginService};
use crate::permissions::{LaterQuestions, PastLogin};
use crate::telemetry::UndecidedKind;

const LISTENER: &str = "nats";
const SUBJECT: &str = "$SYS.REQ.USER.AUTH";
/// NATS gives each request to one node of this group.
const QUEUE_GROUP: &str = "portcullis";
const MAX_CONCURRENT: usize = 256;
const MAX_WAITING: usize = 16_384;
const READINESS_INTERVAL: Duration = Duration::from_millis(200);
/// Limits the time for a login, whatever the server allows.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the response to reach the server.
const RESPONSE_MARGIN: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(200);
/// The rules of a source hold at least this long, whatever its cache says.
const MIN_CONNECTION_TIME: Duration = Duration::from_secs(2);

/// Answers the auth callouts of NATS servers.
pub struct NatsCallout {
    client: Client,
    issuer: KeyPair,
    account: String,
    timeout: Duration,
    login: Arc<LoginService>,
}

impl NatsCallout {
    /// Reads the files of the settings, and connects in the background.
    pub fn connect(settings: &Settings, login: Arc<LoginService>) -> BoxFuture<'_, Result<Self, String>> {
        Box::pin(async move {
            let nats = &settings.nats;
            let issuer = read_issuer(nats)?;
            let options = connect_options(nats)?;
            let servers: Result<Vec<ServerAddr>, _> = nats.servers.iter().map(|server| server.parse()).collect();
            let servers = servers.map_err(|_| "`servers` must be URLs such as nats://127.0.0.1:4222")?;
            let options = options
                .name(QUEUE_GROUP)
                .retry_on_initial_connect()
                .subscription_capacity(MAX_WAITING);
            let options = options.event_callback(async |event| match event {
                Event::Connected => tracing::info!("nats connected"),
                _ => tracing::warn!(%event, "nats connection problem"),
            });
            Ok(Self {
                client: options.connect(servers).await.map_err(|error| error.to_string())?,
                issuer,
                account: nats.account.clone(),
                timeout: Duration::from_millis(settings.timeout_ms),
                login,
            })
        })
    }

    /// Subscribes only while this node can decide, so that NATS asks the other nodes otherwise.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            loop {
                self.until_able(true).await;
                let requests = self.client.queue_subscribe(SUBJECT, QUEUE_GROUP.into()).await;
                let requests = requests.map_err(|error| format!("subscription failed: {error}"))?;
                let requests = requests.take_until(self.until_able(false));
                requests
                    .for_each_concurrent(MAX_CONCURRENT, |request| self.respond(request))
                    .await;
            }
        })
    }

    async fn until_able(&self, is_able: bool) {
        let mut ticks = tokio::time::interval(READINESS_INTERVAL);
        while self
            .login
            .cluster
            .before_read(Default::default(), self.timeout)
            .await
            .is_ok()
            != is_able
        {
            ticks.tick().await;
        }
    }

    async fn respond(&self, message: Message) {
        let Some(reply) = message.reply else { return };
        let call = AdapterCall {
            login: &self.login,
            name: LISTENER,
            broker: LISTENER.into(),
            only_chain: None,
            only_namespace: None,
            past_login: PastLogin::default(),
            later: LaterQuestions::None,
            replaces_client_ids: false,
            wants_readmission: false,
            checks: BrokerChecks::default(),
            timeout: self.timeout,
            traceparent: Arc::default(),
            body: OnceLock::new(),
        };
        let request = claims(&message.payload).unwrap_or_default();
        let result = self.user_token(&call, &request).await;
        let limit = GuessDenial::of(&result);
        let (field, value) = match call.outcome(result) {
            Ok(Some(token)) => ("jwt", token),
            Ok(None) => ("error", denial_text(limit)),
            Err(error) => ("error", error.to_string()),
        };
        let response = json!({"type": "authorization_response", "version": 2, field: value});
        let response = self.sign(&request, text(&request, "/nats/server_id/id"), None, &response);
        if let Err(error) = self.client.publish(reply, response.into()).await {
            tracing::warn!(%error, "nats response not sent");
        }
    }

    /// Decides the login. The token carries the client's permissions.
    async fn user_token(&self, call: &AdapterCall<'_>, request: &Value) -> CallResult<String> {
        let field = |pointer| text(request, pointer);
        if field("/nats/user_nkey").is_empty() {
            return Err(CallError::malformed(
                "user_nkey",
                "is missing; encrypted requests (`xkey`) are not supported",
            ));
        }
        let names = ClientNames {
            username: field("/nats/connect_opts/user"),
            client_id: field("/nats/client_info/mqtt_id"),
        };
        let credentials = Credentials {
            listener: LISTENER.into(),
            username: names.username.into(),
            client_id: names.client_id.into(),
            password: password(field("/nats/connect_opts/pass"))
                .or_else(|| password(field("/nats/connect_opts/auth_token"))),
            peer_host: field("/nats/client_info/host").into(),
            ..Credentials::default()
        };
        let started = Instant::now();
        let decision = self.log_in(call, &credentials, server_timeout(request)).await?.decision;
        let LoginOutcome::Allow(identity) = decision.outcome else {
            return Err(CallError::Denied);
        };
        let mut client = call.request(credentials);
        client.timeout = server_timeout(request).saturating_sub(started.elapsed());
        let rules = self
            .login
            .rules_for_connection(&client, &decision.authenticator, &identity)
            .await;
        if let Some(error) = rules.source_failure() {
            call.note_undecided(UndecidedKind::Login);
            return Err(CallError::Undecided(error.reason));
        }
        // NATS keeps the permissions of a connection, so only a new login brings the changes of a rule source.
        let sources_end = rules
            .sources_valid_for()
            .map(|time| self.login.clock.now().plus(time.max(MIN_CONNECTION_TIME)));
        let end = identity.rules_end().into_iter().chain(sources_end).min();

        let is_mqtt = field("/nats/client_info/type") == "mqtt";
        let user = json!({
            "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1,
            "pub": permissions(&rules, Action::Publish, names, false),
            "sub": permissions(&rules, Action::Subscribe, names, is_mqtt),
            "resp": may_respond(&rules, names).then(|| json!({"max": 1})),
        });
        Ok(self.sign(request, &self.account, end.map(|end| end.0.div_ceil(1000)), &user))
    }

    /// Retries after an overload for as long as the server waits. Clients cannot tell an error from a wrong password, and soon give up.
    #[expect(
        clippy::disallowed_methods,
        reason = "backoff: the queue for hashing must get shorter"
    )]
    async fn log_in(
        &self,
        call: &AdapterCall<'_>,
        credentials: &Credentials,
        limit: Duration,
    ) -> CallResult<LoginResponse> {
        let deadline = Instant::now() + limit.saturating_sub(RESPONSE_MARGIN);
        loop {
            let result = call.attempt(credentials.clone()).await;
            let left = deadline.saturating_duration_since(Instant::now());
            if !matches!(result, Err(CallError::Undecided(Reason::Overloaded))) || left < MIN_BACKOFF {
                call.note_if_undecided(&result);
                return result;
            }
            let backoff = self.login.hasher.expected_wait().min(left) / 4;
            tokio::time::sleep(backoff.max(MIN_BACKOFF)).await;
        }
    }

    /// A token about the client of this request.
    fn sign(&self, request: &Value, audience: &str, expires_at: Option<u64>, nats: &Value) -> String {
        let claims = json!({
            "iss": self.issuer.public_key(),
            "sub": text(request, "/nats/user_nkey"),
            "aud": audience,
            "iat": self.login.clock.now().0 / 1000,
            "exp": expires_at,
            "nats": nats,
        });
        let parts = [json!({"typ": "JWT", "alg": "ed25519-nkey"}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        // Only a key without a seed cannot sign.
        let signature = self.issuer.sign(signed.as_bytes()).unwrap_or_default();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn read_issuer(settings: &NatsSettings) -> Result<KeyPair, String> {
    let seed = read("issuer_seed_file", &settings.issuer_seed_file)?;
    match KeyPair::from_seed(&seed) {
        Ok(key) if key.key_pair_type() == KeyPairType::Account => Ok(key),
        _ => Err("`issuer_seed_file` must contain the seed of an account, which begins with SA".to_owned()),
    }
}

/// The credentials of this node, and the CAs that it trusts.
fn connect_options(settings: &NatsSettings) -> Result<ConnectOptions, String> {
    let credentials = read("credentials_file", &settings.credentials_file)?;
    let options = match credentials.split_once(':') {
        Some((user, password)) => ConnectOptions::with_user_and_password(user.into(), password.into()),
        None if KeyPair::from_seed(&credentials).is_ok() => ConnectOptions::with_nkey(credentials.as_str().into()),
        None => return Err("`credentials_file` must contain USER:PASSWORD or the seed of a user".to_owned()),
    };
    if settings.ca_file.as_os_str().is_empty() {
        return Ok(options);
    }
    // The library reads the file for each connection, so it gets the path if it can read the file.
    let options = match repaired_client(&settings.ca_file).map_err(|error| format!("`ca_file`: {error}"))? {
        Some(config) => options.tls_client_config(config),
        None => options.add_root_certificates(settings.ca_file.clone()),
    };
    Ok(options.require_tls(true))
}

fn read(key: &str, file: &Path) -> Result<Zeroizing<String>, String> {
    read_key_file(file).map_err(|error| format!("cannot read `{}` (`{key}`): {error}", shown_path(file)))
}

/// The signature is not checked: each server signs with a new key of its own, and only servers may publish to the subject.
fn claims(token: &[u8]) -> Option<Value> {
    let encoded = token.split(|byte| *byte == b'.').nth(1)?;
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()
}

fn text<'a>(claims: &'a Value, pointer: &str) -> &'a str {
    claims.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// How long the server waits for the response. Both times are from its clock.
fn server_timeout(request: &Value) -> Duration {
    let seconds = |claim| request.get(claim).and_then(Value::as_u64).unwrap_or_default();
    Duration::from_secs(seconds("exp").saturating_sub(seconds("iat"))).min(MAX_TIMEOUT)
}
