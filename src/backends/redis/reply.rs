//! Reads users and errors from Redis replies.

use portcullis_hash::{Algorithm, Digest, is_hash, names_algorithm};
use portcullis_model::auth::{ProviderError, Reason};
use redis::{ServerError, Value as Reply};
use serde_json::{Map, Value};

use super::command::{RedisCommand, RedisVerb, user_field};
use crate::lookups::account::{bad_response, binary};
use crate::lookups::json;

impl RedisCommand {
    /// Reads the fields of a user from a reply; `None` if there is no such user.
    pub(super) fn read(
        &self,
        reply: Reply,
        algorithm: &Algorithm,
    ) -> Result<Option<Map<String, Value>>, ProviderError> {
        match (self.verb, reply) {
            (_, Reply::ServerError(error)) => Err(provider_error(&error)),
            (_, Reply::Nil) => Ok(None),
            (RedisVerb::Get, Reply::BulkString(bytes)) => read_value(&bytes, algorithm).map(Some),
            (RedisVerb::HGet, value @ Reply::BulkString(_)) => self.read_requested(vec![value]),
            (RedisVerb::HMGet, Reply::Array(values)) if values.len() == self.fields.len() => {
                self.read_requested(values)
            }
            (RedisVerb::HGetAll, Reply::Array(flat)) if flat.len() % 2 == 0 => read_all(flat),
            (verb, _) => Err(bad_response(format!("this is no reply to {}", verb.name()))),
        }
    }

    /// Reads the values of the requested fields. If all are missing, the hash does not exist.
    fn read_requested(&self, values: Vec<Reply>) -> Result<Option<Map<String, Value>>, ProviderError> {
        let mut user = Map::new();
        for (name, value) in self.fields.iter().zip(values) {
            if value != Reply::Nil {
                user.insert((*name).to_owned(), text(name, value)?);
            }
        }
        Ok((!user.is_empty()).then_some(user))
    }
}

/// Reads a JSON object, or a hash alone.
fn read_value(bytes: &[u8], algorithm: &Algorithm) -> Result<Map<String, Value>, ProviderError> {
    let text = std::str::from_utf8(bytes).map_err(|_| bad_response("the value is not UTF-8 text"))?;
    if text.trim_start().starts_with('{') && !names_algorithm(text) {
        return json::object(bytes).map_err(|_| {
            bad_response("the value is not a JSON object, has a name twice, or is nested more than 16 levels deep")
        });
    }
    // Otherwise each counter or flag under a key that a client can name would be a password.
    if matches!(algorithm, Algorithm::Digest(salted) if salted.digest == Digest::Plain) && !is_hash(text) {
        let why = r#"the value is neither a hash nor a JSON object: store a plain password as {"password": "…"}"#;
        return Err(bad_response(why));
    }
    Ok(Map::from_iter([("password_hash".to_owned(), Value::from(text))]))
}

/// Reads the known fields among all names and values of a hash.
fn read_all(flat: Vec<Reply>) -> Result<Option<Map<String, Value>>, ProviderError> {
    if flat.is_empty() {
        return Ok(None);
    }
    let mut user = Map::new();
    let mut flat = flat.into_iter();
    while let (Some(name), Some(value)) = (flat.next(), flat.next()) {
        if let Reply::BulkString(name) = name
            && let Some(name) = user_field(&name)
        {
            user.insert(name.to_owned(), text(name, value)?);
        }
    }
    Ok(Some(user))
}

fn text(name: &str, value: Reply) -> Result<Value, ProviderError> {
    let text = match value {
        Reply::BulkString(bytes) => binary(&bytes).filter(|value| value.is_string() || name == "salt"),
        _ => None,
    };
    text.ok_or_else(|| bad_response(format!("`{name}` is not UTF-8 text")))
}

/// Distinguishes errors that affect all clients from those of one key.
pub(super) fn provider_error(error: &ServerError) -> ProviderError {
    let reason = match error.code() {
        "LOADING" | "TRYAGAIN" | "CLUSTERDOWN" | "MASTERDOWN" | "READONLY" | "MISCONF" | "BUSY" | "UNKILLABLE"
        | "NOAUTH" | "WRONGPASS" | "DENIED" => Reason::BackendUnavailable,
        // Clients influence the key, but not the command.
        "NOPERM" if error.details().is_some_and(|details| details.contains("to run the")) => Reason::BackendUnavailable,
        _ => Reason::BackendBadResponse,
    };
    ProviderError::new(reason, message(error))
}

/// The message of an error, without the arguments of the command.
pub(super) fn message(error: &ServerError) -> String {
    if matches!(error.code(), "MOVED" | "ASK") {
        return "the server belongs to a cluster: set `redis_type` to `cluster`".to_owned();
    }
    let details = error.details().unwrap_or_default();
    let details = details.split(", with args").next().unwrap_or_default();
    format!("the server replied {}: {details}", error.code())
}

#[cfg(test)]
mod tests {
    use portcullis_hash::Algorithm;
    use portcullis_model::auth::{ProviderError, Reason};
    use redis::{Value as Reply, parse_redis_value};
    use serde_json::{Map, Value, json};

    use super::super::command::RedisCommand;

