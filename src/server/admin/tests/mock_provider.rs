//! A mock of an OpenID provider, for responses that no real one sends, and for the providers that cannot run here.
//! The browser tests use real providers.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use portcullis_backends::ProviderResponse;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::*;
use crate::admin::{ProviderOutcome, ProviderRedirect, SignInPatch, SignInPurpose, SingleSignOnError};

pub(super) const CLIENT_SECRET: &str = "planted-client-secret";
pub(super) const DASHBOARD_URL: &str = "https://dashboard.test";

/// How a provider refuses requests.
#[derive(Clone, Copy)]
pub(super) struct Refusals {
    /// The client may ask for these scopes. `None` means all.
    pub(super) client_scopes: Option<&'static [&'static str]>,
    /// The `error` and the `error_description` for another scope.
    pub(super) wrong_scope: [&'static str; 2],
    pub(super) wrong_code: &'static str,
    pub(super) wrong_secret: (StatusCode, &'static str),
    /// Entra ID does so. Its errors also have `error_codes`.
    pub(super) reads_code_first: bool,
    /// Otherwise the provider shows its page.
    pub(super) obeys_prompt_none: bool,
    pub(super) refuses_user_info: bool,
}

impl Refusals {
    pub(super) const OF_THE_STANDARD: Self = Self {
        client_scopes: None,
        wrong_scope: ["invalid_scope", ""],
        wrong_code: "invalid_grant",
        wrong_secret: (StatusCode::UNAUTHORIZED, "invalid_client"),
        reads_code_first: false,
        obeys_prompt_none: true,
        refuses_user_info: false,
    };
}

/// What the provider does at the next sign-in.
pub(super) struct Script {
    /// These replace the usual claims. Null removes one.
    pub(super) claims: Value,
    pub(super) header: Value,
    pub(super) signing_key: Ed25519KeyPair,
    pub(super) user_info: Value,
    pub(super) signs_user_info: bool,
    /// These replace the usual fields of the discovery document.
    pub(super) document: Value,
    pub(super) refusals: Refusals,
    pub(super) accepts_basic: bool,
    pub(super) hangs_at: &'static str,
    pub(super) floods_at: &'static str,
    pub(super) token_requests: usize,
    /// The query of the last authorization request.
    pub(super) asked: HashMap<String, String>,
    issuer: String,
    pub(super) public_key: String,
}

#[derive(Clone)]
pub(super) struct MockProvider(pub(super) Arc<Mutex<Script>>);

impl MockProvider {
    pub(super) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let signing_key = Ed25519KeyPair::generate().unwrap();
        let provider = Self(Arc::new(Mutex::new(Script {
            claims: json!({}),
            header: json!({"alg": "EdDSA"}),
            user_info: json!({}),
            signs_user_info: false,
            document: json!({}),
            refusals: Refusals::OF_THE_STANDARD,
            accepts_basic: true,
            hangs_at: "",
            floods_at: "",
            token_requests: 0,
            asked: HashMap::new(),
            issuer: format!("http://{}", listener.local_addr().unwrap()),
            public_key: URL_SAFE_NO_PAD.encode(signing_key.public_key()),
            signing_key,
        })));
        let routes = Router::new().fallback(respond).with_state(provider.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        provider
    }

    pub(super) fn settings(&self) -> Map<String, Value> {
        let settings = json!({
            "issuer": self.0.lock().issuer,
            "client_id": "portcullis",
            "client_secret": CLIENT_SECRET,
            "dashboard_url": DASHBOARD_URL,
            "roles": ["admin if groups = ops", "editor in ${org} if groups = tenants", "viewer if groups = staff"],
        });
        serde_json::from_value(settings).unwrap()
    }

    pub(super) fn set_claims(&self, claims: Value) {
        self.0.lock().claims = claims;
    }
}

async fn respond(State(provider): State<MockProvider>, request: Request) -> Response {
    let (request, body) = request.into_parts();
    let path = request.uri.path();
    if provider.0.lock().hangs_at == path {
        return std::future::pending().await;
    }
    let form = pairs(&axum::body::to_bytes(body, usize::MAX).await.unwrap());
    let authorization = request
        .headers
        .get("authorization")
        .map(|value| value.to_str().unwrap());
    let mut script = provider.0.lock();
    let (status, json) = match path {
        "/.well-known/openid-configuration" => (StatusCode::OK, script.document()),
        "/keys" => (
            StatusCode::OK,
            json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": script.public_key}]}),
        ),
        "/token" => script.tokens(authorization, &form),
        "/authorize" => return script.sign_in_silently(&pairs(request.uri.query().unwrap().as_bytes())),
        "/userinfo" if script.refusals.refuses_user_info => (StatusCode::UNAUTHORIZED, json!({})),
        "/userinfo" if script.signs_user_info => {
            let usual = json!({"iss": script.issuer, "aud": "portcullis"});
            return script.sign(&merged(usual, &script.user_info())).into_response();
        }
        "/userinfo" if authorization == Some("Bearer access") => (StatusCode::OK, script.user_info()),
        _ => (StatusCode::NOT_FOUND, json!({})),
    };
    let padding = if script.floods_at == path { 1 << 20 } else { 0 };
    (status, format!("{json}{}", " ".repeat(padding))).into_response()
}

fn pairs(encoded: &[u8]) -> HashMap<String, String> {
    form_urlencoded::parse(encoded).into_owned().collect()
}

fn merged(usual: Value, changes: &Value) -> Value {
    let mut fields: Map<String, Value> = serde_json::from_value(usual).unwrap();
    fields.extend(changes.as_object().cloned().unwrap());
    fields.retain(|_, value| !value.is_null());
    Value::Object(fields)
}

impl Script {
    fn document(&self) -> Value {
        let issuer = &self.issuer;
        let usual = json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/userinfo"),
            "jwks_uri": format!("{issuer}/keys"),
        });
        merged(usual, &self.document)
    }

    /// Returns the `error` and its description if the client may not ask for a scope.
    fn scope_refusal(&self, asked: &HashMap<String, String>) -> Option<[&'static str; 2]> {
        let allowed = self.refusals.client_scopes?;
        let is_allowed = asked["scope"].split(' ').all(|scope| allowed.contains(&scope));
        (!is_allowed).then_some(self.refusals.wrong_scope)
    }

    fn sign_in_silently(&self, asked: &HashMap<String, String>) -> Response {
        let redirect_uri = &asked["redirect_uri"];
        if !redirect_uri.starts_with(DASHBOARD_URL) {
            return StatusCode::BAD_REQUEST.into_response();
        }
        let [error, description] = match self.scope_refusal(asked) {
            Some(refusal) => refusal,
            None if self.refusals.obeys_prompt_none => ["login_required", ""],
            None => return Redirect::to("/login").into_response(),
        };
        Redirect::to(&format!("{redirect_uri}?error={error}&error_description={description}")).into_response()
    }

    fn user_info(&self) -> Value {
        let subject = self.claims.get("sub").cloned().unwrap_or_else(|| "1".into());
        merged(json!({"sub": subject}), &self.user_info)
    }

    /// Unlike a real provider, this one accepts a code any number of times.
    fn tokens(&mut self, authorization: Option<&str>, form: &HashMap<String, String>) -> (StatusCode, Value) {
        self.token_requests += 1;
        let basic = format!("Basic {}", STANDARD.encode(format!("portcullis:{CLIENT_SECRET}")));
        let is_client = if self.accepts_basic {
            authorization == Some(&basic)
        } else {
            form.get("client_secret").is_some_and(|secret| secret == CLIENT_SECRET)
        };
        let Refusals {
            wrong_code,
            wrong_secret: (status, wrong_secret),
            reads_code_first,
            ..
        } = self.refusals;
        let challenge = form
            .get("code_verifier")
            .map(|verifier| URL_SAFE_NO_PAD.encode(Sha256::digest(verifier)));
        let is_wrong_code = form
            .get("code")
            .is_some_and(|code| code != "code" || self.asked.get("code_challenge") != challenge.as_ref());
        if is_wrong_code && (is_client || reads_code_first) {
            return (StatusCode::BAD_REQUEST, json!({"error": wrong_code}));
        }
        if !is_client {
            let mut refusal = json!({"error": wrong_secret, "error_description": form});
            if reads_code_first {
                refusal["error_codes"] = json!([7_000_215]);
            }
            return (status, refusal);
        }
        if form["grant_type"] == "client_credentials" {
            return (StatusCode::OK, json!({"access_token": "of the client"}));
        }
        let usual = json!({
            "iss": self.issuer, "aud": "portcullis", "exp": BEGIN / 1000 + 3600, "nonce": self.asked["nonce"],
            "sub": "1", "preferred_username": "bob", "groups": ["ops"],
        });
        let id_token = self.sign(&merged(usual, &self.claims));
        (StatusCode::OK, json!({"id_token": id_token, "access_token": "access"}))
    }

    fn sign(&self, claims: &Value) -> String {
        let encode = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let signed = format!("{}.{}", encode(&self.header), encode(claims));
        let signature = URL_SAFE_NO_PAD.encode(self.signing_key.sign(signed.as_bytes()));
        format!("{signed}.{signature}")
    }
}

