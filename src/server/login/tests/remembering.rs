//! Tests of what a node remembers for callers without a ticket: across an upgrade, and in its file.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use portcullis_model::auth::{AuthenticatorKey, Feature, NewUser, Reason, Timestamp, UserOwner};
use portcullis_store::command;

use super::credentials::Mechanism;
use super::node::{Names, Proof, TestNode, publish};
use crate::permissions::{Asker, PastLogin};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A node with the superuser `root`. Only a login that the node knows of gives a client of a broker this flag.
async fn node_with_superuser(version: u32) -> TestNode {
    let node = TestNode::new(version);
    let key = AuthenticatorKey {
        chain: "global".to_owned(),
        id: "passwords".to_owned(),
    };
    let root = NewUser {
        is_superuser: true,
        ..NewUser::new(Mechanism::Password.password_record().await)
    };
    let users = vec![(UserOwner::from(key.clone()).user("root"), root)];
    node.write(command::CreateAuthenticator(Box::new(
        Mechanism::Password.authenticator(key),
    )));
    node.write(command::CreateUsers { users });
    node.write(command::UpdateChainRules {
        chain: "global".to_owned(),
        acl: Some(vec!["deny all #".parse().unwrap()]),
        ..Default::default()
    });
    node
}

fn root(client_id: &str) -> Names {
    Names {
        username: "root".to_owned(),
        client_id: client_id.to_owned(),
        ..Names::default()
    }
}

fn denial(node: &TestNode, client_id: &str) -> Option<Reason> {
    let names = root(client_id);
    let permissions = node.permissions(Asker::Broker, &names, &PastLogin::default());
    publish(&permissions, &names, "topic").denial
}

fn is_superuser(node: &TestNode, client_id: &str) -> bool {
    denial(node, client_id).is_none()
}

fn saved_file(node: &TestNode) -> PathBuf {
    node.folder.path().join("logins-1")
}

/// Saves the logins `first` and `second`, each in a part of its own.
async fn node_with_two_saved_logins() -> TestNode {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    for client_id in ["first", "second"] {
        node.log_in(&root(client_id), &Proof::Password).await.unwrap();
        node.save_logins();
    }
    node
}

#[tokio::test]
async fn a_client_that_has_changed_its_listener_stays_known_when_that_gets_a_chain() {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    let at = |listener: &str| Names {
        listener: listener.to_owned(),
        ..root("c")
    };
    for listener in ["tcp", "plant"] {
        node.log_in(&at(listener), &Proof::Password).await.unwrap();
    }
    let key = AuthenticatorKey {
        chain: "plant".to_owned(),
        id: "passwords".to_owned(),
    };
    node.write(command::CreateAuthenticator(Box::new(
        Mechanism::Password.authenticator(key),
    )));
    let permissions = node.permissions(Asker::Broker, &at("plant"), &PastLogin::default());
    assert!(permissions.is_superuser());
}

#[tokio::test]
async fn a_client_from_before_the_upgrade_keeps_its_rights_for_seven_days() {
    let node = node_with_superuser(2).await;
    node.log_in(&root("old"), &Proof::Password).await.unwrap();
    node.write(command::SetClusterVersion(Feature::Tickets.version()));
    node.log_in(&root("new"), &Proof::Password).await.unwrap();
    node.clock.advance(DAY * 7 - Duration::from_secs(1));
    assert!(is_superuser(&node, "old"));
    node.clock.advance(Duration::from_secs(2));
    assert!(!is_superuser(&node, "old"));
    assert!(is_superuser(&node, "new"));
}

#[tokio::test]
async fn denying_forgotten_clients_ends_the_guess_at_once() {
    let node = node_with_superuser(2).await;
    node.write(command::SetClusterVersion(Feature::Tickets.version()));
    node.write(command::UpdateChainRules {
        chain: "global".to_owned(),
        denies_forgotten: Some(true),
        ..Default::default()
    });
    assert_eq!(denial(&node, "old"), Some(Reason::LoginForgotten));
}

#[tokio::test]
async fn a_new_cluster_never_guesses() {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    assert!(!is_superuser(&node, "stranger"));
}

