//! Tests that each format is recognised, verified and imported.

mod fixtures;

use proptest::prelude::{any, prop_assert, proptest};
use serde_json::json;

use self::fixtures::{HORSE, PASSLIB, PHC, fixtures};
use super::{MD5_CRYPT, algorithm_name, names_algorithm, weakness};
use crate::{Algorithm, StoredHash};

fn verify(stored: &StoredHash, password: &str) -> bool {
    stored.verify(password.as_bytes(), &mut Vec::new()).unwrap()
}

fn algorithms() -> Vec<Algorithm> {
    [
        json!("argon2id"),
        json!("bcrypt"),
        json!("plain"),
        json!("sha512"),
        json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 1000}),
    ]
    .map(|settings| Algorithm::parse(&settings).unwrap())
    .into()
}

#[test]
fn hashes_of_other_programs_verify_only_their_password() {
    for (text, (stored_text, name, weak)) in fixtures() {
        let stored = StoredHash::parse(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(verify(&stored, HORSE), "{text}");
        for wrong in ["correct horsf", "correct hors", "correct horse ", ""] {
            assert!(!verify(&stored, wrong), "{text}: {wrong:?}");
        }
        assert_eq!(
            (algorithm_name(stored_text), weakness(stored_text)),
            (name, weak),
            "{text}"
        );
        assert_eq!((algorithm_name(&text), weakness(&text)), (name, weak), "{text}");
    }
}

#[test]
fn hashes_of_other_programs_are_imported_with_any_algorithm() {
    for (text, (stored_text, ..)) in fixtures() {
        for algorithm in algorithms() {
            assert_eq!(algorithm.import(&text, "").as_deref(), Ok(stored_text), "{algorithm:?}");
            assert_eq!(
                algorithm.import(stored_text, "").as_deref(),
                Ok(stored_text),
                "{algorithm:?}"
            );
        }
    }
}

#[test]
fn new_hashes_verify_their_password_and_can_be_imported_with_any_algorithm() {
    for (name, settings) in [
        ("plain", json!("plain")),
        ("md5", json!({"name": "md5", "salt_position": "suffix"})),
        ("sha", json!("sha")),
        ("sha256", json!({"name": "sha256", "salt_position": "disable"})),
        ("sha512", json!("sha512")),
        ("bcrypt", json!({"name": "bcrypt", "salt_rounds": 4})),
        (
            "pbkdf2-sha1",
            json!({"name": "pbkdf2", "mac_fun": "sha", "iterations": 2}),
        ),
        (
            "argon2id",
            json!({"name": "argon2id", "memory_kib": 8, "iterations": 1}),
        ),
    ] {
        let algorithm = Algorithm::parse(&settings).unwrap();
        let hash = || algorithm.hash(HORSE.as_bytes(), &mut Vec::new()).unwrap();
        let text = hash();
        let other = hash();
        assert_eq!(text != other, !["plain", "sha256"].contains(&name), "{name}");
        let stored = StoredHash::parse(&text).unwrap();
        assert!(verify(&stored, HORSE) && !verify(&stored, "other"), "{name}");
        assert!(!verify(&algorithm.dummy(), HORSE), "{name}");
        assert!(stored.is_made_by(&algorithm), "{name}");
        assert_eq!((algorithm_name(&text), weakness(&text)), (name, None));
        for algorithm in algorithms() {
            assert_eq!(algorithm.import(&text, "").as_ref(), Ok(&text), "{algorithm:?}");
        }
    }
}

/// RFC 2307 (recomputed), passlib's documentation, and the self-test of mosquitto-auth-plug.
#[test]
fn published_hashes_verify_their_password() {
    for (text, password) in [
        ("{MD5}X03MO1qnZdYdgyfeuILPmQ==", "password"),
        ("{SHA}2jmj7l5rSw0yVb/vlWAYkK/YBwk=", ""),
        ("{SHA256}XohImNooBHFR0OVvjcYpJ3NgPQ1qq73WKhHvch0VQtg=", "password"),
        (
            "$pbkdf2-sha256$6400$.6UI/S.nXIk8jcbdHx3Fhg$98jZicV16ODfEsEZeYPGHU3kbrUrvUEXOPimVSQDD44",
            "password",
        ),
        (
            "$scrypt$ln=16,r=8,p=1$aM15713r3Xsvxbi31lqr1Q$nFNh2CVHVjNldFVKDHDlm4CbdRSCdEBsjjJxD+iCs5E",
            "password",
        ),
        (
            "PBKDF2$sha1$98$XaIs9vQgmLujKHZG4/B3dNTbeP2PyaVKySTirZznBrE=$2DX/HZDTojVbfgAIdozBi6CihjWP1+akYnh/h9uQfIVl6pLoAiwJe1ey2WW2BnT+",
            "password",
        ),
    ] {
        assert!(verify(&StoredHash::parse(text).unwrap(), password), "{text}");
    }
}

/// Other programs omit the length, or write `pbkdf2` for SHA-1; by hashlib.
#[test]
fn pbkdf2_strings_can_omit_length_and_hash_function() {
    for text in [
        "$pbkdf2-sha256$i=1000$8PHy8/T19vf4+fr7$G3hJcyVf+znXaInjapPl0yo7rPyDwm9k301xr/5pLEw",
        "$pbkdf2$i=1000,l=20$8PHy8/T19vf4+fr7$EzqRHSGE6kSXeAZrcOkMtk55b1A",
    ] {
        assert!(verify(&StoredHash::parse(text).unwrap(), HORSE), "{text}");
    }
}

/// By Django 5.2: two hundred letters.
#[test]
fn djangos_bcrypt_uses_the_whole_password() {
    let stored =
        StoredHash::parse("bcrypt_sha256$$2b$04$jVXibiueb4H5NOiire3X..Lr1K4SeseWiL0OFIbbb/iZRJD8iaMSK").unwrap();
    assert!(verify(&stored, &"long".repeat(50)));
    assert!(!verify(&stored, &"long".repeat(18)));
    assert!(!verify(&stored, &"long".repeat(49)));
}

#[test]
fn every_hash_has_a_dummy_of_the_same_cost() {
    for (text, (_, name, weak)) in fixtures() {
        let stored = StoredHash::parse(&text).unwrap();
        let dummy = stored.dummy();
        assert!(!verify(&dummy, HORSE), "{name}");
        assert!(dummy != stored && dummy == dummy.dummy(), "{name}");
        let cost = |stored: &StoredHash| (stored.is_cheap(), stored.memory_kib());
        assert_eq!(cost(&dummy), cost(&stored), "{name}");
        assert_eq!(stored.is_cheap(), weak.is_some() && weak != MD5_CRYPT, "{name}");
    }
    assert_eq!(StoredHash::parse(PHC[4].0).unwrap().memory_kib(), 16);
    let passlib = StoredHash::parse(PASSLIB[1].0).unwrap();
    let algorithm = &algorithms()[4];
    assert!(passlib.dummy() == algorithm.dummy());
}

#[test]
fn hashes_of_the_same_parameters_have_the_same_dummy() {
    for settings in [
        json!("sha256"),
        json!({"name": "bcrypt", "salt_rounds": 4}),
        json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 2}),
        json!({"name": "argon2id", "memory_kib": 8, "iterations": 1}),
    ] {
        let algorithm = Algorithm::parse(&settings).unwrap();
        let hash = |password: &[u8]| StoredHash::parse(&algorithm.hash(password, &mut Vec::new()).unwrap()).unwrap();
        let ann = hash(b"ann");
        let bob = hash(b"bob");
        assert!(ann.dummy() == bob.dummy() && ann.dummy() == algorithm.dummy());
    }
    let argon2id = |iterations| {
        let settings = json!({"name": "argon2id", "memory_kib": 8, "iterations": iterations});
        Algorithm::parse(&settings).unwrap().dummy()
    };
    assert!(argon2id(1) != argon2id(2));
    let argon2i = "$argon2i$v=19$m=8,t=1,p=1$c29tZXNhbHQ$wWKIMhR9lyDFvRz9YTZweHKfbftvj+qf+YFY4NeBbtA";
    assert!(StoredHash::parse(argon2i).unwrap().dummy() != argon2id(1));
    let django = "bcrypt_sha256$$2b$04$jVXibiueb4H5NOiire3X..Lr1K4SeseWiL0OFIbbb/iZRJD8iaMSK";
    let bcrypt = Algorithm::parse(&json!({"name": "bcrypt", "salt_rounds": 4})).unwrap();
    assert!(StoredHash::parse(django).unwrap().dummy() == bcrypt.dummy());
}

