//! The metrics about the sites of a centre, and about the copy of a site. Other clusters have none of them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::exposition::Exposition;

#[derive(Default)]
pub struct SiteSamples {
    /// The number of sites by the name of their state.
    pub by_state: BTreeMap<&'static str, u64>,
    pub ages: Vec<CopyAgeSample>,
    pub findings: Vec<FindingsSample>,
}

pub struct FindingsSample {
    pub site: String,
    pub failures: usize,
    pub warnings: usize,
}

pub struct CopyAgeSample {
    pub site: String,
    /// `None` if the site itself has no copy.
    pub age: Option<Duration>,
    pub max_offline: Duration,
}

impl SiteSamples {
    pub(super) fn add_to(&self, exposition: &mut Exposition) {
        for (state, count) in &self.by_state {
            exposition.add("portcullis_sites", &[("state", &state.to_ascii_lowercase())], count);
        }
        for FindingsSample {
            site,
            failures,
            warnings,
        } in &self.findings
        {
            for (severity, count) in [("failure", failures), ("warning", warnings)] {
                exposition.add(
                    "portcullis_site_findings",
                    &[("site", site), ("severity", severity)],
                    count,
                );
            }
        }
        for CopyAgeSample { site, age, max_offline } in &self.ages {
            let labels = &[("site", site.as_str())];
            let age = age.map_or_else(|| "+Inf".to_owned(), |age| age.as_secs().to_string());
            exposition.add("portcullis_site_copy_age_seconds", labels, age);
            exposition.add("portcullis_site_max_offline_seconds", labels, max_offline.as_secs());
        }
    }
}
