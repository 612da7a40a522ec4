//! Looks users up in a MongoDB collection.

use std::sync::Arc;

use arc_swap::ArcSwap;
use mongodb::bson::{Document, doc};
use mongodb::error::{CommandError, Error, ErrorKind};
use mongodb::options::{ClientOptions, ReadPreference, SelectionCriteria, ServerAddress, Tls};
use mongodb::{Client, Collection};
use portcullis_model::auth::{AuthenticatorKey, Credentials, ProviderError, Reason, Secret};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::document::texts;
use super::filter::{self, NameField};
use super::settings::{MongoSettings, MongoType, ReadMode};
use super::tls::TlsFiles;
use crate::backend::{BackendSettings, Context, Opened, unavailable};
use crate::connections::egress;
use crate::connections::pool::MAX_CONNECTION_AGE;
use crate::connections::ssl::explain_tls_error;
use crate::lookups::account::bad_response;
use crate::lookups::remote::{LookupResult, RemoteProvider};
use crate::lookups::spelling::{StoredName, is_name_of_login, other_spellings};
use crate::lookups::template::Placeholder;
use crate::resilience::Lookup;
use crate::settings::placeholders::{constant_warning, foreign_warning};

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

pub(super) struct MongoCollection {
    pub(super) settings: MongoSettings,
    password: Secret,
    tls: Option<TlsFiles>,
    name_fields: Vec<NameField>,
    projection: Document,
    /// The first lookup creates the client, because the servers can be in DNS.
    client: OnceCell<ArcSwap<MongoClient>>,
}

/// A client of the driver, which keeps its connections for as long as they work.
struct MongoClient {
    collection: Collection<Document>,
    renew_at: Instant,
}

impl BackendSettings for MongoSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.remote.clone();
        let hashes = self.hashes.clone();
        let timeout = self.query_timeout;
        let users = MongoCollection::new(*self, context).map_err(unavailable)?;
        RemoteProvider::open(key, users, &remote, timeout, Some(hashes), context)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = [self.hashes.warnings(), self.ssl.warnings("ssl", self.ssl.enable)].concat();
        let foreign = foreign_warning("filter", &serde_json::to_string(&self.filter).unwrap_or_default());
        warnings.extend(foreign.or_else(|| constant_warning("filter", &filter::inputs(&self.filter))));
        warnings
    }
}

impl Lookup for MongoCollection {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        filter::inputs(&self.settings.filter)
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let Some(filter) = filter::render(&self.settings.filter, credentials) else {
            return Ok(LookupResult::impossible(credentials));
        };
        let found = async { self.find(&self.collection().await?, filter).await };
        let document = found.await.map_err(|error| provider_error(&error))?;
        let user = document.as_ref().map(|document| self.settings.document.read(document));
        let mut found = LookupResult::from_fields(user.transpose()?, "document", &self.settings.hashes, credentials)?;
        if let LookupResult::Account(account) = &mut found
            && let Some(document) = &document
        {
            let names = stored_names(&self.name_fields, document, credentials);
            account.refusal = self
                .settings
                .name_matching
                .unwrap_or_default()
                .refusal(&names, credentials);
            account.identity.stored_spellings = other_spellings(&names, credentials);
        }
        Ok(found)
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.renew_client().await;
        let checked = async {
            let collection = self.collection().await?;
            self.find_no_user(&collection).await?;
            self.exists(&collection).await
        };
        if checked.await.map_err(|error| provider_error(&error))? {
            return Ok(());
        }
        let MongoSettings {
            database, collection, ..
        } = &self.settings;
        Err(bad_response(format!(
            "the database `{database}` has no collection `{collection}`: check both names"
        )))
    }
}

impl MongoCollection {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(super) fn new(settings: MongoSettings, context: &Context) -> Result<Self, String> {
        let ssl = &settings.ssl;
        let tls = if ssl.enable {
            Some(TlsFiles::new(ssl, context)?)
        } else {
            None
        };
        let mut name_fields = filter::name_fields(&settings.filter);
        name_fields.retain(|field| is_name_of_login(&field.placeholder));
        let projection = settings
            .document
            .projection(name_fields.iter().map(|field| field.path.as_str()));
        Ok(Self {
            password: settings.password.resolve(&context.secrets_dir)?,
            settings,
            tls,
            name_fields,
            projection,
            client: OnceCell::new(),
        })
    }

    /// If the query is dropped, the driver closes its connection.
    async fn find(&self, collection: &Collection<Document>, filter: Document) -> Result<Option<Document>, Error> {
        let query = collection.find_one(filter).projection(self.projection.clone());
        query.max_time(*self.settings.query_timeout).await
    }

    async fn find_no_user(&self, collection: &Collection<Document>) -> Result<(), Error> {
        let filter = filter::render(&self.settings.filter, &Credentials::default());
        self.find(collection, filter.unwrap_or_default()).await.map(drop)
    }

