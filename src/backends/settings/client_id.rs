//! Ties a built-in user to one client ID.

/// Why a client that has proved its password may not use the client ID `sent`. An empty `required` accepts all.
pub(crate) fn wrong_client_id(required: &str, sent: &str) -> Option<&'static str> {
    if required.is_empty() || required == sent {
        None
    } else if sent.is_empty() {
        Some("the user is tied to a client ID, and the login has none")
    } else {
        Some("the user is tied to another client ID")
    }
}
