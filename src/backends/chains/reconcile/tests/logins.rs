//! Logins while settings change.

use std::pin::pin;
use std::thread;

use futures_util::future::join_all;
use futures_util::poll;

use super::*;

#[tokio::test]
async fn a_login_right_after_a_change_uses_the_new_chain() {
    let node = node(vec![]);
    assert!(node.global().links.is_empty());
    assert!(matches!(node.login().await, LoginOutcome::Allow(_)));
    // The reconciler is not notified.
    node.stored.change(vec![record("global", "a")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
    assert!(Arc::ptr_eq(&node.global(), &node.global()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_login_fails_while_settings_change() {
    let node = node(vec![record("global", "a")]);
    for seconds in 1..50 {
        node.stored.change(vec![AuthenticatorRecord {
            timeout: Duration::from_secs(seconds),
            ..record("global", "a")
        }]);
        for outcome in join_all((0..8).map(|_| node.login())).await {
            assert_eq!(outcome, LoginOutcome::Deny(Reason::UnknownUser));
        }
    }
}

#[tokio::test]
async fn an_authenticator_that_takes_long_to_open_delays_only_its_own_logins() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("shared");
    // Reading a pipe blocks until something is written.
    let made = std::process::Command::new("mkfifo").arg(&secret).status();
    assert!(made.unwrap().success());
    let slow = AuthenticatorRecord {
        key: record("tcp:slow", "jwt").key,
        ..with_named_secret("jwt")
    };
    let node = node_in(dir.path().into(), vec![record("global", "a"), slow]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
    let mut delayed = pin!(node.login_through("tcp:slow"));
    assert!(poll!(&mut delayed).is_pending());
    thread::spawn(move || {
        while secret.exists() {
            // The reader may have just closed the pipe.
            let _written = fs::write(&secret, "a secret of more than thirty-two bytes");
        }
    });
    assert_eq!(delayed.await, LoginOutcome::Deny(Reason::NotAuthorized));
}
