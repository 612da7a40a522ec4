//! Asks for the password before actions that are irreversible or give lasting access, unless it was entered recently. An account without one asks its provider.

use maud::{Markup, html};
use portcullis_model::auth::Secret;
use portcullis_server::admin::SignInError;

use super::request::Session;
use crate::form::FormData;
use crate::operators::single_sign_on::BEGIN;
use crate::ui::{Field, FormErrors, Tone, banner, format, link, password};
use crate::urls;

/// A field for the operator's own password. Each form of a page has its own.
#[derive(Clone, Copy)]
pub(crate) struct ConfirmationField {
    pub(crate) name: &'static str,
    /// This continues "It is required".
    pub(crate) purpose: &'static str,
}

impl Session {
    /// The password field, if a confirmation is needed.
    pub(crate) fn password_confirmation(&self, errors: &FormErrors) -> Markup {
        if self.admin().sign_in.is_confirmed(&self.secret) {
            return html! {};
        }
        if self.operator.account.provider.is_some() {
            let text = html! { "First confirm who you are. You then come back to this page." };
            return banner(
                Tone::Info,
                &text,
                Some(link(&self.confirmation_url(), "Confirm at the provider")),
            );
        }
        password(
            Field::new("password", "Your password")
                .required()
                .autocomplete("current-password")
                .errors(errors)
                .help("Required for sensitive or irreversible actions."),
        )
    }

    /// Like [`Self::password_confirmation`], for a form in which only some inputs need it.
    pub(crate) fn optional_confirmation(&self, field: ConfirmationField, errors: &FormErrors) -> Markup {
        if self.admin().sign_in.is_confirmed(&self.secret) {
            return html! {};
        }
        if self.operator.account.provider.is_some() {
            return html! { p.muted { "A " a href=(self.confirmation_url()) { "confirmation at the provider" } " is required " (field.purpose) "." } };
        }
        let help = format!("Required {}.", field.purpose);
        password(
            Field::new(field.name, "Your password")
                .autocomplete("current-password")
                .errors(errors)
                .help(&help),
        )
    }

    /// Checks the field of [`Self::optional_confirmation`]. An empty one counts as no wrong password.
    pub(crate) async fn confirm_with(&self, field: ConfirmationField, input: &FormData) -> Result<(), FormErrors> {
        let password = input.text(field.name);
        let is_asked = !self.admin().sign_in.is_confirmed(&self.secret) && self.operator.account.provider.is_none();
        if is_asked && password.is_empty() {
            return Err(FormErrors::new(field.name, format!("is required {}", field.purpose)));
        }
        let confirmed = self.confirm(password).await;
        confirmed.map_err(|errors| errors.at_controls(&[("password", field.name)]))
    }

    fn confirmation_url(&self) -> String {
        urls::with(BEGIN, &[("purpose", "confirmation"), ("next", &self.context.page_url)])
    }

    /// Checks the entered password.
    pub(crate) async fn confirm(&self, password: &str) -> Result<(), FormErrors> {
        if self.admin().sign_in.is_confirmed(&self.secret) {
            return Ok(());
        }
        if self.operator.account.provider.is_some() {
            return Err(FormErrors::general("Confirm at the provider who you are."));
        }
        let confirmed = self
            .admin()
            .sign_in
            .confirm_password(&self.secret, Secret::new(password))
            .await;
        confirmed.map_err(|error| password_errors(&error))
    }
}

/// Errors for the field `password`.
pub(crate) fn password_errors(error: &SignInError) -> FormErrors {
    match error {
        SignInError::Wrong => FormErrors::new("password", "is wrong"),
        SignInError::TooMany { retry_after } => {
            let wait = format::wait(*retry_after);
            FormErrors::new("password", format!("has too many attempts. Try again in {wait}"))
        }
        SignInError::Expired => FormErrors::general("The sign-in has expired. Sign in again."),
        SignInError::Unavailable(error) => FormErrors::from(error),
    }
}
