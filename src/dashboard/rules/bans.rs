//! Bans: their list, and the form for a new one.

use std::time::Duration;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{Ban, BanDoubt, ClientSelector, DeniedLogin, namespace_error};
use portcullis_model::fields::{Violation, parse_duration};
use portcullis_server::admin::{AdminError, BanFilter, BanKind, Call, WholeCluster, ban_kind, ban_subject, op};
use portcullis_store::command::NewBan;

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, empty_state, folded, format, hidden, link, primary_link, radio_buttons,
    select, table, text,
};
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
const LIFETIMES: [(&str, &str); 5] = [
    ("", "For good"),
    ("1h", "For 1 hour"),
    ("1d", "For 1 day"),
    ("7d", "For 7 days"),
    ("30d", "For 30 days"),
];

/// The form for a ban of a denied client. Names that are shortened or hashed would ban another one.
pub(crate) fn url_for(login: &DeniedLogin) -> String {
    let real = |name| if login.has_real_names { name } else { "" };
    let namespace = Some(&*login.namespace).filter(|name| namespace_error(name).is_none());
    urls::with(
        "/bans/new",
        &[
            ("username", real(&login.username)),
            ("client_id", real(&login.client_id)),
            ("address", &login.peer_host),
            ("namespace", namespace.unwrap_or_default()),
        ],
    )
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
    let add = primary_link("/bans/new", "Add ban", session.why_disabled(op::ChangeBans));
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
            th scope="row" { (ban.subject.visible()) @if !ban.namespace.is_empty() { span.muted { " in " (ban.namespace) } } }
            td { (label) }
            td data-label="Until" { @match ban.until { Some(end) => (format::date_time(end)), None => "For good" } }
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

/// `GET /bans/new`. The query can have the names of a client to choose from.
pub(crate) async fn form(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    session.require(op::ChangeBans)?;
    Ok(page(&session, &query, &FormErrors::default(), None))
}

fn page(session: &Session, form: &FormData, errors: &FormErrors, question: Option<&Markup>) -> Response {
    let errors = &errors.at_controls(&[("value", "value"), ("reason", "reason"), ("namespace", "namespace")]);
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let offered: Vec<_> = KINDS
        .iter()
        .filter(|(_, name, _)| !form.text(name).is_empty())
        .map(|(_, name, label)| (*name, format!("{label} {}", form.text(name))))
        .collect();
    let body = html! {
        (errors.summary())
        form.form method="post" action="/bans/new" {
            @if let Some((first, _)) = offered.first() {
                @for (name, _) in &offered { (hidden(name, form.text(name))) }
                @let choices: Vec<_> = offered.iter().map(|(name, label)| (*name, label.as_str())).collect();
                (radio_buttons(field("kind", "Ban").value(if form.has("kind") { form.text("kind") } else { first }), &choices))
            } @else {
                (select(field("kind", "Kind"), &KINDS.map(|(_, name, label)| (name, label))))
                (text(field("value", "Name or address").required().help("No wildcards. For a network such as `203.0.113.0/24`, choose the kind Address.")))
            }
            (select(field("lifetime", "Duration"), &LIFETIMES))
            (text(field("reason", "Reason").placeholder("Optional").help("For operators. Clients do not see it.")))
            @if session.namespace().is_none() {
                (folded("Namespace", "For tenants", !form.text("namespace").is_empty(), &text(field("namespace", "Only in").placeholder("All namespaces"))))
            }
            div.foot { (Button::danger("Ban").disabled(session.why_disabled(op::ChangeBans))) (link("/bans", "Cancel")) }
            // The question stands below the first button, so that a double click confirms nothing.
            @if let Some(question) = question { (question) }
        }
    };
    session.page(
        DashboardPage::new(Section::Bans, "Add a ban", body)
            .breadcrumbs([("/bans", "Bans")])
            .refused(!errors.is_empty() || question.is_some()),
    )
}

fn read_subject(input: &FormData) -> Result<ClientSelector, Violation> {
    let (kind, name, _) = KINDS
        .iter()
        .find(|(_, name, _)| *name == input.text("kind"))
        .copied()
        .unwrap_or_default();
    ban_subject(kind, input.text(if input.has("value") { "value" } else { name }))
}

/// A ban in words, such as "user name ada in acme".
fn described(subject: &ClientSelector, namespace: &str) -> String {
    let ban = format!("{} {}", subject.kind(), subject.visible());
    if namespace.is_empty() {
        return ban;
    }
    format!("{ban} in {namespace}")
}

/// The button sends the description back, so it confirms only the ban that the page has shown.
fn question(description: &str, doubt: BanDoubt) -> Markup {
    let warning = html! { strong { "A ban of the " (description) " may match no client. " } (doubt.to_string()) };
    html! {
        div.stack tabindex="-1" data-focus {
            (banner(Tone::Warn, &warning, None))
            div.actions { (Button::new("Ban anyway").value("confirmed", description)) }
        }
    }
}

/// `POST /bans/new`.
pub(crate) async fn add(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ChangeBans, WholeCluster)?;
    let lifetime = input
        .filled("lifetime")
        .map(parse_duration)
        .transpose()
        .map_err(PageError::invalid_request)?;
    match add_or_ask(&session, &call, &input, lifetime).await {
        Ok(response) => Ok(response),
        Err(error @ AdminError::Forbidden(_)) => Err(error.into()),
        Err(error) => Ok(page(&session, &input, &FormErrors::from(&error), None)),
    }
}

/// Adds the ban, or first asks for a confirmation if it may match no client.
async fn add_or_ask(
    session: &Session,
    call: &Call<op::ChangeBans>,
    input: &FormData,
    lifetime: Option<Duration>,
) -> Result<Response, AdminError> {
    let subject = read_subject(input)?;
    let namespace = input.text("namespace").trim();
    let description = described(&subject, namespace);
    let doubt = subject.doubt().or(session.admin().doubt_namespace(call, namespace)?);
    if let Some(doubt) = doubt
        && input.text("confirmed") != description
    {
        let question = question(&description, doubt);
        return Ok(page(session, input, &FormErrors::default(), Some(&question)));
    }

    let until = lifetime.map(|lifetime| session.now().plus(lifetime));
    let ban = NewBan {
        subject,
        until,
        reason: input.text("reason").trim().to_owned(),
    };
    let only_new = false;
    let added = session.admin().add_bans(call, namespace, vec![ban], only_new).await?;
    let flash = session
        .flash_with_receipt(format!("The {description} is banned."), added.revision, "refuse it")
        .await;
    Ok(flash.redirect("/bans"))
}

/// `POST /bans/remove`.
pub(crate) async fn remove(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::ChangeBans, WholeCluster)?;
    let subject = read_subject(&input).map_err(AdminError::from)?;
    session
        .admin()
        .remove_bans(&call, input.text("namespace"), vec![subject.clone()])
        .await?;
    Ok(Flash::new(format!(
        "The ban of the {} is lifted.",
        described(&subject, input.text("namespace"))
    ))
    .redirect("/bans"))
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
