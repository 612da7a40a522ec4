//! The bytes of every command, outcome and record of the released formats.
//!
//! The samples name their fields, and the stored encoding has only their order or numbers. So a moved field or variant changes the bytes.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result};
use portcullis_cluster::net::NodeKey;
use portcullis_cluster::raft::{Member, encode};
use portcullis_model::auth::encoding;
use portcullis_store::{Command, CommittedEntry, Envelope, Outcome, Payload, Role, Store, WriteOptions};
use serde_json::{Value, json};

use crate::sample::has_all_lines;
use crate::{commands_of_format_4, commands_of_format_5};

/// The numbers of commands and tables in each format. Table 0 is not part of a snapshot, and only an upgrade writes table 26.
const COMMANDS_AND_TABLES: [(usize, usize); 5] = [(37, 19), (44, 25), (48, 29), (71, 37), (75, 40)];
/// The first byte of a record with texts for people.
const UNHASHED: &str = "82";

pub(crate) fn bytes(byte: u8) -> Value {
    json!(vec![byte; 32])
}

pub(crate) fn seconds(seconds: u64) -> Value {
    json!({"secs": seconds, "nanos": 5})
}

pub(crate) fn owner(id: &str) -> Value {
    json!({"chain": "global", "id": id})
}

fn user_key(name: &str) -> Value {
    json!({"chain": "global", "authenticator": "users", "user_id": name})
}

pub(crate) fn rules() -> Value {
    json!([{"permission": "deny", "action": "publish", "topic": "a/${username}/#", "qos": [0, 2], "retain": true}])
}

pub(crate) fn user(hash: &str, is_superuser: bool, disabled: bool) -> Value {
    json!({
        "password": hash, "is_superuser": is_superuser, "disabled": disabled, "expires_at": 4_000_000,
        "attributes": {"site": "nörth"}, "acl": rules(),
    })
}

pub(crate) fn authenticator(id: &str, on_failure: &str) -> Value {
    json!({"CreateAuthenticator": {
        "key": owner(id), "mechanism": "password_based", "backend": "built_in_database", "enabled": true, "settings": "sealed",
        "precondition": "true", "on_failure": on_failure, "timeout": seconds(3), "revision": 1, "updated_at": 2, "updated_by": "x",
    }})
}

pub(crate) fn api_key(id: &str, role: &str, adapter: Option<&str>, certificate: Option<Value>) -> Value {
    json!({"CreateOperator": {
        "id": id, "name": format!("name of {id}"), "role": role, "secret_hash": bytes(1), "previous_secret": [bytes(2), 7],
        "certificate": certificate, "last_used_at": 8, "revision": 9, "created_at": 10, "created_by": "x",
        "scope": {"chain": "global", "authenticator": "users", "adapter": adapter, "networks": ["10.0.0.0/8", "fd00::/8"], "expires_at": 9_000_000},
    }})
}

pub(crate) fn account(name: &str, role: &str) -> Value {
    json!({"name": name, "role": role, "password": format!("hash of {name}")})
}

pub(crate) fn session(byte: u8) -> Value {
    json!({"hash": bytes(byte), "address": "10.0.0.1", "agent": "browser"})
}

/// They follow [`accepted_commands`].
fn commands_of_version_2() -> Vec<Value> {
    let key = |id: &str| json!({"chain": "global", "authenticator": id, "user_id": "device"});
    let mut device = user("hash of device", false, false);
    (device["client_id"], device["groups"]) = (json!("device-1"), json!(["sensors"]));
    let subjects = [
        json!({"Username": "eve"}),
        json!({"ClientId": "c"}),
        json!({"Network": "10.0.0.0/8"}),
    ];
    let sets = ["ClientId", "Username", "Group"].map(|kind| json!([kind, "name", rules()]));
    let set = json!({"SetRuleSets": {"chain": "global", "namespace": "acme", "sets": sets, "only_new": false}});
    vec![
        authenticator("fleet", "Deny"),
        json!({"CreateUsers": {"users": [[key("fleet"), device], [key("fleet/acme"), device]]}}),
        json!({"RotatePasswords": {"users": [{"key": key("fleet"), "password": "new hash"}], "overlap_ms": 60_000, "keeps_old": null}}),
        json!({"RecordLogins": [[owner("fleet"), [["device", 1000, {"day": 12, "is_old_password": true}]]]]}),
        set.clone(),
        json!({"AddBans": {"namespace": "", "bans": subjects.each_ref().map(|subject| json!([subject, 9_000_000, "stolen"])), "only_new": true}}),
        json!({"RemoveBans": {"bans": [["", subjects[0]]], "only_expired": false}}),
        json!({"ApplyConfiguration": {"steps": [[null, set], [0, authenticator("applied", "Next")]], "deletes_users": false, "objects": ["text"]}}),
        json!({"DeleteNamespace": "acme"}),
    ]
}

