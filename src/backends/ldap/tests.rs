//! Tests of settings and of invalid responses. Real servers are tested in `cluster-tests`.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use ldap3::asn1::parse_tag;
use ldap3::{LdapConnAsync, Scope, SearchOptions};
use parking_lot::Mutex;
use portcullis_model::auth::{Credentials, ProviderError, Reason, Secret, TestClock, Verdict};
use portcullis_model::fields::{read, to_json};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::lookup::LdapLookup;
use super::settings::LdapSettings;
use crate::lookups::remote::LookupResult;
use crate::lookups::template::Placeholder;
use crate::resilience::{Lookup as _, LookupOutput as _};
use crate::testing::{context, record};

fn settings(more: &Value) -> Value {
    let mut settings = json!({
        "server": "localhost",
        "username": "cn=root,dc=test",
        "password": "secret",
        "base_dn": "uid=${username},dc=test",
    });
    if let (Some(settings), Value::Object(more)) = (settings.as_object_mut(), more) {
        settings.extend(more.clone());
    }
    settings
}

fn canonical(given: &Value) -> Value {
    to_json(&read::<LdapSettings>(given).ok().unwrap())
}

fn violations(given: &Value) -> Vec<String> {
    let violations = read::<LdapSettings>(given).err().unwrap_or_default();
    violations.into_iter().map(|violation| violation.field).collect()
}

#[test]
fn settings_of_emqx_are_accepted_and_get_defaults() {
    let given = json!({
        "server": "127.0.0.1:389",
        "username": "root",
        "password": "root password",
        "base_dn": "uid=${username},ou=testdevice,dc=emqx,dc=io",
        "filter": " ",
        "method": {"type": "hash"},
        "pool_size": 8,
        "request_timeout": "10s",
        "query_timeout": "5s",
        "ssl": {"enable": false},
    });
    let filled = canonical(&given);
    assert_eq!(filled["filter"], "(objectClass=mqttUser)");
    assert_eq!(filled["query_timeout"], 5);
    assert_eq!(
        filled["method"],
        json!({
            "type": "hash",
            "password_attribute": "userPassword",
            "is_superuser_attribute": "isSuperuser",
            "clientid_override_attribute": "clientIdOverride",
        })
    );
    assert_eq!(filled["starttls"], false);
    assert!(filled.get("request_timeout").is_none());
    assert_eq!(canonical(&filled), filled);
    let bind = canonical(&settings(&json!({"method": {"type": "bind"}})));
    assert_eq!(bind["method"]["bind_password"], "${password}");
    assert!(bind.get("allow_legacy_hashes").is_none());
    assert_eq!(canonical(&bind), bind);
}

#[test]
fn every_violation_names_its_field() {
    assert_eq!(violations(&json!({})), ["server", "base_dn"]);
    for (more, field) in [
        (json!({"password": ""}), "password"),
        (json!({"username": ""}), "username"),
        (json!({"base_dn": "${username}"}), "base_dn"),
        (json!({"filter": "(uid=${password})"}), "filter"),
        (json!({"filter": 5}), "filter"),
        (json!({"starttls": true, "ssl": {"enable": true}}), "starttls"),
        (json!({"publish_attribute": "a b"}), "publish_attribute"),
        (json!({"method": {"type": "sasl"}}), "method.type"),
        (
            json!({"method": {"type": "hash", "bind_password": "x"}}),
            "method.bind_password",
        ),
        (
            json!({"method": {"type": "bind", "bind_password": "x"}}),
            "method.bind_password",
        ),
        (
            json!({"method": {"type": "bind", "bind_password": "${x}"}}),
            "method.bind_password",
        ),
        (
            json!({"method": {"type": "bind", "password_attribute": "x"}}),
            "method.password_attribute",
        ),
        (
            json!({"method": {"type": "bind"}, "allow_legacy_hashes": false}),
            "allow_legacy_hashes",
        ),
        (json!({"basedn": "dc=test"}), "basedn"),
    ] {
        assert_eq!(violations(&settings(&more)), [field], "{more}");
    }
}

#[test]
fn the_cache_key_has_only_values_that_the_lookup_uses() {
    let inputs = |more: &Value| {
        let settings = read(&settings(more)).ok().unwrap();
        let context = context(&Arc::new(TestClock::at(1000)), Path::new(""));
        let inputs = LdapLookup::new(settings, &context).unwrap().inputs();
        inputs.iter().map(Placeholder::name).collect::<Vec<_>>()
    };
    let filter = json!({"filter": "(|(cn=${username})(cn=${client_attrs.cn}))"});
    assert_eq!(inputs(&filter), ["username", "client_attrs.cn"]);
    assert_eq!(inputs(&json!({"method": {"type": "bind"}})), ["username", "password"]);
}

