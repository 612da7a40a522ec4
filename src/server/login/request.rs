//! A login or an authorization as an interface passes it on, and its limits.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{Violation, fill_certificate_names};
use portcullis_cluster::ReadRequirement;
use portcullis_model::auth::{Access, Credentials, NAMESPACE_ATTRIBUTE, Patience, RequestedNamespace};

use super::service::LoginError;
use crate::permissions::{Asker, LaterQuestions, PastLogin};

pub(super) const MAX_NAME_BYTES: usize = 1024;
/// User names and passwords can be tokens.
pub(super) const MAX_TOKEN_BYTES: usize = 16 << 10;
const MAX_EXCHANGE_BYTES: usize = 8 << 10;
const MAX_SUBJECT_BYTES: usize = 4 << 10;
/// The limit of a certificate with its chain.
const MAX_CERTIFICATE_BYTES: usize = 64 << 10;
pub(super) const MAX_ATTRIBUTES: usize = 64;
/// The limit of all names and values together.
const MAX_ATTRIBUTE_BYTES: usize = 16 << 10;

/// The limit of topics in one request.
const MAX_ACCESSES: usize = 1000;

/// A login or an authorization to decide.
#[derive(Default)]
pub struct LoginRequest {
    /// The topics of an authorization or an explanation.
    pub accesses: Vec<Access>,
    /// The only chain that the caller's API key may use.
    pub only_chain: Option<String>,
    /// The only namespace that the key may use.
    pub only_namespace: Option<String>,
    /// What the broker has kept of the login. Only an authorization has this.
    pub login: PastLogin,
    /// The chain that comes before `global` if the listener has none: that of the caller's adapter.
    pub default_chain: Option<&'static str>,
    /// How the caller of a login will ask about the client.
    pub later: LaterQuestions,
    /// The caller of a login cannot give the client the ID that a token or a backend returns.
    pub keeps_client_id: bool,
    /// The caller can admit a client again that repeats this login.
    pub wants_readmission: bool,
    pub asker: Asker,
    /// An operator asks about a topic, and no client has tried it. The answer is not counted, logged or listed.
    pub is_check: bool,
    /// The id of the caller's API key, or `nats`.
    pub operator: Arc<str>,
    pub credentials: Credentials,
    pub requirement: ReadRequirement,
    /// How long the caller waits for the response.
    pub timeout: Duration,
    /// How long rule sources may take, if that is not for `timeout` to say.
    pub patience: Option<Patience>,
    pub call: CallSpan,
    /// Errors that the interface found. They are reported together with fields that are too long.
    pub violations: Vec<Violation>,
}

impl LoginRequest {
    /// Most brokers pass only the certificate. The names in it have the same limits as those that a broker sends.
    pub(super) fn fill_certificate_names(&mut self) {
        if self.credentials.cert_pem.len() <= MAX_CERTIFICATE_BYTES {
            fill_certificate_names(&mut self.credentials);
        }
    }

    /// Takes the namespace of the API key, or else that of the request, or else the attribute in which EMQX has it.
    pub(super) fn choose_namespace(&mut self) -> Result<(), LoginError> {
        let Credentials {
            namespace,
            client_attrs,
            ..
        } = &mut self.credentials;
        if namespace.name.is_empty()
            && let Some(name) = client_attrs.get(NAMESPACE_ATTRIBUTE)
        {
            namespace.name.clone_from(name);
        }
        match &self.only_namespace {
            Some(own) if !namespace.name.is_empty() && namespace.name != *own => {
                return Err(LoginError::OtherNamespace(own.clone()));
            }
            Some(own) => {
                *namespace = RequestedNamespace {
                    name: own.clone(),
                    is_from_key: true,
                }
            }
            // The name is part of stored keys, whose parts end with NUL. No namespace has such a name either way.
            None if namespace.name.contains('\0') => namespace.name = namespace.name.replace('\0', "\u{fffd}"),
            None => {}
        }
        Ok(())
    }
}

/// The call that a login belongs to, for its trace span.
#[derive(Clone, Debug, Default)]
pub struct CallSpan {
    /// Name of the RPC.
    pub method: &'static str,
    /// The caller's `traceparent` header (W3C Trace Context); empty if there is none.
    pub traceparent: Arc<str>,
}

/// Returns the fields that are too long.
pub(crate) fn check_limits(credentials: &Credentials) -> Vec<Violation> {
    let attributes = &credentials.client_attrs;
    let attribute_bytes = attributes.iter().map(|(name, value)| name.len() + value.len()).sum();
    let password = credentials
        .password
        .as_ref()
        .map_or(0, |password| password.expose().len());
    let lengths = [
        ("listener", credentials.listener.len(), MAX_NAME_BYTES),
        ("client_id", credentials.client_id.len(), MAX_NAME_BYTES),
        ("username", credentials.username.len(), MAX_TOKEN_BYTES),
        ("password", password, MAX_TOKEN_BYTES),
        ("auth_method", credentials.auth_method.len(), MAX_NAME_BYTES),
        ("auth_data", credentials.auth_data.len(), MAX_EXCHANGE_BYTES),
        ("exchange", credentials.exchange.len(), MAX_EXCHANGE_BYTES),
        ("peer_host", credentials.peer_host.len(), MAX_NAME_BYTES),
        ("cert_common_name", credentials.cert_common_name.len(), MAX_NAME_BYTES),
        ("cert_subject", credentials.cert_subject.len(), MAX_SUBJECT_BYTES),
        ("cert_pem", credentials.cert_pem.len(), MAX_CERTIFICATE_BYTES),
        ("zone", credentials.zone.len(), MAX_NAME_BYTES),
        ("namespace", credentials.namespace.name.len(), MAX_ATTRIBUTE_BYTES),
        ("client_attrs", attribute_bytes, MAX_ATTRIBUTE_BYTES),
    ];
    let too_long = lengths.into_iter().filter(|(_, bytes, max)| bytes > max);
    let mut violations: Vec<_> = too_long
        .map(|(field, bytes, max)| Violation::new(field, format!("has {bytes} bytes, the maximum is {max}")))
        .collect();
    if attributes.len() > MAX_ATTRIBUTES {
        let why = format!("has {} entries, the maximum is {MAX_ATTRIBUTES}", attributes.len());
        violations.push(Violation::new("client_attrs", why));
    }
    violations
}

/// Returns the first mistake.
pub(super) fn check_accesses(accesses: &[Access]) -> Option<Violation> {
    if accesses.len() > MAX_ACCESSES {
        return Some(Violation::new(
            "accesses",
            format!("must have at most {MAX_ACCESSES} entries"),
        ));
    }
    accesses.iter().enumerate().find_map(|(at, access)| {
        let (field, why) = access.check().err()?;
        Some(Violation::new(format!("accesses[{at}].{field}"), why))
    })
}