/// They follow [`commands_of_version_2`].
fn commands_of_version_3() -> Vec<Value> {
    let group = json!({"chain": "global", "namespace": "", "kind": "Group", "name": "sensors"});
    let set_group = |acl: Value| {
        let sets = json!([["Group", "sensors", acl]]);
        json!({"SetRuleSets": {"chain": "global", "namespace": "", "sets": sets, "only_new": false}})
    };
    let matched = [
        json!({"Versioned": {"Authenticator": owner("fleet")}}),
        json!({"Versioned": {"Order": "global"}}),
        json!({"Versioned": {"Rules": "global"}}),
        json!({"Versioned": "Settings"}),
        json!({"RuleSet": group}),
    ];
    let matches = matched.map(|object| json!({"object": object, "revision": 4}));
    vec![
        json!({"UpdateChainRules": {"chain": "global", "denies_forgotten": true, "client_id_prefix": "${namespace}:"}}),
        json!({"UpdateSettings": {"change": {"exempt_networks": ["10.0.0.0/8", "fd00::/8"]}}}),
        json!({"ImportUsers": {
            "owner": owner("users"), "on_conflict": "Replace", "rows": [["e", user("12", true, false)]], "stated_fields": [5],
        }}),
        set_group(rules()),
        json!({"RecordMatches": {"objects": matches}}),
        set_group(json!([])),
        json!({"CreateUsers": {"users": [[
            {"chain": "global", "authenticator": "fleet/acme", "user_id": "again"}, user("13", false, false),
        ]]}}),
        json!({"EndLogins": owner("fleet")}),
        json!({"AnnounceEndOfTickets": null}),
        json!({"ConfirmRemoval": 4}),
    ]
}

