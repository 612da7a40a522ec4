//! What a site says about its own copy: in the API, in findings and in metrics.

use std::time::Duration;

use portcullis_backends::{LimitCause, LinkAtSite, SiteLimit, site_limits};
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorKey, AuthenticatorRecord, UserDirectory as _, parse_address,
};
use portcullis_model::fields::rough_duration;
use portcullis_store::Store;
use portcullis_store::sites::{CLOCK_TOLERANCE_MS, SiteTerms};

use super::service::OwnCopyService;
use crate::admin::access::{Call, op};
use crate::admin::centre::advice::declared_site;
use crate::admin::error::AdminError;
use crate::telemetry::CopyAgeSample;

/// The `check` of the findings about the copy.
pub(crate) const CHECK: &str = "centre";

impl OwnCopyService {
    pub fn get_copy(&self, _: &Call<op::GetCopy>) -> Result<pb::SiteCopy, AdminError> {
        let mut copy = self
            .own_copy()
            .ok_or_else(|| AdminError::not_found("centre", "of this cluster"))?;
        // `doctor` has only the warnings that hold with a working line.
        let others = limits_of_copy(&self.context.store)
            .into_iter()
            .filter(|limit| limit.cause != LimitCause::Withheld);
        copy.warnings.extend(others.map(|limit| limit.to_string()));
        Ok(copy)
    }

    /// Fails unless this node answers logins. A site also needs its copy for that. Reads memory only.
    pub fn readiness(&self) -> Result<(), String> {
        self.context.cluster.ready().map_err(|error| error.to_string())?;
        self.context.cluster.site_copy_error().map_or(Ok(()), Err)
    }

    /// Notes why this node, as the leader, cannot use the section `site` of its configuration. A new reason is logged.
    pub(crate) fn set_settings_error(&self, error: Option<String>) {
        let mut known = self.site_settings_error.lock();
        if let Some(error) = error.as_ref().filter(|error| Some(*error) != known.as_ref()) {
            tracing::warn!(error, "configured centre not followed");
        }
        *known = error;
    }

    /// `None` unless this cluster is a site with a copy.
    pub(crate) fn age_of_copy(&self) -> Option<Duration> {
        let following = self.context.store.following()?;
        self.context.login_caches.copy_age.of(&following, &*self.context.clock)
    }

    /// `None` unless this cluster is a site.
    pub(crate) fn own_copy(&self) -> Option<pb::SiteCopy> {
        let following = self.context.store.following()?;
        let state = &following.state;
        let copy = self.context.store.copied_chain();
        let mut site = pb::Site {
            name: following.site.clone(),
            ..pb::Site::default()
        };
        if let Some(copy) = &copy {
            let terms = SiteTerms {
                scope: copy.scope.clone(),
                secrets_of: Vec::new(),
                max_offline_ms: copy.max_offline_ms,
            };
            site = declared_site(&following.site, &terms);
        }
        let age = self.age_of_copy();
        let limit = copy.map(|copy| Duration::from_millis(copy.max_offline_ms));
        let (received_records, expected_records) = state.progress.unwrap_or_default();
        Some(pb::SiteCopy {
            site: Some(site),
            endpoints: following.endpoints.clone(),
            age: age.map(Into::into),
            centre_revision: state.centre_revision,
            is_deciding: age.zip(limit).is_some_and(|(age, limit)| age <= limit),
            problem: state.problem.clone().unwrap_or_default(),
            records: self.context.store.copied_records(),
            received_records,
            expected_records,
            is_deleted: state.is_deleted,
            warnings: self.copy_warnings(&following.endpoints),
        })
    }

    fn copy_warnings(&self, endpoints: &[String]) -> Vec<String> {
        let mut warnings = Vec::new();
        if endpoints.iter().any(|endpoint| is_plain_and_remote(endpoint)) {
            warnings.push("the token and the password hashes cross the network without TLS: use `https://`".to_owned());
        }
        let withheld = limits_of_copy(&self.context.store)
            .into_iter()
            .filter(|limit| limit.cause == LimitCause::Withheld);
        warnings.extend(withheld.map(|limit| limit.to_string()));
        warnings
    }

    pub(crate) fn is_withheld(&self, key: &AuthenticatorKey) -> bool {
        let is_withheld = |record: AuthenticatorRecord| record.settings == AuthenticatorRecord::WITHHELD;
        self.context.store.is_copied(&key.chain) && self.context.store.authenticator(key).is_some_and(is_withheld)
    }

