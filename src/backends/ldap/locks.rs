//! Locks that a directory enforces when a user binds. The method `hash` does not bind, so it must read them.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use portcullis_model::auth::Timestamp;

use super::entry::LdapEntry;

/// The password policy of OpenLDAP, ApacheDS and OpenDJ sets this attribute.
const LOCKED_TIME: &str = "pwdAccountLockedTime";
/// The value of [`LOCKED_TIME`] if only an administrator can unlock the account.
const LOCKED_FOREVER: &str = "000001010000Z";
/// The DN of the entry's own policy.
pub(super) const POLICY: &str = "pwdPolicySubentry";
/// An attribute of a policy, in seconds. 0: until an administrator unlocks the account.
pub(super) const LOCKOUT_DURATION: &str = "pwdLockoutDuration";
/// An entry is locked if one of these attributes is true: 389 DS and FreeIPA, OpenDJ, eDirectory.
const FLAGS: [&str; 4] = [
    "nsAccountLock",
    "ds-pwp-account-disabled",
    "loginDisabled",
    "lockedByIntruder",
];
/// An entry is locked before this time: OpenLDAP, 389 DS.
const STARTS: [&str; 2] = ["pwdStartTime", UNLOCK_TIME];
/// An entry is locked from this time on: OpenLDAP, FreeIPA.
const ENDS: [&str; 2] = ["pwdEndTime", "krbPrincipalExpiration"];
/// 389 DS sets this time to the start of 1970 if only an administrator can unlock the account, who resets the count.
const UNLOCK_TIME: &str = "accountUnlockTime";
const RETRY_COUNT: &str = "passwordRetryCount";
/// The flags of an account in Active Directory and Samba.
const ACCOUNT_CONTROL: &str = "userAccountControl";
const ACCOUNT_DISABLED_FLAG: i64 = 2;

/// The attributes to ask for. Servers ignore those that they do not know.
pub(super) fn attributes() -> impl Iterator<Item = &'static str> {
    let others = [LOCKED_TIME, POLICY, RETRY_COUNT, ACCOUNT_CONTROL];
    others.into_iter().chain(FLAGS).chain(STARTS).chain(ENDS)
}

impl LdapEntry {
    /// Whether the entry has a lock after failed binds. The attribute stays when the lock is over, until the next bind.
    pub(super) fn has_lockout(&self) -> bool {
        self.first_text(LOCKED_TIME).is_some_and(|time| time != LOCKED_FOREVER)
    }

    /// The attribute that locks the entry now. A lockout lasts forever unless `policy` has a duration. A time that cannot be read locks.
    pub(super) fn lock(&self, policy: Option<&Self>, now: Timestamp) -> Option<&'static str> {
        let now = i64::try_from(now.0 / 1000).unwrap_or(i64::MAX);
        attributes().find(|name| self.is_locked_by(name, policy, now))
    }

    /// `now` counts seconds since 1970.
    fn is_locked_by(&self, name: &str, policy: Option<&Self>, now: i64) -> bool {
        let Some(value) = self.first_text(name) else {
            return false;
        };
        let time = generalized_time(value);
        match name {
            LOCKED_TIME => self.lockout_end(time, policy).is_none_or(|end| now < end),
            UNLOCK_TIME if time == Some(0) => self.number(RETRY_COUNT) != Some(0),
            ACCOUNT_CONTROL => self
                .number(name)
                .is_some_and(|flags| flags & ACCOUNT_DISABLED_FLAG != 0),
            _ if STARTS.contains(&name) => time.is_none_or(|start| now < start),
            _ if ENDS.contains(&name) => time.is_none_or(|end| end <= now),
            _ => FLAGS.contains(&name) && value.eq_ignore_ascii_case("true"),
        }
    }

    /// Returns `None` if the lockout has no known end.
    fn lockout_end(&self, start: Option<i64>, policy: Option<&Self>) -> Option<i64> {
        let duration = policy?.number(LOCKOUT_DURATION)?;
        if duration <= 0 || !self.has_lockout() {
            return None;
        }
        Some(start?.saturating_add(duration))
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.first_text(name)?.parse().ok()
    }
}

/// Seconds since 1970 of a time such as `20300101120000Z` or `203001011200+0100` (RFC 4517, section 3.3.13). Drops fractions.
fn generalized_time(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let digits = local.split(['.', ',']).next().filter(|digits| digits.len() >= 10)?;
    let local = DateTime::strptime("%Y%m%d%H%M%S", format!("{digits:0<14}")).ok()?;
    let offset = match zone {
        "Z" => 0,
        _ => format!("{zone:0<5}").parse::<i32>().ok()?,
    };
    let hours = offset / 100;
    let minutes = offset % 100;
    let offset = Offset::from_seconds(hours.checked_mul(3600)?.checked_add(minutes * 60)?).ok()?;
    // The last hours of the year 9999 are beyond the range.
    Some(offset.to_timestamp(local).map_or(i64::MAX, |time| time.as_second()))
}

#[cfg(test)]
mod tests {
    use super::{LdapEntry, Timestamp};
    use crate::ldap::entry::LdapAttribute;

    /// 2030-01-01, 00:00 UTC.
    const NOW: Timestamp = Timestamp(1_893_456_000_000);

    fn entry(name: &str, value: &str) -> LdapEntry {
        LdapEntry {
            dn: String::new(),
            attributes: vec![LdapAttribute {
                name: name.to_owned(),
                values: vec![value.into()],
            }],
        }
    }

    #[test]
    fn the_locks_of_each_directory_are_read() {
        for (name, locked, open) in [
            ("nsAccountLock", "TRUE", "false"),
            ("userAccountControl", "514", "512"),
            ("accountUnlockTime", "20300101000001Z", "20291231235959Z"),
            ("accountUnlockTime", "19700101000000Z", "20000101000000.5Z"),
            ("pwdStartTime", "203001010000-0030", "2030010100+01"),
            ("pwdEndTime", "20300101000000Z", "99991231235959Z"),
            ("krbPrincipalExpiration", "soon", "20300101000001Z"),
        ] {
            assert_eq!(entry(name, locked).lock(None, NOW), Some(name), "{locked}");
            assert_eq!(entry(name, open).lock(None, NOW), None, "{name} {open}");
        }
    }

    #[test]
    fn a_lockout_ends_only_if_its_policy_says_so() {
        for (time, duration, is_locked) in [
            ("20291231235000Z", Some("600"), false),
            ("20291231235000Z", Some("601"), true),
            ("20291231235000Z", Some("0"), true),
            ("20291231235000Z", None, true),
            ("000001010000Z", Some("600"), true),
        ] {
            let policy = duration.map(|seconds| entry("pwdLockoutDuration", seconds));
            let lock = entry("pwdAccountLockedTime", time).lock(policy.as_ref(), NOW);
            assert_eq!(lock.is_some(), is_locked, "{time} {duration:?}");
        }
    }
}
