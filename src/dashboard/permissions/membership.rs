//! Adds users to one group, or removes them from it. Their other groups stay as they are.

use std::collections::BTreeSet;

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, UserKey, UserOwner, group_error};
use portcullis_model::text::lines;
use portcullis_server::admin::{AdminError, ReadFor, Twins, User, UserPatch, op};

use super::members::databases_of;
use crate::form::FormData;
use crate::rules::groups::RuleSetQuery;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, format, hidden, link, select, textarea};
use crate::urls;
use crate::urls::ChainQuery;
use crate::users::twins::{TwinOffer, TwinQuestion, answer_field, chosen_twins, has_answer};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// Each member is one write. An import gives a group to more users.
const MAX_ADDED_MEMBERS: usize = 1000;
/// The cookie of a message holds an undo form of this size. A larger form gets a page.
const MAX_UNDO_BYTES: usize = 1200;

/// The first choice for the place of a group, and its help.
pub(crate) const AUTOMATIC_PLACE: (&str, &str) = ("auto", "Automatic");
pub(crate) const PLACE_HELP: &str = "Automatic puts a group first if it only denies, and otherwise last.";

/// Where a group goes among those of a user.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupPlace {
    Before(usize),
    Last,
    /// The group comes first if it only denies, and otherwise last.
    Automatic,
    Removed,
}

impl GroupPlace {
    fn read(input: &FormData) -> Self {
        match input.text("place") {
            "none" => Self::Removed,
            "last" => Self::Last,
            text => text.parse().map_or(Self::Automatic, Self::Before),
        }
    }

    /// A user that has the group already keeps it in its place.
    fn apply(self, group: &str, groups: &[String]) -> Vec<String> {
        let mut groups = groups.to_vec();
        match self {
            Self::Removed => groups.retain(|other| other != group),
            _ if groups.iter().any(|other| other == group) => {}
            Self::Before(index) => groups.insert(index.min(groups.len()), group.to_owned()),
            Self::Last | Self::Automatic => groups.push(group.to_owned()),
        }
        groups
    }
}

pub(crate) fn change_url(chain: &str, namespace: &str) -> String {
    urls::with(
        &urls::with_chain("/groups/membership", chain),
        &[("namespace", namespace)],
    )
}

/// Names a user in a form. The id of an authenticator has no slash.
pub(crate) fn member_value(user: &UserKey) -> String {
    format!("{}/{}", user.owner().authenticator_id(), user.user_id)
}

fn read_member(session: &Session, query: &ChainQuery, value: &str) -> Result<User, AdminError> {
    let (id, name) = value.split_once('/').unwrap_or_default();
    let authenticator = AuthenticatorKey {
        chain: query.name().to_owned(),
        id: id.to_owned(),
    };
    session
        .admin()
        .local_user(&UserOwner::new(&authenticator, &query.namespace), name)
}

/// Returns the changed user, or `None` if it needs no change. Fails if another editor has changed it since it was read.
async fn place_group(
    session: &Session,
    user: &User,
    group: &str,
    place: GroupPlace,
    twins: Twins,
) -> Result<Option<User>, AdminError> {
    let call = session
        .form_call(op::UpdateUser, user.key.owner())?
        .twins(twins)?
        .if_revision(Some(user.revision));
    let comes_first = place == GroupPlace::Automatic && session.admin().safeguards.only_denies(&call, group);
    let place = if comes_first { GroupPlace::Before(0) } else { place };
    let groups = place.apply(group, &user.groups);
    if groups == user.groups && twins == Twins::Untouched {
        return Ok(None);
    }
    let patch = UserPatch {
        groups: Some(groups),
        ..UserPatch::default()
    };
    session
        .admin()
        .users
        .update_user(&call, &user.key.user_id, patch)
        .await
        .map(Some)
}