/// Commands that are accepted, in this order. The first one has the revision 1.
fn accepted_commands() -> Vec<Value> {
    let token = |byte| json!({"token_hash": bytes(byte), "expires_at": 8_000_000});
    let mut commands = vec![
        json!({"InitializeCluster": {"operator_id": "root", "operator_name": "first", "secret_hash": bytes(3), "setup_token": token(4)}}),
        json!({"IssueSetupToken": token(5)}),
        json!({"CreateFirstAccount": {"token_hash": bytes(5), "account": account("Ann", "Admin"), "session": session(6)}}),
        authenticator("users", "Next"),
        json!({"CreateUsers": {"users": [[user_key("a"), user("1", true, false)], [user_key("b"), user("2", false, true)]]}}),
        json!({"DeleteUser": {"key": user_key("b"), "can_restore": true}}),
        json!({"RestoreUser": {"key": user_key("b"), "deletion": 6}}),
        json!({"UpgradePasswords": {"owner": owner("users"), "upgrades": [{"user_id": "a", "if_revision": 5, "password": "3"}]}}),
        json!({"UpdateUser": {"key": user_key("a"), "change": {
            "password": "4", "is_superuser": false, "disabled": true, "expires_at": 11, "attributes": {"k": "v"}, "acl": rules(),
        }}}),
        json!({"ImportUsers": {"owner": owner("users"), "on_conflict": "Replace", "rows": [
            ["c", user("5", false, false)], ["d", user("6", true, false)], ["e", user("7", false, true)],
            ["a", user("8", false, false)], ["a", user("9", false, false)], ["a", user("9", false, false)],
        ]}}),
        json!({"ImportUsers": {"owner": owner("users"), "on_conflict": "Skip", "rows": [["c", user("10", false, false)]]}}),
        json!({"BootstrapUsers": {"owner": owner("users"), "source": "f.csv", "rows": [["f", user("11", false, false)]], "is_last": true}}),
        json!({"DeleteUsers": {"owner": owner("users"), "user_ids": ["c", "x", "y"]}}),
        json!({"DeleteUser": {"key": user_key("d"), "can_restore": true}}),
        authenticator("second", "Deny"),
        authenticator("third", "Next"),
        json!({"UpdateAuthenticator": {"key": owner("second"), "change": {
            "settings": "other", "precondition": "false", "on_failure": "Next", "timeout": seconds(4), "enabled": false,
        }}}),
        json!({"MoveAuthenticator": {"key": owner("third"), "position": "Front"}}),
        json!({"MoveAuthenticator": {"key": owner("third"), "position": "Rear"}}),
        json!({"MoveAuthenticator": {"key": owner("third"), "position": {"Before": "second"}}}),
        json!({"MoveAuthenticator": {"key": owner("users"), "position": {"After": "third"}}}),
        json!({"ReorderAuthenticators": {"chain": "global", "ids": ["users", "second", "third"], "expected": ["third", "users", "second"]}}),
        json!({"DeleteAuthenticator": {"key": owner("third")}}),
        json!({"UpdateChainRules": {"chain": "global", "acl": rules(), "allows_no_match": true}}),
        api_key("viewer", "Viewer", None, None),
        api_key("editor", "Editor", None, None),
        api_key("device", "Client", None, Some(bytes(7))),
        json!({"RotateOperator": {"id": "editor", "secret_hash": bytes(8), "previous_until": 12, "expires_at": 9_500_000}}),
        json!({"RecordKeyUse": ["editor", "root"]}),
        json!({"DeleteOperator": {"id": "viewer"}}),
        json!({"CreateAccount": {"account": account("bob", "Viewer")}}),
        json!({"UpdateAccount": {"name": "bob", "change": {"role": "Editor", "password": "new", "kept_session": bytes(9)}}}),
        json!({"DeleteAccount": {"name": "bob"}}),
        json!({"OpenSession": {"account": "Ann", "password_revision": 3, "session": session(10)}}),
        json!({"OpenSession": {"account": "Ann", "password_revision": 3, "session": session(11)}}),
        json!({"RenewSession": {"account": "Ann", "hash": bytes(10)}}),
        json!({"ConfirmSession": {"account": "Ann", "hash": bytes(10)}}),
        json!({"EndSession": {"account": "Ann", "hash": bytes(6)}}),
        json!({"EndOtherSessions": {"account": "Ann", "kept": bytes(10)}}),
        json!({"UpdateSettings": {"change": {"no_authenticator": "allow"}}}),
        json!({"UpdateSettings": {"change": {
            "no_authenticator": "deny", "detailed_reasons": true,
            "max_staleness": seconds(100), "session_idle": seconds(200), "session_lifetime": seconds(300),
        }}}),
        json!({"RetireNode": {"id": 4, "incarnation": 77}}),
        json!({"RotateKeys": {"newest": 0, "sealing": bytes(12), "decoy": bytes(13), "cache": bytes(14)}}),
        json!({"SetKeyRing": {"version": 1, "root_id": "abcd", "rotated_at": 13, "has_old_records": true, "ciphertext": [1, 2, 3]}}),
        json!({"RewriteRecords": [{"key": [1, 2], "old_hash": 14, "new": [3, 4, 5]}]}),
        json!({"RecordRestore": "old cluster"}),
        json!({"SetClusterVersion": 1}),
        json!({"RevokeJoinSecret": bytes(15)}),
    ];
    let adapters = "Emqx Envoy ForwardAuth FreeRadius GoAuth Mosquitto RabbitMq VerneMq".split(' ');
    commands.extend(adapters.map(|adapter| api_key(adapter, "Client", Some(adapter), None)));
    commands
}

/// Refusals are stored with their requests, so their texts are part of the format.
fn refused_commands() -> Vec<Value> {
    let create = |name: &str| json!({"CreateUsers": {"users": [[user_key(name), user("1", false, false)]]}});
    let reorder = |expected: Value| json!({"ReorderAuthenticators": {"chain": "global", "ids": ["x", "x"], "expected": expected}});
    vec![
        create("a"),
        create(""),
        create("\0"),
        json!({"CreateUsers": {"users": [[user_key("g"), user("1", false, false)], [user_key("a"), user("1", false, false)]]}}),
        json!({"ImportUsers": {"owner": owner("users"), "on_conflict": "Skip", "rows": [["", user("1", false, false)]]}}),
        json!({"BootstrapUsers": {"owner": owner("users"), "source": "f.csv", "rows": [], "is_last": false}}),
        json!({"DeleteUser": {"key": user_key("x"), "can_restore": false}}),
        json!({"RestoreUser": {"key": user_key("x"), "deletion": 1}}),
        json!({"DeleteUsers": {"owner": owner("x"), "user_ids": []}}),
        authenticator("users", "Next"),
        json!({"MoveAuthenticator": {"key": owner("users"), "position": {"After": "users"}}}),
        reorder(Value::Null),
        reorder(json!([])),
        api_key("twin", "Client", None, Some(bytes(7))),
        json!({"IssueSetupToken": {"token_hash": bytes(1), "expires_at": 8_000_000}}),
        json!({"CreateAccount": {"account": account("a b", "Viewer")}}),
        json!({"CreateAccount": {"account": account("system", "Viewer")}}),
        json!({"CreateAccount": {"account": account("eve", "Client")}}),
        json!({"OpenSession": {"account": "Ann", "password_revision": 1, "session": session(12)}}),
        json!({"UpdateSettings": {"change": {"max_staleness": {"secs": 0, "nanos": 0}}}}),
        json!({"RotateKeys": {"newest": 0, "sealing": bytes(12), "decoy": bytes(13), "cache": bytes(14)}}),
        json!({"SetKeyRing": {"version": 1, "root_id": "", "rotated_at": 0, "has_old_records": false, "ciphertext": []}}),
    ]
}

