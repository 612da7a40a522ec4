//! Tests a login: shows the result of each authenticator, on one node or on all, with the stored settings or with a draft.

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::drafts::{self, Draft, back_to_form};
use super::form::{FormData, read_named_lines};
use super::format;
use super::page::{DashboardPage, Section};
use super::page_error::PageError;
use super::request::Session;
use super::ui::{
    Button, Field, FormErrors, Tone, banner, hidden, node_name, node_names, password, pill, select, text, textarea,
};
use super::{urls, wizard};
use crate::admin::{AdminError, NodeLoginTest, Role};
use crate::auth::{
    Access, Action, ClientIdentity, ClientNames, ClientRules, GLOBAL_CHAIN, LoginStep, LoginTest, LoginTestResult,
    PermissionSource, Reason, StepTimes, StepVerdict, default_id,
};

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

#[derive(Default, Deserialize)]
pub(super) struct LoginTestQuery {
    #[serde(default)]
    username: String,
    #[serde(default)]
    draft: String,
}

fn read_test(input: &FormData, errors: &mut FormErrors) -> LoginTest {
    let text = |name| input.text(name).to_owned();
    let password = input.text("password");
    let has_password = !password.is_empty() || input.has("empty_password");
    LoginTest {
        listener: text("listener"),
        username: text("username"),
        client_id: text("client_id"),
        password: has_password.then(|| password.as_bytes().to_vec()),
        mechanism: text("way"),
        peer_host: text("peer_host"),
        cert_common_name: text("cert_common_name"),
        cert_subject: text("cert_subject"),
        client_attrs: read_named_lines(input.text("client_attrs"), "client_attrs", errors),
        draft: None,
    }
}

