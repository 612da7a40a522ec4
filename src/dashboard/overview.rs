//! The start page: what is wrong, since when, who is affected, and what changed before.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_cluster::NodeStatus;
use portcullis_model::auth::{GLOBAL_CHAIN, ProviderStatus};
use portcullis_server::admin::{ClusterHealth, op};
use portcullis_server::audit::AuditEvent;
use portcullis_server::words;
use portcullis_store::ChangedObject;

use crate::app_state::AppState;
use crate::authenticators::backend_status::{AuthenticatorDetails, BackendState};
use crate::logins::chart::ChartQuery;
use crate::logins::history::{LoginRates, whole_chain};
use crate::logins::{addresses, chart, denial_topics, denials};
use crate::nodes::cluster_health::{HealthWords as _, verdict_label, verdict_phrase};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{StatusText, Tone, format, icon_link, link_unless, node_name, pill, section_head};
use crate::urls;
use crate::web::live::{Gone, LiveParts};
use crate::web::request::Session;

const MAX_BACKENDS: usize = 5;
const MAX_DENIALS: i32 = 8;
const MAX_TOPICS: i32 = 3;
const MAX_CHANGES: usize = 5;
const SEARCHED_CHANGES: usize = 500;

/// `GET /`.
pub(crate) async fn page(session: Session, Query(query): Query<ChartQuery>) -> Response {
    let app = &session.context.app;
    let mut backends = AuthenticatorDetails::of_chain(&app.admin, "");
    let state_hash = state_hash(&backends);
    let parts = OverviewParts::new(app, &query, &backends);
    // The rows are sorted only when the page loads, so that no row moves later.
    backends.sort_by_key(AuthenticatorDetails::state);
    let all_backends = if backends.len() > MAX_BACKENDS {
        format!("All {}", backends.len())
    } else {
        "Authenticators".to_owned()
    };

    let body = html! {
        (addresses::warning(&session))
        div.strip { (parts.nodes) (parts.updated) }
        div.columns {
            section.logins { (parts.figures) (query.controls("/")) (parts.chart) }
            section.backends {
                (section_head("Backends", "/authenticators", &all_backends))
                ul.rows role="list" {
                    @for backend in backends.iter().take(MAX_BACKENDS) { (backend_row(app, backend)) }
                    @if backends.is_empty() { li { (link_unless("/authenticators/new", "Add the first authenticator", session.why_disabled(op::CreateAuthenticator))) } }
                }
            }
            section.recent {
                (section_head("Recent denials", "/denials", "All denials")) (parts.denials)
                (section_head("Denied topics", denial_topics::URL, "All denied topics")) (parts.topics)
            }
            section { (section_head("Last changes", "/changes", "All changes")) (parts.changes) }
        }
    };
    let page = DashboardPage::new(Section::Overview, "Overview", body).lead(parts.headline);
    session.page(
        page.actions(icon_link("/try", "login", "Try a login", None))
            .live(format!("overview:{}", query.topic()), state_hash),
    )
}

/// Live updates change the rows of backends, but add and remove none.
fn state_hash(backends: &[AuthenticatorDetails]) -> u64 {
    let mut hash = DefaultHasher::new();
    for backend in backends {
        backend.key().hash(&mut hash);
    }
    hash.finish()
}

pub(crate) fn live(app: &AppState, topic: &str) -> Result<LiveParts, Gone> {
    let backends = AuthenticatorDetails::of_chain(&app.admin, "");
    let mut fragments: Vec<_> = backends.iter().map(|backend| backend_row(app, backend)).collect();
    let parts = OverviewParts::new(app, &ChartQuery::from_topic(topic), &backends);
    fragments.extend([
        parts.headline,
        parts.nodes,
        parts.updated,
        parts.figures,
        parts.chart,
        parts.denials,
        parts.topics,
        parts.changes,
    ]);
    Ok(LiveParts {
        fragments,
        state_hash: state_hash(&backends),
    })
}

