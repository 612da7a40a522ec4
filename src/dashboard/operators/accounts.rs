//! The page *Operators*: the list of accounts, a new account, and the form of one.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::Secret;
use portcullis_server::admin::{AccountPatch, WholeCluster, op};
use portcullis_server::words::capitalized;
use portcullis_store::{AccountRecord, ProviderIdentity, Role};

use super::api_keys;
use super::invitation::link_page;
use super::second_factor::reset_section;
use super::sign_in_settings::SIGN_IN;
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, FormErrors, Tone, format, hidden, link, link_unless, password, pill, select, table, text,
};
use crate::urls;
use crate::web::confirmation::ConfirmationField;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::{Session, role_name};

pub(crate) const ROLES: &[(&str, &str)] = &[
    ("client", "Client: checks logins"),
    ("viewer", "Viewer: reads everything"),
    ("editor", "Editor: changes authenticators and users"),
    ("admin", "Admin: changes everything"),
];

const FOR_NEW_ADMIN: ConfirmationField = ConfirmationField {
    name: "confirmation",
    purpose: "for the role admin",
};
const FOR_CHANGE: ConfirmationField = ConfirmationField {
    name: "confirmation",
    purpose: "to set a password or to give the role admin",
};
pub(super) const FOR_LINK: ConfirmationField = ConfirmationField {
    name: "link_confirmation",
    purpose: "for a link",
};

/// Accounts cannot have the role `client`.
fn account_roles() -> &'static [(&'static str, &'static str)] {
    ROLES.split_first().map_or(&[], |(_, roles)| roles)
}

pub(crate) fn parse_role(name: &str) -> Option<Role> {
    let mut roles = [Role::Client, Role::Viewer, Role::Editor, Role::Admin].into_iter();
    roles.find(|role| role_name(*role) == name)
}

/// `GET /operators`.
pub(crate) async fn page(session: Session) -> Result<Response, PageError> {
    session.require(op::ListAccounts)?;
    Ok(operators_page(&session, &FormData::default(), &FormErrors::default()))
}

/// `input` is that of the form for a new account, or of the one for a new API key.
pub(crate) fn operators_page(session: &Session, input: &FormData, errors: &FormErrors) -> Response {
    let why_no_deletion = session.why_disabled(op::DeleteAccount);
    let body = html! {
        (errors.summary())
        section.stack.folding { h2 { "Accounts" } (accounts(session, why_no_deletion)) (new_account(session, input, errors)) }
        section.stack {
            h2 { "Sign-in" }
            p.muted { "Single sign-on, passwords and the second factor." }
            div { (link(SIGN_IN, "Sign-in settings")) }
        }
        section.stack.folding { h2 { "API keys" } (api_keys::list(session)) (api_keys::new_key_form(session, input, errors)) }
    };
    session.page(
        DashboardPage::new(Section::Operators, "Operators", body)
            .lead(html! { "Accounts sign in here. API keys are for programs." })
            .refused(!errors.is_empty()),
    )
}

fn accounts(session: &Session, why_disabled: Option<&str>) -> Markup {
    let admin = session.admin();
    let rows = html! {
        @for account in admin.accounts() {
            tr {
                th scope="row" { a href=(urls::account(&account.name, "")) { (account.name) } }
                td { (capitalized(role_name(account.role))) @if let Some(namespace) = &account.namespace { " in " (namespace) } }
                td data-label="Sign-in" { (method(session, &account)) }
                td.muted data-label="Password changed" {
                    @if !account.lacks_password { (format::ago(session.now(), account.password_changed_at)) }
                }
                td.muted data-label="Created by" { (admin.history.event_by(&account.created_by).actor) }
                td {
                    @if account.name != session.operator.account.name {
                        div.actions { (link_unless(&urls::account(&account.name, "/delete"), "Delete…", why_disabled)) }
                    }
                }
            }
        }
    };
    table(
        "Accounts",
        &["Name", "Role", "Sign-in", "Password changed", "Created by", "Actions"],
        &rows,
    )
}

/// How an account signs in.
fn method(session: &Session, account: &AccountRecord) -> Markup {
    if account.provider.is_some() {
        return html! { "Provider" };
    }
    let invitation = account.invitation.as_ref();
    let is_invited = invitation.is_some_and(|invitation| session.now() < invitation.expires_at);
    html! {
        @if account.second_factor.is_some() { "Password and code " } @else if !account.lacks_password { "Password " }
        @if is_invited { (pill(Tone::Info, "Invited")) } @else if account.lacks_password { (pill(Tone::Warn, "Invitation expired")) }
    }
}

fn new_account(session: &Session, input: &FormData, errors: &FormErrors) -> Markup {
    let why_disabled = session.why_disabled(op::CreateAccount);
    let is_disabled = why_disabled.is_some();
    html! {
        details.folded open[input.has("role")] {
            summary { "Add an account" }
            form.form method="post" action="/operators/accounts" {
                (text(Field::new("name", "Name").value(input.text("name")).required().disabled(is_disabled).errors(errors)))
                (select(Field::new("role", "Role").value(input.filled("role").unwrap_or("viewer")).disabled(is_disabled), account_roles()))
                (password(Field::new("password", "Password").autocomplete("new-password").disabled(is_disabled).errors(errors)
                    .help("Leave empty to get a link with which your colleague chooses it. Otherwise at least 12 characters.")))
                (text(Field::new("namespace", "Namespace").value(input.text("namespace")).placeholder("Any").disabled(is_disabled).errors(errors).help("For a tenant. Not for the role admin.")))
                (session.optional_confirmation(FOR_NEW_ADMIN, errors))
                div { (Button::new("Add account").disabled(why_disabled)) }
            }
        }
    }
}