/// A server that sends fixed responses to the first requests of each connection, and records what it receives.
struct FakeServer {
    address: SocketAddr,
    received: Arc<Mutex<Vec<u8>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FakeServer {
    async fn start(responses: Vec<Vec<u8>>) -> Self {
        Self::with_connections(vec![responses]).await
    }

    /// Each connection gets the next of these lists of responses.
    async fn with_connections(connections: Vec<Vec<Vec<u8>>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let record = Arc::clone(&received);
        let task = tokio::spawn(async move {
            let mut open = tokio::task::JoinSet::new();
            for responses in connections.into_iter().cycle() {
                let ((mut stream, _), record) = (listener.accept().await.unwrap(), Arc::clone(&record));
                open.spawn(async move {
                    for response in &responses {
                        let mut request = vec![0; 4096];
                        let length = stream.read(&mut request).await.unwrap_or(0);
                        record.lock().extend_from_slice(&request[..length]);
                        let _closed = stream.write_all(response).await;
                    }
                    let mut rest = Vec::new();
                    let _closed = stream.read_to_end(&mut rest).await;
                    record.lock().extend(rest);
                });
            }
        });
        Self {
            address,
            received,
            task,
        }
    }

    async fn look_up(&self, more: &Value, password: Option<&str>) -> Result<LookupResult, ProviderError> {
        let mut settings = settings(more);
        settings["server"] = self.address.to_string().into();
        let context = context(&Arc::new(TestClock::at(1000)), Path::new(""));
        let lookup = LdapLookup::new(read(&settings).ok().unwrap(), &context).unwrap();
        let ada = Credentials {
            username: "ada".to_owned(),
            password: password.map(Secret::new),
            ..Credentials::default()
        };
        lookup.look_up(&ada).await
    }
}

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    [&[tag, 0x84][..], &length, &content].concat()
}

/// A response to the request with this ID.
fn response(id: u8, operation: &[u8]) -> Vec<u8> {
    element(0x30, &[&[2, 1, id], operation])
}

fn result(tag: u8, code: u8) -> Vec<u8> {
    element(tag, &[&[10, 1, code], &[4, 0], &[4, 0]])
}

fn entry(dn: &str) -> Vec<u8> {
    let values = element(0x31, &[&element(4, &[b"{SSHA}x"])]);
    let password = element(0x30, &[&element(4, &[b"userPassword"]), &values]);
    element(0x64, &[&element(4, &[dn.as_bytes()]), &element(0x30, &[&password])])
}

const BIND_RESPONSE: u8 = 0x61;
const SEARCH_DONE: u8 = 0x65;
const EXTENDED_RESPONSE: u8 = 0x78;

#[tokio::test]
async fn invalid_responses_fail_the_login() {
    let bound = response(1, &result(BIND_RESPONSE, 0));
    let done = response(2, &result(SEARCH_DONE, 0));
    let entries = |names: &[&str]| names.iter().flat_map(|dn| response(2, &entry(dn))).collect::<Vec<u8>>();
    let nested = (0..5_000).fold(vec![0x30, 0], |inner: Vec<u8>, _| element(0x30, &[&inner]));
    for (name, invalid) in [
        ("deep nesting", nested),
        (
            "a huge message",
            [&[0x30, 0x84, 0x7f, 0xff, 0xff, 0xff][..], &[0; 300 << 10]].concat(),
        ),
        ("another protocol", b"HTTP/1.1 200 OK\r\n\r\n".to_vec()),
        ("another operation", response(2, &result(0x6b, 0))),
        ("no result", response(2, &element(SEARCH_DONE, &[]))),
        ("an empty message", element(0x30, &[])),
        (
            "an empty entry",
            [response(2, &element(0x64, &[])), done.clone()].concat(),
        ),
        ("two entries", [entries(&["a", "b"]), done.clone()].concat()),
        (
            "more entries than requested",
            [entries(&["a", "b", "c"]), done.clone()].concat(),
        ),
        ("an error", response(2, &result(SEARCH_DONE, 1))),
        ("a referral", response(2, &result(SEARCH_DONE, 10))),
        ("an invalid hash", [entries(&["a"]), done.clone()].concat()),
    ] {
        let server = FakeServer::start(vec![bound.clone(), invalid]).await;
        let error = server.look_up(&json!({}), Some("lovelace")).await.err().unwrap();
        assert_eq!(error.reason, Reason::BackendBadResponse, "{name}: {error}");
        let is_ambiguous = name.contains("entries");
        assert_eq!(
            error.detail.contains("several entries"),
            is_ambiguous,
            "{name}: {error}"
        );
    }
    let server = FakeServer::start(vec![bound, done]).await;
    let result = server.look_up(&json!({}), Some("lovelace")).await;
    assert!(matches!(result, Ok(LookupResult::Unknown)));
}

