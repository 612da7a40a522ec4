//! Reads the files of a tar archive as a stream. Nothing is unpacked to disk.

use std::io;
use std::io::{BufRead as _, BufReader, Read};

use anyhow::{Context as _, ensure};
use flate2::bufread::MultiGzDecoder;

/// Fifty million users fit.
const MAX_UNPACKED_BYTES: u64 = 16 << 30;
const MAX_FILES: usize = 10_000;
/// The limit for the padding after the last file.
const MAX_TRAILING_BYTES: u64 = 16 << 20;
pub(super) const HEADER_BYTES: u64 = 512;
const TAR_MARK_PLACE: std::ops::Range<usize> = 257..262;
const GZIP: &[u8] = b"\x1f\x8b";

/// Takes the path of a file below the archive's folder, and its content.
pub(super) type FileSink<'a> = dyn FnMut(&str, &mut dyn Read) -> anyhow::Result<()> + 'a;

/// `start` is the first [`HEADER_BYTES`] of a file.
pub(super) fn is_archive(start: &[u8]) -> bool {
    start.starts_with(GZIP) || start.get(TAR_MARK_PLACE) == Some(b"ustar")
}

pub(super) fn read(file: impl Read, sink: &mut FileSink<'_>) -> anyhow::Result<()> {
    const DAMAGED: &str = "it is damaged or cut off";
    let mut file = BufReader::new(file);
    let unpacked: Box<dyn Read> = if file.fill_buf()?.starts_with(GZIP) {
        Box::new(MultiGzDecoder::new(file))
    } else {
        Box::new(file)
    };
    let mut archive = tar::Archive::new(unpacked);
    let mut bytes = 0_u64;
    // The entries are read raw, because the library would read a long name of any size into memory.
    for (number, entry) in archive.entries().context(DAMAGED)?.raw(true).enumerate() {
        // The library's message quotes the bytes.
        let mut entry = entry.ok().context(DAMAGED)?;
        bytes = bytes.saturating_add(entry.size());
        ensure!(
            number < MAX_FILES && bytes <= MAX_UNPACKED_BYTES,
            "it has more than {MAX_FILES} files, or more than 16 GiB in them"
        );
        if entry.header().entry_type().is_file() {
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let path = path.trim_start_matches("./");
            let name = path
                .split_once('/')
                .filter(|(folder, _)| *folder != "mnesia")
                .map_or(path, |(_, name)| name);
            sink(name, &mut entry).with_context(|| format!("`{name}`"))?;
        }
    }
    // The checksum stands at the very end.
    let trailing = io::copy(&mut archive.into_inner().take(MAX_TRAILING_BYTES), &mut io::sink()).context(DAMAGED)?;
    ensure!(trailing < MAX_TRAILING_BYTES, "it has data after its last file");
    Ok(())
}
