//! Parses signed tokens (RFC 7515). Signature and claims are checked elsewhere.

use std::cell::RefCell;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use super::claim_values::Claims;
use crate::lookups::json;
use crate::lookups::json::JsonError;

/// Maximum length of a token in bytes.
const MAX_LENGTH: usize = 16 * 1024;

/// Header members that are refused: compression, encryption, and extensions that must be understood. Keys that a token brings or
/// names (`jwk`, `jku`, `x5c`, `x5u`) are ignored: only the settings decide which keys are trusted.
const REFUSED_MEMBERS: [&str; 4] = ["crit", "zip", "enc", "epk"];

/// A parsed token. Its signature is not checked yet.
pub(super) struct SignedToken<'a> {
    /// The `alg` of the header.
    pub(super) algorithm: String,
    /// The `kid` of the header.
    pub(super) key_id: Option<String>,
    /// The signed part.
    pub(super) message: &'a [u8],
    pub(super) signature: Vec<u8>,
    payload: &'a [u8],
}

/// Why a text is refused as a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TokenError {
    /// The text is no token, so it can be a password.
    NotAToken,
    /// A token that violates a rule, with the reason.
    Malformed(String),
}

impl<'a> SignedToken<'a> {
    pub(super) fn parse(text: &'a [u8]) -> Result<Self, TokenError> {
        Self::parse_up_to(text, MAX_LENGTH)
    }

    pub(super) fn parse_up_to(text: &'a [u8], max_length: usize) -> Result<Self, TokenError> {
        let parts: Vec<_> = text.splitn(4, |byte| *byte == b'.').collect();
        let &[header, payload, signature] = parts.as_slice() else {
            return Err(TokenError::NotAToken);
        };
        if text.len() > max_length {
            return Err(malformed(format!("the token is longer than {} KiB", max_length >> 10)));
        }
        let TokenHeader { algorithm, key_id } = parse_repeated_header(header)?;
        Ok(Self {
            algorithm,
            key_id,
            message: text.get(..=header.len() + payload.len()).unwrap_or_default(),
            signature: URL_SAFE_NO_PAD
                .decode(signature)
                .map_err(|_| malformed("the signature is not base64url"))?,
            payload,
        })
    }

    /// Parses the claims. Must be called only after the signature check.
    pub(super) fn claims(&self) -> Result<Claims, String> {
        let text = URL_SAFE_NO_PAD.decode(self.payload);
        let text = text.map_err(|_| "the payload is not base64url")?;
        json::object(&text).map_err(|error| describe("payload", error))
    }
}

#[derive(Clone)]
struct TokenHeader {
    algorithm: String,
    key_id: Option<String>,
}

/// A valid header with its text.
struct KnownHeader {
    text: Vec<u8>,
    header: TokenHeader,
}

thread_local! {
    static LAST_HEADER: RefCell<Option<KnownHeader>> = const { RefCell::new(None) };
}

/// The tokens of an issuer all have the same header, so each thread keeps the last one.
fn parse_repeated_header(text: &[u8]) -> Result<TokenHeader, TokenError> {
    LAST_HEADER.with_borrow_mut(|last| {
        if let Some(known) = last
            && known.text == text
        {
            return Ok(known.header.clone());
        }
        let header = parse_header(text)?;
        *last = Some(KnownHeader {
            text: text.to_vec(),
            header: header.clone(),
        });
        Ok(header)
    })
}

fn parse_header(header: &[u8]) -> Result<TokenHeader, TokenError> {
    let text = URL_SAFE_NO_PAD.decode(header).map_err(|_| TokenError::NotAToken)?;
    let mut header = json::object(&text).map_err(|error| match error {
        JsonError::NotAnObject => TokenError::NotAToken,
        other => malformed(describe("header", other)),
    })?;
    if REFUSED_MEMBERS.iter().any(|name| header.contains_key(*name)) {
        let names = REFUSED_MEMBERS.join(", ");
        return Err(malformed(format!("the header has one of {names}")));
    }
    if header.get("b64").is_some_and(|encoded| *encoded != Value::Bool(true)) {
        return Err(malformed("the payload is not encoded (`b64`)"));
    }
    let is_token = |kind: &Value| kind.as_str().is_none_or(|kind| kind.eq_ignore_ascii_case("jwt"));
    if header.get("cty").is_some_and(is_token) {
        return Err(malformed("the payload is another token (`cty`)"));
    }
    if header.get("typ").is_some_and(|kind| !kind.is_string()) {
        return Err(malformed("`typ` is not text"));
    }
    let key_id = match header.remove("kid") {
        None => None,
        Some(Value::String(id)) => Some(id),
        Some(_) => return Err(malformed("`kid` is not text")),
    };
    match header.remove("alg") {
        Some(Value::String(name)) if name.eq_ignore_ascii_case("none") => {
            Err(malformed("the token is not signed (`alg` is none)"))
        }
        Some(Value::String(name)) if !name.is_empty() => Ok(TokenHeader {
            algorithm: name,
            key_id,
        }),
        _ => Err(malformed("the header has no `alg`")),
    }
}

fn describe(part: &str, error: JsonError) -> String {
    match error {
        JsonError::NotAnObject => format!("the {part} is not a JSON object"),
        JsonError::DuplicateName => format!("the {part} has a duplicate name"),
        JsonError::TooDeep => format!("the {part} is nested deeper than 16 levels"),
    }
}

fn malformed(why: impl Into<String>) -> TokenError {
    TokenError::Malformed(why.into())
}
