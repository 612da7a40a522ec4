//! Formats authenticators, their status and their backends as tables.

use portcullis_backends::kind;
use portcullis_client::pb::v1::{
    Authenticator, AuthenticatorStatus, Backend, EveryNodeResponse, Latency, ListAuthenticatorsResponse,
    ListBackendsResponse, Metrics, NodeAuthenticatorStatus, NodeOutcome, NodeTest, TestAuthenticatorResponse,
    TrustedAuthority,
};
use serde_json::Value;

use super::patch::child;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{
    Column, OutputFormat, author, brief, details, fields, join, list, normalize, note, span, time, warn, yes_no,
};

const COLUMNS: &[Column<Authenticator>] = &[
    ("CHAIN", |authenticator| authenticator.chain.clone()),
    ("ID", |authenticator| authenticator.id.clone()),
    ("ENABLED", |authenticator| yes_no(authenticator.enabled())),
    ("ON FAILURE", |authenticator| {
        authenticator.on_failure().as_str_name().to_ascii_lowercase()
    }),
    ("TIMEOUT", |authenticator| span(authenticator.timeout.as_ref())),
    ("PRECONDITION", |authenticator| authenticator.precondition.clone()),
    ("REVISION", |authenticator| authenticator.revision.to_string()),
];
const DETAIL_COLUMNS: &[Column<Authenticator>] = &[
    ("MECHANISM", |authenticator| authenticator.mechanism.clone()),
    ("BACKEND", |authenticator| authenticator.backend.clone()),
    ("UPDATED", |authenticator| time(authenticator.updated_at.as_ref())),
    ("UPDATED BY", |authenticator| {
        author(&authenticator.updated_by, &authenticator.updated_by_name)
    }),
];
const AUTHORITY_COLUMNS: &[Column<TrustedAuthority>] = &[
    ("TRUSTED CA", |authority| authority.subject.clone()),
    ("EXPIRES", |authority| time(authority.expires_at.as_ref())),
];

pub(super) fn authenticator_list(response: &ListAuthenticatorsResponse) -> String {
    list(&brief(COLUMNS, &["TIMEOUT", "REVISION"]), &response.authenticators)
}

pub(super) fn settings_of(authenticator: &Authenticator) -> Value {
    let mut settings = serde_json::to_value(authenticator.settings.clone().unwrap_or_default()).unwrap_or_default();
    normalize(&mut settings);
    settings
}

/// A terminal shows the settings with the keys that `--set` takes.
pub(super) fn authenticator_details(authenticator: &Authenticator) -> String {
    let mut head = details(&[COLUMNS, DETAIL_COLUMNS].concat(), authenticator);
    if !authenticator.authorities.is_empty() {
        head = format!("{head}\n\n{}", list(AUTHORITY_COLUMNS, &authenticator.authorities));
    }
    let settings = settings_of(authenticator);
    let schema = kind(&authenticator.mechanism, &authenticator.backend).map_or(&Value::Null, |kind| &kind.schema);
    match screen().stdout {
        Some(_) => format!("{head}\n\nSettings:\n{}", fields(flatten("", &settings, schema))),
        None => format!("{head}\nsettings {settings:#}"),
    }
}

/// The value of a setting as `--set` takes it. A duration is a number of seconds, and gets its unit.
pub(super) fn shown_value(value: &Value, schema: &Value) -> String {
    match value {
        Value::String(text) => text.replace(['\n', '\r', '\t'], " "),
        Value::Number(seconds) if schema.get("x-milliseconds").is_some() => format!("{seconds}s"),
        other => other.to_string(),
    }
}

/// Returns the dotted path and the text of each single value.
fn flatten(path: &str, value: &Value, schema: &Value) -> Vec<(String, String)> {
    let inner = |name: &str, value| {
        flatten(
            format!("{path}.{name}").trim_start_matches('.'),
            value,
            child(schema, name),
        )
    };
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, value)| inner(name, value)).collect(),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .flat_map(|(at, item)| inner(&at.to_string(), item))
            .collect(),
        Value::String(text) if text.starts_with("-----BEGIN ") => {
            vec![(path.to_owned(), "PEM text; `--output json` shows it".to_owned())]
        }
        other => vec![(path.to_owned(), shown_value(other, schema))],
    }
}

/// Prints an authenticator and its warnings.
pub(super) fn show(authenticator: &Authenticator, global: &GlobalOptions) -> anyhow::Result<()> {
    warn(&authenticator.warnings);
    global.show(authenticator, authenticator_details)
}

