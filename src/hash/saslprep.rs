//! SASLprep (RFC 4013) normalises names and passwords for SCRAM, so that they do not depend on the keyboard.

use std::borrow::Cow;

use zeroize::Zeroizing;

/// Normalises a name or password. The error does not contain the text.
pub fn saslprep(text: &str) -> Result<Cow<'_, str>, &'static str> {
    let prepared = stringprep::saslprep(text).map_err(
        |_| "contains characters that SASLprep (RFC 4013) prohibits, or mixes left-to-right and right-to-left text",
    )?;
    if prepared.is_empty() && !text.is_empty() {
        return Err("is empty after SASLprep (RFC 4013), which removes invisible characters");
    }
    Ok(prepared)
}

/// Normalises a password for SCRAM. The error says why SCRAM cannot use it, without the password.
pub fn prepare_scram_password(password: &[u8]) -> Result<Zeroizing<String>, &'static str> {
    let text = std::str::from_utf8(password).map_err(|_| "is not UTF-8")?;
    Ok(Zeroizing::new(saslprep(text)?.into_owned()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{prepare_scram_password, saslprep};

    /// RFC 4013 section 3.
    #[test]
    fn names_and_passwords_are_prepared() {
        assert_eq!(saslprep("I\u{ad}X").unwrap(), "IX");
        assert_eq!(saslprep("user").unwrap(), "user");
        assert_eq!(saslprep("USER").unwrap(), "USER");
        assert_eq!(saslprep("\u{aa}").unwrap(), "a");
        assert_eq!(saslprep("\u{2168}").unwrap(), "IX");
        for prohibited in ["\u{7}", "\u{627}1"] {
            assert!(saslprep(prohibited).is_err());
        }
        assert_eq!(prepare_scram_password("I\u{ad}X".as_bytes()).unwrap().as_str(), "IX");
    }

    #[test]
    fn spaces_and_combined_characters_are_normalised() {
        assert_eq!(saslprep("a\u{a0}b\u{3000}c").unwrap(), "a b c");
        assert_eq!(saslprep("zoe\u{308}").unwrap(), "zo\u{eb}");
        assert_eq!(saslprep("\u{fb01}\u{ff21}").unwrap(), "fiA");
        assert_eq!(saslprep("\u{627}\u{628}").unwrap(), "\u{627}\u{628}");
    }

    /// Private use, no character, a tag, a change of direction, no plain text, unassigned in Unicode 3.2.
    #[test]
    fn ambiguous_characters_are_prohibited() {
        for text in [
            "\u{e000}",
            "\u{fdd0}",
            "\u{e0001}",
            "\u{202e}",
            "\u{fffd}",
            "\u{1f41a}",
            "\u{221}",
            "\u{ad}",
        ] {
            assert!(saslprep(text).is_err(), "{text:?}");
            assert!(prepare_scram_password(text.as_bytes()).is_err(), "{text:?}");
        }
        assert_eq!(prepare_scram_password(b"\xff"), Err("is not UTF-8"));
    }

    proptest! {
        #[test]
        fn preparing_twice_changes_nothing(text in "\\PC{0,20}", any in any::<String>()) {
            for text in [text, any] {
                if let Ok(once) = saslprep(&text) {
                    proptest::prop_assert_eq!(saslprep(&once).map(|twice| twice.into_owned()), Ok(once.clone().into_owned()));
                }
            }
        }
    }
}
