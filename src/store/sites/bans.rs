//! A site and its centre can ban the same name. The mark of the record keeps both bans, and the record is what holds together.

use portcullis_model::auth::Ban;

use super::copied::{CENTRE_AUTHOR, Position};
use super::following::{CopyMark, copy_refusal};
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};

fn mark_key(key: &[u8]) -> Vec<u8> {
    key::copy_mark(&Position::of(key))
}

/// The ban with this key that this cluster has added itself.
pub(crate) fn own_ban(tx: &Transaction<'_>, key: &[u8]) -> Result<Option<Ban>, ApplyError> {
    match tx.get::<CopyMark>(&mark_key(key))? {
        Some(mark) => Ok(mark.own_ban.map(|ban| *ban)),
        None => Ok(tx.get(key)?),
    }
}

/// Stores a ban of this cluster, or removes it. `field` is blamed if the ban is too large.
pub(crate) fn set_own_ban(
    tx: &mut Transaction<'_>,
    field: &'static str,
    key: Vec<u8>,
    ban: Option<&Ban>,
) -> Result<(), ApplyError> {
    if let Some(mut mark) = tx.get::<CopyMark>(&mark_key(&key))? {
        mark.own_ban = ban.cloned().map(Box::new);
        tx.put(field, mark_key(&key), &mark)?;
        return write_both_bans(tx, key, &mark);
    }
    match ban {
        Some(ban) => tx.put(field, key, ban)?,
        None => tx.remove(key),
    }
    Ok(())
}

/// Refuses to lift a ban that would still hold, because the centre has it.
pub(crate) fn require_no_ban_of_centre(tx: &Transaction<'_>, key: &[u8]) -> Result<(), ApplyError> {
    let of_centre = tx.get::<CopyMark>(&mark_key(key))?.and_then(|mark| mark.centre_ban);
    if of_centre.is_some_and(|ban| ban.is_active(tx.at)) {
        return Err(copy_refusal(tx, "this ban".to_owned()));
    }
    Ok(())
}

/// Writes the record of a ban from its mark.
pub(crate) fn write_both_bans(tx: &mut Transaction<'_>, key: Vec<u8>, mark: &CopyMark) -> Result<(), ApplyError> {
    let of_centre = mark.centre_ban.as_deref().map(|ban| Ban {
        created_by: CENTRE_AUTHOR.to_owned(),
        ..ban.clone()
    });
    let ban = match (of_centre, mark.own_ban.as_deref()) {
        (Some(of_centre), Some(own)) => Some(of_centre.merged_with(own).unwrap_or_else(|| own.clone())),
        (of_centre, own) => of_centre.or_else(|| own.cloned()),
    };
    let bytes = ban.map(|ban| value::encode_for(tx.version, &ban)).transpose()?;
    tx.set(key, bytes);
    Ok(())
}
