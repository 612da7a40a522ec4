//! Deletes accounts and API keys, after a confirmation.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_server::admin::{AdminError, Policy, WholeCluster, op};
use portcullis_store::{OperatorRecord, Role};

use super::accounts::find_account;
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, format, link};
use crate::urls;
use crate::urls::ApiKeyInUrl;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::{Session, role_name};

/// A confirmation page for deleting an account or API key.
struct Deletion {
    name: String,
    /// URL of the form.
    url: String,
    effects: Markup,
    /// The API keys that can be deleted too.
    keys: Vec<Arc<OperatorRecord>>,
    operation: Policy,
}

impl Deletion {
    fn of_account(session: &Session, name: &str) -> Result<Self, PageError> {
        let account = find_account(session, name)?;
        let sessions = session.admin().sessions_of(name).len() as u64;
        let call = session.call(op::DeleteAccount, WholeCluster)?;
        Ok(Self {
            keys: session.admin().operators.keys_of_account(&call, name),
            effects: html! {
                (name) " (" (role_name(account.role)) ") will be signed out of " strong { (format::count_of(sessions, "open session")) } "."
                @if account.provider.is_some() { " The account comes back with the next sign-in, unless the provider refuses it or gives no role." }
            },
            url: urls::account(name, "/delete"),
            operation: op::DeleteAccount.into(),
            name: account.name.clone(),
        })
    }

    fn of_key(session: &Session, id: &str) -> Result<Self, PageError> {
        let mut keys = session.admin().operators().into_iter();
        let key = keys.find(|key| key.id == id).ok_or_else(PageError::no_such_page)?;
        let call = session.call(op::DeleteKey, WholeCluster)?;
        let of_broker = session.admin().previews.preview_key_deletion(&call, id).pop();
        Ok(Self {
            effects: html! {
                "Programs that use the key " code { (id) } " (" (role_name(key.role)) ", created " (format::ago(session.now(), key.created_at))
                ") are refused."
                @if let Some(consequence) = of_broker { " " (consequence.to_string()) }
                @else if let Some(day) = key.last_used_at { " It was last used on " (format::day(day)) "." }
            },
            keys: Vec::new(),
            url: urls::api_key(id, "/delete"),
            operation: op::DeleteKey.into(),
            name: key.name.clone(),
        })
    }

    /// Until the form is submitted, all keys are chosen except those of brokers.
    fn key_choices(&self, input: Option<&FormData>) -> Markup {
        html! {
            @if !self.keys.is_empty() {
                h2 { "API keys" }
                p { (self.name) " has created or rotated these keys, directly or with another key. Rotate each key that you keep." }
            }
            @for key in &self.keys {
                @let control = key_control(key);
                @let label = format!("Delete {} ({})", key.name, role_name(key.role));
                @let is_broker = key.role == Role::Client;
                @let help = if is_broker { "A broker with this key can then no longer check any login." } else { "" };
                (checkbox(Field::new(&control, &label).help(help), input.map_or(!is_broker, |input| input.has(&control))))
            }
        }
    }

    fn page(&self, session: &Session, input: Option<&FormData>, errors: &FormErrors) -> Response {
        let body = html! {
            (errors.summary())
            (banner(Tone::Error, &html! { strong { "This cannot be undone. " } (self.effects) }, None))
            form.form method="post" action=(self.url) {
                (self.key_choices(input))
                (session.password_confirmation(errors))
                div.foot { (Button::danger("Delete").disabled(session.why_disabled(self.operation))) (link("/operators", "Cancel")) }
            }
        };
        let title = format!("Delete {}?", self.name);
        session.page(
            DashboardPage::new(Section::Operators, &title, body)
                .breadcrumbs([("/operators", "Operators")])
                .refused(!errors.is_empty()),
        )
    }

    /// Deletes if the password is right, and then shows the warnings that `delete` returns.
    async fn run(
        &self,
        session: &Session,
        input: &FormData,
        delete: impl Future<Output = Result<Vec<String>, AdminError>>,
    ) -> Response {
        if let Err(errors) = session.confirm(input.text("password")).await {
            return self.page(session, Some(input), &errors);
        }
        match delete.await {
            Ok(warnings) => self.message().with_warnings(&warnings).redirect("/operators"),
            Err(error) => self.page(session, Some(input), &FormErrors::from(&error)),
        }
    }

    fn message(&self) -> Flash {
        Flash::new(format!("{} is deleted.", self.name))
    }
}

fn key_control(key: &OperatorRecord) -> String {
    format!("key-{}", key.id)
}

/// `GET /operators/accounts/{name}/delete`.
pub(crate) async fn confirm_account_deletion(
    session: Session,
    Path(name): Path<String>,
) -> Result<Response, PageError> {
    session.require(op::DeleteAccount)?;
    Ok(Deletion::of_account(&session, &name)?.page(&session, None, &FormErrors::default()))
}

/// `POST /operators/accounts/{name}/delete`.
pub(crate) async fn delete_account(
    session: Session,
    Path(name): Path<String>,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::DeleteAccount, WholeCluster)?;
    let deletion = Deletion::of_account(&session, &name)?;
    let chosen = deletion.keys.iter().filter(|key| input.has(&key_control(key)));
    let key_ids = chosen.map(|key| key.id.clone()).collect();
    let delete = async {
        session.admin().operators.delete_account(&call, &name, key_ids).await?;
        Ok(session.admin().operators.secrets_exposed_to(&call, &name))
    };
    Ok(deletion.run(&session, &input, delete).await)
}

/// `GET /operators/keys/{id}/delete`.
pub(crate) async fn confirm_key_deletion(
    session: Session,
    ApiKeyInUrl(id): ApiKeyInUrl,
) -> Result<Response, PageError> {
    session.require(op::DeleteKey)?;
    Ok(Deletion::of_key(&session, &id)?.page(&session, None, &FormErrors::default()))
}

/// `POST /operators/keys/{id}/delete`.
pub(crate) async fn delete_key(
    session: Session,
    ApiKeyInUrl(id): ApiKeyInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::DeleteKey, WholeCluster)?;
    let deletion = Deletion::of_key(&session, &id)?;
    // The page has shown the warnings of this deletion already.
    let delete = async {
        session
            .admin()
            .operators
            .delete_operator(&call, &id)
            .await
            .map(|_| Vec::new())
    };
    Ok(deletion.run(&session, &input, delete).await)
}
