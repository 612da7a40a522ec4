//! The cluster page: quorum, nodes, and backends by node.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeStatus;
use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_server::admin::{
    AuthenticatorStatus, AuthenticatorView, CLOCK_WARNING, ClusterHealth, NodeAuthenticatorStatus, NodeList,
    check_backends, check_calls_to, check_node, op,
};
use portcullis_server::words;

use super::cluster_health::{HealthWords as _, verdict_details, verdict_label};
use crate::app_state::AppState;
use crate::authenticators::backend_status;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Tone, banner, format, hidden, link_unless, menu, node_name, pill, provider_status, table, with_code,
};
use crate::urls;
use crate::web::live::{Gone, LiveParts};
use crate::web::request::Session;

type AuthenticatorRow = (AuthenticatorView, AuthenticatorStatus);

/// `GET /cluster`.
pub(crate) async fn page(session: Session) -> Response {
    let admin = session.admin();
    let list = admin.list_nodes();
    let rows = admin.chain_status("");
    let why_disabled = session.why_disabled(op::RemoveNode);
    let max_staleness = admin.settings().settings.max_staleness;
    let body = html! {
        section.stack { h2 { "Nodes" } (nodes(&list, max_staleness)) }
        section.stack { h2 { "Backends by node" } (backends_by_node(&rows)) }
        (security(&session))
        p.small.muted {
            "Cluster " code { (list.cluster_id) } ". " (monitoring(&session))
        }
    };
    session.page(
        DashboardPage::new(Section::Cluster, "Cluster", body)
            .lead(summary(&session.health))
            .actions(actions(&list, why_disabled))
            .live("cluster", state_hash(&list, &rows)),
    )
}

/// These paths are at the root of a node, so a dashboard below a path cannot link to them.
fn monitoring(session: &Session) -> Markup {
    let is_at_root = session.context.app.settings.base_path().is_empty();
    html! {
        @if is_at_root { "For monitoring: " } @else { "For monitoring, at the root of each node: " }
        @for (at, path) in ["/healthz", "/readyz", "/metrics"].into_iter().enumerate() {
            @if at > 0 { " · " }
            @if is_at_root { a href=(path) { (path) } } @else { code { (path) } }
        }
    }
}

/// Hash of the data that table rows and buttons depend on.
fn state_hash(list: &NodeList, rows: &[AuthenticatorRow]) -> u64 {
    let mut hash = DefaultHasher::new();
    for node in &list.nodes {
        (node.id, node.voter).hash(&mut hash);
    }
    for (view, _) in rows {
        view.record.key.hash(&mut hash);
    }
    hash.finish()
}

/// Live updates of the page, and the hash of its state.
pub(crate) fn live(app: &AppState, _: &str) -> Result<LiveParts, Gone> {
    let admin = &app.admin;
    let list = admin.list_nodes();
    let rows = admin.chain_status("");
    let max_staleness = admin.settings().settings.max_staleness;
    let mut fragments = vec![summary(&admin.cluster_health())];
    fragments.extend(list.nodes.iter().map(|node| node_row(node, &list, max_staleness)));
    fragments.push(backend_problems(&rows));
    fragments.extend(rows.iter().map(backend_row));
    Ok(LiveParts {
        fragments,
        state_hash: state_hash(&list, &rows),
    })
}

fn summary(health: &ClusterHealth) -> Markup {
    html! {
        p id="summary" { (health.quorum_line()) @if let Some(age) = health.staleness { " · data at most " (format::latency(age)) " old" } }
    }
}

fn security(session: &Session) -> Markup {
    let findings = session.admin().diagnose().into_iter();
    html! {
        section {
            div.section-head { h2 { "Security" } }
            ul.rows role="list" {
                @for finding in findings.filter(|finding| ["security", "keys", "settings"].contains(&&*finding.check)) {
                    li { span {
                        (pill(if finding.advice.is_empty() { Tone::Ok } else { Tone::Warn }, &format!("{}:", words::authenticator(&finding.about))))
                        " " (with_code(&words::with_labels(&finding.found)))
                        @if finding.check != "settings" { div.small.muted { (with_code(&finding.advice)) } }
                    } }
                }
            }
        }
    }
}

fn nodes(list: &NodeList, max_staleness: Duration) -> Markup {
    let columns = [
        "Node",
        "Role",
        "Health",
        ">Applied",
        ">Behind",
        ">Users",
        ">Disk",
        ">Free",
        ">Clock",
        ">Uptime",
        ">Last report",
        "Version",
    ];
    html! { div id="nodes" { (table("Nodes", &columns, &html! { @for node in &list.nodes { (node_row(node, list, max_staleness)) } })) } }
}

/// Each row is its own live fragment, because usually only some change.
fn node_row(node: &NodeStatus, list: &NodeList, max_staleness: Duration) -> Markup {
    let report = node.report.as_ref();
    let numbers = [
        report.map(|report| format::count(report.applied_index)),
        report.map(|report| format::count(list.leader_log_index.saturating_sub(report.applied_index))),
        report.map(|report| format::count(report.users)),
        report.map(|report| format::bytes(report.disk_bytes)),
        report.and_then(|report| report.disk_free_bytes).map(format::bytes),
        node.clock_offset_ms.map(clock_state),
        report.map(|report| format::minutes(Duration::from_millis(report.uptime_ms))),
    ];
    html! {
        tr id={ "row-" (node_name(node.id)) } {
            th scope="row" { (node_name(node.id)) div.small.muted { (node.member.api_address) } }
            td { (role(node, list.leader)) }
            td { (health(node, list, max_staleness)) }
            @for number in numbers { td.num { (number.as_deref().unwrap_or("")) } }
            td.num { @if let Some(age) = node.age { (format::age(age)) } }
            td { (report.map_or("", |report| &report.version)) }
        }
    }
}

