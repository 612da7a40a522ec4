//! The test data of a release is never written again. Otherwise a change could break a promise and renew its proof.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result};
use sha2::{Digest as _, Sha256};

use crate::sample::{data, files_in};

#[test]
fn the_files_of_each_release_have_their_recorded_checksums() -> Result<()> {
    let mut recorded = BTreeMap::new();
    for line in fs::read_to_string(data("SHA256SUMS"))?.lines() {
        let (checksum, name) = line.split_once("  ").context("a line of SHA256SUMS has no name")?;
        recorded.insert(data(name), checksum.to_owned());
    }

    for (path, content) in files_in(&data(""))? {
        let is_of_a_release = path.is_file() && path.parent() != Some(&data(""));
        if is_of_a_release {
            let found = hex::encode(Sha256::digest(content));
            assert_eq!(recorded.remove(&path), Some(found), "{}", path.display());
        }
    }
    assert!(recorded.is_empty(), "these files are gone: {:?}", recorded.keys());
    Ok(())
}
