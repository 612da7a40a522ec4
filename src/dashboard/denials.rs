//! Recent denials of all nodes.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::app_state::AppState;
use super::page::{DashboardPage, Section};
use super::request::Session;
use super::ui::{Button, Field, link, node_name, text};
use super::{format, urls, words};
use crate::auth::{Denial, DeniedLogin};

const PAGE_SIZE: usize = 100;

/// Empty fields match every denial.
#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct DenialQuery {
    client: String,
    chain: String,
    step: String,
    reason: String,
}

impl DenialQuery {
    fn matches(&self, login: &DeniedLogin) -> bool {
        let exact = [
            (&self.chain, &*login.step.chain),
            (&self.step, &login.step.id),
            (&self.reason, login.reason.name()),
        ];
        exact.iter().all(|(wanted, value)| wanted.is_empty() || wanted == value)
            && [&login.username, &login.client_id, &login.peer_host]
                .iter()
                .any(|name| name.contains(self.client.trim()))
    }

    pub(super) fn list(&self, app: &AppState, limit: usize) -> Markup {
        let found: Vec<_> = app
            .history()
            .denials
            .iter()
            .filter(|(_, denial)| self.matches(&denial.login))
            .take(limit)
            .cloned()
            .collect();
        html! {
            ul.rows.denials id="denials" role="list" data-pause {
                @for (node, Denial { login, at, count, .. }) in &found {
                    @let name = [&*login.username, &login.client_id].into_iter().find(|name| !name.is_empty());
                    li {
                        time.muted { (format::time(*at, "%T")) }
                        span.cut { strong { (name.unwrap_or("No name")) } @if *count > 1 { span.muted { " ×" (format::count(*count)) } } }
                        span.cut { (words::reason_at(login.reason, &login.step.id)) }
                        span.muted { (node_name(*node)) }
                        span.muted.cut { (login.peer_host) }
                        @if login.has_real_names { a href=(try_url(login)) { "Try this login" } }
                    }
                }
                @if found.is_empty() { li.muted { "No denials" } }
            }
        }
    }
}

fn try_url(
    DeniedLogin {
        username,
        client_id,
        listener,
        peer_host,
        step,
        ..
    }: &DeniedLogin,
) -> String {
    let query = [
        ("username", &**username),
        ("client_id", client_id),
        ("listener", listener),
        ("peer_host", peer_host),
    ];
    urls::with(&urls::with_chain("/try", &step.chain), &query)
}

/// `GET /denials`.
pub(super) async fn page(session: Session, Query(query): Query<DenialQuery>) -> Response {
    let body = html! {
        form.filters role="search" action="/denials" {
            (text(Field::new("client", "Name or address").value(&query.client)))
            (Button::new("Search"))
            @if query != DenialQuery::default() { (link("/denials", "Show all")) }
        }
        (query.list(&session.context.app, PAGE_SIZE))
    };
    let lead = html! { "The last 1,000 clients, at most 50 a second from each node. Times are UTC." };
    session.page(
        DashboardPage::new(Section::Overview, "Recent denials", body)
            .lead(lead)
            .breadcrumbs([("/", "Overview")]),
    )
}
