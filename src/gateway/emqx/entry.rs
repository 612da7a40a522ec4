//! Reads and writes an entry of the global chain in EMQX's form. It is an authenticator or a rule source.

use axum::http::StatusCode;
use pbjson_types::FieldMask;
use portcullis_backends::BackendInfo;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticators_client::AuthenticatorsClient;
use portcullis_client::pb::v1::move_authenticator_request::Position;
use portcullis_model::auth::{GLOBAL_CHAIN, RULES_MECHANISM};
use portcullis_server::api::{json_to_struct, struct_to_json};
use serde_json::{Map, Value};
use tonic::Code;

use super::paging::PAGE_SIZE;
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content};
use crate::channel::Channel;

/// A PUT is tried this often if another write comes between its read and its write.
const MAX_ATTEMPTS: usize = 10;

const HIDDEN: &str = "******";
const HASH: &str = "password_hash_algorithm";
/// After a move, these paths show this algorithm of EMQX, and imports read hashes with it. New passwords get Argon2id.
pub(super) const EMQX_HASH: &str = "emqx_hash_algorithm";

pub(super) fn client(call: &EmqxCall) -> AuthenticatorsClient<Channel> {
    AuthenticatorsClient::new(call.channel.clone())
}

pub(super) fn is_source(entry: &pb::Authenticator) -> bool {
    entry.mechanism == RULES_MECHANISM
}

