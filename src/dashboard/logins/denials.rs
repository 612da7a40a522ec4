//! The list of the recent denials of all nodes.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{DeniedLogin, GLOBAL_CHAIN, Reason, Timestamp};
use portcullis_server::admin::{ClusterDenial, DenialFilter, op};
use portcullis_server::words;
use serde::Deserialize;

use super::{addresses, denial_topics};
use crate::app_state::AppState;
use crate::rules::bans;
use crate::rules::bans::effect::sortable_address;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::time_range::{TimeLimits, TimeRange};
use crate::ui::{Button, Field, FormErrors, empty_state, format, hidden, icon, link, node_names, select, table, text};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: i32 = 50;
/// These reasons only explain why a step was skipped, or why a topic was denied.
const NO_DENIAL: [Reason; 5] = [
    Reason::PreconditionFalse,
    Reason::Disabled,
    Reason::TicketInvalid,
    Reason::LoginForgotten,
    Reason::ClientUncertain,
];

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum DenialKind {
    Topics,
    #[default]
    #[serde(other)]
    Logins,
}

/// Empty fields match every denial.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct DenialQuery {
    kind: DenialKind,
    pub(super) client: String,
    pub(super) chain: String,
    pub(super) namespace: String,
    /// What has denied a topic.
    pub(super) rule: String,
    step: String,
    reason: String,
    pub(super) after: String,
}

impl DenialQuery {
    /// The filters that both lists have.
    pub(super) fn shared(&self) -> [(&str, &str); 3] {
        [
            ("client", &self.client),
            ("chain", &self.chain),
            ("namespace", &self.namespace),
        ]
    }

    /// Keeps the filters that only links set.
    pub(super) fn hidden_fields(&self) -> Markup {
        html! {
            @if !self.chain.is_empty() { (hidden("chain", &self.chain)) }
            @if !self.namespace.is_empty() { (hidden("namespace", &self.namespace)) }
        }
    }

    /// The switch between both lists, and the filters. On a phone, the styles show those only while the button is open.
    pub(super) fn toolbar(&self, filters: &Markup, is_filtered: bool) -> Markup {
        let tab = |kind, url, label| {
            html! {
                a href=(urls::with(url, &self.shared())) aria-current=[(kind == self.kind).then_some("true")] { (label) }
            }
        };
        html! {
            div.denial-tools {
                nav.segments aria-label="Kind of denials" {
                    (tab(DenialKind::Logins, "/denials", "Logins"))
                    (tab(DenialKind::Topics, denial_topics::URL, "Topics"))
                }
                details open[is_filtered] { summary.button { "Filters" (icon("down")) } }
                (filters)
            }
        }
    }

    /// All reasons that pages show with the same words as the chosen one.
    fn reasons(&self) -> Vec<Reason> {
        let all = Reason::ALL.iter().copied();
        let chosen = all
            .clone()
            .find(|reason| reason.name() == self.reason)
            .map(words::reason);
        all.filter(|reason| Some(words::reason(*reason)) == chosen).collect()
    }

    fn filters(&self, session: &Session, range: &TimeRange, errors: &FormErrors, is_filtered: bool) -> Markup {
        let all = Reason::ALL.iter().rev().filter(|reason| !NO_DENIAL.contains(reason));
        let reasons: BTreeMap<_, _> = all.map(|reason| (words::reason(*reason), reason.name())).collect();
        let reasons: Vec<_> = [("", "Any")]
            .into_iter()
            .chain(reasons.iter().map(|(words, name)| (*name, &**words)))
            .collect();
        let reason = self.reasons().first().map_or("", |reason| reason.name());

        let views = session.admin().authenticators("");
        let ids = views
            .iter()
            .map(|view| &*view.record.key.id)
            .chain([&*self.step])
            .filter(|id| !id.is_empty());
        let steps: BTreeMap<_, _> = ids.map(|id| (id, words::authenticator(id))).collect();
        let steps: Vec<_> = [("", "Any")].into_iter().chain(steps).collect();
        html! {
            form.filters role="search" action="/denials" {
                (self.hidden_fields())
                (text(Field::new("client", "Name or address").value(&self.client)))
                (select(Field::new("reason", "Reason").value(reason), &reasons))
                (select(Field::new("step", "Authenticator").value(&self.step), &steps))
                (range.fields(errors))
                (Button::new("Filter"))
                @if is_filtered { (link("/denials", "Show all")) }
                (TimeRange::help())
            }
        }
    }
}

pub(crate) fn client_name(login: &DeniedLogin) -> &str {
    [&*login.username, &login.client_id]
        .into_iter()
        .find(|name| !name.is_empty())
        .unwrap_or("No name")
}

fn deciding_detail(denial: &ClusterDenial) -> Option<&str> {
    let step = denial
        .steps
        .iter()
        .rfind(|step| step.reason == Some(denial.login.reason))?;
    Some(&step.detail)
}

fn times(count: u64) -> Markup {
    html! { @if count > 1 { span.muted { " ×" (format::count(count)) } } }
}

fn nodes(denial: &ClusterDenial) -> String {
    node_names(denial.nodes())
}

