//! Signing in and out, and the first account of a new cluster.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts, Query};
use axum::http::header::USER_AGENT;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use portcullis_model::auth::Secret;
use portcullis_server::admin::{AdminError, BrowserInfo, SecretToken, SignInError, SignInStep};
use portcullis_server::words;
use serde::Deserialize;

use super::single_sign_on::BEGIN;
use crate::app_state::AppState;
use crate::form::FormData;
use crate::ui::page::page_without_navigation;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, format, hidden, node_name, password, sentence, text, with_code,
};
use crate::urls;
use crate::web::cookies;
use crate::web::flash::{Flash, redirect};
use crate::web::request::{RequestContext, SESSION_COOKIE, Session};

const HOME: &str = "/";
/// Tells the limits on guesses that this browser has signed in before. It gives no access.
const BROWSER_COOKIE: &str = "__Host-browser";
const BROWSER_KNOWN_FOR: cookie::time::Duration = cookie::time::Duration::days(30);
const PLAIN_HTTP: &str = "You cannot sign in over plain HTTP, because browsers refuse the session cookie. Set `http.tls`, or put a TLS proxy in \
    front of this port.";

#[derive(Default, Deserialize)]
pub(crate) struct SignInQuery {
    /// Page to open after signing in.
    #[serde(default)]
    next: String,
}

/// `GET /login`.
pub(crate) async fn form(context: RequestContext, Query(query): Query<SignInQuery>) -> Response {
    let admin = &context.app.admin;
    if admin.sign_in.setup_is_open() && admin.sign_in.sign_in_methods().provider.is_none() {
        return redirect("/setup");
    }
    sign_in_page(&context, "", &query.next, "")
}

/// `POST /login`.
pub(crate) async fn sign_in(context: RequestContext, Browser(browser): Browser, input: FormData) -> Response {
    let name = input.text("username").trim();
    let secret = Secret::new(input.text("password"));
    try_password(&context, browser, name, secret, input.text("next")).await
}

/// Opens a session and then the page `next`, or shows why not.
pub(super) async fn try_password(
    context: &RequestContext,
    browser: BrowserInfo,
    name: &str,
    secret: Secret,
    next: &str,
) -> Response {
    match context.app.admin.sign_in.sign_in(name, secret, browser.clone()).await {
        Ok(SignInStep::Session(cookie)) => start_session(&cookie, browser, next),
        Ok(SignInStep::NeedsCode(ticket)) => {
            // The ticket works only together with this cookie.
            let mut response = code_page(context, ticket.reveal(), next, "");
            remember_browser(response.headers_mut(), browser);
            response
        }
        Err(error) => {
            let (status, text) = refusal(&error, "Wrong username or password.");
            (status, sign_in_page(context, name, next, &text)).into_response()
        }
    }
}

/// `POST /login/code`.
pub(crate) async fn send_code(context: RequestContext, Browser(browser): Browser, input: FormData) -> Response {
    let ticket = input.text("ticket");
    let next = input.text("next");
    let error = match context
        .app
        .admin
        .sign_in
        .sign_in_with_code(ticket, input.text("code"), &browser)
        .await
    {
        Ok(cookie) => return start_session(&cookie, browser, next),
        Err(error) => error,
    };
    let (status, text) = refusal(&error, "Wrong code.");
    let page = if error == SignInError::Expired {
        sign_in_page(&context, "", next, &text)
    } else {
        code_page(&context, ticket, next, &text)
    };
    (status, page).into_response()
}

/// The status and the message for a refused step. `wrong` is the message for a wrong password or code.
fn refusal(error: &SignInError, wrong: &str) -> (StatusCode, String) {
    match error {
        SignInError::Wrong => (StatusCode::UNPROCESSABLE_ENTITY, wrong.to_owned()),
        SignInError::TooMany { retry_after } => {
            let text = format!("Too many attempts. Try again in {}.", format::wait(*retry_after));
            (StatusCode::TOO_MANY_REQUESTS, text)
        }
        SignInError::Expired => {
            let text = "The sign-in has expired. Enter your password again.";
            (StatusCode::UNPROCESSABLE_ENTITY, text.to_owned())
        }
        SignInError::Unavailable(AdminError::Invalid(violations)) => {
            let sentences = violations
                .iter()
                .map(|one| sentence(&words::field(&one.field), &one.why));
            (StatusCode::UNPROCESSABLE_ENTITY, sentences.collect())
        }
        SignInError::Unavailable(error) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("Sign-in is unavailable on this node: {error}. Try another node."),
        ),
    }
}

