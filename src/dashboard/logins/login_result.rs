//! The result of a tested login: the verdict, and what each step answered on each node.

use maud::{Markup, html};
use portcullis_model::auth::{
    ClientIdentity, LoginStep, LoginTestResult, NAMESPACE_ATTRIBUTE, OnFailure, StepVerdict, groups_in,
};
use portcullis_server::admin::{AuthenticatorView, ChainName, NodeLoginTest, op};
use portcullis_server::words;

use crate::ui::{Tone, backend_icon, banner, format, icon, link, node_name, node_names, pill, with_code};
use crate::urls;
use crate::web::request::Session;

/// The nodes are tabs, made of radio buttons so that they need no script. `chain` has the stored steps.
pub(crate) fn render(tests: &[NodeLoginTest], chain: &[AuthenticatorView]) -> Markup {
    let (answered, silent): (Vec<_>, Vec<_>) = tests.iter().partition(|test| test.result.is_ok());
    // The usual result is the one that most nodes have. In a tie, the first node wins.
    let usual = answered
        .iter()
        .rev()
        .max_by_key(|test| answered.iter().filter(|other| agree(other, test)).count());
    let Some(usual) = usual.copied().or(tests.first()) else {
        return html! {};
    };
    let names = |tests: &[&NodeLoginTest]| node_names(tests.iter().map(|test| test.node));
    let differing: Vec<_> = answered.iter().copied().filter(|test| !agree(test, usual)).collect();
    html! {
        section id="result" aria-label="Result" tabindex="-1" data-focus {
            @for test in tests {
                @let tone = test.result.as_ref().map_or(Tone::Off, |result| if result.outcome.is_ok() { Tone::Ok } else { Tone::Error });
                label.tab { input.unseen type="radio" name="shown" checked[test.node == usual.node]; (pill(tone, &node_name(test.node))) }
                div.panel {
                    @match &test.result {
                        Ok(result) => (panel(result, chain)),
                        Err(why) => div.head { div.verdict { h2 { (pill(Tone::Off, "Not tested")) } p { (with_code(&words::capitalized(why))) } } },
                    }
                }
            }
            p.muted {
                @if !differing.is_empty() { (pill(Tone::Warn, &format!("Different on {}. ", names(&differing)))) }
                @else if answered.len() > 1 { @if silent.is_empty() { "All nodes agree." } @else { (names(&answered)) " agree. " } }
                @if !silent.is_empty() { "Not tested on " (names(&silent)) "." }
            }
        }
    }
}

/// Warns of the groups of an allowed client that have no rules.
pub(super) fn groups_without_rules(session: &Session, chain: &str, tests: &[NodeLoginTest]) -> Markup {
    let mut results = tests.iter().filter_map(|test| test.result.as_ref().ok());
    let identity = results.find_map(|result| result.outcome.as_ref().ok());
    let call = session.form_call(op::ListRuleSets, ChainName(chain.to_owned()));
    let Some((identity, call)) = identity.zip(call.ok()) else {
        return html! {};
    };
    let attributes = &identity.client_attrs;
    let namespace = attributes.get(NAMESPACE_ATTRIBUTE).map_or("", String::as_str);
    let groups = session
        .admin()
        .applied_rules
        .describe_groups(&call, namespace, &groups_in(attributes));
    html! {
        @for group in groups.unwrap_or_default().iter().filter(|group| !group.has_rules) {
            @let text = format!("The group `{}` has {}.", group.name, words::without_rules(group.similar.as_deref().unwrap_or_default()));
            (banner(Tone::Warn, &with_code(&text), None))
        }
    }
}

/// Whether both nodes have answered, with the same verdicts and reasons.
fn agree(one: &NodeLoginTest, other: &NodeLoginTest) -> bool {
    let Ok(one) = &one.result else { return false };
    let Ok(other) = &other.result else { return false };
    let answer = |step: &LoginStep| (step.verdict, step.reason);
    one.outcome.as_ref().err() == other.outcome.as_ref().err()
        && one.steps.iter().map(answer).eq(other.steps.iter().map(answer))
}

