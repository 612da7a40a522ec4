//! Invitations.

use super::*;
use crate::admin::{Caller, invitation_link, op};

async fn invite(admin: &AdminServices, by: &str, name: &str, role: Option<Role>) -> String {
    let caller = Caller::account(by.into(), Role::Admin);
    let call = admin.context.call(op::InviteAccount, caller, WholeCluster).unwrap();
    let invitation = admin.sign_in.invite_account(&call, name, role, "").await.unwrap();
    invitation.token.reveal().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_newest_link_sets_a_password_once_within_a_week() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    let accept = async |name: &str, token: &str| {
        admin
            .sign_in
            .accept_invitation(name, token, &secret(OTHER_PASSWORD))
            .await
    };
    let first = invite(admin, "ann", "bob", Some(Role::Editor)).await;
    assert_eq!(node.sign_in("bob", "").await.unwrap_err(), SignInError::Wrong);
    let expired = invite(admin, "ann", "bob", None).await;
    assert_eq!(fields_at_fault(accept("bob", &first).await), ["token"]);
    node.clock.advance(Duration::from_hours(7 * 24));
    assert_eq!(fields_at_fault(accept("bob", &expired).await), ["token"]);

    let newest = invite(admin, "ann", "bob", None).await;
    let hashes = node.hasher.stats().done;
    for (name, token) in [("ann", newest.as_str()), ("nobody", &newest), ("bob", "")] {
        assert_eq!(fields_at_fault(accept(name, token).await), ["token"], "{name}");
    }
    assert_eq!(node.hasher.stats().done, hashes);
    accept("bob", &invitation_link("https://a", "bob", &newest))
        .await
        .unwrap();
    assert_eq!(fields_at_fault(accept("bob", &newest).await), ["token"]);
    let cookie = node.sign_in("bob", OTHER_PASSWORD).await.unwrap();
    assert_eq!(
        admin.sign_in.session(cookie.reveal()).unwrap().account.role,
        Role::Editor
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_with_a_plus_sign_can_be_invited() {
    let (node, _) = TestNode::with_ann().await;
    let name = "bob+ops@example.com";
    let token = invite(&node.admin, "ann", name, Some(Role::Viewer)).await;
    node.admin
        .sign_in
        .accept_invitation(name, &token, &secret(PASSWORD))
        .await
        .unwrap();
    assert!(node.sign_in(name, PASSWORD).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_replaces_a_password_only_when_it_is_used() {
    let (node, cookie) = TestNode::with_ann().await;
    let token = invite(&node.admin, "ann", "ann", None).await;
    assert!(node.is_open(&cookie) && node.sign_in("ann", PASSWORD).await.is_ok());
    let password = secret(OTHER_PASSWORD);
    node.admin
        .sign_in
        .accept_invitation("ann", &token, &password)
        .await
        .unwrap();
    assert!(!node.is_open(&cookie) && node.sign_in("ann", PASSWORD).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_that_has_left_cannot_come_back_through_its_own_link() {
    let (node, _) = TestNode::with_ann().await;
    node.create_account("bob", Role::Admin).await;
    let token = invite(&node.admin, "bob", "ann", None).await;
    node.admin
        .operators
        .delete_account(&call(), "bob", Vec::new())
        .await
        .unwrap();
    let refused = node
        .admin
        .sign_in
        .accept_invitation("ann", &token, &secret(OTHER_PASSWORD))
        .await;
    assert_eq!(fields_at_fault(refused), ["token"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invited_admin_does_not_replace_the_last_one() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    admin
        .operators
        .delete_operator(&call(), &admin.operators.operators()[0].id)
        .await
        .unwrap();
    invite(admin, "ann", "bob", Some(Role::Admin)).await;
    assert_eq!(
        fields_at_fault(admin.operators.delete_account(&call(), "ann", Vec::new()).await),
        ["name"]
    );
}
