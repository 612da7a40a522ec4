//! Offers to include the twins of users in a change: as a ticked box in a form, or as a question after a button.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{Twin, Twins, op};
use portcullis_server::words;

use crate::form::FormData;
use crate::ui::{Button, Field, Tone, banner, checkbox, hidden, link};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn chosen_twins(input: &FormData) -> Twins {
    Twins::included_if(input.has("twins") || input.text("scope") == "all")
}

/// Whether a request has answered the question about twins.
pub(crate) fn has_answer(input: &FormData) -> bool {
    input.has("scope")
}

/// The field with which a later request repeats an answer.
pub(crate) const fn answer_field(twins: Twins) -> (&'static str, &'static str) {
    match twins {
        Twins::Included => ("scope", "all"),
        Twins::Untouched => ("scope", "one"),
    }
}

/// The request that waits for the answer.
pub(crate) struct TwinQuestion<'a> {
    pub(crate) title: &'a str,
    /// The first word of both buttons.
    pub(crate) verb: &'a str,
    pub(crate) url: &'a str,
    pub(crate) fields: &'a [(&'a str, &'a str)],
    pub(crate) back: &'a str,
}

/// Has the ids of the authenticators with twins.
pub(crate) struct TwinOffer(Vec<String>);

impl TwinOffer {
    pub(crate) fn of(
        session: &Session,
        owner: &UserOwner,
        names: &[String],
        is_concerned: &dyn Fn(&Twin) -> bool,
    ) -> Self {
        let call = session.form_call(op::UpdateUser, owner.clone());
        let ids = call.map(|call| {
            session
                .admin()
                .directory
                .twin_authenticators(&call, names, is_concerned)
        });
        Self(ids.unwrap_or_default())
    }

    pub(crate) fn of_user(
        session: &Session,
        owner: &UserOwner,
        name: &str,
        is_concerned: &dyn Fn(&Twin) -> bool,
    ) -> Self {
        Self::of(session, owner, &[name.to_owned()], is_concerned)
    }

    /// Offers every database that can have twins, because an import does not know its users yet.
    pub(crate) fn of_database(session: &Session, owner: &UserOwner) -> Self {
        let call = session.form_call(op::UpdateUser, owner.clone());
        let ids = call.map(|call| session.admin().directory.possible_twin_authenticators(&call));
        Self(ids.unwrap_or_default())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn databases(&self) -> String {
        let names: Vec<_> = self.0.iter().map(|id| words::authenticator(id)).collect();
        names.join(" and ")
    }

    pub(crate) fn field(&self, is_ticked: bool) -> Markup {
        let label = format!("Also in {}", self.databases());
        let field = Field::new("twins", &label).help("A user of the same name there gets the same change.");
        html! { @if !self.is_empty() { (checkbox(field, is_ticked)) } }
    }

    pub(crate) fn ask(
        &self,
        session: &Session,
        owner: &UserOwner,
        question: &TwinQuestion<'_>,
    ) -> Result<Response, PageError> {
        let authenticator = session.database(owner)?;
        let verb = question.verb;
        let body = html! {
            (banner(Tone::Warn, &html! { "Users of the same name also exist in " strong { (self.databases()) } "." }, None))
            form.actions method="post" action=(question.url) {
                @for (name, value) in question.fields { (hidden(name, value)) }
                (Button::primary(&format!("{verb} everywhere")).value("scope", "all"))
                (Button::new(&format!("{verb} only in {}", authenticator.name())).value("scope", "one"))
                (link(question.back, "Cancel"))
            }
        };
        Ok(session.page(authenticator.user_page(session, owner, question.title, &body)))
    }
}
