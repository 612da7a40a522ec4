//! Lists and searches the users of an authenticator.

use std::time::Duration;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{GLOBAL_CHAIN, Reason, UserKind, UserOwner};
use portcullis_server::admin::{User, UserList, UserListRequest, op};
use portcullis_server::words;
use serde::Deserialize;

use super::editor;
use super::status::{last_login, status_pill};
use crate::authenticators::details::Tab;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, NamedUrl, Tone, checkbox, empty_state, format, hidden, icon, icon_link, link, link_unless, menu,
    picker, pill, primary_link, text,
};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::redirect;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(super) const PAGE_SIZE: i32 = 50;
const UNUSED_AFTER: Duration = Duration::from_secs(90 * 24 * 3600);
/// Separator of page tokens.
const SEPARATOR: &str = ",";
/// Longer histories lose their oldest pages.
const MAX_PREVIOUS_PAGES: usize = 30;

/// Value in the URL, name, and why these users are blocked.
const STATUSES: [(&str, &str, Option<Option<Reason>>); 4] = [
    ("", "All", None),
    ("active", "Active", Some(None)),
    ("disabled", "Disabled", Some(Some(Reason::UserDisabled))),
    ("expired", "Expired", Some(Some(Reason::CredentialExpired))),
];

/// The filter and the page of the list.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct UserListQuery {
    pub(crate) prefix: String,
    contains: String,
    superuser: String,
    status: String,
    group: String,
    /// `own` selects the users that have rules of their own.
    rules: String,
    /// `unused` or `rotating`.
    logins: String,
    /// The number of users on the pages before, a dot, and the page token.
    after: String,
    /// Tokens of the previous pages.
    trail: String,
}

/// Where a page of the list begins.
struct PagePosition<'a> {
    users_before: u64,
    token: &'a str,
}

impl UserListQuery {
    pub(crate) fn has_no_filter(&self) -> bool {
        self.prefix.is_empty()
            && self.contains.is_empty()
            && self.superuser.is_empty()
            && self.status.is_empty()
            && self.group.is_empty()
            && self.rules.is_empty()
            && self.logins.is_empty()
    }

    pub(crate) fn request(&self, owner: &UserOwner) -> UserListRequest {
        UserListRequest {
            owner: owner.clone(),
            prefix: self.prefix.clone(),
            contains: self.contains.clone(),
            is_superuser: (self.superuser == "on").then_some(true),
            blocked: STATUSES
                .iter()
                .find(|(value, ..)| *value == self.status)
                .and_then(|(.., blocked)| *blocked),
            page_size: PAGE_SIZE,
            group: self.group.clone(),
            has_own_rules: self.rules == "own",
            unused_for: (self.logins == "unused").then_some(UNUSED_AFTER),
            uses_old_password: self.logins == "rotating",
            page_token: self.position().token.to_owned(),
        }
    }

    fn position(&self) -> PagePosition<'_> {
        let (count, token) = self.after.split_once('.').unwrap_or(("", &self.after));
        PagePosition {
            users_before: count.parse::<u32>().unwrap_or(0).into(),
            token,
        }
    }

    /// The place of the page in the list: `1–50 of 1,200`. With most filters, only the last page knows the total.
    fn range(&self, users: &UserList) -> String {
        let before = self.position().users_before;
        let last = before + users.users.len() as u64;
        let total = if users.next_page_token.is_empty() {
            format!(" of {}", format::count(last))
        } else if users.total_size > 0 {
            format!(" of {}", format::count(users.total_size))
        } else {
            String::new()
        };
        format!("{}–{}{total}", format::count(before + 1), format::count(last))
    }

    fn url(&self, list: &str, after: &str, trail: &str) -> String {
        let query = [
            ("prefix", &*self.prefix),
            ("contains", &*self.contains),
            ("superuser", &*self.superuser),
            ("status", &self.status),
            ("group", &self.group),
            ("rules", &self.rules),
            ("logins", &self.logins),
            ("after", after),
            ("trail", trail),
        ];
        urls::with(list, &query)
    }

    /// The URL of this page.
    pub(crate) fn current(&self, list: &str) -> String {
        self.url(list, &self.after, &self.trail)
    }

    pub(crate) fn pager(&self, users: &UserList, list: &str) -> Markup {
        html! {
            nav.actions.pages aria-label="Pages" {
                @if !users.users.is_empty() { span.muted { (self.range(users)) } }
                @if !self.after.is_empty() { (link(&self.previous(list), "Previous")) }
                @if !users.next_page_token.is_empty() { (link(&self.next(list, users), "Next")) }
                @else if !self.after.is_empty() { (link_unless("", "Next", Some("This is the last page."))) }
            }
        }
    }

    fn next(&self, list: &str, users: &UserList) -> String {
        let after = &format!(
            "{}.{}",
            self.position().users_before + users.users.len() as u64,
            users.next_page_token
        );
        let pages: Vec<_> = self.trail.split(SEPARATOR).chain([&*self.after]).collect();
        let kept = pages
            .get(pages.len().saturating_sub(MAX_PREVIOUS_PAGES)..)
            .unwrap_or_default();
        self.url(list, after, &kept.join(SEPARATOR))
    }

    /// The URL of the previous page, or of the first page if older tokens were dropped.
    fn previous(&self, list: &str) -> String {
        match self.trail.rsplit_once(SEPARATOR) {
            Some((trail, after)) => self.url(list, after, trail),
            None => self.url(list, "", ""),
        }
    }
}