/// A cluster with the admin ann, which uses a mock provider.
pub(super) struct WithProvider {
    pub(super) node: TestNode,
    pub(super) provider: MockProvider,
    /// The session of ann.
    pub(super) cookie: SecretToken,
}

/// A browser on its way back from the provider.
#[derive(Clone)]
pub(super) struct Returning {
    pub(super) ticket: String,
    pub(super) response: ProviderResponse,
    pub(super) cookie: String,
}

impl WithProvider {
    pub(super) async fn start() -> Self {
        let (node, cookie) = TestNode::with_ann().await;
        let provider = MockProvider::start().await;
        let test = Self { node, provider, cookie };
        test.set_provider(test.provider.settings()).await.unwrap();
        test
    }

    pub(super) async fn set_provider(&self, settings: Map<String, Value>) -> Result<(), AdminError> {
        let patch = SignInPatch {
            provider: Some(settings),
            ..SignInPatch::default()
        };
        self.node
            .admin
            .sign_in
            .update_sign_in(&call(), patch, false)
            .await
            .map(drop)
    }

    pub(super) async fn begin(&self, purpose: SignInPurpose, cookie: &str) -> Result<Returning, SingleSignOnError> {
        let step = self
            .node
            .admin
            .sign_in
            .begin_at_provider(purpose, cookie, "", &browser())
            .await?;
        Ok(self.visit_provider(&step, cookie))
    }

