//! Finds values that cannot work.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use portcullis_cluster::net::{TlsSettings, TrustedProxies};
use portcullis_model::text::shown_address;
use toml::{Table, Value};

use super::settings::Settings;

/// A key and what is wrong with its value.
pub(super) struct InvalidKey {
    pub(super) key: String,
    pub(super) why: String,
}

/// The values that a number may have.
struct NumberLimit {
    key: &'static str,
    min: i64,
    max: i64,
}

const fn between(key: &'static str, min: i64, max: i64) -> NumberLimit {
    NumberLimit { key, min, max }
}

const fn at_least(key: &'static str, min: i64) -> NumberLimit {
    between(key, min, i64::MAX)
}

const LIMITS: &[NumberLimit] = &[
    // A larger number is probably meant as bytes.
    between("node.remembered_logins_mib", 1, 1 << 18),
    at_least("api.max_connections_per_address", 1),
    at_least("api.max_streams", 1),
    at_least("api.max_pipelined", 1),
    // A login with a certificate must fit.
    at_least("api.max_message_bytes", 160 << 10),
    at_least("api.default_timeout_ms", 1),
    between("http.max_connections", 1, 1 << 20),
    at_least("http.max_connections_per_address", 1),
    between("http.max_head_bytes", 4 << 10, 1 << 20),
    at_least("http.head_timeout_ms", 100),
    at_least("adapters.max_connections_per_address", 1),
    // Brokers keep unused connections for up to two minutes.
    between("adapters.idle_timeout_s", 120, 86_400),
    at_least("adapters.timeout_ms", 1),
    at_least("dashboard.max_upload_bytes", 1 << 10),
    between("dashboard.max_live_pages", 1, 1 << 20),
    at_least("cluster.write_timeout_ms", 1),
    at_least("cluster.freshness_probe_ms", 10),
    at_least("raft.heartbeat_ms", 10),
    at_least("raft.snapshot_entries", 1),
    at_least("raft.snapshot_bytes", 1 << 10),
    // A proposal must fit into a message between nodes, which has at most 8 MiB.
    between("raft.max_proposal_bytes", 4 << 10, 7 << 20),
    at_least("store.cache_bytes", 1 << 20),
    at_least("journal.commit_bytes", 4 << 10),
    between("hash.threads", 0, 1024),
    between("hash.memory_mib", 0, 1 << 20),
    between("hash.rehash_per_second", 0, 1000),
    at_least("hash.queue", 1),
    between("hash.cache_ttl_s", 0, 30 * 86_400),
    at_least("hash.cache_entries", 1),
    at_least("hash.queue_timeout_ms", 1),
];

#[derive(Default)]
struct Problems {
    found: Vec<InvalidKey>,
}

impl Problems {
    fn add(&mut self, key: &str, why: impl Into<String>) {
        self.found.push(InvalidKey {
            key: key.to_owned(),
            why: why.into(),
        });
    }

    fn require(&mut self, holds: bool, key: &str, why: impl Into<String>) {
        if !holds {
            self.add(key, why);
        }
    }
}

pub(super) fn invalid_values(settings: &Settings) -> Vec<InvalidKey> {
    let mut problems = Problems::default();
    check_numbers(settings, &mut problems);
    check_election_timeouts(settings, &mut problems);
    check_addresses(settings, &mut problems);
    check_initial_nodes(settings, &mut problems);
    for (section, tls) in [
        ("api", &settings.api.tls),
        ("peer", &settings.peer.tls),
        ("http", &settings.http.tls),
        ("adapters", &settings.adapters.tls),
    ] {
        check_tls(section, tls, &mut problems);
    }
    check_plain_text(settings, &mut problems);
    check_proxies(settings, &mut problems);
    problems.require(
        settings.peer.tls.crl.as_os_str().is_empty(),
        "peer.tls.crl",
        "is not supported; use `portcullis cluster remove`",
    );
    let has_data_dir = !settings.node.data_dir.as_os_str().is_empty();
    problems.require(has_data_dir, "node.data_dir", "is empty");
    let has_token = !settings.site.token_file.as_os_str().is_empty();
    let has_centre = !settings.site.centre.is_empty();
    problems.require(
        has_token || !has_centre,
        "site.token_file",
        "is needed with `site.centre`",
    );
    problems.require(
        has_centre || !has_token,
        "site.centre",
        "is needed with `site.token_file`",
    );
    for problem in settings.telemetry.problems() {
        problems.add(&format!("telemetry.{}", problem.key), problem.why);
    }
    problems.found
}

