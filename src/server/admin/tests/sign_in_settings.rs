//! The sign-in settings: their test, their secrets, and what turning passwords off or requiring a second factor does.

use portcullis_client::pb::v1::ApplyRequest;

use super::mock_provider::{CLIENT_SECRET, MockProvider, WithProvider};
use super::second_factor::Enrolled;
use super::*;
use crate::admin::{DeclaredState, ProviderOutcome, SignInPatch, SignInPurpose, op};

fn passwords(are_allowed: bool) -> SignInPatch {
    SignInPatch {
        allows_passwords: Some(are_allowed),
        ..SignInPatch::default()
    }
}

fn call_of<O: Operation<Target = WholeCluster>>(admin: &AdminServices, operation: O, cookie: &SecretToken) -> Call<O> {
    let caller = admin.sign_in.session(cookie.reveal()).unwrap().caller();
    admin.context.call(operation, caller, WholeCluster).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_counts_only_after_its_test_and_its_secret_stays_hidden() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    let cookie = test.sign_in().await.unwrap();
    let shown = admin.sign_in.get_sign_in(&call()).await.unwrap().provider;
    assert_eq!(shown["client_secret"], "******");
    test.set_provider(shown.clone()).await.unwrap();
    assert!(test.node.is_open(&cookie), "equal settings have ended a session");

    let other_issuer = MockProvider::start().await.settings()["issuer"].clone();
    for (field, value, cause) in [
        ("client_secret", json!("wrong-secret"), "does not accept the client"),
        ("client_secret", json!("${SECRET}"), "placeholder"),
        ("issuer", other_issuer, "Enter the client secret again"),
        ("roles", json!(["admin if a = b", "boss if a = b"]), "line 2 must begin"),
    ] {
        let mut changed = shown.clone();
        changed.insert(field.to_owned(), value);
        let error = test.set_provider(changed).await.unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("wrong-secret"), "{error}");
    }

    let mut changed = shown;
    changed.insert("roles".to_owned(), json!("viewer if groups = ops"));
    test.set_provider(changed).await.unwrap();
    assert!(!test.node.is_open(&cookie));
    let versions = admin.sign_in.list_sign_in_versions(&call(), None).await.unwrap();
    let printed = format!("{versions:?} {:?}", admin.context.store.sign_in());
    assert!(
        printed.contains("provider.roles") && !printed.contains(CLIENT_SECRET),
        "{printed}"
    );
    admin
        .versions
        .restore_sign_in(&call(), versions[1].revision)
        .await
        .unwrap();
    let restored = admin.sign_in.session(test.sign_in().await.unwrap().reveal()).unwrap();
    assert_eq!(restored.account.role, Role::Admin);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_draft_opens_no_session_and_only_an_admin_can_try_it() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    let mut settings = test.provider.settings();
    settings.insert("roles".to_owned(), json!("admin if groups = staff"));
    admin.sign_in.draft_provider(&call(), settings, None).await.unwrap();
    test.provider.set_claims(json!({"groups": ["staff"]}));

    let back = test.begin(SignInPurpose::Trial, test.cookie.reveal()).await.unwrap();
    let Ok(ProviderOutcome::Tried(trial)) = test.finish(&back).await else {
        panic!("no trial");
    };
    assert_eq!(trial.person.role.unwrap().line, "admin if groups = staff");
    assert_eq!(admin.operators.accounts().len(), 1);
    let viewer = test.sign_in().await.unwrap();
    for cookie in ["", viewer.reveal()] {
        assert!(test.begin(SignInPurpose::Trial, cookie).await.is_err());
    }

    let revision = admin.sign_in.provider_draft(&call()).unwrap().revision;
    assert!(is_precondition(
        admin.sign_in.save_provider_draft(&call(), revision - 1, "").await
    ));
    admin.sign_in.save_provider_draft(&call(), revision, "").await.unwrap();
    let session = admin.sign_in.session(test.sign_in().await.unwrap().reveal()).unwrap();
    assert_eq!(session.account.role, Role::Admin);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_passwords_only_the_provider_and_a_recovered_key_lead_in() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    let invitation = admin
        .sign_in
        .invite_account(&call(), "eve", Some(Role::Admin), "")
        .await
        .unwrap();
    let by_ann = call_of(admin, op::UpdateSignIn, &test.cookie);
    assert_eq!(
        fields_at_fault(admin.sign_in.update_sign_in(&by_ann, passwords(false), false).await),
        ["allow_passwords"]
    );

    let bob = test.sign_in().await.unwrap();
    let by_bob = call_of(admin, op::UpdateSignIn, &bob);
    admin
        .sign_in
        .update_sign_in(&by_bob, passwords(false), false)
        .await
        .unwrap();
    assert!(test.node.is_open(&bob) && !test.node.is_open(&test.cookie));
    let right = test.node.sign_in("ann", PASSWORD).await.unwrap_err();
    assert_eq!(test.node.sign_in("ann", "wrong").await.unwrap_err(), right);
    let accepted = admin
        .sign_in
        .accept_invitation("eve", invitation.token.reveal(), &secret(PASSWORD))
        .await;
    assert_eq!(fields_at_fault(accepted), ["passwords"]);
    // A node that has not heard of the change yet would send this.
    let late = portcullis_store::command::OpenSession {
        account: "ann".to_owned(),
        password_revision: admin.context.store.account("ann").unwrap().password_revision,
        session: browser().session([7; 32]),
    };
    assert_eq!(
        fields_at_fault(admin.context.write(&options(), late).await),
        ["passwords"]
    );
    assert_eq!(
        fields_at_fault(test.set_provider(Default::default()).await),
        ["allow_passwords"]
    );

    test.provider.0.lock().hangs_at = "/.well-known/openid-configuration";
    let key = admin.nodes.recover_admin().await.unwrap();
    let caller = admin.operators.authenticate(&key, [127, 0, 0, 1].into()).unwrap();
    let by_key = admin.context.call(op::UpdateSignIn, caller, WholeCluster).unwrap();
    admin
        .sign_in
        .update_sign_in(&by_key, passwords(true), false)
        .await
        .unwrap();
    assert!(test.node.sign_in("ann", PASSWORD).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn without_passwords_an_account_changes_the_provider_only_after_a_trial_as_admin() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    let bob = test.sign_in().await.unwrap();
    let by_bob = call_of(admin, op::UpdateSignIn, &bob);
    admin
        .sign_in
        .update_sign_in(&by_bob, passwords(false), false)
        .await
        .unwrap();
    let with_roles = |roles: &str| {
        let mut settings = test.provider.settings();
        settings.insert("roles".to_owned(), json!(roles));
        settings
    };
    let patch = SignInPatch {
        provider: Some(with_roles("admin if groups = opps")),
        ..SignInPatch::default()
    };
    assert!(is_precondition(
        admin.sign_in.update_sign_in(&by_bob, patch, false).await
    ));

    let try_draft = async |roles| {
        admin
            .sign_in
            .draft_provider(&by_bob, with_roles(roles), None)
            .await
            .unwrap();
        let back = test.begin(SignInPurpose::Trial, bob.reveal()).await.unwrap();
        let Ok(ProviderOutcome::Tried(trial)) = test.finish(&back).await else {
            panic!("no trial");
        };
        trial.admin_proof
    };
    let save = async |proof: &str| {
        let revision = admin.sign_in.provider_draft(&by_bob).unwrap().revision;
        admin.sign_in.save_provider_draft(&by_bob, revision, proof).await
    };
    let of_earlier_draft = try_draft("Admin if groups = ops").await;
    let of_viewer = try_draft("viewer if groups = ops").await;
    assert!(is_precondition(save(&of_viewer).await) && is_precondition(save(&of_earlier_draft).await));
    save(&try_draft("Admin if groups = ops").await).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_stay_on_while_the_provider_fails_and_a_restore_says_what_it_loosens() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    let first = admin.context.store.sign_in().revision;
    let mut settings = test.provider.settings();
    settings.insert("client_secret".to_owned(), json!("wrong-secret"));
    let patch = SignInPatch {
        provider: Some(settings),
        allows_passwords: None,
        requires_second_factor: Some(true),
    };
    admin.sign_in.update_sign_in(&call(), patch, true).await.unwrap();
    assert!(is_precondition(
        admin.sign_in.update_sign_in(&call(), passwords(false), false).await
    ));
    admin
        .sign_in
        .update_sign_in(&call(), passwords(false), true)
        .await
        .unwrap();
    assert!(
        admin
            .diagnosis
            .diagnose()
            .iter()
            .any(|finding| format!("{finding:?}").contains("passwords are off"))
    );

    let warnings = admin.versions.restore_sign_in(&call(), first).await.unwrap().warnings;
    assert_eq!(
        warnings,
        [
            "this version does not require a second factor",
            "this version turns passwords on"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_required_second_factor_holds_open_sessions_too_and_cannot_be_removed() {
    let Enrolled { node, cookie, .. } = Enrolled::start().await;
    node.create_account("eve", Role::Viewer).await;
    let eve = node.sign_in("eve", PASSWORD).await.unwrap();
    let patch = SignInPatch {
        provider: Some(MockProvider::start().await.settings()),
        allows_passwords: None,
        requires_second_factor: Some(true),
    };
    let admin = &node.admin;
    let lacks_factor = |cookie: &SecretToken| admin.sign_in.session(cookie.reveal()).unwrap().lacks_second_factor;
    assert!(!lacks_factor(&eve));
    admin.sign_in.update_sign_in(&call(), patch, false).await.unwrap();
    assert!(lacks_factor(&eve) && !lacks_factor(&cookie));
    assert!(is_precondition(
        admin.sign_in.remove_own_second_factor(cookie.reveal()).await
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_editor_can_apply_a_dump_but_cannot_change_its_provider() {
    let test = WithProvider::start().await;
    let admin = &test.node.admin;
    test.node.create_account("eve", Role::Editor).await;
    let eve = test.node.sign_in("eve", PASSWORD).await.unwrap();
    let mut dumped = admin
        .configuration
        .dump(&call())
        .await
        .unwrap()
        .sign_in
        .unwrap()
        .provider;
    let apply = async |cookie: &SecretToken, provider| {
        let mut state = DeclaredState::default();
        state.sign_in.provider = provider;
        let request = ApplyRequest {
            prune: true,
            ..ApplyRequest::default()
        };
        let call = call_of(admin, op::ApplyConfiguration, cookie);
        admin.configuration.apply_configuration(&call, state, &request).await
    };
    assert_eq!(apply(&eve, Some(dumped.clone())).await.unwrap().changes, []);
    assert_eq!(apply(&test.cookie, None).await.unwrap().changes, []);

    dumped.insert("roles".to_owned(), json!("admin if sub = eve"));
    assert!(matches!(
        apply(&eve, Some(dumped.clone())).await,
        Err(AdminError::Forbidden(_))
    ));
    let applied = apply(&test.cookie, Some(dumped)).await.unwrap();
    assert_eq!(applied.changes[0].differences[0].field, "provider.roles");
    test.provider.set_claims(json!({"sub": "eve"}));
    assert!(test.sign_in().await.is_ok());
}
