//! Data keys and API keys as time passes.

use super::*;

#[tokio::test]
async fn the_data_key_is_replaced_after_90_days_and_late_rewrites_undo_no_change() {
    let (node, _) = TestNode::with_ann().await;
    let store = &node.admin.context.store;
    let old = store.open_keys().unwrap();
    node.clock.advance(Duration::from_secs(90 * 24 * 3600));
    let mut applied = store.watch_applied();
    let is_done = applied.wait_for(|_| store.wrapped_keys().unwrap().version == old.wrapped.version + 2);
    tokio::time::timeout(TIMEOUT, is_done).await.unwrap().unwrap();
    assert!(store.accounts()[0].password.expose().starts_with("sealed:1:2:"));
    node.sign_in("ann", PASSWORD).await.unwrap();

    node.cluster.rotate_root_key(&options(), false).await.unwrap();
    let late = store.reencrypted_records(&store.open_keys().unwrap(), &[]).unwrap();
    let patch = AccountPatch {
        password: Some(secret(OTHER_PASSWORD)),
        role: None,
    };
    node.admin
        .operators
        .update_account(&call(), "ann", patch)
        .await
        .unwrap();
    node.admin
        .context
        .write(&options(), portcullis_store::command::RewriteRecords(late))
        .await
        .unwrap();
    node.sign_in("ann", OTHER_PASSWORD).await.unwrap();
}

#[tokio::test]
async fn the_use_of_an_api_key_is_written_once_a_day() {
    let (node, _) = TestNode::start().await;
    let created = node
        .admin
        .operators
        .create_operator(&call(), "broker", Role::Client, Default::default(), None)
        .await
        .unwrap();
    for (hours, expected) in [(0, 0), (1, 0), (24, 25)] {
        node.clock.advance(Duration::from_secs(hours * 3600));
        node.admin
            .operators
            .authenticate(created.api_key.as_ref().unwrap().reveal(), [127, 0, 0, 1].into())
            .unwrap();
        node.admin.operators.record_key_use().await;
        assert_eq!(
            node.admin
                .context
                .store
                .operator(&created.operator.id)
                .unwrap()
                .last_used_at
                .unwrap()
                .0,
            BEGIN + expected * 3_600_000
        );
    }
}
