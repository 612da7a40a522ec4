//! Tests a login on the nodes, to show why a client is denied. Nothing is stored, and only a wrong password is counted.

use std::time::Duration;

use portcullis_cluster::request;
use portcullis_model::auth::{LoginTest, LoginTestResult, without_token};

use crate::admin::access::{Call, op};
use crate::admin::authenticators::create::AuthenticatorDraft;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::handle::{Admin, MAX_LOGIN_TESTS, NodeResult};
use crate::login::check_limits;

const TIMEOUT: Duration = Duration::from_secs(20);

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

/// A test has the limits of a real login. Its form and its flag call the certificate by another name.
fn check_lengths(login: &LoginTest) -> Result<(), AdminError> {
    let mut violations = check_limits(&login.credentials());
    for violation in violations.iter_mut().filter(|violation| violation.field == "cert_pem") {
        violation.field = "certificate".into();
    }
    AdminError::unless_empty(violations)
}
