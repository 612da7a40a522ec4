//! Operators that use an API key: `pck_<id>_<secret>`. Only the SHA-256 of the secret is stored.

use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use crate::admin::error::AdminError;
use crate::admin::handle::{Admin, Caller, WriteOptions};
use crate::admin::operators::tokens::{SecretToken, random_bytes};
use crate::auth::KeyScope;
use crate::fields::Violation;
use crate::store::{Command, OperatorRecord, Reply, Role, SecretHash};

const PREFIX: &str = "pck_";
const ID_BYTES: usize = 6;
const SECRET_BYTES: usize = 32;
const MAX_NAME_BYTES: usize = 128;

/// A new operator.
#[derive(Clone, Debug)]
pub struct NewOperator {
    pub operator: Arc<OperatorRecord>,
    /// Shown once. `None` if the operator uses a certificate.
    pub api_key: Option<SecretToken>,
}

/// A new API key with its stored hash.
pub(crate) struct NewKey {
    pub(crate) id: String,
    pub(crate) secret_hash: SecretHash,
    pub(crate) key: SecretToken,
}

impl NewKey {
    pub(crate) fn generate() -> Result<Self, AdminError> {
        let id = hex::encode(random_bytes::<ID_BYTES>()?.as_slice());
        let secret = SecretToken::new(hex::encode(random_bytes::<SECRET_BYTES>()?.as_slice()));
        Ok(Self {
            secret_hash: Sha256::digest(secret.reveal()).into(),
            key: SecretToken::new(format!("{PREFIX}{id}_{}", secret.reveal())),
            id,
        })
    }
}

fn caller(operator: &OperatorRecord) -> Caller {
    Caller {
        id: operator.id.clone(),
        role: operator.role,
        scope: operator.scope.clone(),
    }
}

fn split_key(api_key: &str) -> Option<(&str, &str)> {
    api_key.strip_prefix(PREFIX)?.split_once('_')
}

impl Admin {
    /// The operator that an API key belongs to. Reads memory only.
    pub fn authenticate(&self, api_key: &str) -> Option<Caller> {
        let (id, secret) = split_key(api_key)?;
        let operator = self.store.operator(id);
        // The comparison takes the same time for an unknown id and for every wrong secret.
        let stored = operator
            .as_ref()
            .map_or(SecretHash::default(), |operator| operator.secret_hash);
        let is_right: bool = SecretHash::from(Sha256::digest(secret)).ct_eq(&stored).into();
        operator.filter(|_| is_right).as_deref().map(caller)
    }

    /// The operator that a client certificate with this SHA-256 belongs to.
    pub fn authenticate_certificate(&self, fingerprint: [u8; 32]) -> Option<Caller> {
        self.store.operator_with_certificate(fingerprint).as_deref().map(caller)
    }

    /// Whether an operator with this id exists.
    pub fn is_operator(&self, id: &str) -> bool {
        self.store.operator(id).is_some()
    }

    /// All operators that use an API key, sorted by id.
    pub fn operators(&self) -> Vec<Arc<OperatorRecord>> {
        self.store.operators()
    }

    /// The name to show for the author of a change.
    pub fn author_name(&self, by: &str) -> String {
        match self.store.operator(by) {
            Some(operator) => format!("{} (key {})", operator.name, operator.id),
            // An account is stored by its name.
            None => by.to_owned(),
        }
    }

    /// Creates an operator with an API key, or with the SHA-256 of a client certificate.
    pub async fn create_operator(
        &self,
        options: &WriteOptions,
        name: &str,
        role: Role,
        scope: KeyScope,
        certificate: Option<[u8; 32]>,
    ) -> Result<NewOperator, AdminError> {
        check_name(name)?;
        if role != Role::Client && (scope != KeyScope::default() || certificate.is_some()) {
            return Err(AdminError::invalid(
                "role",
                "must be `client` with a chain, an adapter or a certificate",
            ));
        }
        let NewKey { id, secret_hash, key } = NewKey::generate()?;
        let command = Command::CreateOperator(Box::new(OperatorRecord {
            scope,
            certificate,
            ..OperatorRecord::new(&id, name, role, secret_hash)
        }));
        match self.write(options, command).await?.reply {
            Reply::Operator(operator) => Ok(NewOperator {
                operator,
                api_key: certificate.is_none().then_some(key),
            }),
            // A retry is applied once, and the key of the first attempt cannot be shown again.
            _ => Err(AdminError::AlreadyExists {
                kind: "request".into(),
                name: options.request_id.clone(),
            }),
        }
    }

    /// Deletes an operator. Its API key stops working. Returns the revision.
    pub async fn delete_operator(&self, options: &WriteOptions, id: &str) -> Result<u64, AdminError> {
        if id.is_empty() {
            return Err(AdminError::invalid("id", "must not be empty"));
        }
        let command = Command::DeleteOperator { id: id.into() };
        Ok(self.write(options, command).await?.revision)
    }
}

fn check_name(name: &str) -> Result<(), AdminError> {
    let faults = [
        (name.trim().is_empty(), "must not be empty"),
        (name.len() > MAX_NAME_BYTES, "must have at most 128 bytes"),
        (name.contains(char::is_control), "must not contain control characters"),
    ];
    let faults = faults.into_iter().filter(|(is_fault, _)| *is_fault);
    AdminError::unless_empty(faults.map(|(_, why)| Violation::new("name", why)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_keys_differ_and_match_their_hashes() {
        let [first, second] = [NewKey::generate().unwrap(), NewKey::generate().unwrap()];
        let (id, secret) = split_key(first.key.reveal()).unwrap();
        assert_eq!((id, id.len()), (&*first.id, 12));
        assert_eq!(<SecretHash>::from(Sha256::digest(secret)), first.secret_hash);
        assert!(first.id != second.id && first.secret_hash != second.secret_hash);
    }

    #[test]
    fn other_text_is_no_key() {
        for text in ["", "pck_", "pck_abc", "Bearer pck_a_b", "a_b"] {
            assert_eq!(split_key(text), None, "{text}");
        }
    }

    #[test]
    fn all_violations_of_a_name_are_reported() {
        assert_eq!(check_name("ann"), Ok(()));
        let Err(AdminError::Invalid(violations)) = check_name(&"\n".repeat(200)) else {
            panic!("the name was accepted")
        };
        assert_eq!(violations.len(), 3);
    }
}
