//! Tests a login on the nodes, to show why a client is denied. Nothing is stored, and only a wrong password is counted.

use std::time::Duration;

use portcullis_cluster::request;
use portcullis_model::auth::{
    GLOBAL_CHAIN, LoginTest, LoginTestResult, NAMESPACE_ATTRIBUTE, Reason, Secret, StepVerdict, UserKey, without_token,
};

use super::service::DiagnosisService;
use crate::admin::access::{Call, op};
use crate::admin::applied_rules::CheckedClient;
use crate::admin::authenticators::create::AuthenticatorDraft;
use crate::admin::context::handle::NodeResult;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::login::check_limits;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Test logins a minute for each operator.
pub(crate) const MAX_LOGIN_TESTS: usize = 30;

/// The result of a test login on one node.
pub type NodeLoginTest = NodeResult<LoginTestResult>;

/// What a tenant learns from the test of a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnLoginTest {
    UnknownUser,
    /// The login has ended before the database of the user, or that has not checked it.
    NotDecidedByUser,
    Decided {
        user: UserKey,
        /// The name that the device must send.
        login_name: String,
        outcome: Result<(), Reason>,
    },
}

impl DiagnosisService {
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
            self.context.require_also(call, op::TestAuthenticator)?;
        }
        if login.password.is_some() || !login.mechanism.is_empty() || !login.cert_pem.is_empty() {
            self.context.require_also(call, op::TestPassword)?;
        }
        let operator = call.options.by.name();
        self.admit_test(operator, &login)?;
        login.draft = draft
            .map(|draft| self.authenticators.record_to_test(operator, draft))
            .transpose()?;
        let request = request::TestLogin { login: Box::new(login) };
        Ok(self.context.ask_nodes(node, request, TIMEOUT).await)
    }

    /// Tests a login on this node. It tells a tenant nothing about names outside its namespace, or about other authenticators.
    pub async fn test_own_user(
        &self,
        call: &Call<op::TestOwnUser>,
        client: CheckedClient,
        password: &Secret,
    ) -> Result<OwnLoginTest, AdminError> {
        let namespace = call.namespace(&client.namespace)?;
        let chain = call.target.name();
        let client_id = client.client_id.clone();
        let Some((user, login_name)) = self.applied_rules.own_user(chain, &namespace, client) else {
            return Ok(OwnLoginTest::UnknownUser);
        };
        let mut login = LoginTest {
            listener: if chain == GLOBAL_CHAIN {
                String::new()
            } else {
                chain.to_owned()
            },
            username: login_name.clone(),
            client_id,
            password: Some(password.expose().to_vec()),
            ..LoginTest::default()
        };
        // Without a separator, the broker names the tenant.
        if login_name == user.user_id {
            login.client_attrs.insert(NAMESPACE_ATTRIBUTE.to_owned(), namespace);
        }
        self.admit_test(call.options.by.name(), &login)?;
        let request = request::TestLogin { login: Box::new(login) };
        let tested = self
            .context
            .ask_nodes(Some(self.context.cluster.node_id()), request, TIMEOUT)
            .await
            .pop();
        let result = tested.and_then(|tested| tested.result.ok());
        let result = result.ok_or_else(|| {
            AdminError::unavailable(UnavailableReason::Overloaded, "this node has not tested the login")
        })?;

        let owner = user.owner();
        let mut steps = result.steps.iter();
        let own_step = steps.find(|step| step.authenticator == owner.authenticator_id());
        let outcome = match own_step.map(|step| (step.verdict, step.reason)) {
            Some((StepVerdict::Allowed, _)) => result.outcome.map(drop),
            Some((StepVerdict::Denied, Some(reason))) => Err(reason),
            // A ban and a lock come before all steps.
            None => result.outcome.map(drop),
            Some(_) => return Ok(OwnLoginTest::NotDecidedByUser),
        };
        Ok(OwnLoginTest::Decided {
            user,
            login_name,
            outcome,
        })
    }

    fn admit_test(&self, operator: &str, login: &LoginTest) -> Result<(), AdminError> {
        check_lengths(login)?;
        crate::audit::annotate(|event| {
            event.chain.clone_from(&login.listener);
            event.name = without_token(&login.username).into();
        });

        let admitted = self.login_test_limit.begin(operator, self.context.clock.instant());
        admitted.map_err(|retry_after| AdminError::Unavailable {
            reason: UnavailableReason::Overloaded,
            why: format!("at most {MAX_LOGIN_TESTS} logins can be tested in a minute"),
            retry_after,
            unknown: false,
        })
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