fn envelope(revision: u64, command: &Value) -> Value {
    let origin = json!({"node": 2, "address": "10.0.0.2", "interface": "cli"});
    json!({
        "at": 1000 * revision,
        "options": {"by": "root", "request_id": format!("request-{revision}"), "if_revision": null, "origin": origin},
        "command": command,
        "required_role": null,
    })
}

fn entry(index: u64, envelope: Envelope) -> CommittedEntry {
    CommittedEntry {
        index,
        position: "position".into(),
        payload: Payload::Command(Box::new(envelope)),
        has_caller: true,
    }
}

/// The keys and values in a snapshot file, after its header.
pub(crate) fn records_in(file: &[u8]) -> Result<Vec<(String, String)>> {
    let content = zstd::decode_all(&file[8..file.len() - 32])?;
    let (mut rest, mut parts) = (content.as_slice(), Vec::new());
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let (part, after) = after.split_at(u32::from_le_bytes(*length) as usize);
        parts.push(hex::encode(part));
        rest = after;
    }
    let pairs = parts[1..].chunks(2);
    Ok(pairs.map(|pair| (pair[0].clone(), pair[1].clone())).collect())
}

/// The role is part of the log entry, and nodes of both releases must encrypt the same fields.
#[test]
fn commands_keep_their_roles_secrets_and_rules_for_a_low_disk() -> Result<()> {
    let of_editors = "CreateUsers UpdateUser DeleteUser RestoreUser DeleteUsers ImportUsers CreateAuthenticator \
        UpdateAuthenticator DeleteAuthenticator MoveAuthenticator ReorderAuthenticators UpdateChainRules";
    let without_role = "CreateFirstAccount OpenSession RenewSession ConfirmSession EndSession EndOtherSessions";
    let on_low_disk = "UpdateUser DeleteUser DeleteUsers UpdateAuthenticator DeleteAuthenticator DeleteOperator \
        UpdateAccount DeleteAccount OpenSession RenewSession ConfirmSession EndSession EndOtherSessions \
        UpdateSettings RetireNode RotateKeys UpdateChainRules RotateOperator SetKeyRing RevokeJoinSecret";
    let mut secrets = Vec::new();
    for sample in accepted_commands() {
        let kind = sample.as_object().unwrap().keys().next().unwrap().clone();
        let is_in = |kinds: &str| kinds.split(' ').any(|other| other == kind);
        let mut command: Command = serde_json::from_value(sample)?;
        let role = if is_in(of_editors) { Role::Editor } else { Role::Admin };
        let role = (!is_in(without_role)).then_some(role);
        assert_eq!(command.required_role(&WriteOptions::by("root")), role, "{kind}");
        assert_eq!(command.required_role(&WriteOptions::system()), None, "{kind}");
        assert_eq!(command.is_allowed_on_low_disk(), is_in(on_low_disk), "{kind}");
        assert_eq!(command.since(), 1, "{kind}");
        secrets.extend(command.take_secrets().iter().map(|secret| secret.as_str().to_owned()));
    }
    let expected = "hash of Ann,sealed,1,2,3,4,5,6,7,8,9,9,10,11,sealed,sealed,other,hash of bob,new";
    assert_eq!(secrets.join(","), expected);

    for (by, role, required) in [
        ("bob", None, Role::Viewer),
        ("bob", Some("Admin"), Role::Admin),
        ("eve", None, Role::Admin),
    ] {
        let change = json!({"UpdateAccount": {"name": "bob", "change": {"role": role, "password": "new"}}});
        let command: Command = serde_json::from_value(change)?;
        assert_eq!(
            command.required_role(&WriteOptions::by(by)),
            Some(required),
            "{by} {role:?}"
        );
    }
    Ok(())
}

#[test]
fn commands_outcomes_and_records_keep_the_bytes_of_format_1() -> Result<()> {
    has_all_lines("format-1/encodings.txt", &encodings(1)?)
}

