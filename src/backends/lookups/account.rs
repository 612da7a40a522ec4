//! User accounts of other systems: objects with EMQX's field names.

use std::collections::BTreeMap;

use portcullis_hash::{Algorithm, StoredHash, names_algorithm};
use portcullis_model::auth::{ClientIdentity, GROUPS_ATTRIBUTE, ProviderError, Reason, Rejection, Secret, Timestamp};
use serde_json::{Map, Value};

use super::acl;
use super::groups::NamedGroups;
use super::json::to_text;

/// The fields of an account. Backends leave out all others, whatever their type.
pub(crate) const FIELDS: [&str; 9] = [
    "password_hash",
    "password",
    "salt",
    "is_superuser",
    "clientid_override",
    "client_attrs",
    "expire_at",
    "acl",
    GROUPS_ATTRIBUTE,
];
/// Longest binary value, in bytes.
const MAX_BINARY: usize = 4096;
/// Longest name of a client attribute, in bytes.
const MAX_ATTRIBUTE_NAME: usize = 64;
/// Fields that may hold the password hash, in the order in which they are looked for.
pub(crate) const PASSWORD_FIELDS: [&str; 2] = ["password_hash", "password"];
/// The year 5138. Larger expiry times are milliseconds by mistake.
const MAX_EXPIRY_SECONDS: u64 = 100_000_000_000;
/// The end of the year 9999 in any zone, which databases use for "never". As milliseconds, it would be 1978.
const LAST_DATE_SECONDS: u64 = 253_402_400_000;

/// A user account of another system.
pub(crate) struct Account {
    /// Each of these passwords is accepted. Without any, the user cannot log in.
    pub(crate) passwords: Vec<StoredPassword>,
    /// Why the client cannot log in even with the right password.
    pub(crate) refusal: Option<Rejection>,
    pub(crate) identity: ClientIdentity,
}

/// A stored password hash.
pub(crate) struct StoredPassword {
    pub(crate) stored: StoredHash,
    encoded: Secret,
    /// Whether the algorithm comes from the settings, because the hash does not name one.
    is_assumed: bool,
}

impl StoredPassword {
    /// Reads a hash that names its algorithm. Any other text could be the password itself.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, ProviderError> {
        let unusable = |why: String| bad_response(format!("the stored password cannot be used: {why}"));
        let text = std::str::from_utf8(text).map_err(|_| unusable("it is not text".to_owned()))?;
        if !names_algorithm(text) {
            return Err(unusable("it does not name its algorithm, as `{SSHA}…` does".to_owned()));
        }
        Ok(Self {
            stored: StoredHash::parse(text)
                .map_err(|error| bad_response(format!("{error}; with the method `bind`, the server checks it")))?,
            encoded: Secret::new(text),
            is_assumed: false,
        })
    }

    /// Reads the hash and the salt of an account. `algorithm` is used if the hash does not name its own.
    fn import(hash: &str, fields: &Map<String, Value>, algorithm: &Algorithm) -> Result<Self, ProviderError> {
        let salt = match field(fields, "salt") {
            None | Some(Value::Null) => Vec::new(),
            Some(salt) => salt_bytes(salt).ok_or_else(|| bad_response("`salt` is neither text nor binary"))?,
        };
        let encoded = algorithm
            .import(hash, &salt)
            .map_err(|violation| bad_response(format!("the stored `{}` {}", violation.field, violation.why)))?;
        Ok(Self {
            stored: StoredHash::parse(&encoded).map_err(|error| bad_response(error.to_string()))?,
            encoded: Secret::new(encoded),
            is_assumed: !names_algorithm(hash),
        })
    }

    /// How the password is checked, for an explanation. `algorithm` is that of the settings.
    pub(crate) fn explanation(&self, algorithm: &Algorithm) -> String {
        if !self.is_assumed {
            return format!("the stored hash is {}", self.stored.description(self.encoded()));
        }
        let salt = if self.stored.lacks_salt() {
            "; the user has no salt"
        } else {
            ""
        };
        format!("{}{salt}", assumption(algorithm))
    }

    /// The hash as text. Must not be logged.
    pub(crate) fn encoded(&self) -> &str {
        std::str::from_utf8(self.encoded.expose()).unwrap_or_default()
    }
}

/// What the settings say about hashes that do not name their algorithm.
pub(crate) fn assumption(algorithm: &Algorithm) -> String {
    format!("assumed {}, as the settings say", algorithm.description())
}

