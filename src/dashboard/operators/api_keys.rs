//! API keys: the list, a new key with its limits, and rotation.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{Adapter, Timestamp};
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::{
    AdminError, Call, Departure, KEY_WARNING, KeyLimits, NewOperator, WholeCluster, certificate_fingerprint, key_scope,
    op,
};
use portcullis_server::words;
use portcullis_store::{AccountRecord, OperatorRecord, Role};

use super::accounts::{ROLES, operators_page, parse_role, unknown_role};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, copyable, format, link, link_unless, pill, select, table, text,
};
use crate::urls;
use crate::urls::ApiKeyInUrl;
use crate::web::confirmation::ConfirmationField;
use crate::web::page_error::PageError;
use crate::web::request::{Session, role_name};
use crate::web::time_zone;

/// API field names with their controls.
const CONTROLS: [(&str, &str); 6] = [
    ("name", "key_name"),
    ("role", "key_role"),
    ("expires_at", "key_expiry"),
    ("scope.from", "key_networks"),
    ("scope.namespace", "key_namespace"),
    ("certificate_sha256", "certificate"),
];
const FOR_ADMIN_KEY: ConfirmationField = ConfirmationField {
    name: "key_confirmation",
    purpose: "for the role admin",
};
pub(crate) const OVERLAPS: [(&str, &str); 4] = [
    ("1h", "For 1 hour"),
    ("1d", "For 1 day"),
    ("7d", "For 7 days"),
    ("0s", "No longer"),
];

fn limits(key: &OperatorRecord) -> String {
    let scope = &key.scope;
    let mut limits = Vec::new();
    if let Some(namespace) = &scope.namespace {
        limits.push(format!("namespace {namespace}"));
    }
    if let Some(adapter) = scope.adapter {
        limits.push(format!("adapter {}", adapter.name()));
    }
    if let Some(chain) = &scope.chain {
        limits.push(format!("chain {chain}"));
    }
    if let Some(id) = &scope.authenticator {
        limits.push(format!("authenticator {}", words::authenticator(id)));
    }
    if key.certificate.is_some() {
        limits.push("by certificate".to_owned());
    }
    limits.extend(scope.networks.iter().map(|network| format!("from {network}")));
    words::capitalized(&limits.join(", "))
}

fn expiry(key: &OperatorRecord, now: Timestamp) -> Markup {
    html! {
        @match key.scope.expires_at {
            None => "Never",
            Some(end) if end <= now => (pill(Tone::Error, "Expired")),
            Some(end) => {
                time title=(format::date_time(end)) { (format::time(end, "%-d %b %Y")) }
                @if end <= now.plus(KEY_WARNING) { " " (pill(Tone::Warn, "Soon")) }
            }
        }
    }
}

fn creator(session: &Session, key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Markup {
    let admin = session.admin();
    let maker = key.handover().to;
    let colleague = admin
        .colleague_behind(key)
        .filter(|colleague| colleague.account != maker);
    html! {
        (admin.history.event_by(&key.created_by).actor)
        @if let Some(rotation) = &key.rotation { ", rotated by " (admin.history.event_by(&rotation.to).actor) }
        @if let Some(colleague) = colleague { ", a key of " (colleague.account) }
        @if let Some(former) = admin.former_holder(key, accounts) {
            " " (pill(Tone::Warn, if former.departure == Departure::LowerRole { "No admin" } else { "Gone" }))
        }
    }
}

pub(crate) fn list(session: &Session) -> Markup {
    let mut keys = session.admin().operators();
    let accounts = session.admin().accounts();
    let why_disabled = session.why_disabled(op::RotateKey);
    keys.sort_by_cached_key(|key| key.name.to_lowercase());
    let rows = html! {
        @for key in keys {
            tr {
                th scope="row" { a href=(urls::api_key(&key.id, "")) { (key.name) } }
                td.muted { code { (key.id) } }
                td { (words::capitalized(role_name(key.role))) }
                td { (limits(&key)) }
                td data-label="Expires" { (expiry(&key, session.now())) }
                td.muted data-label="Last used" { @if let Some(at) = key.last_used_at { time { (format::time(at, "%-d %b %Y")) } } }
                td.muted data-label="Created by" { (creator(session, &key, &accounts)) }
                td { div.actions {
                    (link_unless(&urls::api_key(&key.id, ""), "Rotate…", why_disabled))
                    (link_unless(&urls::api_key(&key.id, "/delete"), "Delete…", why_disabled))
                } }
            }
        }
    };
    table(
        "API keys",
        &[
            "Name",
            "Id",
            "Role",
            "Limits",
            "Expires",
            "Last used",
            "Created by",
            "Actions",
        ],
        &rows,
    )
}

fn any_or<'a>(choices: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<(&'a str, &'a str)> {
    [("", "Any")].into_iter().chain(choices).collect()
}

