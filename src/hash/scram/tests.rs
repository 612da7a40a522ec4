//! SCRAM with the exchanges of the RFCs, and keys of other programs.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::{any, proptest};

use super::{Scram, ScramHash, ScramRecord};
use crate::{StoredHash, scram_client_proof};

/// RFC 7677 section 3.
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const AUTH_MESSAGE: &str = "n=user,r=rOprNGfwEbeRWgbNEkqO,\
    r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,\
    c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const SHA_256: Scram = Scram {
    hash: ScramHash::Sha256,
    iterations: 4096,
};
const SHA_512: Scram = Scram {
    hash: ScramHash::Sha512,
    iterations: 4096,
};

fn base64(text: &str) -> Vec<u8> {
    STANDARD.decode(text).unwrap()
}

fn verify(record: &ScramRecord, password: &[u8]) -> bool {
    let stored = StoredHash::parse(&record.encode()).unwrap();
    stored.verify(password, &mut Vec::new()).unwrap()
}

#[test]
fn the_exchange_of_rfc_7677_is_reproduced() {
    let record = SHA_256.record("pencil", &base64(SALT));
    let proof = base64("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    let signature = record.prove(AUTH_MESSAGE.as_bytes(), &proof).unwrap();
    assert_eq!(signature, base64("6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    let expected = scram_client_proof(SHA_256, &base64(SALT), b"pencil", AUTH_MESSAGE.as_bytes()).unwrap();
    assert_eq!(expected.client_proof, proof);
    assert_eq!(expected.server_signature, signature);
}

/// No RFC has a test vector for SHA-512. This one comes from two other implementations.
#[test]
fn the_exchange_with_sha_512_is_reproduced() {
    let record = SHA_512.record("pencil", &base64(SALT));
    let proof = base64("gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==");
    let signature = record.prove(AUTH_MESSAGE.as_bytes(), &proof).unwrap();
    let expected = "ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==";
    assert_eq!(signature, base64(expected));
}

#[test]
fn wrong_short_and_long_proofs_are_refused() {
    let record = SHA_256.record("pencil", b"salt");
    let proof = scram_client_proof(SHA_256, b"salt", b"pencil", b"messages")
        .unwrap()
        .client_proof;
    assert!(record.prove(b"messages", &proof).is_some());
    assert!(record.prove(b"other messages", &proof).is_none());
    assert!(record.prove(b"messages", &proof[..31]).is_none());
    assert!(record.prove(b"messages", &[&proof[..], b"x"].concat()).is_none());
    assert!(record.prove(b"messages", b"").is_none());
}

#[test]
fn scram_keys_verify_their_password() {
    let record = SHA_512.hash(b"hunter2").unwrap();
    assert!(verify(&record, b"hunter2") && !verify(&record, b"hunter3") && !verify(&record, b"\xff"));
}

#[test]
fn scram_keys_that_are_too_expensive_or_malformed_are_refused() {
    let keys = "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";
    assert!(ScramRecord::parse(&format!("SCRAM-SHA-256$4096:{SALT}${keys}")).is_ok());
    for text in [
        format!("SCRAM-SHA-256$0:{SALT}${keys}"),
        format!("SCRAM-SHA-256$4294967295:{SALT}${keys}"),
        format!("SCRAM-SHA-256$99999999999:{SALT}${keys}"),
        format!("SCRAM-SHA-512$4096:{SALT}${keys}"),
        format!("SCRAM-SHA-1$4096:{SALT}${keys}"),
        format!("SCRAM-SHA-256$4096:${keys}"),
        format!("SCRAM-SHA-256$4096:{SALT}"),
        "SCRAM-SHA-256".to_owned(),
    ] {
        assert!(ScramRecord::parse(&text).is_err(), "{text}");
    }
}

#[test]
fn a_decoy_depends_on_name_and_secret() {
    let decoy = |secret: &[u8], name| SHA_256.decoy(secret, name).encode();
    assert_eq!(decoy(b"secret", "ann"), decoy(b"secret", "ann"));
    assert_ne!(decoy(b"secret", "ann"), decoy(b"secret", "bob"));
    assert_ne!(decoy(b"secret", "ann"), decoy(b"other", "ann"));
    assert_eq!(SHA_256.decoy(b"secret", "ann").salt().len(), 16);
}

/// Keys of the user of RFC 7677 section 3, whose password is `pencil`.
const STORED_KEY: &str = "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=";
const SERVER_KEY: &str = "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";

fn violations(hash: ScramHash, iterations: Option<u32>, keys: [&str; 3]) -> Vec<String> {
    let [salt, stored_key, server_key] = keys.map(str::as_bytes);
    let result = ScramRecord::from_base64(hash, iterations, salt, stored_key, server_key);
    let violations = result.err().unwrap_or_default();
    violations.iter().map(ToString::to_string).collect()
}

#[test]
fn keys_of_other_programs_verify_their_password() {
    let [salt, stored_key, server_key] = [SALT, STORED_KEY, SERVER_KEY].map(str::as_bytes);
    let record = ScramRecord::from_base64(ScramHash::Sha256, Some(4096), salt, stored_key, server_key);
    let record = record.ok().unwrap();
    assert_eq!(
        record.encode(),
        format!("SCRAM-SHA-256$4096:{SALT}${STORED_KEY}:{SERVER_KEY}")
    );
    assert!(verify(&record, b"pencil") && !verify(&record, b"pen"));
}

#[test]
fn all_invalid_keys_are_reported() {
    let missing = violations(ScramHash::Sha256, None, [""; 3]);
    for (violation, field) in missing.iter().zip(["iterations", "salt", "stored_key", "server_key"]) {
        assert!(violation.starts_with(&format!("`{field}`: is missing")), "{violation}");
    }
    assert_eq!(missing.len(), 4);
    let hexadecimal = "58".repeat(31);
    assert_eq!(
        violations(
            ScramHash::Sha256,
            Some(10_000_001),
            ["W22ZaJ0SNY7soEsUEjb6gQ", &hexadecimal, "c2hvcnQ="]
        ),
        [
            "`iterations`: must be from 1 to 10000000",
            "`salt`: must be base64 with its padding (RFC 4648)",
            "`stored_key`: must be base64 with its padding (RFC 4648)",
            "`server_key`: must have 32 bytes under SCRAM-SHA-256, not 5",
        ]
    );
}

#[test]
fn keys_of_another_mechanism_are_refused() {
    assert_eq!(
        violations(ScramHash::Sha512, Some(4096), [SALT, STORED_KEY, SERVER_KEY]),
        ["stored_key", "server_key"].map(|field| format!("`{field}`: must have 64 bytes under SCRAM-SHA-512, not 32"))
    );
}

#[test]
fn salts_have_1_to_256_bytes() {
    for (bytes, is_valid) in [(1, true), (256, true), (257, false)] {
        let salt = STANDARD.encode(vec![7; bytes]);
        let found = violations(ScramHash::Sha256, Some(1), [&salt, STORED_KEY, SERVER_KEY]);
        assert_eq!(found.is_empty(), is_valid, "{bytes}");
    }
}

#[test]
fn the_hash_function_is_selected_by_name_or_mechanism() {
    for name in ["sha512", "SCRAM-SHA-512"] {
        assert_eq!(SHA_256.with_hash(name), Ok(SHA_512));
    }
    assert_eq!(SHA_512.with_hash("sha256"), Ok(SHA_256));
    for wrong in ["", "sha1", "argon2id", "SHA256", "SCRAM-SHA-1"] {
        assert!(SHA_256.with_hash(wrong).is_err(), "{wrong}");
    }
}

proptest! {
    #[test]
    fn no_text_makes_the_parser_panic(text in "(SCRAM-SHA-256)?[$]?\\PC*", any in any::<String>()) {
        let _ = (ScramRecord::parse(&text).map(|record| record.encode()), ScramRecord::parse(&any).is_ok());
    }
}
