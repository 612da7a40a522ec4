//! Bans, and disabled or deleted users, hold at a site before the update that has them is complete.
//!
//! They only take rights away. A deleted user is disabled until the switch, because its name must not reach a later authenticator.

use portcullis_model::auth::{Ban, Moment, UserKey, UserRecord};
use serde::{Deserialize, Serialize};

use super::bans::{own_ban, write_both_bans};
use super::copied::{CENTRE_AUTHOR, CopiedRecord, Position, fingerprint};
use super::following::CopyMark;
use super::record::SiteScope;
use crate::command::user_place;
use crate::error::StoreError;
use crate::handle::Store;
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};

/// A record that was changed early has this fingerprint, and its copy has this digest. So both differ from each state of the centre.
pub const CHANGED_EARLY: u64 = 1;
/// The centre reads its revocations in steps of this many.
const STEP: usize = 100;
/// A tag has the bucket of its key in front of this many bits of a hash.
const HASH_BITS: u32 = 48;

/// What a centre has revoked in a scope, as far as it still holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentRevocations {
    /// The encoded bans.
    pub bans: Vec<Vec<u8>>,
    /// A deleted user can have been in another group, so the site gets tags in place of names.
    pub users: Vec<u64>,
    /// The next ones begin after this revision.
    pub until: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlyRevocation {
    User(UserKey),
    Ban(Box<Ban>),
}

fn tag_of(key: &[u8]) -> u64 {
    (u64::from(Position::of(key).bucket) << HASH_BITS) | (fingerprint(key) >> (u64::BITS - HASH_BITS))
}

impl SentRevocations {
    pub fn bytes(&self) -> usize {
        self.bans.iter().map(Vec::len).sum::<usize>() + size_of_val(self.users.as_slice())
    }
}

impl Store {
    /// At a centre: the revocations after a revision, up to about this size. Blocking.
    pub fn revocations_for_site(
        &self,
        scope: &SiteScope,
        after: u64,
        max_bytes: usize,
    ) -> Result<SentRevocations, StoreError> {
        let mut sent = SentRevocations {
            until: after,
            ..SentRevocations::default()
        };
        loop {
            let page = self.revocations_after(sent.until, STEP);
            sent.until = page.revision;
            for revocation in &page.revocations {
                self.add_revocation(&mut sent, scope, &revocation.revoked)?;
            }
            if page.revocations.len() < STEP || sent.bytes() >= max_bytes {
                return Ok(sent);
            }
        }
    }

    fn add_revocation(
        &self,
        sent: &mut SentRevocations,
        scope: &SiteScope,
        revoked: &Revoked,
    ) -> Result<(), StoreError> {
        let view = self.view();
        match revoked {
            Revoked::User(user) if scope.has_user(&user.owner(), &scope.groups) => {
                let key = user_place(user);
                if view.get::<UserRecord>(&key)?.is_none_or(|user| user.disabled) {
                    sent.users.push(tag_of(&key));
                }
            }
            Revoked::Ban { namespace, subject } if namespace.is_empty() || scope.has_namespace(namespace) => {
                let key = key::ban(namespace, subject);
                if let Some(bytes) = view.read(&key, |bytes| bytes.map(<[u8]>::to_vec)) {
                    sent.bans
                        .push(CopiedRecord::of_stored(&key, &bytes, &view.decoded.load())?.encode()?);
                }
            }
            Revoked::User(_) | Revoked::Ban { .. } | Revoked::Owner(_) => {}
        }
        Ok(())
    }

    /// At a site: those of the revocations that concern its copy. What it cannot read waits for the update. Blocking.
    pub fn early_revocations(&self, sent: &SentRevocations) -> Vec<EarlyRevocation> {
        let mut found = Vec::new();
        for bytes in &sent.bans {
            if let Ok(CopiedRecord::Ban(ban)) = CopiedRecord::decode(bytes) {
                found.push(EarlyRevocation::Ban(ban));
            }
        }
        for tag in &sent.users {
            let [high, low, ..] = tag.to_be_bytes();
            let bucket = [key::COPY_MARKS, high, low];
            let marks = self.view().keys_with(&bucket).unwrap_or_default();
            let mut keys = marks.iter().filter_map(|mark| mark.strip_prefix(&bucket));
            let user = keys.find(|key| tag_of(key) == *tag).and_then(key::to_user);
            found.extend(user.map(EarlyRevocation::User));
        }
        found
    }
}

impl EarlyRevocation {
    pub(crate) fn apply(&self, tx: &mut Transaction<'_>) -> Result<(), ApplyError> {
        match self {
            Self::User(user) => disable(tx, user),
            Self::Ban(ban) => add_ban(tx, ban),
        }
    }
}

fn disable(tx: &mut Transaction<'_>, user_key: &UserKey) -> Result<(), ApplyError> {
    let key = user_place(user_key);
    let mark_key = key::copy_mark(&Position::of(&key));
    let (Some(mut mark), Some(mut user)) = (tx.get::<CopyMark>(&mark_key)?, tx.get::<UserRecord>(&key)?) else {
        return Ok(());
    };
    if user.disabled {
        return Ok(());
    }
    // The switch ends the logins for good if the centre has done so.
    user.valid_from = user.logins_valid_from();
    user.disabled = true;
    user.revision = tx.index;
    user.updated_at = tx.at;
    tx.set(key, Some(value::encode_for(tx.version, &user)?));
    mark.fingerprint = CHANGED_EARLY;
    tx.put("user", mark_key, &mark)?;
    Ok(revocations::record(
        tx,
        RevocationCause::UserDisabled,
        Revoked::User(user_key.clone()),
    )?)
}

/// An earlier ban of the same name does not get shorter.
fn add_ban(tx: &mut Transaction<'_>, ban: &Ban) -> Result<(), ApplyError> {
    let key = key::ban(&ban.namespace, &ban.subject);
    let mark_key = key::copy_mark(&Position::of(&key));
    let longest = match tx.get::<CopyMark>(&mark_key)?.and_then(|mark| mark.centre_ban) {
        Some(earlier) => ban.clone().merged_with(&earlier).filter(|merged| *merged != *earlier),
        None => Some(ban.clone()),
    };
    let Some(longest) = longest else { return Ok(()) };
    let own = own_ban(tx, &key)?.filter(|own| own.created_by != CENTRE_AUTHOR);
    let mark = CopyMark {
        fingerprint: CHANGED_EARLY,
        logins_from: Moment::default(),
        centre_ban: Some(Box::new(longest)),
        own_ban: own.map(Box::new),
    };
    write_both_bans(tx, key, &mark)?;
    tx.put("ban", mark_key, &mark)?;
    let Ban { namespace, subject, .. } = ban.clone();
    Ok(revocations::record(
        tx,
        RevocationCause::Banned,
        Revoked::Ban { namespace, subject },
    )?)
}
