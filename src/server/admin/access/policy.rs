//! The rules of one operation, as far as they do not depend on the request.

use portcullis_model::auth::{Adapter, KeyScope};
use portcullis_store::Role;

use super::target::{Reach, Target};
use crate::admin::handle::Caller;
use crate::audit::AuditClass;

/// A line of the table in `table.rs`.
pub trait Operation {
    /// What a call of this operation touches.
    type Target: Target;
    const POLICY: Policy;
}

/// The roles that may call an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Roles {
    /// No API key is needed.
    Public,
    /// `Client < Viewer < Editor < Admin`.
    AtLeast(Role),
    /// Every role except `Viewer`, who could otherwise test passwords.
    Logins,
    /// The operation gives access that never expires, so the key of the admin must have no limits.
    UnlimitedAdmin,
}

/// Who may call an operation, and how its calls are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    roles: Roles,
    reach: Reach,
    pub class: AuditClass,
    pub(super) needs_fresh_node: bool,
    works_in_namespaces: bool,
}

/// Why a caller may not call an operation at all. The text follows the name of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    #[error("has the role {}, but this needs the role {}", role_name(.has), role_name(.needs))]
    Role { has: Role, needs: Role },
    #[error("expires or is limited to addresses, so it cannot give access without these limits")]
    HasLimits,
    #[error("is limited to a chain")]
    Chain,
    #[error("is limited to a namespace")]
    Namespace,
    #[error("is limited to an authenticator")]
    Authenticator,
    #[error("is limited to the adapter `{}`", .0.name())]
    Adapter(Adapter),
}

fn role_name(role: &Role) -> String {
    format!("{role:?}").to_lowercase()
}

impl Policy {
    pub(super) const fn new(roles: Roles, reach: Reach, class: AuditClass) -> Self {
        Self {
            roles,
            reach,
            class,
            needs_fresh_node: false,
            works_in_namespaces: false,
        }
    }

    /// For reads that need no quorum: a stale node does not know whether the caller's API key was deleted.
    pub(super) const fn on_fresh_node(mut self) -> Self {
        self.needs_fresh_node = true;
        self
    }

    /// For operations that keep a caller within its namespace. All others refuse such a caller.
    pub(super) const fn in_namespaces(mut self) -> Self {
        self.works_in_namespaces = true;
        self
    }

    /// Whether the operation needs no caller.
    pub fn is_public(self) -> bool {
        self.roles == Roles::Public
    }

    /// Refuses a caller who may not call the operation on any target. So an interface can refuse before it reads the request.
    pub fn check(self, caller: &Caller) -> Result<(), AccessError> {
        self.check_role_and_scope(caller.role, &caller.scope)
    }

    pub(super) fn check_role_and_scope(self, has: Role, scope: &KeyScope) -> Result<(), AccessError> {
        let needs = |needs| Err(AccessError::Role { has, needs });
        match (self.roles, self.reach) {
            (Roles::Public, _) => Ok(()),
            (Roles::AtLeast(minimum), _) if has < minimum => needs(minimum),
            (Roles::Logins, _) if has == Role::Viewer => needs(Role::Client),
            (Roles::UnlimitedAdmin, _) if has < Role::Admin => needs(Role::Admin),
            (Roles::UnlimitedAdmin, _) if *scope != KeyScope::default() => Err(AccessError::HasLimits),
            _ if scope.namespace.is_some() && !self.works_in_namespaces => Err(AccessError::Namespace),
            (_, Reach::Cluster) if scope.chain.is_some() => Err(AccessError::Chain),
            (_, Reach::Listener) if scope.authenticator.is_some() => Err(AccessError::Authenticator),
            _ => scope.adapter.map(AccessError::Adapter).map_or(Ok(()), Err),
        }
    }
}

impl<O: Operation> From<O> for Policy {
    fn from(_: O) -> Self {
        O::POLICY
    }
}
