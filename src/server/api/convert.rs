//! Converts values that several services use.

use std::pin::Pin;
use std::time::Duration;

use futures_util::Stream;
use pbjson_types::value::Kind;
use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::{AuthenticatorKey, Timestamp, UserOwner};
use portcullis_model::fields::Violation;
use portcullis_store::Role;
use serde_json::{Map, Number, Value};
use tonic::{Request, Response, Status};

use super::error::unauthenticated;
use crate::admin::{
    AdminContext, AdminError, Call, Caller, HistoryService, Operation, audit_authenticator, audit_object,
    authenticator_key, chain_or_global, user_database,
};

pub(super) use portcullis_client::pb::timestamp;

/// The end of the year 9999, the latest time that a protobuf timestamp can hold.
const MAX_SECONDS: u64 = 253_402_300_799;
/// Doubles represent all integers up to here exactly.
const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;

pub(super) type MessageStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
pub(super) type RpcResult<T> = Result<Response<T>, Status>;

/// Splits a request into its caller, which the guard has identified, and its message.
pub(super) fn with_caller<T>(mut request: Request<T>) -> Result<(Caller, T), Status> {
    let caller = request.extensions_mut().remove::<Caller>();
    let caller = caller.ok_or_else(|| unauthenticated("this call needs an API key"))?;
    Ok((caller, request.into_inner()))
}

/// 0 means that any revision may be changed, or that the version before is meant.
pub(super) fn revision_from(sent: u64) -> Option<u64> {
    (sent != 0).then_some(sent)
}

/// The authenticator of a request. Names it in the audit event, so that a refused call shows it too.
pub(super) fn named_authenticator(chain: &str, id: &str) -> AuthenticatorKey {
    let key = AuthenticatorKey {
        chain: chain_or_global(chain),
        id: id.to_owned(),
    };
    audit_authenticator(&key);
    key
}

/// The owner of the users of a request. Names it in the audit event.
pub(super) fn named_database(chain: &str, id: &str, namespace: &str) -> UserOwner {
    let key = user_database(chain, id).in_namespace(namespace);
    audit_object(&key, "");
    key
}

/// A call about an authenticator whose id the request must have.
pub(super) fn call_by_id<O: Operation<Target = AuthenticatorKey>>(
    context: &AdminContext,
    operation: O,
    caller: Caller,
    chain: &str,
    id: &str,
) -> Result<Call<O>, AdminError> {
    let call = context.call(operation, caller, named_authenticator(chain, id))?;
    authenticator_key(chain, id)?;
    Ok(call)
}

/// A request without an authenticator names no chain, so it is outside every scope.
pub(super) fn key_of(sent: Option<&pb::Authenticator>) -> AuthenticatorKey {
    sent.map(|sent| named_authenticator(&sent.chain, &sent.id))
        .unwrap_or_default()
}

pub(super) fn required<T>(value: Option<T>, field: &str) -> Result<T, Violation> {
    value.ok_or_else(|| Violation::new(field, "must be given"))
}

/// `None` if the time is zero, which means unknown.
pub(super) fn known_timestamp(at: Timestamp) -> Option<pbjson_types::Timestamp> {
    (at != Timestamp::default()).then(|| timestamp(at))
}

pub(super) fn timestamp_from(sent: &pbjson_types::Timestamp, field: &str) -> Result<Timestamp, Violation> {
    match (u64::try_from(sent.seconds), u64::try_from(sent.nanos)) {
        (Ok(seconds @ ..=MAX_SECONDS), Ok(nanos @ 0..1_000_000_000)) => {
            Ok(Timestamp(seconds * 1000 + nanos / 1_000_000))
        }
        _ => Err(Violation::new(field, "must be between the years 1970 and 9999")),
    }
}

pub(super) fn duration_from(sent: pbjson_types::Duration, field: &str) -> Result<Duration, Violation> {
    match (u64::try_from(sent.seconds), u32::try_from(sent.nanos)) {
        (Ok(seconds), Ok(nanos @ 0..1_000_000_000)) => Ok(Duration::new(seconds, nanos)),
        _ => Err(Violation::new(field, "must not be negative")),
    }
}

pub(super) fn optional_timestamp(
    sent: Option<pbjson_types::Timestamp>,
    field: &str,
) -> Result<Option<Timestamp>, Violation> {
    sent.map(|sent| timestamp_from(&sent, field)).transpose()
}

pub(super) fn optional_duration(
    sent: Option<pbjson_types::Duration>,
    field: &str,
) -> Result<Option<Duration>, Violation> {
    sent.map(|sent| duration_from(sent, field)).transpose()
}

/// Returns a valid value. For an invalid one, collects the violation and returns the default.
pub(super) fn or_collect<T: Default>(value: Result<T, Violation>, violations: &mut Vec<Violation>) -> T {
    match value {
        Ok(value) => value,
        Err(violation) => {
            violations.push(violation);
            T::default()
        }
    }
}

