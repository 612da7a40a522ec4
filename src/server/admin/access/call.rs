//! The call that an operation takes as proof that its caller was checked.

use portcullis_model::auth::{KeyScope, UserOwner, namespace_error};
use portcullis_store::{Actor, Role, SecretHash, SeenBy};

use super::policy::{AccessError, Operation, Policy};
use super::target::{ChainName, Target};
use crate::admin::Twins;
use crate::admin::error::AdminError;
use crate::admin::handle::{Admin, Caller, WriteOptions};
use crate::audit;

/// A call of the operation `O` that the table allows. Only [`Admin::call`] creates one for an operator.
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

impl Admin {
    /// Checks the role of the caller, the target against its scope, and whether this node can take the call now.
    pub fn call<O: Operation>(&self, _: O, caller: Caller, mut target: O::Target) -> Result<Call<O>, AdminError> {
        O::POLICY
            .check(&caller)
            .map_err(|why| self.forbidden(&caller.id, caller.is_key(), why))?;
        if let Some(namespace) = &caller.scope.namespace {
            target.enter(namespace);
        }
        check_target(&target, &caller.scope)?;
        self.check_node_for(O::POLICY, Some(&caller))?;
        let seen_by = if O::POLICY.is_for_admins() {
            self.who_sees_secrets_of(&caller)?
        } else {
            SeenBy::NotRecorded
        };
        Ok(Call {
            key_hash: caller.key_hash(),
            options: WriteOptions {
                by: Actor::Operator(caller.id),
                origin: audit::origin(),
                seen_by,
                ..WriteOptions::default()
            },
            role: caller.role,
            scope: caller.scope,
            twins: Twins::Untouched,
            target,
        })
    }

    /// Whether this node can take a call with this policy now.
    pub fn check_node_for(&self, policy: Policy, caller: Option<&Caller>) -> Result<(), AdminError> {
        if policy.needs_fresh_node && caller.is_some_and(Caller::is_key) {
            self.cluster.check_fresh()?;
        }
        self.require_audit(policy.class)
    }

    /// Fails unless the caller may also use another operation, which is a part of this call.
    pub(in crate::admin) fn require_also<O: Operation>(
        &self,
        call: &Call<O>,
        other: impl Into<Policy>,
    ) -> Result<(), AdminError> {
        let checked = other.into().check_role_and_scope(call.role, &call.scope);
        checked.map_err(|why| self.forbidden(call.options.by.name(), call.key_hash.is_some(), why))
    }

    fn forbidden(&self, by: &str, is_key: bool, why: AccessError) -> AdminError {
        let kind = if is_key { "API key" } else { "account" };
        AdminError::Forbidden(format!("the {kind} `{}` {why}", self.event_by(by).actor))
    }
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

fn check_target(target: &impl Target, scope: &KeyScope) -> Result<(), AdminError> {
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
