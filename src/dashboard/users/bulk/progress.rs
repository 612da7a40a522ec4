//! The page of a running or ended change of many users. It also stops the change, and lets it continue.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::peer::v1::bulk_report::Kind;
use portcullis_cluster::{BulkReport, ImportState};
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{NodeBulkChange, UserListRequest, op};
use portcullis_server::words;
use serde::Deserialize;

use crate::app_state::AppState;
use crate::ui::format::{count, count_of};
use crate::ui::{Button, Tone, banner, link, node_name, with_code};
use crate::urls;
use crate::web::flash::{Flash, plain_warning, redirect};
use crate::web::live::{Gone, LiveParts};
use crate::web::page_error::PageError;
use crate::web::request::Session;

const EXPIRED: &str =
    "No node knows this change. Its node has restarted or made other changes since. Changed users stay changed.";
const RESUME: &str = "`portcullis user bulk rotate --resume` sets the remaining passwords of your file.";

#[derive(Deserialize)]
pub(crate) struct ChangePath {
    change: String,
}

pub(super) fn change_url(owner: &UserOwner, id: &str, page: &str) -> String {
    urls::of_owner(owner, &format!("/bulk/changes/{id}{page}"))
}

fn find(session: &Session, id: &str) -> Result<NodeBulkChange, PageError> {
    let change = session.admin().find_bulk_change(id);
    change.ok_or_else(|| PageError::expired(EXPIRED))
}

/// `GET /authenticators/{id}/bulk/changes/{change}`.
pub(crate) async fn show(session: Session, Path(path): Path<ChangePath>) -> Result<Response, PageError> {
    let change = find(&session, &path.change)?;
    let owner = &change.owner();
    let report = &change.report;
    let is_running = report.state() == ImportState::Running;
    let why_disabled = session.why_disabled(op::UpdateUser);
    let receipt = receipt(&session, &change).await;
    let old_passwords = old_passwords(&session, &change).await?;
    let refresh = html! { meta http-equiv="refresh" content="2"; };
    let body = html! {
        // The pages of a tenant get no live updates.
        @if is_running { @if session.namespace().is_some() { (refresh) } @else { noscript { (refresh) } } }
        (progress(&change))
        (receipt)
        (old_passwords)
        div.actions {
            @if is_running {
                form method="post" action=(change_url(owner, &report.id, "/stop")) { (Button::new("Stop").disabled(session.missing_role(op::UpdateUser))) }
            } @else {
                @if report.can_continue {
                    form method="post" action=(change_url(owner, &report.id, "/continue")) { (Button::primary("Continue").disabled(why_disabled)) }
                }
                (link(&urls::of_owner(owner, "/users"), "Users"))
            }
        }
    };
    let page = session
        .database(owner)?
        .user_page(&session, owner, &report.title, &body);
    Ok(session.page(page.live(format!("bulk:{}", report.id), state_hash(report))))
}

fn state_hash(report: &BulkReport) -> u64 {
    u64::from(report.state.unsigned_abs()) * 2 + u64::from(report.can_continue)
}

/// When the state changes, the page is reloaded.
pub(crate) fn live(app: &AppState, id: &str) -> Result<LiveParts, Gone> {
    let change = app.admin.find_bulk_change(id).ok_or(Gone { message: EXPIRED })?;
    Ok(LiveParts {
        fragments: vec![progress(&change)],
        state_hash: state_hash(&change.report),
    })
}

