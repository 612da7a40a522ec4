//! The overview page of an authenticator: its logins over time, by node and by reason.

use std::time::Duration;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, MetricsSnapshot};
use portcullis_server::admin::{NodeResult, NodeTest, op};
use portcullis_server::words;

use super::backend_status::{AuthenticatorDetails, health, on_node};
use super::details::Tab;
use super::settings_form::stored_draft;
use crate::app_state::AppState;
use crate::logins::chart;
use crate::logins::chart::ChartQuery;
use crate::logins::history::counts;
use crate::ui::{Tone, banner, format, node_name, node_names, pill, table, with_code};
use crate::urls;
use crate::urls::AuthenticatorInUrl;
use crate::web::flash::Flash;
use crate::web::live::{Gone, LiveParts};
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `GET /authenticators/{id}`.
pub(crate) async fn page(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
    Query(query): Query<ChartQuery>,
) -> Result<Response, PageError> {
    let app = &session.context.app;
    let step = session.authenticator(&key)?;
    let rows = html! { @for row in node_rows(app, &step) { (row) } };
    let noun = if step.is_rule_source() { "Topics" } else { "Logins" };
    let body = html! {
        section.logins { (figures(app, &step)) (query.controls(&urls::authenticator(&key, ""))) (query.render(app, &key)) }
        div.columns.wide {
            div.stack id="by-node" {
                (table("By node", &["Nodes", ">Allowed", ">Denied", ">Not found", ">Errors", ">p99"], &rows))
                p.small.muted { (noun) " since the node started or the counters were reset, and their present rate. Latencies cover the last 15 to 30 seconds." }
            }
            section {
                div.section-head { h2 { "Why " (noun.to_lowercase()) " were denied" } span.small.muted { "Last " (query.range().label) } }
                (reasons(app, &key, &query))
            }
        }
        @for warning in &step.view.warnings { (banner(Tone::Warn, &with_code(&words::capitalized(&words::with_labels(warning))), None)) }
    };
    let topic = format!("authenticator:{}/{}", query.topic(), step.topic());
    Ok(session.page(
        step.page(&session, Tab::Overview, step.name(), &body)
            .live(topic, step.view.record.revision),
    ))
}

pub(crate) fn live(app: &AppState, topic: &str) -> Result<LiveParts, Gone> {
    let (query, key) = topic.split_once('/').unwrap_or_default();
    let query = ChartQuery::from_topic(query);
    let step = AuthenticatorDetails::from_topic(app, key)?;
    let mut parts = node_rows(app, &step);
    parts.extend(step.head_parts(app));
    parts.extend([
        figures(app, &step),
        query.render(app, step.key()),
        reasons(app, step.key(), &query),
    ]);
    Ok(LiveParts {
        fragments: parts,
        state_hash: step.view.record.revision,
    })
}

fn figures(app: &AppState, step: &AuthenticatorDetails) -> Markup {
    let latencies = html! {
        @for (name, time) in [("p50", step.status.total.p50), ("p99", step.status.total.p99)] {
            div { dt { "Latency " (name) } dd { (large_latency(time)) } }
        }
    };
    let rates = app.history().of(step.key()).rates(None);
    chart::figures_with_totals(rates, counts(&step.status.total).map(Some), &latencies)
}

/// The same text as in the table, with a smaller unit.
fn large_latency(time: Duration) -> Markup {
    match format::latency(time).rsplit_once(' ') {
        Some((number, unit)) => html! { (number) small { " " (unit) } },
        None => html! { "–" },
    }
}

