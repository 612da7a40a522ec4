//! `/banned`

use axum::http::StatusCode;
use pbjson_types::Timestamp;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::bans_client::BansClient;
use regex::RegexBuilder;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Code;

use super::paging::{NumberedPage, PAGE_SIZE};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, ok};
use crate::channel::Channel;

const KINDS: [(&str, Kind); 4] = [
    ("username", Kind::Username),
    ("clientid", Kind::ClientId),
    ("peerhost", Kind::Address),
    ("peerhost_net", Kind::Address),
];
const MAX_PATTERN_BYTES: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SentBan {
    r#as: String,
    who: String,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    until: Value,
    /// The node records author and time itself.
    #[serde(default, rename = "by")]
    _by: Value,
    #[serde(default, rename = "at")]
    _at: Value,
}

fn client(call: &EmqxCall) -> BansClient<Channel> {
    BansClient::new(call.channel.clone())
}

fn subject(kind: &str, value: String) -> Result<pb::Ban, EmqxError> {
    let why =
        "`as` must be `username`, `clientid`, `peerhost` or `peerhost_net`; there are no bans by regular expression";
    let (_, kind) = KINDS
        .into_iter()
        .find(|(name, _)| *name == kind)
        .ok_or_else(|| bad_request(why))?;
    Ok(pb::Ban {
        kind: kind.into(),
        value,
        ..Default::default()
    })
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let mut page = NumberedPage::of(&call)?;
    let filters = KINDS.into_iter().flat_map(|(kind, _)| {
        let exact = Some(call.query(kind))
            .filter(|text| !text.is_empty())
            .map(|text| format!("^{}$", regex::escape(&text)));
        let like = Some(call.query(&format!("like_{kind}"))).filter(|text| !text.is_empty());
        exact
            .into_iter()
            .chain(like)
            .map(move |pattern| (kind, RegexBuilder::new(&pattern).size_limit(MAX_PATTERN_BYTES).build()))
    });
    let filter = match &filters.collect::<Vec<_>>()[..] {
        [] => None,
        [(kind, Ok(pattern))] => Some((*kind, pattern.clone())),
        _ => {
            return Err(bad_request(
                "give at most one filter, and a valid regular expression for `like_…`",
            ));
        }
    };
    let mut request = pb::ListBansRequest {
        namespace: call.namespace(None)?,
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    loop {
        let found = client(&call).list(request.clone()).await?.into_inner();
        let fits = |ban: &&pb::Ban| {
            filter
                .as_ref()
                .is_none_or(|(kind, pattern)| kind_name(ban) == *kind && pattern.is_match(&ban.value))
        };
        page.add(found.bans.iter().filter(fits), shown);
        if found.next_page_token.is_empty() {
            let count = page.seen();
            return page.reply(Some(count));
        }
        request.page_token = found.next_page_token;
    }
}

pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let sent: SentBan = call.json().await?;
    let ban = pb::Ban {
        reason: sent.reason,
        until: until(&sent.until)?,
        ..subject(&sent.r#as, sent.who)?
    };
    match client(&call)
        .add(pb::AddBansRequest {
            bans: vec![ban],
            namespace: call.namespace(None)?,
            only_new: true,
            ..Default::default()
        })
        .await
    {
        Err(error) if error.code() == Code::AlreadyExists => Err(EmqxError {
            status: StatusCode::BAD_REQUEST,
            ..error.into()
        }),
        added => ok(&shown_with_warnings(added?.get_ref())),
    }
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    let bans = vec![subject(&call.path("as"), call.path("who"))?];
    client(&call)
        .remove(pb::RemoveBansRequest {
            bans,
            namespace: call.namespace(None)?,
            ..Default::default()
        })
        .await?;
    no_content()
}

pub(super) async fn delete_all(call: EmqxCall) -> EmqxResult {
    // Half a page of the longest values fits into a request.
    let mut request = pb::ListBansRequest {
        namespace: call.namespace(None)?,
        page_size: PAGE_SIZE / 2,
        ..Default::default()
    };
    loop {
        let found = client(&call).list(request.clone()).await?.into_inner();
        for bans in found.bans.chunk_by(|one, other| one.namespace == other.namespace) {
            let namespace = bans.first().map(|ban| ban.namespace.clone()).unwrap_or_default();
            match client(&call)
                .remove(pb::RemoveBansRequest {
                    bans: bans.to_vec(),
                    namespace,
                    ..Default::default()
                })
                .await
            {
                Err(error) if error.code() != Code::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        if found.next_page_token.is_empty() {
            return no_content();
        }
        request.page_token = found.next_page_token;
    }
}

fn until(sent: &Value) -> Result<Option<Timestamp>, EmqxError> {
    let seconds = match sent {
        _ if sent.is_null() || sent == "infinity" => return Ok(None),
        Value::String(text) => text
            .parse()
            .ok()
            .or_else(|| Some(text.parse::<jiff::Timestamp>().ok()?.as_second())),
        _ => sent.as_i64(),
    };
    let seconds =
        seconds.ok_or_else(|| bad_request("`until` must be Unix seconds, a time as in RFC 3339, or \"infinity\""))?;
    Ok(Some(Timestamp { seconds, nanos: 0 }))
}

fn kind_name(ban: &pb::Ban) -> &'static str {
    match ban.kind() {
        Kind::Address if ban.value.contains('/') => "peerhost_net",
        kind => KINDS
            .into_iter()
            .find(|(_, own)| *own == kind)
            .map_or("", |(name, _)| name),
    }
}

/// EMQX has no field `warnings`, so a usual ban does not get it.
fn shown_with_warnings(added: &pb::AddBansResponse) -> Value {
    let mut ban = added.bans.first().map(shown).unwrap_or_default();
    if !added.warnings.is_empty()
        && let Some(fields) = ban.as_object_mut()
    {
        fields.insert("warnings".to_owned(), json!(added.warnings));
    }
    ban
}

fn shown(ban: &pb::Ban) -> Value {
    let time = |at: Option<Timestamp>| {
        at.and_then(|at| jiff::Timestamp::from_second(at.seconds).ok())
            .map_or("infinity".to_owned(), |at| {
                at.strftime("%Y-%m-%dT%H:%M:%S+00:00").to_string()
            })
    };
    json!({"as": kind_name(ban), "who": ban.value, "by": ban.created_by, "reason": ban.reason, "at": time(ban.created_at), "until": time(ban.until)})
}
