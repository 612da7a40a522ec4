//! TLS between a node and a backend: EMQX's `ssl` object.

mod certificate;
mod errors;
mod expiry;
mod material;
#[cfg(test)]
mod tests;
mod verifier;

use portcullis_model::auth::Secret;
use portcullis_model::fields::{Fields, KEEPS_SECRETS, Violation, ignored, is_empty, marked};
use portcullis_model::text::{MAX_PEM_BYTES, PemError, PemKind, repair_pem, without_line_end};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use self::errors::explain_tls_error;
pub(crate) use self::expiry::CertificateEnd;
pub(crate) use self::material::{TlsClient, TlsMaterial};
use crate::SecretFolder;
use crate::secrets::values::SecretSource;

/// # TLS
/// Certificates, and how the server is verified.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked("x-lines", &["cacertfile", "certfile", "keyfile"]),
    transform = marked(KEEPS_SECRETS, &["certfile"]),
    transform = ignored(&[
        "depth", "hibernate_after", "log_level", "middlebox_comp_mode", "partial_chain", "password", "reuse_sessions",
        "secure_renegotiate", "verify_peer_ext_key_usage",
    ]),
)]
pub(crate) struct Ssl {
    /// # Enable TLS
    /// Encrypts the connection to the server.
    pub(crate) enable: bool,
    /// # Verify
    /// Without verification, anyone in the network can act as the server.
    pub(crate) verify: Verify,
    /// # CA certificates
    /// PEM text, `file:NAME` or `env:NAME`. Default: the system's.
    #[schemars(with = "String")]
    cacertfile: SecretSource,
    /// # Client certificate
    /// If the server asks for one. PEM text, `file:NAME` or `env:NAME`.
    #[schemars(with = "String")]
    certfile: SecretSource,
    /// # Client key
    /// The key of the client certificate. PEM text, `file:NAME` or `env:NAME`.
    keyfile: SecretSource,
    /// # Server name
    /// Sent to the server, and expected in its certificate instead of the host.
    pub(crate) server_name_indication: String,
    /// # Versions
    /// Has no effect: TLS 1.2 and 1.3 are offered.
    versions: Value,
    /// # Ciphers
    /// Has no effect: the TLS library chooses.
    ciphers: Value,
}

/// Whether the server's certificate is verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::enum_variant_names, reason = "the names are those in the settings")]
#[schemars(extend("x-labels" = {"verify_peer": "Certificate and host name", "verify_ca": "Certificate only", "verify_none": "Nothing"}))]
pub(crate) enum Verify {
    #[default]
    VerifyPeer,
    VerifyCa,
    VerifyNone,
}

impl Fields for Ssl {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        // With `disable`, EMQX does not send the name, but verifies the certificate all the same.
        if self.server_name_indication == "disable" {
            self.server_name_indication.clear();
        }
        self.repair_pem_values(violations);

        if self.certfile.is_empty() != self.keyfile.is_empty() {
            violations.push(Violation::new("certfile", "and `keyfile` belong together"));
        }
        if self.verify == Verify::VerifyCa && self.cacertfile.is_empty() {
            let why = "is required with `verify_ca`: anyone can get a certificate from the system's CAs";
            violations.push(Violation::new("cacertfile", why));
        }
        if violations.is_empty()
            && self.has_only_values()
            && let Err(why) = self
                .material(&SecretFolder::default())
                .and_then(|material| material.client_config())
        {
            let why = format!("or `certfile` and `keyfile` cannot be used: {why}");
            violations.push(Violation::new("cacertfile", why));
        }
    }
}

