//! Disables, enables or deletes the users that are ticked in the list.

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_client::pb::v1::Claim;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{AdminError, Call, Twins, UserPatch, capitalized, op};

use super::bulk;
use super::deletion::delete_with_undo;
use super::list::PAGE_SIZE;
use super::query::UserListQuery;
use super::twins::{TwinOffer, TwinQuestion, chosen_twins, has_answer};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Tone, banner, format, hidden, link};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `POST /authenticators/{id}/users`: disables, enables or deletes the ticked users. Deleting several needs a confirmation.
pub(crate) async fn change_selected(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    Query(query): Query<UserListQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    let twins = chosen_twins(&input);
    let call = session.call(op::UpdateUser, owner.clone())?.twins(twins)?;
    let names = input.all("user");
    let url = query.current(&urls::of_owner(&owner, "/users"));
    if names.len() > PAGE_SIZE as usize {
        return Err(PageError::invalid_request("Select the users of one page."));
    }
    if names.is_empty() {
        return Ok(Flash::warning("Select users first.").redirect(&url));
    }

    let action = input.text("action");
    if action == "delete" && names.len() > 1 && !input.has("sure") {
        return Ok(confirm_deletion(&session, &names, &url));
    }
    let offer = TwinOffer::of(&session, &owner, &names, &|twin| match action {
        "disable" => !twin.is_disabled(),
        "enable" => twin.is_disabled(),
        _ => action == "delete",
    });
    if !offer.is_empty() && !has_answer(&input) {
        let verb = &capitalized(action);
        let mut fields = vec![("action", action), ("sure", "true")];
        fields.extend(names.iter().map(|name| ("user", name.as_str())));
        let question = TwinQuestion {
            title: &format!("{verb} {}?", user_count(&names)),
            verb,
            url: &url,
            fields: &fields,
            back: &url,
        };
        return offer.ask(&session, &owner, &question);
    }

    let flash = match action {
        "delete" if names.len() == 1 => delete_with_undo(&session, &owner, input.text("user"), twins).await?,
        "delete" => delete(&session, &owner, &names, twins).await?,
        "more" => return bulk::form::for_names(&session, &owner, &names),
        "disable" => set_disabled(&session, &call, &names, true).await,
        "enable" => set_disabled(&session, &call, &names, false).await,
        _ => return Err(PageError::invalid_request("Choose what to do with the users.")),
    };
    Ok(flash.redirect(&url))
}

fn user_count(names: &[String]) -> String {
    format::count_of(names.len() as u64, "user")
}

fn confirm_deletion(session: &Session, names: &[String], url: &str) -> Response {
    let users = user_count(names);
    let body = html! {
        (banner(Tone::Error, &html! { strong { "These users and their passwords are deleted: " } (names.join(", ")) }, None))
        p { "Undo restores only a user that is deleted alone. To block users and keep them, disable them." }
        form.actions method="post" action=(url) {
            @for name in names { (hidden("user", name)) }
            (hidden("sure", "true")) (Button::danger(&format!("Delete {users}")).value("action", "delete"))
            (Button::new("Disable instead").value("action", "disable")) (link(url, "Cancel"))
        }
    };
    let title = format!("Delete {users}?");
    session.page(DashboardPage::new(Section::Users, &title, body).breadcrumbs([(url, "Users")]))
}

async fn delete(session: &Session, owner: &UserOwner, names: &[String], twins: Twins) -> Result<Flash, PageError> {
    let call = session.call(op::DeleteUsers, owner.clone())?.twins(twins)?;
    let deleted = session.admin().users.delete_users(&call, names.to_vec()).await?;

    let text = format!("{} deleted.", format::count_of(deleted.deleted, "user"));
    let flash = session.flash_with_receipt(text, deleted.revision, deleted.claim).await;
    Ok(flash.with_warnings(&deleted.warnings))
}

/// Counts only the users that are changed. An error in the middle does not hide those.
async fn set_disabled(session: &Session, call: &Call<op::UpdateUser>, names: &[String], disabled: bool) -> Flash {
    let mut changed = Vec::new();
    let mut failures = Vec::new();
    let mut last = None;
    for name in names {
        let patch = UserPatch {
            disabled: Some(disabled),
            ..UserPatch::default()
        };
        match session.admin().users.update_user(call, name, patch).await {
            Ok(user) => {
                last = Some(user);
                changed.push(name.clone());
            }
            Err(AdminError::NotFound { .. }) => failures.push(format!("{name} does not exist.")),
            Err(error) => {
                failures.push(format!("Stopped at {name}: {error}."));
                break;
            }
        }
    }

    let verb = if disabled { "disabled" } else { "enabled" };
    let mut flash = Flash::new(format!("{} {verb}.", user_count(&changed)));
    if let Some(user) = last
        && let Some(claim) = user.claim
    {
        let claim = Claim {
            user_ids: changed,
            ..*claim
        };
        flash = session.flash_with_receipt(flash.text, user.revision, Some(claim)).await;
    }
    if let Some(last) = failures.last() {
        flash.add_warning(last);
    }
    flash
}
