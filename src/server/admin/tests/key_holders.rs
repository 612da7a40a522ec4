//! The API keys that an account has seen.

use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::KeyScope;
use portcullis_store::{OperatorRecord, command};

use super::*;
use crate::admin::{Caller, op};

fn account(name: &str) -> Caller {
    Caller::account(name.into(), Role::Admin)
}

async fn create_key(admin: &AdminServices, by: Caller, name: &str, role: Role) -> Caller {
    let call = admin.context.call(op::CreateKey, by, WholeCluster).unwrap();
    let created = admin
        .operators
        .create_operator(&call, name, role, KeyScope::default(), None);
    let key = created.await.unwrap().api_key.unwrap();
    admin
        .operators
        .authenticate(key.reveal(), [127, 0, 0, 1].into())
        .unwrap()
}

async fn rotate(admin: &AdminServices, by: Caller, key: &Caller) {
    let call = admin.context.call(op::RotateKey, by, WholeCluster).unwrap();
    let rotated = admin.operators.rotate_operator(&call, &key.id, Duration::ZERO, None);
    rotated.await.unwrap();
}

fn keys_of(admin: &AdminServices, name: &str) -> Vec<String> {
    let keys = admin.operators.keys_of_account(&call::<op::ListAccounts>(), name);
    let mut names: Vec<_> = keys.iter().map(|key| key.name.clone()).collect();
    names.sort();
    names
}

fn warnings(admin: &AdminServices) -> Vec<String> {
    let findings = admin.operators.check_exposed_secrets().into_iter();
    let warnings = findings.filter(|finding| finding.severity() == Severity::Warning);
    warnings.map(|finding| format!("{finding:?}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_holds_the_keys_whose_present_secret_it_has_seen() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    node.create_account("bob", Role::Admin).await;
    let script = create_key(admin, account("bob"), "script", Role::Admin).await;
    let child = create_key(admin, script.clone(), "child", Role::Editor).await;
    let broker = create_key(admin, account("ann"), "broker", Role::Client).await;
    assert_eq!(keys_of(admin, "BOB"), ["child", "script"]);

    rotate(admin, account("bob"), &broker).await;
    rotate(admin, account("ann"), &child).await;
    rotate(admin, script.clone(), &script).await;
    assert_eq!(keys_of(admin, "bob"), ["broker", "script"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kept_key_of_a_deleted_account_is_named_until_another_operator_rotates_it() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    node.create_account("bob", Role::Admin).await;
    let deleted = create_key(admin, account("bob"), "deleted", Role::Admin).await;
    let kept = create_key(admin, account("bob"), "kept", Role::Admin).await;
    create_key(admin, account("bob"), "broker", Role::Client).await;
    assert_eq!(admin.operators.check_exposed_secrets(), []);

    let with_unknown = vec![deleted.id.clone(), "unknown".to_owned()];
    assert!(
        admin
            .operators
            .delete_account(&call(), "bob", with_unknown)
            .await
            .is_err()
    );
    assert!(admin.context.store.account("bob").is_some() && admin.operators.is_still_valid(&deleted));
    let key_ids = vec![deleted.id.clone()];
    admin.operators.delete_account(&call(), "bob", key_ids).await.unwrap();
    assert!(!admin.operators.is_still_valid(&deleted) && admin.operators.is_still_valid(&kept));

    node.clock.advance(Duration::from_secs(3600));
    node.create_account("bob", Role::Viewer).await;
    let named = warnings(admin);
    assert!(
        named.len() == 1 && named[0].contains("`bob` has seen it, and is gone"),
        "{named:?}"
    );
    rotate(admin, account("ann"), &kept).await;
    assert_eq!(warnings(admin), [""; 0]);
    assert_eq!(
        admin.operators.check_exposed_secrets().len(),
        1,
        "the key of the broker gets a note"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_of_an_earlier_release_counts_for_the_account_that_held_its_maker_then() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    node.create_account("bob", Role::Admin).await;
    // These writes lack the record, as those of release 0.4.0 do.
    let create = async |by: &str, id: &str| {
        node.clock.advance(Duration::from_secs(1));
        let key = OperatorRecord::new(id, id, Role::Admin, [1; 32]);
        let command = command::CreateOperator(key.into());
        admin.context.write(&WriteOptions::by(by), command).await.unwrap();
    };
    create("bob", "pipeline").await;
    create("pipeline", "laptop").await;
    node.clock.advance(Duration::from_secs(1));
    let call = admin.context.call(op::RotateKey, account("ann"), WholeCluster).unwrap();
    let rotated = admin
        .operators
        .rotate_operator(&call, "pipeline", Duration::from_secs(600), None);
    rotated.await.unwrap();
    create("pipeline", "later").await;
    assert_eq!(keys_of(admin, "bob"), ["laptop"]);
    assert_eq!(keys_of(admin, "ann"), ["later", "pipeline"]);

    admin
        .operators
        .delete_account(&super::call(), "bob", Vec::new())
        .await
        .unwrap();
    let named = admin.operators.secrets_exposed_to(&call, "bob").join("\n");
    assert!(named.starts_with("API key laptop: `bob` has seen it"), "{named}");
    assert!(named.contains("previous secret of API key pipeline"), "{named}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_name_of_a_former_account_deletes_its_keys() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    node.create_account("bob", Role::Admin).await;
    let key = create_key(admin, account("bob"), "script", Role::Admin).await;
    admin
        .operators
        .delete_account(&call(), "bob", Vec::new())
        .await
        .unwrap();
    let delete = async |name| {
        admin
            .operators
            .delete_account(&call(), name, vec![key.id.clone()])
            .await
    };
    assert_eq!(delete("bbo").await, Err(AdminError::not_found("account", "bbo")));
    assert!(admin.operators.is_still_valid(&key));
    delete("BOB").await.unwrap();
    assert!(!admin.operators.is_still_valid(&key));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_ends_the_invitations_of_a_key_and_its_deletion_names_the_keys_that_it_has_made() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    let key = create_key(admin, account("ann"), "script", Role::Admin).await;
    create_key(admin, key.clone(), "child", Role::Editor).await;
    let inviting = admin
        .context
        .call(op::InviteAccount, key.clone(), WholeCluster)
        .unwrap();
    let invited = admin
        .sign_in
        .invite_account(&inviting, "eve", Some(Role::Admin), "")
        .await;
    rotate(admin, account("ann"), &key).await;
    let token = invited.unwrap().token;
    let accepted = admin
        .sign_in
        .accept_invitation("eve", token.reveal(), &secret(PASSWORD))
        .await;
    assert_eq!(fields_at_fault(accepted), ["token"]);

    assert_eq!(warnings(admin), [""; 0]);
    admin.operators.delete_operator(&call(), &key.id).await.unwrap();
    assert!(warnings(admin).concat().contains("API key child"));
}
