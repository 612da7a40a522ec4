//! Estimates how long a fleet needs to log in after all nodes have restarted, and so have lost their verified passwords.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;
use portcullis_hash::StoredHash;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorRecord, UserDirectory as _};

use super::nodes::CLUSTER;
use super::service::DiagnosisService;

/// The estimate looks at this many users of each database.
const SAMPLED_USERS: usize = 64;
const SAVING_KEY: &str = "hash.cache_saved";

impl DiagnosisService {
    pub(super) fn check_cold_start(&self, reports: &[&NodeReport]) -> Option<Finding> {
        let records = self.context.store.authenticators();
        let databases = records
            .iter()
            .filter(|record| record.enabled && record.checks_passwords() && record.is_built_in());
        let users: u64 = databases.map(|record| self.users_with_slow_hashes(record)).sum();
        // A broker sends its logins to one node.
        let per_minute = reports.iter().map(|report| report.hashes_per_minute).max()?;
        if users == 0 || per_minute == 0 {
            return None;
        }
        let time = time_text(users.saturating_mul(60).div_ceil(per_minute));
        let fleet = format!("the users with slow hashes (about {users})");
        let saves = |report: &&NodeReport| report.weak_settings.iter().any(|key| key == SAVING_KEY);
        if reports.iter().all(saves) {
            let found = format!("verified passwords are saved; without them, {fleet} would need {time} to log in");
            return Some(Finding::ok("restart", CLUSTER, found));
        }
        let found = format!("after all nodes have restarted, {fleet} need {time} to log in");
        let advice = format!("To shorten that, set `{SAVING_KEY}` on each node, or give devices generated passwords.");
        Some(Finding::new(Severity::Ok, "restart", CLUSTER, found, advice))
    }

    fn users_with_slow_hashes(&self, database: &AuthenticatorRecord) -> u64 {
        let key = &database.key;
        let names = self.context.store.sample(&key.chain, &key.id, SAMPLED_USERS);
        let is_slow = |name: &&String| {
            let user = self.context.store.user(&key.chain, &key.id, name);
            user.is_some_and(|user| StoredHash::parse(user.password.expose()).is_ok_and(|hash| !hash.is_cheap()))
        };
        let slow = names.iter().filter(is_slow).count() as u64;
        let all = self.context.store.all_users_of(key);
        // The sample has no users of namespaces. If there are only such, all count as slow.
        all.saturating_mul(slow).checked_div(names.len() as u64).unwrap_or(all)
    }
}

fn time_text(seconds: u64) -> String {
    if seconds < 120 {
        format!("{seconds} s")
    } else {
        format!("{} minutes", seconds.div_ceil(60))
    }
}