/// The parts of the page that update, except the rows of backends.
struct OverviewParts {
    headline: Markup,
    nodes: Markup,
    updated: Markup,
    figures: Markup,
    chart: Markup,
    denials: Markup,
    topics: Markup,
    changes: Markup,
}

impl OverviewParts {
    fn new(app: &AppState, query: &ChartQuery, backends: &[AuthenticatorDetails]) -> Self {
        let health = app.admin.cluster_health();
        let nodes = app.admin.list_nodes().nodes;
        let cluster = whole_chain("");
        let rates = app.history().of(&cluster).rates(None);
        Self {
            headline: headline(&worst_problem(&health, &nodes, backends), rates),
            nodes: node_strip(app, &health, &nodes),
            updated: html! { span.muted id="updated" { "Updated " (format::time(app.clock.now(), "%T %Z")) } },
            figures: chart::figures(rates, &html! {}),
            chart: query.render(app, &cluster),
            denials: denials::latest(app, MAX_DENIALS),
            topics: denial_topics::latest(app, MAX_TOPICS),
            changes: last_changes(app),
        }
    }
}

fn headline(problem: &StatusText, rates: LoginRates) -> Markup {
    let [allowed, .., errors] = rates;
    let total: f64 = rates.iter().sum();
    let logins = if total == 0.0 && problem.tone != Tone::Ok {
        // Beside a problem, a lack of traffic would read as its effect.
        String::new()
    } else if total == 0.0 {
        "No client is logging in.".to_owned()
    } else if errors > 0.0 {
        format!("{} of logins fail.", format::percent(errors, total))
    } else {
        format!("{} of logins allowed.", format::percent(allowed, total))
    };
    let tone = if errors > 0.0 && problem.tone == Tone::Ok {
        Tone::Warn
    } else {
        problem.tone
    };
    html! { p id="headline" data-say=(problem.text) { (pill(tone, format!("{} {logins}", problem.text).trim_end())) } }
}

fn worst_problem(health: &ClusterHealth, nodes: &[NodeStatus], backends: &[AuthenticatorDetails]) -> StatusText {
    if let Some(error) = worst_error(health, backends) {
        return StatusText::new(Tone::Error, error);
    }
    if let Some(warning) = worst_warning(health, nodes, backends) {
        return StatusText::new(Tone::Warn, warning);
    }
    StatusText::new(Tone::Ok, "All backends are ready.")
}

fn worst_error(health: &ClusterHealth, backends: &[AuthenticatorDetails]) -> Option<String> {
    if health.is_cut_off {
        return Some(format!("This node ({}) is cut off.", node_name(health.node)));
    }
    if !health.open_chains.is_empty() {
        return Some("A chain allows every client.".to_owned());
    }

    let down: Vec<_> = backends
        .iter()
        .filter(|backend| backend.state() == BackendState::Down)
        .collect();
    if down.len() > 1 {
        return Some(format!("{} backends are down.", down.len()));
    }
    if let Some(backend) = down.first() {
        return Some(format!("{} is down.", backend.name()));
    }

    let failing = backends
        .iter()
        .find(|backend| backend.state() == BackendState::Failing)?;
    Some(format!("{} is failing.", failing.name()))
}

