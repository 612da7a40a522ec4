//! Tests a login: shows the result of each authenticator, on one node or on all, with the stored settings or with a draft.

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use portcullis_model::auth::{
    Access, Action, AuthenticatorKey, GLOBAL_CHAIN, LoginTest, LoginTestResult, Permission, PermissionSource, Reason,
    default_id, without_token,
};
use portcullis_model::text::{PemKind, repair_pem};
use portcullis_server::admin::{AdminError, AuthenticatorView, NodeLoginTest, WholeCluster, op};
use portcullis_server::words;

use super::{login_result, tenant_login};
use crate::authenticators::drafts;
use crate::authenticators::drafts::{Draft, back_to_form};
use crate::form::{FormData, read_named_lines};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{
    Button, Field, FormErrors, Tone, banner, folded, hidden, link, node_name, password, pill, select, text, textarea,
};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const METHODS: &[(&str, &str)] = &[
    ("", "Password or token"),
    ("SCRAM-SHA-256", "SCRAM-SHA-256"),
    ("SCRAM-SHA-512", "SCRAM-SHA-512"),
];

/// Fields in the folded part of the form.
const MORE_FIELDS: [&str; 5] = [
    "listener",
    "peer_host",
    "cert_common_name",
    "cert_subject",
    "client_attrs",
];

const DRAFT_EXPIRED: &str = "The draft has expired and was not tested. The next test uses the stored settings.";

/// The listener of the client, which selects the chain. A chain other than `global` is named like its listener.
fn listener(form: &FormData) -> &str {
    [form.text("chain"), form.text("listener")]
        .into_iter()
        .find(|name| !["", GLOBAL_CHAIN].contains(name))
        .unwrap_or_default()
}

