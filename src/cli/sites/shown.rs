//! Sites and their copies as text.

use std::time::Duration;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::site::State;
use portcullis_model::fields::exact_duration;
use portcullis_server::admin::copy_finding;
use portcullis_server::words::{
    SITE_KEEPS_COPY, capitalized, has_left_centre, machine_state, site_findings, site_scope, site_state,
    site_state_meaning, sites_by_state,
};

use crate::cli::terminal::output::{Column, brief, count, fields, join, list, span, table, time};

const COLUMNS: &[Column<pb::Site>] = &[
    ("NAME", |site| site.name.clone()),
    ("STATE", |site| site_state(site.state()).to_owned()),
    ("FINDINGS", site_findings),
    ("CHAIN", |site| site.chain.clone()),
    ("SCOPE", site_scope),
    ("LAST CONTACT", |site| time(site.last_contact.as_ref())),
    ("BEHIND SINCE", |site| unless_current(site, site.up_to_date_at)),
    ("STOPS", |site| unless_current(site, site.stops_at)),
];

fn unless_current(site: &pb::Site, at: Option<pbjson_types::Timestamp>) -> String {
    if site.state() == State::UpToDate {
        return String::new();
    }
    time(at.as_ref())
}

fn max_offline(site: &pb::Site) -> String {
    let limit = site.max_offline.and_then(|limit| Duration::try_from(limit).ok());
    limit.map(exact_duration).unwrap_or_default()
}

fn filled<const N: usize>(all: [(&str, String); N]) -> String {
    fields(all.into_iter().filter(|(_, value)| !value.is_empty()))
}

pub(super) fn site_list(all: &pb::ListSitesResponse) -> String {
    let sites = list(&brief(COLUMNS, &["CHAIN", "SCOPE", "BEHIND SINCE"]), &all.sites);
    join("\n\n", &[sites, sites_by_state(&all.counts)])
}

pub(super) fn site_details(site: &pb::Site) -> String {
    let details = filled([
        ("name", site.name.clone()),
        ("state", site_state(site.state()).to_owned()),
        ("problem", site.problem.clone()),
        ("chain", site.chain.clone()),
        ("scope", site_scope(site)),
        ("users", site.users.map(|users| users.to_string()).unwrap_or_default()),
        ("secrets of", site.secrets_of.join(", ")),
        ("max offline", max_offline(site)),
        ("last contact", time(site.last_contact.as_ref())),
        ("behind since", unless_current(site, site.up_to_date_at)),
        ("stops", unless_current(site, site.stops_at)),
        (
            "machine",
            site.machines
                .first()
                .map(|machine| machine.id.clone())
                .unwrap_or_default(),
        ),
        ("address", site.address.clone()),
        ("release", site.release.clone()),
        ("revision", site.revision.to_string()),
    ]);
    let details = join("\n\n", &[details, machines(site), findings(site)]);
    match site.state() {
        State::Held => format!(
            "{details}\n\n{} Run `portcullis site accept-restore {}` for that.",
            site_state_meaning(State::Held),
            site.name
        ),
        state if state <= State::Failing => format!("{details}\n\n{}", site_state_meaning(state)),
        _ => details,
    }
}

/// The text is empty for a site with one machine.
fn machines(site: &pb::Site) -> String {
    if site.machines.len() < 2 {
        return String::new();
    }
    let row = |machine: &pb::SiteMachine| {
        [
            machine.id.clone(),
            machine_state(machine).to_owned(),
            machine.address.clone(),
            time(machine.last_contact.as_ref()),
        ]
    };
    table(
        ["MACHINE", "STATE", "ADDRESS", "LAST CONTACT"],
        site.machines.iter().map(row),
    )
}

fn findings(site: &pb::Site) -> String {
    let line = |finding: &pb::Finding| {
        let text = format!("{}: {}. {}", finding.about, finding.found, finding.advice);
        (
            finding.severity().as_str_name().to_lowercase(),
            text.trim_end().to_owned(),
        )
    };
    if site.findings.is_empty() {
        return String::new();
    }
    fields(site.findings.iter().map(line))
}

pub(super) fn site_with_token(response: &pb::SiteWithToken) -> String {
    let details = response.site.as_ref().map(site_details).unwrap_or_default();
    format!("{details}\n\nToken (it is not shown again):\n{}", response.token)
}

pub(super) fn deleted_site(deleted: &pb::DeleteSiteResponse) -> String {
    let site = deleted.site.clone().unwrap_or_default();
    let mut text = String::new();
    for (title, users) in [
        ("POSSIBLY HELD USER", &deleted.possible_users),
        ("USER", &deleted.users),
    ] {
        if !users.is_empty() {
            let rows = users
                .iter()
                .cloned()
                .map(|user| [user.authenticator, user.namespace, user.user_id]);
            text += &(table(["AUTHENTICATOR", "NAMESPACE", title], rows) + "\n\n");
        }
    }
    text += &format!("Deleted `{}` (revision {}).", site.name, deleted.revision);
    if has_left_centre(&site) {
        text += &format!(" {SITE_KEEPS_COPY}");
    } else {
        text += " It erases its copy at its next contact.";
        if site.stops_at.is_some() {
            text += &format!(" Without one, it stops at {}.", time(site.stops_at.as_ref()));
        }
    }
    text += &format!("\nIts present and earlier scopes have {}", count(site.users(), "user"));
    if site.users() > deleted.users.len() as u64 {
        text += &format!(", of which the first {} are listed", deleted.users.len());
    }
    if !deleted.secrets_of.is_empty() {
        text += &format!(", and the secrets of {}", deleted.secrets_of.join(", "));
    }
    for gap in &deleted.warnings {
        text += &format!(". {}", capitalized(gap));
    }
    text + ". If the site was stolen, replace these passwords and secrets."
}

pub(super) fn copy_details(copy: &pb::SiteCopy) -> String {
    let site = copy.site.clone().unwrap_or_default();
    let of_copy = |text: String| if copy.age.is_some() { text } else { String::new() };
    let details = filled([
        ("name", site.name.clone()),
        ("centre", copy.endpoints.join(", ")),
        ("chain", site.chain.clone()),
        ("scope", of_copy(site_scope(&site))),
        ("records", of_copy(copy.records.to_string())),
        ("age", span(copy.age.as_ref())),
        ("max offline", max_offline(&site)),
        ("centre revision", of_copy(copy.centre_revision.to_string())),
    ]);
    let finding = copy_finding(copy);
    format!("{details}\n\n{}. {}", capitalized(&finding.found), finding.advice)
}
