//! Sets a tenant up in one form: how its devices name it, its topics, its client IDs and its first account.

use axum::response::Response;
use maud::html;
use portcullis_backends::user_source;
use portcullis_model::auth::{AclRule, RuleAction, RulePermission, RuleSetKind, Secret, UserOwner, namespace_error};
use portcullis_server::admin::{AdminError, AuthenticatorPatch, ChainName, ChainRulesPatch, WholeCluster, op};
use portcullis_store::Role;
use portcullis_store::command::NewRuleSet;

use crate::authenticators::settings_form::stored_draft;
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, link, password, text};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const CLIENT_ID_PREFIX: &str = "${namespace}:";
const SEARCHED_GROUPS: i32 = 1000;

/// What the cluster lacks for a tenant. The form offers only that.
struct MissingParts {
    separator: bool,
    topics: bool,
    client_id_prefix: bool,
}

impl MissingParts {
    fn find(session: &Session, owner: &UserOwner) -> Result<Self, PageError> {
        if let Some(why) = namespace_error(owner.namespace()) {
            return Err(PageError::invalid_request(format!("The name of the namespace {why}.")));
        }
        let users = user_source(&session.database(owner)?.view.record).ok_or_else(PageError::no_such_page)?;
        let rules = session.admin().chain_rules(owner.chain())?;
        let call = session.call(op::ListRuleSets, chain_of(owner))?;
        let own_rules = session
            .admin()
            .rules
            .get_rule_set(&call, owner.namespace(), RuleSetKind::Namespace, "");
        let has_shared_rule = rules
            .acl
            .iter()
            .any(|rule| rule.allows() && rule.is_inside(owner.namespace()));
        Ok(Self {
            separator: users.separator.is_none(),
            topics: own_rules.is_err() && !has_shared_rule,
            client_id_prefix: rules.client_id_prefix.is_empty(),
        })
    }
}

fn chain_of(owner: &UserOwner) -> ChainName {
    ChainName(owner.chain().to_owned())
}

/// A rule that gives the tenant's topics to clients without a namespace.
fn rule_of_others(session: &Session, owner: &UserOwner) -> Result<Option<AclRule>, PageError> {
    let admin = session.admin();
    let call = session.call(op::ListRuleSets, chain_of(owner))?;
    let groups = admin
        .rules
        .list_rule_sets(&call, "", RuleSetKind::Group, SEARCHED_GROUPS, "")?;
    let mut rules = admin.chain_rules(owner.chain())?.acl.clone();
    rules.extend(groups.page.items.into_iter().flat_map(|(_, set)| set.acl));
    let is_below_name = |rule: &AclRule| rule.is_inside(owner.namespace()) && !rule.topic.starts_with("${");
    Ok(rules.into_iter().find(|rule| rule.allows() && is_below_name(rule)))
}

/// `GET /authenticators/{id}/tenant`.
pub(crate) async fn form(session: Session, OwnerInUrl(owner): OwnerInUrl) -> Result<Response, PageError> {
    session.require(op::SetRuleSets)?;
    let mut ticked = Vec::new();
    if rule_of_others(&session, &owner)?.is_none() {
        ticked.push(("topics", "on"));
    }
    // The other two choices concern all tenants, and could cut off the devices of those that exist.
    let call = session.call(op::ListNamespaces, WholeCluster)?;
    if session.admin().namespaces.list_namespaces(&call).is_empty() {
        ticked.extend([("separator", "on"), ("client_id_prefix", "on")]);
    }
    page(&session, &owner, &FormData::new(&ticked), &FormErrors::default())
}