/// The pasted certificates as strict PEM. The page shows only this text again, so it never repeats a key.
fn read_certificate(input: &FormData) -> Result<String, String> {
    let pasted = input.text("certificate");
    if pasted.trim().is_empty() {
        return Ok(String::new());
    }
    if pasted.contains("PRIVATE KEY") {
        return Err("contains a private key. Paste only the certificate: the test needs no key".to_owned());
    }
    match repair_pem(pasted.as_bytes(), PemKind::Certificates) {
        Ok(pem) => Ok(pem.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

fn read_test(input: &FormData, errors: &mut FormErrors) -> LoginTest {
    let text = |name| input.text(name).to_owned();
    let password = input.text("password");
    let has_password = !password.is_empty() || input.has("empty_password");
    let certificate = errors.check("certificate", read_certificate(input));
    let mut test = LoginTest {
        listener: listener(input).to_owned(),
        username: text("username"),
        client_id: text("client_id"),
        password: has_password.then(|| password.as_bytes().to_vec()),
        mechanism: text("way"),
        peer_host: text("peer_host"),
        cert_common_name: text("cert_common_name"),
        cert_subject: text("cert_subject"),
        client_attrs: read_named_lines(input.text("client_attrs"), "client_attrs", errors),
        draft: None,
        cert_pem: certificate.unwrap_or_default().into_bytes(),
    };
    // As in a login, preconditions and queries get the names in the certificate.
    let mut client = test.credentials();
    portcullis_backends::fill_certificate_names(&mut client);
    test.cert_common_name = client.cert_common_name;
    test.cert_subject = client.cert_subject;
    test
}

fn read_access(input: &FormData) -> Option<Access> {
    let topic = input.filled("topic")?;
    let action = if input.text("access") == "subscribe" {
        Action::Subscribe
    } else {
        Action::Publish
    };
    Some(Access {
        qos: Some(0),
        retain: Some(false),
        ..Access::new(action, topic)
    })
}

/// `GET /try`. The query can fill in the form.
pub(crate) async fn form(session: Session, Query(query): Query<FormData>) -> Response {
    if session.namespace().is_some() {
        return tenant_login::page(&session, &query, &FormErrors::default(), None);
    }
    open_form(&session, &query)
}

/// Continues with a login test of a draft.
pub(crate) fn go_to_form(session: &Session, sealed: &str) -> Response {
    drafts::redirect("/try", sealed).unwrap_or_else(|| open_form(session, &FormData::new(&[("draft", sealed)])))
}

fn open_form(session: &Session, query: &FormData) -> Response {
    let draft = session.open_draft(query.text("draft"));
    let errors = if draft.is_none() && query.has("draft") {
        FormErrors::general(DRAFT_EXPIRED)
    } else {
        FormErrors::default()
    };
    (
        StatusCode::OK,
        test_page(session, query, draft.as_ref(), &errors, &[], None),
    )
        .into_response()
}

/// `POST /try`. Only a wrong password is counted, and the response does not contain the password.
pub(crate) async fn submit(session: Session, input: FormData) -> Result<Response, PageError> {
    if session.namespace().is_some() {
        return tenant_login::submit(&session, &input).await;
    }
    let sealed = input.text("draft");
    if !sealed.is_empty() {
        session.require(op::TestAuthenticator)?;
    }

    let draft = session.open_draft(sealed);
    let mut errors = FormErrors::default();
    let test = read_test(&input, &mut errors);
    if test.password.is_some() || !test.mechanism.is_empty() || !test.cert_pem.is_empty() {
        session.require(op::TestPassword)?;
    }
    if let Some(Err((field, why))) = read_access(&input).map(|access| access.check()) {
        errors.add(field, why);
    }
    if draft.is_none() && !sealed.is_empty() {
        errors = FormErrors::general(DRAFT_EXPIRED);
    }
    if !errors.is_empty() {
        return Ok(test_page(&session, &input, draft.as_ref(), &errors, &[], None));
    }

    let node = match input.text("node") {
        "all" => None,
        node => Some(node.parse().unwrap_or(session.health.node)),
    };
    let wanted = draft.as_ref().map(|draft| draft.wanted.clone());
    let tested = match session.form_call(op::TestLogin, WholeCluster) {
        Ok(call) => session.admin().diagnosis.test_login(&call, test, wanted, node).await,
        Err(error) => Err(error),
    };
    Ok(match tested {
        Ok(results) => {
            let chain = deciding_chain(&session, &input, draft.as_ref());
            let permission = render_permission(&session, &input, &chain, &results).await;
            test_page(&session, &input, draft.as_ref(), &errors, &results, permission)
        }
        Err(AdminError::Unavailable { why, retry_after, .. }) => {
            let seconds = retry_after.as_secs_f64().ceil();
            let errors = FormErrors::general(format!("Not tested: {why}. Try again in {seconds} s."));
            let page = test_page(&session, &input, draft.as_ref(), &errors, &[], None);
            (StatusCode::TOO_MANY_REQUESTS, page).into_response()
        }
        Err(error) => test_page(&session, &input, draft.as_ref(), &FormErrors::from(&error), &[], None),
    })
}

/// Says that the test uses a draft, with links to its form and to a test without it.
fn draft_banner(draft: &Draft, sealed: &str) -> Markup {
    let wanted = &draft.wanted;
    let name = match wanted.id.as_str() {
        "" => default_id(&wanted.mechanism, &wanted.backend),
        id => id.to_owned(),
    };
    let url = match draft.base {
        Some(_) => urls::authenticator(
            &AuthenticatorKey {
                chain: wanted.chain.clone(),
                id: name.clone(),
            },
            "/settings",
        ),
        None => urls::new_of_type(&wanted.chain, &wanted.mechanism, &wanted.backend),
    };
    let text = html! {
        "This test uses the unsaved draft of " strong { (words::authenticator(&name)) } "."
        @if draft.base.is_none() { " It is the last authenticator of its chain." }
    };
    let links = html! {
        (back_to_form(&url, sealed, "Back to the draft"))
        a.button href="/try" { "Without it" }
    };
    banner(Tone::Info, &text, Some(links))
}

fn deciding_chain(session: &Session, form: &FormData, draft: Option<&Draft>) -> String {
    if let Some(draft) = draft {
        return draft.wanted.chain.clone();
    }
    let own = listener(form);
    if own.is_empty() || session.admin().authenticators(own).is_empty() {
        return GLOBAL_CHAIN.to_owned();
    }
    own.to_owned()
}

fn test_page(
    session: &Session,
    form: &FormData,
    draft: Option<&Draft>,
    errors: &FormErrors,
    results: &[NodeLoginTest],
    permission: Option<Markup>,
) -> Response {
    let main_fields = ["username", "client_id", "password", "certificate", "topic"];
    let fields: Vec<_> = main_fields
        .into_iter()
        .chain(MORE_FIELDS)
        .map(|name| (name, name))
        .collect();
    let errors = &errors.at_controls(&fields);
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let why_no_password = session
        .missing_role(op::TestPassword)
        .map(|_| "Only editors and admins can test passwords.");
    let chains = session.admin().chains();
    let chain = &*deciding_chain(session, form, draft);
    let steps = session.admin().authenticators(chain);

    let has_more = MORE_FIELDS
        .iter()
        .chain(&["way"])
        .any(|name| !form.text(name).is_empty());
    let more = html! {
        (select(field("way", "Method").disabled(why_no_password.is_some()), METHODS))
        (text(field("listener", "Listener")))
        (text(field("peer_host", "IP address")))
        (text(field("cert_common_name", "Certificate common name")))
        (text(field("cert_subject", "Certificate subject")))
        (textarea(field("client_attrs", "Attributes").help("JSON, or one `name: value` per line.")))
    };
    let body = html! {
        @if let Some(draft) = draft { (draft_banner(draft, form.text("draft"))) }
        div.try {
            form.form.stacked method="post" action="/try" data-swap="answer" {
                (text(field("username", "Username")))
                (password(field("password", "Password or token").disabled(why_no_password.is_some()).help(why_no_password.unwrap_or_default())))
                (certificate_field(session, form, draft, errors))
                (text(field("client_id", "Client ID").placeholder("Optional")))
                div.pair {
                    (text(field("topic", "Topic").placeholder("Optional")))
                    (select(field("access", "Action"), &[("publish", "Publish"), ("subscribe", "Subscribe")]))
                }
                @if draft.is_some() {
                    (hidden("draft", form.text("draft"))) (hidden("chain", chain))
                } @else if chains.len() > 1 {
                    (select(field("chain", "Chain").value(chain), &chains.iter().map(|name| (&**name, &**name)).collect::<Vec<_>>()))
                }
                (node_choice(session, form.text("node")))
                (folded("More", "SCRAM, address, attributes", has_more, &more))
                div { (Button::primary("Try login").value("action", "test")) }
            }
            div.stack id="answer" {
                (errors.summary())
                @if permission.is_none() && !results.is_empty() { (topic_check_offer(form, chain)) }
                @if lacks_password(form, results) {
                    (banner(Tone::Info, &html! { "This test had no password. The steps that need one were skipped, and may know the user." }, None))
                    (login_result::render(&without_password(session, form, &steps, results), &steps))
                } @else {
                    (login_result::render(results, &steps))
                }
                (login_result::groups_without_rules(session, chain, results))
                @if let Some(permission) = permission { (permission) }
            }
        }
    };
    session.page(
        DashboardPage::new(Section::Try, "Try a login", body)
            .lead(html! { "Shows what each step would answer. Passwords are not stored. A wrong one counts as a guess, so several can lock the name." })
            .refused(!errors.is_empty()),
    )
}

fn certificate_field(session: &Session, form: &FormData, draft: Option<&Draft>, errors: &FormErrors) -> Markup {
    let pem = read_certificate(form).unwrap_or_default();
    let may_test = session.may(op::TestPassword);
    let help = if may_test {
        "Without its private key. The username can stay empty."
    } else {
        "Only editors and admins can test certificates."
    };
    let field = Field::new("certificate", "Certificate as PEM")
        .value(&pem)
        .placeholder("-----BEGIN CERTIFICATE-----")
        .help(help)
        .secret()
        .disabled(!may_test)
        .errors(errors);
    let is_open = form.text("with") == "certificate"
        || form.filled("certificate").is_some()
        || draft.is_some_and(|draft| draft.wanted.mechanism == "certificate");
    folded("Client certificate", "", is_open, &textarea(field))
}

/// A link to the check of the form's topic that needs no login.
fn topic_check_offer(form: &FormData, chain: &str) -> Markup {
    let Some(access) = read_access(form) else {
        return html! {};
    };
    let client = read_test(form, &mut FormErrors::default()).credentials();
    let name = form.filled("username").unwrap_or(&client.cert_common_name);
    let action = if access.action == Action::Publish {
        "publish"
    } else {
        "subscribe"
    };
    let query = [
        ("namespace", client.namespace.name.as_str()),
        // A token must not get into the address of a page.
        ("username", without_token(name)),
        ("clientid", &client.client_id),
        ("peerhost", &client.peer_host),
        ("action", action),
        ("topic", &access.topic),
    ];
    html! {
        div.offer {
            p { "The topic was not checked, because the login was not allowed." }
            (link(&urls::with(&urls::permissions(chain), &query), "Check the topic without a password"))
        }
    }
}

/// Whether the login was denied after a step was skipped for the missing password.
fn lacks_password(form: &FormData, results: &[NodeLoginTest]) -> bool {
    let denied = results.iter().filter_map(|test| test.result.as_ref().ok());
    let mut steps = denied
        .filter(|result| result.outcome.is_err())
        .flat_map(|result| &result.steps);
    let has_credential = !form.text("password").is_empty() || !form.text("certificate").trim().is_empty();
    !has_credential && steps.any(|step| step.reason == Some(Reason::MissingCredential))
}

/// The results of a test without a password. They call no user unknown that a skipped step may know, and say which built-in databases have it.
fn without_password(
    session: &Session,
    form: &FormData,
    steps: &[AuthenticatorView],
    results: &[NodeLoginTest],
) -> Vec<NodeLoginTest> {
    let explain = |mut result: LoginTestResult| {
        if result.outcome == Err(Reason::UnknownUser) {
            result.outcome = Err(Reason::MissingCredential);
        }
        for step in &mut result.steps {
            if step.reason == Some(Reason::MissingCredential)
                && let Some(exists) = has_user(session, form, steps, &step.authenticator)
            {
                step.detail = if exists { "The user exists" } else { "No such user" }.into();
            }
        }
        result
    };
    let explained = results.iter().map(|test| NodeLoginTest {
        node: test.node,
        result: test.result.clone().map(explain),
    });
    explained.collect()
}

/// Whether the step `id` has the user of the form. `None` if the step stores no users, or the form names none.
fn has_user(session: &Session, form: &FormData, steps: &[AuthenticatorView], id: &str) -> Option<bool> {
    let view = steps.iter().find(|view| view.keeps_users && view.record.key.id == id)?;
    let client = read_test(form, &mut FormErrors::default()).credentials();
    session.admin().has_user_of_client(&view.record.key, &client)
}

fn node_choice(session: &Session, selected: &str) -> Markup {
    let nodes = session.admin().list_nodes().nodes;
    let nodes: Vec<_> = nodes
        .iter()
        .map(|node| {
            let suffix = if node.id == session.health.node {
                " (this one)"
            } else {
                ""
            };
            (node.id.to_string(), format!("{}{suffix}", node_name(node.id)))
        })
        .collect();
    let mut choices = vec![("all", "All nodes")];
    choices.extend(nodes.iter().map(|(id, name)| (id.as_str(), name.as_str())));
    select(Field::new("node", "Nodes").value(selected), &choices)
}

/// The decision about the topic, if the form has one and the login is allowed.
async fn render_permission(
    session: &Session,
    form: &FormData,
    chain: &str,
    results: &[NodeLoginTest],
) -> Option<Markup> {
    let access = read_access(form)?;
    let mut allowed = results.iter().filter_map(|test| test.result.as_ref().ok());
    let (id, identity) =
        allowed.find_map(|result| Some((result.authenticator.clone(), result.outcome.as_ref().ok()?)))?;
    let client = read_test(form, &mut FormErrors::default()).credentials();
    let key = AuthenticatorKey {
        chain: chain.to_owned(),
        id,
    };
    let permission = session
        .admin()
        .permission_after_test(&key, &client, identity, &access)
        .await?;

    let why = match permission.source {
        PermissionSource::RuleSource => source_sentence(&permission),
        _ if permission.rule.is_some() => format!("{}: ", words::decided_by(&permission.origin(), chain)),
        _ => format!("{}.", words::decided_by(&permission.origin(), chain)),
    };
    Some(html! {
        section.tight aria-label="Permission" {
            p {
                @if permission.denial.is_none() { (pill(Tone::Ok, "Allowed")) }
                @else if permission.failure().is_some() { (pill(Tone::Warn, "Not decided")) }
                @else { (pill(Tone::Error, "Denied")) }
                @if access.action == Action::Publish { " Publish to " } @else { " Subscribe to " }
                code { (access.topic) }
            }
            p { (why) @if let Some(rule) = permission.rule { code { (rule) } } }
        }
    })
}

fn source_sentence(permission: &Permission) -> String {
    let name = words::authenticator(&permission.source_name);
    if permission.failure().is_some() {
        return format!(
            "The source {name} has failed. {}.",
            words::cause(&permission.detail).replace('`', "")
        );
    }
    match permission.source_row {
        0 => format!("The source {name} has decided."),
        row => format!("Row {row} of {name}: "),
    }
}
