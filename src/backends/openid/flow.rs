//! The two steps of a sign-in: the URL at the provider, and the check of what the browser brings back.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::auth::Timestamp;
use portcullis_model::text::{first_chars, printable};
use reqwest::{StatusCode, Url};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::connection::{Connection, SecretAccess, refuses_client};
use super::roles::{GrantedRole, RoleError, RoleGrant, RoleLine, find_role, needs_user_info};
use super::settings::OpenIdProvider;
use super::{scopes, user_info};
use crate::connections::discovery::DiscoveryDocument;
use crate::http::token_request::TokenResponse;
use crate::jwt::{ExpectedIdToken, IdToken, find_claim, parse_time};

/// The provider may skip its question if the person has answered it this recently. Vault refuses 0.
const FRESH_FOR: Duration = Duration::from_secs(60);
/// How far the clocks of the provider and the node may differ.
const CLOCK_LEEWAY: Duration = Duration::from_secs(30);
const NAME_CLAIMS: [&str; 5] = ["preferred_username", "email", "name", "upn", "cognito:username"];
const MAX_SHOWN_ERROR_CHARS: usize = 300;
const MAX_CODE_BYTES: usize = 8 << 10;
pub(super) const WRONG_CLIENT: &str = "the provider does not accept the client ID and its secret";

/// The random values of one sign-in. The browser holds them encrypted until it comes back.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SignInAttempt {
    pub state: String,
    pub nonce: String,
    /// The code verifier of PKCE (RFC 7636).
    pub verifier: String,
    pub started_at: Timestamp,
    /// The person must prove again who they are, even with a session at the provider.
    pub must_be_fresh: bool,
    /// How many choices of scopes the provider has refused in this sign-in.
    #[serde(default)]
    pub refused_scopes: usize,
}

/// The query with which the provider sends the browser back.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct ProviderResponse {
    pub state: String,
    pub code: String,
    pub iss: Option<String>,
    pub error: String,
    pub error_description: String,
}

/// A person who has signed in at the provider.
pub struct Person {
    pub issuer: String,
    pub subject: String,
    /// A name for people. It need not be unique, and can be empty.
    pub name: String,
    pub role: Result<RoleGrant, RoleError>,
    pub claims: Map<String, Value>,
    /// While the `userinfo_endpoint` is down: the lines that the ID token does not rule out.
    open_lines: Vec<RoleLine>,
}

impl Person {
    /// Whether only an outage of the provider can have kept the person from proving these rights.
    pub fn can_still_have(&self, role: GrantedRole, namespace: Option<&str>) -> bool {
        self.open_lines.iter().any(|line| line.can_give(role, namespace))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProviderFailure {
    /// The text can name servers and files, so it is only for admins.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Refused(String),
}

impl From<String> for ProviderFailure {
    fn from(why: String) -> Self {
        Self::Unavailable(why)
    }
}

impl OpenIdProvider {
    /// The URL to which the browser goes for a sign-in.
    pub async fn authorization_url(
        &self,
        secrets: &SecretAccess,
        attempt: &SignInAttempt,
    ) -> Result<String, ProviderFailure> {
        let document = Connection::open(&self.settings, secrets).await?.document;
        Ok(self.url_in(&document, attempt)?.into())
    }

    pub(super) fn url_in(&self, document: &DiscoveryDocument, attempt: &SignInAttempt) -> Result<Url, ProviderFailure> {
        let choices = scopes::choices(&self.settings, document);
        let Some(scopes) = choices.get(attempt.refused_scopes) else {
            return Err(ProviderFailure::Refused(format!(
                "the provider refuses the scopes `{}` (`invalid_scope`). An admin must allow them for this client there, or change `scopes`",
                choices.last().map_or("", String::as_str)
            )));
        };
        let mut url = document.url("authorization_endpoint")?;
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&attempt.verifier));
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", &self.redirect_uri()),
            ("scope", scopes),
            ("state", &attempt.state),
            ("nonce", &attempt.nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        if attempt.must_be_fresh {
            let max_age = FRESH_FOR.as_secs().to_string();
            url.query_pairs_mut()
                .extend_pairs([("prompt", "login"), ("max_age", &max_age)]);
        }
        Ok(url)
    }

    /// Finds out who has signed in. The caller has checked that the response has the `state` of the attempt.
    pub async fn identify(
        &self,
        secrets: &SecretAccess,
        attempt: &SignInAttempt,
        response: &ProviderResponse,
        now: Timestamp,
    ) -> Result<Person, ProviderFailure> {
        response.require_code()?;
        let connection = Connection::open(&self.settings, secrets).await?;
        let issuer = connection.document.issuer.clone();
        response.require_issuer(&connection.document)?;

        let tokens = self.redeem(&connection, &response.code, &attempt.verifier).await?;
        let id_token = id_token_in(&tokens)?;
        let expected = ExpectedIdToken {
            issuer: &issuer,
            client_id: &self.settings.client_id,
            nonce: &attempt.nonce,
        };
        let keys = connection.keys().await?;
        let token = keys.verify(id_token, &expected, now);
        let mut token = token.map_err(|why| ProviderFailure::Refused(format!("the ID token is not valid: {why}")))?;
        if attempt.must_be_fresh {
            require_fresh(&token, attempt)?;
        }

        let lines = &self.settings.role_lines;
        let mut user_info_failure = None;
        if let Some(access_token) = tokens.text("access_token")
            && !connection.document.field("userinfo_endpoint").is_null()
            && (needs_user_info(lines, &token.claims) || self.name_in(&token.claims).is_none())
        {
            let body = connection.user_info(access_token).await;
            let added = body.and_then(|body| {
                let info = user_info::parse(&body, &keys, &expected, now).map_err(ProviderFailure::Refused)?;
                user_info::add_to(&mut token, info).map_err(ProviderFailure::Refused)
            });
            user_info_failure = added.err();
        }
        let mut open_lines = Vec::new();
        if matches!(user_info_failure, Some(ProviderFailure::Unavailable(_))) {
            open_lines.extend(lines.iter().filter(|line| line.can_match(&token.claims)).cloned());
        }
        let user_info_failure = user_info_failure.map(|failure| failure.to_string());
        Ok(Person {
            issuer,
            open_lines,
            name: self.name_in(&token.claims).unwrap_or_default().to_owned(),
            role: find_role(lines, &token.claims, user_info_failure.as_deref()),
            subject: token.subject,
            claims: token.claims,
        })
    }

    pub(super) async fn redeem(
        &self,
        connection: &Connection,
        code: &str,
        verifier: &str,
    ) -> Result<TokenResponse, String> {
        let redirect_uri = self.redirect_uri();
        let response = connection.exchange(&code_grant(code, &redirect_uri, verifier)).await?;
        if refuses_client(&response) {
            return Err(format!("{WRONG_CLIENT}: {}", response.shown_status()));
        }
        Ok(response)
    }

    fn name_in<'c>(&self, claims: &'c Map<String, Value>) -> Option<&'c str> {
        let names = std::iter::once(self.settings.name_claim.as_str()).chain(NAME_CLAIMS);
        let mut texts = names.filter_map(|name| find_claim(claims, name)?.as_str());
        texts.find(|text| !text.is_empty())
    }
}

