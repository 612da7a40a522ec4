//! The JSON file of EMQX 4's `emqx_ctl data export`: the users and rules of `emqx_auth_mnesia`, and bans.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::{Algorithm, Digest, SaltedDigest};
use portcullis_model::auth::{AclRule, NameKind, RuleAction, RulePermission};
use serde::Deserialize;
use serde_json::Value;

use super::document::{JsonDocument, MalformedUser, parse_user};
use super::entry::{EntrySink, ForeignEntry, ForeignUser, keeps_meaning, note, unwritable_denial};
use super::error::ForeignFileError;

/// The last two lists are from 4.0 and 4.1.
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
struct Emqx4User {
    #[serde(alias = "username", alias = "clientid")]
    login: String,
    /// `username` or `clientid`.
    r#type: Option<String>,
    password: String,
    /// Version 4.1 alone has this field.
    #[serde(default)]
    is_superuser: bool,
}

#[derive(Deserialize)]
struct Emqx4Rule {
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

impl Emqx4User {
    fn kind(&self) -> NameKind {
        if self.r#type.as_deref() == Some(CLIENT_ID) {
            NameKind::ClientId
        } else {
            NameKind::Username
        }
    }
}

impl Emqx4Rule {
    fn allows(&self) -> bool {
        self.access == "allow" || self.access == true
    }
}

pub(super) fn read<E: From<ForeignFileError>>(
    document: &JsonDocument<'_>,
    sink: &mut EntrySink<'_, E>,
) -> Result<(), E> {
    let users = read_users(document)?;
    if users.is_empty() {
        return Err(document
            .invalid("has no users in `auth_mnesia`; its `users` are accounts of the dashboard")
            .into());
    }
    // An authenticator finds its users either by user name or by client ID.
    let has_usernames = users.iter().flatten().any(|user| user.kind() == NameKind::Username);
    let kind = if has_usernames {
        NameKind::Username
    } else {
        NameKind::ClientId
    };
    let name_key = if has_usernames { USERNAME } else { CLIENT_ID };

    let mut rules: Vec<Emqx4Rule> = document.get("acl_mnesia")?;
    // EMQX checks the newest rule first.
    rules.sort_by_key(|rule| (Reverse(rule.created_at), rule.allows()));
    let mut rules_of: HashMap<&str, Vec<&Emqx4Rule>> = HashMap::new();
    for rule in &rules {
        if rule.r#type.as_deref().is_none_or(|given| given == name_key) {
            rules_of.entry(&rule.type_value).or_default().push(rule);
        }
    }
    let bans: Vec<Value> = document.get("blacklist")?;
    let banned: HashSet<_> = bans
        .iter()
        .filter_map(|ban| ban.get("who")?.get(name_key)?.as_str())
        .collect();

    let mut imported = 0;
    let mut converted_rules = 0;
    let mut disabled_users = 0;
    for (number, parsed) in (1..).zip(users) {
        let given = match parsed {
            Ok(given) => given,
            Err(malformed) => {
                sink(malformed.refusal(number))?;
                continue;
            }
        };
        let user = if given.kind() == kind {
            let own_rules = rules_of.get(&*given.login).map_or(&[][..], Vec::as_slice);
            user(&given, own_rules, banned.contains(&*given.login))
        } else {
            let why = "is a client ID among user names: import a copy of the file without the user names \
                       into an authenticator with `user_id_type: clientid`";
            Err(why.to_owned())
        };
        if let Ok(user) = &user {
            imported += 1;
            converted_rules += user.acl.len();
            disabled_users += usize::from(user.disabled);
        }
        sink(ForeignEntry::new(number, given.login, user))?;
    }

    let client_ids = if has_usernames { 0 } else { imported };
    note(sink, client_ids, "client ID", |ids| {
        format!("the file has {ids} instead of user names: the authenticator needs `user_id_type: clientid`")
    })?;
    let other_rules = rules.len().saturating_sub(converted_rules);
    note(sink, other_rules, "rule", |rules| {
        format!(
            "left out: {rules} for all clients or for names that were not imported, or with a topic that rules here \
             cannot express; write those for all clients with `portcullis rules set`"
        )
    })?;
    note(sink, disabled_users, "user", |users| {
        format!("disabled because of a ban, even after its end: {users}")
    })?;
    note(sink, bans.len().saturating_sub(disabled_users), "ban", |bans| {
        format!("left out: {bans} of addresses or of names that were not imported")
    })?;
    note(sink, document.list("users")?.len(), "account", |accounts| {
        format!("left out: {accounts} of EMQX's dashboard")
    })
}

fn read_users(document: &JsonDocument<'_>) -> Result<Vec<Result<Emqx4User, MalformedUser>>, ForeignFileError> {
    let mut all = Vec::new();
    for key in USER_LISTS {
        for item in document.list(key)? {
            let mut parsed = parse_user::<Emqx4User>(item, &NAME_KEYS);
            if key == "auth_clientid"
                && let Ok(user) = &mut parsed
            {
                user.r#type = Some(CLIENT_ID.to_owned());
            }
            all.push(parsed);
        }
    }
    Ok(all)
}

fn user(given: &Emqx4User, rules: &[&Emqx4Rule], disabled: bool) -> Result<ForeignUser, String> {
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
    if let Some(user) = with_digest(b"", text.as_bytes()) {
        return Some(user);
    }
    let bytes = STANDARD.decode(text).ok()?;
    let (salt, rest) = bytes.split_at_checked(SALT_BYTES)?;
    // With the algorithm `plain`, the "digest" is the salt once more, and the password.
    match rest.strip_prefix(salt) {
        Some(password) => str::from_utf8(password).ok().map(ForeignUser::with_plain_password),
        None => with_digest(salt, rest).or_else(|| with_digest(b"", &bytes)),
    }
}

fn with_digest(salt: &[u8], digits: &[u8]) -> Option<ForeignUser> {
    let (_, digest) = DIGESTS.into_iter().find(|(length, _)| *length == digits.len())?;
    let salt_first = Algorithm::Digest(SaltedDigest {
        digest,
        ..SaltedDigest::default()
    });
    let digits = str::from_utf8(digits).ok()?;
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let stored = salt_first.import(digits, salt).ok()?;
    Some(ForeignUser::with_hash(stored))
}

/// Leaves out rules that allow and cannot be written here.
fn convert_rules(rules: &[&Emqx4Rule]) -> Result<Vec<AclRule>, String> {
    let mut converted = Vec::new();
    for rule in rules {
        let action = match rule.action.as_str() {
            "pub" => RuleAction::Publish,
            "sub" => RuleAction::Subscribe,
            "pubsub" => RuleAction::All,
            _ => return Err("has a rule whose action is not `pub`, `sub` or `pubsub`".to_owned()),
        };
        let rule = AclRule::new(RulePermission::allow_if(rule.allows()), action, &rule.topic);
        if keeps_meaning(&rule) {
            converted.push(rule);
        } else if !rule.allows() {
            return Err(unwritable_denial());
        }
    }
    Ok(converted)
}
