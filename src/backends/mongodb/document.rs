//! Reads users from documents.

use mongodb::bson::{Bson, Document};
use portcullis_model::auth::{GROUPS_ATTRIBUTE, ProviderError};
use portcullis_model::fields::{KEEPS_SECRETS, Violation, marked, section};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::lookups::account::{bad_response, binary, unix_time};
use crate::lookups::json;

/// How deep values may be nested.
pub(super) const MAX_DEPTH: usize = 16;
/// Times from this number on count milliseconds. It means a year after 9999 as seconds, and 1979 as milliseconds.
const MIN_MILLISECONDS: f64 = 3e11;
const ALL: &[&str] = &[
    "password_hash_field",
    "salt_field",
    "is_superuser_field",
    "clientid_override_field",
    "client_attrs_field",
    "expire_at_field",
    "acl_field",
];

/// Names of the fields of a document. An empty name means that the documents have no such field.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, ALL), transform = section("Field names", ALL))]
pub(super) struct DocumentFields {
    /// # Hash field
    /// Has the password hash.
    password_hash_field: String,
    /// # Salt field
    /// Has the salt. Empty if there is none.
    salt_field: String,
    /// # Superuser field
    /// Marks superusers. Empty if there are none.
    is_superuser_field: String,
    /// # Client ID field
    /// Replaces the client's own ID.
    clientid_override_field: String,
    /// # Attributes field
    /// Has the client's attributes, as an object.
    client_attrs_field: String,
    /// # Expiry field
    /// A date, or seconds or milliseconds since 1970.
    expire_at_field: String,
    /// # ACL field
    /// Has the client's permission rules.
    acl_field: String,
}

impl Default for DocumentFields {
    fn default() -> Self {
        Self {
            password_hash_field: "password_hash".to_owned(),
            salt_field: "salt".to_owned(),
            is_superuser_field: "is_superuser".to_owned(),
            clientid_override_field: "clientid_override".to_owned(),
            client_attrs_field: "client_attrs".to_owned(),
            expire_at_field: "expire_at".to_owned(),
            acl_field: "acl".to_owned(),
        }
    }
}

impl DocumentFields {
    /// Fields of a user (see [`crate::lookups::account`]), and their paths in documents.
    fn paths(&self) -> [(&'static str, &str); 8] {
        [
            ("password_hash", &self.password_hash_field),
            ("salt", &self.salt_field),
            ("is_superuser", &self.is_superuser_field),
            ("clientid_override", &self.clientid_override_field),
            ("client_attrs", &self.client_attrs_field),
            ("expire_at", &self.expire_at_field),
            ("acl", &self.acl_field),
            (GROUPS_ATTRIBUTE, GROUPS_ATTRIBUTE),
        ]
    }

    pub(super) fn check(&self, violations: &mut Vec<Violation>) {
        for (field, path) in self.paths() {
            let why = if path.is_empty() && field == "password_hash" {
                "must not be empty"
            } else if !path.is_empty() && !is_valid_path(path) {
                "must be the name of a field: `name` or `outer.inner`"
            } else {
                continue;
            };
            violations.push(Violation::new(format!("{field}_field"), why));
        }
    }

    /// Selects the fields of a user, and the fields in `names`, which have its stored names.
    pub(super) fn projection<'p>(&'p self, names: impl Iterator<Item = &'p str>) -> Document {
        let paths = self.paths().into_iter().map(|(_, path)| path).chain(names);
        let paths: Vec<_> = paths.filter(|path| !path.is_empty()).collect();
        // The server refuses `a.b` beside `a`.
        let is_inside = |path: &str, outer: &str| path.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'));
        let outermost = paths
            .iter()
            .filter(|path| !paths.iter().any(|outer| is_inside(path, outer)));
        let mut projection: Document = outermost.map(|path| ((*path).to_owned(), Bson::Int32(1))).collect();
        if !projection.keys().any(|path| path == "_id" || is_inside(path, "_id")) {
            projection.insert("_id", 0);
        }
        projection
    }

