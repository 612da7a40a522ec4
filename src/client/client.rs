//! The client of the public API: endpoints, API key, TLS, deadline, retries.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::text;
use portcullis_model::text::{PemKind, deepest_cause, repair_pem, shown_address};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::failover::{Failover, Nodes, OwnWrites, Shared};
use super::pb::v1::audit_client::AuditClient;
use super::pb::v1::authenticators_client::AuthenticatorsClient;
use super::pb::v1::bans_client::BansClient;
use super::pb::v1::configuration_client::ConfigurationClient;
use super::pb::v1::denials_client::DenialsClient;
use super::pb::v1::login_client::LoginClient;
use super::pb::v1::nodes_client::NodesClient;
use super::pb::v1::operators_client::OperatorsClient;
use super::pb::v1::rule_sets_client::RuleSetsClient;
use super::pb::v1::sites_client::SitesClient;
use super::pb::v1::users_client::UsersClient;
use super::protocol::SITE_AGENT;

/// Shows the audit log that a call comes from the command line.
pub const CLI_AGENT: &str = "portcullis-cli";
/// The limit of TCP's handshake. That of TLS, which needs the node's processor, may take twice as long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Pings end the streams of a frozen node. They are patient, because they can wait behind data on a slow link.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit for the services whose lists can exceed the default of tonic.
const LARGE_RESPONSE_BYTES: usize = 64 << 20;
/// A page of records has up to 1 MiB and one further record. The list of a deleted site's users can be longer.
const SITES_RESPONSE_BYTES: usize = 16 << 20;
const SITE_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The centre pings every 20 seconds. So these probes are sent only while the line is down, and show soon that it is back.
const SITE_KEEPALIVE: Duration = Duration::from_secs(25);
const SITE_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
const SITE_KEEPALIVE_RETRIES: u32 = 5;

/// How to connect to a cluster.
#[derive(Clone, Default)]
pub struct Connection {
    /// `http://host:port` or `https://host:port`, all of one cluster. A call goes to the first node with a quorum, and to
    /// the others if that one fails.
    pub endpoints: Vec<String>,
    /// An API key, which begins with `pck_`.
    pub api_key: Option<String>,
    /// Certificate of the trusted authority; `None`: the authorities of the system.
    pub ca_pem: Option<Vec<u8>>,
    /// The certificate of this client, and its private key.
    pub identity_pem: Option<(Vec<u8>, Vec<u8>)>,
    /// Deadline of each call; zero: ten seconds.
    pub timeout: Duration,
    /// With this function or with several endpoints, a call that no node can answer yet is retried until its deadline. The
    /// function gets the reason if that takes longer than a second.
    pub on_wait: Option<fn(&str)>,
}

/// Hides the keys.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("endpoints", &self.endpoints)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// An endpoint, the API key or a certificate is invalid.
    #[error("{what}: {why}")]
    Invalid { what: String, why: String },
    /// No endpoint accepts a connection. This is the error of the last one.
    #[error("cannot connect to `{endpoint}`: {why}")]
    Unreachable { endpoint: String, why: String },
}

/// Adds the API key and the deadline to every call.
#[derive(Clone)]
pub struct Credentialed {
    bearer: Option<MetadataValue<Ascii>>,
    timeout: Duration,
}

impl Credentialed {
    fn new(connection: &Connection) -> Result<Self, ClientError> {
        let bearer = connection.api_key.as_deref().map(bearer).transpose()?;
        let timeout = if connection.timeout.is_zero() {
            DEFAULT_TIMEOUT
        } else {
            connection.timeout
        };
        Ok(Self { bearer, timeout })
    }
}

