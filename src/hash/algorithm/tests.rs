//! Tests of `algorithm.rs`.

use serde_json::json;

use super::{Algorithm, StoredHash};

fn invalid_fields(json: serde_json::Value) -> Vec<String> {
    Algorithm::parse(&json)
        .unwrap_err()
        .into_iter()
        .map(|violation| violation.field)
        .collect()
}

#[test]
fn defaults_are_filled_in_and_read_back() {
    for (given, filled) in [
        (json!("sha256"), json!({"name": "sha256", "salt_position": "prefix"})),
        (json!({"name": "bcrypt"}), json!({"name": "bcrypt", "salt_rounds": 10})),
        (
            json!({"name": "bcrypt", "salt_rounds": "6"}),
            json!({"name": "bcrypt", "salt_rounds": 6}),
        ),
        (
            json!({"name": "pbkdf2", "mac_fun": "sha384", "iterations": 4096.0, "dk_length": null}),
            json!({"name": "pbkdf2", "mac_fun": "sha384", "iterations": 4096, "dk_length": 48}),
        ),
        (
            json!({"name": "argon2id"}),
            json!({"name": "argon2id", "memory_kib": 19456, "iterations": 2, "parallelism": 1}),
        ),
        (
            json!({"name": "argon2id", "preset": "hardened"}),
            json!({"name": "argon2id", "memory_kib": 65536, "iterations": 3, "parallelism": 4}),
        ),
    ] {
        let algorithm = Algorithm::parse(&given).unwrap();
        assert_eq!(algorithm.to_json(), filled);
        assert_eq!(Algorithm::parse(&filled).unwrap(), algorithm);
    }
}

#[test]
fn every_violation_is_named_at_once() {
    assert_eq!(
        invalid_fields(json!({"name": "pbkdf2", "mac_fun": "md4", "iterations": 0, "dk_length": 5000, "salt": 1})),
        ["mac_fun", "iterations", "dk_length", "salt"]
    );
    assert_eq!(invalid_fields(json!({"name": "pbkdf2"})), ["mac_fun", "iterations"]);
    assert_eq!(
        invalid_fields(json!({"name": "argon2id", "memory_kib": 2_000_000, "iterations": 101})),
        ["memory_kib", "iterations"]
    );
    assert_eq!(
        invalid_fields(json!({"name": "argon2id", "preset": "default", "iterations": 3})),
        ["preset"]
    );
    assert_eq!(
        invalid_fields(json!({"name": "argon2id", "memory_kib": 1 << 20, "iterations": 5})),
        ["iterations"]
    );
    assert_eq!(
        invalid_fields(json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 10_000_000, "dk_length": 33})),
        ["dk_length"]
    );
    for salt_rounds in [3, 17] {
        assert_eq!(
            invalid_fields(json!({"name": "bcrypt", "salt_rounds": salt_rounds})),
            ["salt_rounds"]
        );
    }
    assert_eq!(
        invalid_fields(json!({"name": "sha256", "salt_position": "middle"})),
        ["salt_position"]
    );
    assert_eq!(invalid_fields(json!({"name": "crc32"})), ["name"]);
    assert_eq!(invalid_fields(json!({})), ["name"]);
    assert_eq!(invalid_fields(json!(7)), [""]);
}

#[test]
fn the_schema_has_a_label_and_bounds_for_every_parameter() {
    let schema = portcullis_model::fields::schema::<Algorithm>();
    let alternatives = schema["oneOf"].as_array().unwrap();
    assert_eq!(alternatives.len(), 8);
    for alternative in alternatives {
        let name = &alternative["title"];
        let properties = alternative["properties"].as_object().unwrap();
        assert_eq!(properties["name"]["const"], *name);
        for (field, property) in properties.iter().filter(|(field, _)| *field != "name") {
            assert!(property["title"].is_string(), "{name} {field}");
            let is_bounded = property["minimum"].is_number() && property["maximum"].is_number();
            assert!(is_bounded || property["enum"].is_array(), "{name} {field}");
            // Required, or follows from the others.
            let has_no_default = ["mac_fun", "iterations", "preset", "dk_length"].contains(&field.as_str());
            assert!(!property["default"].is_null() || has_no_default, "{name} {field}");
        }
    }
}

