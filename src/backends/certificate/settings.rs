//! Settings of the certificate authenticator.

use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use x509_cert::Certificate;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use super::trust::Trust;
use crate::auth::{Secret, UserKind, UserSource};
use crate::fields::{Fields, Violation, marked};
use crate::namespaces::{check_separator, separator};
use crate::secrets::SecretSource;
use crate::ssl::certificate::common_name;
use crate::text::{MAX_PEM_BYTES, PemKind, repair_pem};

/// # Client certificate
/// Checks the certificate that the client has shown to the broker.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked("x-lines", &["cacertfile", "crlfile"]),
    extend(
        "x-summary" = "From your CA, or pinned",
        "x-basic" = ["cacertfile", "name_from", "require_user"],
        "examples" = [{"cacertfile": "file:devices-ca.pem", "crlfile": "file:devices.crl", "name_from": "common_name"}],
    ),
)]
pub(crate) struct CertificateSettings {
    /// # CA certificates
    /// PEM, with the intermediate CAs. Empty: only pinned certificates are admitted.
    cacertfile: SecretSource,
    /// # Revocation lists
    /// PEM, signed by these CAs. A named file is read again when it changes.
    crlfile: SecretSource,
    /// # Name
    /// The part of the certificate that names the user.
    pub(super) name_from: NameSource,
    /// # Require a user
    /// Otherwise every certificate of the CA is admitted.
    pub(super) require_user: bool,
    /// # Namespace separator
    /// With `:`, the name `acme:ada` means the user ada of the namespace acme.
    namespace_separator: String,
}

impl Default for CertificateSettings {
    fn default() -> Self {
        Self {
            cacertfile: SecretSource::default(),
            crlfile: SecretSource::default(),
            name_from: NameSource::default(),
            require_user: true,
            namespace_separator: String::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {"common_name": "Common name", "dns": "DNS name", "email": "Email address", "uri": "URI"}))]
pub(super) enum NameSource {
    #[default]
    CommonName,
    Dns,
    Email,
    Uri,
}

impl NameSource {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::CommonName => "common name",
            Self::Dns => "DNS name",
            Self::Email => "email address",
            Self::Uri => "URI",
        }
    }

    /// Leaves out names with control characters, with which one name could pass for another.
    pub(super) fn names(self, certificate: &Certificate) -> Vec<String> {
        let content = &certificate.tbs_certificate;
        let alternatives = content
            .get::<SubjectAltName>()
            .ok()
            .flatten()
            .map(|(_, names)| names.0)
            .unwrap_or_default();
        let mut names: Vec<_> = alternatives
            .iter()
            .filter_map(|name| match (self, name) {
                (Self::Dns, GeneralName::DnsName(text))
                | (Self::Email, GeneralName::Rfc822Name(text))
                | (Self::Uri, GeneralName::UniformResourceIdentifier(text)) => Some(text.to_string()),
                _ => None,
            })
            .collect();
        names.extend(
            common_name(&content.subject)
                .filter(|_| self == Self::CommonName)
                .map(str::to_owned),
        );
        names.retain(|name| !name.is_empty() && !name.contains(char::is_control));
        names
    }
}

impl Fields for CertificateSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        violations.extend(check_separator(&self.namespace_separator));
        for (name, source, kind) in [
            ("cacertfile", &mut self.cacertfile, PemKind::Certificates),
            ("crlfile", &mut self.crlfile, PemKind::RevocationLists),
        ] {
            // Forms change line breaks. That must not count as a change.
            match source
                .value()
                .filter(|pem| !pem.expose().is_empty())
                .map(|pem| repair_pem(pem.expose(), kind))
            {
                Some(Ok(pem)) => *source = SecretSource::Value(Secret::new(pem.trim_end())),
                Some(Err(error)) => violations.push(Violation::new(
                    name,
                    format!("{error}. Enter PEM text, or name a file on the nodes as `file:NAME`."),
                )),
                None => {}
            }
        }
        if self.cacertfile.is_empty() && (!self.require_user || !self.crlfile.is_empty()) {
            violations.push(Violation::new(
                "cacertfile",
                "is required with revocation lists, and if no user is required",
            ));
        }
        if violations.is_empty() && self.cacertfile.value().is_some() && self.crlfile.value().is_some() {
            violations.extend(self.trust(Path::new("")).err());
        }
    }
}

impl CertificateSettings {
    pub(super) fn source(&self) -> UserSource {
        UserSource {
            separator: separator(&self.namespace_separator),
            kind: UserKind::Certificate,
            is_optional: !self.require_user,
            ..UserSource::default()
        }
    }

    /// Reads the named files. Blocking.
    pub(super) fn trust(&self, secrets_dir: &Path) -> Result<Trust, Violation> {
        let read = |name: &str, source: &SecretSource, kind| -> Result<Vec<Vec<u8>>, Violation> {
            if source.is_empty() {
                return Ok(Vec::new());
            }
            let saved = source
                .read(secrets_dir, MAX_PEM_BYTES)
                .map_err(|why| Violation::new(name, why))?;
            super::trust::sections(saved.expose(), kind).map_err(|why| Violation::new(name, why))
        };
        Trust::new(
            &read("cacertfile", &self.cacertfile, PemKind::Certificates)?,
            &read("crlfile", &self.crlfile, PemKind::RevocationLists)?,
        )
    }
}
