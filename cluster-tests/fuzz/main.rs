//! Runs the fuzzer that the variable `FUZZER` names.
#![no_main]

#[path = "../../tests/fuzzers/targets.rs"]
mod targets;

use std::sync::LazyLock;

static TARGET: LazyLock<targets::Target> =
    LazyLock::new(|| targets::named(&std::env::var("FUZZER").unwrap_or_default()));

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    TARGET(bytes);
});
