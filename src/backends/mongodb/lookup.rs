//! Looks users up in a MongoDB collection.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;

use mongodb::bson::Document;
use mongodb::error::{CommandError, Error, ErrorKind};
use mongodb::options::{ClientOptions, ReadPreference, SelectionCriteria, ServerAddress, Tls, TlsOptions};
use mongodb::{Client, Collection};
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::sync::OnceCell;

use super::filter;
use super::settings::{MongoSettings, MongoType, ReadMode};
use crate::auth::{AuthenticatorKey, Credentials, ProviderError, Reason, Secret};
use crate::backends::backend::{BackendSettings, Context, Opened, unavailable};
use crate::backends::egress;
use crate::backends::remote::{LookupResult, RemoteProvider};
use crate::backends::resilience::Lookup;
use crate::backends::ssl::Ssl;
use crate::backends::template::Placeholder;

/// Errors that affect all logins: the server is not ready or refuses access.
const UNAVAILABLE: [i32; 21] = [
    6,     // HostUnreachable
    7,     // HostNotFound
    11,    // UserNotFound
    13,    // Unauthorized
    18,    // AuthenticationFailed
    24,    // LockTimeout
    89,    // NetworkTimeout
    91,    // ShutdownInProgress
    133,   // FailedToSatisfyReadPreference
    134,   // ReadConcernMajorityNotAvailableYet
    146,   // ExceededMemoryLimit
    189,   // PrimarySteppedDown
    262,   // ExceededTimeLimit
    391,   // ReauthenticationRequired
    462,   // IngressRequestRateLimitExceeded
    8000,  // AtlasError
    9001,  // SocketException
    10107, // NotWritablePrimary
    11600, // InterruptedAtShutdown
    11602, // InterruptedDueToReplStateChange
    13435, // NotPrimaryNoSecondaryOk
];

struct MongoUsers {
    settings: MongoSettings,
    password: Secret,
    tls: Option<TlsFiles>,
    /// Set by the first lookup, because the servers can be in DNS.
    collection: OnceCell<Collection<Document>>,
}

impl BackendSettings for MongoSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let (remote, hashes, timeout) = (self.remote.clone(), self.hashes.clone(), self.query_timeout);
        let users = MongoUsers::new(*self, context).map_err(unavailable)?;
        RemoteProvider::open(key, users, (&remote, timeout), Some(hashes), context)
    }

    fn warnings(&self) -> Vec<String> {
        [self.hashes.warnings(), self.ssl.warnings("ssl", self.ssl.enable)].concat()
    }
}

impl Lookup for MongoUsers {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        filter::inputs(&self.settings.filter)
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let Some(filter) = filter::render(&self.settings.filter, credentials) else {
            return Ok(LookupResult::impossible(credentials));
        };
        let document = self.find(filter).await?;
        let user = document
            .map(|document| self.settings.document.read(&document))
            .transpose()?;
        let algorithm = &self.settings.hashes.password_hash_algorithm;
        LookupResult::from_fields(user, "document", algorithm, credentials)
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        let filter = filter::render(&self.settings.filter, &Credentials::default());
        self.find(filter.unwrap_or_default()).await.map(drop)
    }
}

impl MongoUsers {
    /// Reads files, so it must not run on an async thread. Does not connect.
    fn new(settings: MongoSettings, context: &Context) -> Result<Self, String> {
        let ssl = &settings.ssl;
        let tls = ssl.enable.then(|| TlsFiles::new(ssl, context)).transpose()?;
        Ok(Self {
            password: settings.password.resolve(&context.secrets_dir)?,
            settings,
            tls,
            collection: OnceCell::new(),
        })
    }

    /// If the query is dropped, the driver closes its connection.
    async fn find(&self, filter: Document) -> Result<Option<Document>, ProviderError> {
        let found = async {
            let query = self.collection().await?.find_one(filter);
            let query = query.projection(self.settings.document.projection());
            query.max_time(*self.settings.query_timeout).await
        };
        found.await.map_err(|error| provider_error(&error))
    }

    async fn collection(&self) -> Result<&Collection<Document>, Error> {
        let open = async || {
            let client = Client::with_options(self.options().await?)?;
            let database = client.database(&self.settings.database);
            Ok(database.collection(&self.settings.collection))
        };
        self.collection.get_or_try_init(open).await
    }

