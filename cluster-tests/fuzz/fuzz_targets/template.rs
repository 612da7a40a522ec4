//! The template engine never panics. The settings of `jwt` use it.
#![no_main]

use libfuzzer_sys::fuzz_target;
use portcullis_backends::check;
use serde_json::json;

fuzz_target!(|text: &str| {
    let settings = json!({
        "algorithm": "hmac-based",
        "secret": "a secret of more than thirty-two bytes",
        "verify_claims": { "sub": text },
    });
    let _ = check("jwt", "", &settings);
});
