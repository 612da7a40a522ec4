//! Keys that verify token signatures: shared secrets, and public keys from PEM or from a JSON Web Key Set (RFC 7517).

use aws_lc_rs::encoding::{AsDer as _, PublicKeyX509Der};
use aws_lc_rs::hmac;
use aws_lc_rs::rsa::PublicEncryptingKey;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ECDSA_P521_SHA512_FIXED, ED25519, ParsedPublicKey,
    RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256,
    RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaPublicKeyComponents, VerificationAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::text::{PemKind, repair_pem};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, TrustAnchor};
use serde_json::Value;

use super::token::SignedToken;
use crate::lookups::json;

/// Maximum number of keys to try for one token.
pub(super) const MAX_TRIED_KEYS: usize = 16;
/// Maximum number of keys in a set.
const MAX_SET_SIZE: usize = 256;
/// How many ignored keys of a set are named, and how much of their ids.
const MAX_NAMED_KEYS: usize = 3;
const MAX_NAMED_ID: usize = 64;

#[derive(Clone, Copy)]
struct SignatureAlgorithm {
    /// The name in the `alg` of a token.
    name: &'static str,
    verification: &'static dyn VerificationAlgorithm,
}

impl SignatureAlgorithm {
    const fn new(name: &'static str, verification: &'static dyn VerificationAlgorithm) -> Self {
        Self { name, verification }
    }
}

const RSA: [SignatureAlgorithm; 6] = [
    SignatureAlgorithm::new("RS256", &RSA_PKCS1_2048_8192_SHA256),
    SignatureAlgorithm::new("RS384", &RSA_PKCS1_2048_8192_SHA384),
    SignatureAlgorithm::new("RS512", &RSA_PKCS1_2048_8192_SHA512),
    SignatureAlgorithm::new("PS256", &RSA_PSS_2048_8192_SHA256),
    SignatureAlgorithm::new("PS384", &RSA_PSS_2048_8192_SHA384),
    SignatureAlgorithm::new("PS512", &RSA_PSS_2048_8192_SHA512),
];
const P256: SignatureAlgorithm = SignatureAlgorithm::new("ES256", &ECDSA_P256_SHA256_FIXED);
const P384: SignatureAlgorithm = SignatureAlgorithm::new("ES384", &ECDSA_P384_SHA384_FIXED);
const P521: SignatureAlgorithm = SignatureAlgorithm::new("ES512", &ECDSA_P521_SHA512_FIXED);

/// Tags of DER.
const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;
/// The first byte of a point that has both coordinates (SEC 1, section 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;
/// The beginning of each SubjectPublicKeyInfo with an Ed25519 key (RFC 8410).
const ED25519_HEADER: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
/// Ed25519 points of small order, without the sign bit. With such a key, one signature fits many messages.
const SMALL_ORDER_POINTS: [&str; 7] = [
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0100000000000000000000000000000000000000000000000000000000000000",
    "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
    "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
];

const UNSUPPORTED_KEY: &str = "must be RSA with 2048 to 8192 bits, EC with the curve P-256, P-384 or P-521, or Ed25519";

/// Why a JSON Web Key cannot verify tokens.
enum UnusableKey {
    ForEncryption,
    /// The text continues a sentence whose subject is the key.
    Invalid(&'static str),
}

/// A key with the algorithms that it may verify. So a token cannot choose to have a public key used as a shared secret.
pub(super) struct VerificationKey {
    /// The `kid` of a key from a key set.
    id: Option<String>,
    verifiers: Verifiers,
}

type Verifiers = Vec<Verifier>;

/// A key that is prepared for one algorithm.
struct Verifier {
    algorithm: &'static str,
    key: PreparedKey,
}

enum PreparedKey {
    Secret(Box<hmac::Key>),
    Public(ParsedPublicKey),
}

impl VerificationKey {
    pub(super) fn from_secret(secret: &[u8]) -> Self {
        let algorithms = [
            ("HS256", hmac::HMAC_SHA256),
            ("HS384", hmac::HMAC_SHA384),
            ("HS512", hmac::HMAC_SHA512),
        ];
        let verifier = |(algorithm, hash)| Verifier {
            algorithm,
            key: PreparedKey::Secret(Box::new(hmac::Key::new(hash, secret))),
        };
        Self {
            id: None,
            verifiers: algorithms.map(verifier).into(),
        }
    }