#[tokio::test]
async fn a_connection_that_is_older_than_its_user_stays_until_that_is_revoked() {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    let before_the_move = PastLogin {
        at: Some(Timestamp(1000)),
        ..PastLogin::default()
    };
    let cut_off = || {
        node.permissions(Asker::Watcher, &root("old"), &before_the_move)
            .cut_off()
    };
    assert_eq!(cut_off(), None);

    let key = UserOwner::from_stored("global", "passwords").user("root");
    node.write(command::DeleteUser {
        key: key.clone(),
        can_restore: false,
    });
    let namesake = NewUser::new(Mechanism::Password.password_record().await);
    node.write(command::CreateUsers {
        users: vec![(key, namesake)],
    });
    assert_eq!(cut_off(), Some(Reason::CredentialExpired));
}

#[tokio::test]
async fn a_certificate_that_its_broker_has_admitted_gets_nothing_in_another_namespace() {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    let key = UserOwner::from_stored("global", "certificates").authenticator();
    node.write(command::CreateAuthenticator(Box::new(
        Mechanism::Certificate.authenticator(key),
    )));
    for (username, expected) in [
        ("acme:lost", None),
        ("zeta:lost", Some(Reason::CertificateNameMismatch)),
    ] {
        let names = Names {
            namespace: "acme".to_owned(),
            username: username.to_owned(),
            ..Names::default()
        };
        for asker in [Asker::Broker, Asker::Service] {
            assert_eq!(
                node.permissions(asker, &names, &PastLogin::default()).cut_off(),
                expected
            );
        }
    }
}

#[tokio::test]
async fn a_certificate_that_has_logged_in_without_a_user_is_cut_off_when_it_gets_one() {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    let owner = UserOwner::from_stored("global", "certificates");
    node.write(command::CreateAuthenticator(Box::new(
        Mechanism::Certificate.authenticator(owner.authenticator()),
    )));
    for (username, user) in [
        ("pump", owner.user("pump")),
        ("acme:valve", owner.in_namespace("acme").user("valve")),
    ] {
        let names = Names {
            username: username.to_owned(),
            ..Names::default()
        };
        let session = node.log_in(&names, &Proof::Certificate).await.unwrap().session;
        let cut_off = |past| node.permissions(Asker::Broker, &names, past).cut_off();
        let by_names = PastLogin::default();
        assert_eq!([cut_off(&session), cut_off(&by_names)], [None; 2]);
        let users = vec![(user, NewUser::new(Mechanism::Certificate.password_record().await))];
        node.write(command::CreateUsers { users });
        assert_eq!(
            [cut_off(&session), cut_off(&by_names)],
            [Some(Reason::CredentialExpired); 2]
        );
    }
}

#[tokio::test]
async fn the_saved_file_shows_no_name() {
    let node = node_with_two_saved_logins().await;
    let saved = String::from_utf8_lossy(&fs::read(saved_file(&node)).unwrap()).into_owned();
    assert!(!saved.is_empty());
    assert!(!saved.contains("passwords") && !saved.contains("second"));
}

#[tokio::test]
async fn a_file_that_ends_anywhere_gives_the_logins_before_that_place() {
    let mut node = node_with_two_saved_logins().await;
    let whole = fs::read(saved_file(&node)).unwrap();
    let mut results = Vec::new();
    for length in 0..=whole.len() {
        fs::write(saved_file(&node), &whole[..length]).unwrap();
        node.start_again();
        results.push([is_superuser(&node, "first"), is_superuser(&node, "second")]);
    }
    results.dedup();
    assert_eq!(results, [[false, false], [true, false], [true, true]]);
}

#[tokio::test]
async fn a_damaged_file_is_replaced_by_the_next_save() {
    let mut node = node_with_two_saved_logins().await;
    let mut damaged = fs::read(saved_file(&node)).unwrap();
    damaged[..4].fill(0xff);
    damaged[20] ^= 1;
    fs::write(saved_file(&node), damaged).unwrap();
    node.start_again();
    assert!(!is_superuser(&node, "first"));

    node.log_in(&root("third"), &Proof::Password).await.unwrap();
    node.save_logins();
    node.start_again();
    assert!(is_superuser(&node, "third"));
}

#[tokio::test]
async fn a_client_of_mosquitto_stays_known_while_it_uses_its_ticket() {
    let node = node_with_superuser(Feature::Tickets.version()).await;
    let login = node.log_in(&root("c"), &Proof::Password).await.unwrap();
    for _ in 0..3 {
        node.clock.advance(DAY * 20);
        assert!(
            node.permissions(Asker::Broker, &root("c"), &login.session)
                .is_superuser()
        );
    }
    assert!(is_superuser(&node, "c"));
}