pub(super) const fn code_grant<'a>(code: &'a str, redirect_uri: &'a str, verifier: &'a str) -> [(&'a str, &'a str); 4] {
    [
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", redirect_uri),
        ("code_verifier", verifier),
    ]
}

impl ProviderResponse {
    /// Cognito has the code of RFC 6749 in the description.
    pub fn refuses_scopes(&self) -> bool {
        self.error == "invalid_scope" || self.error_description == "invalid_scope"
    }

    fn require_code(&self) -> Result<(), ProviderFailure> {
        if !self.error.is_empty() {
            let said = format!("{} {}", self.error, self.error_description);
            let said = printable(&first_chars(said.trim(), MAX_SHOWN_ERROR_CHARS)).replace('`', "'");
            return Err(ProviderFailure::Refused(format!("the provider has answered `{said}`")));
        }
        if !(1..=MAX_CODE_BYTES).contains(&self.code.len()) {
            return Err(ProviderFailure::Refused("the response has no usable `code`".to_owned()));
        }
        Ok(())
    }

    /// The code of another provider must not be sent to this one (RFC 9207).
    fn require_issuer(&self, document: &DiscoveryDocument) -> Result<(), ProviderFailure> {
        let is_own = match &self.iss {
            Some(issuer) => *issuer == document.issuer,
            None => *document.field("authorization_response_iss_parameter_supported") != true,
        };
        if !is_own {
            return Err(ProviderFailure::Refused(
                "the response comes from another issuer (`iss`)".to_owned(),
            ));
        }
        Ok(())
    }
}

fn id_token_in(tokens: &TokenResponse) -> Result<&str, ProviderFailure> {
    if tokens.status.is_client_error() {
        let status = tokens.shown_status();
        return Err(ProviderFailure::Refused(format!(
            "the provider has refused its code with {status}"
        )));
    }
    match tokens.text("id_token") {
        Some(token) if tokens.status == StatusCode::OK => Ok(token),
        _ => Err(format!(
            "the provider's `token_endpoint` has returned {} and no ID token",
            tokens.shown_status()
        )
        .into()),
    }
}

/// Google sends no `auth_time`, and Glewlwyd sends 0. With them, the provider alone decides whether it asks again.
fn require_fresh(token: &IdToken, attempt: &SignInAttempt) -> Result<(), ProviderFailure> {
    let time = token.claims.get("auth_time").and_then(parse_time).unwrap_or_default();
    if time != Timestamp::default() && time.plus(FRESH_FOR + CLOCK_LEEWAY) < attempt.started_at {
        let why = "the provider has not asked you again who you are. Sign out there first";
        return Err(ProviderFailure::Refused(why.to_owned()));
    }
    Ok(())
}
