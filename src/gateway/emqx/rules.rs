//! `/authorization/sources/built_in_database`: the rules of names, and those of the global chain or a namespace.

use pbjson_types::FieldMask;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticators_client::AuthenticatorsClient;
use portcullis_client::pb::v1::rule_set::Kind;
use portcullis_client::pb::v1::rule_sets_client::RuleSetsClient;
use portcullis_model::auth::AclRule;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::paging::{PAGE_SIZE, Page};
use super::request::{Caller, EmqxError, Reply, bad_request, no_content, not_found, ok};
use crate::channel::Channel;

const SOURCE: &str = "built_in_database";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    username: Option<String>,
    clientid: Option<String>,
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Rule {
    topic: String,
    permission: String,
    action: String,
    qos: Option<Vec<u32>>,
    #[serde(default)]
    retain: Value,
    #[serde(flatten)]
    conditions: Map<String, Value>,
}

fn sets(caller: &Caller) -> RuleSetsClient<Channel> {
    RuleSetsClient::new(caller.channel.clone()).max_decoding_message_size(usize::MAX)
}

fn source() -> Value {
    json!({"type": SOURCE, "enable": true})
}

pub(super) async fn list_sources(_: Caller) -> Reply {
    ok(&json!({"sources": [source()]}))
}

pub(super) async fn get_source(_: Caller) -> Reply {
    ok(&source())
}

/// The source always exists.
pub(super) async fn put_source(mut caller: Caller) -> Reply {
    let sent: Map<String, Value> = caller.json().await?;
    if sent.get("type").is_none_or(|kind| kind != SOURCE) || sent.get("enable").is_some_and(|enable| enable != true) {
        return Err(bad_request(
            "the only source is `built_in_database`, and it is always enabled",
        ));
    }
    no_content()
}

pub(super) async fn purge(_: Caller) -> Reply {
    Err(bad_request(
        "the source is always enabled, so its rules can only be deleted one by one",
    ))
}

/// The kind of the path, and the field that has the name.
fn kind_of(caller: &Caller) -> Result<(Kind, &'static str), EmqxError> {
    match caller.path("kind").as_str() {
        "users" => Ok((Kind::Username, "username")),
        "clients" => Ok((Kind::ClientId, "clientid")),
        _ => Err(not_found("there are rules for `users`, `clients` and `all`")),
    }
}

pub(super) async fn list(caller: Caller) -> Reply {
    let ((kind, field), mut page) = (kind_of(&caller)?, Page::of(&caller)?);
    let part = caller.query(&format!("like_{field}"));
    let mut request = pb::ListRuleSetsRequest {
        namespace: caller.query("ns"),
        kind: kind.into(),
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    loop {
        let found = sets(&caller).list(request.clone()).await?.into_inner();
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

pub(super) async fn get(caller: Caller) -> Reply {
    let (kind, field) = kind_of(&caller)?;
    let set = read(&caller, kind).await?;
    ok(&json!({field: set.name, "rules": shown(set.acl)}))
}

pub(super) async fn create(mut caller: Caller) -> Reply {
    let entries: Vec<Entry> = caller.json().await?;
    let new = entries
        .into_iter()
        .map(|entry| named_set(&caller, entry))
        .collect::<Result<_, _>>()?;
    write(&caller, new, true).await
}

pub(super) async fn put(mut caller: Caller) -> Reply {
    let entry = caller.json().await?;
    let set = named_set(&caller, entry)?;
    if set.name != caller.path("name") {
        return Err(bad_request("the names in the path and in the body differ"));
    }
    write(&caller, vec![set], false).await
}

pub(super) async fn delete(caller: Caller) -> Reply {
    let set = read(&caller, kind_of(&caller)?.0).await?;
    write(&caller, vec![pb::RuleSet { acl: Vec::new(), ..set }], false).await
}

pub(super) async fn get_all(caller: Caller) -> Reply {
    let acl = if caller.query("ns").is_empty() {
        AuthenticatorsClient::new(caller.channel)
            .get_rules(pb::GetRulesRequest::default())
            .await?
            .into_inner()
            .acl
    } else {
        match read(&caller, Kind::Namespace).await {
            Err(error) if error.code == "NOT_FOUND" => Vec::new(),
            set => set?.acl,
        }
    };
    ok(&json!({"rules": shown(acl)}))
}

pub(super) async fn set_all(mut caller: Caller) -> Reply {
    let Entry {
        username: None,
        clientid: None,
        rules,
    } = caller.json().await?
    else {
        return Err(bad_request("the rules for all have no `username` or `clientid`"));
    };
    write_all(caller, converted(rules)?).await
}

pub(super) async fn delete_all(caller: Caller) -> Reply {
    write_all(caller, Vec::new()).await
}

async fn write_all(caller: Caller, acl: Vec<pb::AclRule>) -> Reply {
    if !caller.query("ns").is_empty() {
        return write(
            &caller,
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
    AuthenticatorsClient::new(caller.channel).update_rules(request).await?;
    no_content()
}

async fn read(caller: &Caller, kind: Kind) -> Result<pb::RuleSet, EmqxError> {
    let request = pb::GetRuleSetRequest {
        namespace: caller.query("ns"),
        kind: kind.into(),
        name: caller.path("name"),
        ..Default::default()
    };
    Ok(sets(caller).get(request).await?.into_inner())
}

async fn write(caller: &Caller, new: Vec<pb::RuleSet>, only_new: bool) -> Reply {
    if !new.is_empty() {
        sets(caller)
            .set(pb::SetRuleSetsRequest {
                namespace: caller.query("ns"),
                sets: new,
                only_new,
                ..Default::default()
            })
            .await?;
    }
    no_content()
}

fn named_set(caller: &Caller, entry: Entry) -> Result<pb::RuleSet, EmqxError> {
    let (kind, field) = kind_of(caller)?;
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
fn converted(rules: Vec<Rule>) -> Result<Vec<pb::AclRule>, EmqxError> {
    let convert = |sent: Rule| {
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
