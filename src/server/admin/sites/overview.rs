//! The state of each site, as the centre shows it in lists, findings, metrics and warnings.

use std::collections::BTreeMap;
use std::time::Duration;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::site::State;
use portcullis_client::pb::{millis, timestamp, v1 as pb};
use portcullis_model::auth::{AuthenticatorFeed as _, Timestamp};
use portcullis_model::fields::rough_duration;
use portcullis_store::sites::{SiteContact, SiteRecord};

use super::service::SiteService;
use crate::admin::access::{Call, op};
use crate::admin::centre::advice::declared_site;
use crate::admin::centre::machines::machine_id;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::grammar::some_sites;
use crate::admin::paging::ListPage;
use crate::telemetry::{CopyAgeSample, FindingsSample, SiteSamples};

/// Selects a page of sites.
#[derive(Clone, Debug, Default)]
pub struct SiteFilter {
    /// A part of the name.
    pub contains: String,
    pub page_size: i32,
    pub page_token: String,
}

/// The limit that holds at a site: its own, as long as it lacks a change.
fn limit_in_force(site: &SiteRecord, contact: &SiteContact) -> Duration {
    match contact.max_offline_ms {
        0 => site.terms.max_offline(),
        own => Duration::from_millis(own),
    }
}

fn shown_machine(contact: &SiteContact, now: Timestamp) -> pb::SiteMachine {
    pb::SiteMachine {
        id: machine_id(contact),
        address: contact.address.clone(),
        last_contact: Some(timestamp(contact.seen_at)),
        is_calling: now <= contact.expected_until,
        has_unfollowed: contact.has_unfollowed,
    }
}

/// Repeats the first finding of the first of these sites, and names the others.
fn summary_of_findings(sites: &[pb::Site], severity: Severity) -> Option<Finding> {
    let mut names = Vec::new();
    let mut example = None;
    for site in sites {
        if let Some(finding) = site.findings.iter().find(|finding| finding.severity() == severity) {
            names.push(site.name.clone());
            example.get_or_insert(finding);
        }
    }
    let example = example?;
    let first = names.first()?;
    let mut found = format!("{}: {}", example.about, example.found);
    if names.len() > 1 {
        found = format!("at {first}, {found}");
    }
    let advice = format!("Run `portcullis site get {first}`.");
    Some(Finding::new(
        severity,
        "sites",
        &some_sites(&names).replace('`', ""),
        found,
        advice,
    ))
}

impl SiteService {
    /// The sites that need attention come first, and among them those that stop first. It needs no quorum.
    pub async fn list_sites(
        &self,
        _: &Call<op::ListSites>,
        filter: &SiteFilter,
    ) -> Result<pb::ListSitesResponse, AdminError> {
        // The order of the pages must not change between them.
        if filter.page_token.is_empty() {
            self.centre.gather_contacts().await;
        }
        let mut sites = self.sites_with_contacts();
        let mut counts = BTreeMap::new();
        for site in &sites {
            *counts.entry(site.state().as_str_name().to_owned()).or_default() += 1;
        }
        sites.retain(|site| site.name.contains(&filter.contains));
        sites.sort_by_key(|site| {
            let is_behind = site.state() <= State::Failing;
            let stops_at = if is_behind { site.stops_at } else { None };
            (site.state, stops_at.map(millis), site.findings.is_empty())
        });
        let page = ListPage::new(sites, filter.page_size, &filter.page_token)?;
        Ok(pb::ListSitesResponse {
            sites: page.items,
            next_page_token: page.next_page_token,
            counts,
        })
    }

    pub async fn get_site(&self, _: &Call<op::ListSites>, name: &str) -> Result<pb::Site, AdminError> {
        // This node can lag, so it needs a quorum to say that a site does not exist.
        if self.stored_site(name).is_err() {
            self.context.ensure_linearizable(ReadFor::Response).await?;
        }
        let site = self.stored_site(name)?;
        self.centre.gather_contacts().await;
        let mut shown = self.site_with_advice(&site);
        let version = self.context.store.cluster_version();
        shown.users = Some(
            self.centre
                .with_index(move |index| index.summary(&site, version))
                .await?
                .users,
        );
        Ok(shown)
    }

    pub(super) fn site_with_advice(&self, site: &SiteRecord) -> pb::Site {
        let mut warnings = self
            .centre
            .site_warnings(&site.name, &site.terms, &self.context.store.authenticators());
        if site.key.is_none() {
            let name = &site.name;
            warnings.insert(
                0,
                format!("the site has no token yet: run `portcullis site rotate {name}`"),
            );
        }
        pb::Site {
            warnings,
            ..self.site_with_contact(site)
        }
    }

    fn sites_with_contacts(&self) -> Vec<pb::Site> {
        let sites = self.context.store.sites();
        sites.iter().map(|site| self.site_with_contact(site)).collect()
    }

