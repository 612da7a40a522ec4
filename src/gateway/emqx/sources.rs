//! `/authorization/sources`: the stored rules, and the rule sources of the global chain.

use axum::http::StatusCode;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::move_authenticator_request::Position;
use portcullis_model::auth::{RULES_MECHANISM, default_id};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::entry::{self, client, flat, is_source, parse_position};
use super::lenient::SentFlag;
use super::metrics::{access_metrics, shown_status};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, not_found, ok};

const BUILT_IN: &str = "built_in_database";
const FILE: &str = "file";
const EXTERNAL: [&str; 5] = ["http", "mongodb", "mysql", "postgresql", "redis"];

const ALWAYS_ON: &str =
    "`built_in_database` is always enabled; a DELETE of its `/rules?force=true` removes all its rules";
const ALWAYS_FIRST: &str = "`built_in_database` is always the first source";

#[derive(Deserialize)]
struct SentSource {
    r#type: String,
    enable: Option<SentFlag>,
    #[serde(flatten)]
    settings: Map<String, Value>,
}

impl SentSource {
    /// Returns the settings of a rule source, or `None` if the body asks for what is always so.
    fn into_settings(mut self) -> Result<Option<Map<String, Value>>, EmqxError> {
        let is_enabled = self.enable.is_none_or(|SentFlag(flag)| flag);
        match self.r#type.as_str() {
            BUILT_IN if is_enabled => return Ok(None),
            BUILT_IN => return Err(bad_request(ALWAYS_ON)),
            FILE if is_enabled => {
                return Err(bad_request(
                    "there is no source `file`: convert it with `portcullis migrate emqx`",
                ));
            }
            FILE => return Ok(None),
            _ => {}
        }
        let id = id_of(&self.r#type).map_err(|error| bad_request(error.message))?;
        self.settings.insert("id".to_owned(), id.into());
        self.settings.insert("mechanism".to_owned(), RULES_MECHANISM.into());
        self.settings.insert("backend".to_owned(), self.r#type.into());
        self.settings.insert("enable".to_owned(), is_enabled.into());
        Ok(Some(self.settings))
    }
}

/// EMQX has one source of each type. Here that is the one with the default ID.
fn id_of(kind: &str) -> Result<String, EmqxError> {
    if !EXTERNAL.contains(&kind) {
        return Err(not_found(format!(
            "the types of sources are {BUILT_IN}, {}",
            EXTERNAL.join(", ")
        )));
    }
    Ok(default_id(RULES_MECHANISM, kind))
}

fn has_emqx_name(entry: &pb::Authenticator) -> bool {
    is_source(entry) && id_of(&entry.backend).is_ok_and(|id| id == entry.id)
}

fn built_in() -> Value {
    json!({"type": BUILT_IN, "enable": true})
}

fn shown(source: pb::Authenticator) -> Value {
    let kind = source.backend.clone();
    let mut shown = flat(source);
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| !["id", "mechanism", "backend"].contains(&name.as_str()));
        fields.shift_insert(0, "type".to_owned(), kind.into());
    }
    shown
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let entries = match entry::list(&call).await {
        // The key of a namespace sees only the stored rules.
        Err(error) if error.status == StatusCode::FORBIDDEN => Vec::new(),
        entries => entries?,
    };
    let mut sources = vec![built_in()];
    sources.extend(entries.into_iter().filter(has_emqx_name).map(shown));
    ok(&json!({"sources": sources}))
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    match call.path("type").as_str() {
        BUILT_IN => ok(&built_in()),
        kind => ok(&shown(entry::read(&call, &id_of(kind)?).await?)),
    }
}

/// As in EMQX, a new source comes before the others.
pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let sent: SentSource = call.json().await?;
    let Some(settings) = sent.into_settings()? else {
        return no_content();
    };
    match entry::create(&call, settings).await {
        Err(error) if error.status == StatusCode::CONFLICT => Err(bad_request(error.message)),
        created => move_to_front(&call, created?.id).await,
    }
}

