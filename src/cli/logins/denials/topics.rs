//! The table of denied topics.

use portcullis_client::pb::v1::{ListTopicDenialsResponse, TopicDenial};

use super::age;
use crate::cli::terminal::output::{Column, brief, list, note, time, yes_no};

const COLUMNS: &[Column<TopicDenial>] = &[
    ("TIME", |denial| time(denial.time.as_ref())),
    ("AGO", |denial| age(denial.time)),
    ("USER", |denial| match denial.username.as_str() {
        "" => denial.client_id.clone(),
        name => name.to_owned(),
    }),
    ("ACTION", |denial| denial.action().as_str_name().to_lowercase()),
    ("TOPIC", |denial| denial.topic.clone()),
    ("COUNT", |denial| denial.count.to_string()),
    ("DENIED BY", |denial| denial.denied_by.clone()),
    ("RULE", |denial| denial.rule.clone()),
    ("QOS", |denial| {
        denial.qos.map(|qos| qos.to_string()).unwrap_or_default()
    }),
    ("RETAIN", |denial| denial.retain.map(yes_no).unwrap_or_default()),
    ("CHAIN", |denial| denial.chain.clone()),
    ("CLIENT ID", |denial| denial.client_id.clone()),
    ("FROM", |denial| denial.peer_host.clone()),
    ("NAMESPACE", |denial| denial.namespace.clone()),
];
const WIDE: &[&str] = &[
    "TIME",
    "RULE",
    "QOS",
    "RETAIN",
    "CHAIN",
    "CLIENT ID",
    "FROM",
    "NAMESPACE",
];

pub(super) fn table(denials: &[TopicDenial]) -> String {
    list(&brief(COLUMNS, WIDE), denials)
}

pub(super) fn note_older(found: &ListTopicDenialsResponse) {
    if !found.next_page_token.is_empty() {
        note("There are older denied topics. Use --limit, --client or --topic.");
    }
}