/// Finds the value of a key such as `raft.heartbeat_ms`.
pub(super) fn find<'a>(table: &'a Table, key: &str) -> Option<&'a Value> {
    match key.split_once('.') {
        Some((section, key)) => find(table.get(section)?.as_table()?, key),
        None => table.get(key),
    }
}

fn check_numbers(settings: &Settings, problems: &mut Problems) {
    let table = Table::try_from(settings).unwrap_or_default();
    for &NumberLimit { key, min, max } in LIMITS {
        let value = find(&table, key).and_then(Value::as_integer);
        let problem = if max == i64::MAX {
            format!("must be at least {min}")
        } else if min == 0 {
            format!("must be at most {max}")
        } else {
            format!("must be between {min} and {max}")
        };
        problems.require(value.is_some_and(|value| (min..=max).contains(&value)), key, problem);
    }
}

fn check_election_timeouts(settings: &Settings, problems: &mut Problems) {
    let raft = &settings.raft;
    let heartbeats = raft.heartbeat_ms.saturating_mul(2);
    let problem = format!("must be more than two heartbeats ({heartbeats})");
    problems.require(raft.election_min_ms > heartbeats, "raft.election_min_ms", problem);
    let problem = format!("must be more than `election_min_ms` ({})", raft.election_min_ms);
    problems.require(
        raft.election_max_ms > raft.election_min_ms,
        "raft.election_max_ms",
        problem,
    );
}

fn check_addresses(settings: &Settings, problems: &mut Problems) {
    let api = &settings.api;
    let peer = &settings.peer;
    let http = &settings.http.listen;
    for (section, listen, advertise) in [
        ("api", &api.listen, &api.advertise),
        ("peer", &peer.listen, &peer.advertise),
    ] {
        let is_valid = host_and_port(listen).is_some();
        problems.require(is_valid, &format!("{section}.listen"), invalid_address(listen));
        let key = format!("{section}.advertise");
        if !advertise.is_empty() {
            problems.require(is_reachable(advertise), &key, invalid_address(advertise));
        }
        let advertised = if advertise.is_empty() { listen } else { advertise };
        let problem =
            format!("must be set to the address of this machine, because others cannot connect to `{advertised}`");
        problems.require(!is_wildcard(advertised), &key, problem);
    }
    let advertise = &settings.http.advertise;
    problems.require(
        advertise.is_empty() || is_reachable(advertise),
        "http.advertise",
        invalid_address(advertise),
    );
    let is_same = api.listen == peer.listen && !peer.listen.ends_with(":0");
    problems.require(!is_same, "peer.listen", "must differ from `api.listen`");
    for (id, address) in &peer.routes {
        check_node_address(&format!("peer.routes.{id}"), id, address, problems);
    }
    for (key, listen) in [("http.listen", http), ("adapters.listen", &settings.adapters.listen)] {
        problems.require(
            listen.is_empty() || host_and_port(listen).is_some(),
            key,
            invalid_address(listen),
        );
    }
}

fn check_proxies(settings: &Settings, problems: &mut Problems) {
    for (key, entries) in [
        ("api.trusted_proxies", &settings.api.trusted_proxies),
        ("http.trusted_proxies", &settings.http.trusted_proxies),
    ] {
        if let Some(why) = entries.iter().find_map(|entry| TrustedProxies::entry_error(entry)) {
            problems.add(key, why);
        }
    }
    if let Some(why) = settings.dashboard.url_error() {
        problems.add("dashboard.url", why);
    }
}

