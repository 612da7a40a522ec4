//! The status of a backend in the form that release 0.1.0 can decode.

use serde::{Deserialize, Serialize};

use crate::auth::{Health, ProviderStatus, Timestamp};

/// Begins the error of a failing backend between nodes.
const FAILING: &str = "logins are failing: ";

/// [`Health`] between nodes. Version 0.1.0 cannot decode `Failing`, so that is sent as `Disconnected` with a marked error.
#[derive(Serialize, Deserialize)]
pub(crate) struct SentHealth {
    status: ProviderStatus,
    error: String,
    since: Timestamp,
    last_success: Option<Timestamp>,
    probed_at: Option<Timestamp>,
}

impl From<Health> for SentHealth {
    fn from(mut health: Health) -> Self {
        if health.status == ProviderStatus::Failing {
            health.status = ProviderStatus::Disconnected;
            health.error.insert_str(0, FAILING);
        }
        Self {
            status: health.status,
            error: health.error,
            since: health.since,
            last_success: health.last_success,
            probed_at: health.probed_at,
        }
    }
}

impl From<SentHealth> for Health {
    fn from(mut sent: SentHealth) -> Self {
        if sent.status == ProviderStatus::Disconnected
            && let Some(error) = sent.error.strip_prefix(FAILING)
        {
            sent.status = ProviderStatus::Failing;
            sent.error = error.to_owned();
        }
        Self {
            status: sent.status,
            error: sent.error,
            since: sent.since,
            last_success: sent.last_success,
            probed_at: sent.probed_at,
        }
    }
}
