//! What one site gets: the shelves of its scope, and the records that are made for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portcullis_model::auth::{
    AuthenticatorRecord, ChainRules, ClusterSettings, Feature, NoAuthenticator, OnFailure, Timestamp, UserOwner,
};

use super::audience::Audience;
use super::copied::{CopiedChain, CopiedRecord, Position, decision_settings, fingerprint, namespace_checksum};
use super::files::ChainFiles;
use super::index::{ScopeIndex, Shelf};
use super::record::{SiteScope, SiteTerms};
use crate::error::StoreError;

pub(super) struct Selection {
    pub(super) terms: SiteTerms,
    pub(super) shelves: Vec<usize>,
    /// The fingerprints of the chain, its rules and its authenticators.
    pub(super) own: BTreeMap<Position, u64>,
    pub(super) files: Arc<ChainFiles>,
}

/// The users of an authenticator that a login at a site can name, and that the site does not get.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outsiders {
    None,
    Unpinned,
    Pinned,
}

impl Selection {
    pub(super) fn new(index: &ScopeIndex, terms: &SiteTerms, version: u32) -> Result<Self, StoreError> {
        let mut selection = Self {
            terms: terms.clone(),
            shelves: Vec::new(),
            own: BTreeMap::new(),
            files: Arc::default(),
        };
        if Feature::UnattendedSites.is_in(version)
            && let Some(files) = index.files.get(&terms.scope.chain)
        {
            selection.files = Arc::clone(files);
        }
        for (number, shelf) in index.shelves.iter().enumerate() {
            if !shelf.fingerprints.is_empty() && shelf.audience.has(&terms.scope) {
                selection.shelves.push(number);
            }
        }
        for record in index.records_made_for(terms, version) {
            let position = Position::of(&record.key());
            selection.own.insert(position, fingerprint(&record.encode()?));
        }
        Ok(selection)
    }
}

impl ScopeIndex {
    pub(super) fn records_made_for(&self, terms: &SiteTerms, version: u32) -> Vec<CopiedRecord> {
        let scope = &terms.scope;
        let all = self.decoded.authenticators.iter();
        let authenticators: Vec<_> = all.filter(|record| record.key.chain == scope.chain).collect();
        let mut chain = CopiedChain {
            scope: scope.clone(),
            max_offline_ms: terms.max_offline_ms,
            order: authenticators.iter().map(|record| record.key.id.clone()).collect(),
            lacking_users: Vec::new(),
            with_all_pins: Vec::new(),
            namespaces: self.namespace_checksums(&scope.chain),
            settings: ClusterSettings {
                // The listener of a broker can have a chain at the centre that the site lacks, so no chain may be open.
                no_authenticator: NoAuthenticator::Deny,
                ..decision_settings(&self.decoded.settings)
            },
        };
        for record in &authenticators {
            let outsiders = self.outsiders(scope, record);
            if outsiders != Outsiders::None {
                chain.lacking_users.push(record.key.id.clone());
            }
            if outsiders == Outsiders::Unpinned
                && record.checks_certificates()
                && Feature::UnattendedSites.is_in(version)
            {
                chain.with_all_pins.push(record.key.id.clone());
            }
        }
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

    fn outsiders(&self, scope: &SiteScope, record: &AuthenticatorRecord) -> Outsiders {
        if !scope.can_lack_users_of(record) {
            return Outsiders::None;
        }
        let can_be_named = |owner: &UserOwner| {
            // Also for a tenant, a certificate is compared with the users without a namespace.
            let is_compared = record.checks_certificates() && owner.namespace().is_empty();
            let is_own = owner.chain() == scope.chain && owner.authenticator_id() == record.key.id;
            is_own && (is_compared || scope.has_namespace(owner.namespace()))
        };
        let on_shelf = |shelf: &Shelf| match &shelf.audience {
            Audience::Users { owner, groups, .. } if !can_be_named(owner) || scope.has_user(owner, groups) => {
                Outsiders::None
            }
            Audience::Users { are_pinned: true, .. } => Outsiders::Pinned,
            Audience::Users { .. } => Outsiders::Unpinned,
            Audience::RuleSets { .. } | Audience::Namespace(_) => Outsiders::None,
        };
        self.filled_shelves().map(on_shelf).max().unwrap_or(Outsiders::None)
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
