//! Passwords, keys and base64 from files, without what editors and shells add.

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use zeroize::Zeroizing;

use super::bounded::{MAX_KEY_BYTES, read_file};
use super::encoding::{DecodeError, decode};

/// A password: the text without the line end and the empty lines after it. Spaces are part of a password.
pub fn password(bytes: &[u8]) -> Result<Zeroizing<String>, DecodeError> {
    let mut text = Zeroizing::new(decode(bytes)?.text.into_owned());
    let (content, blank) = text.split_at(text.trim_end().len());
    let length = content.len() + blank.find(['\r', '\n']).unwrap_or(blank.len());
    text.truncate(length);
    Ok(text)
}

/// A key or token: the text without any white space around it.
pub fn key(bytes: &[u8]) -> Result<Zeroizing<String>, DecodeError> {
    Ok(Zeroizing::new(password(bytes)?.trim_matches(is_blank).to_owned()))
}

/// Reads an input that can also be random bytes. Returns its [`key`] if that is printable ASCII.
pub fn ascii_key(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let is_printable = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    key(bytes).ok().filter(|key| key.bytes().all(is_printable))
}

/// The [`key`] in a file.
pub fn read_key_file(path: &Path) -> io::Result<Zeroizing<String>> {
    Ok(key(&read_file(path, MAX_KEY_BYTES)?)?)
}

/// Removes one final line end from a secret that is no text.
pub fn without_line_end(bytes: &[u8]) -> &[u8] {
    let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    bytes.strip_suffix(b"\r").unwrap_or(bytes)
}

/// What the file of a shared secret can mean, the most likely first; none if it is blank.
///
/// The file does not show whether a final space, or a byte that looks like a line end, belongs to the secret.
pub fn secret_readings(bytes: &[u8]) -> Vec<Zeroizing<Vec<u8>>> {
    let texts = [key(bytes), password(bytes)];
    if matches!(&texts, [Ok(key), _] if key.is_empty()) {
        return Vec::new();
    }
    let texts = texts.iter().flatten().map(|text| text.as_bytes());
    let mut readings: Vec<Zeroizing<Vec<u8>>> = Vec::new();
    for reading in texts.chain([without_line_end(bytes), bytes]) {
        if !readings.iter().any(|known| known.as_slice() == reading) {
            readings.push(Zeroizing::new(reading.to_vec()));
        }
    }
    readings
}

/// Decodes base64 that may be wrapped, indented, unpadded or in the URL alphabet.
pub fn decode_base64(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let standard = text
        .chars()
        .filter(|letter| !is_blank(*letter))
        .map(|letter| match letter {
            '-' => '+',
            '_' => '/',
            other => other,
        });
    let standard = Zeroizing::new(standard.collect::<String>());
    STANDARD_PAD_INDIFFERENT
        .decode(standard.as_bytes())
        .ok()
        .map(Zeroizing::new)
}

/// White space, also the invisible characters that come with text copied from a web page.
fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || matches!(letter, '\u{feff}' | '\u{200b}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_keeps_its_spaces_and_a_key_does_not() {
        for saved in [" a b ", " a b \n", "\u{feff} a b \r\n\r\n", " a b \r \r"] {
            let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [saved.as_bytes(), &utf16[..]] {
                assert_eq!(password(bytes).unwrap().as_str(), " a b ", "{saved:?}");
                assert_eq!(key(bytes).unwrap().as_str(), "a b", "{saved:?}");
            }
        }
    }

    #[test]
    fn a_shared_secret_is_also_read_as_its_bytes() {
        let readings = |bytes: &[u8]| -> Vec<Vec<u8>> { secret_readings(bytes).iter().map(|r| r.to_vec()).collect() };
        assert_eq!(readings(b"abc"), [b"abc"]);
        assert_eq!(readings(b"abc \n"), [&b"abc"[..], b"abc ", b"abc \n"]);
        assert_eq!(readings(b"\x81\x02\n"), [&b"\x81\x02"[..], b"\x81\x02\n"]);
        assert!(readings(b"\xef\xbb\xbf \r\n").is_empty());
    }

    #[test]
    fn base64_can_be_wrapped() {
        for text in ["+/+/YQ==", "+/+/\r\n  YQ==\n", "-_-_YQ"] {
            assert_eq!(decode_base64(text).unwrap().as_slice(), b"\xfb\xff\xbfa");
        }
        assert!(decode_base64("no base64!").is_none());
    }
}
