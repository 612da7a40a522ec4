//! The configured Redis command.

use portcullis_model::auth::Credentials;
use redis::Cmd;

use crate::lookups::account::FIELDS;
use crate::lookups::template::{Placeholder, Template, distinct};

/// Supported commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RedisVerb {
    /// Reads one field of a hash.
    HGet,
    /// Reads several fields.
    HMGet,
    /// Reads all fields.
    HGetAll,
    /// Reads a JSON object, or a password hash.
    #[default]
    Get,
}

impl RedisVerb {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::HGet => "HGET",
            Self::HMGet => "HMGET",
            Self::HGetAll => "HGETALL",
            Self::Get => "GET",
        }
    }
}

/// A command with a key template. Arguments are sent with their length, so a client value cannot add arguments.
#[derive(Clone, Debug, Default)]
pub(super) struct RedisCommand {
    pub(super) verb: RedisVerb,
    key: Template,
    pub(super) fields: Vec<&'static str>,
}

impl RedisCommand {
    /// Reads the setting `cmd`. The error continues the sentence "`cmd` …".
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let arguments = split(text)?;
        let Some((name, arguments)) = arguments.split_first() else {
            return Err("is empty".to_owned());
        };
        let verbs = [RedisVerb::HGet, RedisVerb::HMGet, RedisVerb::HGetAll, RedisVerb::Get];
        let verb = verbs
            .into_iter()
            .find(|verb| name.eq_ignore_ascii_case(verb.name().as_bytes()));
        let Some(verb) = verb else {
            let name = String::from_utf8_lossy(name);
            return Err(format!(
                "must begin with HGET, HMGET, HGETALL or GET, not with `{name}`"
            ));
        };

        let Some((key, fields)) = arguments.split_first() else {
            return Err(format!("has no key after {}", verb.name()));
        };
        let key = std::str::from_utf8(key).map_err(|_| "has a key that is not UTF-8")?;
        let key = Template::parse_strictly(key)?;
        let known = |field: &Vec<u8>| {
            user_field(field).ok_or_else(|| {
                let field = String::from_utf8_lossy(field);
                format!("has an unknown field `{field}`; known are {}", FIELDS.join(", "))
            })
        };
        let fields = fields.iter().map(known).collect::<Result<Vec<_>, _>>()?;

        let is_password = |field: &&str| matches!(*field, "password_hash" | "password");
        match verb {
            RedisVerb::HGetAll | RedisVerb::Get if !fields.is_empty() => {
                Err(format!("has fields, but {} takes only a key", verb.name()))
            }
            RedisVerb::HGet if fields.len() > 1 => Err("has more than one field: use HMGET".to_owned()),
            RedisVerb::HGet | RedisVerb::HMGet if !fields.iter().any(is_password) => {
                Err("must ask for `password_hash` or `password`".to_owned())
            }
            _ => Ok(Self { verb, key, fields }),
        }
    }

    /// The placeholders of the key.
    pub(super) fn inputs(&self) -> Vec<Placeholder> {
        distinct(self.key.placeholders())
    }

    /// The key of a client.
    pub(super) fn key(&self, credentials: &Credentials) -> Vec<u8> {
        self.key.render(credentials)
    }

    /// The command for a key.
    pub(super) fn with_key(&self, key: &[u8]) -> Cmd {
        redis::cmd(self.verb.name()).arg(key).arg(&self.fields).take()
    }
}

/// Finds the name of a user's field.
pub(super) fn user_field(name: &[u8]) -> Option<&'static str> {
    FIELDS.into_iter().find(|field| field.as_bytes() == name)
}

/// Splits a command into arguments like redis-cli, with quotes.
fn split(text: &str) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut arguments = Vec::new();
    let mut rest = text.as_bytes().trim_ascii_start();
    while !rest.is_empty() {
        let mut argument = Vec::new();
        while let [byte, after @ ..] = rest
            && !byte.is_ascii_whitespace()
        {
            rest = after;
            if !matches!(byte, b'"' | b'\'') {
                argument.push(*byte);
                continue;
            }
            rest = read_quoted(rest, *byte, &mut argument)?;
            if !rest.first().is_none_or(u8::is_ascii_whitespace) {
                return Err("has something right after a closing quote");
            }
        }
        arguments.push(argument);
        rest = rest.trim_ascii_start();
    }
    Ok(arguments)
}

