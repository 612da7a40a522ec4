//! Users that are tied to a client ID.

use portcullis_model::auth::{Credentials, Provider as _, Reason, UserRecord, Verdict};
use serde_json::json;

use super::{credentials, open, user};

#[tokio::test]
async fn a_tied_user_needs_its_password_and_then_exactly_its_client_id() {
    let mismatch = Some(Reason::ClientIdMismatch);
    let wrong = Some(Reason::BadUsernameOrPassword);
    for (is_username, name, password, client_id, expected) in [
        (false, "tied", "pw", "pump", None),
        (false, "tied", "pw", "Pump", mismatch),
        (false, "tied", "pw", "pump ", mismatch),
        (false, "tied", "pw", "", mismatch),
        (false, "tied", "no", "valve", wrong),
        (false, "free", "pw", "valve", None),
        (true, "free", "pw", "free", None),
        (true, "free", "pw", "valve", mismatch),
        (true, "free", "pw", "", mismatch),
        (true, "tied", "pw", "pump", None),
        (true, "tied", "pw", "tied", mismatch),
    ] {
        let tied = UserRecord {
            client_id: "pump".to_owned(),
            ..user("pw")
        };
        let settings = json!({"client_id_is_username": is_username, "password_hash_algorithm": {"name": "plain"}});
        let fixture = open(&settings, "main", vec![("tied", tied), ("free", user("pw"))]);
        let credentials = Credentials {
            client_id: client_id.to_owned(),
            ..credentials(name, password)
        };
        let denial = match fixture.provider.authenticate(&credentials).await.unwrap() {
            Verdict::Allow(_) => None,
            Verdict::Deny(rejection) => Some(rejection.reason),
            other => panic!("{other:?}"),
        };
        assert_eq!(denial, expected, "{is_username} {name} {password} `{client_id}`");
    }
}

#[test]
fn client_id_is_username_is_stored_only_if_set_and_then_needs_version_2() {
    let parsed = |is_set| {
        let settings = json!({"client_id_is_username": is_set});
        crate::ParsedSettings::new("password_based", "built_in_database", &settings).unwrap()
    };
    assert!(!parsed(false).text().contains("client_id_is_username"));
    assert_eq!(parsed(false).newer_than(1), None);
    assert_eq!(parsed(true).newer_than(1), Some("client_id_is_username"));
    assert_eq!(parsed(true).newer_than(2), None);
}