fn read_access(input: &FormData) -> Option<Access> {
    let topic = Some(input.text("topic")).filter(|topic| !topic.is_empty())?;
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

/// `GET /try`.
pub(super) async fn form(session: Session, Query(query): Query<LoginTestQuery>) -> Response {
    open_form(&session, &query)
}

/// Continues with a login test of a draft.
pub(super) fn go_to_form(session: &Session, sealed: &str) -> Response {
    drafts::redirect("/try", sealed).unwrap_or_else(|| {
        let query = LoginTestQuery {
            draft: sealed.to_owned(),
            ..LoginTestQuery::default()
        };
        open_form(session, &query)
    })
}

fn open_form(session: &Session, query: &LoginTestQuery) -> Response {
    let draft = session.open_draft(&query.draft);
    let errors = if draft.is_none() && !query.draft.is_empty() {
        FormErrors::general(DRAFT_EXPIRED)
    } else {
        FormErrors::default()
    };
    let chain = draft.as_ref().map_or(GLOBAL_CHAIN, |draft| &draft.wanted.chain);
    let form = FormData::new(&[
        ("username", &query.username),
        ("draft", &query.draft),
        ("node", "all"),
        ("listener", if chain == GLOBAL_CHAIN { "" } else { chain }),
    ]);
    let page = test_page(session, &form, draft.as_ref(), &errors, &[]);
    (StatusCode::OK, page).into_response()
}

/// `POST /try`. The login is not logged or counted, and the response does not contain the password.
pub(super) async fn submit(session: Session, input: FormData) -> Result<Response, PageError> {
    let sealed = input.text("draft");
    if !sealed.is_empty() {
        session.require(Role::Editor)?;
    }
    let draft = session.open_draft(sealed);
    let mut errors = FormErrors::default();
    let test = read_test(&input, &mut errors);
    if test.password.is_some() || !test.mechanism.is_empty() {
        session.require(Role::Editor)?;
    }
    if let Some(Err((field, why))) = read_access(&input).map(|access| access.check()) {
        errors.add(field, why);
    }
    match &draft {
        None if !sealed.is_empty() => errors = FormErrors::general(DRAFT_EXPIRED),
        Some(Draft { wanted, .. }) if wanted.chain != GLOBAL_CHAIN && wanted.chain != test.listener => {
            let why = format!("must be `{}`, because the draft belongs to its chain", wanted.chain);
            errors.add("listener", why);
        }
        _ => {}
    }
    if !errors.is_empty() {
        return Ok(test_page(&session, &input, draft.as_ref(), &errors, &[]));
    }
    let node = match input.text("node") {
        "all" => None,
        node => Some(node.parse().unwrap_or(session.health.node)),
    };
    let account = &session.operator.account.name;
    let wanted = draft.as_ref().map(|draft| draft.wanted.clone());
    let tested = session.admin().test_login(account, test, wanted, node).await;
    Ok(match tested {
        Ok(results) => test_page(&session, &input, draft.as_ref(), &errors, &results),
        Err(AdminError::Unavailable { why, retry_after, .. }) => {
            let seconds = retry_after.as_secs_f64().ceil();
            let errors = FormErrors::general(format!("Not tested: {why}. Try again in {seconds} s."));
            let page = test_page(&session, &input, draft.as_ref(), &errors, &[]);
            (StatusCode::TOO_MANY_REQUESTS, page).into_response()
        }
        Err(error) => test_page(&session, &input, draft.as_ref(), &FormErrors::from(&error), &[]),
    })
}

/// With links to the form of the draft and to a test without it.
fn draft_banner(draft: &Draft, sealed: &str) -> Markup {
    let wanted = &draft.wanted;
    let name = match wanted.id.as_str() {
        "" => default_id(&wanted.mechanism, &wanted.backend),
        id => id.to_owned(),
    };
    let form_url = match &draft.base {
        Some(base) => Some(urls::authenticator(&base.key, "/settings")),
        None => wizard::draft_url(wanted),
    };
    let text = html! {
        "This test uses the unsaved draft of " strong { (name) } "."
        @if draft.base.is_none() { " It is the last authenticator of its chain." }
    };
    let links = html! {
        @if let Some(url) = form_url { (back_to_form(&url, sealed, "Back to the draft")) " " }
        a.button href="/try" { "Without it" }
    };
    banner(Tone::Info, &text, Some(links))
}

fn test_page(
    session: &Session,
    form: &FormData,
    draft: Option<&Draft>,
    errors: &FormErrors,
    results: &[NodeLoginTest],
) -> Response {
    let main_fields = ["username", "client_id", "password", "topic"];
    let fields: Vec<_> = main_fields
        .into_iter()
        .chain(MORE_FIELDS)
        .map(|name| (name, name))
        .collect();
    let errors = &errors.at_controls(&fields);
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let why_no_password = session
        .missing_role(Role::Editor)
        .map(|_| "Only editors and admins can test passwords.");
    let has_more = MORE_FIELDS.iter().any(|name| !form.text(name).is_empty());
    let body = html! {
        (errors.summary())
        (render_results(results))
        @if let Some(permission) = render_permission(session, form, draft, results) { (permission) }
        @if let Some(draft) = draft { (draft_banner(draft, form.text("draft"))) }
        form.form method="post" action="/try" {
            @if draft.is_some() { (hidden("draft", form.text("draft"))) }
            (text(field("username", "Username")))
            (text(field("client_id", "Client ID")))
            (password(field("password", "Password or token").disabled(why_no_password.is_some())
                .help(why_no_password.unwrap_or("Never stored, logged or shown again."))))
            (select(field("way", "Method").disabled(why_no_password.is_some()), METHODS))
            (text(field("topic", "Topic").help("Optional. Checks the permission too, with QoS 0.")))
            (select(field("access", "Action"), &[("publish", "Publish"), ("subscribe", "Subscribe")]))
            (node_choice(session, form.text("node")))
            details open[has_more || !errors.is_empty()] {
                summary { "More about the client" }
                div.stack {
                    (text(field("listener", "Listener").help("Selects the chain. Optional.")))
                    (text(field("peer_host", "IP address")))
                    (text(field("cert_common_name", "Certificate common name")))
                    (text(field("cert_subject", "Certificate subject")))
                    (textarea(field("client_attrs", "Attributes").help("One `name: value` per line.")))
                }
            }
            div.foot { (Button::primary("Try")) }
        }
    };
    session.page(
        DashboardPage::new(Section::Try, "Try a login", body)
            .lead(html! { "Shows the result of each authenticator." })
            .refused(!errors.is_empty()),
    )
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
    select(Field::new("node", "Node").value(selected), &choices)
}

/// One result if all nodes agree; otherwise the result of each node.
fn render_results(results: &[NodeLoginTest]) -> Markup {
    let Some(first) = results.first() else {
        return html! {};
    };
    let verdicts = |test: &NodeLoginTest| test.result.as_ref().map(verdicts).ok();
    let nodes_differ = results.iter().any(|test| verdicts(test) != verdicts(first));
    html! {
        section.stack aria-label="Result" id="result" tabindex="-1" data-focus {
            @if nodes_differ {
                (banner(Tone::Warn, &html! { strong { "The nodes differ. " } "See the cluster page for the cause." }, None))
                @for test in results { (render_result(test, &node_name(test.node))) }
            } @else {
                (render_result(first, &node_names(&results.iter().map(|test| test.node).collect::<Vec<_>>())))
            }
        }
    }
}

/// The decision about the topic, if the form has one and the login is allowed.
fn render_permission(
    session: &Session,
    form: &FormData,
    draft: Option<&Draft>,
    results: &[NodeLoginTest],
) -> Option<Markup> {
    let access = read_access(form)?;
    let identity = results
        .iter()
        .find_map(|test| test.result.as_ref().ok()?.outcome.as_ref().ok())?;
    let rules_of = |chain| session.admin().chain_rules(chain);
    let chain = match draft {
        Some(draft) => rules_of(&draft.wanted.chain),
        None => rules_of(form.text("listener")).or_else(|_| rules_of(GLOBAL_CHAIN)),
    };
    let names = ClientNames {
        username: form.text("username"),
        client_id: form.text("client_id"),
    };
    let permission = ClientRules::at_login(identity, chain.unwrap_or_default()).decide(&access, names);
    let why = match permission.source {
        PermissionSource::UserStatus => "The user is disabled or has expired.",
        PermissionSource::Superuser => "The client is a superuser.",
        PermissionSource::ClientRule => "Rule of the client: ",
        PermissionSource::ChainRule => "Rule of the chain: ",
        PermissionSource::NoMatch => "No rule matches.",
    };
    Some(html! {
        section.card.stack aria-label="Permission" {
            p.verdict {
                @if permission.denial.is_none() { (pill(Tone::Ok, "Allowed")) } @else { (pill(Tone::Error, "Denied")) }
                @if access.action == Action::Publish { " Publish to " } @else { " Subscribe to " }
                code { (access.topic) }
            }
            p { (why) @if let Some(rule) = permission.rule { code { (rule) } } }
        }
    })
}

/// The parts of a result that should be equal on all nodes.
fn verdicts(result: &LoginTestResult) -> (Option<Reason>, Vec<(StepVerdict, Option<Reason>)>) {
    let steps = result.steps.iter().map(|step| (step.verdict, step.reason));
    (result.outcome.as_ref().err().copied(), steps.collect())
}

fn render_result(test: &NodeLoginTest, nodes: &str) -> Markup {
    let result = match &test.result {
        Ok(result) => result,
        Err(why) => {
            return banner(
                Tone::Warn,
                &html! { strong { "Not tested on " (nodes) ": " } (why) },
                None,
            );
        }
    };
    let authenticator = if result.authenticator.is_empty() {
        "the end of the chain"
    } else {
        &result.authenticator
    };
    html! {
        div.card.stack {
            div.head {
                p.verdict {
                    @match &result.outcome {
                        Ok(_) => { (pill(Tone::Ok, "Allowed")) " by " (authenticator) }
                        Err(reason) => { (pill(Tone::Error, "Denied")) " by " (authenticator) " " span.small { code { (reason) } } }
                    }
                }
                p.muted { (format::latency(result.took)) " on " (nodes) }
            }
            @if !result.remark.is_empty() { (banner(Tone::Warn, &html! { (result.remark) }, None)) }
            (step_table(&result.steps))
            @if let Ok(identity) = &result.outcome { (render_identity(identity)) }
        }
    }
}

fn step_table(steps: &[LoginStep]) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label="Steps" {
            table.data.trace {
                thead { tr { th scope="col" { span.unseen { "Step" } } th scope="col" { "Authenticator" } th scope="col" { "Verdict" } th scope="col" { "Reason" } th.num scope="col" { "Time" } } }
                tbody {
                    @for (index, step) in steps.iter().enumerate() {
                        tr {
                            td { (index + 1) }
                            th scope="row" { (step.authenticator) }
                            td { (verdict(step.verdict)) }
                            td { @if let Some(reason) = step.reason { code { (reason) } " " } (step.detail) (long_phases(step.times)) }
                            td.num { (format::latency(step.took)) }
                        }
                    }
                }
            }
        }
    }
}

