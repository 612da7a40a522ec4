//! Says which clients a ban would stop and for how long, before it is added.

use std::net::IpAddr;
use std::time::Duration;

use maud::{Markup, html};
use portcullis_model::auth::{ClientSelector, Timestamp, parse_address};

use super::is_network;
use crate::ui::format;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The panel's script marks the rows of a list whose attribute `data-{field}` lies between two texts.
struct MarkedRows {
    field: &'static str,
    first: String,
    last: String,
}

impl MarkedRows {
    fn of(subject: &ClientSelector) -> Self {
        let named = |field, name: &String| Self {
            field,
            first: name.clone(),
            last: name.clone(),
        };
        match subject {
            ClientSelector::Username(name) => named("username", name),
            ClientSelector::ClientId(name) => named("clientid", name),
            ClientSelector::Network(network) => Self {
                field: "address",
                first: sortable(network.network()),
                last: sortable(network.broadcast()),
            },
        }
    }
}

/// The attribute `data-address` of a row. The addresses of a network sort next to each other in this form.
pub(crate) fn sortable_address(peer_host: &str) -> Option<String> {
    parse_address(peer_host).map(sortable)
}

fn sortable(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("4{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("6{:032x}", address.to_bits()),
    }
}

pub(super) fn sentence(
    subject: &ClientSelector,
    namespace: &str,
    spares_tenants: bool,
    lifetime: Option<Duration>,
    now: Timestamp,
) -> Markup {
    let marked = MarkedRows::of(subject);
    let clients = match subject {
        ClientSelector::Username(_) => format!("with the username {}", subject.visible()),
        ClientSelector::ClientId(_) => format!("with the client ID {}", subject.visible()),
        ClientSelector::Network(network) if is_network(subject) => {
            format!("from {} to {}", network.network(), network.broadcast())
        }
        ClientSelector::Network(_) => format!("from the address {subject}"),
    };
    let ignored = if matches!(subject, ClientSelector::Network(_)) {
        "name"
    } else {
        "address"
    };
    html! {
        p data-marks=(marked.field) data-first=(marked.first) data-last=(marked.last) data-namespace=(namespace) {
            "This bans " strong { "every client " (clients) }
            @if !namespace.is_empty() { " in the namespace " strong { (namespace) } }
            @if spares_tenants { " outside of tenants" }
            ", whatever its " (ignored) ", " (how_long(lifetime, now)) ". Superusers too."
        }
    }
}

fn how_long(lifetime: Option<Duration>, now: Timestamp) -> String {
    let Some(lifetime) = lifetime else {
        return "for good".to_owned();
    };
    let end = now.plus(lifetime);
    let date = |time| format::time(time, "%F");
    if date(end) == date(now) {
        format::time(end, "until %H:%M")
    } else if date(end) == date(now.plus(DAY)) {
        format::time(end, "until tomorrow, %H:%M")
    } else {
        format::time(end, "until %-d %b, %H:%M")
    }
}

/// The size of a network, such as `256 addresses`.
pub(super) fn size(subject: &ClientSelector) -> Markup {
    let ClientSelector::Network(network) = subject else {
        return html! {};
    };
    match network.max_prefix_len() - network.prefix_len() {
        0 => html! {},
        bits @ ..=32 => html! { (format::count(1 << bits)) " addresses" },
        bits => html! { "2" sup { (bits) } " addresses" },
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::parse_network;

    use super::*;

    fn network(text: &str) -> ClientSelector {
        ClientSelector::Network(parse_network(text).unwrap())
    }

    #[test]
    fn a_network_marks_its_addresses_in_any_notation() {
        let marks = |banned, address| {
            let marked = MarkedRows::of(&network(banned));
            (marked.first..=marked.last).contains(&sortable_address(address).unwrap())
        };
        assert!(marks("203.0.113.0/24", "203.0.113.9"));
        assert!(marks("203.0.113.0/24", "[::ffff:203.0.113.255]:1883"));
        assert!(marks("2001:db8::/32", "2001:db8::1"));
        assert!(!marks("203.0.113.0/24", "203.0.114.0"));
        assert!(!marks("::/0", "203.0.113.9"));
    }

    #[test]
    fn the_size_of_a_network_and_the_end_of_a_ban_are_readable() {
        assert_eq!(size(&network("203.0.113.0/24")).into_string(), "256 addresses");
        assert_eq!(size(&network("::/0")).into_string(), "2<sup>128</sup> addresses");
        let ends = [None, Some(DAY / 24), Some(DAY), Some(DAY * 7)].map(|lifetime| how_long(lifetime, Timestamp(0)));
        assert_eq!(
            ends,
            ["for good", "until 01:00", "until tomorrow, 00:00", "until 8 Jan, 00:00"]
        );
    }
}