    /// Reads all keys of a PEM text.
    pub(super) fn from_pem(text: &[u8]) -> Result<Vec<Self>, String> {
        let text = repair_pem(text, PemKind::PublicKeys).map_err(|error| error.to_string())?;
        // The errors of the crate can contain a part of the text.
        let sections = pem::parse_many(text.as_str()).map_err(|_| "is not valid PEM")?;
        let signers = sections.iter().filter(|section| !is_issuer(section, &sections));
        let keys = signers
            .map(Self::from_pem_section)
            .collect::<Result<Vec<_>, String>>()?;
        if keys.is_empty() {
            return Err("has only certificates that have issued each other: enter the one that signs".to_owned());
        }
        Ok(keys)
    }

    fn from_pem_section(section: &pem::Pem) -> Result<Self, String> {
        let verifiers = match section.tag() {
            "PUBLIC KEY" => from_x509(section.contents()),
            "RSA PUBLIC KEY" => rsa_from_x509(&pkcs1_to_x509(section.contents())),
            _ => {
                let certificate = certificate(section).ok_or("has a certificate that cannot be read")?;
                from_x509(&der(SEQUENCE, &certificate.subject_public_key_info))
            }
        };
        Ok(Self {
            id: None,
            verifiers: verifiers.ok_or(UNSUPPORTED_KEY)?,
        })
    }

    fn from_jwk(jwk: Jwk<'_>) -> Result<Self, UnusableKey> {
        jwk.check_purpose()?;
        let verifiers = match (jwk.text("kty"), jwk.text("crv")) {
            (Some("RSA"), _) => rsa(jwk.bytes("n")?, jwk.bytes("e")?),
            (Some("EC"), Some("P-256")) => ec(P256, 32, [jwk.bytes("x")?, jwk.bytes("y")?]),
            (Some("EC"), Some("P-384")) => ec(P384, 48, [jwk.bytes("x")?, jwk.bytes("y")?]),
            (Some("EC"), Some("P-521")) => ec(P521, 66, [jwk.bytes("x")?, jwk.bytes("y")?]),
            (Some("OKP"), Some("Ed25519")) => ed25519(&jwk.bytes("x")?),
            _ => None,
        };
        let mut verifiers = verifiers.ok_or(UnusableKey::Invalid(UNSUPPORTED_KEY))?;
        if let Some(algorithm) = jwk.text("alg") {
            verifiers.retain(|verifier| verifier.algorithm == canonical_name(algorithm));
        }
        if verifiers.is_empty() {
            return Err(UnusableKey::Invalid("does not fit its `alg`"));
        }
        Ok(Self {
            id: jwk.text("kid").map(str::to_owned),
            verifiers,
        })
    }
}

/// A JSON Web Key as its issuer has published it.
#[derive(Clone, Copy)]
struct Jwk<'a>(&'a Value);

impl<'a> Jwk<'a> {
    fn member(self, name: &str) -> Option<&'a Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    /// A member of a wrong type becomes empty, which no key accepts.
    fn text(self, name: &str) -> Option<&'a str> {
        self.member(name).map(|value| value.as_str().unwrap_or_default())
    }

    /// Some issuers write padding, or the other alphabet of base64.
    fn bytes(self, name: &str) -> Result<Vec<u8>, UnusableKey> {
        let encoded = self.text(name).unwrap_or_default().trim_end_matches('=');
        let decoded = URL_SAFE_NO_PAD.decode(encoded.replace('+', "-").replace('/', "_"));
        decoded.map_err(|_| UnusableKey::Invalid("has a number that is not base64"))
    }

    /// Checks that the key is public, and is meant for signatures.
    fn check_purpose(self) -> Result<(), UnusableKey> {
        if self.member("d").is_some() || self.member("k").is_some() {
            return Err(UnusableKey::Invalid("is secret, but the issuer publishes it"));
        }

        let usage = self.text("use").unwrap_or("sig");
        let algorithm = self.text("alg").unwrap_or_default();
        let encryption_prefixes = ["RSA-OAEP", "RSA1_5", "ECDH-"];
        if usage == "enc" || encryption_prefixes.iter().any(|prefix| algorithm.starts_with(prefix)) {
            return Err(UnusableKey::ForEncryption);
        }

        let may_verify = match self.member("key_ops") {
            None => true,
            Some(Value::Array(operations)) => operations.iter().any(|operation| operation == "verify"),
            Some(_) => false,
        };
        if usage != "sig" || !may_verify {
            return Err(UnusableKey::Invalid("is not for signatures (`use`, `key_ops`)"));
        }
        Ok(())
    }
}

