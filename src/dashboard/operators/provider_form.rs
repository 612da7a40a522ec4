//! The form for the settings of the OpenID provider. It only tests them, and leads to their draft.

use std::time::Duration;

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_backends::OpenIdProvider;
use portcullis_server::admin::{AdminError, Seal, WholeCluster, op};
use portcullis_server::words;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::provider_draft::DRAFT;
use super::sign_in_settings::{SIGN_IN, page_of_sign_in};
use crate::form::{
    FormData, FormValues, control_names, form_fields, read_settings, render_fields, require_draft_secrets,
};
use crate::ui::{Button, FormErrors, hidden, link};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) const PROVIDER: &str = "/operators/sign-in/provider";
const TYPED: Seal = Seal {
    purpose: "portcullis provider form 1",
    lifetime: Duration::from_secs(30 * 60),
};

#[derive(Default, Deserialize)]
pub(crate) struct DraftQuery {
    /// The revision of the draft with which the form begins. Without one, it begins with the provider in use.
    draft: Option<u64>,
}

/// What the form shows. The page holds it encrypted, so that a typed secret outlasts an error.
#[derive(Serialize, Deserialize)]
struct ProviderForm {
    settings: Map<String, Value>,
    /// The settings with which the form has begun. Their secrets are hidden.
    stored: Map<String, Value>,
    draft: Option<u64>,
}

impl ProviderForm {
    fn new(session: &Session, draft: Option<u64>) -> Result<Self, PageError> {
        let call = session.call(op::UpdateSignIn, WholeCluster)?;
        let edited = session
            .admin()
            .sign_in
            .provider_draft(&call)
            .filter(|view| Some(view.revision) == draft);
        let draft = edited.as_ref().map(|view| view.revision);
        let stored = edited
            .unwrap_or_else(|| session.admin().sign_in.known_sign_in(&call))
            .provider;
        let mut settings = stored.clone();
        settings
            .entry("dashboard_url")
            .or_insert_with(|| session.context.dashboard_url().into());
        Ok(Self {
            settings,
            stored,
            draft,
        })
    }

    fn page(&self, session: &Session, errors: &FormErrors) -> Result<Response, PageError> {
        let sealed = session
            .admin()
            .context
            .seal(TYPED, &session.operator.session_id, self)?;
        let values = FormValues {
            settings: &self.settings,
            stored: &self.stored,
            errors,
            is_read_only: false,
        };
        let body = html! {
            (errors.summary())
            form.form method="post" action=(PROVIDER) {
                (hidden("typed", &sealed))
                (render_fields(&form_fields(OpenIdProvider::schema()), &values))
                div.foot { (Button::primary("Test").disabled(session.why_disabled(op::UpdateSignIn))) (link(SIGN_IN, "Cancel")) }
            }
        };
        let page = page_of_sign_in("OpenID provider", body)
            .lead(html! { "Nothing counts until you have tested and saved it." });
        Ok(session.page(page.refused(!errors.is_empty())))
    }
}

/// `GET /operators/sign-in/provider`.
pub(crate) async fn form(session: Session, Query(query): Query<DraftQuery>) -> Result<Response, PageError> {
    ProviderForm::new(&session, query.draft)?.page(&session, &FormErrors::default())
}

/// `POST /operators/sign-in/provider`.
pub(crate) async fn test(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::UpdateSignIn, WholeCluster)?;
    let fields = form_fields(OpenIdProvider::schema());
    let mut errors = FormErrors::default();
    let mut form = match session
        .admin()
        .context
        .unseal(TYPED, &session.operator.session_id, input.text("typed"))
    {
        Some(form) => form,
        None => {
            require_draft_secrets(&fields, &input, &mut errors);
            ProviderForm::new(&session, None)?
        }
    };
    form.settings = read_settings(&fields, &input, &form.settings, &mut errors);
    if !errors.is_empty() {
        return form.page(&session, &errors);
    }

    let errors = match session
        .admin()
        .sign_in
        .draft_provider(&call, form.settings.clone(), form.draft)
        .await
    {
        Ok(test) => {
            let mut sentences = vec![words::provider_has_passed(&test.passed_nodes)];
            sentences.extend(words::left_to_sign_in(&test.unchecked));
            // The page of the draft shows the warnings about the settings itself.
            return Ok(Flash::new(sentences.join(" "))
                .with_warnings(&test.warnings)
                .redirect(DRAFT));
        }
        Err(AdminError::Precondition(why)) => FormErrors::general(format!("{}.", words::capitalized(&why))),
        Err(error) => {
            let mut controls = control_names(&fields, &form.settings);
            for (path, _) in &mut controls {
                *path = path.replacen("settings", "provider", 1);
            }
            FormErrors::from(&error).at_controls(&controls)
        }
    };
    form.page(&session, &errors)
}
