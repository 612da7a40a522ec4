//! Files of other programs, and what becomes of their users.

use std::io;
use std::io::BufReader;

use portcullis_hash::{Algorithm, Hasher, Settings, StoredHash};
use portcullis_model::auth::{Access, Action, ClientNames, ClientRules};
use serde_json::{Value, json};

use super::document::read_document;
use super::{ForeignEntry, ForeignFileError, ForeignFormat, ForeignUser, recognise, refuse_binary};

mod hivemq;
mod roles;

const PASSWORD: &str = "côrrect horse";
/// By `mosquitto_passwd` 2.0.11, the second with `-H sha512`, which is also VerneMQ's form.
const MOSQUITTO: &str =
    "$7$101$owbZzs1y0pDOfu8t$9sBO67UCyHKKCaTGtEMLeM9xoGuzmQhwSEXTxXlhVd1i2pJSY0ZNSDVPAw8onfjhnzj5pqduBKyqoQJEC2qfNg==";
const VERNEMQ: &str =
    "$6$8ur9tXppfxvYXaSW$/1QIIojqGUQu6Yo1T0XyE5wKQMKAotdWZTfsiirPpDp4FSjDWkFOEPCY7T2UgnId/s4o6ysi5YevOIelkMhALQ==";
/// By `htpasswd` 2.4.
const APR1: &str = "$apr1$JkjPpQOb$ZqXW/STKGqnE4PUMey59h1";

/// The entries of a file.
#[derive(Default)]
struct Entries {
    users: Vec<(u64, ForeignUser)>,
    /// As `line name: reason`.
    refused: Vec<String>,
    notes: Vec<String>,
}

fn try_read(text: &str) -> Result<Entries, String> {
    let format = recognise(text).map_err(|error| error.to_string())?.ok_or("unknown")?;
    let mut entries = Entries::default();
    let mut sink = |entry| -> Result<(), ForeignFileError> {
        match entry {
            ForeignEntry::User { line, user } => entries.users.push((line, user)),
            ForeignEntry::Refused { line, user_id, why } => entries.refused.push(format!("{line} {user_id}: {why}")),
            ForeignEntry::Note(note)
            | ForeignEntry::PlaceholderNote(note)
            | ForeignEntry::AnonymousRules { note, .. } => entries.notes.push(note),
        }
        Ok(())
    };
    // Small pieces, so that line ends are split.
    let read = format.read(&mut BufReader::with_capacity(3, text.as_bytes()), &mut sink);
    read.map_err(|error| error.to_string())?;
    Ok(entries)
}

fn read(text: &str) -> Entries {
    try_read(text).unwrap()
}

impl Entries {
    /// As `line name`, with `!` after disabled users.
    fn names(&self) -> Vec<String> {
        let name = |(line, user): &(u64, ForeignUser)| {
            format!("{line} {}{}", user.user_id, if user.disabled { "!" } else { "" })
        };
        self.users.iter().map(name).collect()
    }

    fn rules(&self, at: usize) -> Vec<String> {
        self.users[at].1.acl.iter().map(ToString::to_string).collect()
    }

    async fn assert_passwords(&self) {
        let hasher = Hasher::new(&Settings::default());
        for (_, user) in &self.users {
            assert!(!user.is_superuser, "{}", user.user_id);
            if user.is_plain {
                assert_eq!(user.password, PASSWORD);
                continue;
            }
            let stored = Algorithm::recommended().import(&user.password, &user.salt).unwrap();
            let stored = StoredHash::parse(&stored).unwrap();
            for (password, is_correct) in [(PASSWORD, true), ("other", false)] {
                let check = hasher.verify(&stored, password.as_bytes()).await.unwrap();
                assert_eq!(check.is_correct, is_correct, "{}", user.user_id);
            }
        }
    }
}

#[track_caller]
fn assert_texts(texts: &[String], expected: &[&str]) {
    assert_eq!(texts.len(), expected.len(), "{texts:#?}");
    for (text, words) in texts.iter().zip(expected) {
        assert!(text.contains(words) && !text.contains("hunter2"), "{text}");
    }
}

