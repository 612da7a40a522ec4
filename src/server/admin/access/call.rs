//! The call that an operation takes as proof that its caller was checked.

use portcullis_model::auth::{KeyScope, UserOwner, namespace_error};
use portcullis_store::{Role, SecretHash, WriteOptions};

use super::policy::Operation;
use super::target::{ChainName, Target};
use super::twins::Twins;
use crate::admin::error::AdminError;

/// A call of the operation `O` that the table allows. Only `AdminContext::call` creates one for an operator.
///
/// An operation takes its chain or authenticator from the call, so it cannot touch another one than was checked.
pub struct Call<O: Operation> {
    /// Actor, origin, request id and expected revision.
    pub(in crate::admin) options: WriteOptions,
    pub(in crate::admin) role: Role,
    pub(in crate::admin) target: O::Target,
    /// `None` for an account.
    pub(in crate::admin) key_hash: Option<SecretHash>,
    pub(in crate::admin) scope: KeyScope,
    pub(in crate::admin) twins: Twins,
}

impl<O: Operation> Call<O> {
    /// A call that a node makes by itself.
    pub(in crate::admin) fn system(target: O::Target) -> Self {
        Self {
            options: WriteOptions::system(),
            role: Role::Admin,
            target,
            key_hash: None,
            scope: KeyScope::default(),
            twins: Twins::Untouched,
        }
    }

    /// A retry with the same id is applied once. Empty: no id.
    #[must_use]
    pub fn request_id(mut self, id: String) -> Self {
        self.options.request_id = id;
        self
    }

    /// Refuses the change if the object is at another revision.
    #[must_use]
    pub fn if_revision(mut self, revision: Option<u64>) -> Self {
        self.options.if_revision = revision;
        self
    }

    pub fn target(&self) -> &O::Target {
        &self.target
    }

    /// The namespace that the call works in: the requested one, or else that of the caller. Empty: none.
    pub fn namespace(&self, requested: &str) -> Result<String, AdminError> {
        if let Some(own) = &self.scope.namespace {
            if !requested.is_empty() && requested != own {
                return Err(outside_namespace(own));
            }
            return Ok(own.clone());
        }
        if !requested.is_empty()
            && let Some(why) = namespace_error(requested)
        {
            return Err(AdminError::invalid("namespace", why));
        }
        Ok(requested.to_owned())
    }

    /// Fails unless a further object of this call is within the caller's scope too.
    pub(in crate::admin) fn require_within(&self, target: &impl Target) -> Result<(), AdminError> {
        check_target(target, &self.scope)
    }
}

impl<O: Operation<Target = UserOwner>> Call<O> {
    /// Fails if the change is to include twins, and the caller is limited to one authenticator.
    pub fn twins(mut self, twins: Twins) -> Result<Self, AdminError> {
        if twins == Twins::Included && !ChainName(self.target.chain().to_owned()).is_within(&self.scope) {
            let why = "the API key is limited to one authenticator, so it cannot change twins";
            return Err(AdminError::Forbidden(why.to_owned()));
        }
        self.twins = twins;
        Ok(self)
    }
}

pub(in crate::admin) fn check_target(target: &impl Target, scope: &KeyScope) -> Result<(), AdminError> {
    if target.is_within(scope) {
        return Ok(());
    }
    if let Some(own) = &scope.namespace
        && target.is_within(&KeyScope {
            namespace: None,
            ..scope.clone()
        })
    {
        return Err(outside_namespace(own));
    }
    let chain = scope.chain.as_deref().unwrap_or_default();
    let authenticator = scope
        .authenticator
        .as_ref()
        .map(|id| format!("the authenticator `{id}` of "))
        .unwrap_or_default();
    Err(AdminError::Forbidden(format!(
        "the API key is limited to {authenticator}the chain `{chain}`: name it in the request"
    )))
}

fn outside_namespace(own: &str) -> AdminError {
    AdminError::Forbidden(format!("the caller is limited to the namespace `{own}`"))
}