    impl RedisCommand {
        fn read_plain(&self, reply: Reply) -> Result<Option<Map<String, Value>>, ProviderError> {
            self.read(reply, &Algorithm::parse(&json!("plain")).unwrap())
        }
    }

    fn bulk(text: &str) -> Reply {
        Reply::BulkString(text.into())
    }

    #[test]
    fn missing_users_and_fields_are_read_as_such() {
        let some = RedisCommand::parse("HMGET k password_hash salt").unwrap();
        assert!(
            some.read_plain(Reply::Array(vec![Reply::Nil, Reply::Nil]))
                .unwrap()
                .is_none()
        );
        let found = some.read_plain(Reply::Array(vec![bulk("h"), Reply::Nil])).unwrap();
        assert_eq!(json!(found), json!({"password_hash": "h"}));
        let one = RedisCommand::parse("HGET k password").unwrap();
        assert!(one.read_plain(Reply::Nil).unwrap().is_none());
        assert_eq!(json!(one.read_plain(bulk("p")).unwrap()), json!({"password": "p"}));
        let all = RedisCommand::parse("HGETALL k").unwrap();
        assert!(all.read_plain(Reply::Array(Vec::new())).unwrap().is_none());
        let flat = vec![bulk("password"), bulk("p"), bulk("age"), bulk("7")];
        assert_eq!(
            json!(all.read_plain(Reply::Array(flat)).unwrap()),
            json!({"password": "p"})
        );
        let whole = RedisCommand::parse("GET k").unwrap();
        assert!(whole.read_plain(Reply::Nil).unwrap().is_none());
        let object = bulk(r#"{"password_hash": "h", "is_superuser": true}"#);
        assert_eq!(
            json!(whole.read_plain(object).unwrap()),
            json!({"password_hash": "h", "is_superuser": true})
        );
    }

    #[test]
    fn a_value_may_be_the_hash_alone_and_a_salt_may_be_binary() {
        let whole = RedisCommand::parse("GET k").unwrap();
        let sha256 = Algorithm::parse(&json!("sha256")).unwrap();
        for hash in [
            "PBKDF2$sha512$1000$c2FsdA==$aGFzaA==",
            "{SSHA}c2FsdA==",
            "$2b$10$x",
            "1234",
        ] {
            assert_eq!(
                json!(whole.read(bulk(hash), &sha256).unwrap()),
                json!({"password_hash": hash})
            );
        }
        assert!(whole.read_plain(bulk("{noop}p")).is_ok() && whole.read_plain(bulk("{tag}7")).is_err());
        let some = RedisCommand::parse("HMGET k password salt").unwrap();
        let found = some.read_plain(Reply::Array(vec![bulk("p"), Reply::BulkString(vec![255, 0])]));
        assert_eq!(json!(found.unwrap()), json!({"password": "p", "salt": [255, 0]}));
    }

    #[test]
    fn unexpected_replies_are_errors() {
        let some = RedisCommand::parse("HMGET k password_hash salt").unwrap();
        let whole = RedisCommand::parse("GET k").unwrap();
        let all = RedisCommand::parse("HGETALL k").unwrap();
        for reply in [Reply::Okay, Reply::Int(1), bulk("x"), Reply::Array(vec![bulk("h")])] {
            assert!(some.read_plain(reply.clone()).is_err(), "{reply:?}");
            assert!(all.read_plain(reply.clone()).is_err(), "{reply:?}");
            assert!(whole.read_plain(reply).is_err());
        }
        assert!(whole.read_plain(bulk(r#"{"password": "a", "password": "b"}"#)).is_err());
        let not_text = Reply::Array(vec![Reply::BulkString(vec![255]), Reply::Nil]);
        assert!(some.read_plain(not_text).is_err());
    }

    fn error_of(line: &str) -> ProviderError {
        let reply = parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap();
        RedisCommand::parse("GET k").unwrap().read_plain(reply).unwrap_err()
    }

    #[test]
    fn errors_of_the_server_and_errors_of_one_key_have_different_reasons() {
        for line in [
            "LOADING Redis is loading the dataset in memory",
            "MASTERDOWN Link with MASTER is down",
            "CLUSTERDOWN The cluster is down",
            "TRYAGAIN Multiple keys request during rehashing of slot",
            "NOPERM User u has no permissions to run the 'hget' command",
            "NOAUTH Authentication required.",
            "WRONGPASS invalid username-password pair or user is disabled.",
            "BUSY Redis is busy running a script.",
        ] {
            assert_eq!(error_of(line).reason, Reason::BackendUnavailable, "{line}");
        }
        for line in [
            "WRONGTYPE Operation against a key holding the wrong kind of value",
            "NOPERM No permissions to access a key",
            "ERR wrong number of arguments for 'hget' command",
            "MOVED 1234 10.0.0.2:7001",
        ] {
            assert_eq!(error_of(line).reason, Reason::BackendBadResponse, "{line}");
        }
    }

    #[test]
    fn errors_do_not_show_the_arguments_of_a_command() {
        let error = error_of("ERR unknown command 'HGET', with args beginning with: 'mqtt:ada' 'password' ");
        assert!(error.detail.contains("unknown command 'HGET'"));
        assert!(!error.detail.contains("ada"));
    }
}
