//! Records a change and the new versions in the transaction of the change, so that no change lacks its record.

use std::collections::BTreeMap;
use std::time::Duration;

use portcullis_model::auth::{BoundedTable, Feature};

use crate::command::Command;
use crate::error::StoreError;
use crate::history::changed_values;
use crate::history::changes::{ChangeRecord, ChangeSummary, Version, VersionContent, VersionedObject};
use crate::state::transaction::Transaction;
use crate::state::{key, value};
use crate::writes::actor::Actor;
use crate::writes::reply::Reply;
use crate::writes::requests::import_of;

const MAX_CHANGES: usize = 10_000;
/// A batch is added to the record of its import, which is searched among this many of the newest changes.
const IMPORT_SEARCH: usize = 100;
const MAX_OF_ONE_OBJECT: usize = 50;
const MAX_VERSION_BYTES: usize = 8 << 20;
const KEPT_AFTER_DELETION: Duration = Duration::from_secs(30 * 24 * 3600);

/// Records a command that was not refused.
pub(crate) fn record(tx: &mut Transaction<'_>, command: &Command, reply: &Reply) -> Result<(), StoreError> {
    // The version with which a cluster starts is no change.
    if matches!(command, Command::SetClusterVersion(_)) && tx.options.by == Actor::System {
        return Ok(());
    }
    let users = match reply {
        Reply::AuthenticatorDeleted { existed: false, .. } => return Ok(()),
        Reply::AuthenticatorDeleted { users, .. } | Reply::UsersDeleted { deleted: users, .. } => *users,
        Reply::Imported(counts) => counts.created + counts.replaced,
        Reply::UsersEdited(counts) => counts.changed,
        _ => 0,
    };
    // Nodes of release 0.2.0 learn from these records whose clients have lost their authenticator.
    if let Command::ApplyConfiguration(all) = command {
        for step in &all.steps {
            if matches!(step.command, Command::DeleteAuthenticator(_)) {
                record_change(tx, &step.command, 0)?;
            }
        }
    }
    record_change(tx, command, users)?;
    let objects = command.versioned_objects();
    // Keys rotate daily, so versions also expire in a cluster without changes.
    if !objects.is_empty() || matches!(command, Command::RotateKeys(_)) {
        for object in objects {
            record_version(tx, object)?;
        }
        drop_old_versions(tx)?;
    }
    Ok(())
}

fn record_change(tx: &mut Transaction<'_>, command: &Command, users: u64) -> Result<(), StoreError> {
    let Some(summary) = command.summary() else {
        return Ok(());
    };
    let is_import = matches!(command, Command::ImportUsers(_) | Command::BootstrapUsers(_));
    if is_import && add_to_earlier_batch(tx, &summary, users)? {
        return Ok(());
    }

    let options = tx.options;
    let objects = match command {
        Command::ApplyConfiguration(all) => all.recorded_names(tx.version),
        _ => Vec::new(),
    };
    let change = ChangeRecord {
        revision: tx.index,
        at: tx.at,
        by: options.by.name().to_owned(),
        origin: options.origin.clone(),
        request_id: options.request_id.clone(),
        summary,
        users,
        objects,
        values: changed_values::of_command(tx, command)?,
    };
    let last = tx.last_number(key::CHANGES);
    tx.set(change_key(last + 1), Some(value::encode_unhashed(tx.version, &change)?));
    let limit = BoundedTable::Changes.limit(MAX_CHANGES) as u64;
    if last >= limit {
        BoundedTable::Changes.note_full();
        tx.remove(change_key(last + 1 - limit));
    }
    Ok(())
}

/// Adds the users of a batch to the record of its import. Returns false if there is no such record.
fn add_to_earlier_batch(tx: &mut Transaction<'_>, summary: &ChangeSummary, users: u64) -> Result<bool, StoreError> {
    let options = tx.options;
    let Some(import) = import_of(&options.request_id) else {
        return Ok(false);
    };
    for number in (1..=tx.last_number(key::CHANGES)).rev().take(IMPORT_SEARCH) {
        let Some(mut earlier) = tx.get::<ChangeRecord>(&change_key(number))? else {
            continue;
        };
        let is_same_import = earlier.by == tx.author()
            && earlier.summary.owner == summary.owner
            && import_of(&earlier.request_id) == Some(import);
        // From version 2 on, the state must not depend on a text.
        if is_same_import && (tx.has(Feature::NumberedFields) || earlier.summary == *summary) {
            earlier.users += users;
            tx.set(change_key(number), Some(value::encode_unhashed(tx.version, &earlier)?));
            return Ok(true);
        }
    }
    Ok(false)
}

fn change_key(number: u64) -> Vec<u8> {
    key::numbered(key::CHANGES, &[number])
}

fn record_version(tx: &mut Transaction<'_>, object: VersionedObject) -> Result<(), StoreError> {
    let record = object.key();
    let content = match object {
        VersionedObject::Authenticator(_) => tx.get(&record)?.map(VersionContent::Authenticator),
        VersionedObject::Order(_) => tx.get(&record)?.map(VersionContent::Order),
        VersionedObject::Rules(_) => tx.get(&record)?.map(VersionContent::Rules),
        VersionedObject::Settings => tx.get(&record)?.map(VersionContent::Settings),
        VersionedObject::SignIn => tx.get(&record)?.map(VersionContent::SignIn),
    };
    let previous = tx
        .keys_with(&[key::HISTORY])?
        .into_iter()
        .rfind(|key| key::is_version_of(key, &record));
    let version = Version {
        object,
        revision: tx.index,
        previous: previous.and_then(|key| key::number(&key)).unwrap_or(0),
        at: tx.at,
        by: tx.author().to_owned(),
        content,
    };
    tx.set(
        key::version(tx.index, &record),
        Some(value::encode_for(tx.version, &version)?),
    );
    Ok(())
}

/// Keeps the newest versions of each object, within the size limit of all versions.
fn drop_old_versions(tx: &mut Transaction<'_>) -> Result<(), StoreError> {
    let mut left_by_object = BTreeMap::new();
    let mut bytes = 0;
    for (key, version) in tx.list::<Version>(key::HISTORY)?.into_iter().rev() {
        let has_expired =
            tx.deletes_expired && version.content.is_none() && version.at.plus(KEPT_AFTER_DELETION) <= tx.at;
        let left = left_by_object.entry(version.object).or_insert(if has_expired {
            0
        } else {
            BoundedTable::VersionsOfObject.limit(MAX_OF_ONE_OBJECT)
        });
        if *left > 0 {
            bytes += tx.read(&key, |value| value.map_or(0, <[u8]>::len));
        }
        if *left == 0 {
            BoundedTable::VersionsOfObject.note_full();
        }
        if *left == 0 || BoundedTable::VersionBytes.overflows(bytes, MAX_VERSION_BYTES) {
            tx.remove(key);
        }
        *left = left.saturating_sub(1);
    }
    Ok(())
}