pub(crate) fn new_key_form(session: &Session, form: &FormData, errors: &FormErrors) -> Markup {
    let admin = session.admin();
    let why_disabled = session.why_disabled(op::CreateKey);
    let chains = admin.chains();
    let views = admin.authenticators("");
    let mut ids: Vec<_> = views.iter().map(|view| &*view.record.key.id).collect();
    ids.sort_unstable();
    ids.dedup();
    let field = |name, label, help| {
        Field::new(name, label)
            .value(form.text(name))
            .help(help)
            .disabled(why_disabled.is_some())
            .errors(errors)
    };
    html! {
        details.folded open[form.has("key_name")] {
            summary { "Add an API key" }
            form.form method="post" action="/operators/keys" {
                p.muted { "For a broker or proxy, " a href="/connect" { "Connect a broker" } " chooses the limits for you." }
                (text(field("key_name", "Purpose", "").required()))
                (select(field("key_role", "Role", ""), ROLES))
                (text(field("key_expiry", "Expires", "A date such as `2027-01-31`, a duration such as `90d`, or `never`.").placeholder("In a year")))
                (select(field("adapter", "Adapter", "For the role client. The key then works only for this program."), &any_or(Adapter::ALL.map(|adapter| (adapter.name(), adapter.name())))))
                (select(field("chain", "Chain", "Not for the role admin."), &any_or(chains.iter().map(|chain| (&**chain, &**chain)))))
                (select(field("authenticator", "Authenticator", "For viewers and editors: one authenticator of the chain, and its users."), &any_or(ids.iter().map(|id| (*id, words::authenticator(id))))))
                (text(field("key_namespace", "Namespace", "For a tenant. Not for the role admin.").placeholder("Any")))
                (text(field("key_networks", "Addresses", "Such as `10.0.0.0/8, 192.0.2.7`.").placeholder("Any")))
                (text(field("certificate", "Certificate", "Optional, for the role client. The SHA-256 of a TLS client certificate that replaces the key.")))
                (session.optional_confirmation(FOR_ADMIN_KEY, errors))
                div { (Button::new("Add key").disabled(why_disabled)) }
            }
        }
    }
}

/// Reads a duration from now, or a time. Returns `None` if the field is empty.
fn read_expiry(session: &Session, text: &str) -> Result<Option<Timestamp>, AdminError> {
    if text.is_empty() {
        return Ok(None);
    }
    if let Ok(lifetime) = parse_duration(text) {
        return Ok(Some(session.now().plus(lifetime)));
    }
    let end = time_zone::read_time(text).map_err(|why| AdminError::invalid("expires_at", why.to_string()))?;
    Ok(Some(end))
}

async fn create(
    session: &Session,
    call: &Call<op::CreateKey>,
    role: Role,
    input: &FormData,
) -> Result<NewOperator, AdminError> {
    let admin = session.admin();
    let typed = |name| input.text(name).trim();
    let expires_at = match typed("key_expiry") {
        never if never.eq_ignore_ascii_case("never") => None,
        text => Some(read_expiry(session, text)?.unwrap_or_else(|| admin.operators.default_expiry(call))),
    };
    let networks = typed("key_networks")
        .split([',', ';', ' '])
        .filter(|network| !network.is_empty());
    let limits = KeyLimits {
        chain: typed("chain").to_owned(),
        namespace: typed("key_namespace").to_owned(),
        any_topic: false,
        adapter: typed("adapter").to_owned(),
        authenticator: typed("authenticator").to_owned(),
        from: networks.map(str::to_owned).collect(),
    };
    let invalid = |violation| AdminError::Invalid(vec![violation]);
    let scope = key_scope(limits, expires_at).map_err(invalid)?;
    let certificate = certificate_fingerprint(typed("certificate")).map_err(invalid)?;
    admin
        .operators
        .create_operator(call, typed("key_name"), role, scope, certificate)
        .await
}

/// `POST /operators/keys`. Only this response shows the key.
pub(crate) async fn add(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::CreateKey, WholeCluster)?;
    let role = parse_role(input.text("key_role")).ok_or_else(unknown_role)?;
    if role == Role::Admin
        && let Err(errors) = session.confirm_with(FOR_ADMIN_KEY, &input).await
    {
        return Ok(operators_page(&session, &input, &errors));
    }
    Ok(match create(&session, &call, role, &input).await {
        Ok(created) => secret_page(&session, &created),
        Err(error) => operators_page(&session, &input, &FormErrors::from(&error).at_controls(&CONTROLS)),
    })
}

