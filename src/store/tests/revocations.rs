//! Ending logins, and keeping removed nodes out.

use portcullis_model::auth::{ClientSelector, UserOwner};

use super::*;
use crate::state::value;

#[test]
fn ending_logins_moves_the_moment_from_which_they_are_valid() {
    let (_dir, store) = finalised_store();
    let revision = accept(&store, command::EndLogins(authenticator_key(BUILT_IN)));
    assert_eq!(
        store
            .authenticator_state("global", BUILT_IN)
            .unwrap()
            .valid_from
            .revision,
        revision
    );
    let clients = Revoked::Owner(authenticator_key(BUILT_IN).into());
    assert_eq!(last_revocations(&store), [(RevocationCause::LoginsEnded, clients)]);
    assert_eq!(
        refusal_of(&store, command::EndLogins(authenticator_key("jwt"))),
        Refusal::not_found("authenticator", "jwt")
    );
}

#[test]
fn a_new_ticket_key_and_a_restore_concern_all_clients() {
    let (_dir, store) = finalised_store();
    let all_clients = [(RevocationCause::LoginsEnded, Revoked::Owner(UserOwner::default()))];
    accept(&store, command::AnnounceEndOfTickets);
    assert_eq!(last_revocations(&store), all_clients);
    accept(&store, command::RecordRestore("old cluster".into()));
    assert_eq!(last_revocations(&store), all_clients);
}

#[test]
fn a_node_stays_retired_after_it_confirms_its_removal() {
    let (_dir, store) = finalised_store();
    accept(&store, command::RetireNode { id: 4, incarnation: 9 });
    assert!(matches!(store.unconfirmed_removals().as_slice(), [(4, _)]));
    accept(&store, command::ConfirmRemoval(4));
    assert!(store.unconfirmed_removals().is_empty());
    assert!(store.is_retired(4));
}

#[test]
fn only_the_named_join_secret_is_revoked() {
    let (_dir, store) = finalised_store();
    accept(&store, command::RevokeJoinSecret([1; 32]));
    assert!(store.is_join_secret_revoked(&[1; 32]));
    assert!(!store.is_join_secret_revoked(&[2; 32]));
}

#[test]
fn revocations_have_the_bytes_of_release_0_2_0() {
    #[derive(serde::Serialize)]
    enum Released {
        User(UserKey),
        Owner(UserOwner),
        Ban(String, ClientSelector),
    }

    let user = user_key("ann");
    let subject = ClientSelector::Username("ann".into());
    for (released, revoked) in [
        (Released::Owner(user.owner()), Revoked::Owner(user.owner())),
        (Released::User(user.clone()), Revoked::User(user)),
        (
            Released::Ban("acme".into(), subject.clone()),
            Revoked::Ban {
                namespace: "acme".into(),
                subject,
            },
        ),
    ] {
        let bytes = value::encode_for(2, &released).unwrap();
        assert_eq!(value::encode_for(2, &revoked).unwrap(), bytes);
        assert_eq!(value::decode::<Revoked>(&bytes).unwrap(), revoked);
    }
}
