//! Counts the users of a change, hands over the passwords of a rotation, and starts the change.
//!
//! No node keeps anything between these steps. The page has a digest of the users that were counted, and the seed of their passwords.
//! Each step selects the users again, and goes on only if they are the same. The download sets a cookie that the start asks for.

use axum::http::HeaderMap;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::UserPassword;
use portcullis_client::pb::v1::batch_update_users_request::Edit;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{
    AdminError, BulkAction, BulkChange, Call, PasswordColumns, PasswordLength, PasswordSeed, SelectedUsers, op,
};
use sha2::{Digest as _, Sha256};

use super::progress::change_url;
use super::{action, form};
use crate::form::FormData;
use crate::imports::upload::csv_file;
use crate::permissions::membership::AUTOMATIC_PLACE;
use crate::ui::format::{count, count_of, time};
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, hidden, link, with_code};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::users::list::silent_sites_banner;
use crate::users::password_length::read_length;
use crate::users::query::UserListQuery;
use crate::users::twins::{TwinOffer, chosen_twins};
use crate::web::cookies;
use crate::web::flash::{plain_warning, redirect};
use crate::web::page_error::PageError;
use crate::web::request::Session;

const DOWNLOAD_COOKIE: &str = "__Host-passwords";
const SHOWN_NAMES: usize = 10;
const OTHER_USERS: &str = "The users are no longer those that were counted. Nothing was changed. Check the new count.";

/// A valid form with the users that it selects now.
struct PlannedChange {
    call: Call<op::UpdateUser>,
    query: UserListQuery,
    action: BulkAction,
    users: SelectedUsers,
    /// Stands for the owner and the names of the users.
    digest: String,
    /// False if the form is from an earlier step that has counted other users, or from none.
    is_counted: bool,
    /// A warning that the selection can have users which are in use at a site.
    silent_sites: Markup,
    warnings: Vec<String>,
}

/// The plan, or the form with its errors.
type Planned = Result<PlannedChange, Box<Response>>;

async fn plan(session: &Session, owner: UserOwner, input: &FormData) -> Result<Planned, PageError> {
    let call = session.call(op::UpdateUser, owner)?.twins(chosen_twins(input))?;
    let owner = call.target().clone();
    let refuse = |errors: &FormErrors| Ok(Err(Box::new(form::page(session, &owner, input, errors)?)));
    let query = UserListQuery::from_form(input);
    let may_see_attributes = true;
    let mut errors = query.errors(may_see_attributes);
    if query.has_no_filter() && !input.has("all") {
        errors.add("all", "must be ticked, or a filter filled in");
    }
    let new_seed = PasswordSeed::random().map_err(AdminError::from)?;
    let Some(mut action) = action::read(input, new_seed, &mut errors) else {
        return refuse(&errors);
    };
    if !errors.is_empty() {
        return refuse(&errors);
    }

    let admin = session.admin();
    if let BulkAction::Edit(Edit::AddGroup(group)) = &mut action
        && input.text("place") == AUTOMATIC_PLACE.0
    {
        group.first = admin.safeguards.only_denies(&call, &group.name);
    }
    let warnings = match admin.bulk.check_bulk_action(&call, &action).await {
        Ok(warnings) => warnings,
        Err(error) => return refuse(&FormErrors::from(&error).at_controls(&action::CONTROLS)),
    };
    let list = session.call(op::ListUsers, owner.clone())?;
    let users = admin.bulk.select_users(&list, query.request(&owner)).await?;
    if users.names.is_empty() {
        return refuse(&FormErrors::general("No user matches. Change the filters."));
    }
    let digest = digest_of(&owner, &users.names);
    let is_counted = input.text("counted") == digest;
    if let BulkAction::Rotate(rotation, seed) = &mut action {
        if users.in_overlap > 0 && rotation.kept.is_none() && !rotation.overlap.is_zero() {
            let running = count_of(users.in_overlap, "user");
            return refuse(&FormErrors::new(
                "keep",
                format!("is needed: the last rotation is not over for {running}"),
            ));
        }
        let shown = hex::decode(input.text("seed")).unwrap_or_default();
        if is_counted && let Some(shown) = PasswordSeed::from_bytes(&shown) {
            *seed = shown;
        }
    }
    let silent_sites = silent_sites_banner(session, &owner, &query).await?;
    Ok(Ok(PlannedChange {
        silent_sites,
        warnings,
        call,
        query,
        action,
        users,
        digest,
        is_counted,
    }))
}