fn code_page(context: &RequestContext, ticket: &str, next: &str, error: &str) -> Response {
    let field = Field {
        autofocus: true,
        ..Field::new("code", "Code")
            .required()
            .secret()
            .autocomplete("one-time-code")
    };
    let body = html! {
        form.form method="post" action="/login/code" {
            (hidden("ticket", ticket))
            (hidden("next", next))
            (text(field.help("The six digits from your authenticator app, or a recovery code.")))
            p.error role="alert" { (error) }
            (Button::primary("Sign in"))
        }
    };
    page_without_navigation(context, "Enter your code", body)
}

pub(super) fn plain_http_warning(context: &RequestContext) -> Markup {
    html! { @if context.is_plain_http { (banner(Tone::Warn, &with_code(PLAIN_HTTP), None)) } }
}

fn sign_in_page(context: &RequestContext, name: &str, next: &str, error: &str) -> Response {
    let health = context.app.admin.cluster_health();
    let methods = context.app.admin.sign_in.sign_in_methods();
    let name_of_cluster = &*context.app.settings.cluster_name;
    let is_named = !name_of_cluster.is_empty();
    let field = |control, label, autofocus| Field {
        autofocus,
        ..Field::new(control, label).required()
    };
    let body = html! {
        p.lead {
            @if is_named { "Portcullis" } @else { "Cluster " (context.app.cluster_name(&health.cluster_id)) } " · " (node_name(health.node))
        }
        @if let Some(flash) = &context.flash { (banner(Tone::Info, &html! { (flash.text) }, None)) }
        (plain_http_warning(context))
        @if let Some(provider) = &methods.provider {
            @let url = urls::with(&format!("{}{BEGIN}", provider.dashboard_url), &[("next", next)]);
            div.form { a.button.primary href=(url) { "Sign in with " (provider.name) } }
        }
        @if methods.allows_passwords {
            form.form method="post" action="/login" {
                (hidden("next", next))
                (text(field("username", "Username", name.is_empty() && methods.provider.is_none()).value(name).autocomplete("username")))
                (password(field("password", "Password", !name.is_empty()).autocomplete("current-password")))
                p.error role="alert" { (error) }
                @if methods.provider.is_some() { (Button::new("Sign in")) } @else { (Button::primary("Sign in")) }
            }
        } @else if !error.is_empty() { p.error role="alert" { (error) } }
    };
    page_without_navigation(
        context,
        &format!("Sign in to {}", if is_named { name_of_cluster } else { "Portcullis" }),
        body,
    )
}

#[derive(Default, Deserialize)]
pub(crate) struct SetupQuery {
    #[serde(default)]
    token: String,
}

/// `GET /setup`.
pub(crate) async fn setup_form(context: RequestContext, Query(query): Query<SetupQuery>) -> Response {
    if !context.app.admin.sign_in.setup_is_open() {
        return redirect("/login");
    }
    let form = FormData::new(&[("token", &query.token)]);
    setup_page(&context, &form, &FormErrors::default())
}

/// `POST /setup`.
pub(crate) async fn set_up(context: RequestContext, Browser(browser): Browser, input: FormData) -> Response {
    let admin = &context.app.admin;
    if !admin.sign_in.setup_is_open() {
        return redirect("/login");
    }
    let errors = if input.text("password") == input.text("again") {
        let token = input.text("token").trim();
        let name = input.text("username").trim();
        let secret = Secret::new(input.text("password"));
        match admin.sign_in.set_up(token, name, secret, browser.clone()).await {
            Ok(cookie) => return start_session(&cookie, browser, HOME),
            // Another operator was faster, or this account was created although the response of the leader was lost.
            Err(_) if !admin.sign_in.setup_is_open() => {
                let text = "The first account already exists. Sign in, or ask an admin to create an account for you.";
                return Flash::new(text).redirect("/login");
            }
            Err(error) => {
                let controls = [("name", "username"), ("token", "token"), ("password", "password")];
                FormErrors::from(&error).at_controls(&controls)
            }
        }
    } else {
        FormErrors::new("again", "differs from the password")
    };
    // The page contains the token, because it is still valid.
    let page = setup_page(&context, &input, &errors);
    (StatusCode::UNPROCESSABLE_ENTITY, page).into_response()
}

