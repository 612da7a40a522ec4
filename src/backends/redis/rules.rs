//! Rules in Redis.

use portcullis_model::auth::{AuthenticatorKey, Credentials, FailureScope, ProviderError, SourceAnswer};
use portcullis_model::fields::{DependentField, Fields, KEEPS_SECRETS, Violation, check_dependent, marked};
use redis::Value as Reply;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::RedisSettings;
use super::command::{RedisCommand, RedisVerb};
use super::reply::provider_error;
use super::servers::RedisServers;
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting, unavailable};
use crate::lookups::account::bad_response;
use crate::lookups::json;
use crate::lookups::template::Placeholder;
use crate::resilience::Lookup;
use crate::settings::expected;
use crate::settings::placeholders::foreign_warning;
use crate::sources::{
    FoundRow, GoAuthAccess, GoAuthTopics, RuleFormat, RuleProvider, SOURCES_SINCE, SourceSettings, StaleSettings,
    TopicKind, bad_row, check_inputs, for_rules, read_rows,
};

const HELP: &[(&str, &str)] = &[(
    "cmd",
    "Such as `HGETALL mqtt_acl:${username}`. The formats of go-auth have fixed keys, and need none.",
)];
/// Both formats of go-auth also probe the server with this command.
const SUPERUSER_COMMAND: &str = "GET ${username}:su";
/// The ends of the keys of go-auth's sets, and the rights that they give.
const GO_AUTH_SETS: [(&str, &[GoAuthAccess]); 4] = [
    ("racls", &[GoAuthAccess::Read]),
    ("wacls", &[GoAuthAccess::Write]),
    ("rwacls", &[GoAuthAccess::Read, GoAuthAccess::Write]),
    ("sacls", &[GoAuthAccess::Subscribe]),
];

/// # Redis rules
/// Rules in a hash. They are read once for a client, and cached.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = for_rules(HELP), transform = marked(KEEPS_SECRETS, &["format"]))]
#[schemars(extend(
    "x-summary" = "Reads rules from hashes",
    "x-basic" = ["redis_type", "server", "servers", "sentinel", "username", "password", "ssl.enable", "cmd"],
    "x-expects" = expected::redis_rules(),
    "x-initial" = {"cmd": "HGETALL mqtt_acl:${username}"},
    "examples" = [{"server": "redis.internal:6379", "password": "file:redis-password", "cmd": "HGETALL mqtt_acl:${username}"}],
))]
pub(crate) struct RedisRuleSettings {
    #[serde(flatten)]
    backend: RedisSettings,
    /// # Format
    /// The layout of the data. The manual describes that of go-auth.
    format: RuleFormat,
    #[serde(flatten)]
    source: SourceSettings,
    #[serde(flatten)]
    stale: StaleSettings,
}

impl Fields for RedisRuleSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.stale.apply(&mut self.backend.remote, violations);
        self.backend.check_connection(violations);
        let needs_command = self.format.is_of_emqx();
        let given = self.backend.cmd.trim();
        check_dependent(
            "format",
            &[DependentField::required("cmd", !given.is_empty(), needs_command)],
            violations,
        );
        if needs_command && !given.to_ascii_uppercase().starts_with(RedisVerb::HGetAll.name()) {
            violations.push(Violation::new("cmd", "must be HGETALL with a key"));
        }
        match RedisCommand::parse(if needs_command { given } else { SUPERUSER_COMMAND }) {
            Ok(command) => self.backend.command = command,
            Err(why) => violations.push(Violation::new("cmd", why)),
        }
        check_inputs("cmd", &self.backend.command.inputs(), violations);
    }
}

impl BackendSettings for RedisRuleSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.backend.lookup_limits();
        let timeout = self.backend.query_timeout;
        let rules = RedisRules {
            servers: RedisServers::new(self.backend, context).map_err(unavailable)?,
            format: self.format,
        };
        RuleProvider::open(key, rules, &remote, timeout, context)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.backend.ssl.warnings("ssl", self.backend.ssl.enable);
        warnings.extend(foreign_warning("cmd", &self.backend.cmd));
        warnings
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(SOURCES_SINCE)
    }
}

struct RedisRules {
    servers: RedisServers,
    format: RuleFormat,
}

impl RedisRules {
    async fn topics_of_go_auth(&self, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
        let mut topics = GoAuthTopics::default();
        for (owner, kind) in [
            (client.username.as_str(), TopicKind::Plain),
            ("common", TopicKind::Pattern),
        ] {
            for (set, rights) in GO_AUTH_SETS {
                let key = format!("{owner}:{set}");
                let command = redis::cmd("SMEMBERS").arg(&key).take();
                let members = texts(self.servers.send_to_key(key.as_bytes(), command, client).await?)?;
                for (number, topic) in (1..).zip(members) {
                    for access in rights {
                        topics.add(*access, number, &topic, kind);
                    }
                }
            }
        }
        topics.into_answer()
    }
}

impl Lookup for RedisRules {
    type Output = SourceAnswer;

    fn inputs(&self) -> Vec<Placeholder> {
        self.servers.inputs()
    }

    async fn look_up(&self, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
        match self.format {
            RuleFormat::Emqx | RuleFormat::EmqxStrict => {
                read_hash(texts(self.servers.send(client).await?)?, self.format)
            }
            RuleFormat::GoAuth => Box::pin(self.topics_of_go_auth(client)).await,
            RuleFormat::GoAuthSuperuser => match self.servers.send(client).await? {
                Reply::ServerError(error) => Err(provider_error(&error)),
                Reply::BulkString(flag) if flag == b"true" => Ok(SourceAnswer::Allow),
                _ => Ok(SourceAnswer::Ignore),
            },
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.servers.probe().await
    }

    async fn test(&self) -> Result<(), ProviderError> {
        self.servers.test().await
    }
}

fn texts(reply: Reply) -> Result<Vec<String>, ProviderError> {
    match reply {
        Reply::ServerError(error) if error.code() == "WRONGTYPE" => {
            Err(provider_error(&error).about(FailureScope::Record))
        }
        Reply::ServerError(error) => Err(provider_error(&error)),
        other => redis::from_redis_value(other)
            .map_err(|_| bad_response("the reply is not UTF-8 text").about(FailureScope::Record)),
    }
}

/// Reads the topics and the values of a hash, which take turns in `flat`.
fn read_hash(flat: Vec<String>, format: RuleFormat) -> Result<SourceAnswer, ProviderError> {
    let mut rows = Vec::with_capacity(flat.len() / 2);
    let mut flat = flat.into_iter();
    while let Some(topic) = flat.next()
        && let Some(value) = flat.next()
    {
        let number = rows.len() as u32 + 1;
        // EMQX knows these short words only in JSON.
        if format == RuleFormat::EmqxStrict && ["pub", "sub"].contains(&value.as_str()) {
            continue;
        }
        let mut row = if value.trim_start().starts_with('{') {
            json::object(value.as_bytes()).map_err(|_| bad_row(number, "has invalid JSON"))?
        } else {
            Map::from_iter([("action".to_owned(), Value::from(value))])
        };
        // EMQX would ignore the word, and allow.
        if *row.entry("permission").or_insert("allow".into()) != "allow" {
            return Err(bad_row(
                number,
                "has a `permission`, but a hash has no order and can only allow",
            ));
        }
        row.insert("topic".to_owned(), topic.into());
        rows.push(FoundRow {
            number,
            fields: Value::Object(row),
            is_own: true,
        });
    }
    read_rows(&rows, format)
}