    pub(super) fn site_with_contact(&self, site: &SiteRecord) -> pb::Site {
        let now = self.context.clock.now();
        let is_restored = site.cluster_id != self.context.own_cluster_id();
        let mut shown = declared_site(&site.name, &site.terms);
        shown.revision = site.revision;
        let machines = self.centre.machines_of(site);
        shown.findings = self.findings_of_site(site, &machines);
        shown.machines = machines.iter().map(|contact| shown_machine(contact, now)).collect();
        let Some(contact) = machines.into_iter().next() else {
            let state = if is_restored {
                State::Held
            } else if site.epoch != site.created_at.0 {
                // The restore has lost the contacts.
                State::Silent
            } else {
                State::New
            };
            shown.set_state(state);
            return shown;
        };

        let stops_at = contact.confirmed_at.map(|at| at.plus(limit_in_force(site, &contact)));
        let is_silent = now > contact.expected_until;
        let failure = shown
            .findings
            .iter()
            .find(|finding| finding.severity() == Severity::Failure);
        let failure = failure.map(|finding| format!("{}: {}", finding.about, finding.found));
        shown.set_state(if is_silent && stops_at.is_some_and(|end| now > end) {
            State::Expired
        } else if is_silent {
            State::Silent
        } else if is_restored || contact.is_held {
            State::Held
        } else if failure.is_some() {
            State::Failing
        } else if contact.is_up_to_date {
            State::UpToDate
        } else if contact.problem.is_some() {
            State::Failing
        } else {
            State::Copying
        });
        shown.last_contact = Some(timestamp(contact.seen_at));
        shown.up_to_date_at = contact.confirmed_at.map(timestamp);
        shown.stops_at = stops_at.map(timestamp);
        let with_update = if contact.is_up_to_date { None } else { contact.problem };
        shown.problem = with_update.or(failure).unwrap_or_default();
        shown.address = contact.address;
        shown.release = contact.release;
        shown
    }

    /// One finding for each state and each severity, so that a thousand sites fit on a screen. Reads memory only.
    pub(crate) fn check_sites(&self) -> Vec<Finding> {
        let mut names_by_state = BTreeMap::<State, Vec<String>>::new();
        let sites = self.sites_with_contacts();
        for site in &sites {
            names_by_state.entry(site.state()).or_default().push(site.name.clone());
        }
        let look = "Run `portcullis site list`.";
        let finding = |(state, names): (State, Vec<String>)| {
            let (severity, found, advice) = match state {
                State::Expired => (Severity::Failure, "silent for too long to decide any login", look),
                State::Silent => (Severity::Warning, "silent, and deciding with the last copy", look),
                State::Held => (
                    Severity::Failure,
                    "not updated, because this cluster was restored",
                    "Repeat the changes since the backup, then run `portcullis site accept-restore --all`.",
                ),
                State::Failing => (Severity::Failure, "in contact, but failing", look),
                State::New | State::Unspecified => (Severity::Ok, "no call yet", ""),
                State::Copying => (Severity::Ok, "copying", ""),
                State::UpToDate => (Severity::Ok, "up to date", ""),
            };
            Finding::new(severity, "sites", &some_sites(&names).replace('`', ""), found, advice)
        };
        let mut findings = Vec::from_iter(names_by_state.into_iter().map(finding));
        findings.extend(summary_of_findings(&sites, Severity::Failure));
        findings.extend(summary_of_findings(&sites, Severity::Warning));
        findings
    }

    /// Warns that users can look unused, because sites that can have them have not reported their logins.
    pub async fn missing_logins_warning(&self, call: &Call<op::ListUsers>) -> Option<String> {
        let owner = &call.target;
        self.centre.gather_contacts().await;
        let mut silent = Vec::new();
        let mut since = Timestamp::NEVER;
        for site in self.context.store.sites() {
            let scope = &site.terms.scope;
            let shown = self.site_with_contact(&site);
            let is_reporting = match shown.state() {
                State::Failing => self
                    .centre
                    .machines_of(&site)
                    .first()
                    .is_some_and(|contact| contact.problem.is_none()),
                state => state > State::Failing,
            };
            if !is_reporting && scope.has_user(owner, &scope.groups) {
                since = since.min(shown.up_to_date_at.map_or(site.created_at, millis));
                silent.push(site.name);
            }
        }
        let time = Duration::from_millis(self.context.clock.now().0.saturating_sub(since.0));
        let sites = match silent.len() {
            0 => return None,
            1 => "1 site has".to_owned(),
            count => format!("{count} sites have"),
        };
        Some(format!(
            "{sites} reported no logins for up to {}, so users that log in there can look unused",
            rough_duration(time)
        ))
    }

    /// The values for the metrics of a centre, or of a site. Reads memory only.
    pub fn site_samples(&self) -> SiteSamples {
        let now = self.context.clock.now();
        let mut samples = SiteSamples::default();
        for site in self.sites_with_contacts() {
            *samples.by_state.entry(site.state().as_str_name()).or_default() += 1;
            if !site.findings.is_empty() {
                let failures = site
                    .findings
                    .iter()
                    .filter(|one| one.severity() == Severity::Failure)
                    .count();
                samples.findings.push(FindingsSample {
                    site: site.name.clone(),
                    failures,
                    warnings: site.findings.len() - failures,
                });
            }
            if let (Some(confirmed_at), Some(stops_at)) = (site.up_to_date_at.map(millis), site.stops_at.map(millis)) {
                samples.ages.push(CopyAgeSample {
                    site: site.name,
                    age: Some(Duration::from_millis(now.0.saturating_sub(confirmed_at.0))),
                    max_offline: Duration::from_millis(stops_at.0.saturating_sub(confirmed_at.0)),
                });
            }
        }
        samples.ages.extend(self.own_copy.own_copy_sample());
        samples
    }
}