fn page(session: &Session, owner: &UserOwner, form: &FormData, errors: &FormErrors) -> Result<Response, PageError> {
    let missing = MissingParts::find(session, owner)?;
    let name = owner.namespace();
    let choice = |field, label: &str, help: &str| checkbox(Field::new(field, label).help(help), form.has(field));
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let body = html! {
        (errors.summary())
        @if let Some(rule) = rule_of_others(session, owner)? {
            (banner(Tone::Warn, &html! { strong { "Your own devices use topics below " (name) "/" } ", by the rule " code { (rule) } ". Choose another name, or the tenant can get these topics." }, None))
        }
        form.form.stacked method="post" action=(urls::of_owner(owner, "/tenant")) {
            @if missing.separator {
                (choice("separator", "Devices name their tenant", &format!("The user ada then logs in as `{name}:ada`. This holds for all tenants. A tenant with its own broker does not need it.")))
            }
            @if missing.topics {
                (choice("topics", "Give it its own topics", &format!("Its devices may use all topics below `{name}/`. Make sure that your own devices use none of them.")))
            }
            @if missing.client_id_prefix {
                (choice("client_id_prefix", "Keep client IDs apart", &format!("Its client IDs must begin with `{name}:`, so that it cannot take over the sessions of others. This holds for all tenants.")))
            }
            @if session.may(op::CreateAccount) {
                h2 { "Its first account" }
                (text(field("name", "Account name").help("Optional. This editor sees only its own tenant.").autocomplete("off")))
                (password(field("new_password", "New password").help("For that account. At least 12 characters.").autocomplete("new-password")))
                (session.password_confirmation(errors))
            }
            div.foot { (Button::primary("Add namespace").disabled(session.why_disabled(op::SetRuleSets))) (link("/namespaces", "Cancel")) }
        }
    };
    let title = format!("Add the namespace {name}");
    let page = DashboardPage::new(Section::Namespaces, &title, body).breadcrumbs([("/namespaces", "Namespaces")]);
    Ok(session.page(page.refused(!errors.is_empty())))
}

/// `POST /authenticators/{id}/tenant`. The account comes first, because only its fields can be wrong.
pub(crate) async fn create(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    session.require(op::SetRuleSets)?;
    let missing = MissingParts::find(&session, &owner)?;
    let mut done = Vec::new();
    if let Some(name) = input.filled("name").map(str::trim) {
        let call = session.call(op::CreateAccount, WholeCluster)?;
        if let Err(errors) = session.confirm(input.text("password")).await {
            return page(&session, &owner, &input, &errors);
        }
        let password = Secret::new(input.text("new_password"));
        let created = session
            .admin()
            .operators
            .create_account(&call, name, Role::Editor, password, owner.namespace());
        if let Err(error) = created.await {
            let errors = FormErrors::from(&error).at_controls(&[("name", "name"), ("password", "new_password")]);
            return page(&session, &owner, &input, &errors);
        }
        done.push(format!("The account {name} is created."));
    }

    let result = set_up(&session, &owner, &missing, &input, &mut done).await;
    done.push("Add its users here.".to_owned());
    let mut flash = Flash::new(done.join(" "));
    if let Err(error) = result {
        flash.add_warning(&format!("The rest of the form has failed: {error}."));
    }
    Ok(flash.redirect(&urls::of_owner(&owner, "/users")))
}

/// `done` gets a sentence for each step that is stored.
async fn set_up(
    session: &Session,
    owner: &UserOwner,
    missing: &MissingParts,
    input: &FormData,
    done: &mut Vec<String>,
) -> Result<(), AdminError> {
    let admin = session.admin();
    let name = owner.namespace();
    if missing.topics && input.has("topics") {
        let set = NewRuleSet {
            kind: RuleSetKind::Namespace,
            name: String::new(),
            acl: vec![AclRule::new(
                RulePermission::Allow,
                RuleAction::All,
                format!("{name}/#"),
            )],
        };
        let call = session.form_call(op::SetRuleSets, chain_of(owner))?;
        let only_new = true;
        admin.rules.set_rule_sets(&call, name, vec![set], only_new).await?;
        done.push(format!("A rule allows {name}/#."));
    }
    if missing.client_id_prefix && input.has("client_id_prefix") {
        let patch = ChainRulesPatch {
            client_id_prefix: Some(CLIENT_ID_PREFIX.to_owned()),
            ..ChainRulesPatch::default()
        };
        admin
            .rules
            .update_chain_rules(&session.form_call(op::UpdateRules, chain_of(owner))?, patch)
            .await?;
        done.push(format!("Client IDs begin with “{name}:”."));
    }
    if missing.separator && input.has("separator") {
        let record = session.database(owner)?.view.record;
        let mut settings = stored_draft(&record).settings;
        settings.insert("namespace_separator".to_owned(), ":".into());
        let patch = AuthenticatorPatch {
            settings: Some(settings),
            ..AuthenticatorPatch::default()
        };
        let call = session.form_call(op::UpdateAuthenticator, record.key.clone())?;
        admin
            .authenticators
            .update_authenticator(&call.if_revision(Some(record.revision)), patch)
            .await?;
        done.push(format!("The user ada logs in as {name}:ada."));
    }
    Ok(())
}
