//! Which users the list shows: its filters, their controls, and its pages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use maud::{Markup, html};
use portcullis_model::auth::{Reason, UserOwner};
use portcullis_model::text::lines;
use portcullis_server::admin::{UserList, UserListRequest};
use serde::Deserialize;

use super::list::PAGE_SIZE;
use crate::form::FormData;
use crate::ui::{Button, Field, FormErrors, checkbox, folded, format, hidden, icon, link, link_unless, text, textarea};
use crate::urls;

const UNUSED_AFTER_DAYS: u16 = 90;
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
    pub(super) group: String,
    /// `NAME=VALUE`.
    attribute: String,
    /// Selects the users without a login for this many days.
    days: String,
    /// One name on each line.
    names: String,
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
    pub(super) fn from_form(form: &FormData) -> Self {
        let text = |name| form.text(name).to_owned();
        Self {
            prefix: text("prefix"),
            contains: text("contains"),
            superuser: text("superuser"),
            status: text("status"),
            group: text("group"),
            attribute: text("attribute"),
            days: text("days"),
            names: text("names"),
            rules: text("rules"),
            logins: text("logins"),
            ..Self::default()
        }
    }

    pub(super) fn of_names(names: &[String]) -> Self {
        Self {
            names: names.join("\n"),
            ..Self::default()
        }
    }

    /// The filters with their names in URLs and forms.
    pub(super) fn filter_fields(&self) -> [(&'static str, &str); 10] {
        [
            ("prefix", &self.prefix),
            ("contains", &self.contains),
            ("superuser", &self.superuser),
            ("status", &self.status),
            ("group", &self.group),
            ("attribute", &self.attribute),
            ("days", &self.days),
            ("names", &self.names),
            ("rules", &self.rules),
            ("logins", &self.logins),
        ]
    }

    pub(crate) fn has_no_filter(&self) -> bool {
        self.filter_fields().iter().all(|(_, value)| value.is_empty())
    }

    /// [`Self::request`] leaves out a filter that has an error, and so selects more users.
    pub(super) fn errors(&self, may_see_attributes: bool) -> FormErrors {
        let mut errors = FormErrors::default();
        if !self.attribute.is_empty() && !may_see_attributes {
            errors.add("attribute", "needs the role editor");
        } else if !self.attribute.is_empty() && self.attributes().is_empty() {
            errors.add("attribute", "must be a name and a value, such as `region=east`");
        }
        if !self.group.is_empty() && self.group.trim().is_empty() {
            errors.add("group", "must not be only spaces");
        }
        if !self.days.is_empty() && self.days.trim().parse::<u16>().is_err() {
            errors.add("days", "must be a number of days, such as `90`");
        }
        errors
    }

    fn attributes(&self) -> BTreeMap<String, String> {
        let pair = self
            .attribute
            .split_once('=')
            .or_else(|| self.attribute.split_once(": "));
        let pair = pair.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
        pair.into_iter().collect()
    }

    fn unused_for(&self) -> Option<Duration> {
        let chosen = self.days.trim().parse::<u16>().ok();
        let days = chosen.max((self.logins == "unused").then_some(UNUSED_AFTER_DAYS))?;
        Some(Duration::from_secs(u64::from(days) * 24 * 3600))
    }

    /// `None` if the filter has no list. Spaces belong to a name.
    pub(super) fn names(&self) -> Option<BTreeSet<String>> {
        if self.names.is_empty() {
            return None;
        }
        let filled = lines(&self.names).filter(|name| !name.trim().is_empty());
        Some(filled.map(str::to_owned).collect())
    }

    /// The filters that [`Self::choice_fields`] has no control for, in words.
    pub(super) fn other_filters(&self) -> Vec<String> {
        let status = STATUSES.iter().find(|(value, ..)| *value == self.status);
        let filters = [
            (!self.contains.is_empty(), format!("Name contains “{}”", self.contains)),
            (self.superuser == "on", "Superusers".to_owned()),
            (
                !self.status.is_empty(),
                status.map_or("All", |(_, name, _)| name).to_owned(),
            ),
            (self.rules == "own", "With rules of their own".to_owned()),
            (
                self.logins == "unused",
                format!("No login for {UNUSED_AFTER_DAYS} days"),
            ),
            (self.logins == "rotating", "Old password in use".to_owned()),
        ];
        let active = filters.into_iter().filter(|(is_active, _)| *is_active);
        active.map(|(_, words)| words).collect()
    }

    /// The controls that the list shares with the form for many users.
    pub(super) fn choice_fields(&self, errors: &FormErrors) -> Markup {
        let field = |name, label, value| Field::new(name, label).value(value).errors(errors);
        html! {
            (text(field("group", "Group", &self.group)))
            (text(field("attribute", "Attribute", &self.attribute).help("Such as `region=east`.")))
            (text(field("days", "No login for", &self.days).help("In days.")))
            (textarea(field("names", "Names", &self.names).help("One on each line, such as a column from a spreadsheet.")))
        }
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
            group: self.group.trim().to_owned(),
            attributes: self.attributes(),
            names: self.names(),
            has_own_rules: self.rules == "own",
            unused_for: self.unused_for(),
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

    /// The place of the page in the list: `1–50 of 1,200`. A filter that takes long has its total only on the last page.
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

    pub(super) fn url(&self, list: &str, after: &str, trail: &str) -> String {
        let page = [("after", after), ("trail", trail)];
        urls::with(list, &[&self.filter_fields()[..], &page].concat())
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

pub(super) fn filters(query: &UserListQuery, url: &str, errors: &FormErrors) -> Markup {
    let (path, own_query) = url.split_once('?').unwrap_or((url, ""));
    let (name, label, value) = match query.contains.as_str() {
        "" => ("prefix", "Username starts with", &query.prefix),
        _ => ("contains", "Username contains", &query.contains),
    };
    let has_more = [&query.attribute, &query.days, &query.names]
        .iter()
        .any(|value| !value.is_empty());
    html! {
        form.filters role="search" action=(path) {
            @for (name, value) in form_urlencoded::parse(own_query.as_bytes()) { (hidden(&name, &value)) }
            (hidden("status", &query.status))
            @if !query.group.is_empty() { span { "In the group " strong { (query.group) } } }
            @if !query.rules.is_empty() { (hidden("rules", &query.rules)) span { "With rules of their own" } }
            div.with-button {
                input type="text" name=(name) value=(value) aria-label=(label) placeholder=(label) autocomplete="off" spellcheck="false";
                button.plain.square aria-label="Search" { (icon("search")) }
            }
            label.button.unfold { input.unseen type="checkbox" form="" checked[!query.status.is_empty() || !query.logins.is_empty() || !query.superuser.is_empty() || has_more]; "Filters" }
            nav.segments aria-label="Status" {
                @for (status, name, _) in STATUSES {
                    @let other = UserListQuery { status: status.to_owned(), ..query.clone() };
                    a href=(other.url(url, "", "")) aria-current=[(status == query.status).then_some("true")] { (name) }
                }
            }
            select name="logins" aria-label="Logins" data-submit {
                @for (value, label) in [("", "Any login"), ("unused", "No login for 90 days"), ("rotating", "Old password in use")] {
                    option value=(value) selected[value == query.logins] { (label) }
                }
            }
            @if !own_query.contains("namespace=") { (checkbox(Field::new("superuser", "Superusers only"), query.superuser == "on")) }
            @if !query.has_no_filter() { (link(url, "Clear")) }
            (folded("More filters", "group, attribute, last login, names", has_more, &html! {
                (query.choice_fields(errors))
                div.indent { (Button::new("Filter")) }
            }))
        }
    }
}
