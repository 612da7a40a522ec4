//! NATS: its auth callout. This node connects to the NATS servers and answers their requests with signed tokens.

mod denials;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_nats::{Client, ConnectOptions, Event, Message, ServerAddr};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::StreamExt as _;
use nkeys::{KeyPair, KeyPairType};
use portcullis_cluster::net::repaired_client;
use portcullis_model::auth::{
    Access, Action, BoxFuture, ClientNames, ClientRules, Credentials, LoginOutcome, Reason, covers, overlaps,
};
use portcullis_model::text::{read_key_file, shown_path};
use serde_json::{Value, json};
use tokio::time::Instant;
use zeroize::Zeroizing;

use self::denials::denied_filters;
use super::call::{AdapterCall, CallError, CallResult, Limit, denial_text};
use super::messages::password;
use super::settings::Settings;
use crate::login::{BrokerChecks, LoginResponse, LoginService};
use crate::permissions::{LaterQuestions, PastLogin};

const LISTENER: &str = "nats";
const SUBJECT: &str = "$SYS.REQ.USER.AUTH";
/// NATS gives each request to one node of this group.
const QUEUE_GROUP: &str = "portcullis";
const MAX_CONCURRENT: usize = 256;
const MAX_WAITING: usize = 16_384;
const READINESS_INTERVAL: Duration = Duration::from_millis(200);
/// First levels of the subjects of NATS itself. Unlike in MQTT, its wildcards match them.
const SYSTEM_LEVELS: [&str; 8] = ["$JS", "$JSC", "$KV", "$MQTT", "$NRG", "$O", "$SRV", "$SYS"];
/// The parts of `$MQTT` that NATS does not need to deliver messages with QoS 1 and 2 to an MQTT client.
const MQTT_STORES: [&str; 4] = ["JSA", "qos2", "rmsgs", "sess"];
/// NATS stores a message with QoS 1 or 2 under this prefix, and checks that subject against the denials when it delivers it.
const MQTT_MESSAGES: &str = "$MQTT/msgs";
/// A rule for this topic lets a client answer each request once.
const RESPONSE_TOPIC: &str = "$response";
/// Limits the time for a login, whatever the server allows.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the response to reach the server.
const RESPONSE_MARGIN: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(200);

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
            let issuer = KeyPair::from_seed(read("issuer_seed_file", &nats.issuer_seed_file)?.as_str()).ok();
            let issuer = issuer.filter(|key| key.key_pair_type() == KeyPairType::Account);
            let issuer =
                issuer.ok_or("`issuer_seed_file` must contain the seed of an account, which begins with SA")?;
            let credentials = read("credentials_file", &nats.credentials_file)?;
            let mut options = match credentials.as_str().split_once(':') {
                Some((user, password)) => ConnectOptions::with_user_and_password(user.into(), password.into()),
                None if KeyPair::from_seed(credentials.as_str()).is_ok() => {
                    ConnectOptions::with_nkey(credentials.as_str().into())
                }
                None => return Err("`credentials_file` must contain USER:PASSWORD or the seed of a user".to_owned()),
            };
            if !nats.ca_file.as_os_str().is_empty() {
                // The library reads the file for each connection, so it gets the path if it can read the file.
                options = match repaired_client(&nats.ca_file).map_err(|error| format!("`ca_file`: {error}"))? {
                    Some(config) => options.tls_client_config(config),
                    None => options.add_root_certificates(nats.ca_file.clone()),
                };
                options = options.require_tls(true);
            }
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
            checks: BrokerChecks::default(),
            timeout: self.timeout,
            traceparent: Arc::default(),
            body: OnceLock::new(),
        };
        let request = claims(&message.payload).unwrap_or_default();
        let result = self.user_token(&call, &request).await;
        let limit = Limit::of(&result);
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
        let decision = self.log_in(call, &credentials, server_timeout(request)).await?.decision;
        let LoginOutcome::Allow(identity) = decision.outcome else {
            return Err(CallError::Denied);
        };
        let rules = self
            .login
            .rules_at_login(&credentials, &decision.authenticator, &identity);
        let is_mqtt = field("/nats/client_info/type") == "mqtt";
        let user = json!({
            "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1,
            "pub": permissions(&rules, Action::Publish, names, false),
            "sub": permissions(&rules, Action::Subscribe, names, is_mqtt),
            "resp": may_respond(&rules, names).then(|| json!({"max": 1})),
        });
        Ok(self.sign(
            request,
            &self.account,
            identity.rules_end().map(|end| end.0.div_ceil(1000)),
            &user,
        ))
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
            let result = call.exchange(credentials.clone()).await;
            let left = deadline.saturating_duration_since(Instant::now());
            if !matches!(result, Err(CallError::Undecided(Reason::Overloaded))) || left < MIN_BACKOFF {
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

/// Needs a rule, because the sender of a request can name any subject for the response, even one that both clients are denied.
fn may_respond(rules: &ClientRules, names: ClientNames<'_>) -> bool {
    let permission = rules.decide(&Access::new(Action::Publish, RESPONSE_TOPIC), names);
    permission.rule.is_some_and(|rule| rule.allows())
}

/// Converts ordered rules to the two lists of NATS, where `deny` always wins. Where that differs, the client gets less.
fn permissions(rules: &ClientRules, action: Action, names: ClientNames<'_>, needs_mqtt_deliveries: bool) -> Value {
    if rules.is_superuser {
        return json!({});
    }
    let access = Access::new(action, "");
    let applicable = rules.in_order().filter(|rule| rule.applies_to(&access));
    let filters = applicable.flat_map(|rule| {
        let filters = if rule.allows() {
            Vec::from_iter(rule.filter(rules.placeholders(names)).map(String::from))
        } else {
            denied_filters(rule, rules, names)
        };
        filters.into_iter().map(|filter| (rule.allows(), filter))
    });
    let mut allowed = Vec::<String>::new();
    let mut denied = Vec::<(String, bool)>::new();
    for (allows, filter) in filters.chain(rules.chain.allows_no_match.then_some((true, "#".into()))) {
        if !allows {
            denied.push((filter, false));
        } else if !denied.iter().any(|(earlier, _)| covers(earlier, &filter)) {
            // A denial is needed only against what later rules allow.
            for (earlier, is_needed) in &mut denied {
                // In NATS, a wildcard at the start also matches subjects that begin with `$`.
                *is_needed |=
                    overlaps(earlier, &filter) || (earlier.starts_with('$') && filter.starts_with(['+', '#']));
            }
            allowed.push(filter);
        }
    }
    if allowed.iter().any(|filter| filter.starts_with(['+', '#'])) {
        let system = SYSTEM_LEVELS.map(|level| format!("{level}/#")).into_iter();
        let closed = system.filter(|system| !allowed.contains(system));
        for system in closed {
            if needs_mqtt_deliveries && system == "$MQTT/#" {
                denied.extend(MQTT_STORES.map(|store| (format!("$MQTT/{store}/#"), true)));
            } else {
                denied.push((system, true));
            }
        }
    }
    let needed = denied.into_iter().filter(|(_, is_needed)| *is_needed);
    let mut denied: Vec<_> = needed.map(|(filter, _)| filter).collect();
    if needs_mqtt_deliveries {
        denied.extend(denied_mqtt_messages(&allowed, &denied));
    }
    let allow: Vec<_> = allowed.iter().flat_map(|filter| subjects(filter)).collect();
    let deny: Vec<_> = denied.iter().flat_map(|filter| subjects(filter)).collect();
    // An empty list would allow everything.
    if allow.is_empty() {
        json!({"deny": [">"]})
    } else {
        json!({"allow": allow, "deny": deny})
    }
}

/// The stored messages that an MQTT client must not get: those of denied topics, and those that a rule such as `+/+/state` would
/// open by matching the prefix.
fn denied_mqtt_messages(allowed: &[String], denied: &[String]) -> Vec<String> {
    let mut topics: Vec<&str> = denied.iter().map(String::as_str).collect();
    for filter in allowed {
        let opened = match filter.strip_prefix("+/+/").or_else(|| filter.strip_prefix("+/msgs/")) {
            // It allows all longer topics anyway.
            Some("#") if filter == "+/+/#" => "+",
            Some(rest) => rest,
            None => continue,
        };
        if !allowed.iter().any(|other| covers(other, opened)) {
            topics.push(opened);
        }
    }
    topics
        .into_iter()
        .map(|topic| format!("{MQTT_MESSAGES}/{topic}"))
        .collect()
}

/// The subjects of a topic filter, as the MQTT listener of NATS converts them. Empty if NATS has no such subject.
fn subjects(filter: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    for level in filter.split('/') {
        match level {
            "#" if tokens.is_empty() => return vec![">".to_owned()],
            "#" => return vec![tokens.join("."), tokens.join(".") + ".>"],
            "+" => tokens.push("*".to_owned()),
            "" => tokens.push("/".to_owned()),
            _ if matches!(level, "*" | ">") || level.contains(char::is_whitespace) => return Vec::new(),
            _ => tokens.push(level.replace('.', "//")),
        }
    }
    vec![tokens.join(".")]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(rules: &str, client_id: &str) -> Value {
        let rules = ClientRules {
            own: rules.split(';').map(|rule| rule.parse().unwrap()).collect(),
            ..ClientRules::default()
        };
        permissions(
            &rules,
            Action::Publish,
            ClientNames {
                username: "ann",
                client_id,
            },
            false,
        )
    }

    #[test]
    fn the_order_of_rules_is_kept() {
        for (rules, expected) in [
            ("allow all a/#; deny all #", json!({"allow": ["a", "a.>"], "deny": []})),
            (
                "deny all a/b; allow all a/+",
                json!({"allow": ["a.*"], "deny": ["a.b"]}),
            ),
            (
                "allow all a; deny all #; allow all b",
                json!({"allow": ["a"], "deny": []}),
            ),
            ("allow subscribe a; allow all b qos=0", json!({"deny": [">"]})),
        ] {
            assert_eq!(converted(rules, "c1"), expected, "{rules}");
        }
    }

    #[test]
    fn a_denial_with_dots_covers_the_subject_and_the_topic() {
        for (rules, expected) in [
            ("deny all req.reboot; allow all req/#", json!(["req.reboot"])),
            ("deny all req.admin/+; allow all req/#", json!(["req.admin.*"])),
            ("deny all a/b.c; allow all a/#", json!(["a.b//c", "a.b.c"])),
            ("deny all a.${clientid}; allow all a/#", json!(["a.c//1", "a.c.1"])),
            ("deny all a.${client_attrs.site}; allow all a/+/#", json!(["a.*"])),
            (r#"deny all "eq a.*.c"; allow all a/#"#, json!(["a.*.c"])),
            (r#"deny all "eq a.b.>"; allow all a/#"#, json!(["a.b.*", "a.b.*.>"])),
            ("deny all a.b; allow all a/b", json!([">"])),
        ] {
            assert_eq!(converted(rules, "c.1")["deny"], expected, "{rules}");
        }
    }

    #[test]
    fn a_name_cannot_become_a_wildcard_or_a_further_level() {
        for name in [">", "*", "b queue"] {
            assert_eq!(converted("allow all a/${clientid}", name), json!({"deny": [">"]}));
        }
        assert_eq!(converted("allow all a/${clientid}", "b.>")["allow"], json!(["a.b//>"]));
    }

    #[test]
    fn a_wildcard_does_not_open_stored_messages_of_other_topics() {
        for (allowed, expected) in [
            ("+/+/state", vec!["$MQTT/msgs/state"]),
            ("+/+/#", vec!["$MQTT/msgs/+"]),
            ("+/state", vec![]),
            ("#", vec![]),
        ] {
            assert_eq!(denied_mqtt_messages(&[allowed.to_owned()], &[]), expected, "{allowed}");
        }
    }

    #[test]
    fn a_wildcard_does_not_open_the_subjects_of_nats_itself() {
        let denied = converted("allow all #; allow all $KV/#; allow all $JS/API/INFO", "c1")["deny"].to_string();
        assert!(denied.contains("$JS.>") && !denied.contains("$KV"), "{denied}");
        assert_eq!(converted("deny all $app/x; allow all #", "c1")["deny"][0], "$app.x");
    }
}