/// Formats the status on each node, then that of the cluster.
pub(super) fn status_list(status: &AuthenticatorStatus) -> String {
    let total = NodeAuthenticatorStatus {
        node: "all".to_owned(),
        status: status.status,
        answered: true,
        metrics: status.total.clone(),
        ..NodeAuthenticatorStatus::default()
    };
    // Scripts know the names of the API; people read those of the dashboard.
    let [allowed, denied, not_found, errors] = match screen().stdout {
        Some(_) => ["ALLOWED", "DENIED", "NOT FOUND", "ERRORS"],
        None => ["SUCCESS", "FAILED", "NOMATCH", "FAILURES"],
    };
    let columns: &[Column<NodeAuthenticatorStatus>] = &[
        ("NODE", |node| node.node.clone()),
        ("STATUS", |node| {
            let name = if node.answered {
                node.status().as_str_name()
            } else {
                "UNKNOWN"
            };
            name.to_owned()
        }),
        ("TOTAL", |node| metrics(node).total.to_string()),
        (allowed, |node| metrics(node).success.to_string()),
        (denied, |node| metrics(node).failed.to_string()),
        (not_found, |node| metrics(node).nomatch.to_string()),
        (errors, |node| metrics(node).failures.to_string()),
        ("RATE/S", |node| format!("{:.1}", metrics(node).rate)),
        ("P50", |node| span(latency(node).p50.as_ref())),
        ("P99", |node| span(latency(node).p99.as_ref())),
        ("REMARK", |node| node.error.clone()),
    ];
    let rows = list(
        &brief(columns, &["TOTAL", "P50", "P99"]),
        status.nodes.iter().chain([&total]),
    );
    match screen().stdout {
        Some(_) => join("\n\n", &[rows, starts_of_counts(&status.nodes)]),
        None => rows,
    }
}

/// In a pipe, the table keeps the headings by which released scripts find their columns.
pub(super) fn explain_piped_headings(global: &GlobalOptions) {
    if global.output == OutputFormat::Table && screen().stdout.is_none() {
        note("SUCCESS is ALLOWED, FAILED is DENIED, NOMATCH is NOT FOUND, FAILURES is ERRORS.");
    }
}

/// A node begins to count again when it restarts.
fn starts_of_counts(nodes: &[NodeAuthenticatorStatus]) -> String {
    let lines = nodes.iter().filter_map(|node| {
        let since = metrics(node).counted_since?;
        Some(format!("Node {} counts since {}.", node.node, time(Some(&since))))
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn metrics(node: &NodeAuthenticatorStatus) -> Metrics {
    node.metrics.clone().unwrap_or_default()
}

fn latency(node: &NodeAuthenticatorStatus) -> Latency {
    metrics(node).latency.unwrap_or_default()
}

pub(super) fn test_results(response: &TestAuthenticatorResponse) -> String {
    let columns: &[Column<NodeTest>] = &[
        ("NODE", |node| node.node.clone()),
        ("STATUS", |node| {
            if node.answered {
                node.status().as_str_name().to_owned()
            } else {
                "NOT TESTED".to_owned()
            }
        }),
        ("TOOK", |node| span(node.took.as_ref())),
        ("REMARK", |node| node.error.clone()),
    ];
    list(columns, &response.nodes)
}

pub(super) fn node_outcomes(response: &EveryNodeResponse) -> String {
    let columns: &[Column<NodeOutcome>] = &[
        ("NODE", |node| node.node.clone()),
        ("OUTCOME", |node| {
            if node.done {
                "done".to_owned()
            } else {
                node.error.clone()
            }
        }),
    ];
    list(columns, &response.nodes)
}

pub(super) fn backend_list(response: &ListBackendsResponse) -> String {
    let columns: &[Column<Backend>] = &[
        ("BACKEND", backend_name),
        ("TITLE", |backend| backend.title.clone()),
        ("SETTINGS", settings),
    ];
    list(&brief(columns, &["SETTINGS"]), &response.backends)
}

/// Returns the default ID of the backend's authenticators.
pub(super) fn backend_name(backend: &Backend) -> String {
    match &*backend.backend {
        "" => backend.mechanism.clone(),
        name => format!("{}:{name}", backend.mechanism),
    }
}

fn settings(backend: &Backend) -> String {
    let schema = serde_json::to_value(&backend.settings_schema).unwrap_or_default();
    let Some(properties) = schema.get("properties").and_then(Value::as_object) else {
        return String::new();
    };
    let mut names = Vec::new();
    for (name, setting) in properties {
        if setting.get("x-secret") == Some(&Value::Bool(true)) {
            names.push(format!("{name} (secret)"));
        } else {
            names.push(name.clone());
        }
    }
    names.sort();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_backends_marks_secret_settings() {
        let schema = serde_json::json!({"properties": {"server": {}, "password": {"x-secret": true}}});
        let backend = Backend {
            mechanism: "jwt".into(),
            settings_schema: serde_json::from_value(schema).ok(),
            ..Backend::default()
        };
        let text = backend_list(&ListBackendsResponse {
            backends: vec![backend],
        });
        assert!(text.contains("password (secret), server"), "{text}");
    }
}
