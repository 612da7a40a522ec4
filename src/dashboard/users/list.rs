//! Lists and searches the users of an authenticator.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{GLOBAL_CHAIN, UserKind, UserOwner};
use portcullis_server::admin::{User, UserList, generate_password, op};
use portcullis_server::words;

use super::editor;
use super::query::{UserListQuery, filters};
use super::status::{last_login, status_pill};
use crate::authenticators::details::Tab;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, NamedUrl, Tone, banner, checkbox, empty_state, format, icon, icon_link, link, link_unless, menu,
    picker, pill, primary_link, text,
};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::redirect;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(super) const PAGE_SIZE: i32 = 50;

/// The authenticators that store users.
pub(crate) fn databases(session: &Session) -> impl DoubleEndedIterator<Item = UserOwner> {
    databases_with_kinds(session).into_iter().map(|(key, _)| key)
}

pub(super) fn databases_with_kinds(session: &Session) -> Vec<(UserOwner, UserKind)> {
    let call = session.form_call(op::ListDatabases, ());
    call.map(|call| session.admin().namespaces.list_databases(&call))
        .unwrap_or_default()
}

fn database_name(key: &UserOwner) -> String {
    let name = words::authenticator(key.authenticator_id());
    match key.chain() {
        GLOBAL_CHAIN => name.to_owned(),
        chain => format!("{name} · {chain}"),
    }
}

/// `GET /users`: opens the largest database. Its page has a menu of all.
pub(crate) async fn redirect_to_users(session: Session) -> Response {
    if let Some(key) = databases(&session)
        .rev()
        .max_by_key(|key| session.admin().count_users_of(key))
    {
        return redirect(&urls::of_owner(&key, "/users"));
    }
    let url = urls::new_of_type(GLOBAL_CHAIN, "password_based", "built_in_database");
    let add = primary_link(
        &url,
        "Add the built-in database",
        session.why_disabled(op::CreateAuthenticator),
    );
    session.page(DashboardPage::new(
        Section::Users,
        "Users",
        empty_state("No user database yet", "Add one to store users in Portcullis.", &add),
    ))
}

/// `GET /authenticators/{id}/users`.
pub(crate) async fn page(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    Query(mut query): Query<UserListQuery>,
) -> Result<Response, PageError> {
    let owner = session.call(op::ListUsers, owner)?.target().clone();
    if let Some(claimed) = session.admin().claimed_user(&owner, &query.prefix) {
        let list = urls::of_owner(&claimed.owner(), "/users");
        query.prefix = claimed.user_id;
        return Ok(redirect(&query.url(&list, "", "")));
    }

    let admin = session.admin();
    let url = urls::of_owner(&owner, "/users");
    let why_disabled = session.why_disabled(op::CreateUser);
    let errors = query.errors(session.may(op::UpdateUser));
    let users = if errors.is_empty() {
        find_users(&session, &owner, &query).await?
    } else {
        UserList::default()
    };
    let silent_sites = silent_sites_banner(&session, &owner, &query).await?;
    let authenticator = session.database(&owner)?;
    let inside = urls::with(&url, &[("contains", &query.prefix)]);
    let body = html! {
        @if session.may(op::GetAuthenticator) { (authenticator.tabs(Tab::Users)) }
        div.stack {
            (crate::imports::passwords::reminders(&session))
            (filters(&query, &url, &errors))
            (silent_sites)
            @if !users.users.is_empty() {
                (user_table(&session, &owner, &users, &query.current(&url)))
            } @else if !users.next_page_token.is_empty() {
                (empty_state("No matching users so far", "The next page searches further.", &html! {}))
            } @else if query.has_no_filter() {
                (empty_state("No users yet", "Add one, or import a file.", &html! {}))
            } @else {
                (empty_state("No matching users", "Change or clear the filter.", &html! { @if !query.prefix.is_empty() { (link(&inside, "Search inside names")) } }))
            }
            (query.pager(&users, &url))
        }
    };

    let choices: Vec<_> = databases(&session)
        .map(|database| NamedUrl {
            url: urls::of_owner(&database.in_namespace(owner.namespace()), "/users"),
            name: database_name(&database),
        })
        .collect();
    let namespaces = urls::with(
        &urls::with_chain("/namespaces", owner.chain()),
        &[("authenticator", owner.authenticator_id())],
    );
    let in_namespaces = admin
        .count_users_of(&owner)
        .saturating_sub(admin.count_listed_users(&owner));
    let lead = html! {
        span { (format::count(admin.count_listed_users(&owner))) " in" } " " (picker(&database_name(&owner), &choices))
        @if !owner.namespace().is_empty() { " " span { "of the namespace " strong { (owner.namespace()) } } }
        @if in_namespaces > 0 { " " p { "and " a href=(namespaces) { (format::count(in_namespaces)) " more in namespaces" } } }
    };
    let more = html! {
        a href=(urls::groups(owner.chain(), owner.namespace())) { "Groups" }
        @if owner.namespace().is_empty() { (link_unless(&urls::of_owner(&owner, "/export"), "Export", session.why_disabled(op::ExportUsers))) }
    };
    let actions = html! {
        (icon_link(&urls::of_owner(&owner, "/users/import"), "import", "Import", why_disabled))
        (link_unless(&query.url(&urls::of_owner(&owner, "/bulk"), "", ""), "Change many", why_disabled))
        // On a phone, the menu must not wrap alone.
        div.actions {
            @if why_disabled.is_some() || authenticator.has_certificates() {
                (primary_link(&urls::of_owner(&owner, "/users/new"), "Add user", why_disabled))
            } @else { (add_user(&owner)) }
            (menu("these users", &more))
        }
    };
    Ok(session.page(
        DashboardPage::new(Section::Users, "Users", body)
            .lead(lead)
            .actions(actions),
    ))
}

