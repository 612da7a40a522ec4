//! What one site gets: the shelves of its scope, and the records that are made for it.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_model::auth::{
    AuthenticatorRecord, ChainRules, ClusterSettings, NoAuthenticator, OnFailure, Timestamp, UserOwner,
};

use super::audience::Audience;
use super::copied::{CopiedChain, CopiedRecord, Position, decision_settings, fingerprint, namespace_checksum};
use super::index::{ScopeIndex, Shelf};
use super::record::{SiteScope, SiteTerms};
use crate::error::StoreError;

pub(super) struct Selection {
    pub(super) terms: SiteTerms,
    pub(super) shelves: Vec<usize>,
    /// The fingerprints of the chain, its rules and its authenticators.
    pub(super) own: BTreeMap<Position, u64>,
}

impl Selection {
    pub(super) fn new(index: &ScopeIndex, terms: &SiteTerms) -> Result<Self, StoreError> {
        let mut selection = Self {
            terms: terms.clone(),
            shelves: Vec::new(),
            own: BTreeMap::new(),
        };
        for (number, shelf) in index.shelves.iter().enumerate() {
            if !shelf.fingerprints.is_empty() && shelf.audience.has(&terms.scope) {
                selection.shelves.push(number);
            }
        }
        for record in index.records_made_for(terms) {
            let position = Position::of(&record.key());
            selection.own.insert(position, fingerprint(&record.encode()?));
        }
        Ok(selection)
    }
}

impl ScopeIndex {
    pub(super) fn records_made_for(&self, terms: &SiteTerms) -> Vec<CopiedRecord> {
        let scope = &terms.scope;
        let all = self.decoded.authenticators.iter();
        let authenticators: Vec<_> = all.filter(|record| record.key.chain == scope.chain).collect();
        let lacking = authenticators.iter().filter(|record| self.lacks_users(scope, record));
        let chain = CopiedChain {
            scope: scope.clone(),
            max_offline_ms: terms.max_offline_ms,
            order: authenticators.iter().map(|record| record.key.id.clone()).collect(),
            lacking_users: lacking.map(|record| record.key.id.clone()).collect(),
            namespaces: self.namespace_checksums(&scope.chain),
            settings: ClusterSettings {
                // The listener of a broker can have a chain at the centre that the site lacks, so no chain may be open.
                no_authenticator: NoAuthenticator::Deny,
                ..decision_settings(&self.decoded.settings)
            },
        };
        let mut records = vec![CopiedRecord::Chain(Box::new(chain))];
        if let Some(rules) = self.decoded.chain_rules.get(&scope.chain) {
            let rules = ChainRules {
                revision: 0,
                updated_at: Timestamp::default(),
                updated_by: String::new(),
                ..ChainRules::clone(rules)
            };
            records.push(CopiedRecord::ChainRules(scope.chain.clone(), Box::new(rules)));
        }
        records.extend(
            authenticators
                .iter()
                .map(|record| self.authenticator_for(terms, record)),
        );
        records
    }

    fn authenticator_for(&self, terms: &SiteTerms, record: &AuthenticatorRecord) -> CopiedRecord {
        let key = &record.key;
        let mut copy = AuthenticatorRecord {
            // A site can lack a secret, a file or the line to a backend. The centre has them, and could deny the client.
            on_failure: OnFailure::Deny,
            revision: 0,
            updated_at: Timestamp::default(),
            updated_by: String::new(),
            ..record.clone()
        };
        if self.with_secrets.contains(key) && !terms.secrets_of.contains(&key.id) {
            AuthenticatorRecord::WITHHELD.clone_into(&mut copy.settings);
        }
        let states = self.decoded.authenticator_states.get(&key.chain);
        let state = states.and_then(|states| states.get(&key.id));
        CopiedRecord::Authenticator(Box::new(copy), state.map(|state| state.valid_from).unwrap_or_default())
    }

    /// Whether a login at the site can name a user of this authenticator that the site does not get.
    fn lacks_users(&self, scope: &SiteScope, record: &AuthenticatorRecord) -> bool {
        let can_be_named = |owner: &UserOwner| {
            // Also for a tenant, a certificate is compared with the users without a namespace.
            let is_compared = record.mechanism == "certificate" && owner.namespace().is_empty();
            let is_own = owner.chain() == scope.chain && owner.authenticator_id() == record.key.id;
            is_own && (is_compared || scope.has_namespace(owner.namespace()))
        };
        let is_lacking = |shelf: &Shelf| match &shelf.audience {
            Audience::Users { owner, groups } => can_be_named(owner) && !scope.has_user(owner, groups),
            Audience::RuleSets { .. } | Audience::Namespace(_) => false,
        };
        scope.is_partial() && self.filled_shelves().any(is_lacking)
    }

    fn namespace_checksums(&self, chain: &str) -> Vec<u32> {
        let of_records = self.filled_shelves().filter_map(|one| one.audience.namespace_in(chain));
        let keys = self.decoded.operators.values();
        let of_keys = keys.filter_map(|key| key.scope.namespace.as_deref());
        let names = of_records.chain(of_keys).filter(|name| !name.is_empty());
        let checksums: BTreeSet<_> = names.map(namespace_checksum).collect();
        checksums.into_iter().collect()
    }

    fn filled_shelves(&self) -> impl Iterator<Item = &Shelf> {
        self.shelves.iter().filter(|shelf| !shelf.fingerprints.is_empty())
    }
}
