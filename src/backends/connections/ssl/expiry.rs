//! Announces the expiry of the certificates with which a node connects to a backend.

use std::time::Duration;

use portcullis_model::auth::Timestamp;
use serde::Deserialize as _;
use serde_json::Value;

use super::Ssl;
use super::certificate::parse;
use super::material::certificates;
use crate::SecretFolder;

const DAY: Duration = Duration::from_secs(24 * 3600);
const NOTICE: Duration = DAY.saturating_mul(15);
/// The settings have their `ssl` objects at these paths.
const SSL_OBJECTS: [&str; 2] = ["ssl", "oauth2.ssl"];

pub(crate) struct CertificateEnd {
    field: String,
    /// These times count from 1970.
    start: Duration,
    end: Duration,
}

impl CertificateEnd {
    /// Reads files, so it blocks. It leaves out what it cannot read, because opening the backend reports that.
    pub(crate) fn all_in(settings: &str, secrets_dir: &SecretFolder) -> Vec<Self> {
        let settings: Value = serde_json::from_str(settings).unwrap_or_default();
        let mut ends = Vec::new();
        for path in SSL_OBJECTS {
            let object = path.split('.').try_fold(&settings, |object, name| object.get(name));
            let Some(ssl) = object.and_then(|object| Ssl::deserialize(object).ok()) else {
                continue;
            };
            let Ok(material) = ssl.material(secrets_dir) else {
                continue;
            };
            ends.extend(Self::read(&material.certificate, format!("{path}.certfile")).next());
            if !ssl.trusts_anyone() {
                // A bundle keeps old CAs, and only the server knows which one it needs.
                let authorities = Self::read(&material.authorities, format!("{path}.cacertfile"));
                ends.extend(authorities.max_by_key(|authority| authority.end));
            }
        }
        ends
    }

    fn read(pem: &str, field: String) -> impl Iterator<Item = Self> {
        certificates(pem)
            .unwrap_or_default()
            .into_iter()
            .filter_map(move |der| {
                let validity = *parse(&der).ok()?.tbs_certificate().validity();
                Some(Self {
                    field: field.clone(),
                    start: validity.not_before.to_unix_duration(),
                    end: validity.not_after.to_unix_duration(),
                })
            })
    }

    pub(crate) fn warning(&self, now: Timestamp) -> Option<String> {
        let lifetime = self.end.saturating_sub(self.start);
        // A program renews such short certificates, mostly after two thirds of their time.
        let notice = if lifetime <= NOTICE { lifetime / 4 } else { NOTICE };
        let time_left = self.end.saturating_sub(Duration::from_millis(now.0));
        if time_left > notice {
            return None;
        }
        let state = match time_left.as_secs().div_ceil(DAY.as_secs()) {
            0 => "has expired".to_owned(),
            1 => "expires within a day".to_owned(),
            days => format!("expires within {days} days"),
        };
        Some(format!("the certificate in `{}` {state}: renew it", self.field))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_certificate_is_announced_only_in_its_last_quarter() {
        let warning = |lifetime: u32, day: u32| {
            let certificate = CertificateEnd {
                field: "ssl.certfile".into(),
                start: Duration::ZERO,
                end: DAY * lifetime,
            };
            certificate.warning(Timestamp(0).plus(DAY * day))
        };
        assert_eq!(warning(90, 74), None);
        assert!(warning(90, 75).unwrap().contains("within 15 days"));
        assert_eq!(warning(4, 2), None);
        assert!(warning(4, 3).unwrap().contains("within a day"));
        assert!(warning(4, 5).unwrap().contains("has expired"));
    }
}
