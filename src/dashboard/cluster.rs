//! The cluster page: quorum, nodes, backends by node, and operations on nodes.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};

use super::app_state::AppState;
use super::authenticators::AuthenticatorRow;
use super::flash::Flash;
use super::form::FormData;
use super::format;
use super::page::{DashboardPage, Section};
use super::page_error::PageError;
use super::request::Session;
use super::ui::{
    Button, FormErrors, Tile, Tone, banner, hidden, link, link_unless, node_name, pill, provider_pill, tiles,
};
use super::urls;
use crate::admin::{
    AdminError, CLOCK_WARNING, ClusterHealth, NodeAuthenticatorStatus, NodeList, NodeStatus, Role, Severity,
    check_backends, check_node,
};

/// `GET /cluster`.
pub(super) async fn page(session: Session) -> Response {
    let admin = session.admin();
    let (list, rows) = (admin.list_nodes(), admin.chain_status(""));
    let why_disabled = session.why_disabled(Role::Admin);
    let max_staleness = admin.settings().settings.max_staleness;
    let body = html! {
        (summary(&session.health, &list))
        // Above the tables, which grow while the page is open.
        (actions(&list, why_disabled))
        section.stack { h2 { "Nodes" } (nodes(&list, max_staleness)) }
        section.stack { h2 { "Backends by node" } (backends_by_node(&rows)) }
        p.small.muted {
            "For monitoring: " a href="/healthz" { "/healthz" } " · " a href="/readyz" { "/readyz" } " · " a href="/metrics" { "/metrics" }
        }
    };
    session.page(
        DashboardPage::new(Section::Cluster, "Cluster", body)
            .lead(html! { "Cluster " code { (list.cluster_id) } })
            .live("cluster", state_hash(&list, &rows)),
    )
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
pub(super) fn fragments(app: &AppState) -> (Vec<Markup>, u64) {
    let admin = &app.admin;
    let (list, rows) = (admin.list_nodes(), admin.chain_status(""));
    let max_staleness = admin.settings().settings.max_staleness;
    let mut fragments = vec![summary(&admin.cluster_health(), &list)];
    fragments.extend(list.nodes.iter().map(|node| node_row(node, &list, max_staleness)));
    fragments.push(backend_problems(&rows));
    fragments.extend(rows.iter().map(backend_row));
    (fragments, state_hash(&list, &rows))
}

fn summary(health: &ClusterHealth, list: &NodeList) -> Markup {
    let (note, tone) = match (health.has_quorum(), health.leader) {
        (false, _) => ("no quorum, no changes", Tone::Error),
        (true, 0) => ("electing a leader", Tone::Ok),
        (true, _) => ("changes are possible", Tone::Ok),
    };
    let responding = format!("{} of {}", health.quorum.answering, health.quorum.voters);
    let can_lose = health.quorum.can_lose();
    let lose_tone = if can_lose == 0 { Tone::Warn } else { Tone::Ok };
    let lose = format::count_of(can_lose as u64, "node");
    let leader = list.nodes.iter().find(|node| node.id == list.leader);
    let term = leader.and_then(|node| Some(node.report.as_ref()?.term));
    let term = term.map_or_else(String::new, |term| format!("term {}", format::count(term)));
    let leader = match list.leader {
        0 => Tile::new("Leader", "none", "").tone(Tone::Warn),
        id => Tile::new("Leader", node_name(id), term),
    };
    let staleness = health.staleness.map_or_else(|| "unknown".to_owned(), format::latency);
    let staleness_note = format!("maximum age of data on {}", node_name(health.node));
    tiles(
        "summary",
        &[
            Tile::new("Quorum", responding, note).tone(tone),
            Tile::new("Can lose", lose, "before changes stop").tone(lose_tone),
            leader,
            Tile::new("Staleness", staleness, staleness_note),
        ],
    )
}

fn nodes(list: &NodeList, max_staleness: Duration) -> Markup {
    html! {
        div.card.flush id="nodes" {
            div.scroll tabindex="0" role="region" aria-label="Nodes" {
                table.data {
                    thead {
                        tr {
                            @for name in ["Node", "Role", "Health"] { th scope="col" { (name) } }
                            @for name in ["Applied", "Behind", "Users", "Disk", "Free", "Clock", "Uptime", "Last report"] { th.num scope="col" { (name) } }
                            th scope="col" { "Version" }
                        }
                    }
                    tbody { @for node in &list.nodes { (node_row(node, list, max_staleness)) } }
                }
            }
        }
    }
}

/// Each row is its own live fragment, because usually only some change.
fn node_row(node: &NodeStatus, list: &NodeList, max_staleness: Duration) -> Markup {
    let report = node.report.as_ref();
    let clock = |offset: i64| match Duration::from_millis(offset.unsigned_abs()) {
        offset if offset > CLOCK_WARNING => format!("{} off", format::latency(offset)),
        _ => "ok".to_owned(),
    };
    let numbers = [
        report.map(|report| format::count(report.applied_index)),
        report.map(|report| format::count(list.leader_log_index.saturating_sub(report.applied_index))),
        report.map(|report| format::count(report.users)),
        report.map(|report| format::bytes(report.disk_bytes)),
        report.and_then(|report| report.disk_free_bytes).map(format::bytes),
        node.clock_offset_ms.map(clock),
        report.map(|report| format::minutes(Duration::from_millis(report.uptime_ms))),
    ];
    html! {
        tr id={ "row-" (node_name(node.id)) } {
            th scope="row" { (node_name(node.id)) div.small.muted { (node.member.api_address) } }
            td { (role(node, list.leader)) }
            td { (health(node, list.leader_log_index, max_staleness)) }
            @for number in numbers { td.num { (number.as_deref().unwrap_or("–")) } }
            td.num { @match node.age { Some(age) => { (format::age(age)) } None => { "–" } } }
            td { (report.map_or("–", |report| &report.version)) }
        }
    }
}

fn role(node: &NodeStatus, leader: u64) -> &'static str {
    match (node.id == leader, node.voter) {
        (true, _) => "leader",
        (false, true) => "follower",
        (false, false) => "learner",
    }
}

