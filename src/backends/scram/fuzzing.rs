//! For the fuzz target `scram`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::messages::{ClientFinal, ClientFirst};

/// Parses a message as client-first-message and as client-final-message, and writes the results back.
pub fn rewrite_scram_message(message: &[u8]) -> [Option<Vec<u8>>; 2] {
    let first = ClientFirst::parse(message).ok();
    let first = first.map(|first| [first.gs2_header, first.bare].concat().into_bytes());
    let last = ClientFinal::parse(message).ok();
    let last = last.map(|last| format!("{},p={}", last.without_proof, STANDARD.encode(last.proof)).into_bytes());
    [first, last]
}
