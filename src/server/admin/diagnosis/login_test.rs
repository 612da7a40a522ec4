//! Tests a login on the nodes, to show why a client is denied. Nothing is stored, and only a wrong password is counted.

use std::time::Duration;

use portcullis_cluster::request;
use portcullis_model::auth::{LoginTest, LoginTestResult, without_token};
use portcullis_model::fields::Violation;

use crate::admin::access::{Call, op};
use crate::admin::authenticators::create::AuthenticatorDraft;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::handle::{Admin, MAX_LOGIN_TESTS, NodeResult};

const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_NAME_BYTES: usize = 1024;
/// User names and passwords can be tokens.
const MAX_TOKEN_BYTES: usize = 16 << 10;
const MAX_CERTIFICATE_BYTES: usize = 64 << 10;

/// The result of a test login on one node.
pub type NodeLoginTest = NodeResult<LoginTestResult>;

impl Admin {
    /// Tests a login on one node or on all. A draft takes the place of the stored authenticator. The rate is limited for each operator, so
    /// that no one guesses passwords this way.
    pub async fn test_login(
        &self,
        call: &Call<op::TestLogin>,
        mut login: LoginTest,
        draft: Option<AuthenticatorDraft>,
        node: Option<u64>,
    ) -> Result<Vec<NodeLoginTest>, AdminError> {
        if draft.is_some() {
            self.require_also(call, op::TestAuthenticator)?;
        }
        if login.password.is_some() || !login.mechanism.is_empty() || !login.cert_pem.is_empty() {
            self.require_also(call, op::TestPassword)?;
        }
        let operator = call.options.by.name();
        check_lengths(&login)?;
        crate::audit::annotate(|event| {
            event.chain.clone_from(&login.listener);
            event.name = without_token(&login.username).into();
        });

        let admitted = self.login_test_limit.begin(operator, self.clock.instant());
        admitted.map_err(|retry_after| AdminError::Unavailable {
            reason: UnavailableReason::Overloaded,
            why: format!("at most {MAX_LOGIN_TESTS} logins can be tested in a minute"),
            retry_after,
            unknown: false,
        })?;
        login.draft = draft.map(|draft| self.record_to_test(operator, draft)).transpose()?;
        let request = request::TestLogin { login: Box::new(login) };
        Ok(self.ask_nodes(node, request, TIMEOUT).await)
    }
}

fn check_lengths(login: &LoginTest) -> Result<(), AdminError> {
    let password = login.password.as_deref().unwrap_or_default();
    let sizes = [
        ("username", login.username.len(), MAX_TOKEN_BYTES),
        ("password", password.len(), MAX_TOKEN_BYTES),
        ("client_id", login.client_id.len(), MAX_NAME_BYTES),
        ("listener", login.listener.len(), MAX_NAME_BYTES),
        ("peer_host", login.peer_host.len(), MAX_NAME_BYTES),
        ("cert_common_name", login.cert_common_name.len(), MAX_NAME_BYTES),
        ("certificate", login.cert_pem.len(), MAX_CERTIFICATE_BYTES),
        ("cert_subject", login.cert_subject.len(), MAX_NAME_BYTES),
    ];
    let too_long = sizes.into_iter().filter(|(_, bytes, max)| bytes > max);
    let violation = |(field, _, max)| Violation::new(field, format!("must have at most {max} bytes"));
    AdminError::unless_empty(too_long.map(violation).collect())
}

#[cfg(test)]
mod tests {
    use super::{AdminError, LoginTest, check_lengths};

    #[test]
    fn fields_that_are_too_long_are_refused() {
        let login = LoginTest {
            username: "a".repeat(20_000),
            listener: "l".repeat(2000),
            ..LoginTest::default()
        };
        let Err(AdminError::Invalid(violations)) = check_lengths(&login) else {
            panic!("the login was accepted")
        };
        let fields: Vec<_> = violations.iter().map(|violation| violation.field.as_str()).collect();
        assert_eq!(fields, ["username", "listener"]);
        assert!(check_lengths(&LoginTest::default()).is_ok());
    }
}
