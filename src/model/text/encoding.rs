//! Recognises UTF-8, UTF-16 and Windows-1252, and converts them to UTF-8, as a whole or as a stream.

use std::borrow::Cow;
use std::io::{self, BufRead, Read};
use std::{fmt, mem, str};

use encoding_rs::{DecoderResult, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The start of a file that decides between text, UTF-16 and binary data.
const START_BYTES: usize = 128;
const CHUNK_BYTES: usize = 64 << 10;

/// The first bytes of files that are no plain text.
const SIGNATURES: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", "a ZIP archive or an Office document"),
    (b"\xd0\xcf\x11\xe0", "an Office document"),
    (b"\x1f\x8b", "a gzip archive"),
    (b"\x28\xb5\x2f\xfd", "a zstd archive"),
    (b"%PDF-1.", "a PDF document"),
    (b"{\\rtf", "an RTF document"),
    (b"SQLite format 3\0", "an SQLite database"),
];

/// How a text was saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// ASCII counts as UTF-8.
    Utf8,
    Utf16,
    /// This is assumed for text that is not Unicode. Other 8-bit encodings look the same, so tell the user where possible.
    Windows1252,
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16 => "UTF-16",
            Self::Windows1252 => "Windows-1252",
        })
    }
}

/// Why bytes are no text. The message follows the name of the input: "`users.csv` is UTF-32 …".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("is {0}, not plain text")]
    Binary(&'static str),
    #[error("is UTF-32: save it as UTF-8")]
    Utf32,
    #[error("is damaged UTF-16 in line {line}: save it as UTF-8")]
    DamagedUtf16 { line: usize },
    #[error("mixes UTF-8 with another encoding (line {line}): save all of it as UTF-8")]
    Mixed { line: usize },
    #[error("is neither UTF-8, UTF-16 nor Windows-1252 (line {line}): save it as UTF-8")]
    Unknown { line: usize },
}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(io::ErrorKind::InvalidData, format!("it {error}"))
    }
}

/// A text without its byte order mark. Line ends are as they were.
pub struct Decoded<'a> {
    pub text: Cow<'a, str>,
    pub encoding: Encoding,
}

/// Decodes a whole text. UTF-8 is not copied.
pub fn decode(bytes: &[u8]) -> Result<Decoded<'_>, DecodeError> {
    let mut decoder = Decoder::default();
    let text = decoder.decode(bytes, true)?;
    let encoding = decoder.encoding();
    Ok(Decoded { text, encoding })
}

#[derive(Default)]
enum Mode {
    #[default]
    Start,
    /// UTF-8 and Windows-1252 are both possible until the first byte above 127, however late it comes.
    Ascii,
    Utf8,
    Windows1252,
    Utf16(Box<encoding_rs::Decoder>),
}

/// Decodes a text chunk by chunk. A text that changes its encoding is an error, never a guess.
#[derive(Default)]
pub struct Decoder {
    mode: Mode,
    /// Bytes that wait for the next chunk: the start of the text, or of a character.
    held: Vec<u8>,
    line_ends: LineEnds,
}

impl Decoder {
    /// The text of the next chunk, which may end within a character. The last chunk may be empty.
    pub fn decode<'a>(&mut self, chunk: &'a [u8], is_last: bool) -> Result<Cow<'a, str>, DecodeError> {
        let text = if self.held.is_empty() {
            self.convert(chunk, is_last)?
        } else {
            let mut joined = mem::take(&mut self.held);
            joined.extend_from_slice(chunk);
            Cow::Owned(self.convert(&joined, is_last)?.into_owned())
        };
        if !is_last {
            self.line_ends = self.line_ends.after(text.as_bytes());
        }
        Ok(text)
    }

    /// The encoding of the chunks so far.
    pub const fn encoding(&self) -> Encoding {
        match self.mode {
            Mode::Start | Mode::Ascii | Mode::Utf8 => Encoding::Utf8,
            Mode::Windows1252 => Encoding::Windows1252,
            Mode::Utf16(_) => Encoding::Utf16,
        }
    }

    fn convert<'a>(&mut self, mut bytes: &'a [u8], is_last: bool) -> Result<Cow<'a, str>, DecodeError> {
        if matches!(self.mode, Mode::Start) {
            if bytes.len() < START_BYTES && !is_last {
                self.held = bytes.to_vec();
                return Ok(Cow::Borrowed(""));
            }
            (self.mode, bytes) = recognise(bytes)?;
        }
        if let Mode::Utf16(decoder) = &mut self.mode {
            let most = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
            let mut text = String::with_capacity(most.unwrap_or_default());
            let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
            if result != DecoderResult::InputEmpty {
                let line = self.line_ends.after(text.as_bytes()).line();
                return Err(DecodeError::DamagedUtf16 { line });
            }
            return Ok(Cow::Owned(text));
        }
        // A UTF-8 character that begins in the last three bytes can continue in the next chunk.
        if !is_last && let Some(from_end) = bytes.iter().rev().take(3).position(|byte| *byte >= 0xc0) {
            let (whole, started) = bytes.split_at(bytes.len() - from_end - 1);
            bytes = whole;
            self.held = started.to_vec();
        }
        self.convert_8_bit(bytes)
    }

    fn convert_8_bit<'a>(&mut self, bytes: &'a [u8]) -> Result<Cow<'a, str>, DecodeError> {
        let before = self.line_ends;
        let line_at = |offset: usize| {
            let (start, _) = bytes.split_at(offset);
            before.after(start).line()
        };
        match (&self.mode, str::from_utf8(bytes)) {
            (Mode::Ascii | Mode::Utf8, Ok(text)) => {
                if !text.is_ascii() {
                    self.mode = Mode::Utf8;
                }
                return Ok(Cow::Borrowed(text));
            }
            (Mode::Utf8, Err(error)) => {
                let line = line_at(error.valid_up_to());
                return Err(DecodeError::Mixed { line });
            }
            _ => {}
        }
        if let Some(offset) = first_utf8_character(bytes) {
            // Names the line where the second encoding begins.
            let second_start = match str::from_utf8(bytes) {
                Err(error) if matches!(self.mode, Mode::Ascii) => offset.max(error.valid_up_to()),
                _ => offset,
            };
            let line = line_at(second_start);
            return Err(DecodeError::Mixed { line });
        }
        // Windows-1252 has no characters for the last five.
        let is_foreign = |byte: &u8| matches!(byte, 0..=8 | 0x81 | 0x8d | 0x8f | 0x90 | 0x9d);
        if let Some(offset) = bytes.iter().position(is_foreign) {
            return Err(DecodeError::Unknown { line: line_at(offset) });
        }
        self.mode = Mode::Windows1252;
        let (text, _had_errors) = WINDOWS_1252.decode_without_bom_handling(bytes);
        Ok(text)
    }
}