#[tokio::test]
async fn no_password_is_sent_before_tls_starts() {
    for refusal in [
        result(EXTENDED_RESPONSE, 2),
        result(EXTENDED_RESPONSE, 52),
        result(BIND_RESPONSE, 0),
        b"\x04\x00".to_vec(),
    ] {
        let server = FakeServer::start(vec![response(1, &refusal)]).await;
        let error = server.look_up(&json!({"starttls": true}), None).await.err().unwrap();
        assert_eq!(error.reason, Reason::BackendUnavailable);
        let received = server.received.lock().clone();
        assert!(received.ends_with(b"1.3.6.1.4.1.1466.20037"), "{received:?}");
    }
    // A bind response that anyone in the network could have added is discarded.
    let forged = [result(EXTENDED_RESPONSE, 0), result(BIND_RESPONSE, 0)].map(|result| response(1, &result));
    let server = FakeServer::start(vec![forged.concat(), b"no handshake".to_vec()]).await;
    let error = server.look_up(&json!({"starttls": true}), None).await.err().unwrap();
    assert!(error.detail.starts_with("no TLS"), "{}", error.detail);
    let received = server.received.lock().clone();
    assert!(!received.windows(6).any(|window| window == b"secret"));
}

#[tokio::test]
async fn clients_are_not_bound_without_a_name_or_password() {
    let bind = json!({"method": {"type": "bind"}});
    let found = |dn: &str| [response(2, &entry(dn)), response(2, &result(SEARCH_DONE, 0))].concat();
    let bound = response(1, &result(BIND_RESPONSE, 0));
    let server = FakeServer::start(vec![bound.clone(), found("")]).await;
    let error = server.look_up(&bind, Some("lovelace")).await.err().unwrap();
    assert_eq!(error.reason, Reason::BackendBadResponse);
    for password in [Some(""), None] {
        let server = FakeServer::start(vec![bound.clone(), found("uid=ada,dc=test")]).await;
        let result = server.look_up(&bind, password).await;
        assert!(result.is_ok_and(|result| result.is_negative()));
    }
}

/// A mock, because 389 DS is not installed. The codes are those in its source.
#[tokio::test]
async fn a_bind_that_the_server_refuses_for_the_account_is_a_denial() {
    for (code, expected) in [
        (19, None),
        (53, None),
        (1, Some(Reason::BackendBadResponse)),
        (51, Some(Reason::BackendUnavailable)),
        (52, Some(Reason::BackendUnavailable)),
    ] {
        let found = [
            response(2, &entry("uid=ada,dc=test")),
            response(2, &result(SEARCH_DONE, 0)),
        ];
        let search = vec![response(1, &result(BIND_RESPONSE, 0)), found.concat()];
        let bind = vec![response(1, &result(BIND_RESPONSE, code))];
        let server = FakeServer::with_connections(vec![search, bind]).await;
        match server
            .look_up(&json!({"method": {"type": "bind"}}), Some("lovelace"))
            .await
        {
            Ok(found) => assert!(
                expected.is_none() && matches!(found, LookupResult::Decided(Verdict::Deny(_))),
                "{code}"
            ),
            Err(error) => assert_eq!(Some(error.reason), expected, "{code}"),
        }
    }
}

#[test]
fn a_search_that_cannot_tell_clients_apart_gets_a_warning() {
    for (base, filter, expected) in [
        ("dc=test", "(uid={0})", "`{0}`"),
        ("uid=%u,dc=test", "(cn=${clientid})", "`%u`"),
        ("dc=test", "", "no placeholder"),
        ("dc=test", "(uid=${username}*)", "several names"),
    ] {
        let settings = settings(&json!({"base_dn": base, "filter": filter}));
        let record = record("password_based", "ldap", &settings);
        let found = crate::ParsedSettings::stored(&record).warnings(&record).concat();
        assert!(found.contains(expected) && found.contains("`${username}`"), "{found}");
    }
}

#[tokio::test]
async fn requests_are_those_of_ldap3() {
    let responses = [result(BIND_RESPONSE, 0), result(SEARCH_DONE, 0)];
    let responses = vec![response(1, &responses[0]), response(2, &responses[1])];
    let server = FakeServer::start(responses.clone()).await;
    assert!(server.look_up(&json!({"method": {"type": "bind"}}), None).await.is_ok());
    let reference = FakeServer::start(responses).await;
    let (connection, mut ldap) = LdapConnAsync::new(&format!("ldap://{}", reference.address))
        .await
        .unwrap();
    tokio::spawn(connection.drive());
    ldap.simple_bind("cn=root,dc=test", "secret").await.unwrap();
    let attributes = ["isEnabled", "isSuperuser", "clientIdOverride", "uid"];
    let search = ldap.with_search_options(SearchOptions::new().sizelimit(2));
    let search = search.search("uid=ada,dc=test", Scope::Subtree, "(objectClass=mqttUser)", attributes);
    search.await.unwrap();
    let [requests, expected] = [server, reference].map(|server| {
        let received = server.received.lock().clone();
        let (rest, bind) = parse_tag(&received).unwrap();
        let (_, search) = parse_tag(rest).unwrap();
        [bind, search]
    });
    assert_eq!(requests, expected);
}