/// The newest denials, for the overview.
pub(crate) fn latest(app: &AppState, limit: i32) -> Markup {
    let found = app
        .admin
        .denials(&DenialFilter::default(), limit, "")
        .map(|page| page.items)
        .unwrap_or_default();
    html! {
        ul.rows.denials id="denials" role="list" data-pause {
            @for denial in &found {
                @let login = &denial.login;
                li {
                    time.muted { (format::time(denial.last_at, "%T")) }
                    span.cut { strong { (client_name(login)) } (times(denial.count)) }
                    span.cut { (words::reason_of_step(login.reason, &login.step.id, deciding_detail(denial))) }
                    span.muted.cut { (nodes(denial)) }
                    span.muted.cut { (login.peer_host) }
                    a href=(urls::denial(&denial.id)) { "Show steps" }
                }
            }
            @if found.is_empty() { li.muted { "No denials since " (format::moment(app.clock.now(), app.admin.denials_known_since())) } }
        }
    }
}

fn row(session: &Session, denial: &ClusterDenial, now: Timestamp) -> Markup {
    let may_ban = session.may(op::ChangeBans);
    let login = &denial.login;
    html! {
        tr data-username=(login.username) data-clientid=(login.client_id) data-address=[sortable_address(&login.peer_host)] data-namespace=(login.namespace) {
            td.muted { (format::moment(now, denial.last_at)) }
            th scope="row" { a href=(urls::denial(&denial.id)) { (client_name(login)) } (times(denial.count))
                @if !login.namespace.is_empty() { span.muted { " in " (login.namespace) } }
            }
            td { (words::reason_of_step(login.reason, "", deciding_detail(denial))) }
            td { (words::authenticator(&login.step.id)) @if login.step.chain != GLOBAL_CHAIN { span.muted { " (chain " (login.step.chain) ")" } } }
            td.muted data-label="Client ID" { (login.client_id) }
            td.muted.address { (login.peer_host) }
            td.muted { (nodes(denial)) }
            td { @if may_ban && !matches!(login.reason, Reason::Banned | Reason::RequestRefused) { a href=(bans::url_for(login, &session.context.page_url)) data-panel aria-label={ "Ban " (client_name(login)) } { "Ban…" } } }
        }
    }
}

/// `GET /denials`.
pub(crate) async fn page(
    session: Session,
    Query(query): Query<DenialQuery>,
    Query(range): Query<TimeRange>,
) -> Result<Response, PageError> {
    if query.kind == DenialKind::Topics {
        return denial_topics::page(&session, &query, &range);
    }
    let admin = session.admin();
    let now = session.now();
    let own = [
        ("client", &*query.client),
        ("chain", &query.chain),
        ("namespace", &query.namespace),
        ("step", &query.step),
        ("reason", &query.reason),
    ];
    let url = urls::with(&urls::with("/denials", &own), &range.query());
    let is_filtered = url != "/denials";
    let (list, errors) = match range.read(now) {
        Ok(limits) => (denial_list(&session, &query, limits, &url, now)?, FormErrors::default()),
        Err(errors) => (html! {}, errors),
    };

    let lead = html! { span { "The last 1,000 denied clients, since " (format::moment(now, admin.denials_known_since())) ". The logs of the nodes have older ones." } };
    let filters = query.filters(&session, &range, &errors, is_filtered);
    let body = html! { (addresses::warning(&session)) (query.toolbar(&filters, is_filtered)) (list) };
    let actions = html! {
        @if session.may(op::ListLimitedAddresses) { (link("/addresses", "Limited addresses")) }
        (bans::add_button(&session, &query.namespace))
    };
    Ok(session.page(
        DashboardPage::new(Section::Denials, "Denials", body)
            .lead(lead)
            .actions(actions)
            .refused(!errors.is_empty()),
    ))
}

/// One page of the list. `url` is the address of its first page, with the filter.
fn denial_list(
    session: &Session,
    query: &DenialQuery,
    limits: TimeLimits,
    url: &str,
    now: Timestamp,
) -> Result<Markup, PageError> {
    let admin = session.admin();
    let is_filtered = url != "/denials";
    let filter = DenialFilter {
        since: limits.since,
        until: limits.until,
        client: query.client.clone(),
        reasons: query.reasons(),
        authenticator: query.step.clone(),
        chain: query.chain.clone(),
        namespace: query.namespace.clone(),
        ..DenialFilter::default()
    };
    admin.collect_denials();
    let found = admin.denials(&filter, PAGE_SIZE, &query.after)?;

    let columns = [
        "Last denial",
        "Client",
        "Reason",
        "Authenticator",
        "Client ID",
        "Address",
        "Nodes",
        "Actions",
    ];
    let list = html! {
        @if !found.items.is_empty() {
            div.folding id="denials" { (table("Denials", &columns, &html! { @for denial in &found.items { (row(session, denial, now)) } })) }
        } @else if is_filtered {
            (empty_state("No matching denials", "Change or clear the filter.", &html! {}))
        } @else {
            (empty_state("No denials", "Denied logins appear here, with the steps that led to them.", &html! {}))
        }
        @if !found.next_page_token.is_empty() { p { (link(&urls::with(url, &[("after", &found.next_page_token)]), "Older")) } }
    };
    Ok(list)
}