#[test]
fn commands_outcomes_and_records_keep_the_bytes_of_format_2() -> Result<()> {
    has_all_lines("format-2/encodings.txt", &encodings(2)?)
}

#[test]
fn commands_outcomes_and_records_keep_the_bytes_of_format_3() -> Result<()> {
    has_all_lines("format-3/encodings.txt", &encodings(3)?)
}

#[test]
fn commands_outcomes_and_records_keep_the_bytes_of_format_4() -> Result<()> {
    has_all_lines("format-4/encodings.txt", &encodings(4)?)
}

#[test]
fn commands_outcomes_and_records_keep_the_bytes_of_format_5() -> Result<()> {
    has_all_lines("format-5/encodings.txt", &encodings(5)?)
}

/// Applies all samples in a cluster of this version. From version 2 on, texts for people are left out, because they can change.
fn encodings(version: u32) -> Result<Vec<String>> {
    let folder = tempfile::tempdir()?;
    let (store, _) = Store::open(&folder.path().join("state"), 1, None, &Default::default())?;
    if version > 1 {
        let mut first: Envelope = serde_json::from_value(envelope(0, &json!({"SetClusterVersion": version})))?;
        first.options = WriteOptions::system();
        store.apply(&[entry(0, first)])?;
    }
    let mut accepted = accepted_commands();
    if version > 1 {
        accepted.extend(commands_of_version_2());
    }
    if version > 2 {
        accepted.extend(commands_of_version_3());
    }
    let mut refused = refused_commands();
    if version > 3 {
        commands_of_format_4::append_accepted(&mut accepted);
        refused.push(commands_of_format_4::refused());
    }
    let before_version_5 = accepted.len();
    if version > 4 {
        commands_of_format_5::append_accepted(&mut accepted);
        refused.push(commands_of_format_5::refused());
    }
    let commands = accepted.iter().cloned().chain(refused);
    let mut envelopes: Vec<_> = (1..)
        .zip(commands)
        .map(|(at, command)| envelope(at, &command))
        .collect();
    for (number, envelope) in (0..).zip(&mut envelopes[before_version_5..accepted.len()]) {
        commands_of_format_5::add_to_envelope(envelope, number);
    }
    let deletion = json!({"DeleteUser": {"key": user_key("a"), "can_restore": false}});
    let [mut outdated, mut revoked] = [1, 2].map(|next| envelope(envelopes.len() as u64 + next, &deletion));
    outdated["options"]["if_revision"] = json!(1);
    (revoked["options"]["by"], revoked["required_role"]) = (json!("viewer"), json!("Editor"));
    envelopes.extend([outdated, revoked]);

    let (mut lines, mut kinds, mut records) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (index, sample) in (1..).zip(envelopes) {
        let kind = sample["command"].as_object().unwrap().keys().next().unwrap().clone();
        let envelope: Envelope = serde_json::from_value(sample).context(kind.clone())?;
        let encoded = envelope.encode(version)?;
        assert_eq!(Envelope::decode(&encoded)?, envelope);
        let outcome = store.apply(&[entry(index, envelope)])?.remove(0);
        let is_refused = matches!(outcome.reply, portcullis_store::Reply::Refused(_));
        assert_eq!(is_refused, index > accepted.len() as u64, "{kind}: {outcome:?}");
        lines.push(format!("{index} {kind} command {}", hex::encode(encoded)));
        let encoded = encoding::encode(version, &outcome)?;
        assert_eq!(encoding::decode::<Outcome>(&encoded)?.0, outcome);
        if version == 1 || !is_refused {
            lines.push(format!("{index} {kind} outcome {}", hex::encode(encoded)));
        }
        let snapshot = folder.path().join("snapshot");
        store.write_snapshot(&snapshot, "cluster")?;
        for (key, value) in records_in(&fs::read(snapshot)?)? {
            if records.insert((key.clone(), value.clone())) && !value.starts_with(UNHASHED) {
                lines.push(format!("{index} {kind} record {key} {value}"));
            }
        }
        lines.push(format!("{index} {kind} state {:016x}", store.applied().state_hash));
        kinds.insert(kind);
    }
    let member = Member {
        peer_address: "peer:7601".into(),
        api_address: "api:7600".into(),
        incarnation: 77,
        keys: vec![NodeKey([16; 32])],
    };
    lines.push(format!("member {}", hex::encode(encode(&member)?)));
    let tables: BTreeSet<_> = records.iter().map(|(key, _)| &key[..2]).collect();
    assert_eq!((kinds.len(), tables.len()), COMMANDS_AND_TABLES[version as usize - 1]);
    Ok(lines)
}