fn health(node: &NodeStatus, leader_log_index: u64, max_staleness: Duration) -> Markup {
    let mut problems = check_node(node, leader_log_index, max_staleness);
    problems.retain(|finding| finding.severity() != Severity::Ok);
    let is_ready = node.report.as_ref().is_some_and(|report| report.ready);
    html! {
        @if !node.answered { (pill(Tone::Error, "No answer")) }
        @else if !is_ready { (pill(Tone::Warn, "Not ready")) }
        @else if problems.is_empty() { (pill(Tone::Ok, "Healthy")) }
        @else { (pill(Tone::Warn, "Check")) }
        @for problem in &problems { div.small.muted { (problem.found) } }
    }
}

fn backends_by_node(rows: &[AuthenticatorRow]) -> Markup {
    let nodes = rows.first().map_or(&[][..], |(_, status)| &status.nodes);
    html! {
        div.stack id="matrix" {
            (backend_problems(rows))
            @if !rows.is_empty() {
                div.card.flush {
                    div.scroll tabindex="0" role="region" aria-label="Backends by node" {
                        table.data.matrix {
                            thead { tr { th scope="col" { "Authenticator" } @for node in nodes { th scope="col" { (node_name(node.node)) } } } }
                            tbody { @for row in rows { (backend_row(row)) } }
                        }
                    }
                }
            }
        }
    }
}

fn backend_row((view, status): &AuthenticatorRow) -> Markup {
    let key = &view.record.key;
    html! {
        tr id={ "at-" (hex::encode(&key.chain)) "-" (hex::encode(&key.id)) } {
            th scope="row" { a href=(urls::authenticator(key, "")) { (view.name()) } }
            @for node in &status.nodes { td { (backend_cell(node)) } }
        }
    }
}

fn backend_cell(node: &NodeAuthenticatorStatus) -> Markup {
    match (&node.health, node.answered) {
        (Some(health), true) => html! {
            (provider_pill(health.status))
            @if !node.figures.p50.is_zero() { " " span.small.muted { (format::latency(node.figures.p50)) } }
        },
        _ => pill(Tone::Off, "No answer"),
    }
}

/// Advice for each problem, once if several nodes have the same.
fn backend_problems(rows: &[AuthenticatorRow]) -> Markup {
    let mut problems: Vec<_> = check_backends(rows).into_iter().map(|finding| finding.advice).collect();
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
    let is_alone = list.nodes.len() < 2;
    let why_alone = why_disabled.or(is_alone.then_some("There is no other node."));
    let page = |id: u64, what: &str| format!("/cluster/nodes/{id}/{what}");
    html! {
        section.card.stack {
            h2 { "Change the cluster" }
            div.actions {
                @for node in &list.nodes {
                    @let name = node_name(node.id);
                    @if node.id == list.leader {
                        (link_unless(&page(node.id, "hand-over"), &format!("Hand over leadership of {name}…"), why_alone))
                    }
                    @if !node.voter {
                        form method="post" action="/cluster/promote" {
                            (hidden("id", &node.id.to_string()))
                            (Button::new(&format!("Let {name} vote")).disabled(why_disabled))
                        }
                    }
                    (link_unless(&page(node.id, "remove"), &format!("Remove {name}…"), why_alone))
                }
                form method="post" action="/cluster/snapshot" { (Button::new("Take a snapshot here").disabled(why_disabled)) }
            }
            p.small.muted { "To add a node, run " code { "portcullis cluster join-token" } "." }
        }
    }
}

