//! Makes a page for another node, and adds the page of another node.

use portcullis_model::auth::{CopyPage, CopyRequest, LoginEntry, PageLimits, Relayed, WantedOrigins};
use portcullis_store::Store;

use super::pace::MAX_PAGE_BYTES;
use crate::login::caches::LoginCaches;

impl LoginCaches {
    pub fn copies_for(&self, store: &Store, request: &CopyRequest) -> CopyPage {
        self.peers.note_request(request.node, request.run);
        let limits = PageLimits {
            origins: WantedOrigins::AllExcept(&request.skipped),
            max_bytes: request.max_bytes.min(MAX_PAGE_BYTES),
        };
        let mut page = CopyPage {
            next: request.cursor.of_run(self.run),
            has_same_key: self.require_key(store, &request.key_id).is_ok(),
            ..CopyPage::default()
        };

        if page.has_same_key {
            let logins = self.memory.table.read(page.next.logins, limits);
            page.next.logins = logins.next;
            page.has_more |= logins.has_more;
            page.logins = logins.entries;
        }

        let grants = self.memory.grants.0.read(page.next.grants, limits);
        page.next.grants = grants.next;
        page.has_more |= grants.has_more;
        page.grants = grants.entries;

        if self.passwords.is_shared {
            let passwords = self.passwords.verified.read(page.next.passwords, limits);
            page.next.passwords = passwords.next;
            page.has_more |= passwords.has_more;
            page.passwords = passwords.entries;
        }

        let guesses = self.guesses.read(page.next.guesses, limits);
        page.next.guesses = guesses.next;
        page.has_more |= guesses.has_more;
        page.guess_state = guesses.state;
        page.guess_events = guesses.events;
        page
    }

    /// `key_id` is that of the request. The key can have changed since, after a node was compromised.
    pub(super) fn merge(&self, store: &Store, key_id: &str, page: CopyPage) {
        let now = self.clock.now();
        if self.require_key(store, key_id).is_ok() {
            self.memory.table.merge(page.logins, now);
        }
        self.memory.grants.0.merge(page.grants, now);
        if self.passwords.is_shared {
            self.passwords.verified.merge(page.passwords, now);
        }
        self.guesses.merge(page.guess_state);
        self.guesses.merge_events(page.guess_events);
    }

    /// Takes the logins that another node has sent without being asked.
    pub fn add_logins(&self, store: &Store, key_id: &str, entries: Vec<LoginEntry>) -> Result<(), String> {
        self.require_key(store, key_id)?;
        let copies = entries.into_iter().map(Relayed::of_unknown_origin);
        self.memory.table.merge(copies.collect(), self.clock.now());
        Ok(())
    }

    pub(crate) fn require_key(&self, store: &Store, key_id: &str) -> Result<(), String> {
        if self.memory.key(store).is_none_or(|key| key.id != key_id) {
            return Err("this node has another key for tickets".to_owned());
        }
        Ok(())
    }
}