fn digest_of(owner: &UserOwner, names: &[String]) -> String {
    let mut digest = Sha256::new();
    let names = names.iter().map(String::as_str);
    for part in [owner.chain(), owner.stored_id()].into_iter().chain(names) {
        // No name has this byte.
        digest.update(part);
        digest.update([0]);
    }
    hex::encode(digest.finalize())
}

impl PlannedChange {
    const fn seed(&self) -> Option<&PasswordSeed> {
        match &self.action {
            BulkAction::Rotate(_, seed) => Some(seed),
            BulkAction::Edit(_) | BulkAction::Delete => None,
        }
    }

    /// What the cookie holds once the passwords of these users were downloaded. `None` if the change has no passwords.
    fn proof_of_download(&self) -> Option<String> {
        let BulkAction::Rotate(rotation, seed) = &self.action else {
            return None;
        };
        // A node of release 0.4.0 ignores the length. It computes another proof, and so sets no other passwords than were saved.
        let proof = Sha256::new()
            .chain_update(seed.expose())
            .chain_update(rotation.length.letters().to_be_bytes())
            .chain_update(&self.digest);
        Some(hex::encode(proof.finalize()))
    }

    fn other_users(&self) -> FormErrors {
        match self.seed() {
            Some(_) => FormErrors::general(format!("{OTHER_USERS} Discard an earlier download.")),
            None => FormErrors::general(OTHER_USERS),
        }
    }

    fn hidden_fields(&self, input: &FormData) -> Markup {
        html! {
            @for (name, value) in self.query.filter_fields() { @if !value.is_empty() { (hidden(name, value)) } }
            @for name in action::FIELDS.into_iter().chain(["all"]) { @if input.has(name) { (hidden(name, input.text(name))) } }
            (hidden("counted", &self.digest))
            @if let Some(seed) = self.seed() { (hidden("seed", &hex::encode(seed.expose()))) }
        }
    }

    fn chosen_users(&self) -> Markup {
        let names = &self.users.names;
        let shown = names.get(..SHOWN_NAMES).unwrap_or(names);
        let listed = self.query.names().map_or(0, |listed| listed.len());
        html! {
            p {
                @if !self.query.group.is_empty() { "In the group " strong { (self.query.group) } ": " }
                (shown.join(", "))
                @if names.len() > shown.len() { " and " (count((names.len() - shown.len()) as u64)) " more" }
            }
            @if listed > names.len() {
                (banner(Tone::Warn, &html! { "Your list has " (count(listed as u64)) " names. Only " (count(names.len() as u64)) " of them found a user that passes the filters." }, None))
            }
            @if matches!(self.action, BulkAction::Edit(Edit::EndOverlap(_))) {
                p { "Not yet seen with the new password: " strong { (count_of(self.users.on_old_password, "user")) } "." }
            }
        }
    }

    fn page(&self, session: &Session, input: &FormData, errors: &FormErrors) -> Result<Response, PageError> {
        let owner = self.call.target();
        let words = action::words(&self.action, self.users.names.len());
        let order = words.title.replace('`', "");
        let tone = if words.cuts_off { Tone::Warn } else { Tone::Info };
        let start = if words.cuts_off {
            Button::danger(&order)
        } else {
            Button::primary(&order)
        };
        let is_of_credential = matches!(
            self.action,
            BulkAction::Rotate(..) | BulkAction::Edit(Edit::EndOverlap(_))
        );
        let twins = TwinOffer::of(session, owner, &self.users.names, &|twin| {
            twin.has_like_credential || !is_of_credential
        });
        let url = |step| urls::of_owner(owner, step);
        let body = html! {
            (errors.summary())
            @if !words.effect.is_empty() { (banner(tone, &with_code(&words.effect), None)) }
            (self.chosen_users())
            (self.silent_sites)
            @for warning in &self.warnings { (banner(Tone::Warn, &html! { (plain_warning(warning)) }, None)) }
            @if self.seed().is_some() {
                form.form method="post" action=(url("/bulk/passwords.csv")) data-download {
                    (self.hidden_fields(input))
                    h2 { "1. Save the new passwords" }
                    p { "They do not work yet. Once they are set, they cannot be shown again." }
                    div.actions { (Button::new("Download passwords")) }
                }
            }
            form.form method="post" action=(url("/bulk/start")) {
                (self.hidden_fields(input))
                @if self.seed().is_some() {
                    h2 { "2. Set them" }
                    div.stacked { (checkbox(Field::new("saved", "I have saved the file").errors(errors), false)) }
                }
                @if !twins.is_empty() { div.stacked { (twins.field(!self.is_counted || input.has("twins"))) } }
                div.actions {
                    (start.disabled(session.why_disabled(op::UpdateUser)))
                    button formaction=(url("/bulk")) name="back" value="on" { "Back" }
                    (link(&url("/users"), "Cancel"))
                }
            }
        };
        let title = format!("{order}?");
        let page = session.database(owner)?.user_page(session, owner, &title, &body);
        Ok(session.page(page.refused(!errors.is_empty())))
    }
}