/// `POST /operators/accounts`.
pub(crate) async fn add_account(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::CreateAccount, WholeCluster)?;
    let role = parse_role(input.text("role")).ok_or_else(unknown_role)?;
    if role == Role::Admin
        && let Err(errors) = session.confirm_with(FOR_NEW_ADMIN, &input).await
    {
        return Ok(operators_page(&session, &input, &errors));
    }
    let name = input.text("name").trim();
    let namespace = input.text("namespace").trim();
    let Some(password) = input.filled("password") else {
        let call = session.call(op::InviteAccount, WholeCluster)?;
        let invited = session
            .admin()
            .sign_in
            .invite_account(&call, name, Some(role), namespace)
            .await;
        return Ok(match invited {
            Ok(invitation) => link_page(&session, &invitation),
            Err(error) => operators_page(&session, &input, &FormErrors::from(&error)),
        });
    };
    let created = session
        .admin()
        .operators
        .create_account(&call, name, role, Secret::new(password), namespace)
        .await;
    Ok(match created {
        Ok(account) if !session.admin().sign_in.sign_in_methods().allows_passwords => {
            Flash::warning(format!("{} exists, but passwords are turned off.", account.name)).redirect("/operators")
        }
        Ok(account) => Flash::new(format!("{} can sign in.", account.name)).redirect("/operators"),
        Err(error) => operators_page(&session, &input, &FormErrors::from(&error)),
    })
}

pub(crate) fn unknown_role() -> PageError {
    PageError::invalid_request("This role does not exist.")
}

/// `GET /operators/accounts/{name}`.
pub(crate) async fn account(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::UpdateAccount)?;
    account_page(&session, &name, &FormData::default(), &FormErrors::default())
}

pub(super) fn find_account(session: &Session, name: &str) -> Result<Arc<AccountRecord>, PageError> {
    let mut accounts = session.admin().accounts().into_iter();
    let account = accounts.find(|account| account.name == name);
    account.ok_or_else(PageError::no_such_page)
}

pub(super) fn account_page(
    session: &Session,
    name: &str,
    input: &FormData,
    errors: &FormErrors,
) -> Result<Response, PageError> {
    let account = find_account(session, name)?;
    if let Some(link) = &account.provider {
        return Ok(provider_account_page(session, &account, &link.identity));
    }
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::account(&account.name, "")) {
            (hidden("revision", &account.revision.to_string()))
            (select(Field::new("role", "Role").value(input.filled("role").unwrap_or(role_name(account.role))).errors(errors), account_roles()))
            (password(Field::new("password", "New password").autocomplete("new-password").errors(errors)
                .help("Leave empty to keep the password. A new one ends the account's sessions.")))
            (session.optional_confirmation(FOR_CHANGE, errors))
            div.foot { (Button::primary("Save").disabled(session.why_disabled(op::UpdateAccount))) (link("/operators", "Cancel")) }
        }
        form.form method="post" action=(urls::account(&account.name, "/invitation")) {
            h2 { "Invitation" }
            p.muted { "With a link, the owner chooses a new password. An earlier link stops working." }
            (session.optional_confirmation(FOR_LINK, errors))
            div { (Button::new("Create link").disabled(session.why_disabled(op::InviteAccount))) }
        }
        (reset_section(&account))
    };
    Ok(session.page(
        DashboardPage::new(Section::Operators, &account.name, body)
            .breadcrumbs([("/operators", "Operators")])
            .refused(!errors.is_empty()),
    ))
}

fn provider_account_page(session: &Session, account: &AccountRecord, identity: &ProviderIdentity) -> Response {
    let body = html! {
        dl.pairs {
            dt { "Role" } dd { (capitalized(role_name(account.role))) @if let Some(namespace) = &account.namespace { " in " (namespace) } }
            dt { "Issuer" } dd { (identity.issuer) }
            dt { "Subject" } dd { code { (identity.subject) } }
        }
        div { (link_unless(&urls::account(&account.name, "/delete"), "Delete…", session.why_disabled(op::DeleteAccount))) }
    };
    let page = DashboardPage::new(Section::Operators, &account.name, body).breadcrumbs([("/operators", "Operators")]);
    session.page(page.lead(html! { "The claims of the provider set the role at each sign-in." }))
}

/// `POST /operators/accounts/{name}`.
pub(crate) async fn update_account(
    session: Session,
    Path(name): Path<String>,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateAccount, WholeCluster)?;
    let password = input.filled("password");
    let patch = AccountPatch {
        role: parse_role(input.text("role")),
        password: password.map(Secret::new),
    };
    let is_promotion = patch.role == Some(Role::Admin) && find_account(&session, &name)?.role != Role::Admin;
    if (is_promotion || password.is_some())
        && let Err(errors) = session.confirm_with(FOR_CHANGE, &input).await
    {
        return account_page(&session, &name, &input, &errors);
    }
    let call = call.if_revision(input.number("revision"));
    match session.admin().operators.update_account(&call, &name, patch).await {
        Ok(_) => {
            let warnings = session.admin().operators.secrets_exposed_to(&call, &name);
            let message = Flash::new(format!("{name} is saved.")).with_warnings(&warnings);
            Ok(message.redirect("/operators"))
        }
        Err(error) => account_page(&session, &name, &input, &FormErrors::from(&error)),
    }
}
