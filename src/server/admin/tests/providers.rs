//! How six providers answer, and the manual's recipe for each against a mock that answers so. None of them can run here.
//!
//! Each row names the files in which its facts were read. "Reported" marks what only bug reports and other programs say.

use axum::http::StatusCode;
use serde_json::{Map, Value};

use super::mock_provider::{CLIENT_SECRET, DASHBOARD_URL, Refusals, WithProvider};
use super::*;

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/single-sign-on.md");
const STANDARD_SCOPES: &[&str] = &["openid", "profile", "email"];

struct Provider {
    /// The heading of its recipe.
    name: &'static str,
    listed_scopes: &'static [&'static str],
    refusals: Refusals,
    /// The claims about the person need this scope.
    needed_scope: &'static str,
    /// The claims of an admin. The mock's usual name and groups are left out.
    id_token: Value,
    user_info: Value,
    account: &'static str,
}

fn providers() -> [Provider; 6] {
    [
        // keycloak/keycloak: OIDCWellKnownProvider, AuthorizationEndpointChecker, ClientIdAndSecretAuthenticator, TokenEndpoint
        // and GroupMembershipMapper. The document lists the scopes of the whole realm, here with `groups` of another client.
        Provider {
            name: "Keycloak",
            listed_scopes: &["openid", "profile", "email", "roles", "groups"],
            refusals: Refusals {
                client_scopes: Some(&["openid", "profile", "email", "roles"]),
                wrong_secret: (StatusCode::UNAUTHORIZED, "unauthorized_client"),
                ..Refusals::OF_THE_STANDARD
            },
            needed_scope: "profile",
            id_token: json!({"preferred_username": "ann", "groups": ["/ops"]}),
            user_info: json!({"groups": ["/ops"]}),
            account: "sso:ann",
        },
        // MicrosoftDocs/entra-docs: id-token-claims-reference.md, optional-claims-reference.md, userinfo.md and
        // v2-oauth2-client-creds-grant-flow.md. Reported: the listed scopes, and that it reads the code before the client.
        Provider {
            name: "Entra ID",
            listed_scopes: &["openid", "profile", "email", "offline_access"],
            refusals: Refusals {
                reads_code_first: true,
                ..Refusals::OF_THE_STANDARD
            },
            needed_scope: "profile",
            id_token: json!({
                "preferred_username": "ann@example.com", "email": "ann@example.com", "roles": ["Admin"],
                "_claim_names": {"groups": "src1"},
            }),
            user_info: json!({"email": "ann@example.com"}),
            account: "sso:ann@example.com",
        },
        // okta/okta-developer-docs: reference/api/oidc/index.md. This is the server of the organisation. In the code flow its ID
        // token is thin.
        Provider {
            name: "Okta",
            listed_scopes: &[
                "openid",
                "email",
                "profile",
                "address",
                "phone",
                "offline_access",
                "groups",
            ],
            refusals: Refusals::OF_THE_STANDARD,
            needed_scope: "groups",
            id_token: json!({"preferred_username": "ann@example.com", "email": "ann@example.com"}),
            user_info: json!({"email": "ann@example.com", "email_verified": true, "groups": ["ops"]}),
            account: "sso:ann@example.com",
        },
        // awsdocs/amazon-cognito-developer-guide: authorization-endpoint.md, token-endpoint.md, userinfo-endpoint.md and the page
        // on the ID token. Reported, and against that manual: the scopes of a new client, and the refusal of others.
        Provider {
            name: "Cognito",
            listed_scopes: &["openid", "email", "phone", "profile"],
            refusals: Refusals {
                client_scopes: Some(&["openid", "email", "phone"]),
                wrong_scope: ["invalid_request", "invalid_scope"],
                wrong_secret: (StatusCode::BAD_REQUEST, "invalid_client"),
                obeys_prompt_none: false,
                ..Refusals::OF_THE_STANDARD
            },
            needed_scope: "email",
            id_token: json!({
                "cognito:username": "ann", "cognito:groups": ["ops"], "email": "ann@example.com", "email_verified": true,
            }),
            user_info: json!({"username": "ann", "email": "ann@example.com", "email_verified": "true"}),
            account: "sso:ann@example.com",
        },
        // MicrosoftDocs/windowsserverdocs: ad-fs-openid-connect-oauth-concepts.md and ad-fs-logout-openid-connect.md.
        // Reported: its errors, the refusal of userinfo, and that one group is a text. Its answer to `prompt=none` is unknown.
        Provider {
            name: "ADFS",
            listed_scopes: &["allatclaims", "email", "user_impersonation", "profile", "openid"],
            refusals: Refusals {
                client_scopes: Some(&["openid", "allatclaims"]),
                wrong_scope: ["access_denied", "MSIS9605"],
                wrong_secret: (StatusCode::BAD_REQUEST, "invalid_client"),
                obeys_prompt_none: false,
                refuses_user_info: true,
                ..Refusals::OF_THE_STANDARD
            },
            needed_scope: "allatclaims",
            id_token: json!({"upn": "ann@example.com", "unique_name": "CORP\\ann", "group": "ops"}),
            user_info: json!({}),
            account: "sso:ann@example.com",
        },
        // zitadel/zitadel: token_code.go, userinfo.go and retrieve-user-roles.md; zitadel/oidc: auth_request.go. It drops the
        // scopes that it does not know.
        Provider {
            name: "Zitadel",
            listed_scopes: &["openid", "profile", "email", "phone", "address", "offline_access"],
            refusals: Refusals {
                wrong_code: "invalid_request",
                wrong_secret: (StatusCode::BAD_REQUEST, "invalid_client"),
                obeys_prompt_none: false,
                ..Refusals::OF_THE_STANDARD
            },
            needed_scope: "profile",
            id_token: json!({}),
            user_info: json!({
                "preferred_username": "ann", "urn:zitadel:iam:org:project:roles": {"ops": {"1001": "example.com"}},
            }),
            account: "sso:ann",
        },
    ]
}

