//! Fills each field that could hold a secret, and prints its message.

use std::collections::BTreeSet;
use std::fmt::Debug;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, Value};

use crate::pb;

/// Decodes a message, and prints it with `{:?}`.
type Printer = fn(&[u8]) -> String;

const PRINTERS: &[(&str, Printer)] = include!(concat!(env!("OUT_DIR"), "/printers.rs"));
const SECRET: &str = "hush";

/// A string is suspicious if its name contains one of these. Bytes and JSON are always suspicious.
const SUSPICIOUS_WORDS: [&str; 15] = [
    "cookie",
    "credential",
    "hash",
    "header",
    "key",
    "pass",
    "pem",
    "proof",
    "recovery",
    "salt",
    "secret",
    "seed",
    "session",
    "ticket",
    "token",
];

/// These suspicious fields hold no secret.
const PRINTED_FIELDS: &[&str] = &[
    // These name a secret or a session, or report on it.
    "Account.key_ids",
    "AuditEvent.key_id",
    "DeleteAccountRequest.delete_key_ids",
    "DeleteAccountResponse.kept_key_ids",
    "DeleteSiteResponse.secrets_of",
    "FormerAccount.key_ids",
    "ImportRepetition.session",
    "ImportReport.passwords_for",
    "MembershipResponse.deleted_keys",
    "NodeReport.missing_secrets",
    "NodeReport.root_key_error",
    "RefusedKey.key_id",
    "RotateRootKeyResponse.secrets_to_change",
    "Site.secrets_of",
    // These name an algorithm.
    "PreviewRow.hash",
    "User.hash",
    // A ticket is encrypted, and is no credential: it only says which client a caller with an API key asks about.
    "AuthorizeRequest.ticket",
    "ConnectedClient.ticket",
    // These are public.
    "Backend.settings_schema",
    "FetchChangesResponse.bans",
    "ImportTemplate.data",
    "Member.keys",
    // These hold positions, votes, counters and denials.
    "FetchChangesRequest.from",
    "FetchRecordsRequest.from",
    "Node.state_hash",
    "NodeReport.activity",
    "NodeReport.denied_topics",
    "NodeReport.login_details",
    "RaftResponse.payload",
    "ReportRequest.authenticators",
];

fn print<M: Message + Default + Debug>(bytes: &[u8]) -> String {
    format!("{:?}", M::decode(bytes).unwrap())
}

/// A value with [`SECRET`] for a suspicious field. A message in a field gets none, because it has its own turn.
fn secret_for(name: &str, field: &FieldDescriptor) -> Option<Value> {
    let is_suspicious = SUSPICIOUS_WORDS.iter().any(|word| name.contains(word)) && !name.ends_with("page_token");
    let value = match field.kind() {
        Kind::String if is_suspicious => Value::String(SECRET.into()),
        Kind::Bytes => Value::Bytes(SECRET.into()),
        Kind::Message(entry) if entry.is_map_entry() => {
            let key = MapKey::default_value(&entry.map_entry_key_field().kind());
            Value::Map([(key, secret_for(name, &entry.map_entry_value_field())?)].into())
        }
        Kind::Message(json) => {
            let inner_name = match json.full_name() {
                "google.protobuf.Struct" => "fields",
                "google.protobuf.ListValue" => "values",
                "google.protobuf.Value" => "string_value",
                _ => return None,
            };
            Value::Message(message_with_secret("secret", &json.get_field_by_name(inner_name)?)?)
        }
        _ => return None,
    };
    if field.is_list() {
        return Some(Value::List(vec![value]));
    }
    Some(value)
}

fn message_with_secret(name: &str, field: &FieldDescriptor) -> Option<DynamicMessage> {
    let mut message = DynamicMessage::new(field.parent_message().clone());
    message.set_field(field, secret_for(name, field)?);
    Some(message)
}

#[test]
fn no_message_prints_a_secret() {
    let pool = DescriptorPool::decode(pb::DESCRIPTORS).unwrap();
    let mut printed = BTreeSet::new();
    for (name, print) in PRINTERS {
        let descriptor = pool.get_message_by_name(name).unwrap();
        for field in descriptor.fields() {
            let Some(message) = message_with_secret(field.name(), &field) else {
                continue;
            };
            if print(&message.encode_to_vec()).contains(SECRET) {
                printed.insert(format!("{}.{}", descriptor.name(), field.name()));
            }
        }
    }
    for harmless in PRINTED_FIELDS {
        assert!(printed.remove(*harmless), "`{harmless}` is not printed");
    }
    assert!(
        printed.is_empty(),
        "add the message to `SECRET_MESSAGES` in build.rs, or a harmless field to `PRINTED_FIELDS`: {printed:#?}"
    );
}
