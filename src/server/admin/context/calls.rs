//! Checks the role and the scope of a caller, and gives it a [`Call`].

use portcullis_store::{Actor, SeenBy, WriteOptions};

use super::shared::AdminContext;
use crate::admin::access::call::{Call, check_target};
use crate::admin::access::caller::Caller;
use crate::admin::access::policy::{AccessError, Operation, Policy};
use crate::admin::access::target::Target;
use crate::admin::access::twins::Twins;
use crate::admin::error::AdminError;
use crate::audit;

impl AdminContext {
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
            self.key_holders.who_sees_secrets_of(&caller)?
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
        AdminError::Forbidden(format!("the {kind} `{}` {why}", self.history.event_by(by).actor))
    }
}
