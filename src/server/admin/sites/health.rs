//! How a site is: what its own `doctor` finds, and what the centre sees of its clock, its token and its machines.

use std::cmp::Reverse;
use std::time::Duration;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::Timestamp;
use portcullis_model::fields::rough_duration;
use portcullis_model::text::{first_chars, printable};
use portcullis_store::sites::{CLOCK_TOLERANCE_MS, SiteContact, SiteFinding, SiteRecord};

use super::service::SiteService;
use crate::admin::centre::machines::machine_id;
use crate::admin::centre::tokens::token_checksum;
use crate::admin::own_copy::state::clock_finding;

/// An idle site polls 1,920 times a day, so its findings take at most 2 MB a day.
const MAX_FINDINGS_BYTES: usize = 1000;
const MAX_FINDINGS: usize = 10;
const MAX_FOUND_CHARS: usize = 160;
const MAX_NAME_CHARS: usize = 64;

/// How far the clock of a site is ahead. It is 0 within the tolerance, and if one side has sent no time.
pub(crate) const fn clock_ahead_ms(of_site: u64, of_centre: u64) -> i64 {
    if of_site == 0 || of_centre == 0 || of_site.abs_diff(of_centre) <= CLOCK_TOLERANCE_MS {
        return 0;
    }
    of_site.cast_signed().saturating_sub(of_centre.cast_signed())
}

/// As many failures and warnings as a poll carries. The failures come first.
pub(crate) fn kept_findings(all: &[Finding]) -> Vec<SiteFinding> {
    let mut problems = Vec::from_iter(all.iter().filter(|finding| finding.severity() > Severity::Ok));
    problems.sort_by_key(|finding| Reverse(finding.severity));
    let shown = |text: &str, limit| first_chars(&printable(text), limit);
    let mut kept = Vec::new();
    let mut bytes = 0;
    for problem in problems.into_iter().take(MAX_FINDINGS) {
        let finding = SiteFinding {
            is_failure: problem.severity() == Severity::Failure,
            check: shown(&problem.check, MAX_NAME_CHARS),
            about: shown(&problem.about, MAX_NAME_CHARS),
            found: shown(&problem.found, MAX_FOUND_CHARS),
        };
        bytes += finding.check.len() + finding.about.len() + finding.found.len();
        if bytes > MAX_FINDINGS_BYTES {
            break;
        }
        kept.push(finding);
    }
    kept
}

pub(crate) fn as_finding(kept: &SiteFinding) -> Finding {
    let severity = if kept.is_failure {
        Severity::Failure
    } else {
        Severity::Warning
    };
    Finding::new(severity, &kept.check, &kept.about, &kept.found, "")
}

fn time_between(start: Timestamp, end: Timestamp) -> String {
    rough_duration(Duration::from_millis(end.0.saturating_sub(start.0)))
}

impl SiteService {
    /// All findings about a site, with the failures first. `machines` begins with its present one.
    pub(super) fn findings_of_site(&self, site: &SiteRecord, machines: &[SiteContact]) -> Vec<Finding> {
        let Some((present, others)) = machines.split_first() else {
            return Vec::new();
        };
        let mut findings = Vec::from_iter(present.findings.iter().map(as_finding));
        if present.has_unfollowed {
            findings.push(self.machine_finding(site, present, present));
        } else {
            findings.extend(clock_finding("clock", present.clock_ahead_ms));
            findings.extend(self.token_finding(site, present));
        }
        findings.extend(others.iter().map(|other| self.machine_finding(site, present, other)));
        findings.sort_by_key(|finding| Reverse(finding.severity));
        findings
    }

    fn token_finding(&self, site: &SiteRecord, contact: &SiteContact) -> Option<Finding> {
        let used = contact.token?;
        if token_checksum(&site.key?) == used {
            return None;
        }
        let now = self.context.clock.now();
        let advice = "Run `portcullis site follow` at the site with the new token, or replace its `site.token_file`.";
        let finding = |severity, found: &str| Finding::new(severity, "token", "token", found, advice);
        Some(match site.previous_key {
            Some((previous, until)) if token_checksum(&previous) == used && now < until => {
                let found = format!(
                    "the site still uses its old token, which ends in {}",
                    time_between(now, until)
                );
                finding(Severity::Warning, &found)
            }
            _ => finding(
                Severity::Failure,
                "the site has last called with a token that is refused now",
            ),
        })
    }

    fn machine_finding(&self, site: &SiteRecord, present: &SiteContact, other: &SiteContact) -> Finding {
        let now = self.context.clock.now();
        let id = machine_id(other);
        let finding = |severity, found: &str, advice: &str| {
            Finding::new(severity, "machines", &format!("machine {id}"), found, advice)
        };
        let is_calling = now <= other.expected_until && other.seen_at >= present.first_seen_at;
        if is_calling && other.token == present.token {
            let advice = "Switch one off, or create a site for each of them.";
            return finding(Severity::Failure, "several clusters use the token of this site", advice);
        }
        let advice = format!(
            "If it is gone for good, run `portcullis site forget {} {id}`.",
            site.name
        );
        if other.has_unfollowed {
            return finding(
                Severity::Warning,
                "it has stopped following, and admits devices with a copy that never expires",
                &advice,
            );
        }
        let left = time_between(now, self.centre.end_of_machine(site, other));
        let found = format!("this earlier machine can admit devices for another {left} without a call");
        finding(Severity::Warning, &found, &advice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_carries_the_failures_first_and_has_a_limit() {
        let finding = |severity| Finding::new(severity, "disk", "node 1", "\u{1b}é".repeat(5000), "");
        let mut all = vec![finding(Severity::Warning); 500];
        all.extend([finding(Severity::Ok), finding(Severity::Failure)]);
        let kept = kept_findings(&all);
        assert!(kept[0].is_failure && !kept[1].is_failure);
        let text = String::from_iter(kept.into_iter().map(|finding| finding.found));
        assert!(text.len() <= MAX_FINDINGS_BYTES && !text.contains('\u{1b}'));
    }
}
