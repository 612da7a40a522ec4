//! Tests a login for an operator, also with an unsaved authenticator. Nothing is stored or logged, and only a wrong password is counted.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{GuessLimiter, Reconciler};
use portcullis_hash::{ScramClient, ScramHash};
use portcullis_model::auth::{
    Clock, Credentials, Decision, LoginOutcome, LoginTest, LoginTestResult, LoginTrace, Reason, RequestedNamespace,
};
use portcullis_store::Store;
use tokio::time::Instant;

use super::chain::LimitedChain;

/// Asks the chain as a client would. `limit` applies to each message of an exchange.
pub async fn test_login(
    authenticators: &Reconciler,
    guesses: &GuessLimiter,
    store: &Store,
    test: &LoginTest,
    limit: Duration,
) -> Result<LoginTestResult, String> {
    let revision = store.applied().index;
    let chain = match &test.draft {
        Some(draft) => authenticators.chain_with_draft(draft, &test.listener, limit).await?,
        None => authenticators.chain(&test.listener),
    };
    let clock = authenticators.clock();
    let settings = store.settings();
    let client = TestClient {
        chain: LimitedChain {
            chain: &chain,
            guesses,
            settings: &settings,
            store,
            chains: authenticators.chains(),
            clock: &**clock,
            revision,
            keeps_client_id: false,
        },
        clock,
        limit,
    };
    let started = clock.instant();
    let (decision, remark) = if test.mechanism.is_empty() {
        (client.send(test.credentials()).await, String::new())
    } else {
        client.prove_password(test).await?
    };
    Ok(LoginTestResult {
        outcome: match decision.outcome {
            LoginOutcome::Allow(identity) => Ok(identity),
            LoginOutcome::Deny(reason) => Err(reason),
            LoginOutcome::Continue(_) => Err(Reason::ScramBadState),
        },
        authenticator: decision.authenticator,
        steps: decision.steps,
        took: clock.instant().since(started),
        remark,
    })
}

struct TestClient<'a> {
    chain: LimitedChain<'a>,
    clock: &'a Arc<dyn Clock>,
    limit: Duration,
}

impl TestClient<'_> {
    async fn send(&self, credentials: Credentials) -> Decision {
        let trace = LoginTrace::recording(Arc::clone(self.clock));
        let mut credentials = Credentials { trace, ..credentials };
        if let Some(name) = self.chain.store.site_namespace() {
            credentials.namespace = RequestedNamespace {
                name,
                is_from_key: true,
            };
        }
        self.chain
            .ask(&mut credentials, Instant::now() + self.limit)
            .await
            .decision
    }

    /// Runs a SCRAM exchange. Returns its decision, and a warning if the server did not prove that it knows the user.
    async fn prove_password(&self, test: &LoginTest) -> Result<(Decision, String), String> {
        let client = scram_client(test)?;
        let first = Credentials {
            auth_data: client.first().into_bytes(),
            ..test.credentials()
        };
        let decision = self.send(first.clone()).await;
        let LoginOutcome::Continue(challenge) = &decision.outcome else {
            return Ok((decision, String::new()));
        };
        let proof = client.prove(&challenge.auth_data)?;
        let last = Credentials {
            auth_data: proof.message.clone().into_bytes(),
            exchange: challenge.exchange.clone(),
            ..first
        };
        let decision = self.send(last).await;
        let warning = match &decision.outcome {
            LoginOutcome::Allow(identity) if !proof.is_confirmed_by(&identity.auth_data) => {
                "The authenticator allowed the login without proof that it knows the user."
            }
            _ => "",
        };
        Ok((decision, warning.to_owned()))
    }
}

fn scram_client(test: &LoginTest) -> Result<ScramClient, String> {
    let hash = ScramHash::from_mechanism(&test.mechanism)
        .ok_or_else(|| format!("`{}` is not a supported SCRAM mechanism", test.mechanism))?;
    let password = String::from_utf8(test.password.clone().unwrap_or_default());
    let password = password.map_err(|_| "SCRAM needs a password in UTF-8")?;
    ScramClient::new(hash, &test.username, password.into())
}
