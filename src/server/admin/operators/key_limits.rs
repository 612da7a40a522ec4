//! Reads the limits of a new API key from their texts.

use std::net::IpAddr;

use crate::auth::{Adapter, GLOBAL_CHAIN, KeyScope, Timestamp};
use crate::fields::Violation;
pub use crate::wire::pb::v1::KeyScope as KeyLimits;

pub fn key_scope(sent: KeyLimits, expires_at: Option<Timestamp>) -> Result<KeyScope, Violation> {
    let adapter = Adapter::named(&sent.adapter);
    if adapter.is_none() && !sent.adapter.is_empty() {
        let names = Adapter::ALL.map(Adapter::name).join(", ");
        return Err(Violation::new("scope.adapter", format!("must be one of {names}")));
    }
    let networks = sent
        .from
        .iter()
        .map(|text| text.parse().or_else(|_| text.parse::<IpAddr>().map(Into::into)));
    let networks = networks
        .collect::<Result<_, _>>()
        .map_err(|_| Violation::new("scope.from", "must be addresses or networks such as 10.0.0.0/8"))?;
    let [chain, authenticator] =
        [sent.chain, sent.authenticator].map(|text| Some(text).filter(|text| !text.is_empty()));
    Ok(KeyScope {
        chain: chain.or_else(|| authenticator.as_ref().map(|_| GLOBAL_CHAIN.to_owned())),
        authenticator,
        networks,
        expires_at,
        adapter,
        namespace: Some(sent.namespace).filter(|name| !name.is_empty()),
        any_topic: sent.any_topic,
    })
}

/// Also accepts the colons that `openssl x509 -fingerprint` prints.
pub fn certificate_fingerprint(text: &str) -> Result<Option<[u8; 32]>, Violation> {
    let bytes = (!text.is_empty()).then(|| hex::FromHex::from_hex(text.replace(':', "")));
    bytes
        .transpose()
        .map_err(|_| Violation::new("certificate_sha256", "must have 64 hexadecimal digits"))
}