/// Phases that took at least a millisecond.
fn long_phases(times: StepTimes) -> Markup {
    let phases = [
        ("queue", times.queued),
        ("backend", times.backend),
        ("hashing", times.hashing),
    ];
    let long = phases.iter().filter(|(_, time)| time.as_millis() > 0);
    let texts: Vec<_> = long
        .map(|(name, time)| format!("{name} {}", format::latency(*time)))
        .collect();
    html! { @if !texts.is_empty() { " " span.small.muted { (texts.join(", ")) } } }
}

fn verdict(verdict: StepVerdict) -> Markup {
    match verdict {
        StepVerdict::Allowed => pill(Tone::Ok, "Allowed"),
        StepVerdict::Denied => pill(Tone::Error, "Denied"),
        StepVerdict::NotFound => pill(Tone::Info, "Not found"),
        StepVerdict::Skipped => pill(Tone::Off, "Skipped"),
        StepVerdict::Failed => pill(Tone::Warn, "Error"),
        StepVerdict::Continues => pill(Tone::Info, "Continues"),
        StepVerdict::NotReached => pill(Tone::Off, "Not reached"),
    }
}

/// The data that a broker receives about the client.
fn render_identity(identity: &ClientIdentity) -> Markup {
    html! {
        dl.pairs {
            dt { "Superuser" } dd { @if identity.is_superuser { "Yes" } @else { "No" } }
            @if let Some(end) = identity.expire_at { dt { "Until" } dd { (format::date_time(end)) } }
            @if !identity.client_id_override.is_empty() { dt { "Client ID" } dd { (identity.client_id_override) } }
            @for (name, value) in &identity.client_attrs { dt { (name) } dd { (value) } }
            @for rule in &identity.acl { dt { (rule.permission) " " (rule.action) } dd { code { (rule.topic) } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{LoginStep, LoginTestResult, NodeLoginTest, Reason, StepVerdict, render_results};

    fn test(node: u64, reason: Reason) -> NodeLoginTest {
        let step = LoginStep {
            authenticator: "db".into(),
            verdict: StepVerdict::Denied,
            reason: Some(reason),
            detail: "<b>".into(),
            took: Duration::from_millis(3),
            times: Default::default(),
        };
        let result = LoginTestResult {
            outcome: Err(reason),
            authenticator: "db".into(),
            steps: vec![step],
            took: Duration::from_millis(4),
            remark: String::new(),
        };
        NodeLoginTest {
            node,
            result: Ok(result),
        }
    }

    #[test]
    fn equal_results_are_shown_once() {
        let same = Reason::BadUsernameOrPassword;
        let shown = render_results(&[test(1, same), test(2, same)]).into_string();
        assert_eq!(shown.matches("class=\"card").count(), 1, "{shown}");
        assert!(shown.contains("n1, n2") && shown.contains("&lt;b&gt;"), "{shown}");
    }

    #[test]
    fn different_results_are_shown_for_each_node() {
        let shown =
            render_results(&[test(1, Reason::BadUsernameOrPassword), test(2, Reason::UserDisabled)]).into_string();
        assert!(
            shown.contains("The nodes differ") && shown.matches("class=\"card").count() == 2,
            "{shown}"
        );
    }
}
