//! A provider that has passed its test: a trial sign-in, and saving it.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_backends::Person;
use portcullis_model::text::first_chars;
use portcullis_server::admin::{ProviderTrial, SingleSignOnError, WholeCluster, granted_role, op};
use portcullis_server::words;

use super::provider_form::PROVIDER;
use super::sign_in_settings::{SIGN_IN, page_of_sign_in, provider_summary};
use super::single_sign_on::BEGIN;
use crate::form::FormData;
use crate::ui::{Button, Tone, banner, hidden, link, table, with_code};
use crate::urls;
use crate::web::flash::{Flash, redirect};
use crate::web::page_error::PageError;
use crate::web::request::{Session, role_name};

pub(crate) const DRAFT: &str = "/operators/sign-in/draft";
const NEEDS_TRIAL: &str = "Passwords are off, so first try a sign-in that gives the role admin.";
const MAX_SHOWN_CLAIM_CHARS: usize = 2000;
/// These claims serve only the protocol, so no line of roles would use them.
const TECHNICAL_CLAIMS: [&str; 12] = [
    "iss",
    "aud",
    "azp",
    "exp",
    "iat",
    "nbf",
    "jti",
    "nonce",
    "at_hash",
    "c_hash",
    "sid",
    "auth_time",
];

pub(super) enum TrialResult<'a> {
    NotTried,
    Person(&'a ProviderTrial),
    Failure(&'a SingleSignOnError),
}

/// `GET /operators/sign-in/draft`.
pub(crate) async fn page(session: Session) -> Result<Response, PageError> {
    draft_page(&session, &TrialResult::NotTried)
}

pub(super) fn draft_page(session: &Session, trial: &TrialResult<'_>) -> Result<Response, PageError> {
    let call = session.call(op::UpdateSignIn, WholeCluster)?;
    let Some(draft) = session.admin().sign_in.provider_draft(&call) else {
        return Ok(redirect(SIGN_IN));
    };
    let in_use = session.admin().sign_in.known_sign_in(&call);
    let admin_proof = match trial {
        TrialResult::Person(trial) => trial.admin_proof.as_str(),
        TrialResult::NotTried | TrialResult::Failure(_) => "",
    };
    let needs_trial = !in_use.allows_passwords && admin_proof.is_empty();
    let why_disabled = session
        .why_disabled(op::UpdateSignIn)
        .or(needs_trial.then_some(NEEDS_TRIAL));
    let revision = draft.revision.to_string();
    let is_elsewhere = session
        .context
        .origin
        .as_ref()
        .is_some_and(|origin| !draft.redirect_uri.starts_with(origin));
    let body = html! {
        section.stack { (provider_summary(&draft)) }
        section.stack {
            h2 { "Trial" }
            @match trial {
                TrialResult::NotTried => p.muted { "Allow the redirect URI at the provider. A trial then shows the claims and the role of a person." },
                TrialResult::Person(trial) => (person_found(&trial.person)),
                TrialResult::Failure(error) => (banner(Tone::Error, &with_code(&format!("{}.", words::capitalized(&error.to_string()))), None)),
            }
            @if is_elsewhere {
                (banner(Tone::Warn, &html! { "You have opened the dashboard at another address. A trial works only at that of the redirect URI." }, None))
            }
            div { (link(&urls::with(BEGIN, &[("purpose", "trial")]), "Try a sign-in")) }
        }
        form.form method="post" action=(DRAFT) {
            (hidden("revision", &revision))
            (hidden("trial", admin_proof))
            @if needs_trial { p { (NEEDS_TRIAL) } }
            @if !in_use.provider.is_empty() { p.muted { "Saving ends the sessions of all accounts of single sign-on." } }
            div.foot {
                (Button::primary("Save provider").disabled(why_disabled))
                (link(&urls::with(PROVIDER, &[("draft", &revision)]), "Change"))
                (link(SIGN_IN, "Cancel"))
            }
        }
    };
    Ok(session
        .page(page_of_sign_in("Try and save the provider", body).lead(html! { "These settings are not in use yet." })))
}

fn person_found(person: &Person) -> Markup {
    let name = if person.name.is_empty() {
        &person.subject
    } else {
        &person.name
    };
    let rows = html! {
        @for (claim, value) in person.claims.iter().filter(|(claim, _)| !TECHNICAL_CLAIMS.contains(&claim.as_str())) {
            tr { th scope="row" { (claim) } td { code { (first_chars(&value.to_string(), MAX_SHOWN_CLAIM_CHARS)) } } }
        }
    };
    let verdict = match &person.role {
        Ok(grant) => {
            let text = html! {
                (name) " would be " strong { (role_name(granted_role(grant))) @if let Some(namespace) = &grant.namespace { " in " (namespace) } }
                ", by the line " code { (grant.line) } "."
                @if let Some(why) = &grant.unchecked_line { " A line with more rights could not be checked: " (with_code(&why.to_string())) "." }
            };
            banner(Tone::Ok, &text, None)
        }
        Err(why) => banner(
            Tone::Warn,
            &html! { (name) " would be refused: " (with_code(&why.to_string())) "." },
            None,
        ),
    };
    html! { (verdict) (table("Claims", &["Claim", "Value"], &rows)) }
}

/// `POST /operators/sign-in/draft`.
pub(crate) async fn save(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::UpdateSignIn, WholeCluster)?;
    let revision = input.number("revision").unwrap_or_default();
    session
        .admin()
        .sign_in
        .save_provider_draft(&call, revision, input.text("trial"))
        .await?;
    Ok(Flash::new("The provider is saved.").redirect(SIGN_IN))
}
