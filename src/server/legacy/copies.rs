//! The three requests with which releases up to 0.3.0 copy their state. A cluster uses them until it is finalised.

use futures_util::future::join3;
use portcullis_cluster::{CacheCursor, request};
use portcullis_model::auth::{
    CachePages, CopyCursor, CopyPage, Feature, LoginCursor, LoginPage, Origin, PageLimits, Relayed,
};
use portcullis_store::Store;

use crate::login::caches::LoginCaches;
use crate::login::copies::links::{ClusterLinks, PageRequest};
use crate::permissions::table::LoginTable;

impl LoginCaches {
    /// The next grants and verified passwords for another node.
    pub fn pages(&self, mut cursor: CacheCursor) -> CachePages {
        // Positions begin at 0 again after a restart.
        if cursor.run != self.run.0 {
            cursor.grants = 0;
            cursor.passwords = 0;
        }
        let with_copies = !cursor.has_copies;
        let passwords = &self.passwords;
        CachePages {
            run: self.run.0,
            grants: self.memory.grants.0.page(cursor.grants, with_copies),
            passwords: passwords
                .is_shared
                .then(|| passwords.verified.page(cursor.passwords, with_copies)),
        }
    }

    /// The next remembered logins for another node, and the run of this one.
    pub fn login_page(&self, store: &Store, cursor: &LoginCursor) -> Result<(u64, LoginPage), String> {
        self.require_key(store, &cursor.key_id)?;
        let position = if cursor.run == self.run.0 { cursor.position } else { 0 };
        Ok((self.run.0, self.memory.table.page(position, !cursor.has_copies)))
    }
}

impl ClusterLinks<'_> {
    /// Makes one page of the three answers. Release 0.1.0 knows only the first request, and 0.2.0 the first two.
    pub(crate) async fn read_released(self, asked: PageRequest) -> Result<CopyPage, String> {
        let PageRequest {
            node,
            request,
            has_copies,
            timeout,
        } = asked;
        let cursor = request.cursor;
        let of_caches = CacheCursor {
            run: cursor.run.0,
            grants: cursor.grants,
            passwords: cursor.passwords,
            has_copies,
        };
        let of_logins = LoginCursor {
            key_id: request.key_id,
            run: cursor.run.0,
            position: cursor.logins,
            has_copies,
        };
        let read_logins = async {
            if !self.store.has(Feature::Tickets) {
                return None;
            }
            self.send(node, request::ReadLogins { cursor: of_logins }, timeout)
                .await
                .ok()
        };
        let (caches, guesses, logins) = join3(
            self.send(node, request::ReadCaches { cursor: of_caches }, timeout),
            self.send(node, request::ReadGuesses { cursor: cursor.guesses }, timeout),
            read_logins,
        )
        .await;

        let mut page = page_of_caches(caches?, cursor);
        if let Ok(guesses) = guesses {
            page.next.guesses = guesses.next;
            page.has_more |= guesses.has_more;
            page.guess_state = guesses.events;
        }
        if let Some((run, logins)) = logins
            && run == page.next.run.0
        {
            page.has_same_key = true;
            page.next.logins = logins.next;
            page.has_more |= logins.has_more;
            page.logins = logins.entries.into_iter().map(Relayed::of_unknown_origin).collect();
        }
        Ok(page)
    }
}

fn page_of_caches(caches: CachePages, cursor: CopyCursor) -> CopyPage {
    let mut page = CopyPage {
        next: cursor.of_run(Origin(caches.run)),
        has_more: caches.grants.has_more,
        ..CopyPage::default()
    };
    page.next.grants = caches.grants.next;
    page.grants = caches.grants.into_entries();
    if let Some(passwords) = caches.passwords {
        page.next.passwords = passwords.next;
        page.has_more |= passwords.has_more;
        page.passwords = passwords.into_entries();
    }
    page
}

impl LoginTable {
    /// Like [`Self::read`], in the form of release 0.3.0, which the saved file has too.
    pub(crate) fn page(&self, from: u64, with_copies: bool) -> LoginPage {
        let page = self.read(from, PageLimits::released(with_copies));
        LoginPage {
            next: page.next,
            has_more: page.has_more,
            entries: page.into_entries(),
        }
    }
}
