//! The records of format 0, and what they become.

use std::collections::BTreeMap;

use portcullis_model::auth::{ClusterSettings, NoAuthenticator, PasswordRecord, Timestamp};
use serde::Deserialize;

use crate::command::NewUser;
use crate::error::StoreError;
use crate::operators::records::{OperatorRecord, Role, SecretHash};
use crate::state::{key, value};
use crate::writes::reply::{Outcome, Reply};

/// The layout of the settings since they have the times of sessions.
const SECOND_SETTINGS: u8 = 2;

#[derive(Deserialize)]
pub(super) struct OldUser {
    password: PasswordRecord,
    is_superuser: bool,
    disabled: bool,
    expires_at: Option<Timestamp>,
    attributes: BTreeMap<String, String>,
}

impl From<OldUser> for NewUser {
    fn from(old: OldUser) -> Self {
        Self {
            is_superuser: old.is_superuser,
            disabled: old.disabled,
            expires_at: old.expires_at,
            attributes: old.attributes,
            ..Self::new(old.password)
        }
    }
}

#[derive(Deserialize)]
struct OldOperator {
    id: String,
    name: String,
    role: Role,
    secret_hash: SecretHash,
    revision: u64,
    created_at: Timestamp,
    created_by: String,
}

#[derive(Deserialize)]
struct FirstSettings {
    no_authenticator: NoAuthenticator,
    detailed_reasons: bool,
    max_staleness: std::time::Duration,
    revision: u64,
    updated_at: Timestamp,
    updated_by: String,
}

/// The value of a record in format 1, not encrypted yet. `None` for records that a new cluster does not need. The keys of the others
/// have not changed.
pub(super) fn convert(key: &[u8], old: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
    let new = match key.first() {
        Some(&key::USERS) => {
            let (user, revision, updated_at): (OldUser, u64, Timestamp) = value::decode_frame(old)?;
            value::encode(&NewUser::from(user).into_record(revision, updated_at))?
        }
        Some(&key::OPERATORS) => {
            let old: OldOperator = value::decode_frame(old)?;
            value::encode(&OperatorRecord {
                revision: old.revision,
                created_at: old.created_at,
                created_by: old.created_by,
                ..OperatorRecord::new(&old.id, &old.name, old.role, old.secret_hash)
            })?
        }
        Some(&key::SETTINGS) => value::encode(&settings(old)?)?,
        // The log can repeat a request of the snapshot. Only its name matters for that.
        Some(&key::REQUESTS) => {
            let request: Option<(String, String, u64)> = value::decode_start(old);
            let (by, id, revision) = request.ok_or_else(|| StoreError::damaged("request", "it is cut short"))?;
            let reply = Reply::Done;
            value::encode(&(by, id, Outcome { revision, reply }))?
        }
        Some(
            &(key::AUTHENTICATORS
            | key::CHAINS
            | key::RETIRED_NODES
            | key::BOOTSTRAPS
            | key::ACCOUNTS
            | key::SETUP_TOKEN),
        ) => old.to_vec(),
        Some(&(key::SHARED_KEYS | key::SESSIONS)) => return Ok(None),
        _ => return Err(StoreError::UnknownFormat("a record".to_owned())),
    };
    Ok(Some(new))
}

fn settings(old: &[u8]) -> Result<ClusterSettings, StoreError> {
    if let Some(body) = old.strip_prefix(&[SECOND_SETTINGS]) {
        return postcard::from_bytes(body).map_err(|error| StoreError::damaged("settings", error.to_string()));
    }
    let first: FirstSettings = value::decode_frame(old)?;
    Ok(ClusterSettings {
        no_authenticator: first.no_authenticator,
        detailed_reasons: first.detailed_reasons,
        max_staleness: first.max_staleness,
        revision: first.revision,
        updated_at: first.updated_at,
        updated_by: first.updated_by,
        ..ClusterSettings::default()
    })
}
