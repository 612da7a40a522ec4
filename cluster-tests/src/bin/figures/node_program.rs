//! The program that the measured nodes run.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

static CHOSEN: OnceLock<PathBuf> = OnceLock::new();

/// Makes all nodes run another build. Only the first call counts.
pub(crate) fn choose(program: PathBuf) {
    CHOSEN.get_or_init(|| program);
}

/// The chosen program, or else `figures` itself, which contains the node.
pub(crate) fn path() -> io::Result<PathBuf> {
    match CHOSEN.get() {
        Some(program) => Ok(program.clone()),
        None => std::env::current_exe(),
    }
}