#[tokio::test]
async fn password_files_are_read_with_any_line_end() {
    let lines = [
        "# Devices".to_owned(),
        format!("ann:{MOSQUITTO}"),
        String::new(),
        format!(" bob smith : {VERNEMQ} "),
        format!("#carl:{MOSQUITTO}"),
        format!("dora:{APR1}:a comment"),
        format!("eve:!{APR1}:19000:0:99999:7:::"),
        "finn:pbkdf2:sha1:1000$7sx45qorRgeYMx49$3b13ecb3cfebfec738c500641b9bf5dd398c8231".to_owned(),
        "gus:hunter2".to_owned(),
        "hal:UwHmDo1zUOStw".to_owned(),
        "ida:*".to_owned(),
        format!("jo:{APR1}:19000:0:99999:7::20000:"),
        "hunter2".to_owned(),
    ];
    for end in ["\n", "\r\n", "\r"] {
        let entries = read(&lines.join(end));
        assert_eq!(entries.names(), ["2 ann", "4 bob smith", "6 dora", "7 eve!", "8 finn"]);
        let refused = [
            "9 gus: has a plain password",
            "10 hal: has a plain password or a DES hash",
            "11 ida: has no password",
            "12 jo: has an expiry date",
            "13 : is not a line",
        ];
        assert_texts(&entries.refused, &refused);
        assert_texts(
            &entries.notes,
            &[
                "the fields after the hash of 2 users (line 6, 7)",
                "left out: 1 user in lines that begin with `#`",
            ],
        );
        entries.assert_passwords().await;
    }
}

#[test]
fn lines_and_documents_have_limits() {
    let error = try_read(&format!("ann:{APR1}\n{}", "x".repeat(70_000))).err().unwrap();
    assert!(error.contains("limit of 64 KiB"), "{error}");
    let mut endless = BufReader::new(io::repeat(b' '));
    let error = read_document("file", &mut endless, 1 << 10, |_| Ok::<(), ForeignFileError>(())).unwrap_err();
    assert!(error.to_string().contains("limit of 1 KiB"), "{error}");
    let acls: Vec<_> = (0..1001)
        .map(|at| acl("publishClientSend", &at.to_string(), true))
        .collect();
    assert_texts(&with_acls(&acls, true).refused, &["more than 1000"]);
}

