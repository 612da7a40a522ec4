//! The settings of authenticators, and their effect on other operations.

use portcullis_client::pb::v1::ApplyRequest;
use serde_json::json;

use super::{TestNode, call, fields_at_fault, options};
use crate::admin::authenticators::create::check_draft;
use crate::admin::{AuthenticatorDraft, DeclaredChain, DeclaredState};

/// The separator needs cluster version 2.
fn database_with_separator() -> AuthenticatorDraft {
    let settings = json!({"password_hash_algorithm": {"name": "sha256"}, "namespace_separator": ":"});
    AuthenticatorDraft {
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        settings: settings.as_object().cloned().unwrap(),
        ..AuthenticatorDraft::default()
    }
}

#[tokio::test]
async fn apply_refuses_an_authenticator_that_needs_a_newer_cluster_version() {
    let state = || DeclaredState {
        chains: vec![DeclaredChain {
            name: "global".into(),
            authenticators: vec![database_with_separator()],
            ..DeclaredChain::default()
        }],
        ..DeclaredState::default()
    };
    let request = ApplyRequest {
        dry_run: true,
        ..ApplyRequest::default()
    };
    let (mut node, _) = TestNode::start().await;
    node.admin
        .apply_configuration(&call(), state(), &request)
        .await
        .unwrap();

    // A new cluster finalises itself, so the plan gets a store that is still at the first version.
    let unfinalised = TestNode::without_cluster().await;
    node.admin.store = unfinalised.admin.store.clone();
    let fields = fields_at_fault(node.admin.apply_configuration(&call(), state(), &request).await);
    assert_eq!(fields.len(), 1, "{fields:?}");
    assert!(fields[0].ends_with("settings.namespace_separator"), "{fields:?}");
}

#[tokio::test]
async fn an_authenticator_that_needs_a_newer_cluster_version_is_not_restored() {
    let restore = |node: &TestNode| {
        let old = check_draft(database_with_separator(), |_| None).unwrap().record;
        node.admin.restore_authenticator(old, &mut options(), &mut Vec::new())
    };
    let unfinalised = TestNode::without_cluster().await;
    assert_eq!(fields_at_fault(restore(&unfinalised)), ["settings.namespace_separator"]);
    let (finalised, _) = TestNode::start().await;
    restore(&finalised).unwrap();
}
