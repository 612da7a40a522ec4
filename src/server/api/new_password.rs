//! Reads the new password of a request, or the wish for a generated one.

use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::Secret;
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;

use crate::admin::{NewPassword, PasswordLength};

pub(super) fn new_password(sent: pb::NewPassword) -> Result<NewPassword, Violation> {
    let given = |text: String| non_empty(text).map(Secret::new);
    Ok(NewPassword {
        password: sent.password.map(Secret::new),
        password_hash: given(sent.password_hash),
        salt: sent.salt,
        iterations: Some(sent.iterations).filter(|iterations| *iterations != 0),
        stored_key: given(sent.stored_key),
        server_key: given(sent.server_key),
        algorithm: sent.algorithm,
        generate: generated_length(sent.generate, sent.generate_length).map_err(|fault| fault.within("password"))?,
        was_generated: false,
        certificate_sha256: sent.certificate_sha256,
    })
}

/// A request must not set both fields, because an older node would ignore the length and generate a longer password.
pub(super) fn generated_length(generates: bool, length: u32) -> Result<Option<PasswordLength>, Violation> {
    let chosen = match (generates, length) {
        (false, 0) => return Ok(None),
        (true, 0) => Ok(PasswordLength::default()),
        (false, _) => PasswordLength::new(length),
        (true, _) => Err("replaces the flag for generated passwords: set only one of them".to_owned()),
    };
    chosen.map(Some).map_err(|why| Violation::new("generate_length", why))
}
