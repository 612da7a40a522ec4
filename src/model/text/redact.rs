//! Keeps secrets out of messages that would repeat a value.

use std::path::Path;

const HIDDEN: &str = "******";

/// An address for a message. Hidden if it can contain a password, as URLs and connection strings do.
pub fn shown_address(address: &str) -> &str {
    if address.contains(['@', '?', '=']) {
        HIDDEN
    } else {
        address
    }
}

/// The path of a file with a secret, for a message. Hidden if it looks like the secret itself.
pub fn shown_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_random = text.len() >= 32 && (text.ends_with('=') || text.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    let is_key = text.contains("-----BEGIN")
        || text.contains('\n')
        || ["pck_", "pcj_", "pce_"].iter().any(|key| text.starts_with(key));
    if (is_random || is_key) && !path.exists() {
        format!("{HIDDEN} (a secret in place of a file name)")
    } else {
        text.into_owned()
    }
}

/// A message of serde without the value that it quotes: `invalid type: string "…", expected u64` becomes `expected u64`.
pub fn without_value(message: &str) -> &str {
    let quotes_value = ["invalid type: ", "invalid value: ", "unknown variant "];
    if !quotes_value.iter().any(|start| message.starts_with(start)) {
        return message;
    }
    let expected = message.rfind(", expected ").and_then(|at| message.get(at + 2..));
    expected.unwrap_or("unexpected value")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_can_be_secret_is_hidden() {
        assert_eq!(shown_address("db:port"), "db:port");
        for address in ["mysql://root:s3cret@db", "host=db password=s3cret", "db/?s3cret"] {
            assert_eq!(shown_address(address), HIDDEN);
        }
        assert_eq!(
            shown_path(Path::new("/etc/portcullis/keys/first-admin")),
            "/etc/portcullis/keys/first-admin"
        );
        for secret in [
            "pck_a_s3cret",
            "-----BEGIN PRIVATE KEY----- s3cret",
            &"s3cret".repeat(8),
        ] {
            assert!(!shown_path(Path::new(secret)).contains("s3cret"));
        }
        let error = serde_json::from_value::<u8>("s3cret, expected s3cret".into()).unwrap_err();
        assert_eq!(without_value(&error.to_string()), "expected u8");
    }
}
