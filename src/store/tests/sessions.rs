//! Sessions of accounts, and logs of both on several nodes.

use super::accounts::{
    HOUR, MINUTE, apply_at, change, confirm, create, create_first, delete, issue, new_session, open_session,
    refused_at, renew, sessions, setup_token, to_password, to_role, two_admins,
};
use super::*;

#[test]
fn no_session_is_opened_with_a_password_that_has_changed_since() {
    let (_dir, store) = two_admins();
    let verified = open_session(&store, "ann", 1);
    apply_at(&store, 0, change("ann", to_password(None)));
    assert_eq!(
        refused_at(&store, 0, verified),
        "password `ann` is at revision 3, not 1"
    );
    // A new role does not change the password.
    let verified = open_session(&store, "ann", 1);
    apply_at(&store, 0, change("ann", to_role(Role::Viewer)));
    assert_eq!(apply_at(&store, 0, verified), Reply::Done);
}

#[test]
fn the_oldest_of_more_than_twenty_sessions_ends() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, open_session(&store, "bob", 99));
    for hash in 0..22 {
        // The order of the hashes is not that of time.
        apply_at(&store, 1000 - u64::from(hash), open_session(&store, "ann", hash));
        apply_at(&store, 2000, renew("ann", hash));
    }
    let kept: Vec<u8> = (0..20).chain([21]).filter(|hash| *hash != 19).collect();
    assert_eq!(sessions(&store, "ann"), kept);
    assert_eq!(sessions(&store, "bob"), [99]);
}

#[test]
fn expired_sessions_are_deleted_and_never_revived() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, open_session(&store, "ann", 1));
    apply_at(&store, 0, open_session(&store, "ann", 2));
    apply_at(&store, 29 * MINUTE, renew("ann", 2));
    // Too late: the first one expired after 30 minutes.
    apply_at(&store, 30 * MINUTE, renew("ann", 1));
    assert_eq!(sessions(&store, "ann"), [2]);
    // A slow clock does not shorten a session.
    apply_at(&store, 5 * MINUTE, renew("ann", 2));
    assert_eq!(store.session(&[2; 32]).unwrap().renewed_at, Timestamp(29 * MINUTE));
    apply_at(&store, 58 * MINUTE, open_session(&store, "bob", 3));
    assert_eq!(sessions(&store, "ann"), [2]);
    apply_at(&store, 59 * MINUTE, open_session(&store, "bob", 4));
    assert_eq!((sessions(&store, "ann"), sessions(&store, "bob")), (vec![], vec![3, 4]));
}

#[test]
fn a_session_in_use_ends_after_its_lifetime() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, open_session(&store, "ann", 1));
    for time in (0..12 * HOUR).step_by(29 * 60_000) {
        apply_at(&store, time, renew("ann", 1));
    }
    assert_eq!(sessions(&store, "ann"), [1]);
    apply_at(&store, 12 * HOUR, renew("ann", 1));
    assert!(sessions(&store, "ann").is_empty());
}

#[test]
fn a_session_is_confirmed_for_five_minutes_while_it_is_open() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, open_session(&store, "ann", 1));
    let is_confirmed = |at| store.session(&[1; 32]).unwrap().is_confirmed(Timestamp(at));
    assert!(!is_confirmed(0));
    apply_at(&store, 1000, confirm("ann", 1));
    assert!(is_confirmed(1000) && is_confirmed(1000 + 5 * MINUTE - 1) && !is_confirmed(1000 + 5 * MINUTE));
    for (at, command) in [
        (30 * MINUTE, confirm("ann", 1)),
        (0, confirm("bob", 1)),
        (0, confirm("ann", 2)),
    ] {
        let why = refused_at(&store, at, command);
        assert!(
            why.starts_with("session `0") && why.ends_with("does not exist"),
            "{why}"
        );
    }
}

#[test]
fn an_account_ends_one_of_its_sessions_or_all_others() {
    let (_dir, store) = two_admins();
    for (name, hash) in [("ann", 1), ("ann", 2), ("ann", 3), ("bob", 4)] {
        apply_at(&store, 0, open_session(&store, name, hash));
    }
    let end = |name: &str, hash: u8| {
        Command::from(command::EndSession {
            account: name.into(),
            hash: [hash; 32],
        })
    };
    for (name, hash) in [("ann", 1), ("ann", 1), ("bob", 2), ("nobody", 2)] {
        assert_eq!(apply_at(&store, 0, end(name, hash)), Reply::Done);
    }
    assert_eq!(
        (sessions(&store, "ann"), sessions(&store, "bob")),
        (vec![2, 3], vec![4])
    );
    let others = Command::from(command::EndOtherSessions {
        account: "ann".into(),
        kept: [3; 32],
    });
    assert_eq!(apply_at(&store, 0, others), Reply::Done);
    assert_eq!((sessions(&store, "ann"), sessions(&store, "bob")), (vec![3], vec![4]));
}

fn session_settings(idle: Option<u64>, lifetime: Option<u64>) -> Command {
    Command::from(command::UpdateSettings {
        change: SettingsChange {
            session_idle: idle.map(Duration::from_secs),
            session_lifetime: lifetime.map(Duration::from_secs),
            ..SettingsChange::default()
        },
    })
}

