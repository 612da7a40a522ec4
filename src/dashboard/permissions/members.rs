//! Counts and lists the built-in users that are in a group.

use maud::{Markup, html};
use portcullis_backends::user_source;
use portcullis_model::auth::{ClientNames, NameKind, Timestamp, UserOwner};
use portcullis_server::admin::{AdminError, User, UserList, UserListRequest, op};
use portcullis_server::words;
use portcullis_store::UserSet;
use serde::Deserialize;

use super::check::kept_query;
use super::membership::{add_members_fields, change_url, member_value};
use super::shown::heading;
use crate::form::FormData;
use crate::rules::groups::RuleSetQuery;
use crate::ui::{FormErrors, NamedUrl, format, hidden, icon, link_unless, picker, table};
use crate::urls;
use crate::users::list::databases;
use crate::users::query::UserListQuery;
use crate::users::status::{last_login, status_pill};
use crate::web::request::Session;

const PAGE_SIZE: i32 = 10;

pub(super) struct MemberCount {
    pub(super) owner: UserOwner,
    pub(super) members: u64,
}

impl MemberCount {
    pub(super) fn name(&self) -> &str {
        words::authenticator(self.owner.authenticator_id())
    }
}

pub(super) fn databases_of(session: &Session, chain: &str, namespace: &str) -> Vec<UserOwner> {
    let of_chain = databases(session).filter(|owner| owner.chain() == chain);
    of_chain.map(|owner| owner.in_namespace(namespace)).collect()
}

/// The databases of a chain that have members.
pub(super) fn member_counts(session: &Session, chain: &str, namespace: &str, set: UserSet<'_>) -> Vec<MemberCount> {
    let mut counts = Vec::new();
    for owner in databases_of(session, chain, namespace) {
        let call = session.form_call(op::ListUsers, owner.clone());
        let members = call.map_or(0, |call| session.admin().directory.count_members(&call, set));
        if members > 0 {
            counts.push(MemberCount { owner, members });
        }
    }
    counts
}

pub(crate) fn count(session: &Session, chain: &str, namespace: &str, group: &str) -> u64 {
    let counts = member_counts(session, chain, namespace, UserSet::Group(group));
    counts.iter().map(|count| count.members).sum()
}

/// The page lists the members of one database at a time.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct DatabaseChoice {
    database: String,
}

#[derive(Clone, Copy)]
pub(super) struct ExampleMember<'a> {
    pub(super) user: &'a User,
    /// A name that the user does not fix is empty.
    pub(super) names: ClientNames<'a>,
}

pub(super) struct MemberPage {
    counts: Vec<MemberCount>,
    /// `None` if the group has no members.
    owner: Option<UserOwner>,
    list: UserListQuery,
    users: UserList,
    /// Whether the names of these members are user names or client IDs.
    id_type: NameKind,
}

impl MemberPage {
    pub(super) async fn load(
        session: &Session,
        group: &RuleSetQuery,
        choice: &DatabaseChoice,
        list: UserListQuery,
    ) -> Result<Self, AdminError> {
        let counts = member_counts(
            session,
            group.chain().name(),
            &group.namespace,
            UserSet::Group(&group.name),
        );
        let chosen = counts
            .iter()
            .find(|count| count.owner.authenticator_id() == choice.database);
        let shown = chosen.or(counts.first());
        let mut users = UserList::default();
        let mut id_type = NameKind::Username;
        if let Some(shown) = shown {
            id_type = user_source(&session.database(&shown.owner)?.view.record)
                .unwrap_or_default()
                .id_type;
            let request = UserListRequest {
                group: group.name.clone(),
                page_size: PAGE_SIZE,
                ..list.request(&shown.owner)
            };
            users = session.admin().local_users(request, false).await?;
            if list.has_no_filter() {
                users.total_size = shown.members;
            }
        }
        Ok(Self {
            owner: shown.map(|count| count.owner.clone()),
            counts,
            list,
            users,
            id_type,
        })
    }

