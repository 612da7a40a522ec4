//! Accounts: what the commands do, and why they are refused.

use super::*;

pub(super) const MINUTE: u64 = 60_000;
pub(super) const HOUR: u64 = 60 * MINUTE;

/// Applies a command that was proposed at this time.
pub(super) fn apply_at(store: &Store, at: u64, command: Command) -> Reply {
    let entry = command_entry(store.applied().index + 1, at, WriteOptions::by("root"), command);
    without_record(store.apply(&[entry]).unwrap().remove(0).reply)
}

pub(super) fn refused_at(store: &Store, at: u64, command: Command) -> String {
    let before = format!("{:?}", (store.accounts(), store.setup_token(), store.operators()));
    let Reply::Refused(refusal) = apply_at(store, at, command) else {
        panic!("not refused")
    };
    let after = format!("{:?}", (store.accounts(), store.setup_token(), store.operators()));
    assert_eq!(after, before);
    refusal.to_string()
}

pub(super) fn setup_token(token: u8, expires_at: u64) -> SetupTokenRecord {
    SetupTokenRecord {
        token_hash: [token; 32],
        expires_at: Timestamp(expires_at),
    }
}

pub(super) fn issue(token: u8, expires_at: u64) -> Command {
    command::IssueSetupToken(setup_token(token, expires_at)).into()
}

pub(super) fn new_account(name: &str, role: Role) -> NewAccount {
    NewAccount {
        name: name.into(),
        role,
        password: PasswordRecord::new("$old$"),
        namespace: Default::default(),
    }
}

pub(super) fn new_session(hash: u8) -> NewSession {
    NewSession {
        hash: [hash; 32],
        address: "10.0.0.1".into(),
        agent: "a browser".into(),
    }
}

pub(super) fn create_first(token: u8, name: &str) -> Command {
    Command::from(command::CreateFirstAccount {
        token_hash: [token; 32],
        account: new_account(name, Role::Admin),
        session: new_session(1).into(),
    })
}

pub(super) fn create(name: &str, role: Role) -> Command {
    Command::from(command::CreateAccount {
        account: new_account(name, role),
    })
}

pub(super) fn change(name: &str, change: AccountChange) -> Command {
    Command::from(command::UpdateAccount {
        name: name.into(),
        change,
    })
}

pub(super) fn to_role(role: Role) -> AccountChange {
    AccountChange {
        role: Some(role),
        ..AccountChange::default()
    }
}

pub(super) fn to_password(kept: Option<u8>) -> AccountChange {
    AccountChange {
        password: Some(PasswordRecord::new("$new$")),
        kept_session: kept.map(|hash| [hash; 32]),
        ..AccountChange::default()
    }
}

pub(super) fn delete(name: &str) -> Command {
    command::DeleteAccount { name: name.into() }.into()
}

pub(super) fn open_session(store: &Store, name: &str, hash: u8) -> Command {
    Command::from(command::OpenSession {
        account: name.into(),
        password_revision: store.account(name).map_or(0, |account| account.password_revision),
        session: new_session(hash),
    })
}

pub(super) fn renew(name: &str, hash: u8) -> Command {
    Command::from(command::RenewSession {
        account: name.into(),
        hash: [hash; 32],
    })
}

pub(super) fn confirm(name: &str, hash: u8) -> Command {
    Command::from(command::ConfirmSession {
        account: name.into(),
        hash: [hash; 32],
    })
}

/// The first bytes of the hashes of all sessions, in ascending order.
pub(super) fn sessions(store: &Store, name: &str) -> Vec<u8> {
    let mut hashes: Vec<_> = store.sessions_of(name).iter().map(|session| session.hash[0]).collect();
    hashes.sort_unstable();
    hashes
}

/// A store with the admins ann and bob.
pub(super) fn two_admins() -> (TempDir, Store) {
    let (dir, store) = new_store();
    for name in ["ann", "bob"] {
        assert_eq!(apply_at(&store, 0, create(name, Role::Admin)), Reply::Done);
    }
    (dir, store)
}

#[test]
fn a_setup_token_creates_the_first_account_and_signs_it_in() {
    let (_dir, store) = new_store();
    apply_at(&store, 1000, issue(7, 1000 + HOUR));
    assert!(!store.has_accounts());
    assert_eq!(apply_at(&store, 2000, create_first(7, "Ann")), Reply::Done);
    let ann = store.account("aNN").unwrap();
    assert_eq!(
        (ann.name.as_str(), ann.role, ann.created_at),
        ("Ann", Role::Admin, Timestamp(2000))
    );
    let session = store.session(&[1; 32]).unwrap();
    assert_eq!((session.account.as_str(), session.opened_at), ("Ann", Timestamp(2000)));
    assert_eq!(store.setup_token(), None);
}

