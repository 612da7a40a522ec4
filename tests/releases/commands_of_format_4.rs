//! Samples of the commands and fields that format 4 has added.

use serde_json::{Value, json};

use crate::encodings::{account, api_key, authenticator, bytes, owner, rules, seconds, session, user};

/// Appends commands that are accepted after those of version 3. The last ones make the cluster a site.
pub(crate) fn append_accepted(commands: &mut Vec<Value>) {
    commands.extend(changes_of_a_fleet());
    append_invitation_and_second_factor(commands);
    append_single_sign_on(commands);
    commands.extend(changes_of_sites());
    commands.extend(changes_of_a_copy());
}

/// The site refuses this command, because it changes the copy.
pub(crate) fn refused() -> Value {
    json!({"UpdateChainRules": {"chain": "copy", "allows_no_match": true}})
}

fn changes_of_a_fleet() -> Vec<Value> {
    let mallory = json!({"Username": "mallory"});
    let mut commands = vec![
        json!({"AdmitNode": {"id": 5, "incarnation": 78, "may_vote": true}}),
        json!({"DeleteNamespaceOfTokens": "tokens"}),
        json!({"UpdateSettings": {"change": {"admit_during_outage": true}}}),
        json!({"UpdateChainRules": {"chain": "global", "shares_tenant_topics": true, "emqx_ignores_denials": false}}),
        json!({"UpdateChainRules": {"chain": "global", "shares_tenant_topics": false, "emqx_ignores_denials": true}}),
        json!({"AddBans": {"namespace": "", "bans": [[mallory, 9_000_000, "all"]], "only_new": false, "file_of": "global"}}),
        json!({"AddBans": {"namespace": "", "bans": [[mallory, null, "no tenants", true]], "only_new": false}}),
        json!({"ImportUsers": {
            "owner": owner("users"), "on_conflict": "Replace", "rows": [["a", user("14", false, false)]], "stated_fields": [512],
        }}),
    ];
    for kept in ["Current", "Old", "Used"] {
        let users = json!([["device", kept]]);
        commands.push(
            json!({"RotateUsers": {"owner": owner("fleet"), "users": users, "overlap_ms": 60_000, "kept": kept}}),
        );
    }
    for edit in [
        json!({"AddGroup": "last"}),
        json!({"AddGroupFirst": "first"}),
        json!({"RemoveGroup": "sensors"}),
        json!({"SetAttribute": ["floor", "3"]}),
        json!({"RemoveAttribute": "site"}),
        json!({"SetExpiry": 5_000_000}),
        json!({"SetDisabled": true}),
        json!("EndOverlap"),
    ] {
        commands.push(json!({"EditUsers": {"owner": owner("fleet"), "user_ids": ["device", "x", "y"], "edit": edit}}));
    }
    commands
}

fn append_invitation_and_second_factor(commands: &mut Vec<Value>) {
    commands.extend([
        json!({"CreateAccount": {"account": account("leaver", "Admin")}}),
        api_key("left", "Viewer", None, None),
        json!({"DeleteAccountAndKeys": {"name": "leaver", "key_ids": ["left"]}}),
        json!({"InviteAccount": {"name": "carol", "role": "Editor", "namespace": "acme", "token_hash": bytes(20), "expires_at": 8_000_000}}),
        json!({"AcceptInvitation": {"name": "carol", "token_hash": bytes(20), "password": "hash of carol"}}),
    ]);
    let password_revision = commands.len();
    commands.extend([
        json!({"OpenSession": {"account": "carol", "password_revision": password_revision, "session": session(21)}}),
        json!({"SetSecondFactor": {"account": "carol", "session": bytes(21), "secret": "sealed", "step": 7, "recovery_codes": [bytes(22), bytes(23)]}}),
    ]);
    let revision = commands.len();
    commands.extend([
        json!({"RecordWrongCode": {"account": "carol"}}),
        json!({"OpenSessionWithCode": {"account": "carol", "revision": revision, "code": {"OfStep": 8}, "session": session(24)}}),
        json!({"OpenSessionWithCode": {"account": "carol", "revision": revision, "code": {"Recovery": bytes(22)}, "session": session(25)}}),
        json!({"RemoveSecondFactor": {"account": "carol", "kept_session": bytes(25)}}),
    ]);
}