pub(super) async fn list(call: &EmqxCall) -> Result<Vec<pb::Authenticator>, EmqxError> {
    let request = pb::ListAuthenticatorsRequest {
        chain: GLOBAL_CHAIN.into(),
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    Ok(client(call).list(request).await?.into_inner().authenticators)
}

/// The key of a namespace sees no entries.
pub(super) async fn list_if_allowed(call: &EmqxCall) -> Result<Vec<pb::Authenticator>, EmqxError> {
    match list(call).await {
        Err(error) if error.status == StatusCode::FORBIDDEN => Ok(Vec::new()),
        entries => entries,
    }
}

pub(super) async fn list_of_all_chains(call: &EmqxCall) -> Result<Vec<pb::Authenticator>, EmqxError> {
    let mut request = pb::ListAuthenticatorsRequest::default();
    let mut all = Vec::new();
    loop {
        let page = client(call).list(request.clone()).await?.into_inner();
        all.extend(page.authenticators);
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

pub(super) async fn read(call: &EmqxCall, id: &str) -> Result<pb::Authenticator, EmqxError> {
    let request = pb::GetAuthenticatorRequest {
        id: id.to_owned(),
        ..Default::default()
    };
    Ok(client(call).get(request).await?.into_inner())
}

pub(super) async fn find(call: &EmqxCall, id: &str) -> Result<Option<pb::Authenticator>, EmqxError> {
    match read(call, id).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(None),
        found => found.map(Some),
    }
}

pub(super) async fn create(call: &EmqxCall, mut settings: Map<String, Value>) -> Result<pb::Authenticator, EmqxError> {
    let text = |name| settings.get(name).and_then(Value::as_str).unwrap_or_default();
    if let Some(kind) = portcullis_backends::kind(text("mechanism"), text("backend")) {
        read_timeouts(kind, &mut settings)?;
    }
    let authenticator = Some(pb::Authenticator {
        settings: Some(json_to_struct(settings)),
        ..Default::default()
    });
    let request = pb::CreateAuthenticatorRequest {
        authenticator,
        ..Default::default()
    };
    let created = client(call).create(request).await?.into_inner();
    call.warnings.add(&created.warnings);
    Ok(created)
}

/// Replaces all that EMQX knows of an entry, and keeps its other settings.
pub(super) async fn replace(call: &EmqxCall, id: &str, mut settings: Map<String, Value>) -> EmqxResult {
    settings.entry("enable").or_insert(true.into());
    let mut attempts = 1;
    loop {
        let stored = read(call, id).await?;
        // A script for EMQX 5 does not know that a source can have a precondition.
        if !is_source(&stored) {
            settings.entry("precondition").or_insert("".into());
        }
        let request = update_request(stored, settings.clone())?;
        match client(call).update(request).await {
            Ok(updated) => {
                call.warnings.add(&updated.get_ref().warnings);
                return no_content();
            }
            Err(error) if error.code() == Code::Aborted && attempts < MAX_ATTEMPTS => attempts += 1,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Kept secrets are sent back hidden, so the service still refuses to give them to another server.
fn update_request(
    stored: pb::Authenticator,
    mut settings: Map<String, Value>,
) -> Result<pb::UpdateAuthenticatorRequest, EmqxError> {
    if let Some(kind) = portcullis_backends::kind(&stored.mechanism, &stored.backend) {
        read_timeouts(kind, &mut settings)?;
        let mut stored = struct_to_json(stored.settings.unwrap_or_default());
        // A script sets the algorithm that it sees. New passwords keep theirs.
        if let Some(shown) = stored.get(EMQX_HASH) {
            let sent = settings.shift_remove(HASH).unwrap_or_else(|| shown.clone());
            settings.insert(EMQX_HASH.to_owned(), sent);
            settings.extend(stored.get(HASH).map(|own| (HASH.to_owned(), own.clone())));
        }
        kind.keep_own_settings(&mut settings, &stored);
        restore_password(&mut settings, &mut stored)?;
    }
    Ok(pb::UpdateAuthenticatorRequest {
        authenticator: Some(pb::Authenticator {
            id: stored.id,
            settings: Some(json_to_struct(settings)),
            ..Default::default()
        }),
        update_mask: Some(FieldMask {
            paths: vec!["settings".into()],
        }),
        if_revision: stored.revision,
        ..Default::default()
    })
}

fn password_in_body(settings: &mut Map<String, Value>) -> Option<&mut Value> {
    settings.get_mut("body")?.get_mut("password")
}

/// Puts back the password that [`flat`] has hidden.
fn restore_password(sent: &mut Map<String, Value>, stored: &mut Map<String, Value>) -> Result<(), EmqxError> {
    let has_same_url = sent.get("url") == stored.get("url");
    let Some(hidden) = password_in_body(sent).filter(|password| **password == HIDDEN) else {
        return Ok(());
    };
    let password = password_in_body(stored).filter(|_| has_same_url);
    *hidden = password
        .ok_or_else(|| bad_request("`body.password` is not stored for this URL: send it again"))?
        .take();
    Ok(())
}

fn read_timeouts(kind: &BackendInfo, settings: &mut Map<String, Value>) -> Result<(), EmqxError> {
    let violations = kind.read_emqx_timeouts(settings);
    if violations.is_empty() {
        return Ok(());
    }
    let reasons: Vec<_> = violations.iter().map(ToString::to_string).collect();
    Err(bad_request(reasons.join("; ")))
}

pub(super) async fn delete(call: &EmqxCall, id: String) -> EmqxResult {
    let request = pb::DeleteAuthenticatorRequest {
        id,
        ..Default::default()
    };
    let deleted = client(call).delete(request).await?;
    call.warnings.add(&deleted.get_ref().warnings);
    no_content()
}

pub(super) async fn set_enabled(call: &EmqxCall, id: String, enabled: bool) -> EmqxResult {
    let request = pb::SetEnabledRequest {
        id,
        enabled,
        ..Default::default()
    };
    let updated = client(call).set_enabled(request).await?;
    call.warnings.add(&updated.get_ref().warnings);
    no_content()
}

pub(super) async fn move_to(call: &EmqxCall, id: String, position: Position) -> EmqxResult {
    let request = pb::MoveAuthenticatorRequest {
        id,
        position: Some(position),
        ..Default::default()
    };
    client(call).r#move(request).await?;
    no_content()
}

pub(super) fn parse_position(text: &str) -> Result<Position, EmqxError> {
    match text.split_once(':').unwrap_or((text, "")) {
        ("front", "") => Ok(Position::Front(true)),
        ("rear", "") => Ok(Position::Rear(true)),
        ("before", id) if !id.is_empty() => Ok(Position::Before(id.to_owned())),
        ("after", id) if !id.is_empty() => Ok(Position::After(id.to_owned())),
        _ => Err(bad_request(
            "the position must be `front`, `rear`, `before:ID` or `after:ID`",
        )),
    }
}

/// Shows an authenticator as EMQX does: one object with the common fields and the settings.
pub(super) fn flat(authenticator: pb::Authenticator) -> Value {
    let common = [
        ("enable", Value::from(authenticator.enabled())),
        ("id", authenticator.id.into()),
        ("mechanism", authenticator.mechanism.into()),
        ("backend", authenticator.backend.into()),
        ("precondition", authenticator.precondition.into()),
    ];
    let common = common
        .into_iter()
        .filter(|(_, value)| value != "")
        .map(|(name, value)| (name.to_owned(), value));
    let mut settings = struct_to_json(authenticator.settings.unwrap_or_default());
    BackendInfo::write_emqx_timeouts(&mut settings);
    if let Some(algorithm) = settings.shift_remove(EMQX_HASH) {
        settings.insert(HASH.to_owned(), algorithm);
    }
    if let Some(password) = password_in_body(&mut settings)
        && password.as_str().is_some_and(|text| !text.contains("${"))
    {
        *password = HIDDEN.into();
    }
    let settings = settings.into_iter().filter(|(_, value)| !value.is_null());
    common.chain(settings).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(value: Value) -> Map<String, Value> {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_position_can_name_an_id_with_a_colon() {
        assert_eq!(parse_position("front").unwrap(), Position::Front(true));
        assert_eq!(parse_position("rear").unwrap(), Position::Rear(true));
        assert_eq!(parse_position("after:a:b").unwrap(), Position::After("a:b".to_owned()));
        assert!(parse_position("front:a").is_err());
        assert!(parse_position("top").is_err());
    }

    #[test]
    fn an_update_keeps_only_the_settings_that_emqx_does_not_know() {
        let stored = pb::Authenticator {
            id: "jwt".to_owned(),
            mechanism: "jwt".to_owned(),
            revision: 9,
            settings: Some(json_to_struct(object(json!({"from": "username", "leeway": 7})))),
            ..Default::default()
        };
        let request = update_request(stored, object(json!({"algorithm": "hmac-based"}))).unwrap();
        assert_eq!(request.if_revision, 9);
        let settings = struct_to_json(request.authenticator.unwrap().settings.unwrap());
        assert_eq!(settings["leeway"], 7);
        assert!(!settings.contains_key("from"));
    }
}