/// Whether this address stands for all addresses of a machine, such as 0.0.0.0. Others cannot connect to it.
fn is_wildcard(address: &str) -> bool {
    let ip = host_and_port(address).and_then(|(host, _)| host.parse::<IpAddr>().ok());
    ip.is_some_and(|ip| ip.is_unspecified())
}

fn invalid_address(address: &str) -> String {
    let address = shown_address(address);
    format!("must be host:port, such as 127.0.0.1:7600 or [::1]:7600, not `{address}`")
}

fn is_reachable(address: &str) -> bool {
    host_and_port(address).is_some_and(|(_, port)| port != 0)
}

/// Splits an address. The host of an IPv6 address has no brackets.
fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    if host.is_empty() || host.contains(char::is_whitespace) || host.contains('/') {
        return None;
    }
    Some((host, port.parse().ok()?))
}

/// Checks an entry of a map from node IDs to addresses.
fn check_node_address(key: &str, id: &str, address: &str, problems: &mut Problems) {
    // `01` and `1` would be the same node.
    let is_id = id
        .parse::<u64>()
        .is_ok_and(|number| number >= 1 && number.to_string() == id);
    problems.require(is_id, key, "must have a node ID as its key, a number from 1");
    problems.require(is_reachable(address), key, invalid_address(address));
}

fn check_initial_nodes(settings: &Settings, problems: &mut Problems) {
    let nodes = &settings.cluster.initial_nodes;
    let mut ids = BTreeMap::new();
    for (id, address) in nodes {
        let key = format!("cluster.initial_nodes.{id}");
        check_node_address(&key, id, address, problems);
        if let Some(other) = ids.insert(address, id) {
            problems.add(&key, format!("has the same address as node {other}"));
        }
    }
    let cluster = &settings.cluster;
    let has_secret = !cluster.secret_file.as_os_str().is_empty();
    problems.require(
        has_secret || nodes.len() < 2,
        "cluster.secret_file",
        "is required with `initial_nodes`; `portcullis secrets create DIR` writes one",
    );
    problems.require(
        cluster.join.is_empty() || is_reachable(&cluster.join),
        "cluster.join",
        invalid_address(&cluster.join),
    );
}

/// Requires TLS on the ports that passwords and API keys cross, unless only this machine reaches them.
fn check_plain_text(settings: &Settings, problems: &mut Problems) {
    let Settings {
        api, http, adapters, ..
    } = settings;
    for (section, listen, is_accepted) in [
        ("api", &api.listen, api.tls.is_enabled() || api.allow_plain_text),
        ("http", &http.listen, http.tls.is_enabled() || http.allow_plain_text),
        (
            "adapters",
            &adapters.listen,
            adapters.tls.is_enabled() || adapters.allow_plain_text,
        ),
    ] {
        if is_accepted || !is_open_to_other_machines(listen) {
            continue;
        }
        let problem = format!(
            "lets other machines connect without TLS; set `{section}.tls`, or `{section}.allow_plain_text = true`"
        );
        problems.add(&format!("{section}.listen"), problem);
    }
}

fn is_open_to_other_machines(listen: &str) -> bool {
    let Some((host, _)) = host_and_port(listen) else {
        return false;
    };
    let is_loopback = host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback());
    host != "localhost" && !is_loopback
}

