//! RabbitMQ: its plugin `rabbitmq_auth_backend_http`.
//!
//! Routing keys of `amq.topic` are topics. Rules name other resources as `$vhost/NAME`, `$queue/NAME` and `$exchange/NAME`.
//! Each question also has an exact form for the rules that begin with `$amqp/`.

use axum::extract::Request;
use axum::response::IntoResponse as _;
use portcullis_model::auth::{Access, Action, AmqpRight, LoginOutcome, RABBITMQ_TAGS_ATTRIBUTE};

use super::call::{AdapterCall, CallError, CallResult, HttpResult};
use super::messages::RequestFields;
use crate::login::{LoginError, QueueUse};
use crate::permissions::ServerNamedQueue;

/// RabbitMQ gives a queue that is declared without a name a random one with this prefix.
///
/// The queues of STOMP subscriptions get no owner, and need a rule: a client can compute or choose their names.
const SERVER_NAMED_PREFIX: &str = "amq.gen-";

/// The tags that the attribute `rabbitmq_tags` can give. The list is fixed, because RabbitMQ never frees the memory of a tag.
const TAGS: [&str; 5] = [
    "administrator",
    "impersonator",
    "management",
    "monitoring",
    "policymaker",
];

/// The tag of a client that has sent another user name than its token has. RabbitMQ sends the tags with each question.
const ALIAS_TAG: &str = "portcullis_alias";

pub(super) async fn serve(mut call: AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    if !matches!(endpoint, "user" | "vhost" | "resource" | "topic") {
        return Ok(call.refuse_path());
    }
    let result = decide(&mut call, endpoint, request).await;
    // Most versions take any text after `deny` for an error.
    Ok(call
        .outcome(result)?
        .unwrap_or_else(|| "deny".to_owned())
        .into_response())
}

async fn decide(call: &mut AdapterCall<'_>, endpoint: &str, request: Request) -> CallResult<String> {
    let fields = RequestFields::read(call, request).await?;
    call.past_login.is_tagged = Some(fields.text(&["tags"])?.split(' ').any(|tag| tag == ALIAS_TAG));
    // Each virtual host has its own client IDs.
    let virtual_host = fields.text(&["vhost"])?;
    if !virtual_host.is_empty() && !fields.client()?.client_id.is_empty() {
        call.past_login.session_scope = Some(virtual_host.to_owned());
    }

    let accesses = match endpoint {
        "user" => return log_in(call, &fields).await,
        "vhost" => vhost(&fields)?,
        "resource" => resource_with_owner(call, &fields).await?,
        _ => topic(&fields)?,
    };
    call.authorize(fields.client()?, accesses).await?;
    Ok("allow".to_owned())
}

/// The virtual host does not select the chain: clients choose it, and AMQP logins do not have it yet.
async fn log_in(call: &AdapterCall<'_>, fields: &RequestFields) -> CallResult<String> {
    let mut client = fields.client()?;
    // RabbitMQ leaves the field out only if it has checked the name itself. Any client can send an empty password, or `none`.
    client.is_named_by_rabbitmq = client.password.is_none() && fields.0.get("password").is_none();
    let response = call.exchange(client).await?;
    let LoginOutcome::Allow(identity) = response.decision.outcome else {
        return Err(CallError::Denied);
    };
    let tags = identity
        .client_attrs
        .get(RABBITMQ_TAGS_ATTRIBUTE)
        .map_or("", String::as_str);
    let tags = tags.split([' ', ',']).filter(|tag| TAGS.contains(tag));
    let tags = tags.chain(response.is_tagged.then_some(ALIAS_TAG));
    Ok(tags.fold("allow".to_owned(), |text, tag| text + " " + tag))
}

async fn resource_with_owner(call: &AdapterCall<'_>, fields: &RequestFields) -> CallResult<Vec<Access>> {
    let accesses = resource(fields)?;
    if is_own_server_named_queue(call, fields, &accesses).await? {
        return Ok(accesses.into_iter().map(given_by_default).collect());
    }
    Ok(accesses)
}

async fn is_own_server_named_queue(
    call: &AdapterCall<'_>,
    fields: &RequestFields,
    accesses: &[Access],
) -> CallResult<bool> {
    let queue = ServerNamedQueue {
        vhost: fields.text(&["vhost"])?,
        name: fields.text(&["name"])?,
    };
    if fields.text(&["resource"])? != "queue" || !queue.name.starts_with(SERVER_NAMED_PREFIX) {
        return Ok(false);
    }
    let usage = match fields.text(&["permission"])? {
        "configure" => QueueUse::DeclareOrDelete,
        _ => QueueUse::ReadOrBind,
    };
    let mut request = call.request(fields.client()?);
    request.accesses = accesses.to_vec();
    match call.login.owns_queue(request, queue, usage).await {
        Ok(is_owner) => Ok(is_owner),
        Err(error @ LoginError::Undecided { .. }) => Err(error.into()),
        // The authorization that follows refuses the request too, and lists it among the denials.
        Err(_) => Ok(false),
    }
}

