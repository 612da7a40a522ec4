//! `/authorization/sources/built_in_database`: the rules of names, and those of the global chain or a namespace.

use axum::http::StatusCode;
use pbjson_types::FieldMask;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticators_client::AuthenticatorsClient;
use portcullis_client::pb::v1::rule_set::Kind;
use portcullis_client::pb::v1::rule_sets_client::RuleSetsClient;
use portcullis_model::auth::{AclRule, RuleAction};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::lenient::{SentFlag, qos_levels};
use super::paging::{NumberedPage, PAGE_SIZE};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, not_found, ok};
use super::stored_rules;
use crate::channel::Channel;

/// EMQX lists all levels where a rule of Portcullis lists none.
const ALL_QOS: [u32; 3] = [0, 1, 2];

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
    qos: Option<Value>,
    #[serde(default)]
    retain: Value,
    #[serde(flatten)]
    conditions: Map<String, Value>,
}

fn sets(call: &EmqxCall) -> RuleSetsClient<Channel> {
    RuleSetsClient::new(call.channel.clone()).max_decoding_message_size(usize::MAX)
}

/// Deletes the rules for all, and then those of names, which can be exceptions that deny.
pub(super) async fn purge(call: EmqxCall) -> EmqxResult {
    if call.query.get("force") != "true" && stored_rules::is_enabled(&call).await? {
        return Err(bad_request(
            "the source `built_in_database` is enabled: disable it first, or add `?force=true`",
        ));
    }
    write_all(&call, Vec::new()).await?;
    for kind in [Kind::Username, Kind::ClientId] {
        // Half a page of the longest names fits into a request.
        let mut request = pb::ListRuleSetsRequest {
            namespace: call.query.get("ns"),
            kind: kind.into(),
            page_size: PAGE_SIZE / 2,
            ..Default::default()
        };
        loop {
            let mut found = sets(&call).list(request.clone()).await?.into_inner();
            for set in &mut found.sets {
                set.acl.clear();
            }
            write(&call, found.sets, ExistingRules::Replace).await?;
            if found.next_page_token.is_empty() {
                break;
            }
            request.page_token = found.next_page_token;
        }
    }
    no_content()
}

/// The rules of user names, or those of client IDs.
#[derive(Clone, Copy)]
struct RuleList {
    kind: Kind,
    /// The field of an entry that has its name.
    field: &'static str,
}

impl RuleList {
    const USERS: Self = Self {
        kind: Kind::Username,
        field: "username",
    };
    const CLIENTS: Self = Self {
        kind: Kind::ClientId,
        field: "clientid",
    };

    fn of(call: &EmqxCall) -> Result<Self, EmqxError> {
        match call.path("kind").as_str() {
            "users" => Ok(Self::USERS),
            "clients" => Ok(Self::CLIENTS),
            _ => Err(not_found("there are rules for `users`, `clients` and `all`")),
        }
    }
}

/// What a write does with a name that already has rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExistingRules {
    Refuse,
    Replace,
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let RuleList { kind, field } = RuleList::of(&call)?;
    let mut page = NumberedPage::of(&call.query)?;
    let part = call.query.get(&format!("like_{field}"));
    let mut request = pb::ListRuleSetsRequest {
        namespace: call.query.get("ns"),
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
            return ok(&page.to_json(part.is_empty().then_some(found.total_size)));
        }
        request.page_token = found.next_page_token;
    }
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    let RuleList { kind, field } = RuleList::of(&call)?;
    let set = read(&call, kind).await?;
    ok(&json!({field: set.name, "rules": shown(set.acl)}))
}

pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let entries: Vec<SentRuleSet> = call.json().await?;
    let new = entries
        .into_iter()
        .map(|entry| named_set(RuleList::of(&call)?, entry))
        .collect::<Result<_, _>>()?;
    write(&call, new, ExistingRules::Refuse).await
}