fn bearer(api_key: &str) -> Result<MetadataValue<Ascii>, ClientError> {
    // The error does not contain the key.
    let api_key = text::key(api_key.as_bytes()).map_err(|error| invalid("API key", &format!("it {error}")))?;
    let mut value = MetadataValue::try_from(format!("Bearer {}", api_key.as_str()))
        .map_err(|_| invalid("API key", "it contains invalid characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

impl tonic::service::Interceptor for Credentialed {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(bearer) = &self.bearer {
            request.metadata_mut().insert("authorization", bearer.clone());
        }
        // Some calls set their own deadline, such as a long import.
        if request.metadata().get("grpc-timeout").is_none() {
            request.set_timeout(self.timeout);
        }
        Ok(request)
    }
}

type Service = InterceptedService<Failover, Credentialed>;

/// A client of one cluster. Its clones share their connections, and each call sees the earlier writes of all of them.
#[derive(Clone)]
pub struct Client {
    service: Service,
    shared: Arc<Shared>,
}

impl Client {
    /// Returns when a node can be used. It fails if none answers within the timeout.
    pub async fn connect(connection: &Connection) -> Result<Self, ClientError> {
        let credentialed = Credentialed::new(connection)?;
        let prepare = |url: &str| {
            let endpoint = endpoint(connection, url, CONNECT_TIMEOUT)?;
            Ok(endpoint
                .http2_keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(PING_TIMEOUT))
        };
        let nodes = Nodes::connect(&connection.endpoints, prepare, credentialed.timeout).await?;
        Ok(Self::new(nodes, connection, credentialed))
    }

    /// Like [`Self::connect`], for a site on a slow link. Its token takes the place of the API key. Health checks would cost more
    /// traffic than the copy, so this client stays with the best node, and the site connects again after an error.
    pub async fn connect_as_site(connection: &Connection) -> Result<Self, ClientError> {
        let credentialed = Credentialed::new(connection)?;
        let prepare = |url: &str| {
            endpoint(connection, url, SITE_CONNECT_TIMEOUT)?
                .tcp_keepalive(Some(SITE_KEEPALIVE))
                .tcp_keepalive_interval(Some(SITE_KEEPALIVE_INTERVAL))
                .tcp_keepalive_retries(Some(SITE_KEEPALIVE_RETRIES))
                .user_agent(SITE_AGENT)
                .map_err(|error| invalid("user agent", &deepest_cause(&error)))
        };
        let nodes = Nodes::connect(&connection.endpoints, prepare, 2 * SITE_CONNECT_TIMEOUT).await?;
        Ok(Self::new(nodes.only_best(), connection, credentialed))
    }

    fn new(nodes: Nodes, connection: &Connection, credentialed: Credentialed) -> Self {
        let shared = Arc::new(Shared {
            nodes,
            own_writes: OwnWrites::default(),
            timeout: credentialed.timeout,
            on_wait: connection.on_wait,
        });
        Self {
            service: InterceptedService::new(Failover(Arc::clone(&shared)), credentialed),
            shared,
        }
    }

    /// Lets the next calls see the writes of other clients too, such as those of the previous command of a script.
    /// A node that has long been without a quorum answers with what it has.
    pub fn see_earlier_writes(&self) {
        self.shared.own_writes.require_latest();
    }

    /// The endpoint that gets the next call.
    pub fn endpoint(&self) -> &str {
        self.shared.nodes.best_url()
    }

    pub fn login(&self) -> LoginClient<Service> {
        LoginClient::new(self.service.clone())
    }

    pub fn users(&self) -> UsersClient<Service> {
        UsersClient::new(self.service.clone())
    }

    pub fn authenticators(&self) -> AuthenticatorsClient<Service> {
        AuthenticatorsClient::new(self.service.clone()).max_decoding_message_size(LARGE_RESPONSE_BYTES)
    }

    pub fn operators(&self) -> OperatorsClient<Service> {
        OperatorsClient::new(self.service.clone())
    }

    pub fn audit(&self) -> AuditClient<Service> {
        AuditClient::new(self.service.clone()).max_decoding_message_size(LARGE_RESPONSE_BYTES)
    }

    pub fn denials(&self) -> DenialsClient<Service> {
        DenialsClient::new(self.service.clone()).max_decoding_message_size(LARGE_RESPONSE_BYTES)
    }

    pub fn rule_sets(&self) -> RuleSetsClient<Service> {
        RuleSetsClient::new(self.service.clone()).max_decoding_message_size(LARGE_RESPONSE_BYTES)
    }

    pub fn bans(&self) -> BansClient<Service> {
        BansClient::new(self.service.clone())
    }

    pub fn sites(&self) -> SitesClient<Service> {
        SitesClient::new(self.service.clone()).max_decoding_message_size(SITES_RESPONSE_BYTES)
    }

    pub fn configuration(&self) -> ConfigurationClient<Service> {
        ConfigurationClient::new(self.service.clone())
    }

    pub fn nodes(&self) -> NodesClient<Service> {
        NodesClient::new(self.service.clone())
    }
}

fn endpoint(connection: &Connection, url: &str, connect_timeout: Duration) -> Result<Endpoint, ClientError> {
    let name = format!("endpoint `{}`", shown_address(url));
    let invalid_url = |e: tonic::transport::Error| invalid(&name, &deepest_cause(&e));
    let endpoint = Endpoint::from_shared(url.to_owned())
        .map_err(invalid_url)?
        .user_agent(CLI_AGENT)
        .map_err(invalid_url)?
        .connect_timeout(connect_timeout)
        .tcp_nodelay(true);
    // The library would take the default port of the scheme in place of an impossible one.
    let uri = endpoint.uri();
    let names_port = uri
        .authority()
        .is_some_and(|authority| !authority.as_str().ends_with(authority.host()));
    if names_port && uri.port().is_none() {
        return Err(invalid(&name, "its port must be a number up to 65535"));
    }
    match uri.scheme_str() {
        Some("http") => Ok(endpoint),
        Some("https") => endpoint
            .tls_config(tls(connection)?.timeout(connect_timeout.saturating_mul(2)))
            .map_err(invalid_url),
        _ => Err(invalid(&name, "it must begin with `http://` or `https://`")),
    }
}

fn tls(connection: &Connection) -> Result<ClientTlsConfig, ClientError> {
    let pem = |what: &str, bytes: &[u8], kind: PemKind| {
        repair_pem(bytes, kind).map_err(|error| invalid(what, &format!("it {error}")))
    };
    let config = match &connection.ca_pem {
        Some(ca) => {
            let ca = pem("CA certificate", ca, PemKind::Certificates)?;
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca.as_str()))
        }
        None => ClientTlsConfig::new().with_native_roots(),
    };
    let Some((cert, key)) = &connection.identity_pem else {
        return Ok(config);
    };
    let cert = pem("client certificate", cert, PemKind::Certificates)?;
    let key = pem("client key", key, PemKind::PrivateKey)?;
    Ok(config.identity(Identity::from_pem(cert.as_str(), key.as_str())))
}

