//! Tests of settings in EMQX's form.

use serde_json::{Value, json};

use super::OWN_SETTINGS;
use crate::{BackendInfo, check, kind, kinds};

/// The schemas of the authenticators and sources of EMQX 6.3 have these names.
const EMQX_SETTINGS: &str = "
    acl_claim_name acl_rule_attribute acl_ttl_attribute algorithm all_attribute auth_source base_dn body bootstrap_file
    bootstrap_type checks clientid_override_field cmd collection connect_timeout database disable_prepared_statements
    disconnect_after_expire endpoint filter from headers is_superuser_field iteration_count max_inactive method
    mongo_type oauth2 on_missing_jwt password password_hash_algorithm password_hash_field pool_size public_key
    publish_attribute query query_timeout r_mode redis_type refresh_interval replica_set_name request_timeout salt_field
    secret secret_base64_encoded sentinel sentinel_password sentinel_username server servers srv_record ssl
    subscribe_attribute topology url use_jwks user_id_type username verify_claims limit skip rules";

fn example(kind: &BackendInfo, changes: &Value) -> Value {
    let mut settings = kind.schema["examples"][0].clone();
    for (name, value) in changes.as_object().unwrap() {
        settings[name] = value.clone();
    }
    settings
}

/// Returns the settings that a PUT of `body` would store.
fn put(kind: &BackendInfo, stored: &Value, body: &Value) -> Value {
    let stored = check(kind.mechanism, kind.backend, stored).unwrap();
    let mut sent = body.as_object().unwrap().clone();
    assert_eq!(kind.read_emqx_timeouts(&mut sent), []);
    kind.keep_own_settings(&mut sent, stored.as_object().unwrap());
    check(kind.mechanism, kind.backend, &sent.into()).unwrap()
}

#[test]
fn every_setting_is_either_known_to_emqx_or_kept() {
    for kind in kinds() {
        for (name, schema) in kind.schema["properties"].as_object().unwrap() {
            let is_known = schema["deprecated"] == true || EMQX_SETTINGS.split_whitespace().any(|known| known == name);
            assert_ne!(is_known, OWN_SETTINGS.contains(&name.as_str()), "{name}");
        }
    }
}

#[test]
fn the_shown_settings_of_every_type_can_be_sent_back() {
    for kind in kinds() {
        let stored = check(kind.mechanism, kind.backend, &kind.schema["examples"][0]).unwrap();
        let mut shown = stored.as_object().unwrap().clone();
        BackendInfo::write_emqx_timeouts(&mut shown);
        assert_eq!(put(kind, &stored, &shown.into()), stored);
    }
}

#[test]
fn a_timeout_is_kept_only_in_the_types_where_emqx_lacks_it() {
    for (backend, seconds) in [
        ("postgresql", 2),
        ("redis", 2),
        ("mongodb", 2),
        ("mysql", 5),
        ("ldap", 5),
    ] {
        let kind = kind("password_based", backend).unwrap();
        let stored = example(kind, &json!({"query_timeout": "2s"}));
        let after = put(kind, &stored, &example(kind, &json!({})));
        assert_eq!(after["query_timeout"], seconds, "{backend}");
    }
}

#[test]
fn kept_settings_do_not_prevent_a_change_of_mode() {
    let jwt = kind("jwt", "").unwrap();
    let stored = example(jwt, &json!({"max_stale": "2h", "proxy": "http://proxy.test:1"}));
    let after = put(jwt, &stored, &json!({"algorithm": "hmac-based", "secret": "s"}));
    assert_eq!(after["audience"], "mqtt");

    let ldap = kind("password_based", "ldap").unwrap();
    let stored = example(
        ldap,
        &json!({"ssl": null, "starttls": true, "method": null, "allow_legacy_hashes": false}),
    );
    assert_eq!(put(ldap, &stored, &example(ldap, &json!({})))["starttls"], false);
    assert_eq!(
        put(ldap, &stored, &example(ldap, &json!({"ssl": null})))["starttls"],
        true
    );
}

#[test]
fn oauth2_keeps_its_proxy_and_counts_milliseconds() {
    let http = kind("scram", "http").unwrap();
    let stored = example(http, &json!({"oauth2": {"proxy": "http://proxy.test:1"}}));
    let after = put(http, &stored, &example(http, &json!({"oauth2": {"timeout": "1500"}})));
    assert_eq!(after["oauth2"]["proxy"], "http://proxy.test:1");
    assert_eq!(after["oauth2"]["timeout"], "1500ms");
}