impl WithProvider {
    async fn imitating(provider: &Provider) -> Self {
        let test = Self::start().await;
        let mut claims = json!({"preferred_username": null, "groups": null});
        claims
            .as_object_mut()
            .unwrap()
            .extend(provider.id_token.as_object().cloned().unwrap());
        let mut script = test.provider.0.lock();
        script.claims = claims;
        script.user_info = provider.user_info.clone();
        script.refusals = provider.refusals;
        script.document = json!({"scopes_supported": provider.listed_scopes});
        drop(script);
        test
    }

    /// The settings of the manual's first recipe under this heading, for the mock.
    fn recipe(&self, name: &str) -> Map<String, Value> {
        let manual = std::fs::read_to_string(MANUAL).unwrap();
        let (_, section) = manual.split_once(&format!("\n### {name}\n")).unwrap();
        let (_, block) = section.split_once("```yaml\n").unwrap();
        let recipe = portcullis_foreign::yaml::read(block.split_once("```").unwrap().0)
            .unwrap()
            .value;
        let mut settings = self.provider.settings();
        let issuer = settings["issuer"].clone();
        settings.extend(recipe.as_object().cloned().unwrap());
        settings.insert("issuer".to_owned(), issuer);
        settings
    }

    async fn signed_in_as(&self) -> (String, Role) {
        let cookie = self.sign_in().await.unwrap();
        let account = self.node.admin.sign_in.session(cookie.reveal()).unwrap().account;
        (account.name.clone(), account.role)
    }

    fn asked_scopes(&self) -> String {
        self.provider.0.lock().asked["scope"].clone()
    }

