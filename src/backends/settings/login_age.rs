//! Ends the logins of an authenticator after some time, so that a change in its backend reaches connected clients.

use std::time::Duration;

use portcullis_model::auth::{AuthenticatorRecord, Timestamp, Verdict};
use portcullis_model::fields::BoundedDuration;
use serde::Deserialize;

/// The name of the setting.
pub(crate) const MAX_LOGIN_AGE: &str = "max_login_age";
/// A login ends within this last part of its longest time, so that clients that came together do not return together.
const SPREAD: f64 = 0.2;

/// From one second to one year.
pub(crate) type LoginAge = BoundedDuration<1_000, 31_536_000_000, 86_400_000>;

#[derive(Deserialize)]
struct AgeSetting {
    max_login_age: Option<LoginAge>,
}

/// Several types of authenticator have the setting, and it means the same in all.
pub(crate) fn max_age_of(record: &AuthenticatorRecord) -> Option<Duration> {
    let setting: AgeSetting = serde_json::from_str(&record.settings).ok()?;
    setting.max_login_age.map(|age| *age)
}

pub(crate) fn limit(verdict: &mut Verdict, max_age: Duration, now: Timestamp) {
    if let Verdict::Allow(identity) = verdict {
        let random = f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
        identity.end_at(now.plus(max_age.mul_f64(1.0 - SPREAD * random)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_end_at_different_times_within_the_limit() {
        let end = |_| {
            let mut verdict = Verdict::Allow(Box::default());
            limit(&mut verdict, Duration::from_secs(100), Timestamp(0));
            let Verdict::Allow(identity) = verdict else { panic!() };
            identity.login_end().unwrap().0
        };
        let mut ends: Vec<_> = (0..1000).map(end).collect();
        ends.sort_unstable();
        assert!((80_000..82_000).contains(&ends[0]), "{}", ends[0]);
        assert!((98_000..=100_000).contains(&ends[999]), "{}", ends[999]);
    }
}