#[test]
fn settings_decide_how_long_sessions_last() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, session_settings(Some(60), None));
    apply_at(&store, 0, open_session(&store, "ann", 1));
    apply_at(&store, MINUTE, renew("ann", 1));
    assert!(sessions(&store, "ann").is_empty());
    let other = Command::from(command::UpdateSettings {
        change: SettingsChange {
            detailed_reasons: Some(true),
            ..SettingsChange::default()
        },
    });
    apply_at(&store, 0, other);
    let settings = store.settings();
    assert_eq!(
        (
            settings.session_idle,
            settings.session_lifetime,
            settings.detailed_reasons
        ),
        (Duration::from_secs(60), Duration::from_secs(12 * 3600), true)
    );
    assert_eq!(
        refused_at(&store, 0, session_settings(Some(0), None)),
        "`session_idle`: must be more than zero"
    );
    let why = "`session_lifetime`: must be more than zero";
    assert_eq!(refused_at(&store, 0, session_settings(None, Some(0))), why);
}

/// A log about accounts, sessions, setup tokens and settings, with a refusal, a retry and an expired session.
fn account_log() -> Vec<CommittedEntry> {
    let open = |account: &str, password_revision, hash| {
        Command::from(command::OpenSession {
            account: account.into(),
            password_revision,
            session: new_session(hash),
        })
    };
    let initialize = Command::from(command::InitializeCluster {
        operator_id: "root".into(),
        operator_name: "admin".into(),
        secret_hash: [3; 32],
        setup_token: setup_token(5, HOUR),
    });
    let end = Command::from(command::EndSession {
        account: "bob".into(),
        hash: [8; 32],
    });
    let end_others = Command::from(command::EndOtherSessions {
        account: "ann".into(),
        kept: [4; 32],
    });
    let commands = [
        (0, initialize),
        (0, issue(6, HOUR)),
        (0, create_first(6, "ann")),
        (0, create_first(6, "ann")),
        (1000, create("bob", Role::Editor)),
        (1000, create("eve", Role::Viewer)),
        (1000, open("bob", 5, 2)),
        (1000, open("eve", 6, 3)),
        (9 * MINUTE, confirm("ann", 1)),
        (9 * MINUTE, renew("bob", 2)),
        (9 * MINUTE, delete("eve")),
        (9 * MINUTE, change("bob", to_role(Role::Viewer))),
        (9 * MINUTE, session_settings(Some(600), None)),
        (11 * MINUTE, open("ann", 3, 4)),
        (11 * MINUTE, end),
        (11 * MINUTE, end_others),
        (11 * MINUTE, open("bob", 99, 5)),
    ];
    let entry_of = |(index, (at, command)): (u64, (u64, Command))| {
        let options = WriteOptions {
            // The fourth is a retry of the third.
            request_id: format!("request-{}", if index == 4 { 3 } else { index }),
            ..WriteOptions::by("root")
        };
        command_entry(index, at, options, command)
    };
    (1..).zip(commands).map(entry_of).collect()
}

#[test]
fn accounts_do_not_depend_on_runs_and_restarts() {
    let log = account_log();
    let (dir, whole) = new_store();
    let outcomes = whole.apply(&log).unwrap();
    let replies: Vec<_> = outcomes
        .iter()
        .map(|outcome| !matches!(outcome.reply, Reply::Refused(_)))
        .collect();
    assert_eq!(replies, [vec![true; 16], vec![false]].concat());
    assert_eq!((sessions(&whole, "ann"), sessions(&whole, "bob")), (vec![4], vec![2]));
    for size in [1, 4] {
        let (_dir, cut) = new_store();
        let pieces: Vec<_> = log.chunks(size).flat_map(|run| cut.apply(run).unwrap()).collect();
        assert_eq!((pieces, contents(&cut)), (outcomes.clone(), contents(&whole)));
    }
    let before = contents(&whole);
    drop(whole);
    let (again, damage) = open(dir.path(), None);
    assert_eq!((contents(&again), damage), (before, None));
    assert_eq!(again.session(&[4; 32]).unwrap().account, "ann");
}

#[test]
fn an_installed_snapshot_replaces_accounts_and_sessions() {
    let (dir, store) = new_store();
    store.apply(&account_log()).unwrap();
    let file = write_snapshot(&store, dir.path());
    let (_other, other) = two_admins();
    apply_at(&other, 0, open_session(&other, "ann", 77));
    install(&other, &file).unwrap();
    assert_eq!(contents(&other), contents(&store));
    assert_eq!(other.session(&[77; 32]), None);
    // Both apply the next command alike.
    for store in [&store, &other] {
        assert_eq!(apply_at(store, 12 * MINUTE, confirm("ann", 4)), Reply::Done);
    }
    assert_eq!(contents(&other), contents(&store));
}

/// If it fails, nodes of two versions get different states from the same log.
#[test]
fn the_state_after_a_known_log_of_accounts_has_a_known_hash() {
    let (_dir, store) = new_store();
    store.apply(&account_log()).unwrap();
    assert_eq!(format!("{:016x}", store.applied().state_hash), "c118bc454c7897f8");
}
