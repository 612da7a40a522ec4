//! The JSON file of EMQX 4's `emqx_ctl data export`: the users and rules of `emqx_auth_mnesia`, and bans.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::{Algorithm, Digest, SaltedDigest};
use portcullis_model::auth::AclRule;
use serde::Deserialize;
use serde_json::Value;

use super::document::{Document, parse_user};
use super::entry::{EntrySink, ForeignEntry, ForeignUser, filter_rule, note, unwritable_denial};
use super::error::ForeignFileError;

/// The two latter are from 4.0 and 4.1.
const USER_LISTS: [&str; 3] = ["auth_mnesia", "auth_username", "auth_clientid"];
const NAME_KEYS: [&str; 3] = ["login", "username", "clientid"];
const CLIENT_ID: &str = "clientid";
const USERNAME: &str = "username";
const SALT_BYTES: usize = 4;
/// The export does not name its algorithm, but each has another number of hexadecimal digits.
const DIGESTS: [(usize, Digest); 4] = [
    (32, Digest::Md5),
    (40, Digest::Sha),
    (64, Digest::Sha256),
    (128, Digest::Sha512),
];

#[derive(Deserialize)]
struct EmqxUser {
    #[serde(alias = "username", alias = "clientid")]
    login: String,
    /// `username` or `clientid`.
    r#type: Option<String>,
    password: String,
    /// Only in 4.1.
    #[serde(default)]
    is_superuser: bool,
}

#[derive(Deserialize)]
struct EmqxRule {
    /// `username`, `clientid` or `all`. 4.1 has none.
    r#type: Option<String>,
    #[serde(default, alias = "login")]
    type_value: String,
    topic: String,
    action: String,
    /// `allow`, or in 4.1 `true`.
    #[serde(alias = "allow")]
    access: Value,
    #[serde(default)]
    created_at: u64,
}

impl EmqxRule {
    fn allows(&self) -> bool {
        self.access == "allow" || self.access == true
    }
}

pub(super) fn read<E: From<ForeignFileError>>(document: &Document<'_>, sink: &mut EntrySink<'_, E>) -> Result<(), E> {
    let mut users = Vec::new();
    for list in USER_LISTS {
        let parsed = document.list(list)?.into_iter().map(|item| {
            parse_user::<EmqxUser>(item, &NAME_KEYS).map(|user| {
                let is_client_id = list == "auth_clientid" || user.r#type.as_deref() == Some(CLIENT_ID);
                (if is_client_id { CLIENT_ID } else { USERNAME }, user)
            })
        });
        users.extend(parsed);
    }
    if users.is_empty() {
        return Err(document
            .invalid("has no users in `auth_mnesia`; its `users` are accounts of the dashboard")
            .into());
    }
    // An authenticator finds its users by one of the two.
    let has_usernames = users.iter().any(|user| matches!(user, Ok((USERNAME, _))));
    let kind = if has_usernames { USERNAME } else { CLIENT_ID };

    let mut rules: Vec<EmqxRule> = document.get("acl_mnesia")?;
    // EMQX checks the newest rule first.
    rules.sort_by_key(|rule| (Reverse(rule.created_at), rule.allows()));
    let mut rules_of: HashMap<&str, Vec<&EmqxRule>> = HashMap::new();
    for rule in &rules {
        if rule.r#type.as_deref().is_none_or(|given| given == kind) {
            rules_of.entry(&rule.type_value).or_default().push(rule);
        }
    }
    let bans: Vec<Value> = document.get("blacklist")?;
    let banned: HashSet<_> = bans
        .iter()
        .filter_map(|ban| ban.get("who")?.get(kind)?.as_str())
        .collect();

    let mut imported = 0;
    let mut converted_rules = 0;
    let mut disabled_users = 0;
    for (number, parsed) in (1..).zip(users) {
        let (name, user) = match parsed {
            Ok((own_kind, given)) if own_kind == kind => {
                let own_rules = rules_of.get(&*given.login).map_or(&[][..], Vec::as_slice);
                let user = user(&given, own_rules, banned.contains(&*given.login));
                (given.login, user)
            }
            Ok((_, given)) => {
                let why = "is a client ID among user names: import a copy of the file without the user names \
                           into an authenticator with `user_id_type: clientid`";
                (given.login, Err(why.to_owned()))
            }
            Err((name, why)) => (name, Err(why)),
        };
        if let Ok(user) = &user {
            imported += 1;
            converted_rules += user.acl.len();
            disabled_users += usize::from(user.disabled);
        }
        sink(ForeignEntry::new(number, name, user))?;
    }

    let client_ids = if has_usernames { 0 } else { imported };
    note(sink, client_ids, ["client ID", "client IDs"], |ids| {
        format!("the file has {ids} instead of user names: the authenticator needs `user_id_type: clientid`")
    })?;
    let other_rules = rules.len().saturating_sub(converted_rules);
    note(sink, other_rules, ["rule", "rules"], |rules| {
        format!(
            "left out: {rules} for all clients or for names that were not imported, or with a topic that rules here \
             cannot express; write those for all clients with `portcullis rules set`"
        )
    })?;
    note(sink, disabled_users, ["user", "users"], |users| {
        format!("disabled because of a ban, even after its end: {users}")
    })?;
    note(
        sink,
        bans.len().saturating_sub(disabled_users),
        ["ban", "bans"],
        |bans| format!("left out: {bans} of addresses or of names that were not imported"),
    )?;
    note(
        sink,
        document.list("users")?.len(),
        ["account", "accounts"],
        |accounts| format!("left out: {accounts} of EMQX's dashboard"),
    )
}

