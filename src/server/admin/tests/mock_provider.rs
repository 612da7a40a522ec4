//! A mock of an OpenID provider, for responses that no real one sends. The browser tests use real providers.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use portcullis_backends::ProviderResponse;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use super::*;
use crate::admin::{ProviderOutcome, SignInPatch, SignInPurpose, SingleSignOnError};

pub(super) const CLIENT_SECRET: &str = "planted-client-secret";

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
    pub(super) accepts_basic: bool,
    pub(super) hangs_at: &'static str,
    pub(super) floods_at: &'static str,
    pub(super) token_requests: usize,
    /// The query of the last authorization request.
    pub(super) asked: HashMap<String, String>,
    issuer: String,
    public_key: String,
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
            "dashboard_url": "https://dashboard.test",
            "roles": ["admin if groups = ops", "editor in ${org} if groups = tenants", "viewer if groups = staff"],
        });
        serde_json::from_value(settings).unwrap()
    }

    pub(super) fn set_claims(&self, claims: Value) {
        self.0.lock().claims = claims;
    }
}

async fn respond(State(provider): State<MockProvider>, request: Request) -> (StatusCode, String) {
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
        "/userinfo" if script.signs_user_info => {
            let usual = json!({"iss": script.issuer, "aud": "portcullis"});
            return (StatusCode::OK, script.sign(&merged(usual, &script.user_info())));
        }
        "/userinfo" if authorization == Some("Bearer access") => (StatusCode::OK, script.user_info()),
        _ => (StatusCode::NOT_FOUND, json!({})),
    };
    let padding = if script.floods_at == path { 1 << 20 } else { 0 };
    (status, format!("{json}{}", " ".repeat(padding)))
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
        if !is_client {
            return (
                StatusCode::UNAUTHORIZED,
                json!({"error": "invalid_client", "error_description": form}),
            );
        }
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
        if form["code"] != "code" || self.asked.get("code_challenge") != Some(&challenge) {
            return (StatusCode::BAD_REQUEST, json!({"error": "invalid_grant"}));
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
        self.node.admin.update_sign_in(&call(), patch, false).await.map(drop)
    }

    pub(super) async fn begin(&self, purpose: SignInPurpose, cookie: &str) -> Result<Returning, SingleSignOnError> {
        let step = self
            .node
            .admin
            .begin_at_provider(purpose, cookie, "", &browser())
            .await?;
        let asked = pairs(step.url.split_once('?').unwrap().1.as_bytes());
        let response = ProviderResponse {
            state: asked["state"].clone(),
            code: "code".to_owned(),
            ..ProviderResponse::default()
        };
        self.provider.0.lock().asked = asked;
        Ok(Returning {
            ticket: step.ticket.reveal().to_owned(),
            response,
            cookie: cookie.to_owned(),
        })
    }

    pub(super) async fn finish(&self, browser_back: &Returning) -> Result<ProviderOutcome, SingleSignOnError> {
        let Returning {
            ticket,
            response,
            cookie,
        } = browser_back;
        self.node
            .admin
            .finish_at_provider(ticket, response, cookie, &browser())
            .await
            .result
    }

    pub(super) async fn sign_in(&self) -> Result<SecretToken, SingleSignOnError> {
        match self.finish(&self.begin(SignInPurpose::Session, "").await?).await? {
            ProviderOutcome::Session(cookie) => Ok(cookie),
            ProviderOutcome::Confirmed | ProviderOutcome::Tried(_) => panic!("no session"),
        }
    }

    /// Says why a sign-in has failed.
    pub(super) async fn refusal(&self) -> String {
        self.sign_in().await.unwrap_err().to_string()
    }
}