fn clock_state(offset_ms: i64) -> String {
    let offset = Duration::from_millis(offset_ms.unsigned_abs());
    if offset > CLOCK_WARNING {
        format!("{} off", format::latency(offset))
    } else {
        "ok".to_owned()
    }
}

fn role(node: &NodeStatus, leader: u64) -> &'static str {
    if node.id == leader {
        "leader"
    } else if node.voter && leader == 0 {
        "voter"
    } else if node.voter {
        "follower"
    } else {
        "learner"
    }
}

fn health(node: &NodeStatus, list: &NodeList, max_staleness: Duration) -> Markup {
    let mut problems = check_node(node, list, max_staleness);
    problems.extend(check_calls_to(node, list));
    let verdict = node.verdict();
    let sentence = verdict.to_string();
    problems.retain(|finding| finding.severity() != Severity::Ok && finding.found != sentence);
    html! {
        @if verdict.is_serving() && !problems.is_empty() { (pill(Tone::Warn, "Check")) }
        @else { (verdict_label(&verdict).pill()) }
        @if !verdict.is_serving() { div.small.muted { (with_code(&verdict_details(&verdict))) } }
        @for problem in &problems { div.small.muted { (with_code(&problem.found)) } }
    }
}

fn backends_by_node(rows: &[AuthenticatorRow]) -> Markup {
    let nodes: Vec<_> = rows
        .iter()
        .take(1)
        .flat_map(|(_, status)| &status.nodes)
        .map(|node| node_name(node.node))
        .collect();
    let columns: Vec<_> = ["Authenticator"]
        .into_iter()
        .chain(nodes.iter().map(String::as_str))
        .collect();
    html! {
        div.stack id="matrix" {
            @if !rows.is_empty() { (table("Backends by node", &columns, &html! { @for row in rows { (backend_row(row)) } })) }
            (backend_problems(rows))
        }
    }
}

fn backend_row((view, status): &AuthenticatorRow) -> Markup {
    let key = &view.record.key;
    html! {
        tr id={ "at-" (hex::encode(&key.chain)) "-" (hex::encode(&key.id)) } {
            th scope="row" { a href=(urls::authenticator(key, "")) { (words::authenticator(&key.id)) @if key.chain != GLOBAL_CHAIN { " · " (key.chain) } } }
            @for node in &status.nodes { td { (backend_cell(node)) } }
        }
    }
}

fn backend_cell(node: &NodeAuthenticatorStatus) -> Markup {
    let Some(health) = backend_status::health(node) else {
        return pill(Tone::Off, "No answer");
    };
    html! {
        (provider_status(health.status).pill())
        @if health.error.is_empty() && !node.figures.p50.is_zero() { " " span.small.muted.num { (format::latency(node.figures.p50)) } }
    }
}

/// Advice for each problem, once if several nodes have the same.
fn backend_problems(rows: &[AuthenticatorRow]) -> Markup {
    let mut problems: Vec<_> = check_backends(rows)
        .into_iter()
        .map(|finding| {
            rows.iter()
                .map(|(view, _)| &view.record.key.id)
                .fold(finding.advice, |text, id| text.replace(id, words::authenticator(id)))
        })
        .collect();
    problems.sort();
    problems.dedup();
    problems.retain(|problem| !problem.is_empty());
    html! {
        div.stack id="causes" {
            @if !rows.iter().any(|(view, _)| view.record.enabled) { p.muted { "No authenticator is enabled." } }
            @else if problems.is_empty() { (banner(Tone::Ok, &html! { "All responding nodes reach all backends." }, None)) }
            @for problem in problems { (banner(Tone::Warn, &html! { (problem) }, None)) }
        }
    }
}

/// Irreversible operations have a confirmation page.
fn actions(list: &NodeList, why_disabled: Option<&str>) -> Markup {
    let why_alone = why_disabled.or((list.nodes.len() < 2).then_some("There is no other node."));
    let items = html! {
        form method="post" action="/cluster/snapshot" { (Button::new("Take a snapshot here").disabled(why_disabled)) }
        @for node in &list.nodes {
            @let name = node_name(node.id);
            @let url = format!("/cluster/nodes/{}", node.id);
            @if node.id == list.leader { (link_unless(&format!("{url}/hand-over"), &format!("Hand over leadership of {name}…"), why_alone)) }
            @if !node.voter {
                form method="post" action="/cluster/promote" {
                    (hidden("id", &node.id.to_string())) (Button::new(&format!("Let {name} vote")).disabled(why_disabled))
                }
            }
            (link_unless(&format!("{url}/remove"), &format!("Remove {name}…"), why_alone))
        }
    };
    html! { form method="post" action="/cluster/join" { (Button::new("Add node").disabled(why_disabled)) } (menu("the cluster", &items)) }
}
