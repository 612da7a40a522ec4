//! Reads the address of a client, in the forms in which programs print their peer.

use std::net::{IpAddr, SocketAddr};

/// Reads the IP address in a text such as `192.0.2.7:5000`, gRPC's `ipv4:192.0.2.7:5000` or Java's `host/192.0.2.7:5000`.
/// Returns `None` if the text has no address, or different ones.
pub fn parse_address(text: &str) -> Option<IpAddr> {
    if text.is_empty() {
        return None;
    }
    plain_address(text).or_else(|| only_address_in(text))
}

/// Reads an address that can have a port, brackets or a zone.
pub(in crate::auth) fn plain_address(text: &str) -> Option<IpAddr> {
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    let bare = || text.trim_matches(['[', ']', ' ']).split('%').next()?.parse().ok();
    let address: IpAddr = text.parse().ok().or_else(with_port).or_else(bare)?;
    Some(address.to_canonical())
}

fn only_address_in(text: &str) -> Option<IpAddr> {
    // gRPC escapes the brackets of an IPv6 address.
    let text = text.replace("%5B", "[").replace("%5D", "]");
    let words = text.split(|sign: char| sign.is_whitespace() || "/,;=()[]<>\"'".contains(sign));
    let mut addresses = words.filter_map(address_of_word);
    let first = addresses.next()?;
    addresses.all(|other| other == first).then_some(first)
}

fn address_of_word(word: &str) -> Option<IpAddr> {
    let schemes = ["ipv4:", "ipv6:", "tcp:"];
    let word = schemes
        .iter()
        .find_map(|scheme| word.strip_prefix(scheme))
        .unwrap_or(word);
    // Some programs append the port to an IPv6 address without brackets.
    plain_address(word).or_else(|| plain_address(word.rsplit_once(':')?.0))
}

#[cfg(test)]
mod tests {
    use super::parse_address;

    #[test]
    fn an_address_is_found_in_each_notation_of_a_peer() {
        for text in [
            "ipv4:192.0.2.7:5000",
            "/192.0.2.7:5000",
            "meter.example/192.0.2.7:5000",
            "192.0.2.7/192.0.2.7:5000",
            "tcp://192.0.2.7:5000",
            "('192.0.2.7', 5000)",
            "192.0.2.7/32",
            " 192.0.2.7:5000\r\n",
            "::ffff:192.0.2.7:5000",
            "ipv6:[::ffff:192.0.2.7]:5000",
        ] {
            assert_eq!(parse_address(text), Some([192, 0, 2, 7].into()), "{text}");
        }
        for text in [
            "ipv6:[2001:db8::7]:5000",
            "ipv6:%5B2001:db8::7%5D:5000",
            "/[2001:db8:0:0:0:0:0:7%eth0]:5000",
            "/2001:db8:0:0:0:0:0:7:5000",
        ] {
            assert_eq!(parse_address(text).unwrap().to_string(), "2001:db8::7", "{text}");
        }
    }

    #[test]
    fn a_name_or_a_list_is_no_address() {
        for text in ["", "unix:/run/a", "192.0.2.7.example.com", "10.0.0.1, 192.0.2.7"] {
            assert_eq!(parse_address(text), None, "{text}");
        }
    }
}