/// Whether the password of an account is a hash that does not name its algorithm.
pub(crate) fn has_bare_hash(fields: &Map<String, Value>) -> bool {
    hash_text(fields).is_some_and(|hash| !hash.is_empty() && !names_algorithm(&hash))
}

/// A login asks for a dozen fields, and most accounts have three. So a search takes less time than the hash of each name.
fn field<'a>(fields: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    fields
        .iter()
        .find_map(|(other, value)| (other == name).then_some(value))
}

pub(crate) fn hash_text(fields: &Map<String, Value>) -> Option<String> {
    text_or_number(PASSWORD_FIELDS.iter().find_map(|name| field(fields, name))?)
}

impl Account {
    /// An account that no password fits.
    pub(crate) fn with_refused_hash(why: &'static str) -> Self {
        Self {
            passwords: Vec::new(),
            refusal: Some(Rejection::new(Reason::BadUsernameOrPassword, why)),
            identity: ClientIdentity::default(),
        }
    }

    /// Reads an account. `algorithm` is used if the hash does not name its own.
    pub(crate) fn read(fields: &Map<String, Value>, algorithm: &Algorithm) -> Result<Self, ProviderError> {
        let mut given = PASSWORD_FIELDS
            .iter()
            .filter_map(|name| Some((*name, field(fields, name)?)));
        let Some((name, password)) = given.next() else {
            return Err(bad_response("the account has neither `password_hash` nor `password`"));
        };
        let passwords = match text_or_number(password) {
            Some(hash) if hash.is_empty() => Vec::new(),
            Some(hash) => vec![StoredPassword::import(&hash, fields, algorithm)?],
            None if password.is_null() => Vec::new(),
            None => return Err(bad_response(format!("`{name}` is not text"))),
        };
        // A time that cannot be converted is passed on as it is, so that the error says what is wrong with it.
        let seconds = field(fields, "expire_at").and_then(whole_seconds).map(Value::from);
        Ok(Self {
            passwords,
            refusal: None,
            identity: identity_until(fields, seconds.as_ref().or(field(fields, "expire_at")))?,
        })
    }
}

/// Reads what a client gets with its login.
pub(crate) fn identity(fields: &Map<String, Value>) -> Result<ClientIdentity, ProviderError> {
    identity_until(fields, field(fields, "expire_at"))
}

fn identity_until(fields: &Map<String, Value>, expire_at: Option<&Value>) -> Result<ClientIdentity, ProviderError> {
    let acl = match field(fields, "acl").map(parse_text).transpose()? {
        None | Some(Value::Null) => Vec::new(),
        Some(rules) => acl::rules(&rules).map_err(|why| bad_response(format!("`acl` {why}")))?,
    };
    let attributes = match field(fields, "client_attrs").map(parse_text).transpose()? {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(attributes)) => attributes,
        Some(_) => return Err(bad_response("`client_attrs` is not an object")),
    };
    let client_id_override = match field(fields, "clientid_override") {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(_) => return Err(bad_response("`clientid_override` is not text")),
    };
    let mut identity = ClientIdentity {
        is_superuser: field(fields, "is_superuser").is_some_and(is_true),
        client_attrs: client_attrs(&attributes),
        denying_groups: denying_groups(&attributes),
        expire_at: expiry(expire_at.unwrap_or(&Value::Null))?,
        client_id_override,
        acl,
        ..ClientIdentity::default()
    };
    // The application that owns a record can use this name for something else, such as a list of objects.
    if let Some(groups) = field(fields, GROUPS_ATTRIBUTE).and_then(NamedGroups::read_field) {
        groups.add_to(&mut identity);
    }
    Ok(identity)
}

/// SQL tables and Redis store objects and lists as JSON text.
fn parse_text(value: &Value) -> Result<Value, ProviderError> {
    match value {
        Value::String(text) if text.trim().is_empty() => Ok(Value::Null),
        Value::String(text) => {
            serde_json::from_str(text).map_err(|_| bad_response("`acl` or `client_attrs` is not JSON"))
        }
        other => Ok(other.clone()),
    }
}

/// Reads whole seconds since 1970, as a number or text.
fn expiry(value: &Value) -> Result<Option<Timestamp>, ProviderError> {
    let seconds = match value {
        Value::Null => return Ok(None),
        Value::String(text) if text.is_empty() => return Ok(None),
        Value::String(text) => text.parse().ok(),
        other => other.as_u64(),
    };
    match seconds {
        Some(seconds) if seconds < MAX_EXPIRY_SECONDS => Ok(Some(Timestamp(seconds * 1000))),
        Some(_) => Err(bad_response("`expire_at` must be in seconds, not milliseconds")),
        None => Err(bad_response("`expire_at` is not a whole number of seconds since 1970")),
    }
}