#[test]
fn settings_against_good_practice_have_warnings() {
    for (given, expected) in [
        (json!("argon2id"), [].as_slice()),
        (json!({"name": "argon2id", "preset": "interactive"}), &[]),
        (json!({"name": "argon2id", "preset": "hardened"}), &[]),
        (
            json!({"name": "argon2id", "memory_kib": 12_287, "iterations": 3}),
            &["12287 KiB"],
        ),
        (json!("bcrypt"), &[]),
        (json!({"name": "bcrypt", "salt_rounds": 12}), &[]),
        (json!({"name": "bcrypt", "salt_rounds": 13}), &["above 12"]),
        (json!({"name": "bcrypt", "salt_rounds": 9}), &["below 10"]),
        (
            json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 600_000}),
            &[],
        ),
        (
            json!({"name": "pbkdf2", "mac_fun": "sha", "iterations": 600_000}),
            &["1300000"],
        ),
        (
            json!({"name": "pbkdf2", "mac_fun": "sha512", "iterations": 210_000, "dk_length": 15}),
            &["`dk_length`"],
        ),
        (json!("sha512"), &["`sha512`"]),
        (
            json!({"name": "sha", "salt_position": "disable"}),
            &["`sha`", "`salt_position`"],
        ),
        (json!({"name": "plain", "salt_position": "disable"}), &["as they are"]),
    ] {
        let warnings = Algorithm::parse(&given).unwrap().warnings();
        assert_eq!(warnings.len(), expected.len(), "{given}: {warnings:?}");
        for (warning, words) in warnings.iter().zip(expected) {
            assert!(warning.contains(words), "{warning}");
        }
    }
}

fn is_made_by(hash: &str, algorithm: &Algorithm) -> bool {
    StoredHash::parse(hash).unwrap().is_made_by(algorithm)
}

#[test]
fn hashes_that_name_their_algorithm_are_imported_with_any_algorithm() {
    let bcrypt = "$2b$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i";
    let argon2id = Algorithm::recommended();
    assert_eq!(argon2id.import(bcrypt, "").unwrap(), bcrypt);
    let six_rounds = Algorithm::parse(&json!({"name": "bcrypt", "salt_rounds": 6})).unwrap();
    assert!(is_made_by(bcrypt, &six_rounds) && !is_made_by(bcrypt, &argon2id));
    assert!(argon2id.import("$9$what", "").is_err() && argon2id.import("abcdef", "").is_err());
}

#[test]
fn plain_passwords_can_look_like_hashes() {
    let plain = Algorithm::parse(&json!("plain")).unwrap();
    let bcrypt = "$2b$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i";
    assert_eq!(plain.import(bcrypt, "").unwrap(), bcrypt);
    for password in [
        "hunter2",
        "$2b$06$hunter2",
        "$money$",
        "{SSHA}",
        "{SHA}hunter2",
        "md5$salt$hunter2",
    ] {
        assert!(is_made_by(&plain.import(password, "").unwrap(), &plain), "{password}");
    }
    assert!(is_made_by(&plain.import(bcrypt, "salt").unwrap(), &plain));
    // No password begins like SCRAM keys, so these are incomplete or have an unsupported mechanism.
    for keys in [
        "SCRAM-SHA-256$4096:c2FsdA==$AAAA",
        "SCRAM-SHA-1$4096:c2FsdA==$AAAA:AAAA",
    ] {
        assert_eq!(plain.import(keys, "").unwrap_err().field, "password_hash");
    }
}

#[test]
fn imported_hashes_and_salts_have_a_maximum_length() {
    let invalid_field = |algorithm, hash: &str, salt: &str| {
        let algorithm = Algorithm::parse(&algorithm).unwrap();
        algorithm.import(hash, salt).err().map(|violation| violation.field)
    };
    let longest = "s".repeat(256);
    let longer = "s".repeat(257);
    let pbkdf2 = json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 1});
    for algorithm in [json!("sha256"), pbkdf2] {
        let hash = "0".repeat(64);
        assert_eq!(invalid_field(algorithm.clone(), &hash, &longest), None);
        assert_eq!(invalid_field(algorithm, &hash, &longer).as_deref(), Some("salt"));
    }
    assert_eq!(invalid_field(json!("plain"), &"p".repeat(1280), &longest), None);
    let refused = Some("password_hash");
    assert_eq!(invalid_field(json!("plain"), &"p".repeat(1281), "").as_deref(), refused);
    assert_eq!(
        invalid_field(json!("sha256"), "{SHA}L55TUjtiq8FBorTWAZ0jy6g129A=", "x").as_deref(),
        Some("salt")
    );
    let long_text = format!("$sha256$prefix${}${}", "A".repeat(4096), "0".repeat(64));
    assert_eq!(invalid_field(json!("sha256"), &long_text, "").as_deref(), refused);
}
