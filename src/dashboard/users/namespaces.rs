//! Lists and deletes namespaces.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::html;
use portcullis_server::admin::{ListPage, WholeCluster, op, user_database};

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, empty_state, format, hidden, link, link_unless, table, text};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: i32 = 50;

/// `GET /namespaces`. The query names the database that the links lead to.
pub(crate) async fn list(session: Session, Query(query): Query<FormData>) -> Result<Response, PageError> {
    let database = user_database(query.text("chain"), query.text("authenticator"));
    let contains = query.text("contains");
    let mut all = session
        .admin()
        .list_namespaces(&session.call(op::ListNamespaces, WholeCluster)?);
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
    let body = html! {
        div.stack {
            form.filters role="search" action="/namespaces" {
                @for (name, value) in own { (hidden(name, value)) }
                (text(Field::new("contains", "Name").value(contains)))
                (Button::new("Filter"))
            }
            @if found.items.is_empty() {
                (empty_state("No namespaces found", "A namespace begins with its first user.", &html! {}))
            } @else { (table("Namespaces", &["Name", ">Users", "Actions"], &rows)) }
            @if !found.next_page_token.is_empty() { p { (link(&urls::with(&urls::with("/namespaces", &own), &[("contains", contains), ("after", &found.next_page_token)]), "Next")) } }
        }
    };
    let lead = html! { "Each has its own users, groups, bans and operators." };
    Ok(session.page(
        DashboardPage::new(Section::Users, "Namespaces", body)
            .breadcrumbs([(urls::of_owner(&database, "/users"), "Users")])
            .lead(lead),
    ))
}

/// `GET /namespaces/{name}/delete`.
pub(crate) async fn confirm(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::DeleteNamespace)?;
    page(&session, &name, &FormErrors::default())
}

fn page(session: &Session, name: &str, errors: &FormErrors) -> Result<Response, PageError> {
    let all = session
        .admin()
        .list_namespaces(&session.call(op::ListNamespaces, WholeCluster)?);
    let (_, users) = all
        .into_iter()
        .find(|(known, _)| known == name)
        .ok_or_else(PageError::no_such_page)?;
    let effects = html! { strong { "This cannot be undone. " } "It deletes " (format::count_of(users, "user")) ", and the rules, bans, API keys and accounts of " (name) "." };
    let body = html! {
        (errors.summary())
        (banner(Tone::Error, &effects, None))
        form.form method="post" action={ "/namespaces/" (name) "/delete" } {
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Delete namespace").disabled(session.why_disabled(op::DeleteNamespace))) (link("/namespaces", "Cancel")) }
        }
    };
    Ok(session.page(
        DashboardPage::new(Section::Users, &format!("Delete {name}?"), body)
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
    let revision = session.admin().delete_namespace(&call, &name).await?.revision;
    Ok(session
        .flash_with_receipt(format!("{name} is deleted."), revision, "refuse its users")
        .await
        .redirect("/namespaces"))
}
