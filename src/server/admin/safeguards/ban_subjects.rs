//! Reads and limits the names and addresses of bans.

use portcullis_client::pb::v1::ban::Kind as BanKind;
use portcullis_model::auth::{ClientSelector, parse_network};
use portcullis_model::fields::Violation;

use crate::admin::error::AdminError;

/// One request adds or removes at most this many bans.
pub(crate) const MAX_CHANGED: usize = 1000;
const MAX_VALUE_BYTES: usize = 1024;

pub fn ban_subject(kind: BanKind, value: &str) -> Result<ClientSelector, Violation> {
    let invalid = |why: &str| Violation::new("value", why);
    match kind {
        BanKind::Unspecified => Err(Violation::new("kind", "must be USERNAME, CLIENT_ID or ADDRESS")),
        BanKind::Address => parse_network(value)
            .map(ClientSelector::Network)
            .ok_or_else(|| invalid("must be an IP address, or a network such as 10.0.0.0/8")),
        _ if value.is_empty() || value.len() > MAX_VALUE_BYTES => Err(invalid("must have 1 to 1024 bytes")),
        _ if value.contains('\0') => Err(invalid("must not contain NUL")),
        BanKind::Username => Ok(ClientSelector::Username(value.to_owned())),
        BanKind::ClientId => Ok(ClientSelector::ClientId(value.to_owned())),
    }
}

pub const fn ban_kind(subject: &ClientSelector) -> BanKind {
    match subject {
        ClientSelector::Username(_) => BanKind::Username,
        ClientSelector::ClientId(_) => BanKind::ClientId,
        ClientSelector::Network(_) => BanKind::Address,
    }
}

pub(in crate::admin) fn check_count(count: usize) -> Result<(), AdminError> {
    if (1..=MAX_CHANGED).contains(&count) {
        Ok(())
    } else {
        Err(AdminError::invalid(
            "bans",
            format!("must have 1 to {MAX_CHANGED} entries"),
        ))
    }
}
