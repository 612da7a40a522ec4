//! Sign-ins at a mock provider: accounts and roles, and forged, replayed and mixed-up responses.

use aws_lc_rs::signature::Ed25519KeyPair;
use futures_util::future::join_all;

use super::mock_provider::{MockProvider, WithProvider};
use super::*;
use crate::admin::{ProviderOutcome, SignInPurpose, SingleSignOnError, op};

impl WithProvider {
    /// Signs in with these claims, and describes the account.
    async fn account_with(&self, claims: serde_json::Value) -> String {
        self.provider.set_claims(claims);
        let cookie = self.sign_in().await.unwrap();
        let account = self.node.admin.sign_in.session(cookie.reveal()).unwrap().account;
        format!(
            "{} {:?} {}",
            account.name,
            account.role,
            account.namespace.as_deref().unwrap_or("-")
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_is_its_subject_and_gets_its_role_at_each_sign_in() {
    let test = WithProvider::start().await;
    assert_eq!(test.account_with(json!({})).await, "sso:bob Admin -");
    let as_admin = test.sign_in().await.unwrap();
    let renamed = json!({"preferred_username": "robert", "groups": ["staff"]});
    assert_eq!(test.account_with(renamed).await, "sso:bob Viewer -");
    assert_eq!(
        test.node.admin.sign_in.session(as_admin.reveal()).unwrap().account.role,
        Role::Viewer
    );

    for (subject, name, account) in [
        ("2", "BOB", "sso:BOB-2"),
        ("3", "ann", "sso:ann"),
        ("4", "<é/\n>x", "sso:-----x"),
    ] {
        let claims = json!({"sub": subject, "preferred_username": name});
        assert_eq!(test.account_with(claims).await, format!("{account} Admin -"));
    }
    let tenant = json!({"groups": ["tenants"], "org": "acme"});
    assert_eq!(test.account_with(tenant).await, "sso:bob Editor acme");
    assert!(!test.node.is_open(&as_admin));

    let as_tenant = test.sign_in().await.unwrap();
    test.provider.set_claims(json!({"groups": ["sales"]}));
    assert_eq!(
        test.refusal().await,
        "you have no role here: the claim `groups` has `sales`"
    );
    assert!(!test.node.is_open(&as_tenant) && test.node.admin.context.store.account("sso:bob").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_of_the_provider_gets_no_other_way_in_and_revives_no_tenant() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    test.account_with(json!({"groups": ["tenants"], "org": "acme"})).await;
    let patch = AccountPatch {
        role: None,
        password: Some(secret(PASSWORD)),
    };
    assert_eq!(
        fields_at_fault(admin.operators.update_account(&call(), "sso:bob", patch).await),
        ["name"]
    );
    assert!(
        admin
            .sign_in
            .invite_account(&call(), "sso:bob", None, "")
            .await
            .is_err()
    );
    assert_eq!(test.node.sign_in("sso:bob", "").await.unwrap_err(), SignInError::Wrong);

    let deletion = portcullis_store::command::DeleteNamespace("acme".to_owned());
    admin.context.write(&options(), deletion).await.unwrap();
    assert!(test.refusal().await.contains("`acme` was deleted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forged_token_opens_no_session() {
    let test = WithProvider::start().await;
    for (claims, cause) in [
        (json!({"iss": "https://other.test"}), "`iss`"),
        (json!({"iss": null}), "`iss`"),
        (json!({"aud": "other"}), "`aud`"),
        (json!({"aud": ["portcullis", "other"]}), "`azp`"),
        (json!({"azp": "other"}), "`azp`"),
        (json!({"exp": BEGIN / 1000 - 60}), "`exp`"),
        (json!({"exp": null}), "`exp`"),
        (json!({"nbf": BEGIN / 1000 + 600}), "`nbf`"),
        (json!({"nonce": "of another sign-in"}), "`nonce`"),
        (json!({"nonce": null}), "`nonce`"),
        (json!({"sub": ""}), "`sub`"),
        (json!({"sub": null}), "`sub`"),
        (json!({"padding": "x".repeat(100 << 10)}), "128 KiB"),
    ] {
        test.provider.set_claims(claims);
        let refusal = test.refusal().await;
        assert!(refusal.contains(cause), "{cause}: {refusal}");
    }
    test.provider.set_claims(json!({}));
    for (algorithm, cause) in [("none", "not signed"), ("HS256", "shared secret"), ("RS256", "none of")] {
        test.provider.0.lock().header = json!({"alg": algorithm});
        let refusal = test.refusal().await;
        assert!(refusal.contains(cause), "{cause}: {refusal}");
    }
    test.provider.0.lock().header = json!({"alg": "EdDSA"});
    test.provider.0.lock().signing_key = Ed25519KeyPair::generate().unwrap();
    assert!(test.refusal().await.contains("signature is wrong"));
    assert_eq!(test.node.admin.operators.accounts().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_works_once_and_only_with_the_ticket_of_its_sign_in() {
    let test = WithProvider::start().await;
    let earlier = test.begin(SignInPurpose::Session, "").await.unwrap();
    let back = test.begin(SignInPurpose::Session, "").await.unwrap();
    for ticket in ["", &earlier.ticket, back.ticket.get(1..).unwrap()] {
        let mut other = back.clone();
        other.ticket = ticket.to_owned();
        assert_eq!(test.finish(&other).await.err(), Some(SingleSignOnError::Expired));
    }
    // The code belongs to the later sign-in, so PKCE fails.
    assert!(
        test.finish(&earlier)
            .await
            .err()
            .unwrap()
            .to_string()
            .contains("invalid_grant")
    );

    let results = join_all((0..4).map(|_| test.finish(&back))).await;
    assert_eq!(results.iter().flatten().count(), 1);
    assert_eq!(test.finish(&back).await.err(), Some(SingleSignOnError::Expired));

    let late = test.begin(SignInPurpose::Session, "").await.unwrap();
    test.node.clock.advance(Duration::from_secs(11 * 60));
    assert_eq!(test.finish(&late).await.err(), Some(SingleSignOnError::Expired));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_code_of_one_provider_never_goes_to_another() {
    let test = WithProvider::start().await;
    let requests = test.provider.0.lock().token_requests;
    test.provider.0.lock().document = json!({"authorization_response_iss_parameter_supported": true});
    let mut back = test.begin(SignInPurpose::Session, "").await.unwrap();
    for issuer in [None, Some("https://other.test".to_owned())] {
        back.response.iss = issuer;
        assert!(
            test.finish(&back)
                .await
                .err()
                .unwrap()
                .to_string()
                .contains("another issuer")
        );
    }
    test.provider.0.lock().document = json!({"issuer": "https://other.test"});
    assert!(
        test.finish(&back)
            .await
            .err()
            .unwrap()
            .to_string()
            .contains("calls itself")
    );
    assert_eq!(test.provider.0.lock().token_requests, requests);

    let other = MockProvider::start().await;
    test.set_provider(other.settings()).await.unwrap();
    let requests = other.0.lock().token_requests;
    back.response.iss = None;
    assert_eq!(test.finish(&back).await.err(), Some(SingleSignOnError::Expired));
    assert_eq!(other.0.lock().token_requests, requests);
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_can_be_many_or_only_in_the_user_info_and_the_secret_can_go_into_the_body() {
    let test = WithProvider::start().await;
    test.provider.0.lock().accepts_basic = false;
    let mut groups: Vec<_> = (0..2000).map(|number| format!("/departments/team-{number}")).collect();
    groups.push("staff".to_owned());
    assert_eq!(test.account_with(json!({"groups": groups})).await, "sso:bob Viewer -");

    test.provider.0.lock().user_info = json!({"sub": "1", "groups": ["ops"]});
    assert_eq!(
        test.account_with(json!({"groups": ["staff"]})).await,
        "sso:bob Viewer -"
    );
    assert_eq!(test.account_with(json!({"groups": null})).await, "sso:bob Admin -");
    test.provider.0.lock().user_info = json!({"sub": "2", "groups": ["ops"]});
    assert!(test.refusal().await.contains("another person"));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_refused_sign_in_ends_the_account_and_its_sessions() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    test.account_with(json!({"sub": "2", "groups": ["tenants"], "org": "gone"}))
        .await;
    let deletion = portcullis_store::command::DeleteNamespace("gone".to_owned());
    admin.context.write(&options(), deletion).await.unwrap();

    for (claims, user_info, cause) in [
        (json!({"groups": ["tenants"]}), json!({}), "must name one namespace"),
        (json!({"groups": ["tenants"], "org": "gone"}), json!({}), "was deleted"),
        (json!({"groups": null, "hasgroups": true}), json!({}), "too many values"),
        (json!({"groups": ["tenants"]}), json!({"sub": "2"}), "another person"),
    ] {
        test.provider.set_claims(json!({}));
        let cookie = test.sign_in().await.unwrap();
        test.provider.set_claims(claims);
        test.provider.0.lock().user_info = user_info;
        let refusal = test.refusal().await;
        assert!(refusal.contains(cause), "{refusal}");
        assert!(
            !test.node.is_open(&cookie) && admin.context.store.account("sso:bob").is_none(),
            "{cause}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_the_user_info_ends_only_the_rights_that_the_token_rules_out() {
    let test = WithProvider::start().await;
    test.provider.0.lock().floods_at = "/userinfo";
    for (claims, is_refused_there, stays) in [
        (json!({"groups": null}), false, true),
        (json!({"groups": ["tenants"]}), false, false),
        (json!({"groups": null}), true, false),
    ] {
        test.provider.set_claims(json!({}));
        let cookie = test.sign_in().await.unwrap();
        test.provider.set_claims(claims);
        test.provider.0.lock().refusals.refuses_user_info = is_refused_there;
        assert!(test.refusal().await.contains("`userinfo_endpoint` has failed"));
        assert_eq!(test.node.is_open(&cookie), stays);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_keeps_their_keys_over_a_lost_account_and_a_new_name() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    let bob = admin
        .sign_in
        .session(test.sign_in().await.unwrap().reveal())
        .unwrap()
        .caller();
    let creation = admin.context.call(op::CreateKey, bob, WholeCluster).unwrap();
    let created = admin
        .operators
        .create_operator(&creation, "laptop", Role::Admin, Default::default(), None);
    created.await.unwrap();
    let found = || {
        Vec::from_iter(
            admin
                .operators
                .check_exposed_secrets()
                .into_iter()
                .map(|finding| finding.found),
        )
    };

    test.account_with(json!({"groups": ["staff"]})).await;
    assert_eq!(found(), ["`sso:bob` has seen it, and is no admin any more"]);
    test.provider.set_claims(json!({"groups": []}));
    test.refusal().await;
    assert_eq!(found(), ["`sso:bob` has seen it, and is gone"]);
    assert_eq!(admin.operators.keys_of_account(&creation, "sso:bob").len(), 1);

    test.account_with(json!({"sub": "another bob"})).await;
    assert_eq!(admin.operators.keys_of_account(&creation, "sso:bob").len(), 0);
    assert!(found()[0].starts_with("an earlier account with the name `sso:bob`"));
    test.account_with(json!({"preferred_username": "robert"})).await;
    assert_eq!(admin.operators.keys_of_account(&creation, "sso:robert").len(), 1);
    assert_eq!(found(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_user_info_counts_only_if_it_is_for_this_client() {
    let test = WithProvider::start().await;
    test.provider.0.lock().signs_user_info = true;
    test.provider.0.lock().user_info = json!({"groups": ["ops"]});
    assert_eq!(test.account_with(json!({"groups": null})).await, "sso:bob Admin -");
    test.provider.0.lock().user_info = json!({"groups": ["ops"], "aud": "other"});
    assert!(test.refusal().await.contains("`aud`"));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_response_has_a_limit_and_a_deadline_and_passwords_work_meanwhile() {
    let each_endpoint = ["/.well-known/openid-configuration", "/token", "/keys", "/userinfo"].map(async |path| {
        let test = WithProvider::start().await;
        test.provider.set_claims(json!({"groups": null}));
        test.provider.0.lock().floods_at = path;
        let refusal = test.refusal().await;
        assert!(refusal.contains("longer than"), "{path}: {refusal}");

        test.provider.0.lock().hangs_at = path;
        let (refusal, with_password) = tokio::join!(test.refusal(), test.node.sign_in("ann", PASSWORD));
        assert!(
            refusal.contains("within 5s") || refusal.contains("timed out"),
            "{path}: {refusal}"
        );
        assert!(with_password.is_ok());
    });
    join_all(each_endpoint).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_can_cause_only_so_many_requests() {
    let test = WithProvider::start().await;
    for _ in 0..120 {
        test.begin(SignInPurpose::Session, "").await.unwrap();
    }
    assert_eq!(test.sign_in().await.err(), Some(SingleSignOnError::TooMany));
    test.node.clock.advance(Duration::from_secs(60));
    assert!(test.sign_in().await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmation_needs_a_fresh_sign_in_of_the_same_person_in_the_same_session() {
    let test = WithProvider::start().await;
    let cookie = test.sign_in().await.unwrap();
    let other_session = test.sign_in().await.unwrap();
    let back = test.begin(SignInPurpose::Confirmation, cookie.reveal()).await.unwrap();
    assert_eq!(test.provider.0.lock().asked["prompt"], "login");

    test.provider.set_claims(json!({"sub": "2"}));
    assert_eq!(test.finish(&back).await.err(), Some(SingleSignOnError::OtherPerson));
    test.provider.set_claims(json!({"auth_time": BEGIN / 1000 - 600}));
    assert!(
        test.finish(&back)
            .await
            .err()
            .unwrap()
            .to_string()
            .contains("not asked you again")
    );
    test.provider.set_claims(json!({"auth_time": BEGIN / 1000}));
    let mut elsewhere = back.clone();
    elsewhere.cookie = other_session.reveal().to_owned();
    assert_eq!(test.finish(&elsewhere).await.err(), Some(SingleSignOnError::Expired));
    assert!(!test.node.admin.sign_in.is_confirmed(cookie.reveal()));

    assert!(matches!(test.finish(&back).await, Ok(ProviderOutcome::Confirmed)));
    assert!(test.node.admin.sign_in.is_confirmed(cookie.reveal()));
    assert!(!test.node.admin.sign_in.is_confirmed(other_session.reveal()));
}
