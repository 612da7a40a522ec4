//! Finds the deleted API key from which a secret descends.
//!
//! A key has its maker in its own record. For a password or the token of a site, only the record of the change says who has set it,
//! so after that record is gone, the creator of the account or the last editor of the site counts.

use std::collections::HashMap;

use portcullis_store::sites::SiteRecord;
use portcullis_store::{AccountRecord, ChangeAction, KeyHandover};

use super::service::OperatorService;
use crate::admin::key_holders::colleagues::{MAX_GUESSED_STEPS, handover_at, is_generated_key_id};

/// Who has set the passwords of accounts and the tokens of sites, by their names. The latest comes first.
#[derive(Default)]
pub(super) struct RecordedMakers {
    of_passwords: HashMap<String, Vec<KeyHandover>>,
    of_tokens: HashMap<String, Vec<KeyHandover>>,
}

impl RecordedMakers {
    /// The maker of an invitation counts as having set the password that was chosen with it. `None` if no record says who has set it.
    pub(super) fn of_password(&self, account: &AccountRecord) -> Option<KeyHandover> {
        if account.lacks_password {
            return None;
        }
        if account.password_changed_at == account.created_at {
            return Some(creation_of(account));
        }
        let makers = self.of_passwords.get(&account.name.to_ascii_lowercase())?;
        let period = account.created_at..=account.password_changed_at;
        makers.iter().find(|maker| period.contains(&maker.at)).cloned()
    }

    /// `age` is 0 for the present token, and 1 for the previous one.
    pub(super) fn of_token(&self, site: &SiteRecord, age: usize) -> Option<KeyHandover> {
        let recorded = self.of_tokens.get(&site.name).map_or(&[][..], Vec::as_slice);
        if let Some(maker) = recorded.get(age).filter(|maker| maker.at >= site.created_at) {
            return Some(maker.clone());
        }
        let is_first_token = age == 1 || site.previous_key.is_none();
        is_first_token.then(|| KeyHandover {
            to: site.updated_by.clone(),
            at: site.updated_at,
        })
    }
}

pub(super) fn creation_of(account: &AccountRecord) -> KeyHandover {
    KeyHandover {
        to: account.created_by.clone(),
        at: account.created_at,
    }
}

impl OperatorService {
    pub(super) fn recorded_makers(&self) -> RecordedMakers {
        let actions = [
            ChangeAction::ChangedAccount,
            ChangeAction::InvitedAccount,
            ChangeAction::CreatedSite,
            ChangeAction::RotatedKeyOfSite,
        ];
        let mut makers = RecordedMakers::default();
        for change in self.context.store.changes_containing(&actions.map(ChangeAction::text)) {
            let summary = change.summary;
            let list = match ChangeAction::of(&summary.action) {
                Some(ChangeAction::ChangedAccount) if summary.detail.contains("invitation") => continue,
                Some(ChangeAction::ChangedAccount) if !summary.detail.contains("password") => continue,
                Some(ChangeAction::ChangedAccount | ChangeAction::InvitedAccount) => {
                    makers.of_passwords.entry(summary.name.to_ascii_lowercase())
                }
                Some(ChangeAction::CreatedSite | ChangeAction::RotatedKeyOfSite) => {
                    makers.of_tokens.entry(summary.name)
                }
                _ => continue,
            };
            list.or_default().push(KeyHandover {
                to: change.by,
                at: change.at,
            });
        }
        makers
    }

    /// Follows the keys that have made each other, and returns the id of the first that is deleted.
    pub(super) fn deleted_key_behind(&self, mut handover: KeyHandover) -> Option<String> {
        for _ in 0..MAX_GUESSED_STEPS {
            let Some(maker) = self.context.store.operator(&handover.to) else {
                let is_key = is_generated_key_id(&handover.to) && self.context.store.account(&handover.to).is_none();
                return is_key.then_some(handover.to);
            };
            handover = handover_at(&maker, handover.at);
        }
        None
    }
}