    async fn options(&self) -> Result<ClientOptions, Error> {
        let MongoSettings {
            mongo_type,
            srv_record,
            username,
            auth_source,
            topology,
            remote,
            ..
        } = &self.settings;
        let servers = match mongo_type {
            MongoType::Single => std::slice::from_ref(&self.settings.server.0),
            MongoType::Rs | MongoType::Sharded => &self.settings.servers,
        };
        let mut options = match servers.first() {
            Some(first) if *srv_record => ClientOptions::parse(format!("mongodb+srv://{}/", first.host)).await?,
            _ => {
                let hosts = servers.iter().map(|server| ServerAddress::Tcp {
                    host: server.host.clone(),
                    port: Some(server.port),
                });
                ClientOptions::builder().hosts(hosts.collect::<Vec<_>>()).build()
            }
        };
        // The driver resolves names itself, and finds the other members of a replica set. So only this first check is possible.
        for server in &options.hosts {
            if let ServerAddress::Tcp { host, port } = server {
                let found = tokio::net::lookup_host((host.as_str(), port.unwrap_or_default())).await;
                found.into_iter().flatten().try_for_each(egress::check_address)?;
            }
        }
        let selection_timeout = topology.server_selection_timeout_ms.map(|timeout| *timeout);
        options.app_name = Some("portcullis".to_owned());
        options.connect_timeout = Some(*remote.connect_timeout);
        // Shorter than the query timeout, so that the error contains the cause.
        options.server_selection_timeout = Some(selection_timeout.unwrap_or(*self.settings.query_timeout / 2));
        options.heartbeat_freq = topology.heartbeat_frequency_ms.map(|interval| *interval);
        options.local_threshold = topology.local_threshold_ms.map(|window| *window);
        // One more connection for health checks.
        options.max_pool_size = u32::try_from(remote.pool_size + 1).ok();
        options.direct_connection = Some(*mongo_type == MongoType::Single && !srv_record);
        if *mongo_type == MongoType::Rs {
            options.repl_set_name = Some(self.settings.replica_set_name.clone());
        }
        options.selection_criteria = Some(SelectionCriteria::ReadPreference(match self.settings.r_mode {
            ReadMode::Master => ReadPreference::Primary,
            ReadMode::SlaveOk => ReadPreference::SecondaryPreferred {
                options: Default::default(),
            },
        }));
        if !username.is_empty() {
            // DNS can name the authentication database.
            let credential = options.credential.get_or_insert_default();
            credential.username = Some(username.clone());
            let password = String::from_utf8_lossy(self.password.expose());
            credential.password = (!password.is_empty()).then(|| password.into_owned());
            if !auth_source.is_empty() {
                credential.source = Some(auth_source.clone());
            }
        }
        options.tls = Some(self.tls.as_ref().map_or(Tls::Disabled, TlsFiles::options));
        Ok(options)
    }
}

/// In-memory files with certificates and the key, because the driver accepts only file names. They never reach the disk and disappear when
/// closed.
struct TlsFiles {
    accepts_any_certificate: bool,
    authorities: File,
    certificate: Option<File>,
}

impl TlsFiles {
    fn new(ssl: &Ssl, context: &Context) -> Result<Self, String> {
        let material = ssl.material(&context.secrets_dir)?;
        let certificate = [&*material.certificate, &material.key].concat();
        let certificate = (!certificate.is_empty()).then(|| memory_file(&certificate));
        Ok(Self {
            accepts_any_certificate: material.trusts_anyone,
            authorities: memory_file(&material.trusted_pem()?).map_err(|error| error.to_string())?,
            certificate: certificate.transpose().map_err(|error| error.to_string())?,
        })
    }

    fn options(&self) -> Tls {
        let mut options = TlsOptions::default();
        options.allow_invalid_certificates = Some(self.accepts_any_certificate);
        options.ca_file_path = Some(path_of(&self.authorities));
        options.cert_key_file_path = self.certificate.as_ref().map(path_of);
        Tls::Enabled(options)
    }
}

fn memory_file(contents: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("portcullis-tls", MemfdFlags::CLOEXEC)?);
    file.write_all(contents.as_bytes())?;
    Ok(file)
}

/// A path that only this process can open.
fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn provider_error(error: &Error) -> ProviderError {
    let (reason, why) = match &*error.kind {
        ErrorKind::Command(CommandError {
            code,
            code_name,
            message,
            ..
        }) => {
            // A time limit reported by the server counts as a response.
            let reason = match UNAVAILABLE.contains(code) {
                true => Reason::BackendUnavailable,
                false => Reason::BackendBadResponse,
            };
            (reason, format!("the server replied {code_name} ({code}): {message}"))
        }
        kind @ (ErrorKind::InvalidResponse { .. } | ErrorKind::Bson(_)) => {
            (Reason::BackendBadResponse, kind.to_string())
        }
        kind => (Reason::BackendUnavailable, kind.to_string()),
    };
    ProviderError::new(reason, why)
}

#[cfg(test)]
mod tests {
    use super::{memory_file, path_of};

    #[test]
    fn a_memory_file_can_be_read_by_its_path_several_times() {
        let file = memory_file("pem").unwrap();
        for _ in 0..2 {
            assert_eq!(std::fs::read_to_string(path_of(&file)).unwrap(), "pem");
        }
    }
}