#[test]
fn only_the_latest_setup_token_creates_an_account_once_and_before_it_expires() {
    let (_dir, store) = new_store();
    let another = "`token`: is not the latest setup token";
    assert_eq!(refused_at(&store, 1000, create_first(7, "ann")), another);
    apply_at(&store, 1000, issue(6, 9000));
    apply_at(&store, 1000, issue(7, 9000));
    assert_eq!(refused_at(&store, 2000, create_first(6, "ann")), another);
    assert_eq!(refused_at(&store, 9000, create_first(7, "ann")), "`token`: has expired");
    assert_eq!(apply_at(&store, 8999, create_first(7, "ann")), Reply::Done);
    assert_eq!(
        refused_at(&store, 8999, create_first(7, "bob")),
        "account `ann` already exists"
    );
    // A used token stays useless when the account is deleted.
    apply_at(&store, 8999, create_operator("root", Role::Admin));
    apply_at(&store, 8999, delete("ann"));
    assert_eq!(refused_at(&store, 8999, create_first(7, "ann")), another);
}

#[test]
fn creating_any_account_deletes_the_setup_token() {
    let (_dir, store) = new_store();
    apply_at(&store, 0, create_operator("root", Role::Admin));
    apply_at(&store, 0, issue(7, HOUR));
    apply_at(&store, 0, create("ann", Role::Viewer));
    assert_eq!(refused_at(&store, 0, issue(8, HOUR)), "account `ann` already exists");
    apply_at(&store, 0, delete("ann"));
    assert_eq!(store.setup_token(), None);
    assert_eq!(apply_at(&store, 0, issue(8, HOUR)), Reply::Done);
    assert_eq!(
        refused_at(&store, HOUR, issue(8, HOUR)),
        "`expires_at`: must be in the future"
    );
}

#[test]
fn a_cluster_begins_with_an_api_key_and_a_setup_token_or_with_neither() {
    let initialize = |expires_at| {
        Command::from(command::InitializeCluster {
            operator_id: "root".into(),
            operator_name: "admin".into(),
            secret_hash: [3; 32],
            setup_token: setup_token(7, expires_at),
        })
    };
    let (_dir, store) = new_store();
    assert_eq!(
        refused_at(&store, 10, initialize(10)),
        "`expires_at`: must be in the future"
    );
    assert_eq!(apply_at(&store, 10, initialize(11)), Reply::Done);
    assert_eq!(store.operator("root").unwrap().role, Role::Admin);
    assert_eq!(store.setup_token().unwrap().token_hash, [7; 32]);
}

#[test]
fn names_are_unique_among_accounts_and_api_keys_in_any_case() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, create_operator("abcdef012345", Role::Viewer));
    for (name, why) in [
        ("ANN", "account `ANN` already exists"),
        ("ABCDEF012345", "operator `ABCDEF012345` already exists"),
        ("SYSTEM", "`name`: is reserved for the nodes"),
    ] {
        assert_eq!(refused_at(&store, 0, create(name, Role::Viewer)), why);
    }
    for name in ["", "..", "a\0b", &"a".repeat(100_000)] {
        let why = refused_at(&store, 0, create(name, Role::Viewer));
        assert!(why.starts_with("`name`: must have 1 to 64 "), "{why}");
    }
}

#[test]
fn an_account_cannot_have_the_role_client() {
    let (_dir, store) = two_admins();
    let why = "`role`: must be viewer, editor or admin";
    assert_eq!(refused_at(&store, 0, create("eve", Role::Client)), why);
    assert_eq!(refused_at(&store, 0, change("ann", to_role(Role::Client))), why);
}

