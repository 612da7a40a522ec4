//! `/authorization/sources`: the stored rules, and the rule sources of the global chain.

use axum::http::StatusCode;
use portcullis_backends::acl_conf::AclFile;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::move_authenticator_request::Position;
use portcullis_model::auth::{ACL_FILE, RULES_MECHANISM, default_id};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::entry::{self, client, flat, is_source, parse_position};
use super::lenient::SentFlag;
use super::metrics::{access_metrics, shown_status};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, not_found, ok};
use super::stored_rules::{self, BUILT_IN};

const OWN_TYPES: [&str; 6] = [ACL_FILE, "http", "mongodb", "mysql", "postgresql", "redis"];

#[derive(Deserialize)]
struct SentSource {
    r#type: String,
    enable: Option<SentFlag>,
    #[serde(flatten)]
    settings: Map<String, Value>,
}

impl SentSource {
    fn is_enabled(&self) -> bool {
        self.enable.as_ref().is_none_or(|SentFlag(flag)| *flag)
    }

    /// Scripts turn off the acl.conf that a new EMQX comes with.
    fn only_disables_file(&self) -> bool {
        self.r#type == ACL_FILE && !self.is_enabled() && !self.settings.contains_key("rules")
    }

    fn into_settings(mut self) -> Result<Map<String, Value>, EmqxError> {
        let id = id_of(&self.r#type).map_err(|error| bad_request(error.message))?;
        if self.r#type == ACL_FILE {
            if !self.settings.contains_key("rules") {
                return Err(bad_request("the source `file` needs its text in `rules`"));
            }
            // EMQX compares the name that a client sends, also if no login has checked it.
            self.settings.entry("use_sent_username").or_insert(true.into());
        }
        self.settings.insert("enable".to_owned(), self.is_enabled().into());
        self.settings.insert("id".to_owned(), id.into());
        self.settings.insert("mechanism".to_owned(), RULES_MECHANISM.into());
        self.settings.insert("backend".to_owned(), self.r#type.into());
        Ok(self.settings)
    }

    /// Names the first rule that allows less here.
    fn warning(&self) -> Option<String> {
        let file = AclFile::read(self.settings.get("rules")?.as_str()?, "rules").ok()?;
        file.losses.first().cloned()
    }
}

/// EMQX has one source of each type. Here that is the one with the default ID.
fn id_of(kind: &str) -> Result<String, EmqxError> {
    if kind == BUILT_IN {
        return Ok(stored_rules::id());
    }
    if !OWN_TYPES.contains(&kind) {
        return Err(not_found(format!(
            "the types of sources are {BUILT_IN}, {}",
            OWN_TYPES.join(", ")
        )));
    }
    Ok(default_id(RULES_MECHANISM, kind))
}

fn has_emqx_name(entry: &pb::Authenticator) -> bool {
    is_source(entry) && (entry.id == stored_rules::id() || id_of(&entry.backend).is_ok_and(|id| id == entry.id))
}

fn shown(source: pb::Authenticator) -> Value {
    if source.id == stored_rules::id() {
        return stored_rules::shown(source.enabled());
    }
    let kind = source.backend.clone();
    let mut shown = flat(source);
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| !["id", "mechanism", "backend"].contains(&name.as_str()));
        fields.shift_insert(0, "type".to_owned(), kind.into());
    }
    shown
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let entries = entry::list_if_allowed(&call).await?;
    let mut sources = Vec::new();
    if entries.iter().all(|entry| entry.id != stored_rules::id()) {
        sources.push(stored_rules::shown(true));
    }
    sources.extend(entries.into_iter().filter(has_emqx_name).map(shown));
    ok(&json!({"sources": sources}))
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    match call.path("type").as_str() {
        BUILT_IN => ok(&stored_rules::shown(stored_rules::is_enabled(&call).await?)),
        kind => ok(&shown(entry::read(&call, &id_of(kind)?).await?)),
    }
}

