//! Creates the first admin of a cluster: with `cluster init`, or when the initial nodes have formed the cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use portcullis_client::pb::v1::{AuditEvent, InitClusterResponse};
use portcullis_cluster::FIRST_ADMIN_KEY_FILE;
use portcullis_model::auth::KeyScope;
use portcullis_model::text::{read_key_file, shown_path};
use portcullis_store::disk::read_or_create;
use portcullis_store::{Actor, Command, Role, command};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::service::NodeService;
use crate::admin::access::{Call, WholeCluster};
use crate::admin::error::AdminError;
use crate::admin::operators::api_keys::NewKey;
use crate::admin::tokens::random_bytes;
use crate::audit;
use crate::audit::{AuditClass, AuditOutcome};

pub(super) const RECOVERED_KEY_NAME: &str = "recovered";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reads a random secret from a file. Creates the file if it is missing.
pub fn secret_in_file(file: &Path) -> io::Result<Zeroizing<String>> {
    read_or_create(file, || {
        Ok(hex::encode(random_bytes::<32>().map_err(io::Error::other)?.as_slice()))
    })
}

/// Reads an API key from a file. Creates the file if it is missing.
pub fn api_key_in_file(file: &Path) -> io::Result<Zeroizing<String>> {
    read_or_create(file, || {
        Ok(NewKey::generate().map_err(io::Error::other)?.key.reveal().to_owned())
    })
}

/// What a node needs to create the first admin.
#[derive(Default)]
pub struct FirstAdmin {
    /// `cluster init` must send this secret, and so prove access to the data folder.
    pub(crate) init_key: Option<Zeroizing<String>>,
    /// The key in `admin.first_key_file`.
    key: Option<NewKey>,
    data_dir: PathBuf,
}

impl FirstAdmin {
    /// Reads the configured key. Creates `init.key` if the node waits for `cluster init`. Blocking.
    pub fn prepare(data_dir: &Path, key_file: &Path, waits_for_init: bool) -> io::Result<Self> {
        let key = configured_key(key_file)?;
        let init_key = if waits_for_init {
            Some(secret_in_file(&data_dir.join("init.key"))?)
        } else {
            None
        };
        Ok(Self {
            init_key,
            key,
            data_dir: data_dir.into(),
        })
    }
}

fn configured_key(file: &Path) -> io::Result<Option<NewKey>> {
    if file.as_os_str().is_empty() {
        return Ok(None);
    }
    match read_key_file(file).and_then(|text| parse(&text)) {
        Ok(key) => Ok(Some(key)),
        Err(error) => Err(io::Error::other(format!(
            "`{}` (`admin.first_key_file`): {error}",
            shown_path(file)
        ))),
    }
}

fn parse(text: &str) -> io::Result<NewKey> {
    NewKey::parse(text.trim()).ok_or_else(|| io::Error::other("not a valid API key: use `portcullis secrets create`"))
}

impl NodeService {
    /// Makes this node a cluster of one.
    pub async fn init_cluster(&self, init_key: &str) -> Result<InitClusterResponse, AdminError> {
        if self.context.store.has_operators() {
            return Err(AdminError::Precondition("the cluster is already initialised".into()));
        }
        let Some(expected) = &self.first_admin.init_key else {
            return Err(AdminError::Precondition(
                "this node joins its cluster by itself: `portcullis health` says what it waits for".into(),
            ));
        };
        if init_key.is_empty() || !bool::from(expected.as_bytes().ct_eq(init_key.as_bytes())) {
            return Err(AdminError::invalid(
                "init_key",
                "must be the text of `init.key` in the data folder of this node",
            ));
        }
        let key = match &self.first_admin.key {
            Some(key) => key.clone(),
            None => NewKey::generate()?,
        };
        self.create_first_admin(key).await
    }

    /// Creates the first admin as soon as there is a leader, if this node is the founder of the cluster.
    pub async fn found_cluster(self: Arc<Self>) {
        self.context.cluster.caught_up().await;
        let file = self.first_admin.data_dir.join(FIRST_ADMIN_KEY_FILE);
        let mut ticks = tokio::time::interval(RETRY_INTERVAL);
        while self.context.cluster.is_founder() && !self.context.store.has_operators() {
            let created = async {
                let key = match &self.first_admin.key {
                    Some(key) => key.clone(),
                    None => parse(&api_key_in_file(&file)?)?,
                };
                self.create_first_admin(key).await.map_err(io::Error::other)
            };
            match created.await {
                Ok(_) => {
                    let admin_key_file = self.first_admin.key.is_none().then(|| file.display().to_string());
                    tracing::info!(admin_key_file, "cluster formed");
                    break;
                }
                Err(error) => {
                    tracing::warn!(%error, "first admin not created");
                    self.context.cluster.set_first_admin_error(Some(&error.to_string()));
                }
            }
            ticks.tick().await;
        }
        self.context.cluster.set_first_admin_error(None);
    }

    /// Creates an admin key without limits, for a caller that has access to the data folder.
    pub async fn recover_admin(&self) -> Result<String, AdminError> {
        self.context.cluster.ready()?;
        if !self.context.cluster.is_voter() {
            let why = "this node is a learner, which gives out no admin key: run this command on a voter";
            return Err(AdminError::Precondition(why.to_owned()));
        }
        let event = AuditEvent {
            method: "Operators/Recover".into(),
            interface: "socket".into(),
            ..self.history.event_by(Actor::SYSTEM_NAME)
        };
        let created = self
            .context
            .audit
            .record_call(AuditClass::Change, Box::new(event), async {
                let call = Call::system(WholeCluster);
                let created = self
                    .operators
                    .create_operator(&call, RECOVERED_KEY_NAME, Role::Admin, KeyScope::default(), None)
                    .await;
                let outcome = match created {
                    Ok(_) => AuditOutcome::Ok,
                    Err(_) => AuditOutcome::Failed,
                };
                audit::annotate(|event| event.outcome = outcome.into());
                created
            });
        let api_key = created.await?.api_key;
        Ok(api_key.map(|key| key.reveal().to_owned()).unwrap_or_default())
    }

    async fn create_first_admin(&self, new_key: NewKey) -> Result<InitClusterResponse, AdminError> {
        let NewKey { id, secret_hash, key } = new_key;
        // The check is not made at the start, so that the nodes of a cluster that already has such a key still start.
        if Actor::is_reserved_name(&id) {
            return Err(AdminError::Precondition(format!(
                "the first API key has the id `{id}`, which is reserved for the nodes: use `portcullis secrets create`"
            )));
        }
        let (token, setup_token) = self.sign_in.generate_setup_token()?;
        let first = Command::from(command::InitializeCluster {
            operator_id: id,
            operator_name: "admin".into(),
            secret_hash,
            setup_token,
        });
        self.context.cluster.init(first).await?;
        Ok(InitClusterResponse {
            cluster_id: self.context.cluster.cluster_id().unwrap_or_default(),
            api_key: key.reveal().to_owned(),
            setup_token: token.reveal().to_owned(),
            nodes: self.context.cluster.membership().voters.into_iter().collect(),
            dashboard_url: self.context.dashboard_url().to_owned(),
        })
    }
}