    fn visit_provider(&self, step: &ProviderRedirect, cookie: &str) -> Returning {
        let asked = pairs(step.url.split_once('?').unwrap().1.as_bytes());
        let mut script = self.provider.0.lock();
        let [error, description] = script.scope_refusal(&asked).unwrap_or_default();
        let response = ProviderResponse {
            state: asked["state"].clone(),
            code: "code".to_owned(),
            error: error.to_owned(),
            error_description: description.to_owned(),
            iss: None,
        };
        script.asked = asked;
        Returning {
            ticket: step.ticket.reveal().to_owned(),
            response,
            cookie: cookie.to_owned(),
        }
    }

    pub(super) async fn finish(&self, browser_back: &Returning) -> Result<ProviderOutcome, SingleSignOnError> {
        let Returning {
            ticket,
            response,
            cookie,
        } = browser_back;
        self.node
            .admin
            .sign_in
            .finish_at_provider(ticket, response, cookie, &browser())
            .await
            .result
    }

    pub(super) async fn sign_in(&self) -> Result<SecretToken, SingleSignOnError> {
        let mut back = self.begin(SignInPurpose::Session, "").await?;
        loop {
            match self.finish(&back).await? {
                ProviderOutcome::Session(cookie) => return Ok(cookie),
                ProviderOutcome::Again(step) => back = self.visit_provider(&step, ""),
                ProviderOutcome::Confirmed | ProviderOutcome::Tried(_) => panic!("no session"),
            }
        }
    }

    /// Says why a sign-in has failed.
    pub(super) async fn refusal(&self) -> String {
        self.sign_in().await.unwrap_err().to_string()
    }
}