fn worst_warning(health: &ClusterHealth, nodes: &[NodeStatus], backends: &[AuthenticatorDetails]) -> Option<String> {
    for node in nodes {
        if let Some(problem) = verdict_phrase(&node.verdict()) {
            return Some(format!("{} {problem}.", node_name(node.id)));
        }
    }
    for report in nodes.iter().filter_map(NodeStatus::recent_report) {
        if !report.journal_error.is_empty() {
            return Some(format!("{} confirms no write (see Cluster).", node_name(report.id)));
        }
    }
    if health.voters.lacks_calls() {
        return Some("Some calls between the nodes fail (see Cluster).".to_owned());
    }
    if let Some(failure) = backends.iter().find_map(failure_on_one_node) {
        return Some(failure);
    }
    for node in nodes {
        if node.report.as_ref().is_some_and(|report| report.disk_low) {
            return Some(format!("The disk of {} is almost full.", node_name(node.id)));
        }
    }
    let reports = nodes.iter().filter(|node| node.answered).flat_map(|node| &node.report);
    if let Some(refused) = reports
        .flat_map(|report| &report.refused_keys)
        .max_by_key(|refused| refused.count)
    {
        return Some(format!(
            "An API key from {} was refused (see Cluster).",
            refused.address
        ));
    }
    if let Some(chain) = health.closed_chains.first() {
        return Some(format!("Chain {chain} denies every client."));
    }

    let connecting = backends
        .iter()
        .find(|backend| backend.state() == BackendState::Connecting)?;
    Some(format!("{} is connecting.", connecting.name()))
}

fn failure_on_one_node(backend: &AuthenticatorDetails) -> Option<String> {
    let (node, health) = backend.failures().next()?;
    Some(match health.status {
        ProviderStatus::Failing => format!("{} is failing on {}.", backend.name(), node_name(node)),
        _ => format!("{} cannot reach {}.", node_name(node), backend.name()),
    })
}

fn node_strip(app: &AppState, health: &ClusterHealth, nodes: &[NodeStatus]) -> Markup {
    html! {
        ul id="nodes" role="list" {
            li { (health.quorum_line()) }
            @for node in nodes {
                @let rate = app.history().of(&whole_chain("")).rates(Some(node.id)).iter().sum();
                li {
                    @let verdict = node.verdict();
                    @let label = verdict_label(&verdict);
                    (pill(label.tone, &node_name(node.id))) " "
                    span.muted {
                        @if !verdict.is_serving() { (label.text.to_lowercase()) } @else {
                            @if node.id == health.leader { "leader · " } (format::number(rate)) "/s"
                        }
                    }
                }
            }
        }
    }
}

/// A row always has two lines, so that an outage moves nothing.
fn backend_row(app: &AppState, backend: &AuthenticatorDetails) -> Markup {
    let chain = &backend.key().chain;
    let note = backend
        .problem()
        .unwrap_or_else(|| backend.summary(&app.admin))
        .replace('`', "");
    html! {
        li id=(backend.part_id("backend")) {
            a.name.cut href=(urls::authenticator(backend.key(), "")) {
                (backend.icon()) (backend.name()) @if chain != GLOBAL_CHAIN { span.muted { " · " (chain) } }
            }
            (backend.pill())
            span.small.muted.cut title=(note) { (note) }
        }
    }
}

/// A series of equal changes to users takes one row, so that it does not hide changes to the settings.
fn last_changes(app: &AppState) -> Markup {
    let events: Vec<_> = app.admin.change_events().take(SEARCHED_CHANGES).collect();
    let series = events
        .chunk_by(is_same_series)
        .filter_map(<[_]>::split_first)
        .filter(|(event, _)| !app.admin.changed_nothing(event.revision));
    html! {
        ul.rows id="changes" role="list" data-pause {
            @for (event, more) in series.take(MAX_CHANGES) {
                li {
                    a.quiet href={ "/changes/" (event.revision) } { strong { (event.actor) } " " (words::changes::describe(&app.admin, event)) }
                    span.small.muted { (format::ago(app.clock.now(), event.at())) }
                    span.small.muted.two-lines {
                        (words::changes::details(&app.admin, event))
                        @if !more.is_empty() { " · and " (format::count_of(more.len() as u64, "similar change")) }
                    }
                }
            }
        }
    }
}

fn is_same_series(one: &AuditEvent, next: &AuditEvent) -> bool {
    ChangedObject::of(&one.action) == ChangedObject::User
        && one.action == next.action
        && one.detail == next.detail
        && one.actor == next.actor
        && one.authenticator == next.authenticator
}
