//! The way of a browser to the OpenID provider and back.

use axum::extract::Query;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use cookie::time::Duration;
use maud::html;
use portcullis_backends::{ProviderFailure, ProviderResponse};
use portcullis_server::admin::{
    AdminError, FinishedSignIn, ProviderOutcome, ProviderRedirect, SignInPurpose, SingleSignOnError,
};
use portcullis_server::words;
use serde::Deserialize;

use super::provider_draft::{TrialResult, draft_page};
use super::sign_in::{Browser, local_page, start_session};
use crate::ui::page::page_without_navigation;
use crate::ui::{Tone, banner, link, sentence, with_code};
use crate::urls;
use crate::web::cookies;
use crate::web::flash::{Flash, redirect};
use crate::web::request::{RequestContext, SESSION_COOKIE, Session};

/// Pages lead here with links, because their policy lets no form end at another site.
pub(crate) const BEGIN: &str = "/login/provider";
const TICKET_COOKIE: &str = "__Host-sign-in";
const TICKET_LIFETIME: Duration = Duration::minutes(10);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct BeginQuery {
    purpose: SignInPurpose,
    next: String,
}

/// `GET /login/provider`.
pub(crate) async fn begin(
    context: RequestContext,
    Browser(browser): Browser,
    session: Result<Session, Response>,
    headers: HeaderMap,
    Query(query): Query<BeginQuery>,
) -> Response {
    let admin = &context.app.admin;
    let cookie = cookies::read(&headers, SESSION_COOKIE).unwrap_or_default();
    match admin
        .sign_in
        .begin_at_provider(query.purpose, &cookie, &query.next, &browser)
        .await
    {
        Ok(step) => to_provider(&step),
        Err(error) => failure(&context, session.ok(), query.purpose, &query.next, &error),
    }
}

fn to_provider(step: &ProviderRedirect) -> Response {
    let mut response = redirect(&step.url);
    let ticket = cookies::host_only(TICKET_COOKIE, step.ticket.reveal().to_owned(), Some(TICKET_LIFETIME));
    cookies::set(response.headers_mut(), ticket);
    response
}

/// `GET /login/callback`.
pub(crate) async fn finish(
    context: RequestContext,
    Browser(browser): Browser,
    session: Result<Session, Response>,
    headers: HeaderMap,
    Query(answer): Query<ProviderResponse>,
) -> Response {
    let admin = &context.app.admin;
    let ticket = cookies::read(&headers, TICKET_COOKIE).unwrap_or_default();
    let cookie = cookies::read(&headers, SESSION_COOKIE).unwrap_or_default();
    let FinishedSignIn { purpose, next, result } = admin
        .sign_in
        .finish_at_provider(&ticket, &answer, &cookie, &browser)
        .await;
    let mut response = match result {
        Ok(ProviderOutcome::Session(cookie)) => start_session(&cookie, browser, &next),
        Ok(ProviderOutcome::Confirmed) => Flash::new("Confirmed for five minutes.").redirect(local_page(&next)),
        Ok(ProviderOutcome::Tried(trial)) => match session {
            Ok(session) => draft_page(&session, &TrialResult::Person(&trial)).into_response(),
            Err(response) => response,
        },
        Ok(ProviderOutcome::Again(step)) => return to_provider(&step),
        // A link from another site must not end a sign-in that is under way, so its ticket stays.
        Err(error) => return failure(&context, session.ok(), purpose, &next, &error),
    };
    cookies::delete(response.headers_mut(), TICKET_COOKIE);
    response
}

fn failure(
    context: &RequestContext,
    session: Option<Session>,
    purpose: SignInPurpose,
    next: &str,
    error: &SingleSignOnError,
) -> Response {
    if purpose == SignInPurpose::Trial
        && let Some(session) = session
    {
        return draft_page(&session, &TrialResult::Failure(error)).into_response();
    }
    let back = match purpose {
        SignInPurpose::Confirmation => local_page(next).to_owned(),
        SignInPurpose::Session | SignInPurpose::Trial => urls::with("/login", &[("next", next)]),
    };
    let (status, text) = public_text(error);
    let body = html! {
        (banner(Tone::Error, &with_code(&text), None))
        p { (link(&back, "Back")) }
    };
    let title = match purpose {
        SignInPurpose::Confirmation => "The confirmation has failed",
        SignInPurpose::Session | SignInPurpose::Trial => "The sign-in has failed",
    };
    (status, page_without_navigation(context, title, body)).into_response()
}

/// The status and the words for a visitor who need not be an operator.
fn public_text(error: &SingleSignOnError) -> (StatusCode, String) {
    let cause = words::capitalized(&error.to_string());
    match error {
        SingleSignOnError::Provider(ProviderFailure::Unavailable(_)) => {
            let text = "The provider cannot be used right now. An admin finds the cause with `portcullis operator sign-in test`, \
                or in the log of this node.";
            (StatusCode::BAD_GATEWAY, text.to_owned())
        }
        SingleSignOnError::Cluster(AdminError::Invalid(violations)) => {
            let sentences = violations
                .iter()
                .map(|one| sentence(&words::field(&one.field), &one.why));
            (
                StatusCode::FORBIDDEN,
                format!("{}.", Vec::from_iter(sentences).join(". ")),
            )
        }
        SingleSignOnError::Cluster(_) => (StatusCode::SERVICE_UNAVAILABLE, format!("{cause}. Try again later.")),
        SingleSignOnError::TooMany => (
            StatusCode::TOO_MANY_REQUESTS,
            format!("{cause}. Try again in a minute."),
        ),
        SingleSignOnError::NoRole(_) => (StatusCode::FORBIDDEN, format!("{cause}. Ask an admin for access.")),
        SingleSignOnError::Expired | SingleSignOnError::OtherPerson | SingleSignOnError::Provider(_) => {
            (StatusCode::UNPROCESSABLE_ENTITY, format!("{cause}."))
        }
    }
}