/// The offset of the first UTF-8 character above ASCII.
fn first_utf8_character(bytes: &[u8]) -> Option<usize> {
    // In Windows-1252, `ß` before a quotation mark has the bytes of these N'Ko letters.
    let is_evidence = |letter: char| !letter.is_ascii() && !('\u{7c0}'..='\u{7ff}').contains(&letter);
    let mut offset = 0;
    for chunk in bytes.utf8_chunks() {
        if let Some(at) = chunk.valid().find(is_evidence) {
            return Some(offset + at);
        }
        offset += chunk.valid().len() + chunk.invalid().len();
    }
    None
}

/// The mode for a text, and the text without its byte order mark.
fn recognise(bytes: &[u8]) -> Result<(Mode, &[u8]), DecodeError> {
    let utf16 = |order: &'static encoding_rs::Encoding| Mode::Utf16(Box::new(order.new_decoder_without_bom_handling()));
    if let Some((_, name)) = SIGNATURES.iter().find(|(start, _)| bytes.starts_with(start)) {
        return Err(DecodeError::Binary(name));
    }
    match bytes {
        [0xff, 0xfe, 0, 0, ..]
        | [0, 0, 0xfe, 0xff, ..]
        | [1..=127, 0, 0, 0, 1..=127, 0, 0, 0, ..]
        | [0, 0, 0, 1..=127, 0, 0, 0, 1..=127, ..] => return Err(DecodeError::Utf32),
        [0xef, 0xbb, 0xbf, rest @ ..] => return Ok((Mode::Utf8, rest)),
        [0xff, 0xfe, rest @ ..] => return Ok((utf16(UTF_16LE), rest)),
        [0xfe, 0xff, rest @ ..] => return Ok((utf16(UTF_16BE), rest)),
        _ => {}
    }
    // Without a mark, UTF-16 shows by the zero byte in each Latin letter.
    let start = bytes.get(..START_BYTES).unwrap_or(bytes);
    let zeros = |first: usize| start.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let even = zeros(0);
    let odd = zeros(1);
    // At least a third of the high bytes must be zero, and far fewer of the low bytes.
    let is_utf16 = |high: usize, low: usize| high >= 2 && high * 6 >= start.len() && low * 8 <= high;
    if is_utf16(odd, even) {
        Ok((utf16(UTF_16LE), bytes))
    } else if is_utf16(even, odd) {
        Ok((utf16(UTF_16BE), bytes))
    } else if (even + odd) * 8 > start.len() {
        Err(DecodeError::Binary("binary data"))
    } else {
        Ok((Mode::Ascii, bytes))
    }
}

/// Counts lines that end with LF, CRLF or CR.
#[derive(Clone, Copy, Default)]
struct LineEnds {
    feeds: usize,
    returns: usize,
}

impl LineEnds {
    fn after(self, bytes: &[u8]) -> Self {
        let count = |end: u8| bytes.iter().filter(|byte| **byte == end).count();
        Self {
            feeds: self.feeds + count(b'\n'),
            returns: self.returns + count(b'\r'),
        }
    }

    fn line(self) -> usize {
        self.feeds.max(self.returns) + 1
    }
}

/// Reads a stream as UTF-8. A [`DecodeError`] is the inner error of an [`io::ErrorKind::InvalidData`].
pub struct TextReader<R> {
    source: R,
    decoder: Decoder,
    chunk: Vec<u8>,
    text: Vec<u8>,
    consumed: usize,
    is_finished: bool,
    failure: Option<DecodeError>,
}