#[test]
fn passwords_that_are_too_long_match_no_hash() {
    let longest = "x".repeat(1024);
    let longer = format!("{longest}x");
    for settings in [
        json!("sha256"),
        json!({"name": "argon2id", "memory_kib": 8, "iterations": 1}),
    ] {
        let hash = Algorithm::parse(&settings)
            .unwrap()
            .hash(longest.as_bytes(), &mut Vec::new());
        let stored = StoredHash::parse(&hash.unwrap()).unwrap();
        assert!(verify(&stored, &longest) && !verify(&stored, &longer));
    }
    let imported = Algorithm::parse(&json!("plain")).unwrap().import(&longer, "").unwrap();
    assert!(!verify(&StoredHash::parse(&imported).unwrap(), &longer));
    let bcrypt = Algorithm::parse(&json!({"name": "bcrypt", "salt_rounds": 4})).unwrap();
    let hash = bcrypt.hash(&longest.as_bytes()[..72], &mut Vec::new()).unwrap();
    let stored = StoredHash::parse(&hash).unwrap();
    assert!(verify(&stored, &longest) && !verify(&stored, &longer));
    assert!(stored.covers(&[b'x'; 72]) && !stored.covers(&[b'x'; 73]));
}

#[test]
fn hashes_that_are_too_expensive_or_malformed_are_refused() {
    let key = |bytes: usize| "A".repeat(bytes.div_ceil(3) * 4);
    let hex = "0".repeat(32);
    for (text, fits) in [
        (format!("$7$10000000$c2FsdA==${}", key(48)), true),
        (format!("$7$10000001$c2FsdA==${}", key(48)), false),
        (format!("$7$0$c2FsdA==${}", key(48)), false),
        (format!("$7$1$c2FsdA==${}", key(15)), false),
        (format!("$7$1$c2FsdA==${}", key(129)), false),
        (format!("$7$1${}${}", key(258), key(48)), false),
        (format!("pbkdf2_sha256$99999999$pepper${}", key(30)), false),
        (format!("pbkdf2_sha256$1${}${}", "p".repeat(257), key(30)), false),
        (format!("PBKDF2$sha1$99999999$c2FsdA==${}", key(24)), false),
        (format!("PBKDF2$md5$1$c2FsdA==${}", key(24)), false),
        (format!("scrypt$1048576$pepper$8$4${}", key(63)), true),
        (format!("scrypt$1048576$pepper$8$5${}", key(63)), false),
        (format!("scrypt$2097152$pepper$8$1${}", key(63)), false),
        (format!("scrypt$1000$pepper$8$1${}", key(63)), false),
        (format!("bcrypt_sha256$$2b$17${}", "A".repeat(53)), false),
        ("{CRYPT}$6$rounds=999999999$salt$".to_owned() + &".".repeat(86), false),
        ("{CRYPT}abJnggxhB/yWI".into(), false),
        (format!("md5${}${hex}", "p".repeat(256)), true),
        (format!("md5${}${hex}", "p".repeat(257)), false),
        (format!("md5$pepper${hex}00"), false),
        (format!("{{SSHA}}{}", key(276)), true),
        (format!("{{SSHA}}{}", key(279)), false),
        (format!("{{SSHA}}{}", key(18)), false),
        (format!("{{SHA}}{}", key(21)), false),
        (format!("{{SSHA}}{}", key(6000)), false),
    ] {
        assert_eq!(StoredHash::parse(&text).is_ok(), fits, "{text}");
    }
}

