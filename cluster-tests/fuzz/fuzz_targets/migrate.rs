//! The readers of `migrate` and `apply` never panic: HOCON, Erlang terms, Mnesia, the archive and YAML.
#![no_main]

use libfuzzer_sys::fuzz_target;
use portcullis_foreign::{migrate, yaml};

fuzz_target!(|bytes: &[u8]| {
    migrate::read_every_format(bytes);
    if let Ok(document) = yaml::read(&String::from_utf8_lossy(bytes))
        && document.value.is_object()
        && let Ok(again) = yaml::read(&yaml::write(&document.value))
    {
        assert_eq!(again.value, document.value);
    }
});
