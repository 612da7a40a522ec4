//! Finds the algorithm with which a database hashes new passwords.

use portcullis_hash::Algorithm;
use portcullis_model::auth::{AuthenticatorRecord, UserOwner, namespace_error};

use super::service::DirectoryService;
use crate::admin::error::AdminError;

/// The algorithm in the settings of an authenticator.
pub(crate) struct CachedAlgorithm {
    record: AuthenticatorRecord,
    algorithm: Algorithm,
}

impl DirectoryService {
    /// The algorithm for new passwords of an authenticator, which must have a built-in database.
    pub(crate) fn algorithm_of(&self, key: &UserOwner) -> Result<Algorithm, AdminError> {
        self.password_algorithm(key, "authenticator")
    }

    /// Works like [`Self::algorithm_of`]. `field` is where the request names the authenticator.
    pub(crate) fn password_algorithm(&self, key: &UserOwner, field: &str) -> Result<Algorithm, AdminError> {
        if key.names_namespace()
            && let Some(why) = namespace_error(key.namespace())
        {
            return Err(AdminError::invalid("namespace", why));
        }
        let record = self.chains.authenticator_record(&key.authenticator())?;
        if let Some(last) = self.last_algorithm.load().as_deref()
            && last.record == record
        {
            return Ok(last.algorithm.clone());
        }
        let algorithm = portcullis_backends::ParsedSettings::stored(&record)
            .password_algorithm()
            .cloned()
            .ok_or_else(|| AdminError::invalid(field, format!("`{}` has no built-in database", key.stored_id())))?;
        let last = CachedAlgorithm {
            record,
            algorithm: algorithm.clone(),
        };
        self.last_algorithm.store(Some(last.into()));
        Ok(algorithm)
    }
}