    /// The first finding says how old the copy is. Reads memory only.
    pub(crate) fn check_copy(&self) -> Vec<Finding> {
        let Some(copy) = self.own_copy() else {
            let found = "the configuration names a centre that is not followed yet, so no login is decided";
            let finding = Finding::new(Severity::Failure, CHECK, "site", found, "See the log of the leader.");
            return Vec::from_iter(self.has_configured_centre().then_some(finding));
        };
        let mut findings = vec![copy_finding(&copy)];
        let about = site_name(&copy);
        let warning = |found: &String| Finding::new(Severity::Warning, CHECK, &about, found, "");
        findings.extend(copy.warnings.iter().map(warning));
        if let Some(error) = &*self.site_settings_error.lock() {
            let advice =
                "Mend the file. Until then the site calls with the token and the certificates that it has stored.";
            findings.push(Finding::new(Severity::Warning, "token", &about, error, advice));
        }
        // While an update is on its way, the centre can have dropped the file on purpose.
        if copy.expected_records == 0
            && let Some(name) = self.context.store.file_lost_by_switch()
        {
            let found = format!("the centre lacks a CA, CRL or public key, so the site keeps its last `{name}`");
            let advice = "Run `portcullis doctor` at the centre.";
            findings.push(Finding::new(Severity::Failure, "files", &about, found, advice));
        }
        // Without the line, nothing shows whether the clock was set since.
        if let Some(following) = self.context.store.following()
            && following.state.problem.is_none()
        {
            findings.extend(clock_finding(CHECK, following.state.clock_ahead_ms));
        }
        findings
    }

    pub(in crate::admin) fn own_copy_sample(&self) -> Option<CopyAgeSample> {
        let limit = self.context.store.copied_chain().map_or(0, |copy| copy.max_offline_ms);
        Some(CopyAgeSample {
            site: self.context.store.following()?.site.clone(),
            age: self.age_of_copy(),
            max_offline: Duration::from_millis(limit),
        })
    }
}

/// Where this site allows less than its centre now.
pub(crate) fn limits_of_copy(store: &Store) -> Vec<SiteLimit> {
    let records = store.authenticators();
    let in_chain = records
        .iter()
        .filter(|record| store.is_chain_of_site(&record.key.chain));
    let links = in_chain.map(|record| LinkAtSite {
        record,
        is_withheld: record.settings == AuthenticatorRecord::WITHHELD,
        lacks_users: store.lacks_users(&record.key.chain, &record.key.id),
        has_public_files: store.has_copied_files(&record.key),
    });
    site_limits(&Vec::from_iter(links))
}

fn site_name(copy: &pb::SiteCopy) -> String {
    format!("site {}", copy.site.as_ref().map_or("", |site| &site.name))
}

/// Says in one sentence how a site stands.
pub fn copy_finding(copy: &pb::SiteCopy) -> Finding {
    let duration = |time: pbjson_types::Duration| Duration::try_from(time).unwrap_or_default();
    let limit = copy.site.as_ref().and_then(|site| site.max_offline).map(duration);
    let finding =
        |severity, found: String, advice: &str| Finding::new(severity, CHECK, &site_name(copy), found, advice);
    if copy.is_deleted {
        let found = "the centre has deleted this site, and its copy is erased".to_owned();
        let advice = "Follow the centre with a new token, or run `portcullis site unfollow`.";
        return finding(Severity::Failure, found, advice);
    }

    let mut details = String::new();
    if copy.expected_records > 0 {
        let received = copy.received_records.min(copy.expected_records);
        details += &format!("; it has received {received} of {} records", copy.expected_records);
    }
    if !copy.problem.is_empty() {
        details += &format!("; {}", copy.problem);
    }
    let (Some(age), Some(limit)) = (copy.age.map(duration), limit) else {
        let found = format!("its first copy is not complete, so it decides no login yet{details}");
        return finding(Severity::Failure, found, "");
    };
    let shown_age = rough_duration(age);
    if !copy.is_deciding {
        let limit = rough_duration(limit);
        let found =
            format!("its copy is {shown_age} old, beyond the limit of {limit}, so it decides no login{details}");
        let advice = "Check the network link and the clock. `portcullis site unfollow` makes the copy the site's own.";
        return finding(Severity::Failure, found, advice);
    }
    if details.is_empty() {
        let found = format!(
            "its copy was up to date {shown_age} ago, and lasts {} offline",
            rough_duration(limit)
        );
        return finding(Severity::Ok, found, "");
    }
    let left = rough_duration(limit.saturating_sub(age));
    let found = format!("its copy is {shown_age} old, and it decides for another {left}{details}");
    finding(Severity::Warning, found, "")
}

fn is_plain_and_remote(endpoint: &str) -> bool {
    let Ok(uri) = endpoint.parse::<http::Uri>() else {
        return false;
    };
    let host = uri.host().unwrap_or_default();
    let is_local = host == "localhost" || parse_address(host).is_some_and(|address| address.is_loopback());
    uri.scheme_str() == Some("http") && !is_local
}

/// Such as `2h ahead, so bans and expiries end too early`.
pub fn clock_difference(ahead_ms: i64) -> String {
    // The way of a call must not turn two hours into one.
    let difference = rough_duration(Duration::from_millis(ahead_ms.unsigned_abs() + CLOCK_TOLERANCE_MS / 10));
    if ahead_ms > 0 {
        format!("{difference} ahead, so bans and expiries end too early")
    } else {
        format!("{difference} behind, so expired users and old passwords still get in")
    }
}

pub(in crate::admin) fn clock_finding(check: &str, ahead_ms: i64) -> Option<Finding> {
    let found = format!("compared with the centre, it is {}", clock_difference(ahead_ms));
    (ahead_ms != 0).then(|| Finding::new(Severity::Failure, check, "clock", found, "Check NTP at the site."))
}