    /// Tells a missing collection from an empty one. Returns true if the server does not list its collections.
    async fn exists(&self, collection: &Collection<Document>) -> Result<bool, Error> {
        if self.find(collection, Document::new()).await?.is_some() {
            return Ok(true);
        }
        let database = collection.client().database(&self.settings.database);
        let names = database
            .list_collection_names()
            .filter(doc! {"name": collection.name()});
        match names.authorized_collections(true).await {
            Ok(names) => Ok(!names.is_empty()),
            Err(_) => Ok(true),
        }
    }

    pub(super) async fn collection(&self) -> Result<Collection<Document>, Error> {
        let open = async || self.new_client().await.map(ArcSwap::from_pointee);
        Ok(self.client.get_or_try_init(open).await?.load().collection.clone())
    }

    async fn new_client(&self) -> Result<MongoClient, Error> {
        let database = Client::with_options(self.options().await?)?.database(&self.settings.database);
        Ok(MongoClient {
            collection: database.collection(&self.settings.collection),
            renew_at: Instant::now() + MAX_CONNECTION_AGE,
        })
    }

    /// Replaces an old client, so that a server that has moved is followed. The old one stays if a new one does not work: it may know
    /// members of a replica set that the settings do not name.
    async fn renew_client(&self) {
        let Some(current) = self.client.get() else {
            return;
        };
        if current.load().renew_at > Instant::now() {
            return;
        }

        let limit = (*self.settings.remote.connect_timeout).min(*self.settings.query_timeout);
        let client = match timeout(limit, self.new_tested_client()).await {
            Ok(Ok(renewed)) => renewed,
            Ok(Err(_)) | Err(_) => MongoClient {
                collection: current.load().collection.clone(),
                renew_at: Instant::now() + MAX_CONNECTION_AGE,
            },
        };
        current.store(Arc::new(client));
    }

    async fn new_tested_client(&self) -> Result<MongoClient, Error> {
        let client = self.new_client().await?;
        self.find_no_user(&client.collection).await?;
        Ok(client)
    }

    /// Finds the servers, and checks that this node may connect to them.
    async fn options_with_hosts(&self) -> Result<ClientOptions, Error> {
        let servers = match self.settings.mongo_type {
            MongoType::Single => std::slice::from_ref(&self.settings.server.0),
            MongoType::Rs | MongoType::Sharded => &self.settings.servers,
        };
        let options = match servers.first() {
            Some(first) if self.settings.srv_record => {
                ClientOptions::parse(format!("mongodb+srv://{}/", first.host)).await?
            }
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
        Ok(options)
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
        let mut options = self.options_with_hosts().await?;

        let selection_timeout = topology.server_selection_timeout_ms.map(|timeout| *timeout);
        options.app_name = Some("portcullis".to_owned());
        options.connect_timeout = Some(*remote.connect_timeout);
        // The default is shorter than the query timeout, so that the error contains the cause.
        options.server_selection_timeout = Some(selection_timeout.unwrap_or(*self.settings.query_timeout / 2));
        options.heartbeat_freq = topology.heartbeat_frequency_ms.map(|interval| *interval);
        options.local_threshold = topology.local_threshold_ms.map(|window| *window);
        // Health checks get one more connection.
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

/// The collation of a collection can ignore case and accents.
pub(super) fn stored_names(fields: &[NameField], document: &Document, credentials: &Credentials) -> Vec<StoredName> {
    let mut names = Vec::new();
    for field in fields {
        for text in texts(document, &field.path) {
            names.extend(StoredName::if_similar(&field.placeholder, text, credentials));
        }
    }
    names
}

pub(super) fn provider_error(error: &Error) -> ProviderError {
    let (reason, why) = match &*error.kind {
        ErrorKind::Command(CommandError {
            code,
            code_name,
            message,
            ..
        }) => {
            // A time limit reported by the server counts as a response.
            let reason = if UNAVAILABLE.contains(code) {
                Reason::BackendUnavailable
            } else {
                Reason::BackendBadResponse
            };
            (reason, format!("the server replied {code_name} ({code}): {message}"))
        }
        kind @ (ErrorKind::InvalidResponse { .. } | ErrorKind::Bson(_)) => {
            (Reason::BackendBadResponse, kind.to_string())
        }
        ErrorKind::ServerSelection { message, .. } if let Some(advice) = selection_advice(message) => {
            (Reason::BackendUnavailable, format!("{advice} ({message})"))
        }
        kind => (Reason::BackendUnavailable, explain_tls_error(kind.to_string())),
    };
    ProviderError::new(reason, why)
}

/// The driver describes the servers only in its message. It drops a server of another replica set from that list.
fn selection_advice(message: &str) -> Option<&'static str> {
    if message.contains("Set Name") && !message.contains("Address") {
        return Some("no server belongs to this replica set: check `replica_set_name` and `mongo_type`");
    }
    let is_closed = ["unexpected end of file", "early eof", "reset by peer"]
        .iter()
        .any(|sign| message.contains(sign));
    is_closed.then_some("the server closes the connection: check that `ssl.enable` matches its use of TLS")
}
