//! Reads the limits of a new API key from their texts.

pub use portcullis_client::pb::v1::KeyScope as KeyLimits;
use portcullis_model::auth::{Adapter, GLOBAL_CHAIN, KeyScope, Timestamp, parse_network};
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;

pub fn key_scope(sent: KeyLimits, expires_at: Option<Timestamp>) -> Result<KeyScope, Violation> {
    let adapter = Adapter::named(&sent.adapter);
    if adapter.is_none() && !sent.adapter.is_empty() {
        let names = Adapter::ALL.map(Adapter::name).join(", ");
        return Err(Violation::new("scope.adapter", format!("must be one of {names}")));
    }
    let networks = sent.from.iter().map(|text| parse_network(text));
    let networks = networks
        .collect::<Option<_>>()
        .ok_or_else(|| Violation::new("scope.from", "must be addresses or networks such as 10.0.0.0/8"))?;

    let authenticator = non_empty(sent.authenticator);
    let mut chain = non_empty(sent.chain);
    if chain.is_none() && authenticator.is_some() {
        chain = Some(GLOBAL_CHAIN.to_owned());
    }
    Ok(KeyScope {
        chain,
        authenticator,
        networks,
        expires_at,
        adapter,
        namespace: non_empty(sent.namespace),
        any_topic: sent.any_topic,
    })
}

/// Reads a SHA-256 in hexadecimal, with or without the colons that `openssl x509 -fingerprint` prints.
pub fn certificate_fingerprint(text: &str) -> Result<Option<[u8; 32]>, Violation> {
    if text.is_empty() {
        return Ok(None);
    }
    hex::FromHex::from_hex(text.replace(':', ""))
        .map(Some)
        .map_err(|_| Violation::new("certificate_sha256", "must have 64 hexadecimal digits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_address_in_the_form_of_ipv6_admits_that_address() {
        let limits = KeyLimits {
            from: vec!["::ffff:192.0.2.1".to_owned()],
            ..KeyLimits::default()
        };
        let scope = key_scope(limits, None).unwrap();
        assert!(scope.allows_address([192, 0, 2, 1].into()));
        assert!(!scope.allows_address([192, 0, 2, 2].into()));
    }
}
