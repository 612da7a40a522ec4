//! Remembers at a site which sessions have a subscription that needs a rule source.
//!
//! A site can be without a source for weeks, so it admits devices with the rules before it. But Mosquitto deletes each message that
//! it cannot get allowed, so these sessions must stay offline, where their messages queue. Mosquitto does not say what a restored
//! session has subscribed to. The marks are entries in the table of remembered logins, so they outlast a restart.

use std::time::Duration;

use portcullis_model::auth::{Access, ClientNames, ClientRules, LoginEntry, LoginEntryKey, SourceReply, Timestamp};

use super::least::ClientPermissions;
use super::memory::LoginMemory;
use super::remembered::KEPT_FOR;
use super::table::digest;

/// The mark of a session that is in use is written again this often.
const RENEWED_AFTER: Duration = Duration::from_secs(60);
/// An entry without this byte overrides the mark on the other nodes.
const MARK: [u8; 1] = [0];

fn key_of(client_id: &str) -> LoginEntryKey {
    LoginEntryKey {
        names: digest(&[b"source subscriber", client_id.as_bytes()]),
        operator: 0,
        client: 0,
    }
}

impl LoginMemory {
    /// Also keeps the mark for longer.
    pub(crate) fn is_source_subscriber(&self, client_id: &str, now: Timestamp) -> bool {
        let Some(mark) = self.mark_of(client_id, now).filter(|entry| entry.bytes == MARK) else {
            return false;
        };
        if mark.written_at.plus(RENEWED_AFTER) <= now {
            self.set_source_subscriber(client_id, true, now);
        }
        true
    }

    pub(crate) fn set_source_subscriber(&self, client_id: &str, is_subscriber: bool, now: Timestamp) {
        let written_at = match self.mark_of(client_id, now) {
            Some(old) => now.max(Timestamp(old.written_at.0 + 1)),
            None if is_subscriber => now,
            None => return,
        };
        let entry = LoginEntry {
            key: key_of(client_id),
            bytes: if is_subscriber { MARK.to_vec() } else { Vec::new() },
            written_at,
            kept_until: now.plus(KEPT_FOR),
        };
        self.table.put(entry, now);
    }

    fn mark_of(&self, client_id: &str, now: Timestamp) -> Option<LoginEntry> {
        self.table.find(key_of(client_id).names, None, now).into_iter().next()
    }
}

impl ClientPermissions {
    /// The rules as they are while no server of a source answers.
    pub(super) fn rules_without_servers(&self) -> Vec<ClientRules> {
        let mut all = self.rules.clone();
        for step in all.iter_mut().flat_map(|rules| &mut rules.sources) {
            // Only a source without a server gives an answer that never ends.
            if !matches!(step.reply, Ok(SourceReply::ForClient { valid_for: None, .. })) {
                step.reply = Ok(SourceReply::NeedsTopic);
            }
        }
        all
    }

    pub(crate) fn needs_server_for(&self, access: &Access, names: ClientNames<'_>) -> bool {
        let is_allowed = |rules: &ClientRules| rules.decide(access, names).denial.is_none();
        !self.rules_without_servers().iter().all(is_allowed)
    }
}