/// `Ed25519` is the newer name of `EdDSA` (RFC 9864).
fn canonical_name(algorithm: &str) -> &str {
    match algorithm {
        "Ed25519" => "EdDSA",
        other => other,
    }
}

fn verifier(algorithm: SignatureAlgorithm, key: &[u8]) -> Option<Verifier> {
    let key = ParsedPublicKey::new(algorithm.verification, key).ok()?;
    Some(Verifier {
        algorithm: algorithm.name,
        key: PreparedKey::Public(key),
    })
}

/// A key of any type as SubjectPublicKeyInfo (RFC 5280).
fn from_x509(der: &[u8]) -> Option<Verifiers> {
    let ec = |algorithm| Some(vec![verifier(algorithm, der)?]);
    rsa_from_x509(der)
        .or_else(|| [P256, P384, P521].into_iter().find_map(ec))
        .or_else(|| ed25519(der.strip_prefix(ED25519_HEADER)?))
}

fn rsa_from_x509(der: &[u8]) -> Option<Verifiers> {
    // `ParsedPublicKey` accepts RSA keys of any size, and refuses their signatures.
    PublicEncryptingKey::from_der(der).ok()?;
    RSA.into_iter().map(|algorithm| verifier(algorithm, der)).collect()
}

/// Reads subject and key of a certificate of any version. Its dates and signature do not matter, because the operator trusts it.
fn certificate(section: &pem::Pem) -> Option<TrustAnchor<'static>> {
    let mut parsed = RootCertStore::empty();
    parsed.add(CertificateDer::from(section.contents())).ok()?;
    parsed.roots.pop()
}

/// Whether the certificate of another subject names this one. The authorities of a chain must not sign tokens.
fn is_issuer(section: &pem::Pem, all: &[pem::Pem]) -> bool {
    let Some(TrustAnchor { subject, .. }) = certificate(section) else {
        return false;
    };
    let name = der(SEQUENCE, &subject);
    let naming = all
        .iter()
        .filter(|other| other.contents().windows(name.len()).any(|part| part == name));
    !subject.is_empty() && naming.filter_map(certificate).any(|other| other.subject != subject)
}

/// Encodes a value with its tag and length (X.690 §8.1).
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut length = without_leading_zeros(content.len().to_be_bytes().into());
    if !(1..0x80).contains(&content.len()) {
        length.insert(0, 0x80 | length.len() as u8);
    }
    [&[tag], &*length, content].concat()
}

fn without_leading_zeros(number: Vec<u8>) -> Vec<u8> {
    number.into_iter().skip_while(|byte| *byte == 0).collect()
}

/// Adds the header of SubjectPublicKeyInfo to an RSA key.
fn pkcs1_to_x509(key: &[u8]) -> Vec<u8> {
    const RSA_ENCRYPTION: &[u8] = b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";
    let bit_string = der(BIT_STRING, &[&[0], key].concat());
    der(SEQUENCE, &[RSA_ENCRYPTION, &bit_string].concat())
}

fn rsa(n: Vec<u8>, e: Vec<u8>) -> Option<Verifiers> {
    // Some issuers send leading zeros, which the crate refuses.
    let n = without_leading_zeros(n);
    let e = without_leading_zeros(e);
    let der: PublicKeyX509Der<'_> = RsaPublicKeyComponents { n, e }.as_der().ok()?;
    rsa_from_x509(der.as_ref())
}

/// Coordinates must have the size of the curve (RFC 7518, section 6.2.1.2), but some issuers drop or add leading zeros.
fn ec(algorithm: SignatureAlgorithm, size: usize, coordinates: [Vec<u8>; 2]) -> Option<Verifiers> {
    let mut point = vec![UNCOMPRESSED_POINT];
    for coordinate in coordinates {
        let digits = without_leading_zeros(coordinate);
        let padding = size.checked_sub(digits.len())?;
        point.extend(std::iter::repeat_n(0_u8, padding));
        point.extend(digits);
    }
    Some(vec![verifier(algorithm, &point)?])
}

