//! What the two saved files have.

use std::time::Duration;

use portcullis_model::auth::{CacheEntry, GuessCursor, GuessEvent, LoginEntry, PageLimits};
use serde::{Deserialize, Serialize};

use super::file::SavedContent;
use crate::login::caches::LoginCaches;
use crate::permissions::Purpose;

/// The remembered logins, and the known clients of the guess limits.
#[derive(Default)]
pub(super) struct Logins {
    next_login: u64,
    next_guess: GuessCursor,
    /// One save reads all logins once, and then all guesses. So it ends, however many come meanwhile.
    stage: Stage,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Logins,
    Guesses,
    Done,
}

#[derive(Serialize, Deserialize)]
pub(super) enum LoginsPart {
    Logins(Vec<LoginEntry>),
    KnownClients(Vec<GuessEvent>),
}

impl SavedContent for Logins {
    const FILE_NAME: &str = "logins-1";
    const PURPOSE: Purpose = Purpose::SavedLogins;
    const MAX_AGE: Duration = Duration::MAX;

    type Part = LoginsPart;

    fn restore(part: LoginsPart, caches: &LoginCaches) {
        match part {
            LoginsPart::Logins(entries) => {
                let now = caches.clock.now();
                for entry in entries {
                    caches.memory.table.put(entry, now);
                }
            }
            LoginsPart::KnownClients(events) => caches.guesses.merge(events),
        }
    }

    fn next_part(&mut self, caches: &LoginCaches) -> Option<LoginsPart> {
        while self.stage == Stage::Logins {
            let page = caches.memory.table.page(self.next_login, true);
            self.next_login = page.next;
            if !page.has_more {
                self.stage = Stage::Guesses;
            }
            if !page.entries.is_empty() {
                return Some(LoginsPart::Logins(page.entries));
            }
        }
        while self.stage == Stage::Guesses {
            let mut page = caches.guesses.page(self.next_guess);
            self.next_guess = page.next;
            if !page.has_more {
                self.stage = Stage::Done;
            }
            // The other events depend on passwords.
            page.events.retain(|event| matches!(event, GuessEvent::Known { .. }));
            if !page.events.is_empty() {
                return Some(LoginsPart::KnownClients(page.events));
            }
        }
        self.stage = Stage::Logins;
        None
    }
}

/// The verified passwords of built-in users. Each is a keyed hash of the password and its stored hash, with its expiry.
#[derive(Default)]
pub(super) struct Passwords {
    next: u64,
}

impl SavedContent for Passwords {
    const FILE_NAME: &str = "passwords-1";
    const PURPOSE: Purpose = Purpose::SavedPasswords;
    const MAX_AGE: Duration = Duration::from_secs(3600);

    type Part = Vec<CacheEntry<()>>;

    fn restore(part: Self::Part, caches: &LoginCaches) {
        part.iter().for_each(|entry| caches.passwords.restore(entry));
    }

    fn next_part(&mut self, caches: &LoginCaches) -> Option<Self::Part> {
        let saved = caches.passwords.saved.as_ref()?;
        let now = caches.clock.now();
        loop {
            let page = saved.read(self.next, PageLimits::released(true));
            self.next = page.next;
            let has_more = page.has_more;
            let mut entries = page.into_entries();
            entries.retain(|entry| now < entry.expires_at());
            if !entries.is_empty() {
                return Some(entries);
            }
            if !has_more {
                return None;
            }
        }
    }
}