impl Ssl {
    /// Rewrites the certificates and the key in the settings as strict PEM.
    fn repair_pem_values(&mut self, violations: &mut Vec<Violation>) {
        for (name, source, kind) in [
            ("cacertfile", &mut self.cacertfile, PemKind::Certificates),
            ("certfile", &mut self.certfile, PemKind::Certificates),
            ("keyfile", &mut self.keyfile, PemKind::PrivateKey),
        ] {
            let Some(pem) = source.value().filter(|pem| !pem.expose().is_empty()) else {
                continue;
            };
            // Forms change line breaks. That must not count as a change. And nodes of version 0.1.0 read only strict PEM.
            match repair_pem(pem.expose(), kind) {
                Ok(pem) => *source = SecretSource::Value(Secret::new(pem.trim_end())),
                Err(error @ PemError::NotPem(_)) => {
                    let why = format!("{error}. Enter the text, or name a file on the nodes as `file:NAME`.");
                    violations.push(Violation::new(name, why));
                }
                // `check` reports a damaged CA certificate later, if the server is verified.
                Err(PemError::Incomplete | PemError::Damaged(_)) if name == "cacertfile" => {}
                Err(error) => violations.push(Violation::new(name, error.to_string())),
            }
        }
    }

    /// Whether the server may show any certificate.
    pub(crate) fn trusts_anyone(&self) -> bool {
        self.verify == Verify::VerifyNone
    }

    /// Certificates and key as this node has them now. Reads files: must not be called on async threads.
    pub(crate) fn material(&self, secrets_dir: &SecretFolder) -> Result<TlsMaterial, String> {
        let read = |name: &str, source: &SecretSource, kind: PemKind| -> Result<String, String> {
            let saved = source.read(secrets_dir, MAX_PEM_BYTES)?;
            match repair_pem(saved.expose(), kind) {
                Ok(pem) => Ok(pem.to_string()),
                Err(_) if without_line_end(saved.expose()).is_empty() => Ok(String::new()),
                Err(_) if name == "cacertfile" && self.trusts_anyone() => Ok(String::new()),
                Err(error) => Err(format!("`{name}` {error}")),
            }
        };
        Ok(TlsMaterial {
            verify: self.verify,
            server_name: self.server_name_indication.clone(),
            authorities: read("cacertfile", &self.cacertfile, PemKind::Certificates)?,
            certificate: read("certfile", &self.certfile, PemKind::Certificates)?,
            key: read("keyfile", &self.keyfile, PemKind::PrivateKey)?,
        })
    }

    /// Reads files: must not be called on async threads.
    pub(crate) fn client(&self, secrets_dir: &SecretFolder) -> Result<TlsClient, String> {
        TlsClient::new(&self.material(secrets_dir)?)
    }

    /// Like [`Self::client`]. Returns `None` if TLS is off.
    pub(crate) fn client_if_enabled(&self, secrets_dir: &SecretFolder) -> Result<Option<TlsClient>, String> {
        if !self.enable {
            return Ok(None);
        }
        self.client(secrets_dir).map(Some)
    }

    /// Whether certificates or keys are given, and none is named.
    fn has_only_values(&self) -> bool {
        let all = [&self.cacertfile, &self.certfile, &self.keyfile];
        all.iter().any(|source| !source.is_empty()) && all.iter().all(|source| source.value().is_some())
    }

    /// What is allowed but unwise. `path` is that of the object.
    pub(crate) fn warnings(&self, path: &str, is_used: bool) -> Vec<String> {
        if !is_used {
            return Vec::new();
        }
        let mut warnings = Vec::new();
        if self.trusts_anyone() {
            warnings.push(format!(
                "`{path}.verify` is `verify_none`: anyone in the network can act as the server and let clients in"
            ));
        }
        let offered_versions = [json!(["tlsv1.2", "tlsv1.3"]), json!(["tlsv1.3", "tlsv1.2"])];
        if !is_empty(&self.versions) && !offered_versions.contains(&self.versions) {
            warnings.push(format!("`{path}.versions` has no effect: TLS 1.2 and 1.3 are offered"));
        }
        if !is_empty(&self.ciphers) {
            warnings.push(format!("`{path}.ciphers` has no effect: the TLS library chooses"));
        }
        warnings
    }
}
