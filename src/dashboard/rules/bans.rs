//! The list of bans, and the links and forms with which other pages add or lift one.

pub(crate) mod effect;
pub(crate) mod form;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{Ban, ClientSelector, DeniedLogin, namespace_error};
use portcullis_server::admin::{AdminError, BanFilter, BanKind, WholeCluster, ban_kind, op};

use self::form::BanInput;
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, empty_state, format, hidden, icon, link, link_unless, table, text};
use crate::urls;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: i32 = 50;
/// Each kind with its value in forms and its label.
const KINDS: [(BanKind, &str, &str); 3] = [
    (BanKind::Username, "username", "Username"),
    (BanKind::ClientId, "client_id", "Client ID"),
    (BanKind::Address, "address", "Address"),
];

/// The form for a ban of a denied client. Names that are shortened or hashed would ban another one.
pub(crate) fn url_for(login: &DeniedLogin, back: &str) -> String {
    let real = |name| if login.has_real_names { name } else { "" };
    let namespace = Some(&*login.namespace).filter(|name| namespace_error(name).is_none());
    urls::with(
        "/bans/new",
        &[
            ("username", real(&login.username)),
            ("client_id", real(&login.client_id)),
            ("address", &login.peer_host),
            ("namespace", namespace.unwrap_or_default()),
            ("back", back),
        ],
    )
}

/// A button that opens the form at this address: in a panel, or without scripts as a page.
pub(crate) fn panel_button(session: &Session, url: &str, label: &str) -> Markup {
    match session.why_disabled(op::ChangeBans) {
        None => html! { a.button href=(url) data-panel { (icon("ban")) (label) } },
        why_disabled => link_unless(url, label, why_disabled),
    }
}

/// The button for an empty form that returns to the current page.
pub(crate) fn add_button(session: &Session, namespace: &str) -> Markup {
    let url = urls::with(
        "/bans/new",
        &[("namespace", namespace), ("back", &session.context.page_url)],
    );
    panel_button(session, &url, "Add ban")
}

/// `GET /bans`.
pub(crate) async fn list(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    let call = session.call(op::ListBans, WholeCluster)?;
    let contains = query.text("contains");
    let filter = BanFilter {
        namespace: query.text("namespace").to_owned(),
        contains: contains.to_owned(),
        ..BanFilter::default()
    };
    let bans = session
        .admin()
        .bans
        .list_bans(&call, filter, PAGE_SIZE, query.text("after"))
        .await?;
    let body = html! {
        div.stack {
            (filter_form(&query))
            @if !bans.items.is_empty() {
                div.folding { (table("Bans", &["Banned", "Kind", "Until", "Reason", "Added", "Actions"], &html! { @for ban in &bans.items { (row(&session, ban)) } })) }
            } @else if contains.is_empty() {
                (empty_state("No bans", "A ban also stops the holder of a valid token or certificate.", &html! {}))
            } @else { (empty_state("No matching bans", "Change or clear the filter.", &html! {})) }
            @if !bans.next_page_token.is_empty() { p { (link(&next_page_url(&query, &bans.next_page_token), "Next")) } }
        }
    };
    let add = add_button(&session, query.text("namespace"));
    Ok(session.page(
        DashboardPage::new(Section::Bans, "Bans", body)
            .lead(html! { "Banned clients can neither log in nor use a topic." })
            .actions(add),
    ))
}

fn filter_form(query: &FormData) -> Markup {
    let namespace = query.text("namespace");
    let contains = query.text("contains");
    let unfiltered = urls::with("/bans", &[("namespace", namespace)]);
    html! {
        form.filters role="search" action="/bans" {
            @if !namespace.is_empty() { (hidden("namespace", namespace)) }
            (text(Field::new("contains", "Name or address").value(contains)))
            (Button::new("Filter"))
            @if !contains.is_empty() { (link(&unfiltered, "Show all")) }
        }
    }
}

/// The address of the next page, with the filter of this one.
fn next_page_url(query: &FormData, page_token: &str) -> String {
    let parameters = [
        ("namespace", query.text("namespace")),
        ("contains", query.text("contains")),
        ("after", page_token),
    ];
    urls::with("/bans", &parameters)
}

fn row(session: &Session, ban: &Ban) -> Markup {
    let value = ban.subject.to_string();
    let kind = KINDS.iter().find(|(kind, ..)| *kind == ban_kind(&ban.subject));
    let (_, kind, label) = kind.copied().unwrap_or_default();
    html! {
        tr {
            th scope="row" {
                (ban.subject.visible())
                @if !ban.namespace.is_empty() { span.muted { " in " (ban.namespace) } }
                @if let Some(end) = ban.tenants_until { span.muted { " for tenants until " (format::date_time(end)) } }
                @else if ban.spares_tenants { span.muted { " outside of tenants" } }
            }
            td { @if is_network(&ban.subject) { "Network" } @else { (label) } }
            td data-label=[ban.until.map(|_| "Until")] { @match ban.until { Some(end) => (format::date_time(end)), None => "For good" } }
            td data-label="Reason" { (ban.reason) }
            td.muted { (format::ago(session.now(), ban.created_at)) " by " (session.admin().author_name(&ban.created_by)) }
            td {
                form.actions method="post" action="/bans/remove" {
                    (hidden("kind", kind)) (hidden("value", &value)) (hidden("namespace", &ban.namespace))
                    (Button::new("Lift").accessible_name(&format!("Lift the ban of {value}")).disabled(session.why_disabled(op::ChangeBans)))
                }
            }
        }
    }
}

fn is_network(subject: &ClientSelector) -> bool {
    matches!(subject, ClientSelector::Network(network) if network.prefix_len() < network.max_prefix_len())
}

/// A ban in words, such as "user name ada in acme".
fn described(subject: &ClientSelector, namespace: &str) -> String {
    let kind = if is_network(subject) { "network" } else { subject.kind() };
    let ban = format!("{kind} {}", subject.visible());
    if namespace.is_empty() {
        return ban;
    }
    format!("{ban} in {namespace}")
}

/// The page to which a form returns.
fn back(input: &FormData) -> &str {
    input
        .filled("back")
        .filter(|url| urls::is_local(url))
        .unwrap_or("/bans")
}

/// `POST /bans/remove`.
pub(crate) async fn remove(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ChangeBans, WholeCluster)?;
    let subject = BanInput::read(&input).subject().map_err(AdminError::from)?;
    session
        .admin()
        .bans
        .remove_bans(&call, input.text("namespace"), vec![subject.clone()])
        .await?;
    Ok(Flash::new(format!(
        "The ban of the {} is lifted.",
        described(&subject, input.text("namespace"))
    ))
    .redirect(back(&input)))
}

#[cfg(test)]
mod tests {
    use super::{FormData, filter_form, next_page_url};

    #[test]
    fn the_next_page_stays_in_the_namespace() {
        let query = FormData::new(&[("namespace", "acme"), ("contains", "car"), ("after", "one")]);
        assert_eq!(
            next_page_url(&query, "two"),
            "/bans?namespace=acme&contains=car&after=two"
        );
        assert_eq!(next_page_url(&FormData::default(), "two"), "/bans?after=two");
    }

    #[test]
    fn the_filter_stays_in_the_namespace() {
        let form = filter_form(&FormData::new(&[("namespace", "acme"), ("contains", "car")])).into_string();
        assert!(form.contains(r#"name="namespace" value="acme""#), "{form}");
        assert!(form.contains(r#"href="/bans?namespace=acme""#), "{form}");
        assert!(!filter_form(&FormData::default()).into_string().contains("namespace"));
    }
}
