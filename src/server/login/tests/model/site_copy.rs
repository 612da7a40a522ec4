//! Copies the scope of a site from one store to another, page by page and without a network.

use portcullis_model::auth::UserKey;
use portcullis_store::command::{self, CopyStep};
use portcullis_store::sites::{CopyDraft, CopyState, ScopeIndex, SiteRecord, SiteTerms};
use portcullis_store::{NEWEST_VERSION, SecretText, Store};

use crate::login::tests::node::TestNode;

/// A page has about two records.
const PAGE_BYTES: usize = 300;

pub(super) struct SiteCopier {
    index: ScopeIndex,
    pub(super) site: SiteRecord,
    /// Where the next page begins.
    from: Vec<u8>,
    draft: CopyDraft,
}

impl SiteCopier {
    /// Only the authenticator of tokens has a secret.
    pub(super) fn new(centre: &Store, site: &TestNode, terms: SiteTerms) -> Self {
        site.write(command::Follow {
            site: "plant-7".to_owned(),
            endpoints: vec!["https://centre:7600".to_owned()],
            credentials: SecretText::new("{}"),
            replaces_chain: false,
        });
        Self {
            index: ScopeIndex::build(centre, |record| record.mechanism == "jwt").unwrap(),
            site: SiteRecord {
                terms,
                ..SiteRecord::default()
            },
            from: Vec::new(),
            draft: CopyDraft::load(&site.store),
        }
    }

    /// The users of the site's chain, also those outside its scope.
    pub(super) fn users_of_centre(&mut self) -> Vec<UserKey> {
        let mut whole = SiteRecord {
            name: "whole".to_owned(),
            ..SiteRecord::default()
        };
        whole.terms.scope.chain.clone_from(&self.site.terms.scope.chain);
        self.index.refresh().unwrap();
        self.index.users(&whole, usize::MAX).1
    }

    /// Forgets how far the copy was, as a restart of the site does.
    pub(super) fn restart(&mut self, site: &Store) {
        let draft = CopyDraft::load(site);
        assert_eq!(
            draft.digest(),
            self.draft.digest(),
            "the store has lost a staged change"
        );
        self.draft = draft;
        self.from.clear();
    }

    /// Returns whether the site has switched.
    pub(super) fn copy_page(&mut self, site: &TestNode) -> bool {
        self.index.refresh().unwrap();
        let records = self.index.summary(&self.site, NEWEST_VERSION).unwrap().records;
        let request = self.draft.request(records, self.from.clone(), PAGE_BYTES);
        let page = self.index.page(&self.site, NEWEST_VERSION, &request).unwrap();
        let changes = self.draft.take_page(&page, |_| true).unwrap();
        let is_complete = self.draft.digest() == page.scope.digest;
        site.write(command::UpdateCopy {
            changes,
            step: if is_complete { CopyStep::Switch } else { CopyStep::Keep },
            state: CopyState::default(),
            revocations: Vec::new(),
        });
        self.from = page.next.unwrap_or_default();
        is_complete
    }

    pub(super) fn copy_all(&mut self, site: &TestNode) {
        assert!(
            (0..1000).any(|_| self.copy_page(site)),
            "the pages do not lead to the digest"
        );
    }
}