pub fn json_to_struct(object: Map<String, Value>) -> pbjson_types::Struct {
    object
        .into_iter()
        .map(|(name, value)| (name, json_to_value(value)))
        .collect()
}

fn json_to_value(json: Value) -> pbjson_types::Value {
    let kind = match json {
        // The `Deserialize` of `pbjson_types::Value` leaves `kind` unset here, which other languages do not accept.
        Value::Null => Kind::NullValue(0),
        Value::Bool(value) => Kind::BoolValue(value),
        Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::StringValue(text),
        Value::Array(items) => Kind::ListValue(items.into_iter().map(json_to_value).collect::<Vec<_>>().into()),
        Value::Object(object) => Kind::StructValue(json_to_struct(object)),
    };
    kind.into()
}

/// The opposite of [`json_to_struct`]. Protobuf has only doubles, so whole numbers become integers again.
pub fn struct_to_json(message: pbjson_types::Struct) -> Map<String, Value> {
    let mut fields: Vec<_> = message.fields.into_iter().collect();
    // The order of a protobuf map is random, but equal settings must be stored as equal texts.
    fields.sort_by(|(one, _), (other, _)| one.cmp(other));
    fields
        .into_iter()
        .map(|(name, value)| (name, value_to_json(value)))
        .collect()
}

fn value_to_json(message: pbjson_types::Value) -> Value {
    match message.kind {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(value)) => Value::Bool(value),
        Some(Kind::NumberValue(number)) => double_to_json(number),
        Some(Kind::StringValue(text)) => Value::String(text),
        Some(Kind::ListValue(list)) => Value::Array(list.values.into_iter().map(value_to_json).collect()),
        Some(Kind::StructValue(message)) => Value::Object(struct_to_json(message)),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "whole, and within the bounds of both types"
)]
pub fn double_to_json(number: f64) -> Value {
    if number.fract() == 0.0 && number.abs() <= MAX_EXACT_INTEGER {
        return Value::Number(Number::from(number as i64));
    }
    Number::from_f64(number).map_or(Value::Null, Value::Number)
}

pub(super) const fn role(role: Role) -> pb::Role {
    match role {
        Role::Client => pb::Role::Client,
        Role::Viewer => pb::Role::Viewer,
        Role::Editor => pb::Role::Editor,
        Role::Admin => pb::Role::Admin,
    }
}

pub(super) fn role_from(sent: i32) -> Result<Role, Violation> {
    match pb::Role::try_from(sent) {
        Ok(pb::Role::Client) => Ok(Role::Client),
        Ok(pb::Role::Viewer) => Ok(Role::Viewer),
        Ok(pb::Role::Editor) => Ok(Role::Editor),
        Ok(pb::Role::Admin) => Ok(Role::Admin),
        Ok(pb::Role::Unspecified) | Err(_) => Err(Violation::new("role", "must be CLIENT, VIEWER, EDITOR or ADMIN")),
    }
}

/// The name of the API key that a record has as its author. It is empty for an account, and for a key that was deleted.
pub(super) fn key_name(history: &HistoryService, author: &str) -> String {
    let event = history.event_by(author);
    if event.key_id.is_empty() {
        return String::new();
    }
    event.actor
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tonic::Code;

    use super::*;

    #[test]
    fn settings_keep_their_integers_in_protobuf() {
        let settings = json!({"iterations": 4096, "ratio": 0.5, "deep": {"list": [1, "x", null, true]}, "big": -3});
        let back = struct_to_json(json_to_struct(settings.as_object().cloned().unwrap()));
        assert_eq!(json!(back), settings);
        assert_eq!(serde_json::to_string(&double_to_json(4096.0)).unwrap(), "4096");
        assert_eq!(double_to_json(f64::NAN), json!(null));
    }

    #[test]
    fn a_timestamp_keeps_its_milliseconds_and_must_be_in_range() {
        let at = Timestamp(1_700_000_000_123);
        assert_eq!(timestamp_from(&timestamp(at), "expires_at"), Ok(at));
        for (seconds, nanos) in [(-1, 0), (0, -1), (0, 1_000_000_000), (253_402_300_800, 0)] {
            let sent = pbjson_types::Timestamp { seconds, nanos };
            assert!(timestamp_from(&sent, "expires_at").is_err(), "{seconds} {nanos}");
        }
    }

    #[test]
    fn a_negative_duration_is_refused() {
        let sent = |seconds, nanos| duration_from(pbjson_types::Duration { seconds, nanos }, "timeout");
        assert_eq!(sent(1, 500_000_000), Ok(Duration::from_millis(1500)));
        assert!(sent(-1, 0).is_err());
        assert!(sent(0, -1).is_err());
    }

    #[test]
    fn a_call_that_the_guard_did_not_check_is_unauthenticated() {
        assert_eq!(with_caller(Request::new(())).unwrap_err().code(), Code::Unauthenticated);
    }
}