#[test]
fn files_without_users_are_named() {
    for (text, name) in [
        ("# EMQX\nauthentication = [\n  {password = hunter2}\n]", "HOCON"),
        ("node {\n  cookie = hunter2\n}", "HOCON"),
        (
            "%% Rules\n{allow, {user, \"a\"}, all, [\"#\"]}.\n{deny, all}.",
            "acl.conf",
        ),
        (
            "# Rules\nuser ann\ntopic read a/#\n\npattern write d/%u/#",
            "ACL file of Mosquitto",
        ),
        ("topic read $SYS/#", "ACL file of Mosquitto"),
        (&format!("dn: uid=ann,dc=test\nuserPassword: {APR1}"), "LDIF"),
        (&format!("name: ann\npassword: {APR1}"), "YAML"),
        ("ann:hunter2\nbob:UwHmDo1zUOStw\n", "mosquitto_passwd -U"),
        (
            r#"{"rabbit_version": "4.2.5", "queues": []}"#,
            "RabbitMQ, but has no users",
        ),
        (r#"{"rabbit_version": "4.2.5", "users": "hunter2"}"#, "its `users`"),
        (r#"{"rabbit_version": "4.2.5", "users": [hunter2"#, "line 1"),
        (r#"{"auth_mnesia": [], "users": [{}]}"#, "EMQX 4, but has no users"),
        (r#"{"users": [{"user_id": "ann", "password_hash": "x"}]}"#, "unknown"),
        (&format!("ann,{APR1},2030-01-01T00:00:00Z"), "unknown"),
        (r#"{"clients": [{"username": "ann", "password": "x"}]}"#, "unknown"),
        ("", "unknown"),
    ] {
        assert_texts(&[try_read(text).err().unwrap()], &[name]);
    }
    let tar = [&[0_u8; 257][..], b"ustar\x0000"].concat();
    for start in [&b"\x1f\x8b\x08"[..], &tar, b"\x01\x02\x03\x04cXM\x0b\0"] {
        assert!(refuse_binary(start).unwrap_err().to_string().contains("EMQX 5"));
    }
    assert!(refuse_binary(b"").is_ok() && refuse_binary(b"user_id,password").is_ok());
}

#[test]
fn a_large_document_is_recognised_before_its_users() {
    for (start, format) in [
        (
            r#"{"bindings":[{"source":"a","vhost":"/","destin"#,
            ForeignFormat::RabbitMq,
        ),
        (
            r#"{"version":"4.4","rules":[{"id":"r","rawsql":"SEL"#,
            ForeignFormat::Emqx4,
        ),
        (
            "{\n\t\"clients\":\t[{\n\t\"roles\":\t[{\"rolename\":\t\"a",
            ForeignFormat::DynamicSecurity,
        ),
    ] {
        assert_eq!(recognise(start), Ok(Some(format)));
    }
}

/// The hashes are by `rabbit_password:hash` of RabbitMQ 3.10.
#[tokio::test]
async fn rabbitmq_users_keep_their_passwords_and_are_no_superusers() {
    let user = |name: &str, algorithm: &str, hash: &str| {
        let algorithm = format!("rabbit_password_hashing_{algorithm}");
        json!({"name": name, "password_hash": hash, "hashing_algorithm": algorithm, "tags": []})
    };
    let sha256 = "yKC67m0dhX7DTocBkOG76Zt/NC07murpUVbKz3rnvE64zYC2";
    let md5 = "QP+hK19KWKXJ/il5th5QRuVZDJc=";
    let sha512 = "2BOfrvCJkQFJFjrmU34GQot2lIY1n7ehmDZPRO9F+jP7NALXN9bZiiAJ19Ldb+us9HaYJ+JQP8vTLsLrcSNl73gBbX0=";
    let permission = |user: &str| json!({"user": user, "vhost": "/", "configure": "", "write": ".*", "read": ".*"});
    let file = json!({
        "rabbit_version": "3.10.8",
        "users": [
            user("ann", "sha256", sha256),
            user("bob", "sha512", sha512),
            {"name": "old", "password_hash": md5, "tags": "administrator"},
            {"name": "typed", "password": PASSWORD, "tags": ["administrator"]},
            user("guest", "sha256", sha256),
            user("certificate", "sha256", ""),
            user("mixed", "sha512", sha256),
            {"name": "odd", "password_hash": ["hunter2"]},
        ],
        "permissions": (["ann", "bob", "old", "guest"].map(permission)),
    });
    let entries = read(&format!("```json\n// Edited by hand\n{file:#}\n```"));
    assert_eq!(entries.names(), ["1 ann", "2 bob", "3 old", "4 typed", "5 guest!"]);
    let refused = [
        "6 certificate: has no password",
        "7 mixed: has a `password_hash`",
        "8 odd: has a field",
    ];
    assert_texts(&entries.refused, &refused);
    let notes = [
        "4 permissions",
        "1 user had no permission",
        "the tags of 2 users",
        "`guest` is disabled",
    ];
    assert_texts(&entries.notes, &notes);
    entries.assert_passwords().await;
}

/// The hashes are by Python's hashlib, in the manner of `emqx_auth_mnesia`.
#[tokio::test]
async fn emqx_4_users_keep_their_passwords_rules_and_bans() {
    let md5 = "nAH+QWVjNzc3ZDU2YjgxMzIxZDQyMzQ0NTg5NjJlNThlZGI5";
    let sha256 = "nAH+QWZkN2QyYmUzZGRkNWMxYzkzNmNhN2IwYTQyMjZiNWNhMDIyNDhiODI3NjYxYWU3NGRhYzFkOWZkY2NlNDg1NjI=";
    let user = |kind: &str, login: &str, password: &str| json!({"login": login, "type": kind, "password": password});
    let rule = |kind: &str, name: &str, access: &str, topic: &str, at: u64| json!({"type": kind, "type_value": name, "topic": topic, "action": "pub", "access": access, "created_at": at});
    let file = json!({
        "version": "4.4",
        "blacklist": [{"who": {"username": "bob"}, "until": 1}, {"who": {"peerhost": "192.0.2.1"}}],
        "users": [{"username": "admin", "password": md5, "tags": "administrator"}],
        "auth_mnesia": [
            user("username", "ann", sha256),
            user("username", "bob", md5),
            user("username", "plain", "nAH+QZwB/kFjw7RycmVjdCBob3JzZQ=="),
            user("username", "unsalted", "ee83371bb28812a752af1b48d8aae1e4"),
            user("clientid", "pump", sha256),
            user("username", "short", "QUJDRA=="),
            user("username", "star", sha256),
        ],
        "acl_mnesia": [
            rule("username", "ann", "allow", "a/%u/#", 1),
            rule("username", "ann", "deny", "a/%u/secret", 2),
            rule("clientid", "ann", "allow", "#", 3),
            rule("username", "star", "deny", "a/*", 4),
            {"type": "all", "topic": "#", "action": "pubsub", "access": "deny", "created_at": 5},
        ],
    });
    let entries = read(&file.to_string());
    assert_eq!(entries.names(), ["1 ann", "2 bob!", "3 plain", "4 unsalted"]);
    assert_eq!(entries.rules(0), ["deny publish a/%u/secret", "allow publish a/%u/#"]);
    let refused = [
        "5 pump: is a client ID",
        "6 short: has a `password`",
        "7 star: has a rule that denies",
    ];
    assert_texts(&entries.refused, &refused);
    assert_texts(&entries.notes, &["3 rules", "its end: 1 user", "1 ban ", "1 account"]);
    entries.assert_passwords().await;

    let entries = read(&json!({"auth_clientid": [{"clientid": "pump", "password": sha256}]}).to_string());
    assert_eq!(entries.names(), ["1 pump"]);
    assert_texts(&entries.notes, &["`user_id_type: clientid`"]);
}

fn acl(kind: &str, topic: &str, allow: bool) -> Value {
    json!({"acltype": kind, "topic": topic, "allow": allow})
}

fn client(name: &str, mut more: Value) -> Value {
    more["username"] = name.into();
    more["encoded_password"] = MOSQUITTO.into();
    more
}

/// Reads one client with one role.
fn with_acls(acls: &[Value], receives_by_default: bool) -> Entries {
    let file = json!({
        "clients": [client("ann", json!({"roles": [{"rolename": "role"}]}))],
        "roles": [{"rolename": "role", "acls": acls}],
        "defaultACLAccess": {"publishClientReceive": receives_by_default},
    });
    read(&file.to_string())
}

#[tokio::test]
async fn mosquitto_clients_are_never_allowed_more_than_before() {
    let role = |name: &str| json!({"rolename": name, "acls": [acl("publishClientSend", name, true)]});
    let file = json!({
        "clients": [
            // By `mosquitto_ctrl` 2.0.11.
            {
                "username": "ann",
                "password": "72WRo7fxW9vpoYBXx9MZdwG2vO7bG8QmvEBjjkz6tkUvcYJHb1l8gaUpafwvd/Tb1XlK67NfEmfbVwJOOvCI3Q==",
                "salt": "8RWRbO/23uLSHqgD",
                "iterations": 101,
                "roles": [{"rolename": "b"}, {"rolename": "a"}, {"rolename": "c", "priority": 0}, {"rolename": "gone"}],
            },
            client("bob", json!({"disabled": true})),
            client("bob", json!({})),
            client("bound", json!({"clientid": "pump"})),
            client("exact", json!({"roles": [{"rolename": "exact"}]})),
            client("odd", json!({"disabled": "hunter2"})),
            {"username": "certificate"},
        ],
        "groups": [
            {"groupname": "last", "roles": [{"rolename": "d"}], "clients": [{"username": "ann"}]},
            {"groupname": "z", "roles": [{"rolename": "e"}], "clients": [{"username": "ann", "priority": 5.0}]},
        ],
        "roles": [
            role("a"), role("b"), role("c"), role("d"), role("e"),
            {"rolename": "exact", "allowwildcardsubs": false, "acls": [acl("unsubscribePattern", "%u/#", false)]},
        ],
        "anonymousGroup": "last",
    });
    let entries = read(&file.to_string());
    assert_eq!(entries.names(), ["1 ann", "2 bob!", "4 bound"]);
    let rules = ["c", "a", "b", "e", "d"].map(|topic| format!("allow publish {topic}"));
    assert_eq!(entries.rules(0), rules);
    let refused = [
        "3 bob: is repeated",
        "5 exact: has a role that forbids wildcards",
        "6 odd: has a field",
        "7 certificate: has no password",
    ];
    assert_texts(&entries.refused, &refused);
    let notes = [
        "1 reference to roles",
        "anonymousGroup",
        "Mosquitto 2.0 took",
        "against unsubscribing",
        "defaultACLAccess",
    ];
    assert_texts(&entries.notes, &notes);
    entries.assert_passwords().await;
}

#[test]
fn a_mosquitto_client_receives_only_what_it_could_subscribe_to_and_receive() {
    let pattern = "subscribePattern";
    let literal = "subscribeLiteral";
    let receive = "publishClientReceive";
    let urgent_denial = json!({"acltype": pattern, "topic": "a/x", "allow": false, "priority": 1});
    // ACLs, `publishClientReceive` by default, the received ones of four topics, and whether a note warns.
    for (acls, by_default, expected, is_stricter) in [
        (vec![acl(pattern, "a/#", true)], true, "a/x a/y a/ann", false),
        (vec![acl(pattern, "a/#", true)], false, "", true),
        (vec![acl(receive, "#", true)], true, "", false),
        (
            vec![acl(pattern, "a/%u", true), acl(receive, "a/+", true)],
            false,
            "a/ann",
            false,
        ),
        (
            vec![acl(pattern, "#", true), acl(receive, "a/x", true)],
            false,
            "a/x",
            true,
        ),
        (
            vec![acl(pattern, "a/#", true), acl(receive, "+/x", false)],
            true,
            "a/y a/ann",
            true,
        ),
        (
            vec![acl(pattern, "a/%u", true), acl(receive, "a/ann", false)],
            true,
            "",
            true,
        ),
        (
            vec![
                acl(pattern, "#", true),
                acl(receive, "a/x", true),
                acl(receive, "a/#", false),
            ],
            true,
            "a/x b",
            true,
        ),
        (vec![acl(pattern, "a/#", true), urgent_denial], true, "a/y a/ann", true),
        (
            vec![acl(pattern, "#", true), acl(literal, "b", false)],
            true,
            "a/x a/y a/ann",
            true,
        ),
        (vec![acl(literal, "a/+", true)], true, "a/x a/y a/ann", false),
        (vec![acl(pattern, "a/${username}", true)], true, "", true),
    ] {
        let entries = with_acls(&acls, by_default);
        let rules = ClientRules {
            own: entries.users[0].1.acl.clone(),
            ..ClientRules::default()
        };
        let names = ClientNames {
            username: "ann",
            client_id: "pump",
        };
        let is_received = |topic: &&str| {
            rules
                .decide(&Access::new(Action::Receive, *topic), names)
                .denial
                .is_none()
        };
        let received: Vec<_> = ["a/x", "a/y", "a/ann", "b"].into_iter().filter(is_received).collect();
        assert_eq!(received.join(" "), expected, "{acls:?}");
        let has_warning = entries.notes.iter().any(|note| note.contains("can allow less"));
        assert_eq!(has_warning, is_stricter, "{acls:?}");
    }
    let entries = with_acls(&[acl(receive, "a/*", false)], true);
    assert_texts(&entries.refused, &["has a rule that denies"]);
}
