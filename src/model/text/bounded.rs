//! Reads files and streams up to a limit, and refuses larger ones instead of cutting them.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

use super::encoding::decode;
use super::lines::with_line_feeds;

/// Largest file with one password, key or token.
pub const MAX_KEY_BYTES: usize = 64 << 10;
/// Largest PEM file. The CA bundle of Debian has 220 KB.
pub const MAX_PEM_BYTES: usize = 4 << 20;
/// Largest file with a configuration, settings or rules.
pub const MAX_SETTINGS_BYTES: usize = 4 << 20;

/// Reads to the end. Beyond `limit` bytes, fails with [`io::ErrorKind::FileTooLarge`] and a text that names the limit.
pub fn read_limited(source: impl Read, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    source.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        let why = format!("it is larger than the limit of {}", byte_size(limit));
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// [`read_limited`] for a file.
pub fn read_file(path: &Path, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    read_limited(File::open(path)?, limit)
}

/// [`read_file`] for a text in any encoding. Its lines end with LF.
pub fn read_text_file(path: &Path, limit: usize) -> io::Result<Zeroizing<String>> {
    let bytes = read_file(path, limit)?;
    Ok(Zeroizing::new(with_line_feeds(&decode(&bytes)?.text).into_owned()))
}

/// Writes a size in the largest unit that divides it, such as `64 KiB`.
pub fn byte_size(bytes: usize) -> String {
    for (bits, unit) in [(30, "GiB"), (20, "MiB"), (10, "KiB")] {
        if bytes > 0 && bytes.trailing_zeros() >= bits {
            return format!("{} {unit}", bytes >> bits);
        }
    }
    format!("{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_stream_is_refused_with_the_limit() {
        assert_eq!(read_limited(io::repeat(1).take(1024), 1024).unwrap().len(), 1024);
        let error = read_limited(io::repeat(1), MAX_KEY_BYTES).unwrap_err();
        assert_eq!(error.to_string(), "it is larger than the limit of 64 KiB");
        assert_eq!([0, 1000, 4 << 20].map(byte_size), ["0 bytes", "1000 bytes", "4 MiB"]);
    }
}