fn user(given: &EmqxUser, rules: &[&EmqxRule], disabled: bool) -> Result<ForeignUser, String> {
    let why = "has a `password` that is not EMQX 4's base64 of a salt and an MD5, SHA-1, SHA-256 or SHA-512 digest";
    Ok(ForeignUser {
        is_superuser: given.is_superuser,
        disabled,
        acl: convert_rules(rules)?,
        ..password(&given.password).ok_or(why)?
    })
}

/// Base64 of a salt and the hexadecimal digest of salt and password. Old users have no salt, and 4.1 wrote no base64.
fn password(text: &str) -> Option<ForeignUser> {
    let digest = |salt: &[u8], digits: &[u8]| {
        let (_, digest) = DIGESTS.into_iter().find(|(length, _)| *length == digits.len())?;
        let salt_first = Algorithm::Digest(SaltedDigest {
            digest,
            ..SaltedDigest::default()
        });
        let digits = str::from_utf8(digits).ok()?;
        let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let stored = salt_first.import(digits, salt).ok().filter(|_| is_hex)?;
        Some(ForeignUser::with_hash(stored))
    };
    if let Some(user) = digest(b"", text.as_bytes()) {
        return Some(user);
    }
    let bytes = STANDARD.decode(text).ok()?;
    let (salt, rest) = bytes.split_at_checked(SALT_BYTES)?;
    // With the algorithm `plain`, the "digest" is the salt once more, and the password.
    match rest.strip_prefix(salt) {
        Some(password) => str::from_utf8(password).ok().map(ForeignUser::with_plain_password),
        None => digest(salt, rest).or_else(|| digest(b"", &bytes)),
    }
}

/// Leaves out rules that allow and cannot be written here.
fn convert_rules(rules: &[&EmqxRule]) -> Result<Vec<AclRule>, String> {
    let mut converted = Vec::new();
    for rule in rules {
        let action = match rule.action.as_str() {
            "pub" => "publish",
            "sub" => "subscribe",
            "pubsub" => "all",
            _ => return Err("has a rule whose action is not `pub`, `sub` or `pubsub`".to_owned()),
        };
        match filter_rule(rule.allows(), action, &rule.topic) {
            Some(rule) => converted.push(rule),
            None if rule.allows() => {}
            None => return Err(unwritable_denial()),
        }
    }
    Ok(converted)
}