pub(super) async fn update(mut call: EmqxCall) -> EmqxResult {
    let sent: SentSource = call.json().await?;
    let kind = call.path("type");
    if sent.r#type != kind {
        return Err(bad_request("the types in the path and in the body differ"));
    }
    match sent.into_settings()? {
        Some(settings) => entry::replace(&call, &id_of(&kind)?, settings).await,
        None => no_content(),
    }
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    match call.path("type").as_str() {
        BUILT_IN => Err(bad_request(ALWAYS_ON)),
        // Scripts delete the acl.conf that a new EMQX comes with.
        FILE => no_content(),
        kind => {
            let source = entry::read(&call, &id_of(kind)?).await?;
            entry::delete(&call, source.id).await
        }
    }
}

pub(super) async fn status(call: EmqxCall) -> EmqxResult {
    let kind = call.path("type");
    if kind == BUILT_IN {
        // The stored rules have no connection that could fail, and no counters of their own.
        let status = pb::AuthenticatorStatus {
            status: pb::authenticator_status::Status::Connected.into(),
            ..Default::default()
        };
        return ok(&shown_status(&status, access_metrics));
    }
    let request = pb::GetAuthenticatorStatusRequest {
        id: id_of(&kind)?,
        ..Default::default()
    };
    let status = client(&call).get_status(request).await?.into_inner();
    ok(&shown_status(&status, access_metrics))
}

#[derive(Deserialize)]
struct SentMove {
    position: String,
}

pub(super) async fn position(mut call: EmqxCall) -> EmqxResult {
    let SentMove { position } = call.json().await?;
    let position = parse_position(&position)?;
    let kind = call.path("type");
    if kind == BUILT_IN {
        let stays_first = matches!(position, Position::Front(_) | Position::Before(_));
        if stays_first || !entry::list(&call).await?.iter().any(is_source) {
            return no_content();
        }
        return Err(bad_request(ALWAYS_FIRST));
    }

    let id = entry::read(&call, &id_of(&kind)?).await?.id;
    match position {
        Position::Before(other) if other == BUILT_IN => Err(bad_request(ALWAYS_FIRST)),
        Position::After(other) if other == BUILT_IN => move_to_front(&call, id).await,
        Position::Front(_) => move_to_front(&call, id).await,
        Position::Before(other) => entry::move_to(&call, id, Position::Before(id_of(&other)?)).await,
        Position::After(other) => entry::move_to(&call, id, Position::After(id_of(&other)?)).await,
        Position::Rear(_) => entry::move_to(&call, id, position).await,
    }
}

async fn move_to_front(call: &EmqxCall, id: String) -> EmqxResult {
    match entry::list(call).await?.into_iter().find(is_source) {
        Some(first) if first.id != id => entry::move_to(call, id, Position::Before(first.id)).await,
        _ => no_content(),
    }
}

#[derive(Deserialize)]
struct SentType {
    r#type: String,
}

/// The entries that EMQX has no name for keep their places.
pub(super) async fn reorder(mut call: EmqxCall) -> EmqxResult {
    let order: Vec<SentType> = call.json().await?;
    let mut wanted = Vec::new();
    for sent in order {
        match sent.r#type.as_str() {
            BUILT_IN if !wanted.is_empty() => return Err(bad_request(ALWAYS_FIRST)),
            BUILT_IN | FILE => {}
            kind => wanted.push(id_of(kind).map_err(|error| bad_request(error.message))?),
        }
    }
    let mut entries = entry::list(&call).await?;
    let places: Vec<_> = entries.iter_mut().filter(|entry| has_emqx_name(entry)).collect();
    if places.len() != wanted.len() {
        return Err(bad_request("the order must name each source once"));
    }
    for (place, id) in places.into_iter().zip(wanted) {
        place.id = id;
    }
    let request = pb::ReorderAuthenticatorsRequest {
        ids: entries.into_iter().map(|entry| entry.id).collect(),
        ..Default::default()
    };
    client(&call).reorder(request).await?;
    no_content()
}
