//! What a broker knows of a client's connection, and may send only with its login.

use crate::auth::Credentials;
use crate::slices::is_same;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionValue {
    Address,
    Zone,
    CommonName,
    CertificateSubject,
    Certificate,
}

impl ConnectionValue {
    pub const ALL: [Self; 5] = [
        Self::Address,
        Self::Zone,
        Self::CommonName,
        Self::CertificateSubject,
        Self::Certificate,
    ];

    /// The name in templates and expressions.
    pub const fn variable(self) -> &'static str {
        match self {
            Self::Address => "peerhost",
            Self::Zone => "zone",
            Self::CommonName => "cert_common_name",
            Self::CertificateSubject => "cert_subject",
            Self::Certificate => "cert_pem",
        }
    }
}

/// An empty value says that the client has none. `None` says that the value is unknown, because the login is forgotten.
#[derive(Clone, Debug, Default, Eq)]
pub struct ConnectionValues {
    pub peer_host: Option<String>,
    pub zone: Option<String>,
    pub cert_common_name: Option<String>,
    pub cert_subject: Option<String>,
    pub cert_pem: Option<Vec<u8>>,
}

/// Each login compares its values with those of the last one, and most are empty.
impl PartialEq for ConnectionValues {
    fn eq(&self, other: &Self) -> bool {
        let is_equal = |value| match (self.get(value), other.get(value)) {
            (Some(own), Some(others)) => is_same(own, others),
            (own, others) => own.is_none() && others.is_none(),
        };
        ConnectionValue::ALL.into_iter().all(is_equal)
    }
}

impl ConnectionValues {
    /// The values of a login, whose request has all that its broker knows.
    pub fn of_login(sent: &Credentials) -> Self {
        Self {
            peer_host: Some(sent.peer_host.clone()),
            zone: Some(sent.zone.clone()),
            cert_common_name: Some(sent.cert_common_name.clone()),
            cert_subject: Some(sent.cert_subject.clone()),
            cert_pem: Some(sent.cert_pem.clone()),
        }
    }

    /// Takes each value from a later question, or from these if the question lacks it.
    #[must_use]
    pub fn updated_by(&self, question: &Credentials) -> Self {
        let text = |sent: &String, kept: &Option<String>| {
            if sent.is_empty() {
                kept.clone()
            } else {
                Some(sent.clone())
            }
        };
        let has_certificate = !question.cert_pem.is_empty();
        Self {
            peer_host: text(&question.peer_host, &self.peer_host),
            zone: text(&question.zone, &self.zone),
            cert_common_name: text(&question.cert_common_name, &self.cert_common_name),
            cert_subject: text(&question.cert_subject, &self.cert_subject),
            cert_pem: if has_certificate {
                Some(question.cert_pem.clone())
            } else {
                self.cert_pem.clone()
            },
        }
    }

    pub fn get(&self, value: ConnectionValue) -> Option<&[u8]> {
        let text = match value {
            ConnectionValue::Address => &self.peer_host,
            ConnectionValue::Zone => &self.zone,
            ConnectionValue::CommonName => &self.cert_common_name,
            ConnectionValue::CertificateSubject => &self.cert_subject,
            ConnectionValue::Certificate => return self.cert_pem.as_deref(),
        };
        text.as_deref().map(str::as_bytes)
    }
}