/// Adds the text before the closing quote to the argument. Returns the rest.
fn read_quoted<'a>(text: &'a [u8], quote: u8, argument: &mut Vec<u8>) -> Result<&'a [u8], &'static str> {
    const BELL: u8 = 7;
    const BACKSPACE: u8 = 8;
    let mut rest = text;
    loop {
        let (byte, after) = match rest {
            [] => return Err("has a quote that is not closed"),
            [byte, after @ ..] if *byte == quote => return Ok(after),
            [b'\\', b'\'', after @ ..] if quote == b'\'' => (b'\'', after),
            [b'\\', b'x', high, low, after @ ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                argument.extend(hex::decode([*high, *low]).unwrap_or_default());
                rest = after;
                continue;
            }
            [b'\\', escaped, after @ ..] if quote == b'"' => {
                let byte = match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => BACKSPACE,
                    b'a' => BELL,
                    other => *other,
                };
                (byte, after)
            }
            [byte, after @ ..] => (*byte, after),
        };
        argument.push(byte);
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::Credentials;
    use proptest::prelude::{any, proptest};

    use super::{RedisCommand, split};

    fn error_of(text: &str) -> String {
        RedisCommand::parse(text).unwrap_err()
    }

    #[test]
    fn only_commands_that_read_a_user_are_accepted() {
        for text in [
            "HMGET mqtt_user:${username} password_hash salt is_superuser",
            "hget k password",
            "hgetall \"mqtt user:${username}\"",
            "GET u:${clientid}",
        ] {
            assert!(RedisCommand::parse(text).is_ok(), "{text}");
        }
        for verb in ["SET", "EVAL", "KEYS", "HGETX", "FLUSHALL", "${username}"] {
            let why = error_of(&format!("{verb} k password"));
            assert!(why.contains("HGET, HMGET, HGETALL or GET"), "{why}");
        }
        assert!(error_of("").contains("empty"));
        assert!(error_of("HMGET").contains("no key"));
        assert!(error_of("HMGET k").contains("`password_hash` or `password`"));
        assert!(error_of("HMGET k salt").contains("`password_hash` or `password`"));
        assert!(error_of("HMGET k password ${username}").contains("field `${username}`"));
        assert!(error_of("HMGET k password_hash name").contains("field `name`"));
        assert!(error_of("HGET k password salt").contains("HMGET"));
        assert!(error_of("HGETALL k password").contains("only a key"));
        assert!(error_of("HMGET ${user} password").contains("`${user}`"));
        assert!(error_of("HMGET 'k password").contains("quote"));
    }

    #[test]
    fn a_hostile_name_stays_within_its_argument() {
        let command = RedisCommand::parse("HMGET mqtt:${username} password_hash").unwrap();
        let credentials = Credentials {
            username: "x\r\n*1\r\n$8\r\nFLUSHALL\r\n 'a' \"b\" ".to_owned(),
            ..Credentials::default()
        };
        let packed = command.with_key(&command.key(&credentials)).get_packed_command();
        let key = format!("mqtt:{}", credentials.username);
        let expected = format!(
            "*3\r\n$5\r\nHMGET\r\n${}\r\n{key}\r\n$13\r\npassword_hash\r\n",
            key.len()
        );
        assert_eq!(packed, expected.as_bytes());
    }

    #[test]
    fn a_command_is_split_as_redis_cli_splits_it() {
        let texts = |text: &str| -> Vec<String> {
            let arguments = split(text).unwrap().into_iter();
            arguments.map(|argument| String::from_utf8(argument).unwrap()).collect()
        };
        assert_eq!(
            texts("  HMGET  mqtt:${username}\tsalt "),
            ["HMGET", "mqtt:${username}", "salt"]
        );
        assert_eq!(texts(r#"GET "a b" '' "" x"#), ["GET", "a b", "", "", "x"]);
        assert_eq!(texts(r#""\x41\n\t\"\\\q" 'a\'b\n'"#), ["A\n\t\"\\q", r"a'b\n"]);
        assert_eq!(texts(r#""\xg1""#), ["xg1"]);
        assert_eq!(texts(r#"a"b c""#), ["ab c"]);
        assert!(texts("").is_empty());
        assert_eq!(split(r#""\xff""#).unwrap(), [[255]]);
        for text in ["'", "\"a", "'a'b", "\"a\"\"b\"", "'a\\'"] {
            assert!(split(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_split_or_refused(text in any::<String>()) {
            let _ = split(&text);
        }
    }
}
