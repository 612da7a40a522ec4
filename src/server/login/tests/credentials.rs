//! The passwords, tokens and certificates of the tests, and the authenticators that accept them.

use std::sync::LazyLock;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_backends::ParsedSettings;
use portcullis_hash::{Hasher, hash_generated};
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, PasswordRecord};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

/// The password of every user.
pub(super) const PASSWORD: &str = "correct horse";
const TOKEN_SECRET: &str = "a secret that is long enough for HS256";

/// A kind of authenticator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mechanism {
    Password,
    Scram,
    Certificate,
    Token,
    Anonymous,
    /// A rule source that allows `ada` the topic `c` and denies it `a`, and denies all clients `zeta/x`.
    Source,
}

impl Mechanism {
    /// An authenticator with the separator `:`, if it has users. That for certificates admits them without a user.
    pub(super) fn authenticator(self, key: AuthenticatorKey) -> AuthenticatorRecord {
        let (mechanism, backend, settings) = match self {
            Self::Password => (
                "password_based",
                "built_in_database",
                json!({"namespace_separator": ":", "password_hash_algorithm": {"name": "sha256"}}),
            ),
            Self::Scram => (
                "scram",
                "built_in_database",
                json!({"namespace_separator": ":", "iteration_count": 4096}),
            ),
            Self::Certificate => (
                "certificate",
                "",
                json!({"namespace_separator": ":", "cacertfile": AUTHORITY.certificate, "require_user": false}),
            ),
            Self::Token => ("jwt", "", json!({"algorithm": "hmac-based", "secret": TOKEN_SECRET})),
            Self::Anonymous => ("anonymous", "", json!({})),
            Self::Source => {
                let of_ada = json!({"when": "username == 'ada'", "rules": ["allow all c", "deny all a"]});
                (
                    "rules",
                    "list",
                    json!({"blocks": [of_ada, {"rules": "deny all zeta/x"}]}),
                )
            }
        };
        AuthenticatorRecord {
            key,
            mechanism: mechanism.to_owned(),
            backend: backend.to_owned(),
            enabled: true,
            settings: portcullis_backends::check(mechanism, backend, &settings)
                .unwrap()
                .to_string(),
            timeout: Duration::from_secs(60),
            ..AuthenticatorRecord::default()
        }
    }

    /// What a user of this kind has stored.
    pub(super) async fn password_record(self) -> PasswordRecord {
        static SCRAM_KEYS: OnceCell<String> = OnceCell::const_new();
        match self {
            Self::Password | Self::Token | Self::Anonymous | Self::Source => {
                PasswordRecord::new(hash_generated(PASSWORD.as_bytes()))
            }
            Self::Scram => PasswordRecord::new(SCRAM_KEYS.get_or_init(scram_keys).await.clone()),
            Self::Certificate => PasswordRecord::new("$certificate$"),
        }
    }
}

async fn scram_keys() -> String {
    let settings = ParsedSettings::stored(&Mechanism::Scram.authenticator(AuthenticatorKey::default()));
    let hasher = Hasher::new(&Default::default());
    let algorithm = settings.password_algorithm().unwrap();
    hasher.hash(algorithm, PASSWORD.as_bytes()).await.unwrap()
}

/// Signs these claims.
pub(super) fn token(claims: &Value) -> String {
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256"}"#);
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
    let key = hmac::Key::new(hmac::HMAC_SHA256, TOKEN_SECRET.as_bytes());
    format!(
        "{signed}.{}",
        URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()))
    )
}

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, "devices");
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = KeyPair::generate().unwrap();
    Authority {
        certificate: parameters.self_signed(&key).unwrap().pem(),
        issuer: Issuer::new(parameters, key),
    }
});

/// A client certificate with this common name.
pub(super) fn certificate(name: &str) -> Vec<u8> {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = parameters.signed_by(&KeyPair::generate().unwrap(), &AUTHORITY.issuer);
    certificate.unwrap().pem().into_bytes()
}
