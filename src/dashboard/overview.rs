//! The start page: what is wrong, since when, who is affected, and what changed before.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_cluster::NodeStatus;
use portcullis_model::auth::{GLOBAL_CHAIN, ProviderStatus};
use portcullis_server::admin::{ClusterHealth, op};
use portcullis_server::words;

use crate::app_state::AppState;
use crate::authenticators::backend_status::{AuthenticatorDetails, BackendState};
use crate::logins::chart::ChartQuery;
use crate::logins::history::whole_chain;
use crate::logins::{addresses, chart, denials};
use crate::nodes::cluster_health::HealthWords as _;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Tone, format, icon_link, link_unless, node_name, pill, section_head};
use crate::web::live::{Gone, LiveParts};
use crate::web::request::Session;
use crate::{connect, urls};

const MAX_BACKENDS: usize = 5;
const MAX_DENIALS: i32 = 8;
const MAX_CHANGES: usize = 5;
const SEARCHED_CHANGES: usize = 500;

/// `GET /`.
pub(crate) async fn page(session: Session, Query(query): Query<ChartQuery>) -> Response {
    let app = &session.context.app;
    let mut backends = AuthenticatorDetails::of_chain(&app.admin, "");
    let state_hash = state_hash(&backends);
    let [headline, nodes, updated, figures, chart, denials, changes] = parts(app, &query, &backends);
    // Only when the page loads, so that no row moves later.
    backends.sort_by_key(AuthenticatorDetails::state);
    let body = html! {
        (connect::offer(&session))
        (addresses::warning(&session))
        div.strip { (nodes) (updated) }
        div.columns {
            section.logins { (figures) (query.controls("/")) (chart) }
            section.backends {
                (section_head("Backends", "/authenticators", &match backends.len() {
                    ..=MAX_BACKENDS => "Authenticators".to_owned(),
                    count => format!("All {count}"),
                }))
                ul.rows role="list" {
                    @for backend in backends.iter().take(MAX_BACKENDS) { (backend_row(app, backend)) }
                    @if backends.is_empty() { li { (link_unless("/authenticators/new", "Add the first authenticator", session.why_disabled(op::CreateAuthenticator))) } }
                }
            }
            section.recent { (section_head("Recent denials", "/denials", "All denials")) (denials) }
            section { (section_head("Last changes", "/changes", "All changes")) (changes) }
        }
    };
    let page = DashboardPage::new(Section::Overview, "Overview", body).lead(headline);
    session.page(
        page.actions(icon_link("/try", "login", "Try a login", None))
            .live(format!("overview:{}", query.topic()), state_hash),
    )
}

/// Live updates change the rows of backends, but add and remove none.
fn state_hash(backends: &[AuthenticatorDetails]) -> u64 {
    let mut hash = DefaultHasher::new();
    backends.iter().for_each(|backend| backend.key().hash(&mut hash));
    hash.finish()
}

pub(crate) fn live(app: &AppState, topic: &str) -> Result<LiveParts, Gone> {
    let backends = AuthenticatorDetails::of_chain(&app.admin, "");
    let mut fragments: Vec<_> = backends.iter().map(|backend| backend_row(app, backend)).collect();
    fragments.extend(parts(app, &ChartQuery::from_topic(topic), &backends));
    Ok(LiveParts {
        fragments,
        state_hash: state_hash(&backends),
    })
}

fn parts(app: &AppState, query: &ChartQuery, backends: &[AuthenticatorDetails]) -> [Markup; 7] {
    let health = app.admin.cluster_health();
    let nodes = app.admin.list_nodes().nodes;
    let cluster = whole_chain("");
    let rates @ [allowed, .., errors] = app.history().of(&cluster).rates(None);
    let (total, (tone, problem)) = (rates.iter().sum(), worst_problem(&health, &nodes, backends));
    let (tone, logins) = match total {
        0.0 => (tone, "No logins right now.".to_owned()),
        _ if errors > 0.0 => (
            if tone == Tone::Ok { Tone::Warn } else { tone },
            format!("{} of logins fail.", format::percent(errors, total)),
        ),
        _ => (tone, format!("{} of logins allowed.", format::percent(allowed, total))),
    };
    [
        html! { p id="headline" data-say=(problem) { (pill(tone, &format!("{problem} {logins}"))) } },
        node_strip(app, &health, &nodes),
        html! { span.muted id="updated" { "Updated " (format::time(app.clock.now(), "%T %Z")) } },
        chart::figures(rates, &html! {}),
        query.render(app, &cluster),
        denials::latest(app, MAX_DENIALS),
        last_changes(app),
    ]
}

