//! Describes errors in PEM text without repeating it.

use rustls::pki_types::pem::Error;

/// The errors of rustls contain the faulty line, which can be a whole private key.
pub const fn pem_error(error: &Error) -> &'static str {
    match error {
        Error::IllegalSectionStart { .. } | Error::MissingSectionEnd { .. } => {
            "the PEM text is not valid: `-----BEGIN …-----` and `-----END …-----` must each be a line of its own"
        }
        Error::Base64Decode(_) => "the PEM text is not valid: its content is not base64",
        Error::NoItemsFound => "the PEM text has no section of the expected kind",
        _ => "the PEM text cannot be read",
    }
}