/// `POST /authenticators/{id}/bulk`.
pub(crate) async fn count_users(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    if input.has("back") {
        let owner = session.call(op::UpdateUser, owner)?.target().clone();
        return form::page(&session, &owner, &input, &FormErrors::default());
    }
    match plan(&session, owner, &input).await? {
        Ok(change) => change.page(&session, &input, &FormErrors::default()),
        Err(form) => Ok(*form),
    }
}

/// `POST /authenticators/{id}/bulk/passwords.csv`. The cookie is set only when the whole file is ready.
pub(crate) async fn download(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let change = match plan(&session, owner, &input).await? {
        Ok(change) => change,
        Err(form) => return Ok(*form),
    };
    if !change.is_counted {
        return change.page(&session, &input, &change.other_users());
    }
    let no_rotation = || PageError::invalid_request("Only a rotation has passwords.");
    let seed = change.seed().cloned().ok_or_else(no_rotation)?;
    let proof = change.proof_of_download().ok_or_else(no_rotation)?;

    let namespace = change.call.target().namespace().to_owned();
    let names = change.users.names;
    let length = read_length(&input);
    let file = tokio::task::spawn_blocking(move || password_file(&seed, length, &namespace, names)).await;
    let file = file.map_err(|error| AdminError::Internal(format!("cannot write the passwords: {error}")))?;
    let name = format!("passwords-{}.csv", time(session.now(), "%F-%H%M%S"));
    let mut response = csv_file(&name, file.into_bytes());
    cookies::set(response.headers_mut(), cookies::host_only(DOWNLOAD_COOKIE, proof, None));
    Ok(response)
}

fn password_file(seed: &PasswordSeed, length: PasswordLength, namespace: &str, names: Vec<String>) -> String {
    let columns = PasswordColumns::of_rotation_in(namespace);
    let mut file = columns.header().to_owned();
    for user_id in names {
        let user = UserPassword {
            password: seed.password_of(namespace, &user_id, length).to_string(),
            user_id,
            namespace: namespace.to_owned(),
        };
        columns.add_row(&mut file, &user);
    }
    file
}

/// `POST /authenticators/{id}/bulk/start`.
pub(crate) async fn start(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    headers: HeaderMap,
    input: FormData,
) -> Result<Response, PageError> {
    let change = match plan(&session, owner, &input).await? {
        Ok(change) => change,
        Err(form) => return Ok(*form),
    };
    if !change.is_counted {
        return change.page(&session, &input, &change.other_users());
    }
    if let Some(proof) = change.proof_of_download() {
        if cookies::read(&headers, DOWNLOAD_COOKIE) != Some(proof) {
            let errors = FormErrors::general("Download the passwords first. Nothing was changed.");
            return change.page(&session, &input, &errors);
        }
        if !input.has("saved") {
            return change.page(&session, &input, &FormErrors::new("saved", "must be ticked"));
        }
    }

    let confirmed = BulkChange {
        title: action::words(&change.action, change.users.names.len())
            .title
            .replace('`', ""),
        group: change.query.group.trim().to_owned(),
        names: change.users.names.clone(),
        action: change.action.clone(),
    };
    match session.admin().bulk.start_bulk_change(&change.call, confirmed).await {
        Ok(id) => Ok(redirect(&change_url(change.call.target(), &id, ""))),
        // The page keeps the seed, so the saved passwords stay the right ones.
        Err(error) => change.page(&session, &input, &FormErrors::from(&error)),
    }
}