#[test]
fn the_last_admin_cannot_be_deleted_or_demoted() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, create("eve", Role::Viewer));
    let delete_key = || command::DeleteOperator { id: "root".into() }.into();
    assert_eq!(apply_at(&store, 0, delete("bob")), Reply::Done);
    assert_eq!(
        refused_at(&store, 0, delete("ann")),
        "`name`: the last admin cannot be deleted"
    );
    let demote = || change("ann", to_role(Role::Editor));
    assert_eq!(
        refused_at(&store, 0, demote()),
        "`role`: the last admin must stay an admin"
    );
    assert_eq!(apply_at(&store, 0, change("ann", to_role(Role::Admin))), Reply::Done);

    // An API key counts as much as an account.
    apply_at(&store, 0, create_operator("root", Role::Admin));
    assert_eq!(apply_at(&store, 0, demote()), Reply::Done);
    assert_eq!(
        refused_at(&store, 0, delete_key()),
        "`id`: the last admin cannot be deleted"
    );
    assert_eq!(apply_at(&store, 0, change("ann", to_role(Role::Admin))), Reply::Done);
    assert_eq!(apply_at(&store, 0, delete_key()), Reply::Done);
}

#[test]
fn an_account_that_is_missing_or_at_another_revision_is_not_changed() {
    let (_dir, store) = two_admins();
    for command in [
        change("eve", to_password(None)),
        delete("eve"),
        open_session(&store, "eve", 1),
    ] {
        assert_eq!(refused_at(&store, 0, command), "account `eve` does not exist");
    }
    for command in [change("ann", to_role(Role::Viewer)), delete("ann")] {
        let Reply::Refused(refusal) = apply_if(&store, 7, command) else {
            panic!("not refused")
        };
        assert_eq!(refusal.to_string(), "account `ann` is at revision 1, not 7");
    }
}

#[test]
fn a_new_password_ends_all_sessions_except_the_one_that_set_it() {
    let (_dir, store) = two_admins();
    for hash in 1..=3 {
        apply_at(&store, 0, open_session(&store, "ann", hash));
    }
    apply_at(&store, 0, open_session(&store, "bob", 9));
    assert_eq!(apply_at(&store, 50, change("ANN", to_password(Some(2)))), Reply::Done);
    assert_eq!((sessions(&store, "ann"), sessions(&store, "bob")), (vec![2], vec![9]));
    let ann = store.account("ann").unwrap();
    assert_eq!(
        (ann.password.expose(), ann.password_changed_at),
        ("$new$", Timestamp(50))
    );
    assert_eq!(ann.password_revision, store.applied().index);
    apply_at(&store, 50, change("ann", to_password(None)));
    assert_eq!(store.session(&[2; 32]), None);
}

#[test]
fn a_new_role_keeps_password_and_sessions() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, open_session(&store, "ann", 1));
    let before = store.account("ann").unwrap();
    apply_at(&store, 50, change("ann", to_role(Role::Viewer)));
    let after = store.account("ann").unwrap();
    assert_eq!(
        AccountRecord::clone(&after),
        AccountRecord {
            role: Role::Viewer,
            revision: store.applied().index,
            ..AccountRecord::clone(&before)
        }
    );
    assert_eq!(sessions(&store, "ann"), [1]);
}

#[test]
fn deleting_an_account_ends_its_sessions_for_good() {
    let (_dir, store) = two_admins();
    apply_at(&store, 0, open_session(&store, "ann", 1));
    apply_at(&store, 0, open_session(&store, "bob", 2));
    assert_eq!(apply_at(&store, 0, delete("ann")), Reply::Done);
    apply_at(&store, 0, create("ann", Role::Admin));
    assert_eq!((store.session(&[1; 32]), sessions(&store, "ann")), (None, vec![]));
    assert_eq!(sessions(&store, "bob"), [2]);
}

#[test]
fn at_most_a_thousand_accounts_are_created() {
    let (_dir, store) = new_store();
    let replies = apply_all(&store, (0..1001).map(|n| create(&format!("user{n}"), Role::Viewer)));
    assert!(replies[..1000].iter().all(|reply| *reply == Reply::Done));
    assert!(matches!(&replies[1000], Reply::Refused(Refusal::Invalid { field, .. }) if field == "name"));
}

#[test]
fn a_pause_that_a_wrong_clock_has_begun_ends_with_its_correction() {
    let day = |number: u64| portcullis_model::auth::Timestamp(number * 86_400_000);
    let factor = crate::operators::second_factor::SecondFactorRecord {
        secret: crate::encryption::secrets::SecretText::new(""),
        last_step: 0,
        recovery_codes: Vec::new(),
        wrong_codes: 5,
        paused_until: day(400),
    };
    assert!(factor.is_paused(day(399), 5));
    assert!(!factor.is_paused(day(35), 5));
    assert!(
        factor.is_paused(day(35), 4),
        "nodes of release 0.4.0 must get the same result"
    );
}