pub(super) fn invalid(what: &str, why: &str) -> ClientError {
    ClientError::Invalid {
        what: what.to_owned(),
        why: why.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tonic::service::Interceptor as _;

    use super::{Client, Connection, Credentialed};

    fn connection(endpoints: &[&str]) -> Connection {
        Connection {
            endpoints: endpoints.iter().map(|&e| e.to_owned()).collect(),
            api_key: Some("pck_a_hush".into()),
            timeout: Duration::from_secs(2),
            ..Connection::default()
        }
    }

    #[test]
    fn every_call_has_the_api_key_and_a_deadline() {
        let mut credentialed = Credentialed::new(&connection(&[])).unwrap();
        let request = credentialed.call(tonic::Request::new(())).unwrap();
        assert_eq!(request.metadata().get("authorization").unwrap(), "Bearer pck_a_hush");
        assert!(request.metadata().contains_key("grpc-timeout"));
    }

    #[test]
    fn the_api_key_is_never_printed() {
        let connection = connection(&[]);
        let mut credentialed = Credentialed::new(&connection).unwrap();
        let request = credentialed.call(tonic::Request::new(())).unwrap();
        assert!(!format!("{connection:?} {request:?}").contains("hush"));
    }

    #[tokio::test]
    async fn an_endpoint_without_a_scheme_or_with_an_impossible_port_is_named_in_the_error() {
        let error = super::endpoint(&connection(&[]), "http://node1:76000", Duration::MAX).unwrap_err();
        assert!(error.to_string().contains("76000`: its port"), "{error}");
        let error = Client::connect(&connection(&["127.0.0.1:7600"])).await.err().unwrap();
        assert!(error.to_string().contains("`127.0.0.1:7600`"), "{error}");
    }

    #[test]
    fn keys_and_certificates_are_read_as_editors_save_them() {
        assert_eq!(super::bearer("\u{feff}pck_a_hush \r\n").unwrap(), "Bearer pck_a_hush");
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let saved = |pem: String| format!("\u{feff}{}", pem.replace('\n', " ")).into_bytes();
        let mut connection = Connection {
            ca_pem: Some(saved(own.cert.pem())),
            identity_pem: Some((saved(own.cert.pem()), saved(own.signing_key.serialize_pem()))),
            ..Connection::default()
        };
        assert!(super::endpoint(&connection, "https://localhost", Duration::MAX).is_ok());
        connection.ca_pem = Some(own.cert.der().to_vec());
        let error = super::endpoint(&connection, "https://localhost", Duration::MAX).unwrap_err();
        assert!(error.to_string().starts_with("CA certificate: it is DER"), "{error}");
        let error = super::endpoint(&connection, "grpc://ann:hush@localhost", Duration::MAX).unwrap_err();
        assert!(!error.to_string().contains("hush"), "{error}");
    }
}
