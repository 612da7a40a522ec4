//! What each backend must return, for forms and help: a title, and names with their meaning.

use serde_json::{Value, json};

/// What an account or a response can grant a client.
const GRANTS: [(&str, &str); 6] = [
    ("groups", "Names of groups, as a list or with commas."),
    ("is_superuser", "`true` or `1` bypasses all permission checks."),
    ("expire_at", "When the login ends, in seconds since 1970."),
    ("acl", "Permission rules, as JSON."),
    ("client_attrs", "Attributes, as a JSON object."),
    ("clientid_override", "Replaces the client ID."),
];

fn list(title: &str, own: &[(&str, &str)], shared: &[(&str, &str)]) -> Value {
    let names: Vec<_> = own.iter().chain(shared).collect();
    json!({"title": title, "names": names})
}

/// The fields of a row, a document or a hash of Redis.
pub(crate) fn account(title: &str) -> Value {
    let own = [
        (
            "password_hash",
            "Required. Hexadecimal, or like `$2b$…` with its algorithm.",
        ),
        ("salt", "Needed if the hash does not contain its salt."),
    ];
    list(title, &own, &GRANTS)
}

pub(crate) fn http_response() -> Value {
    let result = "Required: `allow`, `deny`, or `ignore` for the next step. Status 204 means `allow`; 401, 403 and 404 mean `ignore`.";
    list("Response: JSON, status 200", &[("result", result)], &GRANTS)
}

pub(crate) fn scram_response() -> Value {
    let own = [
        ("stored_key", "Required. Hexadecimal. Status 404 means an unknown user."),
        ("server_key", "Required. Hexadecimal."),
        ("salt", "Required. Hexadecimal."),
    ];
    list("Response: JSON, status 200", &own, &GRANTS)
}

pub(crate) fn token() -> Value {
    let own = [
        ("exp", "When the token expires, in seconds since 1970."),
        ("nbf", "When the token becomes valid, in seconds since 1970."),
    ];
    let shared: Vec<_> = GRANTS
        .into_iter()
        .filter(|(name, _)| !["expire_at", "groups"].contains(name))
        .collect();
    list("Optional claims", &own, &shared)
}

pub(crate) fn ldap_entry() -> Value {
    let own = [
        (
            "userPassword",
            "A hash such as `{SSHA}…`, unless a bind checks the password.",
        ),
        ("isSuperuser", "`TRUE` bypasses all permission checks."),
        ("isEnabled", "`FALSE` denies the client."),
        ("clientIdOverride", "Replaces the client ID."),
    ];
    list("Attributes", &own, &[])
}

/// The fields of a row or a document of a rule source.
pub(crate) fn rules(title: &str) -> Value {
    let own = [
        ("permission", "Required: `allow` or `deny`."),
        ("action", "Required: `publish`, `subscribe` or `all`."),
        ("topic", "Required. A filter, which may have placeholders."),
        ("qos", "The levels that the rule is for, such as `0,1`."),
        ("retain", "`true` or `false`, if the rule is only for such messages."),
    ];
    list(title, &own, &[])
}

pub(crate) fn redis_rules() -> Value {
    let own = [
        ("field", "A topic filter that the client may use."),
        (
            "value",
            "`publish`, `subscribe` or `all`; or JSON with `action`, `qos` and `retain`.",
        ),
    ];
    list("Hash", &own, &[])
}

pub(crate) fn http_decision() -> Value {
    let result =
        "Required: `allow`, `deny`, or `ignore` for the later rules. Status 204 means `allow`, and 403 means `deny`.";
    list("Response: JSON, status 200", &[("result", result)], &[])
}
