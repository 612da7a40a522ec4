//! An authenticated operator.

use portcullis_model::auth::KeyScope;
use portcullis_store::{Role, SecretHash};

/// An authenticated operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Caller {
    /// The operator's id, or the account's name.
    pub id: String,
    pub role: Role,
    pub scope: KeyScope,
    pub kind: CallerKind,
}

/// How an operator has authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerKind {
    Account,
    ApiKey { secret_hash: SecretHash },
}

impl Caller {
    pub(in crate::admin) fn account(name: String, role: Role) -> Self {
        Self {
            id: name,
            role,
            scope: KeyScope::default(),
            kind: CallerKind::Account,
        }
    }

    pub(in crate::admin) fn is_key(&self) -> bool {
        matches!(self.kind, CallerKind::ApiKey { .. })
    }

    /// The hash of the API key's secret. `None` for an account.
    pub(in crate::admin) fn key_hash(&self) -> Option<SecretHash> {
        match self.kind {
            CallerKind::Account => None,
            CallerKind::ApiKey { secret_hash } => Some(secret_hash),
        }
    }
}