/// `POST /groups/membership`: puts `group` at `place` for each `member`.
pub(crate) async fn change(
    session: Session,
    Query(query): Query<ChainQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    session.require(op::UpdateUser)?;
    let back = if urls::is_local(input.text("back")) {
        input.text("back")
    } else {
        "/permissions"
    };
    let group = input.text("group").trim();
    if let Some(why) = group_error(group) {
        return Ok(Flash::warning(format!("The name of a group {why}.")).redirect(back));
    }
    let members = input.all("member");
    if members.len() > MAX_ADDED_MEMBERS {
        return Err(PageError::invalid_request(too_many()));
    }
    let place = GroupPlace::read(&input);
    session.admin().context.ensure_linearizable(ReadFor::Change).await?;
    if let [member] = members.as_slice() {
        let user = read_member(&session, &query, member)?;
        let owner = user.key.owner();
        let name = &user.key.user_id;
        let offer = TwinOffer::of_user(&session, &owner, name, &|_| true);
        if offer.is_empty() || has_answer(&input) {
            let flash = change_one(&session, &user, group, place, chosen_twins(&input), back).await?;
            return Ok(flash.redirect(back));
        }
        let removes = place == GroupPlace::Removed;
        let verb = if removes { "Remove" } else { "Add" };
        let direction = if removes { "from" } else { "to" };
        let question = TwinQuestion {
            title: &format!("{verb} {name} {direction} {group}?"),
            verb,
            url: &change_url(owner.chain(), owner.namespace()),
            fields: &["group", "member", "place", "back"].map(|field| (field, input.text(field))),
            back,
        };
        return offer.ask(&session, &owner, &question);
    }

    let mut changed = 0;
    let mut failure = None;
    let mut users = Vec::new();
    for member in &members {
        let user = match read_member(&session, &query, member) {
            Err(AdminError::NotFound { .. }) => continue,
            user => user?,
        };
        match place_group(&session, &user, group, place, Twins::Untouched).await {
            Ok(placed) => changed += u64::from(placed.is_some()),
            Err(error) => {
                failure = Some(format!("Stopped at {}: {error}.", user.key.user_id));
                break;
            }
        }
        users.push(user);
    }
    let verb = if place == GroupPlace::Removed {
        "removed from"
    } else {
        "added to"
    };
    let mut flash = Flash::new(format!("{} {verb} {group}.", format::count_of(changed, "member")));
    if place != GroupPlace::Removed {
        flash = flash.with_warnings(&member_warnings(&session, &users, group)?);
    }
    if let Some(failure) = failure {
        flash.add_warning(&failure);
    }
    Ok(flash.redirect(back))
}

async fn change_one(
    session: &Session,
    user: &User,
    group: &str,
    place: GroupPlace,
    twins: Twins,
    back: &str,
) -> Result<Flash, AdminError> {
    let name = &user.key.user_id;
    let owner = user.key.owner();
    let removes = place == GroupPlace::Removed;
    let Some(changed) = place_group(session, user, group, place, twins).await? else {
        let state = if removes { "is not" } else { "is already" };
        let flash = Flash::warning(format!("{name} {state} in {group}."));
        let members = if removes { &[] } else { std::slice::from_ref(user) };
        return Ok(flash.with_warnings(&member_warnings(session, members, group)?));
    };

    let state = if removes { "is no longer" } else { "is now" };
    let flash = session
        .flash_about(format!("{name} {state} in {group}."), &changed)
        .await;
    let old_place = user.groups.iter().position(|other| other == group);
    let old_place = old_place.map_or_else(|| "none".to_owned(), |index| index.to_string());
    let undo = [
        ("group", group),
        ("member", &member_value(&user.key)),
        ("place", &old_place),
        ("back", back),
        answer_field(twins),
    ];
    Ok(flash.with_undo(change_url(owner.chain(), owner.namespace()), &undo))
}

/// The warnings about these members of a group, also about those that were members before.
fn member_warnings(session: &Session, members: &[User], group: &str) -> Result<Vec<String>, AdminError> {
    let mut warnings = Vec::new();
    for users in members.chunk_by(|one, next| one.key.owner() == next.key.owner()) {
        let Some(first) = users.first() else { continue };
        let call = session.form_call(op::ListUsers, first.key.owner())?;
        let names = users.iter().map(|user| user.key.user_id.clone()).collect();
        warnings.extend(session.admin().safeguards.member_warnings(&call, names, group));
    }
    Ok(warnings)
}

fn too_many() -> String {
    format!(
        "Change at most {} users at a time. For more, import a file with the column `groups`.",
        format::count(MAX_ADDED_MEMBERS as u64)
    )
}

pub(super) fn add_members_fields(form: &FormData, errors: &FormErrors) -> Markup {
    let places = [
        AUTOMATIC_PLACE,
        ("last", "Last, after their other groups"),
        ("0", "First, before their other groups"),
    ];
    html! {
        (textarea(Field::new("names", "Usernames").value(form.text("names")).required().errors(errors).help("One per line, or with commas between them.")))
        (select(Field::new("place", "Place").value(form.text("place")).help(PLACE_HELP), &places))
        div.actions { (Button::primary("Add to group")) }
    }
}

/// What the pasted names mean.
#[derive(Default)]
struct PastedNames {
    /// A name can have a user in several databases, such as one for SCRAM.
    users: Vec<User>,
    unknown: Vec<String>,
}