fn append_single_sign_on(commands: &mut Vec<Value>) {
    commands.extend([
        json!({"SetProviderDraft": {"provider": "sealed draft"}}),
        json!({"UpdateSignIn": {"provider": {"Set": "sealed provider"}, "refuses_passwords": true, "requires_second_factor": false}}),
    ]);
    let revision = commands.len();
    let identity = json!({"issuer": "https://id.example.com", "subject": "17"});
    let sign_in = |attempt: u8, step: Value| {
        json!({"UseProviderSignIn": {
            "account": "sso:dan", "identity": identity, "attempt": bytes(attempt), "settings_revision": revision, "step": step,
        }})
    };
    commands.extend([
        json!({"SetProviderAccount": {
            "name": "sso:dan", "identity": identity, "rights": {"role": "Viewer", "namespace": "acme"}, "is_first": true, "settings_revision": revision,
        }}),
        sign_in(26, json!({"Open": session(27)})),
        sign_in(28, json!({"Confirm": bytes(27)})),
        json!({"UpdateSignIn": {"provider": "Keep", "refuses_passwords": false, "requires_second_factor": true}}),
        json!({"UpdateSignIn": {"provider": "Remove"}}),
    ]);
}

fn changes_of_sites() -> Vec<Value> {
    let terms = |group: &str| {
        let scope = json!({"chain": "global", "namespace": "acme", "groups": [group]});
        json!({"scope": scope, "secrets_of": ["fleet"], "max_offline_ms": 86_400_000})
    };
    vec![
        json!({"CreateSite": {"name": "plant", "terms": terms("sensors"), "key": bytes(30), "cluster_id": "first"}}),
        json!({"UpdateSite": {"name": "plant", "terms": terms("meters")}}),
        json!({"RotateSiteKey": {"name": "plant", "key": bytes(31), "previous_until": 7_000_000}}),
        json!({"AcceptRestore": {"name": "plant", "cluster_id": "restored"}}),
        json!({"DeleteSite": {"name": "plant"}}),
    ]
}

fn changes_of_a_copy() -> Vec<Value> {
    let follow = json!({"Follow": {"site": "plant", "endpoints": ["https://centre:7600"], "credentials": "sealed", "replaces_chain": true}});
    let update = |changes: Vec<Value>, step: &str| {
        json!({"UpdateCopy": {"changes": changes, "step": step, "state": {
            "digest": 1, "confirmed_at": 2, "age_ms": 3, "epoch": 4, "centre_revision": 5,
            "is_held": true, "is_deleted": false, "problem": "text", "progress": [6, 7],
        }}})
    };
    vec![
        follow.clone(),
        update(each_copied_record(), "Keep"),
        update(Vec::new(), "Switch"),
        update(Vec::new(), "Erase"),
        json!({"Unfollow": null}),
        follow,
        update(each_copied_record(), "Switch"),
    ]
}

pub(crate) fn copied_chain() -> Value {
    let settings = json!({
        "no_authenticator": "deny", "detailed_reasons": true, "max_staleness": seconds(1), "session_idle": seconds(2),
        "session_lifetime": seconds(3), "revision": 4, "updated_at": 5, "updated_by": "x",
    });
    json!({
        "scope": {"chain": "copy", "groups": ["sensors"]}, "max_offline_ms": 86_400_000, "order": ["users"],
        "lacking_users": [], "namespaces": [11, 12], "settings": settings,
    })
}

/// A centre sends these records to its sites in the same encoding.
pub(crate) fn each_copied_record() -> Vec<Value> {
    let moment = json!({"revision": 8, "at": 9});
    let list = json!({"acl": rules(), "allows_no_match": false, "revision": 1, "updated_at": 2, "updated_by": "x"});
    let mut database = authenticator("users", "Deny")["CreateAuthenticator"].take();
    database["key"]["chain"] = json!("copy");
    let meter_key = json!({"chain": "copy", "authenticator": "users", "user_id": "meter"});
    let mut meter = user("hash of meter", false, false);
    meter["revision"] = json!(1);
    meter["updated_at"] = json!(2);
    let group = json!({"chain": "copy", "namespace": "", "kind": "Group", "name": "sensors"});
    let ban = json!({"namespace": "", "subject": {"Username": "mallory"}, "reason": "centre", "created_at": 3, "created_by": ""});
    let deletion = json!({"moment": moment, "is_created_again": false});
    vec![
        staged("\x24", &json!({"Chain": copied_chain()})),
        staged("\x0ecopy", &json!({"ChainRules": ["copy", list]})),
        staged("\x02copy\0users", &json!({"Authenticator": [database, moment]})),
        staged("\x01copy\0users\0meter", &json!({"User": [meter_key, meter]})),
        staged("\x14copy\0\0\x03sensors", &json!({"RuleSet": [group, list]})),
        staged("\x15\x001\0mallory", &json!({"Ban": ban})),
        staged("\x1cgone", &json!({"NamespaceDeletion": ["gone", deletion]})),
    ]
}

/// A key is the number of its table, and then names with a NUL between them.
pub(crate) fn staged(key: &str, record: &Value) -> Value {
    json!({"key": key.as_bytes(), "new": {"fingerprint": 10, "record": record, "bytes": 100}})
}