/// Reads the times that databases have: seconds with or without a fraction, and texts such as `2030-01-01T00:00:00Z`.
fn whole_seconds(value: &Value) -> Option<u64> {
    let text = to_text(value);
    let seconds = match text.parse::<jiff::Timestamp>() {
        Ok(time) => time.as_second().try_into().unwrap_or(0),
        Err(_) => match text.split_once('.') {
            Some((whole, fraction)) if fraction.bytes().all(|digit| digit.is_ascii_digit()) => whole.parse().ok()?,
            _ => text.parse().ok()?,
        },
    };
    if seconds > LAST_DATE_SECONDS {
        return None;
    }
    Some(seconds.min(MAX_EXPIRY_SECONDS - 1))
}

/// The value of a time that a database stores as a date. Times before 1970 and after 9999 keep their meaning.
pub(crate) fn unix_time(seconds: i64) -> Value {
    Value::from(u64::try_from(seconds).unwrap_or(0).min(LAST_DATE_SECONDS))
}

/// The value of a binary field: text if it is UTF-8, or else a list of bytes, which only a salt may be.
pub(crate) fn binary(bytes: &[u8]) -> Option<Value> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Some(Value::from(text)),
        Err(_) if bytes.len() <= MAX_BINARY => Some(Value::from(bytes)),
        Err(_) => None,
    }
}

fn salt_bytes(salt: &Value) -> Option<Vec<u8>> {
    match salt {
        Value::Array(bytes) => bytes.iter().map(|byte| u8::try_from(byte.as_u64()?).ok()).collect(),
        other => text_or_number(other).map(String::into_bytes),
    }
}

/// Reads a flag as EMQX does: `true` and numbers from 1 are true, also as text.
pub(crate) fn is_true(value: &Value) -> bool {
    match value {
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64().is_some_and(|number| number >= 1.0),
        Value::String(text) => text == "true" || text.parse::<u64>().is_ok_and(|number| number >= 1),
        _ => false,
    }
}

/// Reads client attributes. Those with other names or values are left out, as in EMQX.
pub(crate) fn client_attrs(fields: &Map<String, Value>) -> BTreeMap<String, String> {
    let mut attributes = BTreeMap::new();
    for (name, value) in fields {
        if is_attribute_name(name)
            && let Some(text) = attribute_value(name, value)
        {
            attributes.insert(name.clone(), text);
        }
    }
    attributes
}

/// The doubtful names in the attribute `groups`.
pub(crate) fn denying_groups(attributes: &Map<String, Value>) -> Vec<String> {
    let named = attributes.get(GROUPS_ATTRIBUTE).and_then(NamedGroups::read);
    named.map(NamedGroups::only_denying).unwrap_or_default()
}

pub(crate) fn is_attribute_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    (1..=MAX_ATTRIBUTE_NAME).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn attribute_value(name: &str, value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Array(groups) if name == GROUPS_ATTRIBUTE => {
            let mut groups: Vec<_> = groups.iter().filter_map(Value::as_str).collect();
            // A name with a comma would count as two other groups.
            groups.retain(|group| !group.contains(','));
            Some(groups.join(","))
        }
        _ => None,
    }
}

