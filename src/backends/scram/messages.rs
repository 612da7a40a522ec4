//! SCRAM messages (RFC 5802): parsing, writing, and errors.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::saslprep;
use portcullis_model::auth::{ProviderError, Reason, Rejection, Verdict};

/// Maximum lengths in bytes. Usual messages are ten times shorter.
const MAX_MESSAGE: usize = 4096;
const MAX_NONCE: usize = 256;
const MAX_NAME: usize = 1024;
/// RFC 5802 defines these attributes, so no extension may have their letters.
const STANDARD_ATTRIBUTES: &[u8] = b"acinprsve";

/// Ends an exchange without a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ScramError {
    Denied {
        reason: Reason,
        /// The client gets this `server-error-value` (RFC 5802, section 7).
        server_error: &'static str,
        /// Operators see this text.
        why: &'static str,
    },
    /// This node cannot decide.
    Undecided(ProviderError),
}

impl ScramError {
    pub(super) const fn denied(reason: Reason, server_error: &'static str, why: &'static str) -> Self {
        Self::Denied {
            reason,
            server_error,
            why,
        }
    }

    /// An invalid message.
    pub(super) const fn invalid(server_error: &'static str, why: &'static str) -> Self {
        Self::denied(Reason::ScramBadState, server_error, why)
    }

    /// A message or state for which RFC 5802 has no error of its own.
    pub(super) const fn bad_state(why: &'static str) -> Self {
        Self::invalid("other-error", why)
    }

    pub(super) fn into_verdict(self) -> Result<Verdict, ProviderError> {
        match self {
            Self::Denied {
                reason,
                server_error,
                why,
            } => Ok(Verdict::Deny(Rejection {
                auth_data: format!("e={server_error}").into_bytes(),
                ..Rejection::new(reason, why)
            })),
            Self::Undecided(error) => Err(error),
        }
    }
}

impl From<ProviderError> for ScramError {
    fn from(error: ProviderError) -> Self {
        Self::Undecided(error)
    }
}

/// `client-first-message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientFirst {
    /// The final message repeats this header.
    pub(super) gs2_header: String,
    /// The user name, prepared with SASLprep.
    pub(super) username: String,
    pub(super) nonce: String,
    /// `client-first-message-bare`.
    pub(super) bare: String,
}

impl ClientFirst {
    pub(super) fn parse(message: &[u8]) -> Result<Self, ScramError> {
        let message = parse_text(message)?;
        let parts: Vec<_> = message.splitn(3, ',').collect();
        let &[binding_flag, authzid, bare] = parts.as_slice() else {
            return Err(ScramError::bad_state("the first message has no GS2 header"));
        };
        match binding_flag {
            "n" | "y" => {}
            flag if flag.starts_with("p=") => {
                let why = "the client requires channel binding, which is not supported";
                return Err(ScramError::invalid("channel-binding-not-supported", why));
            }
            _ => {
                let why = "the GS2 header does not begin with `n`, `y` or `p=`";
                return Err(ScramError::bad_state(why));
            }
        }

        if bare.starts_with("m=") {
            return Err(MANDATORY_EXTENSION);
        }
        let mut attributes = bare.split(',');
        let username = attributes.next().and_then(|attribute| attribute.strip_prefix("n="));
        let username = username.ok_or(ScramError::bad_state("the first message does not begin with `n=`"))?;
        let username = parse_name(username)?;
        let nonce = attributes.next().and_then(|attribute| attribute.strip_prefix("r="));
        let nonce = nonce.ok_or(ScramError::bad_state("the first message has no `r=` after the name"))?;
        let is_printable = nonce.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',');
        if nonce.is_empty() || nonce.len() > MAX_NONCE || !is_printable {
            let why = "the nonce is empty, longer than 256 bytes or not printable";
            return Err(ScramError::bad_state(why));
        }
        check_extensions(attributes)?;

        if !authzid.is_empty() {
            let authzid = authzid.strip_prefix("a=");
            let authzid = authzid.ok_or(ScramError::bad_state("the GS2 header has an unknown attribute"))?;
            if parse_name(authzid)? != username {
                return Err(ScramError::bad_state("the authorization identity is another user"));
            }
        }
        Ok(Self {
            gs2_header: format!("{binding_flag},{authzid},"),
            username,
            nonce: nonce.to_owned(),
            bare: bare.to_owned(),
        })
    }
}

/// `client-final-message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientFinal {
    /// `c=`, decoded.
    pub(super) channel_binding: Vec<u8>,
    pub(super) nonce: String,
    pub(super) proof: Vec<u8>,
    /// `client-final-message-without-proof`.
    pub(super) without_proof: String,
}

impl ClientFinal {
    pub(super) fn parse(message: &[u8]) -> Result<Self, ScramError> {
        let parts = parse_text(message)?.rsplit_once(",p=");
        let (without_proof, proof) = parts.ok_or(ScramError::bad_state(
            "the final message does not end with a proof (`p=`)",
        ))?;
        let mut attributes = without_proof.split(',');
        let binding = attributes.next().and_then(|attribute| attribute.strip_prefix("c="));
        let binding = binding.ok_or(ScramError::bad_state("the final message does not begin with `c=`"))?;
        let nonce = attributes.next().and_then(|attribute| attribute.strip_prefix("r="));
        let nonce = nonce.ok_or(ScramError::bad_state("the final message has no `r=` after `c=`"))?;
        check_extensions(attributes)?;
        let decode = |text| {
            let bytes = STANDARD.decode(text);
            bytes.map_err(|_| ScramError::invalid("invalid-encoding", "a part of the message is not base64"))
        };
        Ok(Self {
            channel_binding: decode(binding)?,
            nonce: nonce.to_owned(),
            proof: decode(proof)?,
            without_proof: without_proof.to_owned(),
        })
    }
}

