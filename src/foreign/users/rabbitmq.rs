//! RabbitMQ's `definitions.json`. Its permissions are regular expressions for queues and exchanges, and are not converted.

use std::collections::HashSet;

use portcullis_hash::{Algorithm, Digest, SaltedDigest};
use serde_json::Value;

use super::document::{JsonDocument, MalformedUser, parse_user};
use super::entry::{EntrySink, ForeignEntry, ForeignUser, note};
use super::error::ForeignFileError;
use super::rabbitmq_rows::{RabbitPermission, RabbitUser};

const MODULES: [(&str, Digest); 3] = [
    ("rabbit_password_hashing_sha256", Digest::Sha256),
    ("rabbit_password_hashing_sha512", Digest::Sha512),
    ("rabbit_password_hashing_md5", Digest::Md5),
];
/// The password of this user is public, and RabbitMQ accepts it only from the same machine.
const GUEST: &str = "guest";

pub(super) fn read<E: From<ForeignFileError>>(
    document: &JsonDocument<'_>,
    sink: &mut EntrySink<'_, E>,
) -> Result<(), E> {
    let users = document.list("users")?;
    if users.is_empty() {
        return Err(document
            .invalid("has no users: export the definitions of all virtual hosts")
            .into());
    }
    let permissions = document.list("permissions")?;
    let mut permitted = HashSet::new();
    for item in &permissions {
        if let Ok(permission) = serde_json::from_str::<RabbitPermission>(item.get())
            && let Value::String(user) = permission.user
        {
            permitted.insert(user);
        }
    }
    let mut tagged = 0;
    let mut without_permission = 0;
    let mut guests = 0;
    for (number, item) in (1..).zip(users) {
        let given = match parse_user::<RabbitUser>(item, &["name"]) {
            Ok(given) => given,
            Err(malformed) => {
                sink(malformed.refusal(number))?;
                continue;
            }
        };
        let name = given.name.as_str().unwrap_or_default().to_owned();
        if !given.is_well_formed() {
            sink(MalformedUser { name }.refusal(number))?;
            continue;
        }

        let disabled = name == GUEST;
        let user = password(&given).map(|user| ForeignUser { disabled, ..user });
        if user.is_ok() {
            guests += usize::from(disabled);
            tagged += usize::from(given.has_tags());
            without_permission += usize::from(!permitted.is_empty() && !permitted.contains(&name));
        }
        sink(ForeignEntry::new(number, name, user))?;
    }
    let permissions = permissions.len() + document.list("topic_permissions")?.len();
    note(sink, permissions, "permission", |permissions| {
        format!("left out: {permissions} for virtual hosts and topics; the rules of the chain decide instead")
    })?;
    note(sink, without_permission, "user", |users| {
        format!("{users} had no permission for any virtual host, and can log in now: disable those that must not")
    })?;
    note(sink, tagged, "user", |users| {
        format!("left out: the tags of {users}; `administrator` does not make a superuser")
    })?;
    note(sink, guests, "user", |_| {
        format!("the user `{GUEST}` is disabled, because RabbitMQ accepts it only from its own machine")
    })
}

fn password(user: &RabbitUser) -> Result<ForeignUser, String> {
    let given = |text: &Value| text.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let Some(hash) = given(&user.password_hash) else {
        let why = "has no password: in RabbitMQ it logs in with a certificate, or not at all";
        let password = given(&user.password).ok_or(why)?;
        return Ok(ForeignUser::with_plain_password(password));
    };
    // Files before RabbitMQ 3.6 name no algorithm. Only one fits the length of a hash.
    let named = user.hashing_algorithm.as_str();
    let mut digests = MODULES
        .into_iter()
        .filter(|(module, _)| named.is_none_or(|named| named == *module));
    let stored = digests.find_map(|(_, digest)| {
        let salt_first = SaltedDigest {
            digest,
            ..SaltedDigest::default()
        };
        Algorithm::Digest(salt_first).import(&hash, "").ok()
    });
    let why = "has a `password_hash` that is not RabbitMQ's SHA-256, SHA-512 or MD5, as `hashing_algorithm` must say";
    Ok(ForeignUser::with_hash(stored.ok_or(why)?))
}
