//! The parsers of SCRAM messages never panic, accept no message as both first and final one, and keep its content.
#![no_main]

use libfuzzer_sys::fuzz_target;
use portcullis_backends::rewrite_scram_message;

fuzz_target!(|message: &[u8]| {
    let [first, last] = rewrite_scram_message(message);
    assert!(
        first.is_none() || last.is_none(),
        "taken for a first message and for a final one"
    );
    if let Some(understood) = first.or(last) {
        assert_eq!(understood, message);
    }
});
