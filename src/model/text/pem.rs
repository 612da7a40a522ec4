//! Repairs PEM text that was indented, joined to one line or escaped, and names what is not PEM.

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::bounded::{MAX_PEM_BYTES, read_file};
use super::encoding::decode;
use super::secret::decode_base64;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const LINE_LENGTH: usize = 64;
const DASHES: &str = "-----";
/// `-----BEGIN` in base64, as Kubernetes shows a PEM file.
const ENCODED_BEGIN: &str = "LS0tLS1CRUdJT";

/// What a PEM text must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PemKind {
    Certificates,
    /// The CAs of clients, as OpenSSL reads them: also with trust settings, and with revocation lists.
    Authorities,
    PrivateKey,
    /// Public keys or certificates.
    PublicKeys,
    RevocationLists,
}

impl PemKind {
    /// The usual label comes first.
    const fn labels(self) -> &'static [&'static str] {
        match self {
            Self::Certificates => &["CERTIFICATE"],
            Self::Authorities => &["CERTIFICATE", "TRUSTED CERTIFICATE", "X509 CRL"],
            Self::PrivateKey => &["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"],
            Self::PublicKeys => &["PUBLIC KEY", "RSA PUBLIC KEY", "CERTIFICATE"],
            Self::RevocationLists => &["X509 CRL"],
        }
    }

    fn label(self) -> &'static str {
        self.labels().first().copied().unwrap_or_default()
    }

    const fn openssl_command(self) -> &'static str {
        match self {
            Self::Certificates | Self::Authorities => "x509",
            Self::PrivateKey => "pkey",
            Self::PublicKeys => "pkey -pubin",
            Self::RevocationLists => "crl",
        }
    }
}

/// Why a text is not the expected PEM. The message follows the name of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("is not PEM: it has no line `-----BEGIN {}-----`", .0.label())]
    NotPem(PemKind),
    #[error("has {found}, but no section `-----BEGIN {}-----`", .expected.label())]
    OtherKind { found: &'static str, expected: PemKind },
    #[error("is incomplete: a section has no line `-----END …-----`")]
    Incomplete,
    #[error("is not valid PEM: the content of section {0} is not base64")]
    Damaged(usize),
    #[error("is an encrypted key: remove its passphrase with `openssl pkey -in FILE -out NEW`")]
    Encrypted,
    #[error("is a private key: enter the public key, and replace this pair of keys")]
    NotPublic,
    #[error("is DER, not PEM: convert it with `openssl {} -inform der -in FILE -out NEW`", .0.openssl_command())]
    Der(PemKind),
    #[error("is PKCS#12 (.p12, .pfx), not PEM: convert it with `openssl pkcs12 -nodes -in FILE -out NEW`")]
    Pkcs12,
    #[error("is a Java key store, not PEM: export its content with `keytool`")]
    KeyStore,
}

/// The sections of the expected kind, at least one, as strict PEM (RFC 7468). Other sections and text are left out.
pub fn repair_pem(bytes: &[u8], kind: PemKind) -> Result<Zeroizing<String>, PemError> {
    let text = text_of(bytes, kind)?;
    let mut repaired = Zeroizing::new(String::new());
    let mut refusal = PemError::NotPem(kind);
    for (number, PemSection { label, body }) in (1..).zip(sections(&text)) {
        let is_expected = kind.labels().contains(&label);
        let is_encrypted = label == "ENCRYPTED PRIVATE KEY" || body.is_some_and(|body| body.contains("Proc-Type:"));
        if is_encrypted && kind == PemKind::PrivateKey {
            return Err(PemError::Encrypted);
        }
        if kind == PemKind::PublicKeys && label.contains("PRIVATE KEY") {
            return Err(PemError::NotPublic);
        }
        if !is_expected {
            let found = describe(label);
            refusal = PemError::OtherKind { found, expected: kind };
            continue;
        }
        let body = body.ok_or(PemError::Incomplete)?;
        let content = match decode_base64(body) {
            Some(bytes) if !bytes.is_empty() => Zeroizing::new(STANDARD.encode(bytes.as_slice())),
            _ => return Err(PemError::Damaged(number)),
        };
        push_section(&mut repaired, label, &content);
    }
    if repaired.is_empty() {
        Err(refusal)
    } else {
        Ok(repaired)
    }
}

fn push_section(pem: &mut String, label: &str, base64: &str) {
    pem.extend([BEGIN, label, DASHES, "\n"]);
    let mut rest = base64;
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(LINE_LENGTH));
        pem.extend([line, "\n"]);
        rest = after;
    }
    pem.extend([END, label, DASHES, "\n"]);
}

/// [`repair_pem`] for a file.
pub fn read_pem_file(path: &Path, kind: PemKind) -> io::Result<Zeroizing<String>> {
    let repaired = repair_pem(&read_file(path, MAX_PEM_BYTES)?, kind);
    repaired.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("it {error}")))
}