impl<R: Read> TextReader<R> {
    pub fn new(source: R) -> Self {
        Self {
            source,
            decoder: Decoder::default(),
            chunk: vec![0; CHUNK_BYTES],
            text: Vec::new(),
            consumed: 0,
            is_finished: false,
            failure: None,
        }
    }

    /// The encoding of what has been read so far.
    pub const fn encoding(&self) -> Encoding {
        self.decoder.encoding()
    }
}

impl<R: Read> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed >= self.text.len() && !self.is_finished {
            let length = self.source.read(&mut self.chunk)?;
            self.text.clear();
            self.consumed = 0;
            let (filled, _) = self.chunk.split_at(length);
            let is_last = length == 0;
            match self.decoder.decode(filled, is_last) {
                Ok(text) => self.text.extend_from_slice(text.as_bytes()),
                Err(error) => self.failure = Some(error),
            }
            self.is_finished = is_last || self.failure.is_some();
        }
        match self.failure {
            Some(error) => Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            None => Ok(self.text.get(self.consumed..).unwrap_or_default()),
        }
    }

    fn consume(&mut self, amount: usize) {
        self.consumed += amount;
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut text = self.fill_buf()?;
        let length = text.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes as a whole and in chunks of several sizes, which must agree.
    fn decoded(bytes: &[u8]) -> Result<(String, Encoding), DecodeError> {
        let whole = decode(bytes).map(|decoded| (decoded.text.into_owned(), decoded.encoding));
        for size in [1, 2, 3, 5, 131] {
            let mut decoder = Decoder::default();
            let chunks = bytes.chunks(size).chain([&[][..]]);
            let text: Result<String, _> = chunks.map(|chunk| decoder.decode(chunk, chunk.is_empty())).collect();
            assert_eq!(text.map(|text| (text, decoder.encoding())), whole, "chunks of {size}");
        }
        whole
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        for text in ["jürgen,5 €\r\n".to_owned(), "anna,x\n".repeat(40) + "grün „Fuß“ é"] {
            let marked = format!("\u{feff}{text}");
            for saved in [&text, &marked] {
                let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
                let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
                assert_eq!(decoded(saved.as_bytes()), Ok((text.clone(), Encoding::Utf8)));
                assert_eq!(decoded(&little), Ok((text.clone(), Encoding::Utf16)));
                assert_eq!(decoded(&big), Ok((text.clone(), Encoding::Utf16)));
            }
            let windows = WINDOWS_1252.encode(&text).0;
            assert_eq!(decoded(&windows), Ok((text.clone(), Encoding::Windows1252)));
        }
        assert_eq!(decoded(b""), Ok((String::new(), Encoding::Utf8)));
        assert!(matches!(
            decode("\u{feff}🦊".as_bytes()).unwrap().text,
            Cow::Borrowed("🦊")
        ));
    }

    #[test]
    fn a_text_that_changes_its_encoding_is_refused_with_the_line() {
        let utf8 = "jürgen\n".as_bytes();
        let windows = &b"j\xfcrgen\n"[..];
        let ascii = b"anna\n".repeat(50);
        for (first, second) in [(utf8, windows), (windows, utf8)] {
            let mixed = [first, &ascii[..], second].concat();
            assert_eq!(decoded(&mixed), Err(DecodeError::Mixed { line: 52 }));
        }
    }

    #[test]
    fn other_data_is_named() {
        assert_eq!(decoded(b"\xff\xfe\0\0a\0\0\0"), Err(DecodeError::Utf32));
        assert_eq!(decoded(b"a\0\0\0b\0\0\0"), Err(DecodeError::Utf32));
        assert_eq!(decoded(&[0; 300]), Err(DecodeError::Binary("binary data")));
        assert_eq!(decoded(b"\x1f\x8b\x08"), Err(DecodeError::Binary("a gzip archive")));
        assert_eq!(decoded(b"\xff\xfea\0\n\0b"), Err(DecodeError::DamagedUtf16 { line: 2 }));
        // `ü` in the code page of MS-DOS.
        assert_eq!(decoded(b"a\rj\x81rgen"), Err(DecodeError::Unknown { line: 2 }));
    }

    #[test]
    fn a_stream_can_be_ascii_for_long_before_it_shows_its_encoding() {
        let ascii = "a".repeat(3 * CHUNK_BYTES);
        let mut reader = TextReader::new(ascii.as_bytes().chain(&b"\xfc"[..]));
        assert_eq!(io::read_to_string(&mut reader).unwrap(), ascii.clone() + "ü");
        assert_eq!(reader.encoding(), Encoding::Windows1252);

        let mut reader = TextReader::new("ü".as_bytes().chain(ascii.as_bytes()).chain(&b"\xfc"[..]));
        for _ in 0..2 {
            let error = io::read_to_string(&mut reader).unwrap_err();
            assert_eq!(error.downcast::<DecodeError>().unwrap(), DecodeError::Mixed { line: 1 });
        }
    }
}