    /// Reads a user. The hash is required.
    pub(super) fn read(&self, document: &Document) -> Result<Map<String, Value>, ProviderError> {
        let mut user = Map::new();
        for (field, path) in self.paths() {
            let Some(value) = find(document, path) else {
                if field == "password_hash" {
                    return Err(bad_response(format!("the document has no `{path}`")));
                }
                continue;
            };
            let Some(mut value) = to_json(value, MAX_DEPTH) else {
                if field == GROUPS_ATTRIBUTE {
                    continue;
                }
                return Err(bad_response(format!("the document's `{path}` cannot be read")));
            };

            let has_default_name = path == field;
            if has_default_name && belongs_to_application(field, &value) {
                continue;
            }
            if field == "expire_at" {
                value = in_seconds(value);
            }
            user.insert(field.to_owned(), value);
        }
        Ok(user)
    }
}

fn is_valid_path(path: &str) -> bool {
    !path.contains(['$', '\0']) && !path.split('.').any(str::is_empty)
}

/// The application that owns the collection can use the name of one of our fields for something else.
fn belongs_to_application(field: &str, value: &Value) -> bool {
    match field {
        "acl" => is_foreign_acl(value),
        "expire_at" => *value == 0,
        _ => false,
    }
}

/// Whether a value has content, and nothing in it resembles a rule. Rules with mistakes stay errors.
fn is_foreign_acl(value: &Value) -> bool {
    let has_content = match value {
        Value::String(_) => true,
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        _ => false,
    };
    has_content && !resembles_rules(value)
}

fn resembles_rules(value: &Value) -> bool {
    let has_word = |text: &str, words: &[&str]| words.iter().any(|word| text.trim().to_lowercase().starts_with(word));
    match value {
        Value::String(text) => has_word(text, &["allow", "deny", "[", "{"]) || text.contains('#'),
        Value::Array(items) => items.iter().any(resembles_rules),
        Value::Object(members) => members.iter().any(|(name, value)| {
            let is_known = ["pub", "sub", "all", "publish", "subscribe", "topic", "topics"].contains(&name.as_str());
            is_known || resembles_rules(value)
        }),
        _ => false,
    }
}

/// JavaScript programs store times as milliseconds.
fn in_seconds(time: Value) -> Value {
    match time.as_f64() {
        Some(millis) if millis >= MIN_MILLISECONDS => unix_time((millis / 1000.0) as i64),
        _ => time,
    }
}

/// The texts in a field, which may be a list or be inside of one.
pub(super) fn texts<'d>(document: &'d Document, path: &str) -> Vec<&'d str> {
    let (outer, inner) = path.split_once('.').unwrap_or((path, ""));
    let values = match document.get(outer) {
        Some(Bson::Array(items)) => items.as_slice(),
        Some(value) => std::slice::from_ref(value),
        None => &[],
    };
    let texts = values.iter().flat_map(|value| match value {
        Bson::String(text) if inner.is_empty() => vec![text.as_str()],
        Bson::Document(document) if !inner.is_empty() => texts(document, inner),
        _ => Vec::new(),
    });
    texts.collect()
}

/// Finds a value by path, or by a name that contains dots.
fn find<'d>(document: &'d Document, path: &str) -> Option<&'d Bson> {
    if let Some(value) = document.get(path) {
        return Some(value);
    }
    let (outer, inner) = path.split_once('.')?;
    find(document.get_document(outer).ok()?, inner)
}

