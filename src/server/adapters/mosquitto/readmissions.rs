//! The readmissions in the requests and responses of the plugin. `deploy/mosquitto/readmissions.c` uses them.

use serde::Serialize;
use serde_json::Value;

use crate::adapters::call::CallResult;
use crate::adapters::messages::RequestFields;
use crate::login::{IssuedLease, LoginService, OUTAGE_WINDOW, Readmission};

#[derive(Serialize)]
pub(super) struct ReadmissionFields {
    for_ms: u128,
    note: String,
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

impl ReadmissionFields {
    /// Makes the lease follow all changes since the login, and last as long as the readmission. `None` if the lease is not whole.
    pub(super) fn with_lease(readmission: Readmission, login_revision: u64, issued: &mut IssuedLease) -> Option<Self> {
        let lease = &mut issued.lease;
        if lease.missing_source.is_some() || lease.must_log_in || lease.renewable_for.is_zero() {
            return None;
        }
        if !lease.needs_lookup {
            lease.renewable_for = lease.renewable_for.max(readmission.lasts);
        }
        issued.revision = issued.revision.min(login_revision);
        Some(Self {
            for_ms: readmission.lasts.min(lease.renewable_for).as_millis(),
            note: readmission.note,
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
