//! The result of a test of the OpenID provider.

use crate::admin::count_of;

/// A node of 0.4.0 names no nodes, because it tests alone.
pub fn provider_has_passed(nodes: &[u64]) -> String {
    let nodes = count_of(nodes.len().max(1) as u64, "node");
    format!("The provider has passed the test on {nodes}.")
}

/// Returns `None` if the test names nothing that it has left out.
pub fn left_to_sign_in(unchecked: &[String]) -> Option<String> {
    let (last, others) = unchecked.split_last()?;
    if others.is_empty() {
        return Some(format!("Only a sign-in can check {last}."));
    }
    Some(format!("Only a sign-in can check {} and {last}.", others.join(", ")))
}
