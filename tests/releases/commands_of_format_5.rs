//! Samples of the commands and fields that format 5 has added.

use serde_json::{Value, json};

use crate::commands_of_format_4::{copied_chain, each_copied_record, staged};
use crate::encodings::{account, api_key, authenticator, bytes, owner, user};

/// Appends commands that are accepted after those of version 4. The cluster is a site before them, and after them.
pub(crate) fn append_accepted(commands: &mut Vec<Value>) {
    commands.extend(changes_of_a_copy());
    commands.extend([json!({"Unfollow": null}), json!({"LiftSiteLimits": null})]);
    append_changes_of_twins(commands);
    commands.extend(seen_secrets());
    append_changes_of_sites(commands);
    commands.extend([follow(), update(each_copied_record(), "Switch")]);
}

/// Only changes of users can have twins.
pub(crate) fn refused() -> Value {
    json!({"ChangeWithTwins": {"own": {"DeleteNamespace": "acme"}, "twins": []}})
}

/// Says who sees the secret of a command, and gives every second one a doubtful time.
pub(crate) fn add_to_envelope(envelope: &mut Value, number: u64) {
    let is_without_account = envelope["command"]["CreateOperator"]["id"] == "unseen";
    envelope["options"]["seen_by"] = if is_without_account {
        json!("NoAccount")
    } else {
        seen_by("lead+ops")
    };
    envelope["has_doubtful_time"] = json!(number.is_multiple_of(2));
}

fn seen_by(name: &str) -> Value {
    let provider = json!({"issuer": "https://id.example.com", "subject": "17"});
    let setter = json!({"account": "sso:dan", "account_created_at": 20, "provider": provider, "with_password": []});
    json!({"Colleague": {"account": name, "account_created_at": 21, "provider": null, "with_password": [setter]}})
}

fn follow() -> Value {
    json!({"Follow": {"site": "plant", "endpoints": ["https://centre:7600"], "credentials": "sealed", "replaces_chain": true}})
}

fn update(changes: Vec<Value>, step: &str) -> Value {
    json!({"UpdateCopy": {"changes": Value::Array(changes), "step": step, "state": {
        "digest": 1, "confirmed_at": 2, "age_ms": 3, "epoch": 4, "centre_revision": 5, "is_held": false, "is_deleted": false,
        "clock_ahead_ms": -70_000, "last_change": {"number": 6, "at": 7},
    }}})
}

fn chain() -> Value {
    let mut chain = copied_chain();
    chain["with_all_pins"] = json!(["users"]);
    let mut change = staged("\x24", &json!({"Chain": chain}));
    // With the fingerprint of the record that is in force, the site would stage nothing.
    change["new"]["fingerprint"] = json!(11);
    change
}

fn changes_of_a_copy() -> Vec<Value> {
    let piece =
        json!({"owner": {"chain": "copy", "id": "users"}, "name": "file:ca.pem", "number": 0, "bytes": [1, 2, 3]});
    let file = staged("\x28copy\0users\0file:ca.pem\0\0\0", &json!({"FilePiece": piece}));
    let lost_file = json!({"key": file["key"], "new": null});
    let ban = json!({"namespace": "", "subject": {"ClientId": "stolen"}, "reason": "early", "created_at": 8, "created_by": ""});
    let mut revocation = update(Vec::new(), "Keep");
    revocation["UpdateCopy"]["revocations"] =
        json!([{"User": {"chain": "copy", "authenticator": "users", "user_id": "meter"}}, {"Ban": ban}]);
    vec![
        json!({"BeginSiteRun": 40}),
        update(vec![chain(), file], "Switch"),
        revocation,
        json!({"BeginSiteRun": 41}),
        update(vec![lost_file], "SwitchButKeepFiles"),
    ]
}

fn append_changes_of_twins(commands: &mut Vec<Value>) {
    let key = |id: &str| json!({"chain": "global", "authenticator": id, "user_id": "twin"});
    let with_twins = |command: &dyn Fn(&str) -> Value| {
        // The second twin is in an authenticator that does not exist.
        json!({"ChangeWithTwins": {"own": command("users"), "twins": [command("scram"), command("gone")]}})
    };
    let users = ["users", "scram"].map(|id| json!([key(id), user("15", false, false)]));
    commands.extend([
        authenticator("scram", "Next"),
        json!({"CreateUsers": {"users": users}}),
        with_twins(&|id| json!({"UpdateUser": {"key": key(id), "change": {"password": format!("hash in {id}")}}})),
        with_twins(&|id| json!({"EditUsers": {"owner": owner(id), "user_ids": ["twin"], "edit": {"AddGroup": "twins"}}})),
        with_twins(&|id| {
            json!({"RotateUsers": {"owner": owner(id), "users": [["twin", "16"]], "overlap_ms": 60_000, "kept": "Current"}})
        }),
        with_twins(&|id| {
            let rows = json!([["twin", user("17", false, false)], ["single", user("18", false, false)]]);
            json!({"ImportUsers": {"owner": owner(id), "on_conflict": "Replace", "rows": rows}})
        }),
        with_twins(&|id| json!({"DeleteUser": {"key": key(id), "can_restore": true}})),
    ]);
    let deletion = commands.len();
    commands.extend([
        json!({"RestoreUser": {"key": key("users"), "deletion": deletion}}),
        // This day lies in the future, so apply replaces it.
        json!({"RecordLogins": [[owner("users"), [["twin", 1000, {"day": 30_000, "is_old_password": false}]]]]}),
        with_twins(&|id| json!({"DeleteUsers": {"owner": owner(id), "user_ids": ["twin"]}})),
    ]);
}

fn seen_secrets() -> Vec<Value> {
    let rotate = |id: &str| {
        json!({"RotateOperator": {
            "id": id, "secret_hash": bytes(40), "previous_until": 7_000_000, "expires_at": null, "guessed_seen_by": seen_by("guessed"),
        }})
    };
    vec![
        api_key("unseen", "Viewer", None, None),
        api_key("seen", "Viewer", None, None),
        rotate("seen"),
        // This key has no record of who has seen it, so the guess counts.
        rotate("editor"),
        json!({"CreateAccount": {"account": account("lead+ops", "Editor")}}),
        json!({"UpdateAccount": {"name": "carol", "change": {"password": "set for carol"}}}),
        json!({"InviteAccount": {"name": "guest+ops", "role": "Viewer", "token_hash": bytes(41), "expires_at": 8_000_000}}),
        json!({"DeleteAccount": {"name": "lead+ops"}}),
        json!({"DeleteAccountAndKeys": {"name": "lead+ops", "key_ids": ["seen"]}}),
    ]
}

fn append_changes_of_sites(commands: &mut Vec<Value>) {
    let scope = json!({"chain": "global", "namespace": "leaving", "groups": []});
    let terms = json!({"scope": scope, "secrets_of": [], "max_offline_ms": 86_400_000});
    commands.extend([
        json!({"CreateSite": {"name": "ship", "terms": terms, "key": bytes(42), "cluster_id": "first"}}),
        json!({"RotateSiteKey": {"name": "ship", "key": bytes(43), "previous_until": 7_000_000}}),
        json!({"ForgetMachine": {"name": "ship", "deleted_at": null, "machine": {"id": 44, "seen_at": 45}}}),
        // This deletes the site too.
        json!({"DeleteNamespace": "leaving"}),
    ]);
    let deletion = commands.len();
    commands
        .push(json!({"ForgetMachine": {"name": "ship", "deleted_at": deletion, "machine": {"id": 46, "seen_at": 47}}}));
}