proptest! {
    #[test]
    fn no_string_makes_the_parser_panic(
        opening in "\\$(1|5|6|7|y|P|S|apr1|scrypt|pbkdf2|pbkdf2-sha256|argon2id|2b|sha256|plain)\\$|\\{(SSHA|CRYPT|PBKDF2|sha512|MD5|scrypt)\\}\
            |(PBKDF2\\$sha1|pbkdf2_sha256|bcrypt_sha256|scrypt|md5|argon2|bcrypt)\\$",
        rest in "(rounds=|ln=|i=|m=)?[0-9]{0,5}[$,=A-Za-z0-9./+é]{0,60}",
        any in any::<String>(),
    ) {
        for text in [format!("{opening}{rest}"), any] {
            let _ = (algorithm_name(&text), weakness(&text), names_algorithm(&text));
            if let (Ok(stored), Ok(imported)) = (StoredHash::parse(&text), Algorithm::recommended().import(&text, "")) {
                prop_assert!(StoredHash::parse(&imported).is_ok_and(|again| again == stored));
            }
        }
    }

    #[test]
    fn a_hash_with_one_changed_character_does_not_make_the_parser_panic(
        fixture in any::<usize>(),
        index in any::<usize>(),
        replacement in "[!-~é]",
    ) {
        let texts: Vec<_> = fixtures().collect();
        let mut text: Vec<_> = texts[fixture % texts.len()].0.chars().collect();
        let index = index % text.len();
        text[index] = replacement.chars().next().unwrap();
        let _ = StoredHash::parse(&text.into_iter().collect::<String>()).is_ok();
    }
}
