//! The page *Permissions*: all places that have rules, in their order, beside the check of a topic.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_server::admin::{AdminError, ChainName, EffectiveChain, op};

use super::check::{CONTROLS, TopicCheck};
use super::result;
use super::steps::StepList;
use crate::chains::steps::{ChainEntries, chain_picker};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{FormErrors, Tone, pill, with_code};
use crate::urls;
use crate::urls::ChainQuery;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn url(chain: &str, namespace: &str) -> String {
    urls::with(&urls::permissions(chain), &[("namespace", namespace)])
}

/// The page to which a form about a rule source returns: this one if it has sent the form, and otherwise that of the chain.
pub(crate) fn page_of_sources(session: &Session, chain: &str) -> String {
    let sender = &session.context.page_url;
    if sender.split('?').next() == Some("/permissions") {
        sender.clone()
    } else {
        urls::chain(chain)
    }
}

/// `GET /permissions`.
pub(crate) async fn show(
    session: Session,
    Query(query): Query<ChainQuery>,
    Query(check): Query<TopicCheck>,
) -> Result<Response, PageError> {
    let chain = query.name();
    let call = session.call(op::ListRuleSets, ChainName(chain.to_owned()))?;
    let requested = call.namespace(&query.namespace)?;
    let mut errors = FormErrors::default();
    let mut checked = None;
    if let Some(access) = check.access() {
        match session
            .admin()
            .applied_rules
            .check_topic(&call, check.client(&requested), &access)
            .await
        {
            Ok(applied) => checked = Some(applied),
            Err(error @ AdminError::Invalid(_)) => errors = FormErrors::from(&error).at_controls(CONTROLS),
            Err(error) => return Err(error.into()),
        }
    }

    // A name such as `acme:ada` has the groups of its namespace.
    let namespace = checked.as_ref().map_or(&requested, |checked| &checked.namespace);
    let sees_chain = session.may(op::ListAuthenticators);
    let entries = ChainEntries::read(session.admin(), chain);
    let sources = if sees_chain { entries.sources.as_slice() } else { &[] };
    let list = StepList {
        session: &session,
        call: &call,
        namespace,
        sources,
        checked: checked.as_ref(),
    };
    let steps = list.steps();
    let body = html! {
        div.columns.permissions {
            div.stack {
                div.section-head { h2 { "Check a topic" } }
                (errors.summary())
                (check.form(&url(chain, &requested), &errors))
                @if let Some(applied) = &checked { (result::section(&check, applied, chain, &steps)) }
            }
            div {
                p.section-head.muted { "Before any rule: banned, disabled and expired clients may do nothing, superusers everything." }
                (list.render(&steps)?)
            }
        }
    };
    let lead = html! {
        @for source in sources { @if let Some(problem) = source.problem() {
            span { (pill(Tone::Warn, &format!("{} fails.", source.name()))) " " (with_code(&problem)) }
        } }
        @if matches!(session.admin().effective_chain(chain), EffectiveChain::Global) {
            (pill(Tone::Warn, "This chain has no authenticator, so new clients get the rules of the chain global."))
        }
        @if !namespace.is_empty() { span { "In the namespace " strong { (namespace) } "." } }
        (client_id_note(&session, chain))
        span { "Each topic goes down the list until a rule matches." }
    };
    let mut page = DashboardPage::new(Section::Permissions, "Permissions", body)
        .lead(lead)
        .refused(!errors.is_empty());
    if sees_chain {
        page = page
            .title_menu(chain_picker(&session, chain, urls::permissions))
            .live(format!("chain:{chain}"), entries.state_hash);
    }
    Ok(session.page(page))
}

/// Tells a tenant how the client IDs of its devices must begin.
pub(crate) fn client_id_note(session: &Session, chain: &str) -> Markup {
    let call = session.form_call(op::ListRuleSets, ChainName(chain.to_owned()));
    let Some((call, _)) = call.ok().zip(session.namespace()) else {
        return html! {};
    };
    let prefix = session
        .admin()
        .applied_rules
        .chain_rules_for_tenant(&call)
        .client_id_prefix;
    html! { @if !prefix.is_empty() { span { "Your client IDs must begin with " code { (prefix) } "." } } }
}
