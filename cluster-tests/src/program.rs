//! The program that the tests start, as a node and as the command line.

use std::sync::OnceLock;

use crate::manual::in_repository;

/// The path of the program under test. Cargo gives a test only the programs of its own package.
#[macro_export]
macro_rules! node_binary {
    () => {
        $crate::program::under_test(
            option_env!("CARGO_BIN_EXE_node")
                .or(option_env!("CARGO_BIN_EXE_portcullis"))
                .unwrap_or_default(),
        )
    };
}

/// Returns the program that Cargo has built, unless `PORTCULLIS_TEST_PROGRAM` names another one, such as that of a release.
pub fn under_test(built: &'static str) -> &'static str {
    static NAMED: OnceLock<Option<String>> = OnceLock::new();
    let named = NAMED.get_or_init(|| named_by("PORTCULLIS_TEST_PROGRAM"));
    named.as_deref().unwrap_or(built)
}

/// The path in a variable. A relative one begins at the root of the repository, because tests run in other folders.
pub(crate) fn named_by(variable: &str) -> Option<String> {
    let path = std::env::var(variable).ok()?;
    Some(in_repository(&path).display().to_string())
}