impl PastedNames {
    /// Returns `None` if there are too many. A line that is the name of a user is not split, because a name can have commas.
    fn read(session: &Session, group: &RuleSetQuery, text: &str) -> Option<Self> {
        let databases = databases_of(session, group.chain().name(), &group.namespace);
        let find = |name: &str| -> Vec<User> {
            let users = databases
                .iter()
                .filter_map(|owner| session.admin().user_of_login(owner, name).ok());
            // Each namespace has its own groups.
            users
                .filter(|user| user.key.owner().namespace() == group.namespace)
                .collect()
        };
        let is_padding = |sign: char| sign.is_whitespace() || matches!(sign, '"' | '\u{feff}' | '\u{200b}');
        let mut names = BTreeSet::new();
        for line in lines(text).collect::<BTreeSet<_>>() {
            if find(line).is_empty() {
                names.extend(line.split([',', ';', '\t']).map(|name| name.trim_matches(is_padding)));
            } else {
                names.insert(line);
            }
            names.remove("");
            if names.len() > MAX_ADDED_MEMBERS {
                return None;
            }
        }

        let mut pasted = Self::default();
        for name in names {
            let users = find(name);
            if users.is_empty() {
                pasted.unknown.push(name.to_owned());
            }
            pasted.users.extend(users);
        }
        pasted.users.sort_by(|one, other| one.key.cmp(&other.key));
        pasted.users.dedup();
        (pasted.users.len() <= MAX_ADDED_MEMBERS).then_some(pasted)
    }
}

/// `POST /groups/members`: adds the users whose names were pasted, and shows the other names again.
pub(crate) async fn add_members(
    session: Session,
    Query(mut group): Query<RuleSetQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    session.require(op::UpdateUser)?;
    group.namespace = session
        .call(op::ListRuleSets, group.chain())?
        .namespace(&group.namespace)?;
    if let Err(error) = session.admin().context.ensure_linearizable(ReadFor::Change).await {
        return Ok(members_page(
            &session,
            &group,
            &html! {},
            &input,
            &FormErrors::from(&error),
        ));
    }
    let Some(pasted) = PastedNames::read(&session, &group, input.text("names")) else {
        return Ok(members_page(
            &session,
            &group,
            &html! {},
            &input,
            &FormErrors::new("names", too_many()),
        ));
    };

    let place = GroupPlace::read(&input);
    if place == GroupPlace::Removed {
        return Err(PageError::invalid_request("Choose the place of the group."));
    }
    let mut errors = FormErrors::default();
    let mut remaining = pasted.unknown.join("\n");
    if !pasted.unknown.is_empty() {
        errors.add(
            "names",
            "No user has the names that are left in the field. Correct them, and add them again.",
        );
    }
    let mut added = Vec::new();
    let mut unchanged = 0;
    for user in &pasted.users {
        match place_group(&session, user, &group.name, place, Twins::Untouched).await {
            Ok(changed) => {
                if changed.is_some() {
                    added.push(member_value(&user.key));
                } else {
                    unchanged += 1;
                }
            }
            Err(error) => {
                errors = FormErrors::general(format!(
                    "Stopped at {}: {error}. Add the names again to go on.",
                    user.key.user_id
                ));
                remaining = input.text("names").to_owned();
                break;
            }
        }
    }

    let mut text = format!(
        "{} added to {}.",
        format::count_of(added.len() as u64, "member"),
        group.name
    );
    if unchanged > 0 {
        text += &format!(" {} had the group already.", format::count_of(unchanged, "user"));
    }
    let flash = Flash::new(text).with_warnings(&member_warnings(&session, &pasted.users, &group.name)?);
    let back = group.page_url();
    let undo_url = change_url(group.chain().name(), &group.namespace);
    let mut undo = vec![
        ("group", group.name.as_str()),
        ("place", "none"),
        ("back", &back),
        answer_field(Twins::Untouched),
    ];
    undo.extend(added.iter().map(|member| ("member", member.as_str())));
    if errors.is_empty() && added.is_empty() {
        return Ok(Flash::warning(flash.text).redirect(&back));
    }
    if errors.is_empty() && serde_json::json!(undo).to_string().len() <= MAX_UNDO_BYTES {
        return Ok(flash.with_undo(undo_url, &undo).redirect(&back));
    }
    let undo_form = html! {
        form method="post" action=(undo_url) { @for (name, value) in undo { (hidden(name, value)) } (Button::new("Undo")) }
    };
    let tone = if flash.is_warning { Tone::Warn } else { Tone::Ok };
    let receipt = html! { @if !added.is_empty() { (banner(tone, &html! { (flash.text) }, Some(undo_form))) } };
    let form = FormData::new(&[("names", &remaining), ("place", input.text("place"))]);
    Ok(members_page(&session, &group, &receipt, &form, &errors))
}

fn members_page(
    session: &Session,
    group: &RuleSetQuery,
    receipt: &Markup,
    form: &FormData,
    errors: &FormErrors,
) -> Response {
    let body = html! {
        (receipt)
        (errors.summary())
        form.form.stacked method="post" action=(group.url("/groups/members", "", &group.name)) { (add_members_fields(form, errors)) }
    };
    let title = format!("Add members to {}", group.name);
    session.page(
        DashboardPage::new(Section::Permissions, &title, body)
            .breadcrumbs([
                (group.permissions_url(), "Permissions"),
                (group.page_url(), &group.name),
            ])
            .actions(link(&group.page_url(), "Back to the group"))
            .refused(!errors.is_empty()),
    )
}
