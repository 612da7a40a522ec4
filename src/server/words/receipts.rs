//! What a receipt says about sites, and about the nodes that have not simply confirmed a change.

use pbjson_types::Timestamp;
use portcullis_client::pb::v1::Receipt;

use super::grammar::{count, count_of};

const MAX_NAMED_SITES: usize = 3;

/// The number of nodes that a receipt is about.
pub fn nodes_of_receipt(receipt: &Receipt) -> usize {
    receipt.confirmed_nodes.len() + receipt.silent_nodes.len() + receipt.stopped_nodes.len()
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
        sentences.push(format!(
            "{subject} can still accept until {}.",
            time(site.may_accept_until)
        ));
    }
    if let Some(next) = receipt.silent_sites.get(MAX_NAMED_SITES) {
        let others = count_of((receipt.silent_sites.len() - MAX_NAMED_SITES) as u64, "other site");
        sentences.push(format!(
            "{others} can still accept until {} at the latest.",
            time(next.may_accept_until)
        ));
    }
    sentences
}
