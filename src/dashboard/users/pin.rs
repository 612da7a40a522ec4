//! The field that pins a user to one certificate. It takes the certificate or its fingerprint.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use maud::Markup;
use portcullis_backends::certificate_names_user;
use portcullis_model::text::{PemError, PemKind, repair_pem};
use sha2::{Digest as _, Sha256};

use crate::form::FormData;
use crate::ui::{Field, FormErrors, textarea};

const FIELD: &str = "certificate_sha256";

pub(super) fn pin_field(form: &FormData, errors: &FormErrors, placeholder: &str) -> Markup {
    // Any other part of the pasted text can be a private key, which must not come back in a page.
    let pasted = form.text(FIELD);
    let certificates = repair_pem(pasted.as_bytes(), PemKind::Certificates);
    let shown = match certificates {
        Ok(pem) => pem.to_string(),
        Err(_) => fingerprint_in(pasted).unwrap_or_default(),
    };
    let field = Field::new(FIELD, "Pinned certificate")
        .help("Paste the device’s certificate (PEM), or its SHA-256 fingerprint.");
    textarea(field.value(&shown).placeholder(placeholder).secret().errors(errors))
}

/// Returns the fingerprint, or an empty text if the field is empty or has an error.
pub(super) fn read_pin(input: &FormData, user_id: &str, errors: &mut FormErrors) -> String {
    errors
        .check(FIELD, pin_of(input.text(FIELD), user_id))
        .unwrap_or_default()
}

fn pin_of(pasted: &str, user_id: &str) -> Result<String, String> {
    if pasted.trim().is_empty() {
        return Ok(String::new());
    }
    if let Some(fingerprint) = fingerprint_in(pasted) {
        return Ok(fingerprint);
    }
    let pem = repair_pem(pasted.as_bytes(), PemKind::Certificates).map_err(|error| match error {
        PemError::NotPem(_) => {
            "Paste a certificate with its lines BEGIN and END, or the 64 digits of its fingerprint.".to_owned()
        }
        error => format!("The pasted text {error}."),
    })?;
    let first: String = pem.lines().skip(1).take_while(|line| !line.starts_with('-')).collect();
    let der = STANDARD.decode(first).unwrap_or_default();
    if !certificate_names_user(&der, user_id) {
        return Err(format!(
            "The first certificate does not name {user_id}, so it could not log in. Paste the device’s own certificate."
        ));
    }
    Ok(hex::encode(Sha256::digest(der)))
}

/// Also reads the whole line of `openssl x509 -fingerprint -sha256`.
fn fingerprint_in(text: &str) -> Option<String> {
    let mut digits = text.rsplit('=').next()?.to_ascii_lowercase();
    digits.retain(|sign| sign != ':' && !sign.is_whitespace());
    let bytes = hex::decode(&digits).ok()?;
    (bytes.len() == Sha256::output_size()).then_some(digits)
}