/// The text with real line breaks, and without the lines that are commented out.
fn text_of(bytes: &[u8], kind: PemKind) -> Result<Zeroizing<String>, PemError> {
    // The first bytes show the binary formats: PKCS#12 is an ASN.1 sequence that begins with its version, 3.
    match bytes {
        [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..] => return Err(PemError::Pkcs12),
        [0x30, 0x81..=0x83, ..] | [0x30, _, 0x02 | 0x30, 0..=0x1f, ..] => return Err(PemError::Der(kind)),
        [0xfe, 0xed, 0xfe, 0xed, ..] => return Err(PemError::KeyStore),
        _ => {}
    }
    // The encoding of the text between the sections does not matter.
    let text = decode(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), |decoded| decoded.text);
    let mut text = Zeroizing::new(text.into_owned());
    if text.trim_start().starts_with(ENCODED_BEGIN)
        && let Some(inner) = decode_base64(&text)
    {
        text = Zeroizing::new(String::from_utf8_lossy(&inner).into_owned());
    }
    for (escape, letter) in [("\\r", "\n"), ("\\n", "\n"), ("\\/", "/")] {
        text = Zeroizing::new(text.replace(escape, letter));
    }
    let is_comment = |line: &str| line.starts_with(['#', ';']) || line.starts_with("// ");
    let lines = super::lines::lines(&text).filter(|line| !is_comment(line.trim_start()));
    Ok(Zeroizing::new(lines.collect::<Vec<_>>().join("\n")))
}

struct PemSection<'a> {
    label: &'a str,
    /// A section without its end has no body.
    body: Option<&'a str>,
}

fn sections(text: &str) -> impl Iterator<Item = PemSection<'_>> {
    text.split(BEGIN).skip(1).map(|section| {
        let (label, rest) = section.split_once(DASHES).unwrap_or((section, ""));
        PemSection {
            label: label.trim(),
            body: rest.split_once(END).map(|(body, _)| body),
        }
    })
}

/// Describes a section without repeating its label, which in a damaged text can contain a key.
fn describe(label: &str) -> &'static str {
    match label {
        "CERTIFICATE" => "a certificate",
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => "a certificate request",
        "X509 CRL" => "a revocation list",
        "PKCS7" => "a PKCS#7 bundle (convert it with `openssl pkcs7 -print_certs`)",
        "OPENSSH PRIVATE KEY" => "an OpenSSH key",
        _ if label.ends_with("PRIVATE KEY") => "a private key",
        _ if label.ends_with("PUBLIC KEY") => "a public key",
        _ => "a section of another kind",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(label: &str) -> String {
        format!("{BEGIN}{label}-----\n{}\nQUI=\n{END}{label}-----\n", "QUJD".repeat(16))
    }

    #[test]
    fn pem_is_read_however_it_was_pasted() {
        let clean = section("CERTIFICATE").repeat(2);
        let commented: String = clean.lines().flat_map(|line| ["# ", line, "\n"]).collect();
        for text in [
            clean.clone(),
            format!("\u{feff}{}", clean.replace('\n', "\r\n")),
            clean.replace('\n', "\r"),
            clean.replace('\n', " \n\n\t  "),
            clean.replace('\n', " "),
            clean.replace('\n', ""),
            format!("\"{}\"", clean.replace('\n', "\\r\\n")),
            format!("Bag Attributes\n  name: é\n{clean}{}", section("ENCRYPTED PRIVATE KEY")),
            format!("{commented}{clean}"),
            STANDARD.encode(&clean),
        ] {
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), &utf16[..]] {
                assert_eq!(*repair_pem(bytes, PemKind::Certificates).unwrap(), clean, "{text}");
            }
        }
    }

    #[test]
    fn what_is_no_usable_key_is_named_without_its_content() {
        let key = section("RSA PRIVATE KEY");
        for (bytes, expected) in [
            (section("ENCRYPTED PRIVATE KEY").into_bytes(), "encrypted"),
            (
                key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n", 1).into_bytes(),
                "encrypted",
            ),
            (section("CERTIFICATE").into_bytes(), "has a certificate, but"),
            (key.replace(END, "").into_bytes(), "incomplete"),
            (key.replace("QUI=", "QU*=").into_bytes(), "section 1 is not base64"),
            (key.replacen("KEY-----", "KEY", 1).into_bytes(), "another kind"),
            (b"QUJDQUJD".to_vec(), "no line `-----BEGIN PRIVATE KEY-----`"),
            (b"\x30\x82\x04\xbe\x02\x01\x00".to_vec(), "openssl pkey -inform der"),
            (b"\x30\x2e\x02\x01\x00".to_vec(), "is DER"),
            (b"\x30\x82\x09\x51\x02\x01\x03".to_vec(), "PKCS#12"),
        ] {
            let error = repair_pem(&bytes, PemKind::PrivateKey).unwrap_err().to_string();
            assert!(
                error.contains(expected) && !error.contains("QUJD"),
                "{expected}: {error}"
            );
        }
    }
}