/// Which step has allowed the login, or why it was denied.
fn explanation(result: &LoginTestResult) -> String {
    let reason = match &result.outcome {
        Ok(_) if result.authenticator.is_empty() => return "No authenticator is on".to_owned(),
        Ok(_) => return format!("By {}", words::authenticator(&result.authenticator)),
        Err(reason) => *reason,
    };
    let cause = result
        .steps
        .iter()
        .rfind(|step| matches!(step.verdict, StepVerdict::Denied | StepVerdict::Failed));
    match cause {
        Some(step) => words::reason_of_step(step.reason.unwrap_or(reason), &step.authenticator, Some(&step.detail)),
        None => words::reason(reason),
    }
}

fn panel(result: &LoginTestResult, chain: &[AuthenticatorView]) -> Markup {
    let verdict = if result.outcome.is_ok() {
        StepVerdict::Allowed
    } else {
        StepVerdict::Denied
    };
    let why = explanation(result);
    html! {
        div.head {
            div.verdict { h2 { (verdict_pill(verdict)) } " " p { (why) "." } }
            div.actions { span.muted { (format::latency(result.took)) } button type="button" hidden data-copy="#answer" { (icon("copy")) "Copy" } }
        }
        div.stack {
            ol.trace role="list" {
                @for (number, step) in (1..).zip(&result.steps) { (step_row(number, step, chain.iter().find(|view| view.record.key.id == step.authenticator))) }
            }
            @if !result.remark.is_empty() { (banner(Tone::Warn, &with_code(&result.remark), None)) }
            @if let Ok(identity) = &result.outcome { (render_identity(identity)) }
        }
    }
}

fn step_row(number: u32, step: &LoginStep, view: Option<&AuthenticatorView>) -> Markup {
    let name = words::authenticator(&step.authenticator);
    let record = view.map(|view| &view.record);
    let failed_record = if step.verdict == StepVerdict::Failed {
        record
    } else {
        None
    };
    let phases = [
        ("queue", step.times.queued),
        ("backend", step.times.backend),
        ("hashing", step.times.hashing),
    ];
    let phases = phases
        .iter()
        .filter(|(_, time)| !time.is_zero())
        .map(|(name, time)| format!("{name} {}", format::latency(*time)));
    html! {
        li.idle[step.verdict == StepVerdict::NotReached] {
            span.place { (number) }
            span.name { @if let Some(record) = record { (backend_icon(&record.mechanism, &record.backend)) } (name) }
            (verdict_pill(step.verdict))
            div.why {
                @if let Some(reason) = step.reason { (words::reason_of_step(reason, "", Some(&step.detail))) ". " }
                @if !step.detail.is_empty() { span.muted { (with_code(&words::cause(&step.detail))) "." } }
                @if let Some(record) = failed_record {
                    div.actions {
                        (link(&urls::authenticator(&record.key, ""), &format!("Open {name}")))
                        @if record.on_failure == OnFailure::Deny { a.button.editors href=(urls::authenticator(&record.key, "/skip")) { "Skip while down" } }
                    }
                }
            }
            span.muted.num title=(phases.collect::<Vec<_>>().join(", ")) { (format::latency(step.took)) }
        }
    }
}

fn verdict_pill(verdict: StepVerdict) -> Markup {
    let tone = match verdict {
        StepVerdict::Allowed => Tone::Ok,
        StepVerdict::Denied | StepVerdict::Failed => Tone::Error,
        _ => Tone::Off,
    };
    pill(tone, words::verdict(verdict))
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

    use portcullis_model::auth::Reason;

    use super::{LoginStep, LoginTestResult, NodeLoginTest, StepVerdict, render};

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
    fn the_result_names_the_node_that_differs_and_a_silent_node_does_not_differ() {
        let same = Reason::BadUsernameOrPassword;
        let silent = NodeLoginTest {
            node: 3,
            result: Err("no answer".into()),
        };
        let shown = render(&[test(1, same), test(2, same), silent], &[]).into_string();
        assert!(
            shown.contains("n1, n2 agree. Not tested on n3.") && shown.contains("&lt;b&gt;"),
            "{shown}"
        );
        let shown = render(&[test(1, Reason::UserDisabled), test(2, same), test(3, same)], &[]).into_string();
        assert!(shown.contains("Different on n1."), "{shown}");
    }
}
