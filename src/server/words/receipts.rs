//! What a receipt says about nodes and sites.

use pbjson_types::Timestamp;
use portcullis_client::pb::v1::{Claim, Receipt};

use super::{count, count_of};
use crate::admin::{ban_subject, clock_difference};

const MAX_NAMED_SITES: usize = 3;

/// The first sentence of a receipt, such as "3 of 3 nodes refuse …". It repeats the claims of a change only if they hold.
pub fn confirmed_nodes(receipt: &Receipt, claims: &[Claim]) -> String {
    let confirmed = receipt.confirmed_nodes.len();
    let all = confirmed + receipt.silent_nodes.len() + receipt.stopped_nodes.len();
    let nodes = format!("{confirmed} of {}", count_of(all as u64, "node"));
    let have = if confirmed == 1 { "has" } else { "have" };
    let refuse = if confirmed == 1 { "refuses" } else { "refuse" };
    if !receipt.exceptions.is_empty() {
        return format!("{nodes} {have} the change, but the access is not closed.");
    }
    match what_is_refused(claims) {
        Some(refused) if receipt.checked => format!("{nodes} {refuse} {refused}."),
        _ => format!("{nodes} {have} the change."),
    }
}

/// The claims are those of the batches of one change. The text names the database, because other backends can know the same names.
fn what_is_refused(claims: &[Claim]) -> Option<String> {
    let claim = claims.first()?;
    match claim.bans.as_slice() {
        [] => {}
        [ban] => return Some(format!("the {}", ban_subject(ban.kind(), &ban.value).ok()?.with_kind())),
        _ => return Some("the clients of these bans".to_owned()),
    }
    let names: usize = claims.iter().map(|claim| claim.user_ids.len()).sum();
    let mut users = match claim.user_ids.first() {
        Some(name) if names == 1 => name.clone(),
        _ => count_of(names as u64, "user"),
    };
    if !claim.namespace.is_empty() {
        users += &format!(" of the namespace {}", claim.namespace);
    }
    users += &format!(" in `{}`", claim.authenticator);
    Some(if claim.refused {
        users
    } else if claim.new_password {
        format!("the old credentials of {users}")
    } else if claim.no_old_password {
        format!("new logins with the old credentials of {users}")
    } else if claim.refused_from.is_some() {
        format!("{users} from the expiry on")
    } else {
        format!("the topics that `{}` denies to {users}", claim.denying_groups.first()?)
    })
}

/// The end of a sentence that begins with the name of a node, for each node whose clock is ahead or that has stopped deciding.
pub fn receipt_remarks(receipt: &Receipt) -> Vec<(u64, String)> {
    let mut remarks = Vec::new();
    for node in &receipt.silent_nodes {
        if let Some(ahead) = node.clock_ahead {
            let ahead = ahead.seconds;
            remarks.push((
                node.node,
                format!("can still accept, because its clock is {ahead} s ahead. Set its clock."),
            ));
        }
    }
    for clock in &receipt.fast_clocks {
        let ahead = clock.ahead.unwrap_or_default().seconds;
        remarks.push((
            clock.node,
            format!("will end the ban {ahead} s early, because its clock is ahead."),
        ));
    }
    for node in &receipt.stopped_nodes {
        remarks.push((*node, "has been silent for too long to decide any login.".to_owned()));
    }
    remarks
}

/// A sentence with the number of sites that have the change. `None` if the cluster has no site.
pub fn sites_of_receipt(receipt: &Receipt) -> Option<String> {
    let all = receipt.confirmed_sites + receipt.stopped_sites + receipt.silent_sites.len() as u64;
    if all == 0 {
        return None;
    }
    let verb = if receipt.confirmed_sites == 1 { "has" } else { "have" };
    let confirmed = count(receipt.confirmed_sites);
    let mut text = format!("{confirmed} of {} {verb} the change", count_of(all, "site"));
    if receipt.stopped_sites > 0 {
        text += &format!(", and {} can decide no login", count(receipt.stopped_sites));
    }
    Some(text + ".")
}

/// Sentences about the sites that can still decide without the change. `time` formats a promised time.
pub fn silent_sites(receipt: &Receipt, time: impl Fn(Option<Timestamp>) -> String) -> Vec<String> {
    let mut sentences = Vec::new();
    for site in receipt.silent_sites.iter().take(MAX_NAMED_SITES) {
        let subject = match (site.name.as_str(), site.is_deleted) {
            ("", _) => "A site".to_owned(),
            (name, true) => format!("The deleted site {name}"),
            (name, false) => format!("The site {name}"),
        };
        sentences.push(if site.has_unfollowed {
            format!("{subject} has stopped following, and can accept for good.")
        } else {
            format!("{subject} can still accept until {}.", time(site.may_accept_until))
        });
        for machine in &site.machines {
            sentences.push(format!(
                "If its machine {machine} is gone, run `portcullis site forget {} {machine}`.",
                site.name
            ));
        }
    }
    if let Some(next) = receipt.silent_sites.get(MAX_NAMED_SITES) {
        let others = count_of((receipt.silent_sites.len() - MAX_NAMED_SITES) as u64, "other site");
        sentences.push(format!(
            "{others} can still accept until {} at the latest.",
            time(next.may_accept_until)
        ));
    }
    for clock in receipt.site_clocks.iter().take(MAX_NAMED_SITES) {
        let site = if clock.name.is_empty() { "a site" } else { &clock.name };
        sentences.push(format!("The clock of {site} is {}.", clock_difference(clock.ahead_ms)));
    }
    sentences
}
