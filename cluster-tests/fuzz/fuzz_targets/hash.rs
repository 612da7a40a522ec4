//! The parser of stored hashes never panics, and accepts the stored form of each hash that it has accepted.
#![no_main]

use libfuzzer_sys::fuzz_target;
use portcullis_hash::{Algorithm, StoredHash, algorithm_name, weakness};

fuzz_target!(|text: &str| {
    let (hash, salt) = text.split_once('\n').unwrap_or((text, ""));
    let _ = (algorithm_name(hash), weakness(hash), StoredHash::parse(hash).is_ok());
    if let Ok(encoded) = Algorithm::recommended().import(hash, salt) {
        assert!(StoredHash::parse(&encoded).is_ok());
        assert_eq!(Algorithm::recommended().import(&encoded, "").ok(), Some(encoded));
    }
});
