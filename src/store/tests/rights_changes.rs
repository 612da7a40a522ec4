//! Which clients a change can touch.

use portcullis_model::auth::{ClientSelector, LastLogin, UserOwner};

use super::bans::{add_ban, username};
use super::*;

fn changed_by(store: &Store, command: impl Into<Command>) -> ChangedRights {
    let revision = accept(store, command);
    assert_eq!(store.rights_changed_after(revision), ChangedRights::Buckets(Vec::new()));
    store.rights_changed_after(revision - 1)
}

#[test]
fn a_change_of_one_name_leaves_the_other_clients_alone() {
    let (_dir, store) = finalised_store();
    let only_ann = ChangedRights::Buckets(vec![name_bucket(b"ann")]);
    let owner = UserOwner::from_stored("global", BUILT_IN).in_namespace("acme");
    let users = vec![(owner.user("ann"), NewUser::new(PasswordRecord::new("hash")))];
    assert_eq!(changed_by(&store, command::CreateUsers { users }), only_ann);
    assert_eq!(changed_by(&store, add_ban("", username("ann"), None)), only_ann);

    let login = command::RecordedLogin {
        user_id: "ann".into(),
        revision: 0,
        login: LastLogin::at(Timestamp(1 << 40), false),
    };
    let logins = command::RecordLogins(vec![(owner, vec![login])]);
    assert_eq!(changed_by(&store, logins), ChangedRights::Buckets(Vec::new()));

    let network = ClientSelector::Network("10.0.0.0/8".parse().unwrap());
    assert_eq!(changed_by(&store, add_ban("", network, None)), ChangedRights::All);
}

#[test]
fn after_a_snapshot_all_earlier_leases_count_as_changed() {
    let (dir, store) = finalised_store();
    let revision = accept(&store, add_ban("", username("ann"), None));
    let (_other_dir, other) = new_store();
    install(&other, &write_snapshot(&store, dir.path())).unwrap();
    assert_eq!(other.rights_changed_after(revision - 1), ChangedRights::All);
}

/// The check value of CRC-32 is 0xcbf43926.
#[test]
fn the_buckets_are_the_same_in_every_release() {
    assert_eq!(name_bucket(b"123456789"), 0x3926);
}