/// Warns if the query selects users by their logins, and sites have not reported theirs.
pub(super) async fn silent_sites_banner(
    session: &Session,
    owner: &UserOwner,
    query: &UserListQuery,
) -> Result<Markup, PageError> {
    if !query.request(owner).is_by_logins() {
        return Ok(html! {});
    }
    let call = session.call(op::ListUsers, owner.clone())?;
    let warning = session.admin().sites.missing_logins_warning(&call).await;
    Ok(html! { @if let Some(warning) = warning { (banner(Tone::Warn, &html! { (warning) "." }, None)) } })
}

/// The page of the query, with the number of all its users if that is quick to find.
async fn find_users(session: &Session, owner: &UserOwner, query: &UserListQuery) -> Result<UserList, PageError> {
    let admin = session.admin();
    let mut users = admin.local_users(query.request(owner), true).await?;
    if users.total_size == 0 && !users.next_page_token.is_empty() {
        let call = session.call(op::ListUsers, owner.clone())?;
        let total = admin.bulk.count_selected_users(&call, query.request(owner)).await?;
        users.total_size = total.unwrap_or(0);
    }
    Ok(users)
}

fn add_user(owner: &UserOwner) -> Markup {
    let url = urls::of_owner(owner, "/users/new");
    // The field stays empty if the system has no random numbers.
    let generated = generate_password(Default::default()).unwrap_or_default();
    html! {
        details.menu {
            summary.button.primary { (icon("add")) "Add user" }
            form.popover.form.stacked method="post" action=(url) {
                (text(Field::new("user_id", "Username").required()))
                div.field {
                    label for="generated" { "Password" }
                    div.with-button {
                        input id="generated" type="text" name="password" value=(*generated) required autocomplete="off" spellcheck="false";
                        button.plain.square type="button" hidden data-copy="#generated" aria-label="Copy password" { (icon("copy")) }
                    }
                    div.help { "Generated. Shown only once." }
                    input type="hidden" name="suggested" value=(*generated);
                }
                @if owner.namespace().is_empty() {
                    (checkbox(Field::new("is_superuser", "Superuser").help("Bypasses all permission checks."), false))
                }
                div.actions { (Button::primary("Add user")) a.button href=(url) data-with-field="user_id" { "More options" } }
            }
        }
    }
}

fn user_table(session: &Session, owner: &UserOwner, users: &UserList, url: &str) -> Markup {
    let why_disabled = session.why_disabled(op::UpdateUser);
    html! {
        form.users method="post" action=(url) {
            div.actions.selection {
                @for (label, action) in [("Disable", "disable"), ("Enable", "enable"), ("Delete…", "delete"), ("Other change…", "more")] {
                    (Button::new(label).value("action", action).disabled(why_disabled))
                }
            }
            table aria-label="Users" {
                thead { tr {
                    td { input.editors type="checkbox" hidden data-all aria-label="Select all"; }
                    @for name in ["Username", "Status", "Groups", "Client ID", "Own rights", "Expires", "Credential", "Last login"] { th scope="col" { (name) } }
                    td {}
                } }
                tbody { @for user in &users.users { (row(session, owner, user, why_disabled)) } }
            }
        }
    }
}

pub(crate) fn hash_name(user: &User) -> Markup {
    html! { @if user.has_weak_hash { (pill(Tone::Warn, &format!("{}, fast to guess", user.hash))) } @else { (user.hash) } }
}

fn row(session: &Session, owner: &UserOwner, user: &User, why_disabled: Option<&str>) -> Markup {
    let name = &user.key.user_id;
    let now = session.now();
    let items = html! {
        @if session.may(op::TestLogin) { a href=(editor::try_url(user)) { "Try a login" } }
        button formaction=(urls::user(owner, name, "/delete")) disabled[why_disabled.is_some()] title=[why_disabled] { "Delete" }
    };
    html! {
        tr {
            td { input.editors type="checkbox" name="user" value=(name) aria-label={ "Select " (name) }; }
            th scope="row" { a.name href=(urls::user(owner, name, "")) { (name) } }
            td { (status_pill(user)) }
            td { (user.groups.join(", ")) }
            td { @if !user.client_id.is_empty() { code { (user.client_id) } } }
            td { @if user.is_superuser { "Superuser" } @else if !user.acl.is_empty() { (format::count_of(user.acl.len() as u64, "rule")) } }
            td { @if let Some(end) = user.expires_at { (format::time(end, "%-d %b %Y")) } }
            td.muted.weak[user.has_weak_hash] { @match user.certificate_sha256.as_deref() {
                None => (hash_name(user)),
                Some("") => "Any certificate",
                Some(_) => "Pinned certificate",
            } }
            td.muted { (last_login(now, user)) }
            td { (menu(name, &items)) }
        }
    }
}
