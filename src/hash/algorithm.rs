//! Algorithms for new passwords: EMQX's `password_hash_algorithm`.

use std::borrow::Cow;

use ::argon2::Block;
use portcullis_model::fields;
use portcullis_model::fields::Violation;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::argon2::{Argon2Function, Argon2Settings, Argon2id};
use super::bcrypt::Bcrypt;
use super::digest::{Digest, MAX_PLAIN, SaltPosition, SaltedDigest};
use super::encoding::{MAX_PASSWORD, MAX_SALT, from_hex, random_salt};
use super::error::HashError;
use super::formats::{is_hash, names_algorithm};
use super::pbkdf2::Pbkdf2;
use super::scram::Scram;
use super::stored::{HashFunction, StoredHash};
use super::{aspnet, bcrypt, pin};

/// An algorithm with its parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// `plain`, `md5`, `sha`, `sha256`, `sha512`.
    Digest(SaltedDigest),
    Bcrypt(Bcrypt),
    Pbkdf2(Pbkdf2),
    /// `argon2id`, which EMQX lacks.
    Argon2id(Argon2id),
    /// The keys of users of SCRAM authenticators. `password_hash_algorithm` cannot name this algorithm.
    Scram(Scram),
    /// Users of certificate authenticators have no password.
    Certificate,
}

/// Bytes of a new argon2id hash.
const ARGON2_BYTES: usize = 32;

impl Algorithm {
    /// argon2id with OWASP's parameters (19 MiB, 2 passes, 1 lane).
    pub const fn recommended() -> Self {
        Self::Argon2id(Argon2id::RECOMMENDED)
    }

    pub fn is_scram(&self) -> bool {
        matches!(self, Self::Scram(_))
    }

    /// Reads the JSON object, or the name alone.
    pub fn parse(json: &Value) -> Result<Self, Vec<Violation>> {
        let (name, mut parameters) = match json {
            Value::String(name) => (name.as_str(), Map::new()),
            Value::Object(object) => (
                object.get("name").and_then(Value::as_str).unwrap_or_default(),
                object.clone(),
            ),
            _ => {
                let why = "must be an object with a `name`, or the name alone";
                return Err(vec![Violation::new("", why)]);
            }
        };
        parameters.shift_remove("name");
        let parameters = Value::Object(parameters);
        match name {
            "argon2id" => fields::read(&parameters).map(|Argon2Settings { parameters, .. }| Self::Argon2id(parameters)),
            "bcrypt" => fields::read(&parameters).map(Self::Bcrypt),
            "pbkdf2" => fields::read(&parameters).map(Self::Pbkdf2),
            _ => {
                let digest = Digest::ALL.into_iter().find(|digest| digest.name() == name);
                let digest = digest.ok_or_else(|| {
                    let names = Digest::ALL.map(Digest::name).join(", ");
                    let why = format!("must be one of argon2id, bcrypt, pbkdf2, {names}");
                    vec![Violation::new("name", why)]
                })?;
                fields::read(&parameters).map(|settings| Self::Digest(SaltedDigest { digest, ..settings }))
            }
        }
    }

    /// The JSON object with all parameters.
    pub fn to_json(&self) -> Value {
        let (name, parameters) = match self {
            Self::Digest(digest) => (digest.digest.name(), json!(digest)),
            Self::Bcrypt(bcrypt) => ("bcrypt", json!(bcrypt)),
            Self::Pbkdf2(pbkdf2) => ("pbkdf2", json!(pbkdf2)),
            Self::Argon2id(argon2id) => ("argon2id", json!(argon2id)),
            Self::Scram(scram) => ("scram", json!(scram)),
            Self::Certificate => ("certificate", Value::Null),
        };
        let mut object = Map::from_iter([("name".to_owned(), name.into())]);
        if let Value::Object(parameters) = parameters {
            object.extend(parameters);
        }
        Value::Object(object)
    }

