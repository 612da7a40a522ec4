//! The root cause of errors.

use std::error::Error;

/// Text of the root cause, such as an error of the operating system instead of "transport error".
pub fn deepest_cause(error: &dyn Error) -> String {
    let mut deepest = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    deepest.to_string()
}
