//! The parsers of tokens, headers and payloads never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;
use portcullis_backends::{check_token, check_token_parts};

/// Longest accepted token.
const MAX_BYTES: usize = 16 * 1024;

fuzz_target!(|text: &[u8]| {
    if check_token(text).is_some() {
        assert!(text.len() <= MAX_BYTES);
        assert_eq!(text.iter().filter(|byte| **byte == b'.').count(), 2);
    }
    let mut parts = text.splitn(2, |byte| *byte == b'\n');
    if let (Some(header), Some(payload)) = (parts.next(), parts.next()) {
        let _ = check_token_parts(header, payload);
    }
});
