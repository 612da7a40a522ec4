//! `/authorization/sources/built_in_database`: the rules of names, and those of the global chain or a namespace.

use pbjson_types::FieldMask;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticators_client::AuthenticatorsClient;
use portcullis_client::pb::v1::rule_set::Kind;
use portcullis_client::pb::v1::rule_sets_client::RuleSetsClient;
use portcullis_model::auth::AclRule;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::paging::{NumberedPage, PAGE_SIZE};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, not_found, ok};
use crate::channel::Channel;

const SOURCE: &str = "built_in_database";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SentRuleSet {
    username: Option<String>,
    clientid: Option<String>,
    rules: Vec<SentRule>,
}

#[derive(Deserialize)]
struct SentRule {
    topic: String,
    permission: String,
    action: String,
    qos: Option<Vec<u32>>,
    #[serde(default)]
    retain: Value,
    #[serde(flatten)]
    conditions: Map<String, Value>,
}

fn sets(call: &EmqxCall) -> RuleSetsClient<Channel> {
    RuleSetsClient::new(call.channel.clone()).max_decoding_message_size(usize::MAX)
}

fn source() -> Value {
    json!({"type": SOURCE, "enable": true})
}

pub(super) async fn list_sources(_: EmqxCall) -> EmqxResult {
    ok(&json!({"sources": [source()]}))
}

pub(super) async fn get_source(_: EmqxCall) -> EmqxResult {
    ok(&source())
}

/// The source always exists.
pub(super) async fn put_source(mut call: EmqxCall) -> EmqxResult {
    let sent: Map<String, Value> = call.json().await?;
    if sent.get("type").is_none_or(|kind| kind != SOURCE) || sent.get("enable").is_some_and(|enable| enable != true) {
        return Err(bad_request(
            "the only source is `built_in_database`, and it is always enabled",
        ));
    }
    no_content()
}

pub(super) async fn purge(_: EmqxCall) -> EmqxResult {
    Err(bad_request(
        "the source is always enabled, so its rules can only be deleted one by one",
    ))
}

/// The kind of the path, and the field that has the name.
fn kind_of(call: &EmqxCall) -> Result<(Kind, &'static str), EmqxError> {
    match call.path("kind").as_str() {
        "users" => Ok((Kind::Username, "username")),
        "clients" => Ok((Kind::ClientId, "clientid")),
        _ => Err(not_found("there are rules for `users`, `clients` and `all`")),
    }
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let ((kind, field), mut page) = (kind_of(&call)?, NumberedPage::of(&call)?);
    let part = call.query(&format!("like_{field}"));
    let mut request = pb::ListRuleSetsRequest {
        namespace: call.query("ns"),
        kind: kind.into(),
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    loop {
        let found = sets(&call).list(request.clone()).await?.into_inner();
        page.add(
            found.sets.into_iter().filter(|set| set.name.contains(&part)),
            |set| json!({field: set.name, "rules": shown(set.acl)}),
        );
        if found.next_page_token.is_empty() || page.has_next() {
            return page.reply(part.is_empty().then_some(found.total_size));
        }
        request.page_token = found.next_page_token;
    }
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    let (kind, field) = kind_of(&call)?;
    let set = read(&call, kind).await?;
    ok(&json!({field: set.name, "rules": shown(set.acl)}))
}

pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let entries: Vec<SentRuleSet> = call.json().await?;
    let new = entries
        .into_iter()
        .map(|entry| named_set(&call, entry))
        .collect::<Result<_, _>>()?;
    write(&call, new, true).await
}

pub(super) async fn put(mut call: EmqxCall) -> EmqxResult {
    let entry = call.json().await?;
    let set = named_set(&call, entry)?;
    if set.name != call.path("name") {
        return Err(bad_request("the names in the path and in the body differ"));
    }
    write(&call, vec![set], false).await
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    let set = read(&call, kind_of(&call)?.0).await?;
    write(&call, vec![pb::RuleSet { acl: Vec::new(), ..set }], false).await
}

pub(super) async fn get_all(call: EmqxCall) -> EmqxResult {
    let acl = if call.query("ns").is_empty() {
        AuthenticatorsClient::new(call.channel)
            .get_rules(pb::GetRulesRequest::default())
            .await?
            .into_inner()
            .acl
    } else {
        match read(&call, Kind::Namespace).await {
            Err(error) if error.code == "NOT_FOUND" => Vec::new(),
            set => set?.acl,
        }
    };
    ok(&json!({"rules": shown(acl)}))
}

