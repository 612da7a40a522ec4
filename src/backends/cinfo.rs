//! `cinfo`: decides by the values of a client, without users. The checks are EMQX's, written as preconditions.
//!
//! Clients that use enhanced authentication skip this authenticator, as in EMQX: they may connect without a user name, and checks
//! written for the others would judge them by it. A precondition of the SCRAM authenticator can keep such clients out.

use std::future::ready;
use std::sync::Arc;

use portcullis_model::auth::{
    AuthenticatorKey, BoxFuture, Credentials, Health, Provider, ProviderError, Reason, Rejection, Timestamp, Verdict,
};
use portcullis_model::fields::{Fields, Texts, Violation, nested_list, required};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backend::{BackendSettings, Context, Opened};
use super::expression::{Precondition, WorkBudget};

const MAX_CHECKS: usize = 256;
const MAX_EXPRESSIONS: usize = 32;

/// # Client information
/// Decides by the values of a client. The first check that matches counts.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["checks"]))]
#[schemars(extend(
    "x-summary" = "Certificate, address, names",
    "x-basic" = ["checks"],
    "x-initial" = {"checks": [{"is_match": "str_eq(username, 'blocked')", "result": "deny"}]},
    "examples" = [{"checks": [
        {"is_match": "str_eq(username, 'blocked')", "result": "deny"},
        {"is_match": ["str_neq(cert_common_name, '')", "str_eq(cert_common_name, clientid)"], "result": "allow"},
    ]}],
))]
pub(super) struct ClientInfoSettings {
    /// # Checks
    /// Each has `is_match` with expressions, and a `result`: `allow`, `deny` or `ignore`. If none matches, the next authenticator decides.
    #[serde(deserialize_with = "nested_list")]
    #[schemars(length(min = 1, max = MAX_CHECKS))]
    checks: Vec<Check>,
}

/// # Check
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["is_match", "result"]))]
struct Check {
    /// # Is match
    /// An expression as in preconditions, or a list of expressions that must all be true.
    is_match: Texts,
    #[serde(skip)]
    expressions: Vec<Precondition>,
    /// # Result
    /// What happens to a client that matches.
    result: CheckResult,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"allow": "Allow the client", "deny": "Deny the client", "ignore": "Ask the next step"}))]
enum CheckResult {
    Allow,
    #[default]
    Deny,
    Ignore,
}

impl Fields for ClientInfoSettings {}

impl Fields for Check {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if self.is_match.len() > MAX_EXPRESSIONS {
            let why = format!("must not have more than {MAX_EXPRESSIONS} expressions");
            violations.push(Violation::new("is_match", why));
            return;
        }
        for (index, text) in self.is_match.iter().enumerate() {
            let path = match self.is_match.len() {
                1 => "is_match".to_owned(),
                _ => format!("is_match.{index}"),
            };
            match Precondition::compile(text) {
                Ok(expression) => self.expressions.push(expression),
                Err(error) => violations.push(Violation::new(path, error)),
            }
        }
    }
}

impl BackendSettings for ClientInfoSettings {
    fn open(self: Box<Self>, _: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(ClientInfo {
            checks: self.checks,
            opened: context.clock.now(),
        }))
    }

    fn is_remote(&self) -> bool {
        false
    }
}

/// An open authenticator.
struct ClientInfo {
    checks: Vec<Check>,
    opened: Timestamp,
}

impl ClientInfo {
    /// All checks together have the budget of one precondition.
    fn decide(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        let budget = WorkBudget::new();
        for (index, check) in self.checks.iter().enumerate() {
            if check.matches(index, credentials, &budget)? {
                let detail = format!("decided by check {index}");
                return Ok(match check.result {
                    CheckResult::Allow => {
                        credentials.trace.note(|| detail);
                        Verdict::Allow(Box::default())
                    }
                    // EMQX has the same reason, which also tells the client least about the checks.
                    CheckResult::Deny => Verdict::Deny(Rejection::new(Reason::BadUsernameOrPassword, detail)),
                    CheckResult::Ignore => Verdict::Ignore(Rejection::new(Reason::NotAuthorized, detail)),
                });
            }
        }
        let detail = "no check matches the client";
        Ok(Verdict::Ignore(Rejection::new(Reason::NotAuthorized, detail)))
    }
}

impl Check {
    /// An expression without a value is an error. EMQX continues with the next check, so that a client could cause the error to get past
    /// a check that denies it.
    fn matches(&self, index: usize, credentials: &Credentials, budget: &WorkBudget) -> Result<bool, ProviderError> {
        for (position, expression) in self.expressions.iter().enumerate() {
            match expression.holds_within(credentials, budget) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) => {
                    let why = format!("expression {position} of check {index} has no value: {error}");
                    return Err(ProviderError::new(Reason::PreconditionError, why));
                }
            }
        }
        Ok(true)
    }
}

