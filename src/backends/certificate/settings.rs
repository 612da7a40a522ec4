//! Settings of the certificate authenticator.

use std::time::Duration;

use portcullis_model::auth::{Secret, UserKind, UserSource, is_unset};
use portcullis_model::fields::{BoundedDuration, Fields, KEEPS_SECRETS, Violation, marked};
use portcullis_model::text::{MAX_PEM_BYTES, PemKind, repair_pem};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::authorities::Authorities;
use super::encoding::{LIST_LABEL, TRUSTED_LABEL, sections};
use super::names::NameSource;
use super::revocation::RevocationLists;
use super::trust::Trust;
use crate::SecretFolder;
use crate::secrets::values::SecretSource;
use crate::settings::login_age::LoginAge;
use crate::settings::namespaces::{check_separator, separator};

const YEAR_MILLIS: u64 = 365 * 86_400_000;
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_millis(YEAR_MILLIS);

/// # Client certificate
/// Checks the certificate that the client has shown to the broker.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked("x-lines", &["cacertfile", "crlfile"]),
    transform = marked("x-former-secret", &["cacertfile", "crlfile"]),
    transform = marked(KEEPS_SECRETS, &["cacertfile", "crlfile"]),
    extend(
        "x-summary" = "From your CA, or pinned",
        "x-basic" = ["cacertfile", "name_from", "require_user"],
        "examples" = [{"cacertfile": "file:devices-ca.pem", "crlfile": "file:devices.crl", "name_from": "common_name"}],
    ),
)]
pub(crate) struct CertificateSettings {
    /// # CA certificates
    /// PEM text or `file:NAME`, with the intermediate CAs. Empty: only pinned certificates are admitted.
    #[schemars(with = "String")]
    cacertfile: SecretSource,
    /// # Revocation lists
    /// PEM text or `file:NAME`, signed by these CAs. A file is read again when it changes.
    #[schemars(with = "String")]
    crlfile: SecretSource,
    /// # Grace period
    /// How long a revocation list admits clients after its update was due. Default: `365d`.
    #[serde(skip_serializing_if = "Option::is_none")]
    crl_grace_period: Option<BoundedDuration<0, { 100 * YEAR_MILLIS }>>,
    /// # Username from
    /// The part of the certificate that names the user.
    pub(super) name_from: NameSource,
    /// # Require a user
    /// Otherwise every certificate of the CA is admitted.
    pub(super) require_user: bool,
    /// # Namespace separator
    /// With `:`, the name `acme:ada` means the user ada of the namespace acme.
    namespace_separator: String,
    /// # Names from RabbitMQ
    /// Admits a user whose name RabbitMQ has taken from a certificate. Only RabbitMQ checks that certificate.
    #[serde(skip_serializing_if = "is_unset")]
    pub(super) trust_rabbitmq: bool,
    /// # Longest login
    /// Optional. A client must log in again within this time, so that a new CRL reaches it.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_login_age: Option<LoginAge>,
}

impl Default for CertificateSettings {
    fn default() -> Self {
        Self {
            max_login_age: None,
            cacertfile: SecretSource::default(),
            crlfile: SecretSource::default(),
            crl_grace_period: None,
            name_from: NameSource::default(),
            require_user: true,
            namespace_separator: String::new(),
            trust_rabbitmq: false,
        }
    }
}

impl Fields for CertificateSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        violations.extend(check_separator(&self.namespace_separator));
        for (name, source, kind) in [
            ("cacertfile", &mut self.cacertfile, PemKind::Authorities),
            ("crlfile", &mut self.crlfile, PemKind::RevocationLists),
        ] {
            if let Err(why) = repair_entered_pem(source, kind) {
                violations.push(Violation::new(name, why));
            }
        }
        if self.cacertfile.is_empty() && (!self.require_user || !self.crlfile.is_empty()) {
            violations.push(Violation::new(
                "cacertfile",
                "is required with revocation lists, and if no user is required",
            ));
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

    /// A setting that the nodes of 0.2.0 would refuse or misread.
    pub(super) fn needs_version_3(&self) -> Option<&'static str> {
        if self.name_from == NameSource::SerialNumber {
            return Some("name_from");
        }
        if self.trust_rabbitmq {
            return Some("trust_rabbitmq");
        }
        if self.crl_grace_period.is_some() {
            return Some("crl_grace_period");
        }
        let authorities = String::from_utf8_lossy(self.cacertfile.value()?.expose());
        if authorities.contains(LIST_LABEL) || authorities.contains(TRUSTED_LABEL) {
            return Some("cacertfile");
        }
        None
    }

    pub(super) fn names_files(&self) -> bool {
        self.cacertfile.value().is_none() || self.crlfile.value().is_none()
    }

    /// Reads the named files. Blocking.
    pub(super) fn trust(&self, secrets_dir: &SecretFolder) -> Result<Trust, Violation> {
        let mut certificates = read_sections(&self.cacertfile, PemKind::Authorities, secrets_dir)
            .map_err(|why| Violation::new("cacertfile", why))?;
        let mut lists = read_sections(&self.crlfile, PemKind::RevocationLists, secrets_dir)
            .map_err(|why| Violation::new("crlfile", why))?;
        let setting_with_lists = if lists.is_empty() { "cacertfile" } else { "crlfile" };
        // OpenSSL reads lists from the file of the CAs too, so people append them there.
        lists.extend(certificates.extract_if(.., |section| section.tag() == LIST_LABEL));

        let authorities = Authorities::read(&certificates).map_err(|why| Violation::new("cacertfile", why))?;
        let grace_period = self.crl_grace_period.map_or(DEFAULT_GRACE_PERIOD, |period| *period);
        let lists = RevocationLists::read(&lists, &authorities, grace_period)
            .map_err(|why| Violation::new(setting_with_lists, why))?;
        Ok(Trust::new(authorities, lists))
    }
}

/// Forms change the line breaks of PEM text, which must not count as a change of the setting.
fn repair_entered_pem(source: &mut SecretSource, kind: PemKind) -> Result<(), String> {
    let Some(entered) = source.value().filter(|pem| !pem.expose().is_empty()) else {
        return Ok(());
    };
    let pem = repair_pem(entered.expose(), kind)
        .map_err(|error| format!("{error}. Enter PEM text, or name a file on the nodes as `file:NAME`."))?;
    *source = SecretSource::Value(Secret::new(pem.trim_end()));
    Ok(())
}

fn read_sections(source: &SecretSource, kind: PemKind, secrets_dir: &SecretFolder) -> Result<Vec<pem::Pem>, String> {
    if source.is_empty() {
        return Ok(Vec::new());
    }
    let saved = source.read(secrets_dir, MAX_PEM_BYTES)?;
    sections(saved.expose(), kind)
}