    pub(super) fn total(&self) -> u64 {
        self.counts.iter().map(|count| count.members).sum()
    }

    pub(super) fn first(&self) -> Option<ExampleMember<'_>> {
        let user = self.users.users.first()?;
        let names = match self.id_type {
            NameKind::Username => ClientNames {
                username: &user.key.user_id,
                client_id: &user.client_id,
            },
            NameKind::ClientId => ClientNames {
                username: "",
                client_id: &user.key.user_id,
            },
        };
        Some(ExampleMember { user, names })
    }

    pub(super) fn section(&self, session: &Session, group: &RuleSetQuery) -> Markup {
        let why_disabled = session.why_disabled(op::UpdateUser);
        let database = self.owner.as_ref().map_or("", UserOwner::authenticator_id);
        let url_of = |database| urls::with(&group.page_url(), &[("database", database)]);
        let url = url_of(database);
        let choices: Vec<_> = self
            .counts
            .iter()
            .map(|count| NamedUrl {
                url: url_of(count.owner.authenticator_id()),
                name: format!("{} ({})", count.name(), format::count(count.members)),
            })
            .collect();
        let open = html! { @if let Some(owner) = &self.owner {
            a href=(urls::with(&urls::of_owner(owner, "/users"), &[("group", &group.name)])) { "Open in Users" }
        } };
        let rows = html! { @for user in &self.users.users { (row(user, &group.name, session.now(), why_disabled)) } };
        html! {
            section.stack.members id="members" {
                (heading("Members", &format::count(self.total()), &open))
                div.filters {
                    form.with-button role="search" action="/groups/rules#members" {
                        input type="text" name="prefix" value=(self.list.prefix) aria-label="Username starts with" placeholder="Username starts with" autocomplete="off" spellcheck="false";
                        button.plain.square aria-label="Search" { (icon("search")) }
                        (kept_query(&url))
                    }
                    @if choices.len() > 1 { (picker(words::authenticator(database), &choices)) }
                    @if why_disabled.is_some() { (link_unless("", "Add members", why_disabled)) } @else {
                        details.menu {
                            summary.button { (icon("add")) "Add members" }
                            form.popover.form.stacked method="post" action=(group.url("/groups/members", "", &group.name)) {
                                (add_members_fields(&FormData::default(), &FormErrors::default()))
                            }
                        }
                    }
                }
                @if self.total() == 0 {
                    p { "No built-in user is in this group yet." }
                } @else if self.users.users.is_empty() {
                    p { "No matching members." }
                } @else {
                    form.folding method="post" action=(change_url(group.chain().name(), &group.namespace)) {
                        (hidden("group", &group.name)) (hidden("back", &self.list.current(&url))) (hidden("place", "none"))
                        (table("Members", &["Username", "Status", "Other groups", "Last login", "Actions"], &rows))
                    }
                }
                @if self.total() > 0 { (self.list.pager(&self.users, &url)) }
                p.small.muted { "Clients that get this group from a token or a backend are not listed." }
            }
        }
    }
}

fn row(user: &User, group: &str, now: Timestamp, why_disabled: Option<&str>) -> Markup {
    let name = &user.key.user_id;
    let place = user.groups.iter().position(|other| other == group).unwrap_or(0);
    let others = user.groups.iter().enumerate().filter(|(_, other)| *other != group);
    html! { tr {
        th scope="row" { a href=(urls::user(&user.key.owner(), name, "")) { (name) } }
        td { (status_pill(user)) }
        td { @for (count, (index, other)) in others.enumerate() {
            @if count > 0 { ", " }
            (other) @if index < place { span.muted { " (applies first)" } }
        } }
        td.muted { (last_login(now, user)) }
        td.num { button.as-link name="member" value=(member_value(&user.key)) aria-label={ "Remove " (name) } disabled[why_disabled.is_some()] title=[why_disabled] { "Remove" } }
    } }
}