fn check_tls(section: &str, tls: &TlsSettings, problems: &mut Problems) {
    let is_set = |file: &Path| !file.as_os_str().is_empty();
    if is_set(&tls.cert) && !is_set(&tls.key) {
        problems.add(&format!("{section}.tls.key"), "is required with `cert`");
    }
    if is_set(&tls.crl) && !is_set(&tls.ca) {
        problems.add(&format!("{section}.tls.ca"), "is required with `crl`");
    }
    if (is_set(&tls.key) || is_set(&tls.ca)) && !is_set(&tls.cert) {
        problems.add(&format!("{section}.tls.cert"), "is required with `key` and `ca`");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid_keys(change: impl FnOnce(&mut Settings)) -> Vec<String> {
        let mut settings = Settings::default();

        change(&mut settings);
        invalid_values(&settings)
            .into_iter()
            .map(|invalid| invalid.key)
            .collect()
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(invalid_keys(|_| {}), [""; 0]);
    }

    #[test]
    fn a_trusted_proxy_is_an_address_or_a_network_but_not_all() {
        let keys = |entry: &str| invalid_keys(|settings| settings.http.trusted_proxies = vec![entry.to_owned()]);
        assert_eq!(keys("10.0.0.1"), [""; 0]);
        for entry in ["proxy.internal", "0.0.0.0/0", "::/0"] {
            assert_eq!(keys(entry), ["http.trusted_proxies"], "{entry}");
        }
    }

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for valid in ["127.0.0.1:0", "node-1.example:7600", "[::1]:7600", "localhost:1"] {
            assert!(host_and_port(valid).is_some(), "{valid}");
        }
        for invalid in [
            "",
            "here",
            ":7600",
            "host:",
            "host:99999",
            "::1:7600",
            "http://host:1",
            "a b:1",
        ] {
            assert!(host_and_port(invalid).is_none(), "{invalid}");
        }
    }

    #[test]
    fn a_node_that_listens_on_all_addresses_must_advertise_one() {
        assert_eq!(
            invalid_keys(|s| s.peer.listen = "0.0.0.0:7601".into()),
            ["peer.advertise"]
        );
        let keys = invalid_keys(|s| {
            s.peer.listen = "[::]:7601".into();
            s.peer.advertise = "node1:7601".into();
        });
        assert_eq!(keys, [""; 0]);
        assert_eq!(
            invalid_keys(|s| s.api.advertise = "0.0.0.0:7600".into()),
            ["api.advertise"]
        );
    }

    #[test]
    fn initial_nodes_have_ids_and_different_addresses_and_need_a_secret() {
        let keys = invalid_keys(|s| {
            for (id, address) in [("0", "a:1"), ("x", "b:1"), ("2", "c"), ("3", "a:1")] {
                s.cluster.initial_nodes.insert(id.into(), address.into());
            }
        });
        let nodes = ["0", "2", "3", "x"].map(|id| format!("cluster.initial_nodes.{id}"));
        assert_eq!(keys[..4], nodes);
        assert_eq!(keys[4], "cluster.secret_file");
    }

    #[test]
    fn plain_text_beyond_loopback_must_be_requested() {
        let open = |s: &mut Settings| {
            (s.api.listen, s.http.listen, s.adapters.listen) = ("node1:1".into(), "0.0.0.0:2".into(), "[::]:3".into());
        };
        assert_eq!(invalid_keys(open), ["api.listen", "http.listen", "adapters.listen"]);
        let keys = invalid_keys(|s| {
            open(s);
            (s.api.tls.cert, s.api.tls.key, s.http.allow_plain_text) = ("c.pem".into(), "k.pem".into(), true);
        });
        assert_eq!(keys, ["adapters.listen"]);
    }

    #[test]
    fn the_http_port_has_limits_and_can_be_disabled() {
        assert_eq!(invalid_keys(|s| s.http.listen = String::new()), [""; 0]);
        let keys = invalid_keys(|s| {
            s.http.listen = "7602".into();
            s.http.max_connections = 0;
            s.http.max_head_bytes = 100;
            s.http.head_timeout_ms = 0;
        });
        let expected = ["max_connections", "max_head_bytes", "head_timeout_ms", "listen"];
        assert_eq!(keys, expected.map(|key| format!("http.{key}")));
    }

    #[test]
    fn a_certificate_needs_its_key_and_the_other_way_round() {
        assert_eq!(invalid_keys(|s| s.api.tls.cert = "c.pem".into()), ["api.tls.key"]);
        assert_eq!(invalid_keys(|s| s.api.tls.ca = "ca.pem".into()), ["api.tls.cert"]);
        assert_eq!(invalid_keys(|s| s.http.tls.key = "k.pem".into()), ["http.tls.cert"]);
    }
}
