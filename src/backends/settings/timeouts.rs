//! How the timeouts of a caller, an authenticator and a lookup nest.

use std::time::Duration;

use portcullis_model::auth::{AuthenticatorRecord, Credentials};
use serde::Deserialize as _;
use serde_json::Value;
use tokio::time::Instant;

use crate::resilience::{LookupTimeout, RemoteSettings};

/// A backend gets at least this long. Otherwise a short deadline would get a client past a backend that works.
const MIN_WAIT: Duration = Duration::from_millis(500);
/// A backend gets this many times as long as each authenticator after it.
const WEIGHT: u32 = 3;

/// How long a login may wait for a backend. It does not limit password hashes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WaitBudget {
    callers_deadline: Option<Instant>,
    /// An authenticator has a share only if another one is asked after its failure.
    share: Option<TimeShare>,
}

/// The part of the caller's time that one authenticator gets.
#[derive(Clone, Copy, Debug)]
struct TimeShare {
    started: Instant,
    length: Duration,
}

impl WaitBudget {
    /// `followers` is the number of authenticators that are asked if this one fails.
    fn new(now: Instant, callers_deadline: Option<Instant>, followers: u32) -> Self {
        let share = match callers_deadline {
            Some(end) if followers > 0 => Some(TimeShare {
                started: now,
                length: (end - now) * WEIGHT / followers.saturating_add(WEIGHT),
            }),
            _ => None,
        };
        Self {
            callers_deadline,
            share,
        }
    }

    /// The budget of the authenticator that is being asked.
    pub(crate) fn of(credentials: &Credentials) -> Self {
        let callers = credentials.deadline.callers().map(Instant::from_std);
        match credentials.deadline.step() {
            Some(step) => Self::new(step.started.into(), callers, step.followers),
            None => Self::default(),
        }
    }

    /// When the login must go on to the next authenticator. A backend that is known not to respond gets no minimum.
    pub(crate) fn end(self, is_silent: impl FnOnce() -> bool) -> Option<Instant> {
        let share = self.share?;
        if share.length < MIN_WAIT && !is_silent() {
            return Some(share.started + MIN_WAIT);
        }
        Some(share.started + share.length)
    }

    pub(crate) const fn callers_deadline(self) -> Option<Instant> {
        self.callers_deadline
    }
}

/// Warns about timeouts in the settings that are longer than that of the authenticator. Defaults are left out, because the operator
/// has not chosen them.
pub(crate) fn warnings(settings: &Value, record: &AuthenticatorRecord) -> Vec<String> {
    let lookup = *LookupTimeout::default();
    let connect = *RemoteSettings::default().connect_timeout;
    let timeouts = [
        ("query_timeout", lookup),
        ("request_timeout", lookup),
        ("connect_timeout", connect),
    ];
    timeouts
        .into_iter()
        .filter_map(|(name, default)| warning(settings, name, default, record.timeout))
        .collect()
}

fn warning(settings: &Value, name: &str, default: Duration, limit: Duration) -> Option<String> {
    let given = *LookupTimeout::deserialize(settings.get(name)?).ok()?;
    if given <= limit || given == default {
        return None;
    }
    Some(format!(
        "`{name}` is {given:?}, but logins end after the authenticator's `timeout` of {limit:?}: \
         raise that, or lower `{name}`"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::record;

    #[test]
    fn a_backend_gets_most_of_the_callers_time_and_never_less_than_half_a_second() {
        let now = Instant::now();
        for (callers, followers, is_silent, expected) in [
            (4000, 0, false, None),
            (4000, 1, false, Some(3000)),
            (4000, 3, false, Some(2000)),
            (200, 1, false, Some(500)),
            (200, 1, true, Some(150)),
        ] {
            let at = |millis| now + Duration::from_millis(millis);
            let end = WaitBudget::new(now, Some(at(callers)), followers).end(|| is_silent);
            assert_eq!(end, expected.map(at), "{callers} ms, {followers} followers");
        }
    }

    #[test]
    fn a_timeout_that_cannot_take_effect_gets_a_warning() {
        for (seconds, settings, expected) in [
            (5, json!({"request_timeout": 15}), "`request_timeout` is 15s"),
            (1, json!({"query_timeout": "1500ms"}), "`query_timeout` is 1.5s"),
            (5, json!({"connect_timeout": 30}), "`connect_timeout` is 30s"),
            (15, json!({"request_timeout": 15}), ""),
            (1, json!({"query_timeout": 5, "connect_timeout": 15}), ""),
        ] {
            let record = AuthenticatorRecord {
                timeout: Duration::from_secs(seconds),
                ..record("password_based", "http", &settings)
            };
            let warning = warnings(&settings, &record).concat();
            assert_eq!(warning.split(',').next(), Some(expected), "{settings}");
        }
    }
}