fn vhost(fields: &RequestFields) -> CallResult<Vec<Access>> {
    let name = fields.text(&["vhost"])?;
    if name.is_empty() {
        return Err(CallError::malformed("vhost", "is missing"));
    }
    let right = AmqpRight {
        is_given_by_default: name == "/",
        ..amqp_right(&[name, "connect"])
    };
    Ok(vec![with_right(
        free_form(Action::Subscribe, format!("$vhost/{name}")),
        right,
    )])
}

fn amqp_right(levels: &[&str]) -> AmqpRight {
    AmqpRight {
        levels: levels.iter().map(|level| (*level).to_owned()).collect(),
        is_given_by_default: false,
    }
}

fn with_right(access: Access, right: AmqpRight) -> Access {
    Access {
        amqp: Some(Box::new(right)),
        ..access
    }
}

fn given_by_default(mut access: Access) -> Access {
    if let Some(right) = &mut access.amqp {
        right.is_given_by_default = true;
    }
    access
}

fn resource(fields: &RequestFields) -> CallResult<Vec<Access>> {
    let kind = fields.text(&["resource"])?;
    let name = fields.text(&["name"])?;
    let client_id = fields.text(&["client_id"])?;
    let permission = fields.text(&["permission"])?;
    let is_given_by_default = match (kind, permission) {
        // RabbitMQ asks about each routing key too.
        ("exchange", "read" | "write") if name == "amq.topic" => true,
        // Only MQTT clients have a client ID. They use this exchange only for a delayed will, whose topic RabbitMQ asks about next.
        ("exchange", "write") => name == "amq.default" && !client_id.is_empty(),
        ("queue", _) => is_own_mqtt_queue(name, client_id),
        _ => false,
    };
    let actions: &[Action] = match (kind, permission) {
        ("exchange" | "queue", "read") => &[Action::Subscribe],
        ("exchange" | "queue", "write") => &[Action::Publish],
        ("exchange" | "queue", "configure") => &[Action::Publish, Action::Subscribe],
        ("exchange" | "queue", _) => {
            return Err(CallError::malformed("permission", "must be configure, read or write"));
        }
        _ => return Err(CallError::malformed("resource", "must be exchange or queue")),
    };
    let right = AmqpRight {
        is_given_by_default,
        ..amqp_right(&[fields.text(&["vhost"])?, permission, name])
    };
    let access = |action: &Action| with_right(dotted(*action, &format!("${kind}/{name}")), right.clone());
    Ok(actions.iter().map(access).collect())
}

fn is_own_mqtt_queue(name: &str, client_id: &str) -> bool {
    if client_id.is_empty() {
        return false;
    }
    let after = |prefix| name.strip_prefix(prefix)?.strip_prefix(client_id);
    matches!(after("mqtt-subscription-"), Some("qos0" | "qos1")) || after("mqtt-will-") == Some("")
}

fn topic(fields: &RequestFields) -> CallResult<Vec<Access>> {
    let key = fields.text(&["routing_key"])?;
    let access = match fields.text(&["permission"])? {
        "write" => dotted(Action::Publish, key),
        "read" => dotted(Action::Subscribe, &with_mqtt_wildcards(key)),
        _ => return Err(CallError::malformed("permission", "must be read or write")),
    };
    let right = amqp_right(&[fields.text(&["vhost"])?, "topic", fields.text(&["name"])?, key]);
    Ok(vec![with_right(access, right)])
}

/// AMQP allows `#` anywhere. A filter that ends there matches at least as much.
fn with_mqtt_wildcards(key: &str) -> String {
    let mut words: Vec<_> = key
        .split('.')
        .map(|word| if word == "*" { "+" } else { word })
        .collect();
    if let Some(at) = words.iter().position(|word| *word == "#") {
        words.truncate(at + 1);
    }
    words.join(".")
}

fn dotted(action: Action, name: &str) -> Access {
    Access {
        dots_are_slashes: true,
        ..free_form(action, name.replace('.', "/"))
    }
}

fn free_form(action: Action, name: String) -> Access {
    Access {
        is_free_form: true,
        ..Access::new(action, name)
    }
}
