//! The names of the files that `dump` and `migrate` write.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use portcullis_model::auth::GLOBAL_CHAIN;

pub const SETTINGS_FILE: &str = "settings.yaml";
const IN_FILE_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The name of the YAML file of a chain.
pub fn chain_file(chain: &str) -> String {
    if chain == GLOBAL_CHAIN {
        "global.yaml".to_owned()
    } else {
        format!("chain-{}.yaml", in_file_name(chain))
    }
}

pub(crate) fn in_file_name(name: &str) -> String {
    utf8_percent_encode(name, IN_FILE_NAMES).to_string()
}