fn ed25519(key: &[u8]) -> Option<Verifiers> {
    let mut point: [u8; 32] = key.try_into().ok()?;
    *point.last_mut()? &= 0x7f;
    if SMALL_ORDER_POINTS.contains(&hex::encode(point).as_str()) {
        return None;
    }
    Some(vec![verifier(SignatureAlgorithm::new("EdDSA", &ED25519), key)?])
}

impl Verifier {
    fn accepts(&self, token: &SignedToken<'_>) -> bool {
        match &self.key {
            PreparedKey::Secret(key) => hmac::verify(key, token.message, &token.signature).is_ok(),
            PreparedKey::Public(key) => key.verify_sig(token.message, &token.signature).is_ok(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureCheck {
    Valid,
    Invalid,
    /// No key fits the token.
    UnknownKey,
}

/// All keys of an authenticator.
pub(super) struct KeySet(pub(super) Vec<VerificationKey>);

impl KeySet {
    pub(super) fn has_id(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Checks the signature. A `kid` selects the keys with that id. If there are none, keys without an id are tried.
    pub(super) fn check(&self, token: &SignedToken<'_>) -> SignatureCheck {
        let algorithm = canonical_name(&token.algorithm);
        let id = token.key_id.as_deref();
        let known_id = id.filter(|id| self.has_id(id));
        let keys = self
            .0
            .iter()
            .filter(|key| id.is_none() || key.id.as_deref() == known_id);
        let verifiers = keys
            .flat_map(|key| &key.verifiers)
            .filter(|verifier| verifier.algorithm == algorithm);
        let mut result = SignatureCheck::UnknownKey;
        for verifier in verifiers.take(MAX_TRIED_KEYS) {
            if verifier.accepts(token) {
                return SignatureCheck::Valid;
            }
            result = SignatureCheck::Invalid;
        }
        result
    }
}

/// The usable keys of a JSON Web Key Set.
pub(super) struct JwkSet {
    pub(super) keys: KeySet,
    /// The same keys as the issuer published them.
    pub(super) jwks: Vec<Value>,
    /// Why the other keys are ignored. Keys for encryption are left out, because many sets have one.
    pub(super) ignored: Vec<String>,
}

impl JwkSet {
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let mut document =
            json::object(text).map_err(|_| "the key set is not a JSON object, or has a duplicate name")?;
        match document.remove("keys") {
            Some(Value::Array(jwks)) => Self::from_keys(jwks),
            _ => Err("the key set has no list `keys`".to_owned()),
        }
    }

    /// A set without usable keys is valid: the issuer has withdrawn all others.
    pub(super) fn from_keys(jwks: Vec<Value>) -> Result<Self, String> {
        if jwks.len() > MAX_SET_SIZE {
            return Err(format!("the key set has more than {MAX_SET_SIZE} keys"));
        }
        let mut set = Self {
            keys: KeySet(Vec::new()),
            jwks: Vec::new(),
            ignored: Vec::new(),
        };
        for jwk in jwks {
            match VerificationKey::from_jwk(Jwk(&jwk)) {
                Ok(_) if set.jwks.contains(&jwk) => {}
                Ok(key) => {
                    set.keys.0.push(key);
                    set.jwks.push(jwk);
                }
                Err(UnusableKey::ForEncryption) => {}
                Err(UnusableKey::Invalid(why)) => set.ignored.push(format!("{} is ignored: it {why}", name_of(&jwk))),
            }
        }
        Ok(set)
    }

    /// What operators must know about the set. Empty if all is well.
    pub(super) fn remark(&self) -> String {
        let mut remarks = Vec::new();
        if self.jwks.is_empty() {
            remarks.push("the key set has no usable key, so no token is accepted".to_owned());
        }
        remarks.extend(self.ignored.iter().take(MAX_NAMED_KEYS).cloned());
        let others = self.ignored.len().saturating_sub(MAX_NAMED_KEYS);
        if others > 0 {
            remarks.push(format!("further ignored keys: {others}"));
        }
        remarks.join("; ")
    }
}

fn name_of(jwk: &Value) -> String {
    let Some(id) = jwk.get("kid").and_then(Value::as_str) else {
        return "a key".to_owned();
    };
    let id: String = id.chars().take(MAX_NAMED_ID).collect();
    format!("the key `{}`", id.escape_debug())
}
