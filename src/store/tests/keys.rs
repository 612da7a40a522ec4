//! Rotating API keys and the secret keys of the cluster.

use portcullis_model::auth::{ClusterKey, SharedKeys};

use super::*;
use crate::state::key;

fn cluster_key(byte: u8) -> ClusterKey {
    ClusterKey::new([byte; 32])
}

/// A ring with one data key for each version so far. Its root key is `cluster_key(0)`.
fn set_key_ring(version: u8) -> command::SetKeyRing {
    let root = cluster_key(0);
    let keys = ClusterKeys {
        permanent: cluster_key(100),
        logins: cluster_key(101),
        data: (1..=version).rev().map(|id| (u32::from(id), cluster_key(id))).collect(),
    };
    command::SetKeyRing(WrappedKeys {
        version: version.into(),
        root_id: root.id(),
        ciphertext: keys.encrypt(&root).unwrap(),
        ..WrappedKeys::default()
    })
}

#[test]
fn a_key_ring_must_follow_the_stored_one() {
    let (_dir, store) = finalised_store();
    accept(&store, set_key_ring(1));
    for version in [1, 3] {
        let refusal = refusal_of(&store, set_key_ring(version));
        assert!(matches!(refusal, Refusal::Invalid { field, .. } if field == "keys"));
    }
    accept(&store, set_key_ring(2));
    assert_eq!(store.wrapped_keys().unwrap().version, 2);
}

#[test]
fn encrypting_again_keeps_revisions_and_undoes_no_later_change() {
    let (_dir, store) = finalised_store();
    store.set_root_keys(vec![cluster_key(0)]).unwrap();
    accept(&store, set_key_ring(1));
    let revision = accept(&store, store.encrypt(create_user("ann")).unwrap());
    accept(&store, store.encrypt(create_user("bob")).unwrap());
    accept(&store, set_key_ring(2));
    let keys = store.open_keys().unwrap();
    let records = store.reencrypted_records(&keys, &[]).unwrap();
    assert_eq!(records.len(), 2);

    accept(
        &store,
        update_user(
            "bob",
            UserChange {
                disabled: Some(true),
                ..UserChange::default()
            },
        ),
    );
    accept(&store, command::RewriteRecords(records));
    let ann = read(&store, "ann").unwrap();
    assert_eq!(ann.password.expose(), "$hash$");
    assert_eq!(ann.revision, revision);
    assert!(read(&store, "bob").unwrap().disabled);
    assert_eq!(store.reencrypted_records(&keys, &[]).unwrap().len(), 1);
}

#[test]
fn three_sealing_keys_are_kept_and_two_leaders_add_only_one() {
    let (_dir, store) = finalised_store();
    for newest in 0..4_u8 {
        let rotation = command::RotateKeys {
            newest: newest.into(),
            sealing: cluster_key(newest),
            decoy: cluster_key(newest),
            cache: cluster_key(newest),
        };
        accept(&store, rotation.clone());
        assert!(matches!(refusal_of(&store, rotation), Refusal::RevisionMismatch { .. }));
    }
    let seeds: SharedKeys = store.get(&[key::SHARED_KEYS]).unwrap();
    let ids: Vec<_> = seeds.sealing.iter().map(|key| key.id).collect();
    assert_eq!(ids, [4, 3, 2]);
    assert_eq!(seeds.decoy, cluster_key(0));
}

#[test]
fn the_old_secret_of_an_api_key_does_not_outlive_its_expiry() {
    let (_dir, store) = finalised_store();
    let mut record = OperatorRecord::new("ci", "CI", Role::Editor, [1; 32]);
    record.scope.expires_at = Some(Timestamp(5000));
    accept(&store, command::CreateOperator(record.into()));
    accept(
        &store,
        command::RotateOperator {
            id: "ci".into(),
            secret_hash: [2; 32],
            previous_until: Timestamp(7000),
            expires_at: Some(Timestamp(9000)),
            guessed_seen_by: Default::default(),
        },
    );
    let rotated = store.operator("ci").unwrap();
    assert_eq!(rotated.secret_hash, [2; 32]);
    assert_eq!(rotated.previous_secret, Some(([1; 32], Timestamp(5000))));
    assert_eq!(rotated.scope.expires_at, Some(Timestamp(9000)));
}

#[test]
fn the_use_of_an_api_key_keeps_its_revision() {
    let (_dir, store) = finalised_store();
    let revision = accept(&store, create_operator("ci", Role::Editor));
    accept(&store, command::RecordKeyUse(vec!["deleted".into(), "ci".into()]));
    let used = store.operator("ci").unwrap();
    assert!(used.last_used_at.is_some());
    assert_eq!(used.revision, revision);
    assert!(store.operator("deleted").is_none());
}