/// Dates become seconds since 1970; object ids and decimals become text. `None` for other types, and for values that are nested too deep.
pub(super) fn to_json(value: &Bson, levels: usize) -> Option<Value> {
    let levels = levels.checked_sub(1)?;
    Some(match value {
        Bson::Null | Bson::Undefined => Value::Null,
        Bson::Boolean(flag) => Value::Bool(*flag),
        Bson::Int32(number) => Value::from(*number),
        Bson::Int64(number) => Value::from(*number),
        // The MongoDB shell stores all numbers as floats.
        Bson::Double(number) => json::number(*number)?,
        Bson::String(text) | Bson::Symbol(text) => Value::from(text.as_str()),
        Bson::ObjectId(id) => Value::from(id.to_hex()),
        Bson::Decimal128(number) => Value::from(number.to_string()),
        // A date never becomes 0, which can mean that there is no expiry.
        Bson::DateTime(time) => unix_time(time.timestamp_millis().div_euclid(1000).max(1)),
        Bson::Timestamp(time) => Value::from(time.time),
        Bson::Array(items) => Value::Array(items.iter().map(|item| to_json(item, levels)).collect::<Option<_>>()?),
        Bson::Document(document) => {
            let members = document
                .iter()
                .map(|(name, value)| Some((name.clone(), to_json(value, levels)?)));
            Value::Object(members.collect::<Option<_>>()?)
        }
        Bson::Binary(value) => binary(&value.bytes)?,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use mongodb::bson::oid::ObjectId;
    use mongodb::bson::spec::BinarySubtype;
    use mongodb::bson::{Binary, Bson, DateTime, bson, doc};
    use serde_json::{Value, json};

    use super::DocumentFields;

    fn fields(settings: &Value) -> Result<DocumentFields, String> {
        let fields: DocumentFields = serde_json::from_value(settings.clone()).unwrap();
        let mut violations = Vec::new();
        fields.check(&mut violations);
        match violations.first() {
            None => Ok(fields),
            Some(violation) => Err(violation.to_string()),
        }
    }

    #[test]
    fn all_types_that_a_user_may_have_are_read() {
        let fields = fields(&json!({"salt_field": "auth.salt", "clientid_override_field": "_id"})).unwrap();
        let document = doc! {
            "_id": ObjectId::parse_str("65f000000000000000000001").unwrap(),
            "password_hash": Binary { subtype: BinarySubtype::Generic, bytes: b"hash".to_vec() },
            "auth": {"salt": 7.0},
            "is_superuser": Bson::Int64(1),
            "client_attrs": {"tns": "acme", "n": 3},
            "expire_at": DateTime::from_millis(1_900_000_000_900),
            "acl": [{"permission": "allow", "action": "all", "topic": "t"}],
        };
        let expected = json!({
            "password_hash": "hash",
            "salt": 7,
            "is_superuser": 1,
            "clientid_override": "65f000000000000000000001",
            "client_attrs": {"tns": "acme", "n": 3},
            "expire_at": 1_900_000_000,
            "acl": [{"permission": "allow", "action": "all", "topic": "t"}],
        });
        assert_eq!(Value::Object(fields.read(&document).unwrap()), expected);
        assert_eq!(fields.projection(std::iter::empty()).get("_id"), Some(&Bson::Int32(1)));
    }

    #[test]
    fn fields_of_the_application_are_left_out_unless_the_settings_name_them() {
        let usual = fields(&json!({})).unwrap();
        let named = fields(&json!({"acl_field": "own.acl", "expire_at_field": "own.end"})).unwrap();
        for (acl, is_kept) in [
            (bson!(["read", "write"]), false),
            (bson!({"owner": {"read": true}}), false),
            (bson!("admin"), false),
            (bson!([{"permission": "deny", "topik": "a"}]), true),
            (bson!({"pub": 5}), true),
            (bson!("[{"), true),
            (bson!({}), true),
        ] {
            let document = doc! {"password_hash": "x", "acl": &acl, "expire_at": 0, "own": {"acl": &acl, "end": 0}};
            let user = usual.read(&document).unwrap();
            assert_eq!(
                (user.contains_key("acl"), user.get("expire_at")),
                (is_kept, None),
                "{acl}"
            );
            assert_eq!(named.read(&document).unwrap().len(), 3, "{acl}");
        }
    }

    #[test]
    fn a_document_without_a_hash_is_an_error() {
        let usual = fields(&json!({})).unwrap();
        let error = usual.read(&doc! {"salt": "x"}).unwrap_err();
        assert!(error.detail.contains("no `password_hash`"));
        assert_eq!(usual.projection(std::iter::empty()).get("_id"), Some(&Bson::Int32(0)));
        let named = fields(&json!({"password_hash_field": "pw"})).unwrap();
        assert!(named.read(&doc! {"password_hash": "x"}).is_err());
        let not_set = usual.read(&doc! {"password_hash": Bson::Null}).unwrap();
        assert_eq!(not_set["password_hash"], Value::Null);
    }

    #[test]
    fn unreadable_values_are_errors() {
        let fields = fields(&json!({})).unwrap();
        let bytes = Binary {
            subtype: BinarySubtype::Generic,
            bytes: vec![255; 5000],
        };
        assert!(fields.read(&doc! {"password_hash": bytes}).is_err());
        assert!(fields.read(&doc! {"password_hash": Bson::MaxKey}).is_err());
    }

    #[test]
    fn invalid_field_names_are_refused() {
        for name in ["$x", "a..b", ".a", "a.", "a\0"] {
            assert!(fields(&json!({"salt_field": name})).is_err(), "{name}");
        }
        assert!(fields(&json!({"password_hash_field": ""})).is_err());
        assert!(fields(&json!({"salt_field": ""})).is_ok());
    }
}
