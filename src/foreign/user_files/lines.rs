//! Reads a file within the limits of an import, line by line.

use std::io;
use std::io::{BufRead, ErrorKind, Read};

use portcullis_model::text::DecodeError;

use super::error::UserFileError;
use super::sink::bad_file;

pub const MAX_FILE_BYTES: usize = 2 << 30;
/// An export writes up to six bytes for each of the 64 KiB of a user.
const MAX_ROW_BYTES: usize = 512 << 10;
/// Bytes that are searched for a line end at once, so that a file without line feeds is not searched again for each line.
const SEARCH_BYTES: usize = 1 << 10;

/// Fails after [`MAX_FILE_BYTES`].
pub(super) struct LimitedFile<R> {
    file: R,
    bytes: usize,
}

impl<R> LimitedFile<R> {
    pub(super) const fn new(file: R) -> Self {
        Self { file, bytes: 0 }
    }
}

impl<R: Read> Read for LimitedFile<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.bytes += length;
        if self.bytes > MAX_FILE_BYTES {
            return Err(ErrorKind::FileTooLarge.into());
        }
        Ok(length)
    }
}

pub fn read_error(error: io::Error) -> UserFileError {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<DecodeError>()) {
        Some(why) => bad_file(why.to_string()),
        None if error.kind() == ErrorKind::FileTooLarge => UserFileError::TooLarge {
            what: "the file".into(),
            limit: MAX_FILE_BYTES,
        },
        None => bad_file(format!("cannot be read to its end: {error}")),
    }
}

pub(super) fn check_row_size(line: u64, bytes: usize) -> Result<(), UserFileError> {
    if bytes <= MAX_ROW_BYTES {
        return Ok(());
    }
    Err(UserFileError::TooLarge {
        what: format!("the row that begins in line {line}"),
        limit: MAX_ROW_BYTES,
    })
}

/// The bytes up to and including the first `end`, or all.
fn up_to(end: u8, bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    // `skip_until` searches with memchr.
    let length = rest.skip_until(end).unwrap_or(bytes.len());
    bytes.get(..length).unwrap_or(bytes)
}

/// Reads lines that end with LF, CRLF or CR. A row is one or more of them.
pub(super) struct LineReader<'a> {
    file: &'a mut dyn BufRead,
    /// The last line, with its end.
    bytes: Vec<u8>,
    lines: u64,
    row_bytes: usize,
    /// Line on which the current row begins, from 1.
    pub(super) row_line: u64,
}

impl<'a> LineReader<'a> {
    pub(super) fn new(file: &'a mut dyn BufRead) -> Self {
        Self {
            file,
            bytes: Vec::new(),
            lines: 0,
            row_bytes: 0,
            row_line: 0,
        }
    }

    /// The first line of the next row, with its end; `None` at the end of the file.
    pub(super) fn begin_row(&mut self) -> Result<Option<&str>, UserFileError> {
        self.row_bytes = 0;
        self.row_line = self.lines + 1;
        self.continue_row()
    }

    /// The next line of the same row.
    pub(super) fn continue_row(&mut self) -> Result<Option<&str>, UserFileError> {
        self.bytes.clear();
        loop {
            let chunk = self.file.fill_buf().map_err(read_error)?;
            let searched = chunk.get(..SEARCH_BYTES).unwrap_or(chunk);
            let part = up_to(b'\r', up_to(b'\n', searched));
            let length = part.len();
            self.row_bytes += length;
            check_row_size(self.row_line, self.row_bytes)?;
            self.bytes.extend_from_slice(part);
            self.file.consume(length);
            if length == 0 || matches!(self.bytes.last(), Some(b'\r' | b'\n')) {
                break;
            }
        }
        if self.bytes.ends_with(b"\r") && self.file.fill_buf().map_err(read_error)?.starts_with(b"\n") {
            self.bytes.push(b'\n');
            self.file.consume(1);
        }
        self.lines += 1;
        let line = std::str::from_utf8(&self.bytes).map_err(|_| bad_file("is not UTF-8"))?;
        Ok(Some(line).filter(|line| !line.is_empty()))
    }
}
