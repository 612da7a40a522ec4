//! The readmissions in the requests and responses of the plugin. `deploy/mosquitto/readmissions.c` uses them.

use portcullis_model::auth::is_unset;
use serde::Serialize;
use serde_json::Value;

use super::query::PluginQuery;
use crate::adapters::call::CallResult;
use crate::adapters::messages::RequestFields;
use crate::login::{IssuedLease, LoginService, OUTAGE_WINDOW};

#[derive(Serialize)]
pub(super) struct ReadmissionFields {
    for_ms: u128,
    note: String,
    #[serde(skip_serializing_if = "is_unset")]
    prefers_node: bool,
}

/// For how long after this poll the broker may use its readmissions.
#[derive(Serialize)]
pub(super) struct WindowFields {
    ms: u128,
    /// This longer time applies while the broker reaches no node.
    outage_ms: u128,
}

pub(super) fn is_wanted(fields: &RequestFields) -> CallResult<bool> {
    Ok(fields.parsed("wants_readmission")?.unwrap_or_default())
}

/// The note of the readmission that the plugin has for a client. It is empty if there is none.
pub(super) fn note_in(fields: &RequestFields) -> CallResult<&str> {
    fields.text(&["readmission"])
}

impl ReadmissionFields {
    /// Takes the readmission of a lease, and makes the lease last as long.
    pub(super) fn take_from(issued: &mut IssuedLease, query: PluginQuery) -> Option<Self> {
        let readmission = issued.readmission.take()?;
        let lease = &mut issued.lease;
        if lease.must_log_in {
            return None;
        }
        if !lease.needs_lookup {
            lease.renewable_for = lease.renewable_for.max(readmission.lasts);
        }
        let mut lasts = readmission.lasts;
        // The plugin of 0.4.0 keeps its own copy of the list with a readmission.
        if !query.renews_readmissions {
            if lease.missing_source.is_some() {
                return None;
            }
            lasts = lasts.min(lease.renewable_for);
        }
        Some(Self {
            for_ms: lasts.as_millis(),
            note: readmission.note,
            prefers_node: readmission.prefers_node,
        })
    }
}

impl WindowFields {
    pub(super) fn open(login: &LoginService) -> Self {
        let admits_during_outage = login.store.settings().admit_during_outage;
        Self {
            ms: login.open_window().as_millis(),
            outage_ms: if admits_during_outage {
                OUTAGE_WINDOW.as_millis()
            } else {
                0
            },
        }
    }
}

/// Counts the logins that a poll reports.
pub(super) fn count(login: &LoginService, fields: &RequestFields) {
    if let Some(Value::Array(notes)) = fields.0.get("readmitted") {
        login.count_readmissions(notes.iter().filter_map(Value::as_str));
    }
}