/// The authenticators that store users.
pub(crate) fn databases(session: &Session) -> impl DoubleEndedIterator<Item = UserOwner> {
    databases_with_kinds(session).into_iter().map(|(key, _)| key)
}

pub(super) fn databases_with_kinds(session: &Session) -> Vec<(UserOwner, UserKind)> {
    let call = session.form_call(op::ListDatabases, ());
    call.map(|call| session.admin().list_databases(&call))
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
    let users = admin.local_users(query.request(&owner), true).await?;
    let authenticator = session.database(&owner)?;
    let inside = urls::with(&url, &[("contains", &query.prefix)]);
    let body = html! {
        @if session.may(op::GetAuthenticator) { (authenticator.tabs(Tab::Users)) }
        div.stack {
            (filters(&query, &url))
            @if !users.users.is_empty() {
                (user_table(&session, &owner, &users, &query.current(&url)))
            } @else if !users.next_page_token.is_empty() {
                (empty_state("No matching users so far", "The next page searches further.", &html! {}))
            } @else if query.has_no_filter() {
                (empty_state("No users yet", if session.namespace().is_some() { "Add one." } else { "Add one, or import a file." }, &html! {}))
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
        @if owner.namespace().is_empty() { (icon_link(&urls::of_owner(&owner, "/users/import"), "import", "Import", why_disabled)) }
        @if why_disabled.is_some() || authenticator.has_certificates() {
            (primary_link(&urls::of_owner(&owner, "/users/new"), "Add user", why_disabled))
        } @else { (add_user(&owner)) }
        (menu("these users", &more))
    };
    Ok(session.page(
        DashboardPage::new(Section::Users, "Users", body)
            .lead(lead)
            .actions(actions),
    ))
}

/// 100 random bits, without characters that look alike. Empty if the system has no random numbers.
fn generated_password() -> String {
    const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let mut bytes = [0_u8; 20];
    if getrandom::fill(&mut bytes).is_err() {
        return String::new();
    }

    let letter = |byte: &u8| LETTERS.get(usize::from(*byte) % LETTERS.len()).copied().map(char::from);
    let groups: Vec<String> = bytes
        .chunks(5)
        .map(|group| group.iter().filter_map(letter).collect())
        .collect();
    groups.join("-")
}

fn add_user(owner: &UserOwner) -> Markup {
    let url = urls::of_owner(owner, "/users/new");
    html! {
        details.menu {
            summary.button.primary { (icon("add")) "Add user" }
            form.popover.form.stacked method="post" action=(url) {
                (text(Field::new("user_id", "Username").required()))
                div.field {
                    label for="generated" { "Password" }
                    div.with-button {
                        input id="generated" type="text" name="password" value=(generated_password()) required autocomplete="off" spellcheck="false";
                        button.plain.square type="button" hidden data-copy="#generated" aria-label="Copy password" { (icon("copy")) }
                    }
                    div.help { "Generated. Shown only once." }
                }
                @if owner.namespace().is_empty() {
                    (checkbox(Field::new("is_superuser", "Superuser").help("Bypasses all permission checks."), false))
                }
                div.actions { (Button::primary("Add user")) (link(&url, "More options")) }
            }
        }
    }
}

fn filters(query: &UserListQuery, url: &str) -> Markup {
    let (path, own_query) = url.split_once('?').unwrap_or((url, ""));
    let (name, label, value) = match query.contains.as_str() {
        "" => ("prefix", "Username starts with", &query.prefix),
        _ => ("contains", "Username contains", &query.contains),
    };
    html! {
        form.filters role="search" action=(path) {
            @for (name, value) in form_urlencoded::parse(own_query.as_bytes()) { (hidden(&name, &value)) }
            (hidden("status", &query.status))
            @if !query.group.is_empty() { (hidden("group", &query.group)) span { "In the group " strong { (query.group) } } }
            @if !query.rules.is_empty() { (hidden("rules", &query.rules)) span { "With rules of their own" } }
            div.with-button {
                input type="text" name=(name) value=(value) aria-label=(label) placeholder=(label) autocomplete="off" spellcheck="false";
                button.plain.square aria-label="Search" { (icon("search")) }
            }
            label.button.unfold { input.unseen type="checkbox" form="" checked[!query.status.is_empty() || !query.logins.is_empty() || !query.superuser.is_empty()]; "Filters" }
            nav.segments aria-label="Status" {
                @for (status, name, _) in STATUSES {
                    @let other = UserListQuery { status: status.to_owned(), ..query.clone() };
                    a href=(other.url(url, "", "")) aria-current=[(status == query.status).then_some("true")] { (name) }
                }
            }
            select name="logins" aria-label="Logins" {
                @for (value, label) in [("", "Any login"), ("unused", "No login for 90 days"), ("rotating", "Old password in use")] {
                    option value=(value) selected[value == query.logins] { (label) }
                }
            }
            @if !own_query.contains("namespace=") { (checkbox(Field::new("superuser", "Superusers only"), query.superuser == "on")) }
            @if !query.has_no_filter() { (link(url, "Clear")) }
        }
    }
}

fn user_table(session: &Session, owner: &UserOwner, users: &UserList, url: &str) -> Markup {
    let why_disabled = session.why_disabled(op::UpdateUser);
    html! {
        form.users method="post" action=(url) {
            div.actions.selection {
                @for (label, action) in [("Disable", "disable"), ("Enable", "enable"), ("Delete…", "delete")] {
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
