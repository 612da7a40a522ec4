//! Hashes from other programs with their passwords, names and weaknesses.

use proptest::prelude::{any, prop_assert, proptest};
use serde_json::json;

use super::{MD5, MD5_CRYPT, SHA1, SHA2, algorithm_name, names_algorithm, weakness};
use crate::{Algorithm, StoredHash};

/// The password of every text that is not published with another.
const HORSE: &str = "correct horse";

/// A text, what to call it, and why it is weak.
type Fixture = (&'static str, &'static str, Option<&'static str>);

/// crypt(3) and htpasswd, by passlib 1.7.4 (`md5_crypt`, `sha256_crypt`, `sha512_crypt`, `apr_md5_crypt`, `ldap_sha1`, and
/// `bcrypt` with `ident="2y"`).
const CRYPT_AND_HTPASSWD: &[Fixture] = &[
    ("$1$YjvaDV8s$6XbhRw7m301VuUZwCxzLy1", "md5crypt", MD5_CRYPT),
    ("$apr1$nq12m8vN$vjURhxmU6sJAAW7ab3fC91", "apr1", MD5_CRYPT),
    (
        "$5$rounds=1000$d1PMzLUh7AtOL6sy$54L869boUps4wsBnF78uhiTGWFyAHb4NblhX/CnrHq5",
        "sha256crypt",
        None,
    ),
    (
        "$6$nTIlLsD1mUQ0cRqx$aZg8PX8abQmIE2RP/tCGrlZdOC/cbqiPXu9SRr.QbT.WWauw/zMo9HL/BxtkP99Ea188LJlR5b9MbGFz65unj/",
        "sha512crypt",
        None,
    ),
    (
        "$2y$04$4USs92sZcvNoZNkYnFKtROpy1b.VmphKa4ShcFGi.fj4hS.ILYm0a",
        "bcrypt",
        None,
    ),
    ("{SHA}L55TUjtiq8FBorTWAZ0jy6g129A=", "ldap-sha", SHA1),
];

/// PHC strings: argon2 by argon2-cffi, PBKDF2 by Python's hashlib, scrypt by passlib.
const PHC: &[Fixture] = &[
    (
        "$argon2i$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$bCbGg6YZ0y8oNr6ly3aP8R/p1LSwxUhvmFEpnd/cdeU",
        "argon2i",
        None,
    ),
    (
        "$argon2d$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$leeyB5wivi6fXP5zFQsMDcjZA1PBCIcMYxKMtoGVSDw",
        "argon2d",
        None,
    ),
    (
        "$argon2id$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$B9xkBqvxXZts/NhysGGUTfv/bK7FcKdufCDvKNfQqz0",
        "argon2id",
        None,
    ),
    (
        "$pbkdf2-sha512$i=1000,l=32$8PHy8/T19vf4+fr7$KzLv0r6iVbKPVZLHrUXmKIGjCZD1SAfs1NzQLwY6z6A",
        "pbkdf2-sha512",
        None,
    ),
    (
        "$scrypt$ln=4,r=8,p=1$/R9jbE1pzXmPEYKwds45hw$y34ObTf+OBFNxu5xFTsW31u+0ilIEWDyN7q2bPF9ALI",
        "scrypt",
        None,
    ),
];

/// passlib's own PBKDF2 strings.
const PASSLIB: &[Fixture] = &[
    (
        "$pbkdf2$1000$3ntPae39f./dGyNE6H1PKQ$VNQz4Iex7XpMsYTGDPZNv5xywl0",
        "pbkdf2-sha1",
        None,
    ),
    (
        "$pbkdf2-sha256$1000$/V8LYSyFkHJuTQnBmPN.bw$3j5bTIKtxKvS3O/Jz//i8F5nFPMhS.K/r32UA1oq.rU",
        "pbkdf2-sha256",
        None,
    ),
    (
        "$pbkdf2-sha512$1000$zlmr1Xrv3XvPeY8xhrBWig$8ZQHs81jFUW0yJ24qr4zV7Twtsey2zf2Crbj5nfE5iTjoxIFZG.OwpenZZWH./3FvQPKu2S0GTsB3LozETAamQ",
        "pbkdf2-sha512",
        None,
    ),
];

/// By hashlib in the manner of mosquitto_passwd (the second with its 101 iterations), mosquitto-auth-plug (the base64 of the
/// salt is the salt) and mosquitto-go-auth (what it stands for is).
const MOSQUITTO: &[Fixture] = &[
    (
        "$6$8PHy8/T19vf4+fr7$yw05Oee3pNPJdE2S/wQuZoiHOIg5mpExg0JslK4xBRIsGWyUiXYiQnkEURfaJgIvwGWngzC64huSLYGVvxF8/A==",
        "mosquitto-sha512",
        SHA2,
    ),
    (
        "$7$101$8PHy8/T19vf4+fr7$MnAPi9RaR8Mu1ZH4B77/17jA7GWekse7EgLXiZF7lNEFbwfN/AM2filXSLmlP1MS6h7sIX7CtvySS+cBpCEqcg==",
        "pbkdf2-sha512",
        None,
    ),
    (
        "PBKDF2$sha1$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$v7RwwrGN5MUW044z2h1u3nnw0fnyS8/4",
        "pbkdf2-sha1",
        None,
    ),
    (
        "PBKDF2$sha256$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$r/fJW+7UzIHG5xk/QGTbnEk51+dKgPzK",
        "pbkdf2-sha256",
        None,
    ),
    (
        "PBKDF2$sha512$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$HmRC6WxS57Z1Hk9SEOXw2PJ+zyMl9dgl",
        "pbkdf2-sha512",
        None,
    ),
    (
        "PBKDF2$sha512$901$AAECAwQFBgcICQoLDA0ODxAREhMUFRYX$UV+/wIF8u0NSwnADBK8/hgLN9Hg74O3YW9aTLvWF8DM=",
        "pbkdf2-sha512",
        None,
    ),
];

/// By the hashers of Django 5.2, with lower costs; the last by hashlib, because Django 5.1 has dropped it.
const DJANGO: &[Fixture] = &[
    (
        "pbkdf2_sha256$1000$pepper$gQV4o8bSAk9lLV90oJ74VRcTZ9w9mWIZJC4kEwODp3Y=",
        "pbkdf2-sha256",
        None,
    ),
    (
        "pbkdf2_sha1$1000$pepper$NTrLXGiSdGbQKLWDkr8VOP1RKHs=",
        "pbkdf2-sha1",
        None,
    ),
    (
        "bcrypt_sha256$$2b$04$yEJ3z.ZDQ.rpc2thUP.ZneT7KJRjhj3WuYUHg3dLaQxSze.Kc2sTi",
        "bcrypt-sha256",
        None,
    ),
    (
        "scrypt$16$pepper$8$2$FhaVwhAR/hMyYg9+r0fbwbMrbeKE+M665UD05BCIAIlIin9+tk2ABeS2KcgBmPoJ1aK9gvch6wlXBUeG4N2Fbg==",
        "scrypt",
        None,
    ),
    ("md5$pepper$52f36768c11844771e5f7ff576e2dba2", "django-md5", MD5),
    (
        "sha1$pepper$d11dc5896bf42fb4320130682b5909d363bf770b",
        "django-sha1",
        SHA1,
    ),
];

/// By passlib (`ldap_*`, whose `ldap_pbkdf2_*` are OpenLDAP's), the unsalted SHA-2 by hashlib.
const OPENLDAP: &[Fixture] = &[
    ("{MD5}PLTnMmMfR+brlh80VUt83g==", "ldap-md5", MD5),
    ("{SMD5}N/k0IdA5oM4mp8FFxcUDf4rxPic=", "ldap-smd5", MD5),
    ("{SSHA}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi", "ldap-ssha", SHA1),
    ("{ssha}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi", "ldap-ssha", SHA1),
    (
        "{SHA256}QQTTb42iwlQ0n4WDZ5Pr4CngyVcGOjTJHC6SAxh7VjE=",
        "ldap-sha256",
        SHA2,
    ),
    (
        "{SSHA256}UgKLiNQEKyO8FIJz4IN2GBY+J3pmzu11Bu1wHF64pyHdG6MUImSMMQ==",
        "ldap-ssha256",
        SHA2,
    ),
    (
        "{SHA512}VraY3v7bWkNbY0r+MyC7rz/c2SC2xQOkRvx7endrKY1HnRumqLYXgI6wv1ec6aldZoNHvKtxSQhayTyyeZUZew==",
        "ldap-sha512",
        SHA2,
    ),
    (
        "{SSHA512}K7oN3eBfnap0OBIjX02nguwJTOu/qs5MoUxL8XSbDCGKfXfArG3p0r0cn09AyVeOBgSWG9cUMBlwwXtFTycKG6i1FqIUAoAw",
        "ldap-ssha512",
        SHA2,
    ),
    (
        "{PBKDF2}1000$eO99b83ZG6NUCmGslfLeew$66SZ62hpwVoT1FRRkIUYo/lKM6g",
        "pbkdf2-sha1",
        None,
    ),
    (
        "{PBKDF2-SHA1}1000$eO99b83ZG6NUCmGslfLeew$66SZ62hpwVoT1FRRkIUYo/lKM6g",
        "pbkdf2-sha1",
        None,
    ),
    (
        "{PBKDF2-SHA256}1000$VmrNeY9Ryvlfi7HWGmOMcQ$CL1U3D8jD2AhBAdGO6cNphq4KmssKiQWMhd4.EmUwIM",
        "pbkdf2-sha256",
        None,
    ),
    (
        "{PBKDF2-SHA512}1000$Mqa0NgYAIARASKk1ZkyJ0Q$j47ExvQ8k1XuiNT/UJ4qgeYOSNPaKrMMJg8qybAFbIoN6hTm3hC7F3bQx97NeZQvmTopxIymShBDizKt5exPpA",
        "pbkdf2-sha512",
        None,
    ),
];

/// Hashes in wrappers, by Django and passlib (`ldap_*_crypt`): the wrapper, and the hash that is stored.
const WRAPPED: &[(&str, Fixture)] = &[
    (
        "argon2",
        (
            "$argon2id$v=19$m=64,t=1,p=2$cGVwcGVycGVwcGVy$Sq2aB6dlF19NX0R60mAIhydhxkB/Lm0UBWebBuBk3tc",
            "argon2id",
            None,
        ),
    ),
    (
        "bcrypt$",
        (
            "$2b$04$SorqUpffNh7W/ZqjjsZSI.ETeZ49KoNegxsLRGz9Gt1.YTfbj6XVy",
            "bcrypt",
            None,
        ),
    ),
    ("{CRYPT}", ("$1$EOLVLn3x$FaBi6rpCV2Mw/Y09/omWu/", "md5crypt", MD5_CRYPT)),
    (
        "{crypt}",
        (
            "$6$rounds=1000$aktfJm.ArdmQSoLf$lDJOakFOMiE1WQoaWOumBZSFidR0Kw7s9N8A96Srlvyxt//9fMHzdLEk5aMvND9j7evTxYwlLZySq..X0QtVA1",
            "sha512crypt",
            None,
        ),
    ),
    (
        "{ARGON2}",
        (
            "$argon2i$v=19$m=64,t=1,p=2$c2FsdHNhbHRzYWx0c2FsdA$bCbGg6YZ0y8oNr6ly3aP8R/p1LSwxUhvmFEpnd/cdeU",
            "argon2i",
            None,
        ),
    ),
];

/// All strings, each with the expected stored string.
fn fixtures() -> impl Iterator<Item = (String, Fixture)> {
    let bare = [CRYPT_AND_HTPASSWD, PHC, PASSLIB, MOSQUITTO, DJANGO, OPENLDAP].concat();
    let bare = bare.into_iter().map(|fixture| (fixture.0.to_owned(), fixture));
    let wrapped = WRAPPED
        .iter()
        .map(|(wrapper, fixture)| (format!("{wrapper}{}", fixture.0), *fixture));
    bare.chain(wrapped)
}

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