pub(super) async fn put(mut call: EmqxCall) -> EmqxResult {
    let entry = call.json().await?;
    let set = named_set(RuleList::of(&call)?, entry)?;
    if set.name != call.path("name") {
        return Err(bad_request("the names in the path and in the body differ"));
    }
    write(&call, vec![set], ExistingRules::Replace).await
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    let set = read(&call, RuleList::of(&call)?.kind).await?;
    write(
        &call,
        vec![pb::RuleSet { acl: Vec::new(), ..set }],
        ExistingRules::Replace,
    )
    .await
}

pub(super) async fn get_all(call: EmqxCall) -> EmqxResult {
    let acl = if call.query.get("ns").is_empty() {
        AuthenticatorsClient::new(call.channel)
            .get_rules(pb::GetRulesRequest::default())
            .await?
            .into_inner()
            .acl
    } else {
        match read(&call, Kind::Namespace).await {
            Err(error) if error.status == StatusCode::NOT_FOUND => Vec::new(),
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
    write_all(&call, converted(rules)?).await
}

pub(super) async fn delete_all(call: EmqxCall) -> EmqxResult {
    write_all(&call, Vec::new()).await
}

async fn write_all(call: &EmqxCall, acl: Vec<pb::AclRule>) -> EmqxResult {
    if !call.query.get("ns").is_empty() {
        let set = pb::RuleSet {
            kind: Kind::Namespace.into(),
            acl,
            ..Default::default()
        };
        return write(call, vec![set], ExistingRules::Replace).await;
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
    let updated = AuthenticatorsClient::new(call.channel.clone())
        .update_rules(request)
        .await?;
    call.warnings.add(&updated.get_ref().warnings);
    no_content()
}

async fn read(call: &EmqxCall, kind: Kind) -> Result<pb::RuleSet, EmqxError> {
    let request = pb::GetRuleSetRequest {
        namespace: call.query.get("ns"),
        kind: kind.into(),
        name: call.path("name"),
        ..Default::default()
    };
    Ok(sets(call).get(request).await?.into_inner())
}

async fn write(call: &EmqxCall, new: Vec<pb::RuleSet>, existing: ExistingRules) -> EmqxResult {
    if !new.is_empty() {
        let request = pb::SetRuleSetsRequest {
            namespace: call.query.get("ns"),
            sets: new,
            only_new: existing == ExistingRules::Refuse,
            ..Default::default()
        };
        let changed = sets(call).set(request).await?;
        call.warnings.add(&changed.get_ref().warnings);
    }
    no_content()
}

fn named_set(list: RuleList, entry: SentRuleSet) -> Result<pb::RuleSet, EmqxError> {
    let RuleList { kind, field } = list;
    let has_both_names = entry.username.is_some() && entry.clientid.is_some();
    let name = if kind == Kind::Username {
        entry.username
    } else {
        entry.clientid
    };
    let name = match name {
        Some(name) if !has_both_names => name,
        _ => return Err(bad_request(format!("an entry has `{field}` and `rules`"))),
    };
    Ok(pb::RuleSet {
        kind: kind.into(),
        name,
        acl: converted(entry.rules)?,
        ..Default::default()
    })
}

fn converted(rules: Vec<SentRule>) -> Result<Vec<pb::AclRule>, EmqxError> {
    let mut acl = Vec::new();
    for (at, sent) in rules.into_iter().enumerate() {
        let rule = converted_rule(sent).map_err(|why| bad_request(format!("rules[{at}]: {why}")))?;
        acl.extend(rule);
    }
    Ok(acl)
}

/// Refuses a rule that would mean something else here than in EMQX. Returns `None` for a rule without a level of QoS, which matches nothing.
fn converted_rule(sent: SentRule) -> Result<Option<pb::AclRule>, String> {
    if let Some(name) = sent.conditions.keys().next() {
        return Err(format!(
            "`{name}` is not supported: a rule has `topic`, `permission`, `action`, `qos` and `retain`"
        ));
    }
    let action = RuleAction::from(sent.action.as_str());
    let retain = match sent.retain {
        any if any.is_null() || any == "all" => None,
        flag => {
            let SentFlag(retain) = flag.try_into().map_err(|_| "`retain` must be true, false or \"all\"")?;
            (action != RuleAction::Subscribe).then_some(retain)
        }
    };
    let mut qos = match &sent.qos {
        Some(levels) => qos_levels(levels).ok_or("each `qos` must be 0, 1 or 2")?,
        None => ALL_QOS.to_vec(),
    };
    if qos.is_empty() {
        return Ok(None);
    }
    if qos == ALL_QOS {
        qos.clear();
    }
    let mut rule = AclRule {
        permission: sent.permission.as_str().into(),
        action,
        topic: sent.topic,
        qos,
        retain,
    };
    if rule.with_long_placeholders() != rule.topic {
        return Err(
            "`%u` and `%c` are text in EMQX 5 but placeholders here: write `${username}`, `${clientid}` or `eq TOPIC`"
                .to_owned(),
        );
    }
    // A topic such as `a/*` looks like a mistake, and needs `eq` here. Without wildcards and placeholders, that means the same.
    let is_plain = !rule.topic.contains(['+', '#', '$']) && !rule.topic.starts_with("eq ") && !rule.topic.is_empty();
    if is_plain && rule.check().is_err() {
        rule.topic.insert_str(0, "eq ");
    }
    rule.check()?;
    Ok(Some(rule.into()))
}

fn shown(acl: Vec<pb::AclRule>) -> Value {
    let show = |rule: AclRule| {
        json!({
            "topic": rule.with_long_placeholders(),
            "permission": rule.permission,
            "action": rule.action,
            "qos": if rule.qos.is_empty() { &ALL_QOS[..] } else { &rule.qos },
            "retain": rule.retain.map_or(json!("all"), Value::from),
        })
    };
    acl.into_iter().map(AclRule::from).map(show).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A valid rule with one field changed.
    fn rule_with(field: &str, value: Value) -> SentRule {
        let mut rule = json!({"topic": "t", "permission": "allow", "action": "publish"});
        rule[field] = value;
        serde_json::from_value(rule).unwrap()
    }

    #[test]
    fn rules_are_shown_as_they_were_sent() {
        let sent = json!([
            {"topic": "t/${clientid}", "permission": "allow", "action": "all", "qos": [0, 1, 2], "retain": "all"},
            {"topic": "t/#", "permission": "deny", "action": "publish", "qos": [1], "retain": false},
        ]);
        let acl = converted(serde_json::from_value(sent.clone()).unwrap()).unwrap();
        assert!(acl[0].qos.is_empty());
        assert_eq!(shown(acl), sent);
    }

    #[test]
    fn a_subscription_ignores_retain() {
        let mut sent = rule_with("action", json!("subscribe"));
        sent.retain = json!(true);
        assert_eq!(converted_rule(sent).unwrap().unwrap().retain, None);
    }

    #[test]
    fn a_rule_that_would_mean_something_else_is_refused_with_its_position() {
        for (field, value, expected) in [
            ("ipaddr", json!("10.0.0.1"), "`ipaddr` is not supported"),
            ("topic", json!("t/%u"), "text in EMQX 5"),
            ("qos", json!(["one"]), "0, 1 or 2"),
            ("qos", json!([3]), "0, 1 or 2"),
            ("retain", json!("yes"), "`retain` must be"),
            ("permission", json!("maybe"), "`allow` or `deny`"),
        ] {
            let rules = vec![rule_with("topic", json!("valid")), rule_with(field, value)];
            let error = converted(rules).unwrap_err();
            assert!(error.message.starts_with("rules[1]: "), "{error:?}");
            assert!(error.message.contains(expected), "{error:?}");
        }
    }

    #[test]
    fn an_entry_has_only_the_name_of_its_list() {
        let set = |list, entry: &Value| named_set(list, serde_json::from_value(entry.clone()).unwrap());
        let user = json!({"username": "ann", "rules": []});
        let client = json!({"clientid": "c1", "rules": []});
        let both = json!({"username": "ann", "clientid": "c1", "rules": []});
        assert_eq!(set(RuleList::USERS, &user).unwrap().name, "ann");
        assert_eq!(set(RuleList::CLIENTS, &client).unwrap().kind(), Kind::ClientId);
        assert!(set(RuleList::USERS, &client).is_err());
        assert!(set(RuleList::CLIENTS, &both).is_err());
    }
}