fn facts(session: &Session, key: &OperatorRecord) -> Markup {
    let limits = limits(key);
    let now = session.now();
    html! {
        dl.pairs {
            dt { "Id" } dd { code { (key.id) } }
            dt { "Role" } dd { (words::capitalized(role_name(key.role))) }
            dt { "Limits" } dd { @if limits.is_empty() { "None" } @else { (limits) } }
            dt { "Expires" } dd { (expiry(key, now)) }
            @if let Some(until) = key.end_of_overlap(now) {
                dt { "Previous key" } dd { "Works until " (format::date_time(until)) }
            }
            dt { "Created" } dd { (format::ago(now, key.created_at)) " by " (creator(session, key, &session.admin().accounts())) }
        }
    }
}

fn secret_page(session: &Session, created: &NewOperator) -> Response {
    let NewOperator { operator, api_key } = created;
    let body = html! {
        @if let Some(key) = api_key {
            section.stack { (banner(Tone::Ok, &html! { strong { "This key is shown once." } " Copy it now." }, None)) (copyable("key", "API key", key.reveal())) }
        }
        (facts(session, operator))
        p { (link("/operators", "Done")) }
    };
    session
        .page(DashboardPage::new(Section::Operators, &operator.name, body).breadcrumbs([("/operators", "Operators")]))
}

fn find(session: &Session, id: &str) -> Result<Arc<OperatorRecord>, PageError> {
    session.require(op::ListKeys)?;
    session
        .admin()
        .operators()
        .into_iter()
        .find(|key| key.id == id)
        .ok_or_else(PageError::no_such_page)
}

/// `GET /operators/keys/{id}`.
pub(crate) async fn page(session: Session, ApiKeyInUrl(id): ApiKeyInUrl) -> Result<Response, PageError> {
    Ok(key_page(
        &session,
        &*find(&session, &id)?,
        &FormData::default(),
        &FormErrors::default(),
    ))
}

fn key_page(session: &Session, key: &OperatorRecord, form: &FormData, errors: &FormErrors) -> Response {
    let field = |name, label, help| Field::new(name, label).value(form.text(name)).help(help).errors(errors);
    let body = html! {
        (errors.summary())
        (facts(session, key))
        form.form method="post" action=(urls::api_key(&key.id, "")) {
            h2 { "Rotate" }
            p.muted {
                @if key.certificate.is_some() { "A certificate gets only a new expiry." } @else { "The key gets a new secret, and keeps its role and limits." }
                " For other limits, add another key."
            }
            @if key.certificate.is_none() { (select(field("overlap", "Old key works", "Time to put the new key into your programs."), &OVERLAPS)) }
            @if key.scope.expires_at.is_some() {
                (text(field("key_expiry", "Expires", "A date such as `2027-01-31`, or a duration such as `90d`.").placeholder("In a year")))
            }
            (session.password_confirmation(errors))
            div.foot { (Button::primary("Rotate key").disabled(session.why_disabled(op::RotateKey))) (link("/operators", "Cancel")) }
        }
    };
    session.page(
        DashboardPage::new(Section::Operators, &key.name, body)
            .breadcrumbs([("/operators", "Operators")])
            .refused(!errors.is_empty()),
    )
}

/// `POST /operators/keys/{id}`. Only this response shows the new key.
pub(crate) async fn rotate(
    session: Session,
    ApiKeyInUrl(id): ApiKeyInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::RotateKey, WholeCluster)?;
    let key = find(&session, &id)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return Ok(key_page(&session, &key, &input, &errors));
    }

    Ok(match rotate_key(&session, &call, &id, &input).await {
        Ok(rotated) => secret_page(&session, &rotated),
        Err(error) => key_page(&session, &key, &input, &FormErrors::from(&error).at_controls(&CONTROLS)),
    })
}

async fn rotate_key(
    session: &Session,
    call: &Call<op::RotateKey>,
    id: &str,
    input: &FormData,
) -> Result<NewOperator, AdminError> {
    let overlap = match input.text("overlap") {
        "" => Duration::ZERO,
        text => parse_duration(text).map_err(|why| AdminError::invalid("overlap", why))?,
    };
    let expires_at = read_expiry(session, input.text("key_expiry").trim())?;
    session
        .admin()
        .operators
        .rotate_operator(call, id, overlap, expires_at)
        .await
}