fn setup_page(context: &RequestContext, form: &FormData, errors: &FormErrors) -> Response {
    if context.app.admin.cluster_health().cluster_id.is_empty() {
        let body = html! {
            p { "This node belongs to no cluster yet, so there are no accounts." }
            p {
                "To create a cluster, run " code { "portcullis cluster init" } " on one of its nodes. It prints the address of this page with a token."
            }
        };
        return page_without_navigation(context, "No cluster yet", body);
    }
    let body = html! {
        (plain_http_warning(context))
        p { "Create the first account. It has the role admin." }
        (errors.summary())
        form.form method="post" action="/setup" {
            (text(Field::new("token", "Setup token").value(form.text("token")).required().errors(errors)
                .help("In the link from `portcullis dev` or `portcullis cluster init`. For a new one, run `portcullis operator setup-token`.")))
            (text(Field::new("username", "Username").value(form.text("username")).autocomplete("username").required().errors(errors)))
            (password(Field::new("password", "Password").autocomplete("new-password").required().errors(errors)
                .help("At least 12 characters.")))
            (password(Field::new("again", "Repeat password").autocomplete("new-password").required().errors(errors)))
            (Button::primary("Create account"))
        }
    };
    page_without_navigation(context, "Set up", body)
}

/// `POST /logout`: ends the session on every node. Without a quorum, only the cookie is deleted.
pub(crate) async fn sign_out(session: Session) -> Response {
    let mut response = match session.admin().sign_in.sign_out(&session.secret).await {
        Ok(()) => redirect("/login"),
        Err(error) => Flash::warning(format!(
            "You are signed out in this browser only: {error}. A copied session cookie stays valid until its idle timeout."
        ))
        .redirect("/login"),
    };
    cookies::delete(response.headers_mut(), SESSION_COOKIE);
    response
}

pub(super) fn start_session(secret: &SecretToken, browser: BrowserInfo, next: &str) -> Response {
    let mut headers = HeaderMap::new();
    let cookie = cookies::host_only(SESSION_COOKIE, secret.reveal().to_owned(), None);
    cookies::set(&mut headers, cookie);
    remember_browser(&mut headers, browser);
    (headers, redirect(local_page(next))).into_response()
}

fn remember_browser(headers: &mut HeaderMap, browser: BrowserInfo) {
    let cookie = cookies::host_only(BROWSER_COOKIE, browser.id, Some(BROWSER_KNOWN_FOR));
    cookies::set(headers, cookie);
}

/// The page to open after signing in: `next`, unless it is on another site or itself signs in or out.
pub(super) fn local_page(next: &str) -> &str {
    let signs_in_or_out = ["/login", "/logout", "/setup"].contains(&next) || next.starts_with("/login/");
    if urls::is_local(next) && !signs_in_or_out {
        next
    } else {
        HOME
    }
}

/// The browser of a request, as the list of sessions and the limits on guesses know it.
pub(crate) struct Browser(pub(super) BrowserInfo);

impl FromRequestParts<Arc<AppState>> for Browser {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<AppState>) -> Result<Self, Infallible> {
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let agent = parts
            .headers
            .get(USER_AGENT)
            .map(|agent| String::from_utf8_lossy(agent.as_bytes()));
        let id = cookies::read(&parts.headers, BROWSER_COOKIE).and_then(|id| uuid::Uuid::try_parse(&id).ok());
        Ok(Self(BrowserInfo {
            id: id.unwrap_or_else(uuid::Uuid::new_v4).simple().to_string(),
            address: peer.map(|ConnectInfo(peer)| peer.ip().to_string()).unwrap_or_default(),
            agent: agent.unwrap_or_default().into_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::{HOME, local_page};

    #[test]
    fn signing_in_leads_only_to_local_pages() {
        for (next, page) in [
            ("/users?q=a", "/users?q=a"),
            ("", HOME),
            ("//evil.example", HOME),
            ("/\\evil.example", HOME),
            ("https://evil.example", HOME),
            ("/a\r\nSet-Cookie: x", HOME),
            ("/login", HOME),
        ] {
            assert_eq!(local_page(next), page, "{next}");
        }
    }
}
