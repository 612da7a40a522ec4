//! Bans: user names, client IDs and networks that may neither log in nor use a topic.

use std::fmt;
use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

use crate::auth::clock::Timestamp;
use crate::auth::encoding::{Since, is_unset};
use crate::auth::logins::address::plain_address;
use crate::auth::logins::name_kind::NameKind;

const FOR_GOOD: Timestamp = Timestamp(u64::MAX);

/// Selects the clients of a ban or a revocation.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ClientSelector {
    Username(String),
    ClientId(String),
    Network(IpNet),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    /// A ban without a namespace applies in every namespace, because a client could otherwise escape into one.
    pub namespace: String,
    pub subject: ClientSelector,
    pub until: Option<Timestamp>,
    pub reason: String,
    pub created_at: Timestamp,
    pub created_by: String,
    /// The ban has no namespace, and still leaves out the clients that have proved to be a tenant's.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub spares_tenants: bool,
    /// Until this time the ban holds for tenants too, because it has been merged with a shorter one for all namespaces.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub tenants_until: Option<Timestamp>,
    /// The chains whose files have this ban. `apply --sync` lifts it only for all of them together, and never if there is none.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub files_of: Vec<String>,
}

impl Ban {
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.until.is_none_or(|end| now < end)
    }

    pub fn end(&self) -> Timestamp {
        self.until.unwrap_or(FOR_GOOD)
    }

    pub fn end_for_tenants(&self) -> Timestamp {
        if self.spares_tenants {
            self.tenants_until.unwrap_or_default()
        } else {
            self.end()
        }
    }

    /// The ban that holds wherever and whenever one of the two does. `None` if that is the earlier one, and it lasts longer.
    pub fn merged_with(self, earlier: &Self) -> Option<Self> {
        if self.end() < earlier.end() && self.end_for_tenants() <= earlier.end_for_tenants() {
            return None;
        }
        let until = self.until.zip(earlier.until).map(|(own, other)| own.max(other));
        let end_for_tenants = self.end_for_tenants().max(earlier.end_for_tenants());
        let spares_tenants = end_for_tenants < until.unwrap_or(FOR_GOOD);
        Some(Self {
            until,
            spares_tenants,
            tenants_until: (spares_tenants && self.created_at < end_for_tenants).then_some(end_for_tenants),
            ..self
        })
    }
}

impl ClientSelector {
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Username(_) => NameKind::Username.noun(),
            Self::ClientId(_) => NameKind::ClientId.noun(),
            Self::Network(_) => "address",
        }
    }
}

/// The name, or the network. A single address has no prefix length.
impl fmt::Display for ClientSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Username(name) | Self::ClientId(name) => f.write_str(name),
            Self::Network(network) if network.prefix_len() == network.max_prefix_len() => network.addr().fmt(f),
            Self::Network(network) => network.fmt(f),
        }
    }
}

/// Writes a single address without its prefix length.
pub fn network_name(network: IpNet) -> String {
    ClientSelector::Network(network).to_string()
}

/// Reads a network or an address in the one form that matches the addresses of clients.
pub fn parse_network(text: &str) -> Option<IpNet> {
    let Ok(network) = text.trim().parse::<IpNet>() else {
        return plain_address(text).map(IpNet::from);
    };
    // An IPv4 network can be written as IPv6, as in `::ffff:10.0.0.0/104`.
    if let IpNet::V6(mapped) = network
        && let IpAddr::V4(address) = network.addr().to_canonical()
    {
        let prefix_length = mapped.prefix_len().checked_sub(96)?;
        let unmapped = Ipv4Net::new(address, prefix_length).ok()?;
        return Some(unmapped.trunc().into());
    }
    Some(network.trunc())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_network_has_one_form() {
        for (text, expected) in [
            ("10.1.2.3/8", Some("10.0.0.0/8")),
            ("192.168.001.000/24", Some("192.168.1.0/24")),
            ("10.1.2.3:1883", Some("10.1.2.3")),
            ("::ffff:10.1.2.3", Some("10.1.2.3")),
            ("::ffff:10.1.2.3/120", Some("10.1.2.0/24")),
            ("[2001:DB8::1]", Some("2001:db8::1")),
            ("10.0.0.0/33", None),
            ("example.com", None),
        ] {
            let found = parse_network(text).map(|network| ClientSelector::Network(network).to_string());
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }
}