    async fn test_with(&self, field: &str, value: Value) -> Result<crate::admin::SignInTest, String> {
        let mut settings = self.provider.settings();
        settings.insert(field.to_owned(), value);
        let tested = self.node.admin.sign_in.test_sign_in(&call(), Some(settings)).await;
        tested.map_err(|error| error.to_string())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_recipe_passes_the_test_and_signs_in_only_the_admin() {
    for provider in providers() {
        let name = provider.name;
        let test = WithProvider::imitating(&provider).await;
        let mut recipe = test.recipe(name);
        test.set_provider(recipe.clone()).await.unwrap();
        let tested = test.node.admin.sign_in.test_sign_in(&call(), None).await.unwrap();
        assert_eq!(tested.warnings, [""; 0], "{name}");
        let lacks_redirect = tested.unchecked.contains(&"the redirect URI".to_owned());
        assert_eq!(lacks_redirect, !provider.refusals.obeys_prompt_none, "{name}");

        assert_eq!(
            test.signed_in_as().await,
            (provider.account.to_owned(), Role::Admin),
            "{name}"
        );
        assert!(test.asked_scopes().contains(provider.needed_scope), "{name}");

        let of_outsider = |claims: &Value| {
            let text = claims.to_string().replace("ops", "sales").replace("Admin", "Sales");
            serde_json::from_str(&text).unwrap()
        };
        let claims = of_outsider(&test.provider.0.lock().claims);
        test.provider.set_claims(claims);
        test.provider.0.lock().user_info = of_outsider(&provider.user_info);
        let refusal = test.refusal().await;
        assert!(
            refusal.starts_with("you have no role here") && refusal.contains("ales`"),
            "{name}: {refusal}"
        );

        recipe.insert("client_secret".to_owned(), json!("expired"));
        let failure = test.set_provider(recipe).await.unwrap_err().to_string();
        assert!(failure.contains("does not accept the client"), "{name}: {failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_beside_those_of_the_recipes_work() {
    let by_address = "admin if email = ann@example.com";
    for (name, lines, further_claims) in [
        ("Okta", vec![by_address], json!({})),
        ("Cognito", vec![by_address], json!({})),
        ("Entra ID", vec![by_address], json!({"xms_edov": "1"})),
        (
            "Entra ID",
            vec![by_address, "admin if groups = 1234", "admin if roles = Admin"],
            json!({}),
        ),
        (
            "ADFS",
            vec!["admin if group = ops", "viewer in ${tenant} if group = customers"],
            json!({}),
        ),
        ("ADFS", vec!["admin if role = ops", "admin if group = ops"], json!({})),
        (
            "Zitadel",
            vec!["admin if urn:zitadel:iam:org:project:roles.ops.1001 = example.com"],
            json!({}),
        ),
    ] {
        let mut provider = providers().into_iter().find(|provider| provider.name == name).unwrap();
        let claims = provider.id_token.as_object_mut().unwrap();
        claims.extend(further_claims.as_object().cloned().unwrap());
        let test = WithProvider::imitating(&provider).await;
        let mut settings = test.recipe(name);
        settings.insert("roles".to_owned(), json!(lines));
        test.set_provider(settings).await.unwrap();
        assert_eq!(test.signed_in_as().await.1, Role::Admin, "{name}: {lines:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_keeps_its_scopes_whichever_others_the_provider_lists() {
    let test = WithProvider::start().await;
    let all_allowed: [&[&str]; 8] = [
        &["openid", "profile", "email", "groups"],
        STANDARD_SCOPES,
        &["openid", "profile", "groups"],
        &["openid", "email", "groups"],
        &["openid", "profile"],
        &["openid", "email"],
        &["openid", "groups"],
        &["openid"],
    ];
    for allowed in all_allowed {
        test.provider.0.lock().refusals.client_scopes = Some(allowed);
        for listed in [json!(allowed), json!(all_allowed[0]), Value::Null] {
            test.provider.0.lock().document = json!({"scopes_supported": listed});
            test.sign_in().await.unwrap();
            assert_eq!(test.asked_scopes(), allowed.join(" "), "{listed}");
        }
        // One address may take only so many steps in a minute.
        test.node.clock.advance(Duration::from_secs(60));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_test_finds_refused_scopes_a_wrong_redirect_uri_and_missing_keys() {
    let test = WithProvider::start().await;
    let passed = test.test_with("dashboard_url", json!(DASHBOARD_URL)).await.unwrap();
    assert_eq!(passed.unchecked, ["the scopes", "the roles that people get"]);
    let elsewhere = test
        .test_with("dashboard_url", json!("https://other.test"))
        .await
        .unwrap();
    assert!(elsewhere.warnings[0].contains("allow the redirect URI `https://other.test/login/callback`"));

    test.provider.0.lock().refusals.client_scopes = Some(STANDARD_SCOPES);
    let failure = test.test_with("scopes", json!("teams")).await.unwrap_err();
    assert!(failure.contains("refuses the scopes `openid teams`"), "{failure}");

    test.provider.0.lock().public_key.clear();
    let failure = test.test_with("client_secret", json!(CLIENT_SECRET)).await.unwrap_err();
    assert!(failure.contains("no usable key"), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_test_says_so_if_a_wrong_secret_gets_the_same_answers() {
    let test = WithProvider::start().await;
    test.provider.0.lock().refusals.wrong_secret = (StatusCode::BAD_REQUEST, "invalid_grant");
    let tested = test.test_with("client_secret", json!("wrong")).await.unwrap();
    assert!(tested.warnings[0].contains("only a sign-in shows whether the secret is right"));
    assert_eq!(tested.unchecked[0], "the secret");
}
