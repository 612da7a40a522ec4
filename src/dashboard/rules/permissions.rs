//! The page with the permission rules of a chain, and the form field for rules.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::AclRule;
use portcullis_server::admin::{AdminError, ChainName, ChainRulesPatch, Consequence, op};

use crate::chains::steps::chain_picker;
use crate::form::FormData;
use crate::permissions::rule_editor::{editor_without_example, mode_button, row_actions};
use crate::permissions::shown::{chain_rules_url, heading};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, hidden, link, radio_buttons, text, textarea};
use crate::urls;
use crate::urls::ChainQuery;
use crate::web::flash::{Flash, redirect};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn rule_lines(rules: &[AclRule]) -> String {
    rules.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

pub(crate) fn rules_field(form: &FormData, errors: &FormErrors, is_read_only: bool) -> Markup {
    let field = Field::new("rules", "Permission rules").value(form.text("rules"));
    let help = "One per line, such as `allow publish devices/${username}/#`. Write `allow` or `deny`, then `publish`, `subscribe` or `all`, \
                then the topic. The first match decides. Lines that begin with `#` are not saved.";
    textarea(field.help(help).disabled(is_read_only).errors(errors))
}

/// Reports the first invalid line.
pub(crate) fn read_rules(input: &FormData, errors: &mut FormErrors) -> Vec<AclRule> {
    errors
        .check("rules", AclRule::parse_lines(input.text("rules")))
        .unwrap_or_default()
}

/// `GET /permissions/rules`.
pub(crate) async fn page(session: Session, Query(query): Query<ChainQuery>) -> Result<Response, PageError> {
    // That page shows a tenant the rules that concern it.
    if session.namespace().is_some() {
        return Ok(redirect(&urls::permissions(query.name())));
    }
    let rules = session.admin().chain_rules(query.name())?;
    let no_match = if rules.allows_no_match { "allow" } else { "deny" };
    let form = FormData::new(&[
        ("rules", &rule_lines(&rules.acl)),
        ("no_match", no_match),
        ("forgotten", if rules.denies_forgotten { "deny" } else { "least" }),
        ("client_id_prefix", &rules.client_id_prefix),
        (
            "tenant_topics",
            if rules.shares_tenant_topics { "shared" } else { "apart" },
        ),
    ]);
    Ok(rules_page(
        &session,
        query.name(),
        rules.revision,
        &form,
        &FormErrors::default(),
    ))
}

fn rules_page(session: &Session, chain: &str, revision: u64, form: &FormData, errors: &FormErrors) -> Response {
    let why_disabled = session.why_disabled(op::UpdateRules);
    let of_api = errors;
    let errors = &errors.at_controls(&[("acl", "rules")]);
    let saved = session.admin().chain_rules(chain).map(|rules| rule_lines(&rules.acl));
    let no_match = Field::new("no_match", "No match").value(form.text("no_match"));
    let forgotten = Field::new("forgotten", "Forgotten clients")
        .value(form.text("forgotten"))
        .help("A connected client is forgotten if its broker keeps no ticket, and no node has a record of its login.");
    let prefix = Field::new("client_id_prefix", "Client ID prefix")
        .value(form.text("client_id_prefix"))
        .help("Optional. With `${namespace}:`, the client IDs of the namespace acme must begin with `acme:`.");
    let tenant_topics = Field::new("tenant_topics", "Topics of tenants")
        .value(form.text("tenant_topics"))
        .help("A tenant chooses the names of its users. So “Keep apart” does not let it use a rule such as `status/${username}`.");
    let body = html! {
        (errors.summary())
        form.chain-rules id="rule-form" method="post" action=(urls::permissions(chain)) data-guard data-saved=(saved.unwrap_or_default()) {
            (hidden("revision", &revision.to_string()))
            @if session.may(op::UpdateRules) {
                (heading("Rules", "The first match decides.", &mode_button()))
                (editor_without_example(form, of_api))
                div.actions { (row_actions()) }
            } @else { div.form { (rules_field(form, errors, true)) } }
            div.form {
            (radio_buttons(no_match.disabled(why_disabled.is_some()), &[("deny", "Deny"), ("allow", "Allow every other topic")]))
            (radio_buttons(forgotten.disabled(why_disabled.is_some()), &[("least", "Only topics that any client with its names would get"), ("deny", "No topics")]))
            (text(prefix.disabled(why_disabled.is_some()).errors(errors)))
            (radio_buttons(tenant_topics.disabled(why_disabled.is_some()), &[("apart", "Keep apart"), ("shared", "Share")]))
            div.foot { (Button::primary("Save permissions").disabled(why_disabled)) (link(&urls::permissions(chain), "Cancel")) }
            }
        }
    };

    let mut page = DashboardPage::new(Section::Permissions, "Rules of the chain", body);
    if session.may(op::UpdateRules) {
        page = page.script("rules.mjs");
    }
    session.page(
        page.title_menu(chain_picker(session, chain, chain_rules_url))
            .breadcrumbs([(urls::permissions(chain), "Permissions")])
            .lead(html! { "For all clients of this chain. All other rules come first." })
            .refused(!errors.is_empty()),
    )
}

/// `POST /permissions`.
pub(crate) async fn save(
    session: Session,
    Query(query): Query<ChainQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateRules, ChainName(query.name().to_owned()))?;
    let chain = query.name();
    let mut errors = FormErrors::default();
    let mut revision = input.number("revision").unwrap_or_default();
    let mut patch = ChainRulesPatch {
        acl: Some(read_rules(&input, &mut errors)),
        allows_no_match: Some(input.text("no_match") == "allow"),
        ..ChainRulesPatch::default()
    };
    // The form of an earlier release has neither field.
    if input.has("forgotten") {
        patch.denies_forgotten = Some(input.text("forgotten") == "deny");
        patch.client_id_prefix = Some(input.text("client_id_prefix").trim().to_owned());
    }

    // A cluster that is not finalised refuses this setting, so only a change is sent.
    let shares = input.filled("tenant_topics").map(|mode| mode == "shared");
    if shares != Some(session.admin().chain_rules(chain)?.shares_tenant_topics) {
        patch.shares_tenant_topics = shares;
    }

    if errors.is_empty() {
        let call = call.if_revision(Some(revision));
        let updated = session.admin().rules.update_chain_rules(&call, patch);
        errors = match updated.await {
            Ok(rules) => {
                let flash = Flash::new("Permissions saved.").with_warnings(&Consequence::of_rules(chain, &rules));
                return Ok(flash.redirect(&urls::permissions(chain)));
            }
            Err(AdminError::RevisionMismatch { actual, .. }) => {
                revision = actual;
                FormErrors::general("Another editor has changed the rules. Save again to replace the changes.")
            }
            Err(error) => FormErrors::from(&error),
        };
    }
    Ok(rules_page(&session, chain, revision, &input, &errors))
}