impl Provider for ClientInfo {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(ready(self.decide(credentials)))
    }

    fn allows_alike_until(&self) -> Option<Timestamp> {
        Some(Timestamp::NEVER)
    }

    fn passes_on_alike(&self, _: Reason) -> bool {
        true
    }

    fn health(&self) -> Health {
        Health::connected(self.opened)
    }

    /// Only computing takes time here.
    fn timeout_reason(&self) -> Reason {
        Reason::Overloaded
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Credentials, ProviderError, Reason, Timestamp, Verdict};
    use portcullis_model::fields::read;
    use serde_json::{Value, json};

    use super::{ClientInfo, ClientInfoSettings, MAX_CHECKS};

    fn ask(checks: &Value, username: &str) -> Result<Verdict, ProviderError> {
        let settings: ClientInfoSettings = read(&json!({"checks": checks})).unwrap();
        let info = ClientInfo {
            checks: settings.checks,
            opened: Timestamp(0),
        };
        info.decide(&Credentials {
            username: username.to_owned(),
            client_id: "v1-7".to_owned(),
            ..Credentials::default()
        })
    }

    fn reason(verdict: Result<Verdict, ProviderError>) -> Reason {
        match verdict.unwrap() {
            Verdict::Deny(denial) => denial.reason,
            Verdict::Ignore(finding) => finding.reason,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_first_check_that_matches_decides() {
        let checks = json!([
            {"is_match": ["str_eq(username, '')", "str_eq(nth(1, tokens(clientid, '-')), 'v1')"], "result": "deny"},
            {"is_match": "username == 'eve'", "result": "ignore"},
            {"is_match": "username in ['ada', 'eve']", "result": "allow"},
            {"is_match": "username == 'ada'", "result": "deny"},
        ]);
        assert_eq!(reason(ask(&checks, "")), Reason::BadUsernameOrPassword);
        assert_eq!(reason(ask(&checks, "eve")), Reason::NotAuthorized);
        assert!(matches!(ask(&checks, "ada"), Ok(Verdict::Allow(_))));
        let Ok(Verdict::Ignore(finding)) = ask(&checks, "bob") else {
            panic!("a check matches bob");
        };
        assert_eq!(finding.detail, "no check matches the client");
    }

    #[test]
    fn a_check_without_a_value_is_an_error() {
        for result in ["allow", "deny", "ignore"] {
            let checks = json!([
                {"is_match": ["true", "client_attrs.tns == 'x'"], "result": result},
                {"is_match": "true", "result": "allow"},
            ]);
            let error = ask(&checks, "ada").unwrap_err();
            assert_eq!(error.reason, Reason::PreconditionError);
            assert!(error.detail.starts_with("expression 1 of check 0"), "{}", error.detail);
        }
        let spared = json!([{"is_match": ["username == 'eve'", "client_attrs.tns == 'x'"], "result": "deny"}]);
        assert!(matches!(ask(&spared, "ada"), Ok(Verdict::Ignore(_))));
    }

    #[test]
    fn all_checks_together_have_the_budget_of_one_precondition() {
        let heavy = json!({"is_match": format!("regex_replace(pad(clientid, 60000), '0', 'o') == '{}'", "x"), "result": "deny"});
        let checks = Value::Array(vec![heavy; MAX_CHECKS]);
        assert_eq!(ask(&checks, "ada").unwrap_err().reason, Reason::PreconditionError);
    }

    #[test]
    fn every_violation_names_its_check_and_field() {
        let given = json!({"checks": [
            {"is_match": "true", "result": "allow"},
            {"is_match": "username ==", "result": "maybe"},
            {"is_match": ["nobody == 1", "password == 'x'"], "result": "deny", "extra": 1},
            {"is_match": [], "result": "deny"},
            "true",
        ]});
        let violations = read::<ClientInfoSettings>(&given).err().unwrap();
        let named: Vec<_> = violations.iter().map(|violation| violation.field.as_str()).collect();
        assert_eq!(
            named,
            [
                "checks.1.result",
                "checks.1.is_match",
                "checks.2.extra",
                "checks.2.is_match.0",
                "checks.2.is_match.1",
                "checks.3.is_match",
                "checks.4",
            ]
        );
        assert!(violations[3].why.starts_with("line 1, column 1: "), "{}", violations[3]);
        for given in [
            json!({}),
            json!({"checks": []}),
            json!({"checks": "true"}),
            json!({"checks": [{}]}),
        ] {
            assert!(read::<ClientInfoSettings>(&given).is_err(), "{given}");
        }
    }
}