/// Why a node answers no logins.
fn node_problem(node: &NodeStatus) -> Option<&'static str> {
    match &node.report {
        Some(report) if node.answered => (!report.ready).then_some("is not ready"),
        _ => Some("does not answer"),
    }
}

fn worst_problem(health: &ClusterHealth, nodes: &[NodeStatus], backends: &[AuthenticatorDetails]) -> (Tone, String) {
    let down: Vec<_> = backends
        .iter()
        .filter(|backend| backend.state() == BackendState::Down)
        .collect();
    let failing = backends.iter().find(|backend| backend.state() == BackendState::Failing);
    let partial = backends.iter().find_map(|backend| {
        let (node, health) = backend.failures().next()?;
        Some(match health.status {
            ProviderStatus::Failing => format!("{} is failing on {}.", backend.name(), node_name(node)),
            _ => format!("{} cannot reach {}.", node_name(node), backend.name()),
        })
    });
    let node = nodes.iter().find_map(|node| Some((node.id, node_problem(node)?)));
    let full_disk = nodes
        .iter()
        .find(|node| node.report.as_ref().is_some_and(|report| report.disk_low));
    let connecting = backends
        .iter()
        .find(|backend| backend.state() == BackendState::Connecting);
    let errors = [
        (!health.has_quorum()).then(|| "The cluster has no quorum.".to_owned()),
        health
            .open_chains
            .first()
            .map(|_| "A chain allows every client.".to_owned()),
        (down.len() > 1).then(|| format!("{} backends are down.", down.len())),
        down.first().map(|backend| format!("{} is down.", backend.name())),
        failing.map(|backend| format!("{} is failing.", backend.name())),
    ];
    let warnings = [
        node.map(|(id, problem)| format!("{} {problem}.", node_name(id))),
        partial,
        full_disk.map(|node| format!("The disk of {} is almost full.", node_name(node.id))),
        health
            .closed_chains
            .first()
            .map(|chain| format!("Chain {chain} denies every client.")),
        connecting.map(|backend| format!("{} is connecting.", backend.name())),
    ];
    let error = errors.into_iter().flatten().next().map(|text| (Tone::Error, text));
    error
        .or_else(|| Some((Tone::Warn, warnings.into_iter().flatten().next()?)))
        .unwrap_or((Tone::Ok, "All backends are ready.".into()))
}

fn node_strip(app: &AppState, health: &ClusterHealth, nodes: &[NodeStatus]) -> Markup {
    html! {
        ul id="nodes" role="list" {
            li { (health.quorum_line()) }
            @for node in nodes {
                @let rate = app.history().of(&whole_chain("")).rates(Some(node.id)).iter().sum();
                li {
                    (pill(node_problem(node).map_or(Tone::Ok, |_| Tone::Error), &node_name(node.id))) " "
                    span.muted {
                        @if let Some(problem) = node_problem(node) { (problem) } @else {
                            @if node.id == health.leader { "leader · " } (format::number(rate)) "/s"
                        }
                    }
                }
            }
        }
    }
}

/// It always has two lines, so that an outage moves nothing.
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
    let series = events.chunk_by(|one, next| {
        one.action.ends_with(" user")
            && (&one.action, &one.actor, &one.authenticator) == (&next.action, &next.actor, &next.authenticator)
    });
    let series = series
        .filter_map(<[_]>::split_first)
        .filter(|(event, _)| !app.admin.changed_nothing(event.revision));
    html! {
        ul.rows id="changes" role="list" data-pause {
            @for (event, more) in series.take(MAX_CHANGES) {
                li {
                    a.quiet.cut href={ "/changes/" (event.revision) } { strong { (event.actor) } " " (words::changes::describe(&app.admin, event)) }
                    span.small.muted { (format::ago(app.clock.now(), event.at())) }
                    span.small.muted.cut { (words::changes::details(&app.admin, event)) @if !more.is_empty() { " · and " (more.len()) " more" } }
                }
            }
        }
    }
}