    /// Returns the string to store for a hash and salt from another program, such as EMQX's columns `password_hash` and `salt`.
    ///
    /// A hash that names its own algorithm (`$2b$…`, `{SSHA}…`) is accepted with any algorithm. It contains its salt; EMQX adds an
    /// extra one to bcrypt strings. With `plain`, a string is a password unless it is clearly a hash, even of an unknown scheme.
    /// RabbitMQ's hashes do not show what they are, so the algorithm must be theirs.
    pub fn import(&self, password_hash: &str, salt: impl AsRef<[u8]>) -> Result<String, Violation> {
        let salt = salt.as_ref();
        if *self == Self::Certificate {
            return pin::import(password_hash).map_err(invalid_hash);
        }
        if let Some(text) = self.import_self_describing(password_hash, salt)? {
            return Ok(text);
        }
        match self {
            Self::Digest(digest) => import_digest(*digest, password_hash, salt),
            Self::Pbkdf2(pbkdf2) => {
                let key = decode_hex(password_hash, pbkdf2.dk_length as usize)?;
                Ok(pbkdf2.encode(check_salt(salt)?, &key))
            }
            Self::Bcrypt(_) => Err(invalid_hash("must be a bcrypt string (`$2b$…`)")),
            Self::Argon2id(_) => Err(invalid_hash("must be an argon2 string (`$argon2id$…`)")),
            Self::Certificate => Err(invalid_hash(pin::NO_PASSWORD)),
            Self::Scram(_) => Err(invalid_hash("must be a SCRAM string (`SCRAM-SHA-256$…`)")),
        }
    }

    /// Imports a hash that names its own algorithm. Returns `None` if the text must be read with this algorithm instead.
    fn import_self_describing(&self, password_hash: &str, salt: &[u8]) -> Result<Option<String>, Violation> {
        let is_plain = matches!(self, Self::Digest(digest) if digest.digest == Digest::Plain);
        let has_scram_keys = password_hash.starts_with("SCRAM-SHA-");
        let may_be_password = is_plain && !has_scram_keys;

        // Other hashes do not contain the keys that SCRAM needs.
        if !has_scram_keys && (self.is_scram() || !names_algorithm(password_hash)) {
            return Ok(None);
        }
        // A random password can have this layout by chance.
        if may_be_password && aspnet::version_2(password_hash).is_some() {
            return Ok(None);
        }

        let allows_salt = password_hash.starts_with('$') && !is_plain;
        match StoredHash::parse_with_text(password_hash) {
            Ok((_, text)) if salt.is_empty() || allows_salt => Ok(Some(text.into_owned())),
            Ok(_) if may_be_password => Ok(None),
            Ok(_) => Err(Violation::new("salt", "must be empty: the hash contains its salt")),
            Err(_) if may_be_password && !is_hash(password_hash) => Ok(None),
            Err(HashError::Unusable(why)) => Err(invalid_hash(&format!("cannot be used: {why}"))),
            Err(error) => Err(invalid_hash(&error.to_string())),
        }
    }

    /// Warnings for settings that do not follow good practice.
    pub fn warnings(&self) -> Vec<String> {
        match self {
            Self::Digest(digest) => digest.warnings(),
            Self::Bcrypt(bcrypt) => bcrypt.warnings(),
            Self::Pbkdf2(pbkdf2) => pbkdf2.warnings(),
            Self::Argon2id(argon2id) => argon2id.warnings(),
            Self::Scram(_) | Self::Certificate => Vec::new(),
        }
    }

    /// The maximum length of a new password, in bytes.
    pub fn longest_password(&self) -> usize {
        match self {
            Self::Bcrypt(_) => bcrypt::MAX_PASSWORD,
            _ => MAX_PASSWORD,
        }
    }

    /// Hashes a password on this thread and returns the string to store.
    pub(super) fn hash(&self, password: &[u8], memory: &mut Vec<Block>) -> Result<String, HashError> {
        let limit = self.longest_password();
        if password.len() > limit {
            return Err(HashError::TooLong { limit });
        }
        match self {
            Self::Digest(digest) => {
                // Plain text gets no salt, as in EMQX.
                let has_salt = digest.digest != Digest::Plain && digest.salt_position != SaltPosition::Disable;
                let salt = if has_salt { random_text_salt()? } else { String::new() };
                let hash = digest.compute(password, salt.as_bytes());
                Ok(digest.encode(salt.as_bytes(), &hash))
            }
            Self::Pbkdf2(pbkdf2) => {
                let salt = random_text_salt()?;
                let key = pbkdf2.compute(password, salt.as_bytes());
                Ok(pbkdf2.encode(salt.as_bytes(), &key))
            }
            Self::Bcrypt(bcrypt) => {
                let salt = random_salt()?;
                Ok(bcrypt.encode(&salt, &bcrypt.compute(password, &salt)?))
            }
            Self::Argon2id(argon2id) => {
                let salt = random_salt()?;
                let hash = Argon2Function::from(*argon2id).compute(password, &salt, ARGON2_BYTES, memory)?;
                Ok(argon2id.encode(&salt, &hash))
            }
            Self::Scram(scram) => Ok(scram.hash(password)?.encode()),
            Self::Certificate => Err(HashError::unusable(pin::NO_PASSWORD)),
        }
    }

