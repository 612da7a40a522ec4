//! The hash slots of a Redis cluster: the slot of a key, and the replies that name the server of a slot.

use std::ops::RangeInclusive;

use crc16::{State, XMODEM};
use redis::{ServerError, Value as Reply, from_redis_value, from_redis_value_ref};

use crate::connections::address::Address;

const CLUSTER_SLOTS: u16 = 16384;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SlotRange {
    pub(super) slots: RangeInclusive<u16>,
    pub(super) server: Address,
}

impl SlotRange {
    /// Gives all slots to one server.
    pub(super) fn all(server: Address) -> Self {
        Self {
            slots: 0..=CLUSTER_SLOTS - 1,
            server,
        }
    }
}

/// Hash slot of a key. Only the part in the first braces counts.
pub(super) fn slot_of(key: &[u8]) -> u16 {
    let tag = || {
        let from = key.iter().position(|byte| *byte == b'{')? + 1;
        let rest = key.get(from..)?;
        let length = rest.iter().position(|byte| *byte == b'}')?;
        rest.get(..length).filter(|tag| !tag.is_empty())
    };
    State::<XMODEM>::calculate(tag().unwrap_or(key)) % CLUSTER_SLOTS
}

/// Parses the reply of a server to `CLUSTER SLOTS`: first slot, last slot, master, replicas.
pub(super) fn cluster_slots(reply: Reply, server: &Address) -> Option<Vec<SlotRange>> {
    let entries: Vec<Vec<Reply>> = from_redis_value(reply).ok()?;
    let range = |entry: &Vec<Reply>| {
        let [first, last, Reply::Array(master), ..] = entry.as_slice() else {
            return None;
        };
        let [host, port, ..] = master.as_slice() else {
            return None;
        };
        let host: Option<String> = from_redis_value_ref(host).ok()?;
        Some(SlotRange {
            slots: from_redis_value_ref(first).ok()?..=from_redis_value_ref(last).ok()?,
            server: address(&host.unwrap_or_default(), from_redis_value_ref(port).ok()?, server),
        })
    };
    entries.iter().map(range).collect()
}

/// Target of a `MOVED` or `ASK` error, such as `MOVED 3999 10.0.0.2:6379`.
pub(super) fn redirection(error: &ServerError, server: &Address) -> Option<Address> {
    if !matches!(error.code(), "MOVED" | "ASK") {
        return None;
    }
    let (_slot, target) = error.details()?.split_once(' ')?;
    let (host, port) = target.rsplit_once(':')?;
    Some(address(host, port.parse().ok()?, server))
}

/// An address in a reply. An empty host means that of the server that has replied.
fn address(host: &str, port: u16, server: &Address) -> Address {
    let host = if host.is_empty() { &server.host } else { host };
    Address {
        host: host.to_owned(),
        port,
    }
}

#[cfg(test)]
mod tests {
    use redis::{Value as Reply, parse_redis_value};

    use super::{Address, cluster_slots, redirection, slot_of};

    fn server() -> Address {
        Address {
            host: "10.0.0.9".to_owned(),
            port: 1,
        }
    }

    #[test]
    fn keys_have_the_slots_that_redis_gives_them() {
        for (key, slot) in [
            ("123456789", 12739),
            ("foo", 12182),
            ("{user1000}.following", 3443),
            ("user1000", 3443),
            ("foo{}{bar}", 8363),
            ("foo{{bar}}zap", 4015),
            ("", 0),
        ] {
            assert_eq!(slot_of(key.as_bytes()), slot, "{key}");
        }
    }

    #[test]
    fn the_slots_of_a_cluster_are_read() {
        let read = |text: &str| cluster_slots(parse_redis_value(text.as_bytes()).unwrap(), &server());
        let found = read(
            "*2\r\n*3\r\n:0\r\n:5460\r\n*2\r\n$9\r\n127.0.0.1\r\n:7000\r\n*4\r\n:5461\r\n:16383\r\n*2\r\n$0\r\n\r\n:7001\r\n*2\r\n$1\r\nx\r\n:7\r\n",
        );
        let found = found.unwrap().into_iter();
        let shown: Vec<_> = found.map(|range| (range.slots, range.server.to_string())).collect();
        assert_eq!(
            shown,
            [
                (0..=5460, "127.0.0.1:7000".to_owned()),
                (5461..=16383, "10.0.0.9:7001".to_owned())
            ]
        );
        for text in ["+OK\r\n", "*1\r\n:1\r\n", "*1\r\n*1\r\n:1\r\n"] {
            assert!(read(text).is_none(), "{text:?}");
        }
    }

    #[test]
    fn a_redirection_names_another_server() {
        let target = |line: &str| {
            let Reply::ServerError(error) = parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap() else {
                panic!("no error");
            };
            redirection(&error, &server()).map(|server| server.to_string())
        };
        assert_eq!(target("MOVED 1 10.0.0.2:7001").unwrap(), "10.0.0.2:7001");
        assert_eq!(target("ASK 1 :7001").unwrap(), "10.0.0.9:7001");
        assert_eq!(target("MOVED 1 ::1:7001").unwrap(), "[::1]:7001");
        assert_eq!(target("MOVED 1 nowhere"), None);
        assert_eq!(target("ERR 1 10.0.0.2:7001"), None);
    }
}
