//! The first API key of a cluster.

use portcullis_store::{Command, Role, command};

use super::TestNode;
use crate::admin::access::{WholeCluster, op};
use crate::admin::{AdminError, Caller, CallerKind};

#[tokio::test]
async fn the_first_key_cannot_have_the_name_of_the_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let key_file = folder.path().join("admin.key");
    let key = format!("pck_system_{}", "a".repeat(64));
    portcullis_store::disk::write_private(&key_file, key.as_bytes()).unwrap();
    let node = TestNode::with_first_key_file(&key_file).await;

    let error = node.admin.nodes.init_cluster(&node.init_key).await.unwrap_err();
    assert!(matches!(error, AdminError::Precondition(why) if why.contains("reserved for the nodes")));
    assert!(!node.admin.context.store.has_operators());
}

#[tokio::test]
async fn an_older_key_with_the_name_of_the_nodes_needs_its_role() {
    let (node, _) = TestNode::start().await;
    let caller = Caller {
        id: "system".into(),
        role: Role::Admin,
        scope: Default::default(),
        kind: CallerKind::ApiKey { secret_hash: [1; 32] },
    };
    let call = node.admin.context.call(op::CreateKey, caller, WholeCluster).unwrap();
    let command = Command::from(command::DeleteOperator { id: "other".into() });
    assert_eq!(command.required_role(&call.options), Some(Role::Admin));
}
