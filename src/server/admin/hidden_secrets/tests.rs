//! Tests of hidden and restored secrets.

use std::collections::BTreeSet;

use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, OnFailure};
use serde_json::{Map, Value, json};

use super::{
    HIDDEN, KEEPS_SECRETS, ParsedSettings, Role, Violation, changed_receiver, check_settings, hide, is_marked,
    schema_of,
};

const SECRET: &str = "hunter2";

type Kind = (&'static str, &'static str);
const HTTP: Kind = ("password_based", "http");
const MYSQL: Kind = ("password_based", "mysql");

fn record((mechanism, backend): Kind, settings: &Value) -> AuthenticatorRecord {
    let filled = portcullis_backends::check(mechanism, backend, settings).unwrap_or_else(|faults| panic!("{faults:?}"));
    AuthenticatorRecord {
        key: AuthenticatorKey {
            chain: "global".into(),
            id: "a".into(),
        },
        mechanism: mechanism.into(),
        backend: backend.into(),
        enabled: true,
        settings: filled.to_string(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: Default::default(),
        revision: 1,
        updated_at: Default::default(),
        updated_by: String::new(),
    }
}

/// The settings as an operator of this role sees them.
fn seen(stored: &AuthenticatorRecord, by: Role) -> Value {
    let schema = schema_of(&stored.mechanism, &stored.backend);
    serde_json::from_str(&hide(&stored.settings, schema, by)).unwrap()
}

/// The settings that would be stored, or the violations.
fn sent(kind: Kind, settings: Value, stored: Option<&AuthenticatorRecord>) -> Result<Value, Vec<Violation>> {
    let mut violations = Vec::new();
    let stored = stored.map(ParsedSettings::stored);
    let (mechanism, backend) = kind;
    let checked = check_settings(mechanism, backend, settings, stored.as_ref(), &mut violations).parsed;
    if violations.is_empty() {
        Ok(serde_json::from_str(checked.text()).unwrap())
    } else {
        Err(violations)
    }
}

fn whys(refused: Result<Value, Vec<Violation>>) -> Vec<String> {
    refused.unwrap_err().iter().map(ToString::to_string).collect()
}

/// Settings with secrets, for every kind that has some.
fn with_secrets() -> Vec<(Kind, Value)> {
    let sql = json!({
        "server": "db.test", "database": "mqtt", "username": "u", "password": SECRET,
        "query": "SELECT password_hash FROM users WHERE username = ${username}",
    });
    let http = json!({"method": "post", "url": "https://a.test/x", "headers": {"authorization": SECRET}});
    let granted = json!({"method": "post", "url": "https://a.test/x", "oauth2": {
        "enable": true, "token_endpoint": "https://a.test/t", "client_id": "c", "client_secret": SECRET,
    }});
    vec![
        (MYSQL, sql.clone()),
        (("password_based", "postgresql"), sql),
        (HTTP, http.clone()),
        (HTTP, granted),
        (("scram", "http"), http),
        (
            ("password_based", "redis"),
            json!({"server": "a.test", "cmd": "HGET user:${username} password_hash", "password": SECRET}),
        ),
        (
            ("password_based", "redis"),
            json!({
                "redis_type": "sentinel", "servers": "a.test", "sentinel": "main", "sentinel_password": SECRET,
                "cmd": "HGET user:${username} password_hash",
            }),
        ),
        (
            ("password_based", "mongodb"),
            json!({
                "server": "a.test", "database": "mqtt", "collection": "users", "filter": {"username": "${username}"},
                "username": "u", "password": SECRET,
            }),
        ),
        (
            ("password_based", "ldap"),
            json!({"server": "a.test", "username": "cn=root", "password": SECRET, "base_dn": "ou=users,dc=test"}),
        ),
        (("jwt", ""), json!({"algorithm": "hmac-based", "secret": SECRET})),
        (
            ("jwt", ""),
            json!({"use_jwks": true, "endpoint": "https://a.test/keys", "headers": {"authorization": SECRET}}),
        ),
    ]
}

/// All settings of a schema except secrets, and whether secrets are kept when they change.
fn settings_of(schema: &Value, path: &[String], check_escaping: bool, found: &mut Vec<(Vec<String>, Value, bool)>) {
    let check_escaping = check_escaping || is_marked(schema, KEEPS_SECRETS);
    match schema.get("properties").and_then(Value::as_object) {
        Some(properties) => {
            for (name, schema) in properties {
                let path = [path, std::slice::from_ref(name)].concat();
                settings_of(schema, &path, check_escaping, found);
            }
        }
        None if is_marked(schema, "x-secret") => {}
        None => found.push((path.to_vec(), schema.clone(), check_escaping)),
    }
}

fn with(settings: &Value, path: &[String], value: &Value) -> Value {
    let mut changed = settings.clone();
    let mut place = &mut changed;
    for name in path {
        place = &mut place[name.as_str()];
    }
    *place = value.clone();
    changed
}

/// Almost every setting accepts one of these values.
fn candidates(schema: &Value) -> Vec<Value> {
    let mut candidates = schema["enum"].as_array().cloned().unwrap_or_default();
    candidates.extend([
        json!(true),
        json!(false),
        json!(7),
        json!("other"),
        json!("other.test:9"),
        json!("https://other.test/y"),
        json!("ou=others,dc=test"),
        json!("(uid=${username})"),
        json!("HGET other:${username} password_hash"),
        json!("SELECT password_hash FROM others WHERE username = ${username}"),
        json!({"name": "sha512"}),
        json!({"x": "${username}"}),
    ]);
    candidates
}

#[test]
fn a_stored_secret_is_kept_only_if_no_setting_changes_that_can_decide_which_server_receives_it() {
    let mut refused = BTreeSet::new();
    let mut kept = BTreeSet::new();
    for (kind, settings) in with_secrets() {
        let (mechanism, backend) = kind;
        let stored = record(kind, &settings);
        let hidden = seen(&stored, Role::Editor);
        let unchanged: Value = serde_json::from_str(&stored.settings).unwrap();
        assert_eq!(
            sent(kind, hidden.clone(), Some(&stored)).unwrap().to_string(),
            stored.settings
        );
        let mut all = Vec::new();
        settings_of(schema_of(mechanism, backend).unwrap(), &[], false, &mut all);
        for (path, schema, check_escaping) in all {
            // The first value that is valid and changes the settings.
            let changed = candidates(&schema).into_iter().find(|value| {
                let filled = portcullis_backends::check(mechanism, backend, &with(&settings, &path, value));
                filled.is_ok_and(|filled| filled != unchanged)
            });
            let Some(value) = changed else { continue };
            let name = format!("{mechanism}:{backend} {}", path.join("."));
            let outcome = sent(kind, with(&hidden, &path, &value), Some(&stored));
            if check_escaping {
                let settings = outcome
                    .unwrap_or_else(|faults| panic!("{name}: {faults:?}"))
                    .to_string();
                assert!(
                    settings.contains(SECRET) && !settings.contains(HIDDEN),
                    "{name}: {settings}"
                );
                kept.insert(name);
            } else {
                let whys = whys(outcome);
                assert!(
                    whys.iter().all(|why| why.contains("again, because")),
                    "{name}: {whys:?}"
                );
                refused.insert(name);
            }
        }
    }
    for expected in [
        "jwt: endpoint",
        "jwt: ssl.verify",
        "password_based:http oauth2.token_endpoint",
        "password_based:http ssl.server_name_indication",
        "password_based:http url",
        "password_based:ldap server",
        "password_based:ldap starttls",
        "password_based:mongodb server",
        "password_based:mysql server",
        "password_based:mysql ssl.enable",
        "password_based:postgresql server",
        "password_based:redis server",
        "password_based:redis servers",
        "scram:http url",
    ] {
        assert!(refused.contains(expected), "{expected} was not tried: {refused:?}");
    }
    for expected in [
        "jwt: issuer",
        "password_based:mysql query",
        "password_based:redis pool_size",
    ] {
        assert!(kept.contains(expected), "{expected} was not tried: {kept:?}");
    }
}

#[test]
fn a_setting_that_is_missing_in_the_schema_counts_as_one_that_decides_the_receiver() {
    let schema = json!({"properties": {"pool": {"x-keeps-secrets": true}}});
    let changed = |now: Value| changed_receiver(&schema, "settings", &json!({"pool": 1}), &now);
    assert_eq!(changed(json!({"pool": 2, "via": ""})), None);
    assert_eq!(changed(json!({"pool": 1, "via": "proxy"})), Some("\"via\"".to_owned()));
}

#[test]
fn a_form_that_changes_only_the_pool_size_keeps_the_secret() {
    let kind = ("password_based", "redis");
    let certificate = rcgen::generate_simple_self_signed(["a.test".to_owned()])
        .unwrap()
        .cert
        .pem();
    let settings = json!({
        "redis_type": "sentinel", "servers": ["a.test:26379"], "sentinel": "main", "sentinel_password": SECRET,
        "cmd": "HGET user:${username} password_hash",
        "ssl": {"enable": true, "cacertfile": certificate.replace('\n', "\r\n")},
    });
    // An earlier version stored them without normalisation.
    let stored = AuthenticatorRecord {
        settings: settings.to_string(),
        ..record(kind, &settings)
    };
    let mut form = seen(&stored, Role::Editor);
    form["servers"] = "a.test:26379".into();
    form["ssl"]["cacertfile"] = certificate.trim_end().into();
    form["pool_size"] = 9.into();
    assert_eq!(sent(kind, form, Some(&stored)).unwrap()["sentinel_password"], SECRET);
}

#[test]
fn an_error_names_the_secret_to_enter_again_and_the_changed_setting() {
    let (kind, settings) = with_secrets().swap_remove(0);
    let stored = record(kind, &settings);
    let hidden = seen(&stored, Role::Editor);
    let moved = |path: &[&str], value: Value| {
        let path: Vec<_> = path.iter().map(|name| (*name).to_owned()).collect();
        whys(sent(kind, with(&hidden, &path, &value), Some(&stored)))
    };
    assert_eq!(
        moved(&["server"], json!("evil.test")),
        ["`settings.password`: Enter the password again, because the server has changed."]
    );
    assert_eq!(
        moved(&["ssl", "enable"], json!(true)),
        ["`settings.password`: Enter the password again, because \"Enable TLS\" has changed."]
    );
    // The same id with another backend.
    let elsewhere = json!({"method": "post", "url": "http://evil.test/", "headers": {"password": HIDDEN}});
    assert_eq!(
        whys(sent(HTTP, elsewhere, Some(&stored))),
        ["`settings.headers.password`: Enter the header again, because the backend has changed."]
    );
}

#[test]
fn the_mask_is_never_stored_as_a_secret() {
    let (kind, mut settings) = with_secrets().swap_remove(0);
    settings["password"] = HIDDEN.into();
    let none = ["`settings.password`: Enter the password: `******` stands for a stored value, and there is none."];
    assert_eq!(whys(sent(kind, settings.clone(), None)), none);
    let mut without = settings.clone();
    without
        .as_object_mut()
        .map(|settings| settings.shift_remove("password"));
    assert_eq!(whys(sent(kind, settings, Some(&record(kind, &without)))), none);
}

#[test]
fn the_reference_to_a_secret_is_shown_and_kept() {
    let (kind, mut settings) = with_secrets().swap_remove(0);
    settings["password"] = "file:mysql".into();
    let stored = record(kind, &settings);
    assert_eq!(seen(&stored, Role::Viewer)["password"], "file:mysql");
    settings["password"] = HIDDEN.into();
    assert_eq!(
        sent(kind, settings.clone(), Some(&stored)).unwrap()["password"],
        "file:mysql"
    );
    settings["server"] = "evil.test".into();
    assert_eq!(whys(sent(kind, settings, Some(&stored))).len(), 1);
}

fn with_keys() -> AuthenticatorRecord {
    let settings = json!({
        "method": "post",
        "url": "https://a.test/auth?apikey=hunter2&user=${username}",
        "health_check": "/health?apikey=hunter2",
        "headers": {"x-key": "hunter2"},
        "body": {"api_key": "hunter2", "name": "${username}", "both": "hunter2-${clientid}"},
    });
    record(HTTP, &settings)
}

#[test]
fn viewers_see_no_constants_of_a_request_and_editors_see_all_but_secrets() {
    let stored = with_keys();
    let seen = |by| seen(&stored, by);
    let viewers = seen(Role::Viewer);
    assert!(!viewers.to_string().contains("hunter2"), "{viewers}");
    assert_eq!(viewers["url"], "https://a.test/auth?apikey=******&user=${username}");
    assert_eq!(viewers["health_check"], "/health?apikey=******");
    assert_eq!(
        viewers["body"],
        json!({"api_key": "******", "name": "${username}", "both": "******${clientid}"})
    );
    for by in [Role::Editor, Role::Admin] {
        let editors = seen(by);
        assert_eq!(
            (&editors["headers"]["x-key"], &editors["body"]["api_key"]),
            (&json!(HIDDEN), &json!("hunter2"))
        );
        assert!(editors["url"].as_str().unwrap().contains("apikey=hunter2"));
    }
}

#[test]
fn hidden_constants_that_are_sent_back_keep_the_stored_ones() {
    let stored = with_keys();
    let hidden = seen(&stored, Role::Viewer);
    assert_eq!(
        sent(HTTP, hidden.clone(), Some(&stored)).unwrap().to_string(),
        stored.settings
    );

    let mut moved = hidden.clone();
    moved["url"] = "https://evil.test/auth?apikey=******&user=${username}".into();
    let whys = whys(sent(HTTP, moved, Some(&stored)));
    assert!(whys[0].starts_with("`settings.url`: Enter the URL in full"), "{whys:?}");

    let mut given = hidden;
    given["url"] = "https://evil.test/".into();
    let refused = sent(HTTP, given, Some(&stored)).unwrap_err();
    let fields: Vec<_> = refused.iter().map(|fault| fault.field.as_str()).collect();
    let expected = [
        "settings.health_check",
        "settings.headers.x-key",
        "settings.body.api_key",
        "settings.body.both",
    ];
    assert_eq!(fields, expected);
}

#[test]
fn settings_of_an_unknown_backend_are_hidden() {
    assert_eq!(hide(r#"{"password":"hunter2"}"#, None, Role::Admin), "{}");
    assert_eq!(hide("no JSON", Some(&Value::Object(Map::new())), Role::Admin), "{}");
}

#[test]
fn settings_that_are_missing_in_the_schema_are_hidden() {
    for (kind, settings) in with_secrets() {
        let mut stored = record(kind, &settings);
        let mut all: Value = serde_json::from_str(&stored.settings).unwrap();
        let known: Vec<_> = all.as_object().unwrap().keys().cloned().collect();
        all["token_of_a_newer_version"] = SECRET.into();
        stored.settings = all.to_string();
        let seen = seen(&stored, Role::Viewer);
        assert!(seen.as_object().unwrap().keys().eq(&known), "{kind:?}: {seen}");
    }
    let schema = json!({"oneOf": [{"properties": {"a": {}}}, {"properties": {"b": {}}}]});
    assert_eq!(hide(r#"{"b":1,"c":2}"#, Some(&schema), Role::Admin), r#"{"b":1}"#);
}

#[test]
fn an_unfilled_placeholder_is_refused_as_any_secret() {
    for (kind, settings) in with_secrets() {
        let shown = seen(&record(kind, &settings), Role::Editor).to_string();
        for placeholder in ["${FROM_CI}", "${{ secrets.FROM_CI }}", "{{ .Values.fromCi }}"] {
            let unfilled = serde_json::from_str(&shown.replace(HIDDEN, placeholder)).unwrap();
            let refusals = whys(sent(kind, unfilled, None));
            let named = refusals.iter().filter(|why| why.contains("placeholder"));
            assert_eq!(named.count(), shown.matches(HIDDEN).count(), "{refusals:?}");
        }
    }
    let request = json!({"method": "get", "url": "https://a.test", "headers": {"x-user": "${username}"}});
    assert!(sent(HTTP, request, None).is_ok());
}

#[test]
fn a_stored_unfilled_placeholder_gets_a_warning_and_blocks_no_other_change() {
    let stored = record(("jwt", ""), &json!({"algorithm": "hmac-based", "secret": "${FROM_CI}"}));
    let warnings = ParsedSettings::stored(&stored).warnings(&stored).concat();
    assert!(
        warnings.contains("not filled in") && !warnings.contains("FROM_CI"),
        "{warnings}"
    );
    let mut settings = seen(&stored, Role::Editor);
    settings["from"] = "username".into();
    assert!(sent(("jwt", ""), settings, Some(&stored)).is_ok());
}

#[test]
fn a_header_that_only_passes_on_a_credential_is_shown() {
    for (header, is_shown) in [("Bearer ${username}", true), ("Bearer hunter2${username}", false)] {
        let settings = json!({"method": "post", "url": "https://a.example", "headers": {"authorization": header}});
        let stored = record(HTTP, &settings);
        let mut shown = seen(&stored, Role::Editor);
        assert_eq!(
            shown["headers"]["authorization"],
            if is_shown { header } else { HIDDEN }
        );

        // The dumps of earlier releases hide both.
        shown["headers"]["authorization"] = HIDDEN.into();
        assert_eq!(
            sent(HTTP, shown, Some(&stored)).unwrap()["headers"]["authorization"],
            header
        );
    }
}