/// As in EMQX, a new source comes before the others.
pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let sent: SentSource = call.json().await?;
    if sent.r#type == BUILT_IN {
        return stored_rules::set_enabled(&call, sent.is_enabled()).await;
    }
    if sent.only_disables_file() {
        return no_content();
    }
    call.warnings.add(&sent.warning());
    let id = add(&call, sent).await?;
    move_to_front(&call, id).await
}

/// Adds a source at the end, and returns its ID.
async fn add(call: &EmqxCall, sent: SentSource) -> Result<String, EmqxError> {
    let is_file = sent.r#type == ACL_FILE;
    let id = match entry::create(call, sent.into_settings()?).await {
        Err(error) if error.status == StatusCode::CONFLICT => return Err(bad_request(error.message)),
        created => created?.id,
    };
    // Without their entry, some stored rules would come before the file, and others after it.
    if is_file {
        stored_rules::ensure_entry(call).await?;
    }
    Ok(id)
}

pub(super) async fn update(mut call: EmqxCall) -> EmqxResult {
    let sent: SentSource = call.json().await?;
    let kind = call.path("type");
    if sent.r#type != kind {
        return Err(bad_request("the types in the path and in the body differ"));
    }
    if kind == BUILT_IN {
        return stored_rules::set_enabled(&call, sent.is_enabled()).await;
    }
    let id = id_of(&kind)?;
    call.warnings.add(&sent.warning());
    // A new EMQX has a file as its last source, so scripts do not create one.
    let lacks_file = kind == ACL_FILE && entry::find(&call, &id).await?.is_none();
    match (lacks_file, sent.only_disables_file()) {
        (true, true) => no_content(),
        (false, true) => entry::set_enabled(&call, id, false).await,
        (true, false) => add(&call, sent).await.and(no_content()),
        (false, false) => entry::replace(&call, &id, sent.into_settings()?).await,
    }
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    match call.path("type").as_str() {
        // EMQX keeps the rules of its deleted source too.
        BUILT_IN => stored_rules::set_enabled(&call, false).await,
        // Scripts delete the acl.conf that a new EMQX comes with, so it need not exist.
        ACL_FILE => entry::delete(&call, id_of(ACL_FILE)?).await,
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
    let position = match position {
        Position::Before(other) => Position::Before(id_of(&other)?),
        Position::After(other) => Position::After(id_of(&other)?),
        end @ (Position::Front(_) | Position::Rear(_)) => end,
    };
    let id = id_of(&kind)?;
    let stored = stored_rules::id();
    if entry::find(&call, &stored).await?.is_none() {
        // The stored rules are shown first, and need no entry to stay there.
        let is_alone = !entry::list(&call).await?.iter().any(is_source);
        match &position {
            Position::Front(_) | Position::Before(_) if id == stored => return no_content(),
            _ if id == stored && is_alone => return no_content(),
            Position::After(other) if *other == stored => {
                return move_to_front(&call, entry::read(&call, &id).await?.id).await;
            }
            Position::Before(other) if *other == stored => stored_rules::ensure_entry(&call).await?,
            _ if id == stored => stored_rules::ensure_entry(&call).await?,
            _ => {}
        }
    }
    let id = entry::read(&call, &id).await?.id;
    match position {
        Position::Front(_) => move_to_front(&call, id).await,
        position => entry::move_to(&call, id, position).await,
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
    let wanted = order
        .iter()
        .map(|sent| id_of(&sent.r#type).map_err(|error| bad_request(error.message)));
    let mut wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    let stored = stored_rules::id();
    let file = id_of(ACL_FILE)?;
    let mut entries = entry::list(&call).await?;
    let exists = |entries: &[pb::Authenticator], id: &String| entries.iter().any(|entry| entry.id == *id);
    // A script can name the file that a new EMQX comes with, and leave out a built-in database that it has never created.
    wanted.retain(|id| *id != file || exists(&entries, id));
    if !wanted.contains(&stored) {
        wanted.insert(0, stored.clone());
    }
    if wanted.first() != Some(&stored) {
        stored_rules::ensure_entry(&call).await?;
        entries = entry::list(&call).await?;
    }
    wanted.retain(|id| *id != stored || exists(&entries, id));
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