/// Columns with digits only are often numbers.
fn text_or_number(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

pub(crate) fn bad_response(why: impl Into<String>) -> ProviderError {
    ProviderError::new(Reason::BackendBadResponse, why)
}

#[cfg(test)]
mod tests {
    use portcullis_hash::Algorithm;
    use portcullis_model::auth::{ProviderError, Reason, Timestamp};
    use serde_json::{Value, json};

    use super::{Account, is_true};

    fn read(fields: &Value) -> Result<Account, ProviderError> {
        Account::read(fields.as_object().unwrap(), &Algorithm::parse(&json!("plain")).unwrap())
    }

    #[test]
    fn all_fields_of_an_account_are_read() {
        let account = read(&json!({
            "password_hash": "pw",
            "salt": null,
            "is_superuser": 1,
            "client_attrs": {"tns": "acme", "n": 7, "bad name": "x", "list": []},
            "expire_at": 1_900_000_000,
            "clientid_override": "c1",
            "acl": {"pub": ["a"]},
        }))
        .unwrap();
        assert_eq!(account.passwords.len(), 1);
        let identity = account.identity;
        assert!(identity.is_superuser);
        assert_eq!(identity.expire_at, Some(Timestamp(1_900_000_000_000)));
        let attrs: Vec<_> = identity
            .client_attrs
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .collect();
        assert_eq!(attrs, [("n", "7"), ("tns", "acme")]);
        assert_eq!((identity.client_id_override.as_str(), identity.acl.len()), ("c1", 4));
    }

    #[test]
    fn an_explanation_names_hash_and_salt_position_and_no_value() {
        let digest = "5e".repeat(32);
        let suffix = json!({"name": "sha256", "salt_position": "suffix"});
        let pbkdf2 = json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 7});
        let bcrypt = "$2b$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i";
        let assumed = "assumed sha256 with the salt after the password (suffix), as the settings say";
        for (algorithm, hash, salt, expected) in [
            (&suffix, &*digest, "pepper", assumed),
            (&suffix, &*digest, "", &*format!("{assumed}; the user has no salt")),
            (
                &pbkdf2,
                &*digest,
                "pepper",
                "assumed pbkdf2 with 7 iterations of sha256, as the settings say",
            ),
            (&suffix, bcrypt, "", "the stored hash is bcrypt"),
        ] {
            let algorithm = Algorithm::parse(algorithm).unwrap();
            let fields = json!({"password_hash": hash, "salt": salt});
            let account = Account::read(fields.as_object().unwrap(), &algorithm).unwrap();
            assert_eq!(account.passwords[0].explanation(&algorithm), expected);
        }
    }

    #[test]
    fn objects_and_numbers_may_be_text() {
        let account = read(&json!({
            "password": 12345,
            "is_superuser": "1",
            "client_attrs": r#"{"tns": "acme"}"#,
            "expire_at": "1900000000",
            "acl": "",
        }))
        .unwrap();
        assert_eq!(account.passwords.len(), 1);
        assert!(account.identity.is_superuser && account.identity.expire_at.is_some());
        assert_eq!(account.identity.client_attrs["tns"], "acme");
    }

    #[test]
    fn times_may_have_a_fraction_an_offset_or_the_year_9999() {
        for (time, seconds) in [
            (json!(1_900_000_000.75), 1_900_000_000),
            (json!("1900000000.123456"), 1_900_000_000),
            (json!("2100-01-01T08:00:00+08:00"), 4_102_444_800),
            (json!("1960-01-01T00:00:00Z"), 0),
            (json!(253_402_300_799_u64), 99_999_999_999),
        ] {
            let account = read(&json!({"password": "x", "expire_at": time})).unwrap();
            assert_eq!(account.identity.expire_at, Some(Timestamp(seconds * 1000)), "{time}");
        }
    }

    #[test]
    fn an_account_without_a_password_has_no_hashes() {
        for password in [json!(null), json!("")] {
            assert!(read(&json!({"password_hash": password})).unwrap().passwords.is_empty());
        }
    }

    #[test]
    fn a_field_with_a_wrong_type_is_an_error() {
        for fields in [
            json!({}),
            json!({"salt": "x"}),
            json!({"password_hash": true}),
            json!({"password_hash": ["x"]}),
            json!({"password_hash": "x", "salt": {}}),
            json!({"password_hash": "x", "salt": [256]}),
            json!({"password_hash": "x", "expire_at": "2030-01-01 00:00:00"}),
            json!({"password_hash": "x", "expire_at": -1}),
            json!({"password_hash": "x", "expire_at": "soon"}),
            json!({"password_hash": "x", "expire_at": 1_900_000_000_000_u64}),
            json!({"password_hash": "x", "acl": [{"permission": "allow"}]}),
            json!({"password_hash": "x", "acl": "{"}),
            json!({"password_hash": "x", "client_attrs": []}),
            json!({"password_hash": "x", "clientid_override": 5}),
            json!({"password_hash": "x", "salt": "", "acl": 5}),
        ] {
            let error = read(&fields).err().unwrap();
            assert_eq!(error.reason, Reason::BackendBadResponse, "{fields}");
        }
    }

    #[test]
    fn flags_are_read_as_in_emqx() {
        for value in [json!(true), json!(1), json!(2), json!("true"), json!("1"), json!("7")] {
            assert!(is_true(&value), "{value}");
        }
        for value in [
            json!(false),
            json!(0),
            json!(-1),
            json!("TRUE"),
            json!("yes"),
            json!("0"),
            json!(""),
            json!(null),
            json!([1]),
        ] {
            assert!(!is_true(&value), "{value}");
        }
    }
}