/// `server-first-message`.
pub(super) fn server_first(nonce: &str, salt: &[u8], iterations: u32) -> String {
    format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt))
}

/// `server-final-message` with the server signature.
pub(super) fn server_final(signature: &[u8]) -> Vec<u8> {
    format!("v={}", STANDARD.encode(signature)).into_bytes()
}

const MANDATORY_EXTENSION: ScramError =
    ScramError::invalid("extensions-not-supported", "the client requires an extension (`m=`)");

/// Ignores optional extensions.
fn check_extensions<'m>(attributes: impl Iterator<Item = &'m str>) -> Result<(), ScramError> {
    for attribute in attributes {
        match attribute.as_bytes() {
            [b'm', b'=', ..] => return Err(MANDATORY_EXTENSION),
            [letter, b'=', _, ..] if letter.is_ascii_alphabetic() && !STANDARD_ATTRIBUTES.contains(letter) => {}
            _ => return Err(ScramError::bad_state("the message has an unexpected attribute")),
        }
    }
    Ok(())
}

/// Decodes `=2C` (comma) and `=3D` (equals sign), and prepares the name with SASLprep.
fn parse_name(name: &str) -> Result<String, ScramError> {
    let invalid = |why| ScramError::invalid("invalid-username-encoding", why);
    if name.is_empty() {
        return Err(invalid("the name is empty"));
    }
    if name.len() > MAX_NAME {
        return Err(invalid("the name is longer than 1024 bytes"));
    }
    let mut escapes = name.split('=').skip(1);
    if !escapes.all(|escape| escape.starts_with("2C") || escape.starts_with("3D")) {
        return Err(invalid("a `=` in the name is neither `=2C` nor `=3D`"));
    }
    let name = name.replace("=2C", ",").replace("=3D", "=");
    Ok(saslprep(&name).map_err(invalid)?.into_owned())
}

fn parse_text(message: &[u8]) -> Result<&str, ScramError> {
    let invalid = |why| ScramError::invalid("invalid-encoding", why);
    if message.len() > MAX_MESSAGE {
        return Err(ScramError::bad_state("the message is longer than 4096 bytes"));
    }
    let text = std::str::from_utf8(message).map_err(|_| invalid("the message is not UTF-8"))?;
    if text.contains('\0') {
        return Err(invalid("the message contains a NUL"));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{ClientFinal, ClientFirst, server_final, server_first};

    #[test]
    fn the_messages_of_rfc_7677_are_read() {
        let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        assert_eq!((first.username.as_str(), first.gs2_header.as_str()), ("user", "n,,"));
        assert_eq!(first.bare, "n=user,r=rOprNGfwEbeRWgbNEkqO");
        let r#final = ClientFinal::parse(
            b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        )
        .unwrap();
        assert_eq!(
            (r#final.channel_binding.as_slice(), r#final.proof.len()),
            (&b"n,,"[..], 32)
        );
        assert_eq!(
            r#final.without_proof,
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
        );
    }

    #[test]
    fn names_are_unescaped_and_the_gs2_header_is_kept_as_it_is() {
        let first = ClientFirst::parse(b"y,a=a=3Db=2Cc,n=a=3Db=2Cc,r=x").unwrap();
        assert_eq!((&*first.username, &*first.gs2_header), ("a=b,c", "y,a=a=3Db=2Cc,"));
    }

    #[test]
    fn optional_extensions_are_ignored_and_kept_in_what_is_signed() {
        assert_eq!(ClientFirst::parse(b"n,,n=u,r=x,z=1").unwrap().bare, "n=u,r=x,z=1");
        assert_eq!(
            ClientFinal::parse(b"c=biws,r=x,z=1,p=AAAA").unwrap().without_proof,
            "c=biws,r=x,z=1"
        );
    }

    #[test]
    fn the_servers_messages_are_written_as_rfc_5802_has_them() {
        assert_eq!(server_first("ab", b"salt", 4096), "r=ab,s=c2FsdA==,i=4096");
        assert_eq!(server_final(b"sig"), b"v=c2ln");
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_parsers_panic(bytes in any::<Vec<u8>>(), text in "[npyacr=,a-z0-9]*") {
            let _ = (ClientFirst::parse(&bytes), ClientFinal::parse(&bytes));
            let _ = (ClientFirst::parse(text.as_bytes()), ClientFinal::parse(text.as_bytes()));
        }

        #[test]
        fn what_is_read_is_what_was_written(name in "[a-z=,_ -]{1,40}", nonce in "[!-+--~]{1,40}") {
            let escaped = name.replace('=', "=3D").replace(',', "=2C");
            let message = format!("n,,n={escaped},r={nonce}");
            let first = ClientFirst::parse(message.as_bytes()).unwrap();
            proptest::prop_assert_eq!((first.username, first.nonce), (name, nonce));
        }
    }
}
