//! The public files of a centre's authenticators. They are no part of its store, and travel as records of the copy.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use portcullis_model::auth::{AuthenticatorKey, PublicFiles, UsedFiles};
use serde::{Deserialize, Serialize};

use super::copied::{CopiedChain, CopiedRecord, Position, fingerprint};
use super::following::StagedChange;
use crate::error::StoreError;
use crate::handle::Store;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};

/// A CRL can be larger than a record, and a revocation must not wait long behind one piece.
const PIECE_BYTES: usize = 16 << 10;

pub type FilesByAuthenticator = BTreeMap<AuthenticatorKey, Arc<UsedFiles>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePiece {
    pub(super) owner: AuthenticatorKey,
    pub(super) name: String,
    pub(super) number: u16,
    #[serde(with = "serde_bytes")]
    bytes: Vec<u8>,
}

impl FilePiece {
    /// Where the change of a piece of the same file is staged.
    fn staged_key(&self, number: u16) -> Vec<u8> {
        key::staged(&Position::of(&key::file_piece(&self.owner, &self.name, number)))
    }
}

/// The keys of the staged changes that would take a whole file from an authenticator which stays.
pub(crate) fn staged_file_losses(tx: &Transaction<'_>, copy: &CopiedChain) -> Result<HashSet<Vec<u8>>, ApplyError> {
    let mut losses = HashSet::new();
    for (_, piece) in tx.list::<FilePiece>(key::COPIED_FILES)? {
        let has_owner = piece.owner.chain == copy.scope.chain && copy.order.contains(&piece.owner.id);
        let first: Option<StagedChange> = tx.get(&piece.staged_key(0))?;
        if has_owner && first.is_some_and(|change| change.new.is_none()) {
            losses.insert(piece.staged_key(piece.number));
        }
    }
    Ok(losses)
}

/// The pieces of all public files of one chain.
#[derive(Default)]
pub(super) struct ChainFiles {
    pub(super) records: BTreeMap<Position, CopiedRecord>,
    pub(super) fingerprints: BTreeMap<Position, u64>,
    pub(super) is_incomplete: bool,
}

impl ChainFiles {
    pub(super) fn by_chain(all: &FilesByAuthenticator) -> Result<BTreeMap<String, Arc<Self>>, StoreError> {
        let mut chains = BTreeMap::<String, Self>::new();
        for (owner, used) in all {
            let files = chains.entry(owner.chain.clone()).or_default();
            files.is_incomplete |= used.is_incomplete;
            for (name, content) in &used.files {
                files.add(owner, name, content)?;
            }
        }
        Ok(chains
            .into_iter()
            .map(|(chain, files)| (chain, Arc::new(files)))
            .collect())
    }

    fn add(&mut self, owner: &AuthenticatorKey, name: &str, content: &[u8]) -> Result<(), StoreError> {
        for (number, bytes) in (0..).zip(content.chunks(PIECE_BYTES)) {
            let record = CopiedRecord::FilePiece(Box::new(FilePiece {
                owner: owner.clone(),
                name: name.to_owned(),
                number,
                bytes: bytes.to_vec(),
            }));
            let position = Position::of(&record.key());
            self.fingerprints
                .insert(position.clone(), fingerprint(&record.encode()?));
            self.records.insert(position, record);
        }
        Ok(())
    }
}

impl Store {
    pub(crate) fn files_from_centre(&self, owner: &AuthenticatorKey) -> PublicFiles {
        let view = self.view();
        let mut files = PublicFiles::new();
        for key in view.keys_with(&key::files_of(owner)).unwrap_or_default() {
            if let Ok(Some(piece)) = view.get::<FilePiece>(&key) {
                files.entry(piece.name).or_default().extend(piece.bytes);
            }
        }
        files
    }

    pub fn has_copied_files(&self, owner: &AuthenticatorKey) -> bool {
        self.view()
            .keys_with(&key::files_of(owner))
            .is_ok_and(|pieces| !pieces.is_empty())
    }

    /// The name of a copied file that the next switch would delete.
    pub fn file_lost_by_switch(&self) -> Option<String> {
        let is_lost = |piece: &FilePiece| {
            let staged: Option<StagedChange> = self.get(&piece.staged_key(0));
            staged.is_some_and(|change| change.new.is_none())
        };
        let mut pieces = self.list::<FilePiece>(key::COPIED_FILES).into_iter();
        pieces.find(is_lost).map(|piece| piece.name)
    }
}
