//! The settings of authenticators, and their effect on other operations.

use portcullis_client::pb::v1::ApplyRequest;
use portcullis_model::auth::{Credentials, RequestedNamespace, UserOwner};
use serde_json::json;

use super::{TestNode, call, fields_at_fault, options, secret};
use crate::admin::authenticators::create::check_draft;
use crate::admin::{
    AuthenticatorDraft, AuthenticatorPatch, Call, ClusterView, DeclaredChain, DeclaredState, NewPassword, UserDraft,
};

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
    let (node, _) = TestNode::start().await;
    node.admin
        .configuration
        .apply_configuration(&call(), state(), &request)
        .await
        .unwrap();

    // A new cluster finalises itself, so the plan gets a store that is still at the first version.
    let unfinalised = TestNode::without_cluster().await;
    let admin = node.admin_with_store_of(&unfinalised);
    let fields = fields_at_fault(
        admin
            .configuration
            .apply_configuration(&call(), state(), &request)
            .await,
    );
    assert_eq!(fields.len(), 1, "{fields:?}");
    assert!(fields[0].ends_with("settings.namespace_separator"), "{fields:?}");
}

#[tokio::test]
async fn an_authenticator_that_needs_a_newer_cluster_version_is_not_restored() {
    let restore = |node: &TestNode| {
        let old = check_draft(database_with_separator(), |_| None).unwrap().record;
        let present = node.admin.context.store.authenticator(&old.key);
        node.admin
            .versions
            .restore_authenticator(old, present, &mut options(), &mut Vec::new())
    };
    let unfinalised = TestNode::without_cluster().await;
    assert_eq!(fields_at_fault(restore(&unfinalised)), ["settings.namespace_separator"]);
    let (finalised, _) = TestNode::start().await;
    restore(&finalised).unwrap();
}

#[tokio::test]
async fn the_user_of_a_client_is_looked_up_in_its_namespace() {
    let (node, cookie) = TestNode::with_ann().await;
    let draft = database_with_separator();
    let creation = Call::system(draft.key());
    let key = node
        .admin
        .authenticators
        .create_authenticator(&creation, draft)
        .await
        .unwrap()
        .record
        .key;
    for (namespace, name) in [("", "ada"), ("acme", "bob")] {
        let user = UserDraft {
            user_id: name.into(),
            password: NewPassword {
                password: Some(secret("pw")),
                ..NewPassword::default()
            },
            ..UserDraft::default()
        };
        let creation = Call::system(UserOwner::new(&key, namespace));
        node.admin.users.create_user(&creation, Box::new(user)).await.unwrap();
    }

    let caller = node.admin.sign_in.session(cookie.reveal()).unwrap().caller();
    let view = ClusterView::new(&node.admin, caller).unwrap();
    for (namespace, name, expected) in [
        ("acme", "bob", Some(true)),
        ("acme", "ada", Some(false)),
        ("", "bob", Some(false)),
        ("", "acme:bob", Some(true)),
        ("without-users", "ada", Some(true)),
        ("acme", "", None),
    ] {
        let client = Credentials {
            username: name.into(),
            namespace: RequestedNamespace {
                name: namespace.into(),
                is_from_key: false,
            },
            ..Credentials::default()
        };
        assert_eq!(
            view.has_user_of_client(&key, &client),
            expected,
            "{name} in {namespace}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn values_that_were_filled_in_follow_the_setting_that_they_came_from() {
    let (node, _) = TestNode::start().await;
    let admin = &node.admin;
    let by_issuer = json!({"mechanism": "jwt", "issuer": "https://old.test"});
    let by_endpoint =
        json!({"mechanism": "jwt", "issuer": "https://old.test", "use_jwks": true, "endpoint": "https://keys.test"});
    let by_secret = json!({"mechanism": "jwt", "algorithm": "hmac-based", "secret": "s"});
    let by_bind = json!({
        "mechanism": "password_based", "backend": "ldap", "server": "ldap.test", "username": "u", "password": "p",
        "base_dn": "uid=${username}", "method": {"type": "bind"},
    });
    let document = |host| json!(format!("https://{host}/.well-known/openid-configuration"));
    let to_secret = json!({"use_jwks": false, "endpoint": "", "algorithm": "hmac-based", "secret": "s"});
    let cases = [
        (
            &by_issuer,
            json!({"issuer": "https://new.test"}),
            "/endpoint",
            document("new.test"),
        ),
        (
            &by_issuer,
            json!({"issuer": ["https://new.test", "https://old.test"]}),
            "/endpoint",
            document("old.test"),
        ),
        (
            &by_endpoint,
            json!({"issuer": "https://new.test"}),
            "/endpoint",
            json!("https://keys.test"),
        ),
        (&by_issuer, to_secret, "/secret_base64_encoded", json!(false)),
        (
            &by_secret,
            json!({"algorithm": null, "secret": "", "issuer": "https://new.test"}),
            "/endpoint",
            document("new.test"),
        ),
        (
            &by_bind,
            json!({"method": {"type": "hash", "bind_password": "${password}"}}),
            "/method/password_attribute",
            json!("userPassword"),
        ),
    ];
    for (number, (first, change, field, expected)) in cases.into_iter().enumerate() {
        let draft = |settings: &serde_json::Value| AuthenticatorDraft {
            id: format!("case-{number}"),
            mechanism: first["mechanism"].as_str().unwrap().into(),
            backend: first["backend"].as_str().unwrap_or_default().into(),
            settings: settings.as_object().cloned().unwrap(),
            ..AuthenticatorDraft::default()
        };
        let key = draft(first).key();
        admin
            .authenticators
            .create_authenticator(&Call::system(key.clone()), draft(first))
            .await
            .unwrap();
        let read = |settings: &str| serde_json::from_str::<serde_json::Value>(settings).unwrap();
        let mut settings = read(&admin.context.store.authenticator(&key).unwrap().settings);
        settings
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().cloned().unwrap());

        let tested = admin.authenticators.record_to_test("ann", draft(&settings)).unwrap();
        assert_eq!(read(&tested.settings).pointer(field), Some(&expected), "{change}");
        let patch = AuthenticatorPatch {
            settings: settings.as_object().cloned(),
            ..AuthenticatorPatch::default()
        };
        admin
            .authenticators
            .update_authenticator(&Call::system(key.clone()), patch)
            .await
            .unwrap();
        assert_eq!(
            admin.context.store.authenticator(&key).unwrap().settings,
            tested.settings
        );
    }
}
