//! What a receipt says about the nodes that have not simply confirmed a change.

use portcullis_client::pb::v1::Receipt;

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