pub(super) async fn set_all(mut call: EmqxCall) -> EmqxResult {
    let SentRuleSet {
        username: None,
        clientid: None,
        rules,
    } = call.json().await?
    else {
        return Err(bad_request("the rules for all have no `username` or `clientid`"));
    };
    write_all(call, converted(rules)?).await
}

pub(super) async fn delete_all(call: EmqxCall) -> EmqxResult {
    write_all(call, Vec::new()).await
}

async fn write_all(call: EmqxCall, acl: Vec<pb::AclRule>) -> EmqxResult {
    if !call.query("ns").is_empty() {
        return write(
            &call,
            vec![pb::RuleSet {
                kind: Kind::Namespace.into(),
                acl,
                ..Default::default()
            }],
            false,
        )
        .await;
    }
    let request = pb::UpdateRulesRequest {
        rules: Some(pb::ChainRules {
            acl,
            ..Default::default()
        }),
        update_mask: Some(FieldMask {
            paths: vec!["acl".into()],
        }),
        ..Default::default()
    };
    AuthenticatorsClient::new(call.channel).update_rules(request).await?;
    no_content()
}

async fn read(call: &EmqxCall, kind: Kind) -> Result<pb::RuleSet, EmqxError> {
    let request = pb::GetRuleSetRequest {
        namespace: call.query("ns"),
        kind: kind.into(),
        name: call.path("name"),
        ..Default::default()
    };
    Ok(sets(call).get(request).await?.into_inner())
}

async fn write(call: &EmqxCall, new: Vec<pb::RuleSet>, only_new: bool) -> EmqxResult {
    if !new.is_empty() {
        sets(call)
            .set(pb::SetRuleSetsRequest {
                namespace: call.query("ns"),
                sets: new,
                only_new,
                ..Default::default()
            })
            .await?;
    }
    no_content()
}

fn named_set(call: &EmqxCall, entry: SentRuleSet) -> Result<pb::RuleSet, EmqxError> {
    let (kind, field) = kind_of(call)?;
    let ((Kind::Username, Some(name), None) | (Kind::ClientId, None, Some(name))) =
        (kind, entry.username, entry.clientid)
    else {
        return Err(bad_request(format!("an entry has `{field}` and `rules`")));
    };
    Ok(pb::RuleSet {
        kind: kind.into(),
        name,
        acl: converted(entry.rules)?,
        ..Default::default()
    })
}

/// Refuses what would mean something else here.
fn converted(rules: Vec<SentRule>) -> Result<Vec<pb::AclRule>, EmqxError> {
    let convert = |sent: SentRule| {
        if let Some(name) = sent.conditions.keys().next() {
            return Err(format!(
                "`{name}` is not supported: a rule has `topic`, `permission`, `action`, `qos` and `retain`"
            ));
        }
        let retain = match sent.retain {
            Value::Bool(retain) => Some(retain).filter(|_| sent.action != "subscribe"),
            other if other.is_null() || other == "all" => None,
            _ => return Err("`retain` must be true, false or \"all\"".to_owned()),
        };
        let qos = match sent.qos {
            Some(levels) if levels.is_empty() => return Err("`qos` must not be empty".to_owned()),
            levels => levels.filter(|levels| *levels != [0, 1, 2]).unwrap_or_default(),
        };
        let rule = AclRule {
            permission: sent.permission.as_str().into(),
            action: sent.action.as_str().into(),
            topic: sent.topic,
            qos,
            retain,
        };
        if rule.with_long_placeholders() != rule.topic {
            return Err("`%u` and `%c` are text in EMQX 5 but placeholders here: write `${username}`, `${clientid}` or `eq TOPIC`".to_owned());
        }
        rule.check().map(|()| rule.into())
    };
    (0..)
        .zip(rules)
        .map(|(at, rule): (usize, _)| convert(rule).map_err(|why| bad_request(format!("rules[{at}]: {why}"))))
        .collect()
}

fn shown(acl: Vec<pb::AclRule>) -> Value {
    let show = |rule: AclRule| {
        json!({
            "topic": rule.with_long_placeholders(),
            "permission": rule.permission,
            "action": rule.action,
            "qos": if rule.qos.is_empty() { &[0, 1, 2][..] } else { &rule.qos },
            "retain": rule.retain.map_or(json!("all"), Value::from),
        })
    };
    acl.into_iter().map(AclRule::from).map(show).collect()
}
