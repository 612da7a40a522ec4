//! Compiles the C libraries that are preloaded into nodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// Writes the source next to `library`, and compiles it.
pub(crate) fn compile(source: &str, library: &Path) -> Result<()> {
    let file = library.with_extension("c");
    fs::write(&file, source)?;
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-o"])
        .arg(library)
        .arg(&file)
        .arg("-ldl")
        .status()
        .context("cannot run `cc`; on Debian: apt-get install gcc libc6-dev")?;
    ensure!(compiled.success(), "`cc` failed: {compiled}");
    Ok(())
}