fn progress(change: &NodeBulkChange) -> Markup {
    let report = &change.report;
    let counts = report.counts.clone().unwrap_or_default();
    let verb = match report.kind() {
        Kind::Rotation | Kind::Replacement => "rotated",
        Kind::Disabling => "disabled",
        Kind::Deletion => "deleted",
        Kind::Unspecified => "changed",
    };
    let has_passwords = matches!(report.kind(), Kind::Rotation | Kind::Replacement);
    let done = words::bulk::counts(&counts, verb);
    let rest = count_of(report.users.saturating_sub(counts.total()), "user");
    let repeat = if has_passwords {
        RESUME
    } else {
        "Repeat the change to do the rest."
    };
    let advice = if report.can_continue {
        "You can continue for an hour."
    } else {
        repeat
    };
    let warning = |text: &str| banner(Tone::Warn, &with_code(text), None);
    html! {
        div.stack id="bulk" {
            @match report.state() {
                ImportState::Running if change.answered => {
                    progress max=(report.users) value=(counts.total()) aria-label="Progress" {}
                    p { (count(counts.total())) " of " (count_of(report.users, "user")) }
                }
                ImportState::Running => (warning(&format!("This change runs on {}, which does not answer. Last known: {done}. {repeat}", node_name(change.node)))),
                ImportState::Done if counts.refused > 0 => (warning(&format!("Done, but not for all users: {done}."))),
                ImportState::Done if !counts.warnings.is_empty() => (warning(&format!("Done: {done}. Read the warnings below."))),
                ImportState::Done => (banner(Tone::Ok, &html! { "Done: " (done) "." }, None)),
                ImportState::Stopped => (warning(&format!("Stopped: {done}, {rest} left. {advice}"))),
                ImportState::Failed => {
                    (banner(Tone::Error, &with_code(&format!("The change has failed: {}.", report.error)), None))
                    p { (with_code(&format!("Until then: {done}. Some of the remaining {rest} can be changed too. {advice}"))) }
                }
            }
            @if has_passwords && counts.refused + counts.missing > 0 {
                (warning("Your file also has passwords for the users that were refused or not found. Those are not set."))
            }
            @for refusal in &counts.refusals { (warning(&format!("{}.", words::bulk::refusal(refusal)))) }
            @for text in &counts.warnings { (warning(&plain_warning(text))) }
        }
    }
}

/// Says which nodes have a change that cuts users off. Only its job had their names, and has checked each batch.
async fn receipt(session: &Session, change: &NodeBulkChange) -> Markup {
    let report = &change.report;
    if matches!(report.kind(), Kind::Rotation | Kind::Unspecified) {
        return html! {};
    }
    let Some(counts) = &report.counts else {
        return html! {};
    };
    if report.state() != ImportState::Done {
        return html! {};
    }
    let receipt = session.flash_with_receipt(String::new(), counts.revision, None).await;
    html! {
        @if receipt.is_warning { (banner(Tone::Warn, &html! { (receipt.text) }, None)) } @else { p { (receipt.text) } }
    }
}

async fn old_passwords(session: &Session, change: &NodeBulkChange) -> Result<Markup, PageError> {
    let report = &change.report;
    if report.kind() != Kind::Rotation || report.state() == ImportState::Running {
        return Ok(html! {});
    }
    let owner = change.owner();
    let filter = UserListRequest {
        group: report.group.clone(),
        uses_old_password: true,
        ..UserListRequest::default()
    };
    let call = session.call(op::ListUsers, owner.clone())?;
    let users = session.admin().bulk.count_selected_users(&call, filter).await?;
    let query = [("group", report.group.as_str()), ("logins", "rotating")];
    let list = urls::with(&urls::of_owner(&owner, "/users"), &query);
    Ok(html! {
        p {
            "Still on their old password"
            @if !report.group.is_empty() { " in the group " strong { (report.group) } }
            ": " a href=(list) { (users.map_or_else(|| "see the list".to_owned(), |users| count_of(users, "user"))) } ". "
            "A device leaves that list within five minutes of its first login with the new one."
        }
    })
}

/// `POST …/changes/{change}/stop`.
pub(crate) async fn stop(session: Session, Path(path): Path<ChangePath>) -> Result<Response, PageError> {
    let change = find(&session, &path.change)?;
    let call = session.call(op::UpdateUser, change.owner())?;
    session.admin().bulk.stop_bulk_change(&call, &change).await?;
    let flash = Flash::new("The change was asked to stop. It finishes the users that it is writing.");
    Ok(flash.redirect(&change_url(&change.owner(), &path.change, "")))
}

/// `POST …/changes/{change}/continue`.
pub(crate) async fn resume(session: Session, Path(path): Path<ChangePath>) -> Result<Response, PageError> {
    let change = find(&session, &path.change)?;
    let call = session.call(op::UpdateUser, change.owner())?;
    session.admin().bulk.continue_bulk_change(&call, &change).await?;
    Ok(redirect(&change_url(&change.owner(), &path.change, "")))
}
