//! Accounts and their sessions.

use super::*;
use crate::admin::ReadFor;

#[tokio::test(flavor = "multi_thread")]
async fn the_setup_token_creates_one_account_and_signs_it_in() {
    let (node, token) = TestNode::start().await;
    let admin = &node.admin;
    assert!(admin.sign_in.setup_is_open());
    let other = format!("pcs_{}", "A".repeat(43));
    for wrong in ["", &other, &token[4..]] {
        let refused = admin.sign_in.set_up(wrong, "-x", secret("short"), browser()).await;
        assert_eq!(fields_at_fault(refused), ["token", "name", "password"], "{wrong}");
    }
    let cookie = admin
        .sign_in
        .set_up(&token, "Ann", secret(PASSWORD), browser())
        .await
        .unwrap();
    let ann = admin.sign_in.session(cookie.reveal()).unwrap();
    assert_eq!((ann.account.name.as_str(), ann.account.role), ("Ann", Role::Admin));
    assert_eq!(ann.account.created_by, "Ann");
    assert!(!admin.sign_in.setup_is_open());
    assert!(is_precondition(
        admin.sign_in.set_up(&token, "bob", secret(PASSWORD), browser()).await
    ));
    assert!(is_precondition(admin.sign_in.create_setup_token(&call()).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_setup_token_replaces_the_old_one_and_expires_after_a_day() {
    let (node, first) = TestNode::start().await;
    let admin = &node.admin;
    let second = admin.sign_in.create_setup_token(&call()).await.unwrap();
    let set_up = async |token: &str| admin.sign_in.set_up(token, "ann", secret(PASSWORD), browser()).await;
    assert_eq!(fields_at_fault(set_up(&first).await), ["token"]);
    node.clock.advance(Duration::from_secs(24 * 3600));
    assert_eq!(fields_at_fault(set_up(second.reveal()).await), ["token"]);
    let third = admin.sign_in.create_setup_token(&call()).await.unwrap();
    assert!(set_up(third.reveal()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_when_it_is_idle_for_too_long() {
    let (node, first) = TestNode::with_ann().await;
    let cookie = node.sign_in("ANN", PASSWORD).await.unwrap();
    assert_eq!(format!("{cookie:?}"), "***");
    let signed_in = node.admin.sign_in.session(cookie.reveal()).unwrap();
    assert_eq!(
        (signed_in.account.name.as_str(), signed_in.session_id.len()),
        ("ann", 16)
    );
    assert_eq!(signed_in.expires_at.0 - signed_in.opened_at.0, 30 * 60 * 1000);
    assert!(node.is_open(&first));
    for nothing in ["", "x", &cookie.reveal()[1..], &"A".repeat(43)] {
        assert_eq!(node.admin.sign_in.session(nothing), None);
    }
    node.clock.advance(Duration::from_secs(30 * 60 - 1));
    assert!(node.is_open(&cookie));
    node.clock.advance(Duration::from_secs(1));
    assert!(!node.is_open(&cookie));
    assert!(node.admin.sign_in.sessions_of("ann").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_used_session_is_renewed_at_intervals() {
    let (node, cookie) = TestNode::with_ann().await;
    let revision = || node.cluster.freshness().revision;
    let before = revision();
    node.clock.advance(Duration::from_secs(5 * 60 - 1));
    node.admin.sign_in.renew(cookie.reveal());
    node.admin.sign_in.renew("nonsense");
    node.clock.advance(Duration::from_secs(1));
    let renewed_at = || node.admin.sign_in.sessions_of("ann")[0].renewed_at;
    let due = renewed_at();
    // Concurrent requests cause one write.
    for _ in 0..10 {
        node.admin.sign_in.renew(cookie.reveal());
    }
    let mut applied = node.admin.context.store.watch_applied();
    let renewed = tokio::time::timeout(TIMEOUT, applied.wait_for(|_| renewed_at() > due)).await;
    renewed.unwrap().unwrap();
    node.admin.context.ensure_linearizable(ReadFor::Response).await.unwrap();
    assert_eq!(revision(), before + 1);
    node.clock.advance(Duration::from_secs(29 * 60));
    assert!(node.is_open(&cookie));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_name_has_the_same_error_and_cost_as_a_wrong_password() {
    let (node, _) = TestNode::with_ann().await;
    let hashes = || node.hasher.stats().done;
    for (name, password) in [("ann", OTHER_PASSWORD), ("nobody", PASSWORD), ("", ""), ("ann", "")] {
        let before = hashes();
        assert_eq!(node.sign_in(name, password).await.unwrap_err(), SignInError::Wrong);
        assert_eq!(hashes(), before + 1, "{name}");
    }
    let endless = "x".repeat(100_000);
    let before = hashes();
    assert_eq!(node.sign_in(&endless, &endless).await.unwrap_err(), SignInError::Wrong);
    assert_eq!(hashes(), before + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn guesses_at_an_account_lock_out_all_browsers_but_those_that_have_signed_in() {
    let (node, _) = TestNode::with_ann().await;
    let from_new_browser = async |name: &str, password: &str| {
        let id = uuid::Uuid::new_v4().to_string();
        let browser = crate::admin::BrowserInfo { id, ..super::browser() };
        node.admin
            .sign_in
            .sign_in(name, secret(password), browser)
            .await
            .map(drop)
    };
    for name in ["ann", "nobody"] {
        for number in 0..5 {
            assert_eq!(
                from_new_browser(name, &format!("guess {number}")).await,
                Err(SignInError::Wrong)
            );
        }
        let hashes = node.hasher.stats().done;
        let retry_after = Duration::from_secs(1);
        assert_eq!(
            from_new_browser(name, PASSWORD).await,
            Err(SignInError::TooMany { retry_after })
        );
        assert_eq!(node.hasher.stats().done, hashes);
    }
    assert!(node.sign_in("ANN", PASSWORD).await.is_ok());
    node.clock.advance(Duration::from_secs(1));
    assert_eq!(from_new_browser("ann", PASSWORD).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_end_by_sign_out_by_id_or_all_others_at_once() {
    let (node, first) = TestNode::with_ann().await;
    let admin = &node.admin;
    let mut others = Vec::new();
    for _ in 0..4 {
        node.clock.advance(Duration::from_secs(1));
        others.push(node.sign_in("ann", PASSWORD).await.unwrap());
    }
    let listed = admin.sign_in.sessions_of("Ann");
    assert_eq!(
        (listed.len(), listed[0].address.as_str(), listed[0].agent.as_str()),
        (5, "10.0.0.1", "a browser")
    );
    admin.sign_in.sign_out(others[0].reveal()).await.unwrap();
    admin.sign_in.sign_out(others[0].reveal()).await.unwrap();
    admin.sign_in.sign_out("nonsense").await.unwrap();
    let id = admin.sign_in.session(others[1].reveal()).unwrap().session_id;
    admin.sign_in.end_session(first.reveal(), &id).await.unwrap();
    let again = admin.sign_in.end_session(first.reveal(), &id).await;
    assert!(matches!(again, Err(AdminError::NotFound { kind, .. }) if kind == "session"));
    let open = |cookies: &[SecretToken]| cookies.iter().map(|cookie| node.is_open(cookie)).collect::<Vec<_>>();
    assert_eq!(open(&others), [false, false, true, true]);
    admin.sign_in.end_other_sessions(first.reveal()).await.unwrap();
    assert_eq!(open(&others), [false; 4]);
    assert!(node.is_open(&first));
    assert!(is_precondition(
        admin.sign_in.end_other_sessions(others[0].reveal()).await
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_password_confirms_the_session_for_five_minutes() {
    let (node, cookie) = TestNode::with_ann().await;
    let other = node.sign_in("ann", PASSWORD).await.unwrap();
    let confirm = async |password: &str| {
        node.admin
            .sign_in
            .confirm_password(cookie.reveal(), secret(password))
            .await
    };
    assert!(!node.admin.sign_in.is_confirmed(cookie.reveal()));
    assert_eq!(confirm(OTHER_PASSWORD).await, Err(SignInError::Wrong));
    assert!(!node.admin.sign_in.is_confirmed(cookie.reveal()));
    confirm(PASSWORD).await.unwrap();
    assert!(node.admin.sign_in.is_confirmed(cookie.reveal()) && !node.admin.sign_in.is_confirmed(other.reveal()));
    node.clock.advance(Duration::from_secs(5 * 60));
    assert!(!node.admin.sign_in.is_confirmed(cookie.reveal()));
    for number in 1..10 {
        assert_eq!(confirm(&format!("guess {number}")).await, Err(SignInError::Wrong));
    }
    assert!(matches!(confirm(PASSWORD).await, Err(SignInError::TooMany { .. })));
    let nobody = node.admin.sign_in.confirm_password("nonsense", secret(PASSWORD)).await;
    assert!(matches!(
        nobody,
        Err(SignInError::Unavailable(AdminError::Precondition(_)))
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_the_own_password_needs_the_old_one_and_ends_other_sessions() {
    let (node, cookie) = TestNode::with_ann().await;
    let other = node.sign_in("ann", PASSWORD).await.unwrap();
    let change = async |old: &str, new: &str| {
        let old = secret(old);
        let new = secret(new);
        node.admin.sign_in.change_own_password(cookie.reveal(), old, new).await
    };
    assert_eq!(change(OTHER_PASSWORD, OTHER_PASSWORD).await, Err(SignInError::Wrong));
    let Err(SignInError::Unavailable(short)) = change(PASSWORD, "short").await else {
        panic!("taken")
    };
    assert_eq!(fields_at_fault(Err::<(), _>(short)), ["new_password"]);
    assert!(node.is_open(&other));
    change(PASSWORD, OTHER_PASSWORD).await.unwrap();
    assert!(node.is_open(&cookie) && !node.is_open(&other));
    assert_eq!(node.sign_in("ann", PASSWORD).await.unwrap_err(), SignInError::Wrong);
    assert!(node.sign_in("ann", OTHER_PASSWORD).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_role_applies_at_once_and_a_new_password_or_a_deletion_ends_sessions() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    node.create_account("bob", Role::Viewer).await;
    let cookie = node.sign_in("bob", PASSWORD).await.unwrap();
    let role = |role| AccountPatch {
        role: Some(role),
        password: None,
    };
    let bob = admin
        .operators
        .update_account(&call(), "bob", role(Role::Editor))
        .await
        .unwrap();
    assert_eq!(
        (bob.role, admin.sign_in.session(cookie.reveal()).unwrap().account.role),
        (Role::Editor, Role::Editor)
    );
    let password = AccountPatch {
        role: None,
        password: Some(secret(OTHER_PASSWORD)),
    };
    admin.operators.update_account(&call(), "bob", password).await.unwrap();
    assert!(!node.is_open(&cookie));
    let cookie = node.sign_in("bob", OTHER_PASSWORD).await.unwrap();
    admin
        .operators
        .delete_account(&call(), "BOB", Vec::new())
        .await
        .unwrap();
    assert!(!node.is_open(&cookie));
    let refused = node.sign_in("bob", OTHER_PASSWORD).await;
    assert_eq!(refused.unwrap_err(), SignInError::Wrong);
    node.create_account("bob", Role::Viewer).await;
    assert!(!node.is_open(&cookie));
}

#[tokio::test(flavor = "multi_thread")]
async fn all_violations_of_an_account_are_reported_together() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    let long = secret(&"x".repeat(1025));
    let refused = admin
        .operators
        .create_account(&call(), "a b", Role::Client, long, "")
        .await;
    assert_eq!(fields_at_fault(refused), ["name", "role", "password"]);
    for password in ["x".repeat(11), "x".repeat(1025), String::new()] {
        let refused = admin
            .operators
            .create_account(&call(), "bob", Role::Viewer, secret(&password), "")
            .await;
        assert_eq!(fields_at_fault(refused), ["password"]);
    }
    for password in ["x".repeat(12), "x".repeat(1024)] {
        let name = format!("user{}", password.len());
        admin
            .operators
            .create_account(&call(), &name, Role::Viewer, secret(&password), "")
            .await
            .unwrap();
        assert!(node.sign_in(&name, &password).await.is_ok());
    }
    let refused = admin
        .operators
        .update_account(&call(), "ann", AccountPatch::default())
        .await;
    assert_eq!(fields_at_fault(refused), ["update_mask"]);
    let listed = admin.operators.accounts();
    let names: Vec<_> = listed.iter().map(|account| account.name.as_str()).collect();
    assert_eq!(names, ["ann", "user1024", "user12"]);
    // The first API key is an admin too, so this is not the last one.
    admin
        .operators
        .delete_account(&call(), "ann", Vec::new())
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_sessions_continue_and_sign_in_fails() {
    let (node, cookie) = TestNode::with_ann().await;
    node.admin
        .sign_in
        .confirm_password(cookie.reveal(), secret(PASSWORD))
        .await
        .unwrap();
    node.stop_raft().await;
    assert!(node.is_open(&cookie) && node.admin.sign_in.is_confirmed(cookie.reveal()));
    for password in [PASSWORD, OTHER_PASSWORD] {
        let outcome = node.sign_in("ann", password).await.unwrap_err();
        assert!(
            matches!(outcome, SignInError::Unavailable(AdminError::Unavailable { .. })),
            "{outcome:?}"
        );
    }
    node.clock.advance(Duration::from_secs(6 * 60));
    node.admin.sign_in.renew(cookie.reveal());
    assert!(node.is_open(&cookie));
    assert!(node.admin.sign_in.sign_out(cookie.reveal()).await.is_err());
    // Errors do not count as failed attempts.
    assert_eq!(node.admin.context.guesses.counts(Default::default()).guesses, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn test_logins_are_limited_for_each_operator() {
    let (node, _) = TestNode::start().await;
    let tried = async |by: &str| {
        let caller = crate::admin::Caller::account(by.into(), Role::Viewer);
        let call = node
            .admin
            .context
            .call(crate::admin::op::TestLogin, caller, WholeCluster)
            .unwrap();
        node.admin
            .diagnosis
            .test_login(&call, LoginTest::default(), None, None)
            .await
    };
    for _ in 0..MAX_LOGIN_TESTS {
        tried("ann").await.unwrap();
    }
    let refused = tried("ann").await.unwrap_err();
    assert!(
        matches!(&refused, AdminError::Unavailable { reason: UnavailableReason::Overloaded, retry_after, .. } if *retry_after == Duration::from_secs(60)),
        "{refused:?}"
    );
    tried("bob").await.unwrap();
    node.clock.advance(Duration::from_secs(60));
    tried("ann").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_cluster_creates_no_account() {
    let node = TestNode::without_cluster().await;
    let token = format!("pcs_{}", "A".repeat(43));
    let refused = node
        .admin
        .sign_in
        .set_up(&token, "ann", secret(PASSWORD), browser())
        .await;
    assert!(matches!(
        refused,
        Err(AdminError::Unavailable {
            reason: UnavailableReason::NotReady | UnavailableReason::NotInitialized,
            ..
        })
    ));
}
