//! `/banned`: bans of user names, client IDs and addresses.

use axum::http::StatusCode;
use pbjson_types::Timestamp;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::bans_client::BansClient;
use regex::{Regex, RegexBuilder};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Code;

use super::paging::{NumberedPage, PAGE_SIZE};
use super::query::QueryParameters;
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, ok};
use crate::channel::Channel;

/// EMQX's name for each kind of ban.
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

/// Selects the bans of one kind whose value matches a pattern.
struct BanFilter {
    kind_name: &'static str,
    pattern: Regex,
}

impl BanFilter {
    /// Reads a parameter such as `username`, which has a value, or `like_username`, which has a regular expression.
    fn of(query: &QueryParameters) -> Result<Option<Self>, EmqxError> {
        let mut patterns = Vec::new();
        for (name, _) in KINDS {
            let exact = query.get(name);
            if !exact.is_empty() {
                patterns.push((name, format!("^{}$", regex::escape(&exact))));
            }
            let like = query.get(&format!("like_{name}"));
            if !like.is_empty() {
                patterns.push((name, like));
            }
        }

        let invalid = || bad_request("give at most one filter, and a valid regular expression for `like_…`");
        if patterns.len() > 1 {
            return Err(invalid());
        }
        let Some((kind_name, pattern)) = patterns.pop() else {
            return Ok(None);
        };
        let pattern = RegexBuilder::new(&pattern)
            .size_limit(MAX_PATTERN_BYTES)
            .build()
            .map_err(|_| invalid())?;
        Ok(Some(Self { kind_name, pattern }))
    }

    fn matches(&self, ban: &pb::Ban) -> bool {
        kind_name(ban) == self.kind_name && self.pattern.is_match(&ban.value)
    }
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
    let mut page = NumberedPage::of(&call.query)?;
    let filter = BanFilter::of(&call.query)?;
    let mut request = pb::ListBansRequest {
        namespace: call.query.get("ns"),
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    loop {
        let found = client(&call).list(request.clone()).await?.into_inner();
        let fits = |ban: &&pb::Ban| filter.as_ref().is_none_or(|filter| filter.matches(ban));
        page.add(found.bans.iter().filter(fits), shown);
        if found.next_page_token.is_empty() {
            let count = page.seen();
            return ok(&page.to_json(Some(count)));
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
    let request = pb::AddBansRequest {
        bans: vec![ban],
        namespace: call.query.get("ns"),
        only_new: true,
        ..Default::default()
    };
    match client(&call).add(request).await {
        Err(error) if error.code() == Code::AlreadyExists => Err(EmqxError {
            status: StatusCode::BAD_REQUEST,
            ..error.into()
        }),
        added => {
            let added = added?.into_inner();
            call.warnings.add(&added.warnings);
            ok(&shown_with_warnings(&added))
        }
    }
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    let bans = vec![subject(&call.path("as"), call.path("who"))?];
    let request = pb::RemoveBansRequest {
        bans,
        namespace: call.query.get("ns"),
        ..Default::default()
    };
    client(&call).remove(request).await?;
    no_content()
}

pub(super) async fn delete_all(call: EmqxCall) -> EmqxResult {
    // Half a page of the longest values fits into a request.
    let mut request = pb::ListBansRequest {
        namespace: call.query.get("ns"),
        page_size: PAGE_SIZE / 2,
        ..Default::default()
    };
    loop {
        let found = client(&call).list(request.clone()).await?.into_inner();
        for bans in found.bans.chunk_by(|one, other| one.namespace == other.namespace) {
            let namespace = bans.first().map(|ban| ban.namespace.clone()).unwrap_or_default();
            let removal = pb::RemoveBansRequest {
                bans: bans.to_vec(),
                namespace,
                ..Default::default()
            };
            match client(&call).remove(removal).await {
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

/// Reads the end of a ban. Returns `None` for a ban without an end.
fn until(sent: &Value) -> Result<Option<Timestamp>, EmqxError> {
    if sent.is_null() || sent == "infinity" {
        return Ok(None);
    }
    let seconds = match sent {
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
    if added.is_doubtful
        && let Some(fields) = ban.as_object_mut()
    {
        fields.insert("warnings".to_owned(), json!(added.warnings));
    }
    ban
}

fn shown_time(time: Option<Timestamp>) -> String {
    match time.and_then(|time| jiff::Timestamp::from_second(time.seconds).ok()) {
        Some(time) => time.strftime("%Y-%m-%dT%H:%M:%S+00:00").to_string(),
        None => "infinity".to_owned(),
    }
}

fn shown(ban: &pb::Ban) -> Value {
    json!({
        "as": kind_name(ban),
        "who": ban.value,
        "by": ban.created_by,
        "reason": ban.reason,
        "at": shown_time(ban.created_at),
        "until": shown_time(ban.until),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ban(kind: &str, value: &str) -> pb::Ban {
        subject(kind, value.to_owned()).unwrap()
    }

    #[test]
    fn a_ban_is_shown_with_the_kind_that_was_sent() {
        for (kind, value) in [
            ("username", "a/b"),
            ("clientid", "c"),
            ("peerhost", "10.0.0.1"),
            ("peerhost_net", "10.0.0.0/8"),
        ] {
            assert_eq!(shown(&ban(kind, value))["as"], kind);
        }
        let error = subject("clientid_re", "c.*".to_owned()).unwrap_err();
        assert!(error.message.contains("regular expression"), "{error:?}");
    }

    #[test]
    fn a_ban_ends_at_unix_seconds_at_a_date_or_never() {
        let end = |sent: Value| until(&sent).map(shown_time);
        for sent in [
            json!(4_102_444_800_u64),
            json!("4102444800"),
            json!("2100-01-01T01:00:00+01:00"),
        ] {
            assert_eq!(end(sent).unwrap(), "2100-01-01T00:00:00+00:00");
        }
        for sent in [Value::Null, json!("infinity")] {
            assert_eq!(end(sent).unwrap(), "infinity");
        }
        for sent in [json!("tomorrow"), json!(1.5), json!(true)] {
            assert_eq!(end(sent).unwrap_err().code, "BAD_REQUEST");
        }
    }

    #[test]
    fn a_list_has_one_filter_for_a_whole_value_or_a_pattern() {
        let filter = |query| BanFilter::of(&QueryParameters::parse(query));
        let exact = filter("username=a.c").unwrap().unwrap();
        assert!(exact.matches(&ban("username", "a.c")));
        assert!(!exact.matches(&ban("username", "abc")));
        assert!(!exact.matches(&ban("username", "a.cd")));
        assert!(!exact.matches(&ban("clientid", "a.c")));

        let like = filter("like_username=a.c").unwrap().unwrap();
        assert!(like.matches(&ban("username", "abcd")));

        assert!(filter("username=").unwrap().is_none());
        assert!(filter("username=a&clientid=b").is_err());
        assert!(filter("like_username=(").is_err());
    }
}
