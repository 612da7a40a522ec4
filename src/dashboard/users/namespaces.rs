//! Lists, begins and deletes namespaces.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{UserOwner, namespace_error};
use portcullis_server::admin::{ListPage, WholeCluster, op, user_database};

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, empty_state, format, hidden, id_of, link, link_unless, table, text,
};
use crate::urls;
use crate::web::flash::redirect;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: i32 = 50;

/// `GET /namespaces`. The query names the database that the links lead to. With `new`, it leads to the form for that tenant.
pub(crate) async fn list(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    let database = chosen_database(&session, &query);
    let mut errors = FormErrors::default();
    if let Some(name) = query.filled("new").map(str::trim) {
        match namespace_error(name) {
            Some(why) => errors.add("new", why),
            None => return Ok(redirect(&urls::of_owner(&database.in_namespace(name), "/tenant"))),
        }
    }
    let contains = query.text("contains");
    let mut all = session
        .admin()
        .namespaces
        .list_namespaces(&session.call(op::ListNamespaces, WholeCluster)?);
    let has_namespaces = !all.is_empty();
    all.retain(|(name, _)| name.contains(contains));
    let found = ListPage::new(all, PAGE_SIZE, query.text("after"))?;
    let own = [("chain", database.chain()), ("authenticator", database.stored_id())];
    let rows = html! {
        @for (name, users) in &found.items {
            tr {
                th scope="row" { a href=(urls::of_owner(&database.in_namespace(name), "/users")) { (name) } }
                td.num { (format::count(*users)) }
                td { div.actions {
                    (link(&urls::groups(database.chain(), name), "Groups"))
                    (link_unless(&format!("/namespaces/{name}/delete"), "Delete…", session.why_disabled(op::DeleteNamespace)))
                } }
            }
        }
    };
    let list = html! {
        div.stack {
            form.filters role="search" action="/namespaces" hidden[!has_namespaces] {
                @for (name, value) in own { (hidden(name, value)) }
                (text(Field::new("contains", "Name").value(contains)))
                (Button::new("Filter"))
            }
            @if !has_namespaces {
                (empty_state("No namespaces yet", "You need them only if several customers share this cluster.", &html! {}))
            } @else if found.items.is_empty() {
                (empty_state("No namespaces found", "Change or clear the filter.", &html! {}))
            } @else { (table("Namespaces", &["Name", ">Users", "Actions"], &rows)) }
            @if !found.next_page_token.is_empty() { p { (link(&urls::with(&urls::with("/namespaces", &own), &[("contains", contains), ("after", &found.next_page_token)]), "Next")) } }
        }
    };
    let body = html! {
        div.columns.wide {
            (list)
            div.stack { (add_form(&session, &database, query.text("new"), &errors)) (login_help(&session, &database)) }
        }
    };
    let lead =
        html! { "A namespace is one tenant, such as a customer. It has its own users, groups, bans and operators." };
    Ok(session.page(
        DashboardPage::new(Section::Namespaces, "Namespaces", body)
            .lead(lead)
            .refused(!errors.is_empty()),
    ))
}

/// The database that the query names, or else the first one that the cluster has.
fn chosen_database(session: &Session, query: &FormData) -> UserOwner {
    let named = user_database(query.text("chain"), query.text("authenticator"));
    if session.admin().authenticator(&named.authenticator()).is_ok() {
        return named;
    }
    let first = session
        .admin()
        .authenticators("")
        .into_iter()
        .find(|view| view.keeps_users);
    first.map_or(named, |view| view.record.key.into())
}

fn add_form(session: &Session, database: &UserOwner, name: &str, errors: &FormErrors) -> Markup {
    let why_disabled = match session.admin().authenticator(&database.authenticator()) {
        Ok(_) => session.why_disabled(op::CreateUser),
        Err(_) => Some("Add a built-in database first."),
    };
    let help = why_disabled.unwrap_or("The next page sets up its topics and its account.");
    html! {
        form.form.stacked action="/namespaces" {
            (hidden("chain", database.chain())) (hidden("authenticator", database.stored_id()))
            (text(Field::new("new", "New namespace").value(name).required().help(help).errors(errors)))
            div { (Button::primary("Add namespace").disabled(why_disabled)) }
        }
    }
}

fn login_help(session: &Session, database: &UserOwner) -> Markup {
    let key = database.authenticator();
    let view = session.admin().authenticator(&key).ok();
    let source = view.and_then(|view| portcullis_backends::user_source(&view.record));
    let setting = format!(
        "{}#{}",
        urls::authenticator(&key, "/settings"),
        id_of("settings.namespace_separator")
    );
    html! {
        section.stack {
            div.section-head { h2 { "How devices log in" } a href="/help#tenants" { "More on tenants" } }
            @if let Some(source) = source {
                @if let Some(separator) = source.separator {
                    p { "The user ada of the namespace acme logs in as " code { "acme" (separator) "ada" } "." }
                } @else {
                    p {
                        "Devices cannot name their namespace yet. " a href=(setting) { "Set a namespace separator" } ", such as a colon. "
                        "The user ada of the namespace acme then logs in as " code { "acme:ada" } "."
                    }
                }
            }
            p { "If a tenant has its own broker, limit the API key of that broker to the namespace. Its devices then send their plain names." }
            p { "Tenants share all topics, unless your rules begin with " code { "${namespace}/" } "." }
        }
    }
}

/// `GET /namespaces/{name}/delete`.
pub(crate) async fn confirm(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::DeleteNamespace)?;
    page(&session, &name, &FormErrors::default())
}

fn page(session: &Session, name: &str, errors: &FormErrors) -> Result<Response, PageError> {
    let all = session
        .admin()
        .namespaces
        .list_namespaces(&session.call(op::ListNamespaces, WholeCluster)?);
    let (_, users) = all
        .into_iter()
        .find(|(known, _)| known == name)
        .ok_or_else(PageError::no_such_page)?;
    let effects = html! { strong { "This cannot be undone. " } "It deletes " (format::count_of(users, "user")) ", and the rules, bans, API keys, accounts and sites of " (name) "." };
    let body = html! {
        (errors.summary())
        (banner(Tone::Error, &effects, None))
        form.form method="post" action={ "/namespaces/" (name) "/delete" } {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Delete namespace").disabled(session.why_disabled(op::DeleteNamespace))) (link("/namespaces", "Cancel")) }
        }
    };
    Ok(session.page(
        DashboardPage::new(Section::Namespaces, &format!("Delete {name}?"), body)
            .breadcrumbs([("/namespaces", "Namespaces")])
            .refused(!errors.is_empty()),
    ))
}

/// `POST /namespaces/{name}/delete`.
pub(crate) async fn delete(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::DeleteNamespace, WholeCluster)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return page(&session, &name, &errors);
    }
    let deleted = session.admin().namespaces.delete_namespace(&call, &name).await?;
    let text = [vec![format!("{name} is deleted.")], deleted.warnings]
        .concat()
        .join(" ");
    Ok(session
        .flash_with_receipt(text, deleted.revision, None)
        .await
        .redirect("/namespaces"))
}