/// `GET /cluster/nodes/{id}/hand-over`.
pub(super) async fn confirm_hand_over(session: Session, Path(id): Path<u64>) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    session.admin().node_status(id)?;
    Ok(hand_over_page(&session, id, &FormErrors::default()))
}

fn hand_over_page(session: &Session, id: u64, errors: &FormErrors) -> Response {
    let name = node_name(id);
    let is_leader = session.admin().list_nodes().leader == id;
    let why_disabled = session.why_disabled(Role::Admin);
    let why_disabled = why_disabled.or((!is_leader).then_some("It is not the leader."));
    let body = html! {
        (errors.summary())
        @if is_leader {
            (banner(Tone::Info, &html! {
                "Another voter becomes the leader. Changes pause for a moment; logins continue."
            }, None))
        } @else {
            (banner(Tone::Warn, &html! { (name) " is not the leader." }, None))
        }
        form.form method="post" action={ "/cluster/nodes/" (id) "/hand-over" } {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Hand over").disabled(why_disabled)) (link("/cluster", "Cancel")) }
        }
    };
    let title = format!("Hand over leadership of {name}?");
    session.page(
        DashboardPage::new(Section::Cluster, &title, body)
            .breadcrumbs([("/cluster", "Cluster")])
            .refused(!errors.is_empty()),
    )
}

/// `POST /cluster/nodes/{id}/hand-over`. Refused if another node has become the leader.
pub(super) async fn hand_over(session: Session, Path(id): Path<u64>, input: FormData) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(hand_over_page(&session, id, &errors));
    }
    let leader = session.admin().hand_over(id).await?;
    Ok(Flash::new(format!("{} is the leader.", node_name(leader))).redirect("/cluster"))
}

/// `POST /cluster/promote`.
pub(super) async fn promote(session: Session, input: FormData) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    let id = input.number("id").unwrap_or(0);
    session.admin().promote_node(id).await?;
    Ok(Flash::new(format!("{} is a voter.", node_name(id))).redirect("/cluster"))
}

/// `POST /cluster/snapshot`.
pub(super) async fn take_snapshot(session: Session) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    let (index, size) = session.admin().take_snapshot().await?;
    let (index, size) = (format::count(index), format::bytes(size));
    Ok(Flash::new(format!("Snapshot taken at revision {index} ({size}).")).redirect("/cluster"))
}

/// `GET /cluster/nodes/{id}/remove`.
pub(super) async fn confirm_removal(session: Session, Path(id): Path<u64>) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    session.admin().node_status(id)?;
    Ok(removal_page(&session, id, &FormErrors::default()))
}

fn removal_page(session: &Session, id: u64, errors: &FormErrors) -> Response {
    let remaining = session.admin().quorum_without(id);
    let body = html! {
        (errors.summary())
        (banner(Tone::Error, &html! {
            strong { (node_name(id)) " is removed permanently. " }
            "Its id cannot be used again. The cluster then has " (format::count_of(remaining.voters as u64, "voter")) ", of which "
            (remaining.answering) " respond now, and can lose " (remaining.can_lose()) "."
        }, None))
        form.form method="post" action={ "/cluster/nodes/" (id) "/remove" } {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Remove").disabled(session.why_disabled(Role::Admin))) (link("/cluster", "Cancel")) }
        }
    };
    let title = format!("Remove {}?", node_name(id));
    session.page(
        DashboardPage::new(Section::Cluster, &title, body)
            .breadcrumbs([("/cluster", "Cluster")])
            .refused(!errors.is_empty()),
    )
}

/// `POST /cluster/nodes/{id}/remove`.
pub(super) async fn remove(session: Session, Path(id): Path<u64>, input: FormData) -> Result<Response, PageError> {
    session.require(Role::Admin)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(removal_page(&session, id, &errors));
    }
    match session.admin().remove_node(&session.write_options(), id).await {
        Ok(_) => Ok(Flash::new(format!("{} is removed.", node_name(id))).redirect("/cluster")),
        Err(AdminError::Precondition(why)) => Ok(removal_page(&session, id, &FormErrors::general(why))),
        Err(error) => Err(error.into()),
    }
}
