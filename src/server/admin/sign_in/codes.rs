//! The codes of a second factor: those of an app (RFC 6238), and recovery codes.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use portcullis_model::auth::Timestamp;
use portcullis_store::{SecretHash, SecretText};
use sha2::{Digest as _, Sha256};
use totp_rs::{Algorithm, Builder, Secret};

use crate::admin::error::AdminError;
use crate::admin::tokens::{SecretToken, random_bytes};

/// These are the only values that all apps support.
const DIGITS: u8 = 6;
const STEP_SECONDS: u64 = 30;
/// The codes of this many steps before and after the present one count too.
const TOLERATED_STEPS: u16 = 1;
const SECRET_BYTES: usize = 20;
const RECOVERY_CODES: usize = 10;
/// With 80 bits, a fast hash is enough.
const RECOVERY_CODE_BYTES: usize = 10;
const GROUP_CHARS: usize = 5;

/// A new secret, in base32.
pub(super) fn new_secret() -> Result<SecretText, AdminError> {
    Ok(SecretText::new(
        Secret::new_stack(*random_bytes::<SECRET_BYTES>()?).to_base32(),
    ))
}

/// The URL that an app reads from a QR code. `issuer` is the heading in the app.
pub(super) fn app_url(secret: &SecretText, issuer: &str, account: &str) -> SecretToken {
    // A colon would end the issuer.
    let issuer = utf8_percent_encode(&issuer.replace(':', " "), NON_ALPHANUMERIC).to_string();
    let account = utf8_percent_encode(account, NON_ALPHANUMERIC);
    let secret = secret.expose();
    SecretToken::new(format!(
        "otpauth://totp/{issuer}:{account}?secret={secret}&issuer={issuer}"
    ))
}

/// The time step of a right code. Returns `None` for a wrong one.
pub(super) fn step_of(secret: &SecretText, typed: &str, now: Timestamp) -> Result<Option<u64>, AdminError> {
    let unusable = || AdminError::Internal("the secret of a second factor cannot be read".to_owned());
    let generator = Builder::new()
        .with_algorithm(Algorithm::SHA1)
        .with_digits(DIGITS)
        .with_step_duration(STEP_SECONDS)
        .with_skew(TOLERATED_STEPS)
        .with_secret(Secret::try_from_base32(secret.expose()).map_err(|_| unusable())?)
        .build()
        .map_err(|_| unusable())?;
    Ok(generator.check(&without_separators(typed), now.0 / 1000))
}

pub(super) fn new_recovery_codes() -> Result<Vec<SecretToken>, AdminError> {
    let mut codes = Vec::new();
    for _ in 0..RECOVERY_CODES {
        let mut code = String::new();
        for (at, digit) in hex::encode(random_bytes::<RECOVERY_CODE_BYTES>()?.as_slice()).char_indices() {
            if at > 0 && at.is_multiple_of(GROUP_CHARS) {
                code.push('-');
            }
            code.push(digit);
        }
        codes.push(SecretToken::new(code));
    }
    Ok(codes)
}

pub(super) fn recovery_code_hash(typed: &str) -> SecretHash {
    Sha256::digest(without_separators(typed).to_ascii_lowercase()).into()
}

/// Apps show a space in the middle of a code.
fn without_separators(typed: &str) -> String {
    typed.replace(|letter: char| letter.is_whitespace() || letter == '-', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secret and the times are from appendix B of RFC 6238, whose codes have two more digits in front.
    #[test]
    fn codes_are_those_of_the_standard_and_count_for_one_step_more() {
        let secret = SecretText::new("GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ");
        let step = |typed, seconds: u64| step_of(&secret, typed, Timestamp(seconds * 1000)).unwrap();
        assert_eq!(step("287082", 59), Some(1));
        assert_eq!(step(" 005 924\n", 1_234_567_890), Some(41_152_263));
        assert_eq!(step("005924", 1_234_567_890 + 59), Some(41_152_263));
        assert_eq!(step("005924", 1_234_567_890 + 60), None);
        for other in ["", "5924", "+05924", "0005924", "००५९२४"] {
            assert_eq!(step(other, 1_234_567_890), None, "{other}");
        }
    }
}
