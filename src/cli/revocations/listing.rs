//! The connected clients that a broker lists.

use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::ConnectedClient;
use portcullis_model::auth::Timestamp;
use serde_json::Value;

/// The largest page of RabbitMQ.
pub(super) const PAGE_SIZE: usize = 500;
/// A login is decided before the broker notes the connection, and by another clock.
const CLOCK_MARGIN_MS: u64 = 2000;

pub(super) struct ListedClient {
    /// The name under which the broker disconnects the client.
    pub(super) handle: String,
    pub(super) client: ConnectedClient,
}

#[derive(Default)]
pub(super) struct ClientPage {
    pub(super) clients: Vec<ListedClient>,
    pub(super) has_more: bool,
}

/// The earliest time at which a connection can have logged in. A node prefers the ticket or the remembered login, which are exact.
pub(super) fn earliest_login(connected_at_ms: u64) -> pbjson_types::Timestamp {
    timestamp(Timestamp(connected_at_ms.saturating_sub(CLOCK_MARGIN_MS)))
}

/// The text at a JSON pointer; empty if there is none.
pub(super) fn text_at(item: &Value, pointer: &str) -> String {
    item.pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}
