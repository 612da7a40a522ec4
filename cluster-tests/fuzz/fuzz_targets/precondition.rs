//! The compiler of preconditions never panics.
#![no_main]

use libfuzzer_sys::fuzz_target;
use portcullis_backends::check_precondition;

fuzz_target!(|text: &str| {
    let _ = check_precondition(text);
});
