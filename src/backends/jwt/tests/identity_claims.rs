//! The name, the groups and the attributes that claims give a client.

use super::*;

#[tokio::test]
async fn named_claims_replace_the_subject_and_the_attributes() {
    let attributes = json!({"site": "place.id", "floor": "absent"});
    let fixture =
        open_hmac(json!({"username_claim": "device", "groups_claim": "realm.roles", "attribute_claims": attributes}));
    let claims = json!({
        "sub": "other", "device": 17, "place": {"id": "north"}, "realm": {"roles": ["meters", "x,admins", "night shift"]},
        "client_attrs": {"groups": "admins", "floor": "1"},
    });
    let identity = fixture.identity(&token(claims)).await;
    assert_eq!(identity.rule_name(), Some("17"));
    assert_eq!(
        json!(identity.client_attrs),
        json!({"groups": "meters,night shift", "site": "north"})
    );

    let of_scopes = open_hmac(json!({"groups_claim": "scope"}));
    assert_eq!(
        of_scopes
            .identity(&token(json!({"scope": "read write"})))
            .await
            .groups(),
        ["read", "write"]
    );
}

#[tokio::test]
async fn a_token_without_a_usable_name_namespace_or_list_of_groups_is_denied() {
    let fixture =
        open_hmac(json!({"username_claim": "sub", "groups_claim": "roles", "attribute_claims": {"tns": "tenant"}}));
    assert_eq!(
        fixture.says(&token(json!({"sub": "ada", "tenant": "acme"}))).await,
        "allow"
    );
    for claims in [
        json!({"tenant": "acme"}),
        json!({"sub": "", "tenant": "acme"}),
        json!({"sub": ["ada"], "tenant": "acme"}),
        json!({"sub": "ada\0", "tenant": "acme"}),
        json!({"sub": "a".repeat(1025), "tenant": "acme"}),
        json!({"sub": "ada"}),
        json!({"sub": "ada", "tenant": "acme", "roles": {"quarantine": true}}),
    ] {
        assert!(
            fixture
                .says(&token(claims.clone()))
                .await
                .starts_with("deny TOKEN_CLAIM_MISMATCH"),
            "{claims}"
        );
    }
}

#[tokio::test]
async fn the_roles_of_zitadel_are_groups_and_groups_that_entra_id_has_left_out_deny() {
    let roles = "urn:zitadel:iam:org:project:roles";
    let of_zitadel = open_hmac(json!({"groups_claim": roles, "verify_claims": {roles: "meters"}}));
    let with_role = |role: &str| token(json!({roles: {role: {"1001": "example.com"}}}));
    assert_eq!(of_zitadel.identity(&with_role("meters")).await.groups(), ["meters"]);
    assert!(of_zitadel.says(&with_role("other")).await.starts_with("deny"));

    let of_entra_id = open_hmac(json!({"groups_claim": "groups"}));
    let left_out = token(json!({"_claim_names": {"groups": "src1"}}));
    let denied = of_entra_id.says(&left_out).await;
    assert!(
        denied.starts_with("deny") && denied.contains("too many values"),
        "{denied}"
    );
    assert_eq!(open_hmac(json!({})).says(&left_out).await, "allow");
}