/// Each row is a live part, because usually only some change.
fn node_rows(app: &AppState, step: &AuthenticatorDetails) -> Vec<Markup> {
    let row = |node: Option<u64>, name: Markup, metrics: Option<&MetricsSnapshot>| {
        let rates = app.history().of(step.key()).rates(node);
        html! {
            tr id={ "on-" (node.unwrap_or(0)) } {
                th scope="row" { (name) }
                @if let Some(metrics) = metrics {
                    @for (rate, count) in rates.into_iter().zip(counts(metrics)) {
                        td.num.muted[count == 0] { (format::count(count)) " " small { (format::number(rate)) "/s" } }
                    }
                    td.num { (format::latency(metrics.p99)) }
                } @else { td.num.muted colspan="5" { "No answer" } }
            }
        }
    };

    let mut rows = Vec::new();
    for node in &step.status.nodes {
        let name = html! {
            (pill(on_node(health(node)).tone, &node_name(node.node)))
            div.small.muted.counted { "counted since " @match node.figures.counted_since {
                Some(since) => (format::moment(app.clock.now(), since)),
                None => "its start",
            } }
        };
        let metrics = if node.answered { Some(&node.figures) } else { None };
        rows.push(row(Some(node.node), name, metrics));
    }
    rows.push(row(None, html! { "Cluster" }, Some(&step.status.total)));
    rows
}

fn reasons(app: &AppState, key: &AuthenticatorKey, query: &ChartQuery) -> Markup {
    let mut reasons = app
        .history()
        .of(key)
        .between(app.clock.now().0.saturating_sub(query.range().length_ms), u64::MAX)
        .reasons;
    reasons.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let most = reasons.first().map_or(0, |(_, count)| *count);
    html! {
        ul.rows id="reasons" role="list" data-pause {
            @for (reason, count) in &reasons {
                li {
                    a.name href=(urls::with("/denials", &[("chain", &key.chain), ("step", &key.id), ("reason", reason.name())])) { (words::reason(*reason)) }
                    span { (format::count(*count)) }
                    svg.meter aria-hidden="true" {
                        rect class=(if reason.is_failure() { "errors" } else { "denied" }) width=(format::percent(*count as f64, most as f64)) height="4" rx="2" {}
                    }
                }
            }
            @if reasons.is_empty() { li.muted { "No denials" } }
        }
    }
}

/// `POST /authenticators/{id}/check`: tests the stored settings on all nodes.
pub(crate) async fn check_again(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    let call = session.call(op::TestAuthenticator, key.clone())?;
    let step = session.authenticator(&key)?;
    let draft = stored_draft(&step.view.record);
    let tests = session.admin().authenticators.test_authenticator(&call, draft).await?;

    let (failed, passed): (Vec<_>, Vec<_>) = tests
        .iter()
        .filter(|test| test.result.is_ok())
        .partition(|test| test.has_failed());
    let nodes = |tests: &[&NodeTest]| node_names(tests.iter().map(|test| test.node));
    let flash = match failed.first().and_then(|test| test.result.as_ref().ok()) {
        Some((health, _)) => Flash::warning(format!(
            "{} still fails on {}. {}.",
            step.name(),
            nodes(&failed),
            words::cause(&health.error).replace('`', "")
        )),
        None if passed.is_empty() => Flash::warning("No node has run the check. Try again."),
        None => Flash::new(format!("{} passes the check on {}.", step.name(), nodes(&passed))),
    };
    Ok(flash.redirect(&session.context.page_url))
}

/// `POST /authenticators/{id}/reset`.
pub(crate) async fn reset_counters(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    let call = session.call(op::ResetMetrics, key.clone())?;
    let outcomes = session.admin().authenticators.reset_metrics(&call).await?;
    Ok(summarize("Counters reset", &outcomes).redirect(&urls::authenticator(&key, "")))
}

/// `POST /authenticators/{id}/purge`.
pub(crate) async fn clear_cache(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    let call = session.call(op::PurgeCache, key.clone())?;
    let outcomes = session.admin().authenticators.purge_cache(&call).await?;
    Ok(summarize("Cache cleared", &outcomes).redirect(&urls::authenticator(&key, "")))
}

fn summarize(done: &str, outcomes: &[NodeResult<()>]) -> Flash {
    let failure = |node: &NodeResult<()>| {
        let error = node.result.as_ref().err()?;
        Some(format!("{}: {error}", node_name(node.node)))
    };
    let failures: Vec<_> = outcomes.iter().filter_map(failure).collect();
    let nodes = format::count_of((outcomes.len() - failures.len()) as u64, "node");
    if failures.is_empty() {
        return Flash::new(format!("{done} on {nodes}."));
    }
    Flash::warning(format!("{done} on {nodes}, but not on {}.", failures.join("; ")))
}
