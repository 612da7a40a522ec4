//! The test of a provider: all that one node can check without a person.

use std::time::Duration;

use portcullis_model::auth::{ProviderTest, Secret};
use reqwest::header::LOCATION;
use reqwest::{StatusCode, Url};

use super::connection::{Connection, SecretAccess, refuses_client};
use super::flow::{ProviderResponse, SignInAttempt, WRONG_CLIENT, code_grant};
use super::settings::OpenIdProvider;

const TEST_TIMEOUT: Duration = Duration::from_secs(18);
/// The code, the wrong secret and the `state` of a test. An admin of the provider finds it in the logs there.
const MADE_UP: &str = "portcullis-test";
/// This has the least length of RFC 7636.
const VERIFIER: &str = "0000000000000000000000000000000000000000000";
/// Entra ID needs a scope for this grant. The token that it returns has no permissions of ours, and is dropped.
const CLIENT_GRANT: [(&str, &str); 2] = [
    ("grant_type", "client_credentials"),
    ("scope", "https://graph.microsoft.com/.default"),
];

/// What the provider does with a sign-in for which it may show no page.
enum SilentSignIn {
    Returned(ProviderResponse),
    /// The provider has shown an error, as it must for a client or a redirect URI that it does not know (RFC 6749 §4.1.2.1).
    Refused,
    /// The provider has shown its own page, or this node cannot reach what browsers do.
    Unknown,
}

impl OpenIdProvider {
    /// Checks the document, the keys, the client with its secret, the redirect URI and the scopes.
    pub async fn test(&self, secrets: &SecretAccess) -> Result<ProviderTest, String> {
        let tested = tokio::time::timeout(TEST_TIMEOUT, self.run_checks(secrets)).await;
        tested.map_err(|_| format!("the provider's answers have taken more than {TEST_TIMEOUT:?}"))?
    }

    async fn run_checks(&self, secrets: &SecretAccess) -> Result<ProviderTest, String> {
        let connection = Connection::open(&self.settings, secrets).await?;
        connection.keys().await?.require_usable()?;
        let mut test = ProviderTest::default();
        if !self.is_secret_checked(&connection).await? {
            let why = "the provider answers a wrong secret as it answers this one, so only a sign-in shows whether the secret is right";
            test.warnings.push(why.to_owned());
            test.unchecked.push("the secret".to_owned());
        }
        self.check_authorization(&connection, &mut test).await?;
        test.unchecked.push("the roles that people get".to_owned());
        Ok(test)
    }

    /// Fails if the provider refuses the secret. Its acceptance counts only if the provider refuses a wrong one.
    async fn is_secret_checked(&self, connection: &Connection) -> Result<bool, String> {
        let response = self.redeem(connection, MADE_UP, VERIFIER).await?;
        if response.error_code().is_none() || !response.status.is_client_error() {
            let status = response.shown_status();
            return Err(format!(
                "the provider's `token_endpoint` has answered a wrong code with {status}"
            ));
        }
        let wrong_secret = Secret::new(MADE_UP);
        let redirect_uri = self.redirect_uri();
        let grant = code_grant(MADE_UP, &redirect_uri, VERIFIER);
        if refuses_client(&connection.exchange_as(&wrong_secret, &grant).await?) {
            return Ok(true);
        }
        // A provider can ignore the secret of a public client.
        if self.settings.client_secret.is_empty() {
            return Ok(true);
        }

        // Entra ID refuses a made-up code before it looks at the client.
        let response = connection.exchange(&CLIENT_GRANT).await?;
        if !refuses_client(&response) {
            return Ok(refuses_client(
                &connection.exchange_as(&wrong_secret, &CLIENT_GRANT).await?,
            ));
        }
        // Other providers also refuse a client that merely may not use this grant.
        let is_entra_id = response
            .fields
            .as_ref()
            .is_some_and(|fields| fields.contains_key("error_codes"));
        if is_entra_id {
            return Err(format!("{WRONG_CLIENT}: {}", response.shown_status()));
        }
        Ok(false)
    }

    /// Fails if the provider refuses each choice of scopes.
    async fn check_authorization(&self, connection: &Connection, test: &mut ProviderTest) -> Result<(), String> {
        let mut attempt = SignInAttempt {
            state: MADE_UP.to_owned(),
            nonce: MADE_UP.to_owned(),
            verifier: VERIFIER.to_owned(),
            ..SignInAttempt::default()
        };
        let answer = loop {
            let url = self
                .url_in(&connection.document, &attempt)
                .map_err(|why| why.to_string())?;
            match self.sign_in_silently(connection, url).await {
                SilentSignIn::Returned(response) if response.refuses_scopes() => attempt.refused_scopes += 1,
                other => break other,
            }
        };
        if matches!(answer, SilentSignIn::Refused) {
            test.warnings.push(format!(
                "the provider has refused to begin a sign-in: allow the redirect URI `{}` there",
                self.redirect_uri()
            ));
        }
        if !matches!(answer, SilentSignIn::Returned(_)) {
            test.unchecked.push("the redirect URI".to_owned());
        }
        // A provider can look at the scopes only after the person has signed in.
        if attempt.refused_scopes == 0 {
            test.unchecked.push("the scopes".to_owned());
        }
        Ok(())
    }

    async fn sign_in_silently(&self, connection: &Connection, mut url: Url) -> SilentSignIn {
        url.query_pairs_mut().append_pair("prompt", "none");
        let Ok(page) = connection.visit(&url).await else {
            return SilentSignIn::Unknown;
        };
        let location = page
            .headers()
            .get(LOCATION)
            .map(|value| String::from_utf8_lossy(value.as_bytes()));
        let location = location.unwrap_or_default();
        // Cognito leads to an error page of its own.
        if page.status() == StatusCode::BAD_REQUEST || location.contains("error=redirect_mismatch") {
            return SilentSignIn::Refused;
        }
        let Some(query) = location.strip_prefix(&format!("{}?", self.redirect_uri())) else {
            return SilentSignIn::Unknown;
        };
        let parameter = |wanted: &str| {
            let found = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.into_owned()).unwrap_or_default()
        };
        SilentSignIn::Returned(ProviderResponse {
            error: parameter("error"),
            error_description: parameter("error_description"),
            ..ProviderResponse::default()
        })
    }
}