    /// A hash that takes as long to check as those of this algorithm. The result of the check means nothing.
    pub fn dummy(&self) -> StoredHash {
        self.function().dummy(1)
    }

    pub(super) fn function(&self) -> HashFunction {
        match self {
            Self::Digest(digest) => HashFunction::Digest(*digest),
            Self::Bcrypt(bcrypt) => HashFunction::Bcrypt(*bcrypt),
            Self::Pbkdf2(pbkdf2) => HashFunction::Pbkdf2(*pbkdf2),
            Self::Argon2id(argon2id) => HashFunction::Argon2((*argon2id).into()),
            Self::Scram(scram) => HashFunction::Scram(*scram),
            Self::Certificate => HashFunction::Digest(SaltedDigest::default()),
        }
    }
}

fn import_digest(function: SaltedDigest, password_hash: &str, salt: &[u8]) -> Result<String, Violation> {
    if salt.is_empty()
        && let Some(text) = function.convert_rabbitmq(password_hash)
    {
        return Ok(text);
    }
    let hash = match function.digest.len() {
        Some(length) => decode_hex(password_hash, length)?,
        None if password_hash.len() > MAX_PLAIN => {
            return Err(invalid_hash(&format!("must have at most {MAX_PLAIN} bytes")));
        }
        None => password_hash.into(),
    };
    if function.salt_position == SaltPosition::Disable {
        return Ok(function.encode(b"", &hash));
    }
    Ok(function.encode(check_salt(salt)?, &hash))
}

fn invalid_hash(why: &str) -> Violation {
    Violation::new("password_hash", why)
}

fn decode_hex(password_hash: &str, length: usize) -> Result<Vec<u8>, Violation> {
    let hash = from_hex(password_hash).filter(|hash| hash.len() == length);
    hash.ok_or_else(|| Violation::new("password_hash", format!("must be {} hexadecimal digits", 2 * length)))
}

fn check_salt(salt: &[u8]) -> Result<&[u8], Violation> {
    if salt.len() > MAX_SALT {
        return Err(Violation::new("salt", format!("must have at most {MAX_SALT} bytes")));
    }
    Ok(salt)
}

/// A salt of hexadecimal digits, which are hashed as text. EMQX has such salts for digests and PBKDF2.
fn random_text_salt() -> Result<String, HashError> {
    Ok(hex::encode(random_salt()?))
}

impl Default for Algorithm {
    fn default() -> Self {
        Self::recommended()
    }
}

impl Serialize for Algorithm {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_json().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Algorithm {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&Value::deserialize(deserializer)?).map_err(fields::as_error)
    }
}

impl JsonSchema for Algorithm {
    fn schema_name() -> Cow<'static, str> {
        "Algorithm".into()
    }

    /// One alternative for each `name`.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let argon2id = "Recommended. Resists guessing on GPUs.";
        let bcrypt = "Takes passwords of at most 72 bytes.";
        let pbkdf2 = "600,000 iterations of sha256 are recommended.";
        let mut alternatives = vec![
            alternative("argon2id", argon2id, fields::schema::<Argon2Settings>()),
            alternative("bcrypt", bcrypt, fields::schema::<Bcrypt>()),
            alternative("pbkdf2", pbkdf2, fields::schema::<Pbkdf2>()),
        ];
        alternatives.extend(Digest::ALL.map(|digest| {
            let help = match digest {
                Digest::Plain => "Not hashed. Only for existing users.",
                _ => "Fast to guess. Only for existing users.",
            };
            alternative(digest.name(), help, fields::schema::<SaltedDigest>())
        }));
        let labels = json!({
            "argon2id": "Argon2id", "bcrypt": "bcrypt", "pbkdf2": "PBKDF2", "plain": "Plain text", "md5": "MD5", "sha": "SHA-1",
            "sha256": "SHA-256", "sha512": "SHA-512",
        });
        json_schema!({"oneOf": alternatives, "x-labels": labels})
    }
}

/// The schema of one algorithm: its `name`, followed by its parameters.
fn alternative(name: &str, help: &str, schema: &Value) -> Value {
    let mut schema = schema.clone();
    if let Some(Value::Object(properties)) = schema.get_mut("properties") {
        properties.shift_insert(0, "name".to_owned(), json!({"const": name}));
    }
    if let Some(members) = schema.as_object_mut() {
        members.insert("title".to_owned(), name.into());
        members.insert("description".to_owned(), help.into());
    }
    schema
}

#[cfg(test)]
mod tests;
