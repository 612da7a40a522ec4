//! The rules of one operation, as far as they do not depend on the request.

use portcullis_model::auth::{Adapter, KeyScope};
use portcullis_store::Role;

use super::caller::Caller;
use super::target::{Reach, Target};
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
    /// Only the token of a site works, and no API key.
    Site,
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
    pub(in crate::admin) needs_fresh_node: bool,
    works_in_namespaces: bool,
}

/// Why a caller may not call an operation at all. The text follows the name of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    #[error("has the role {}, but this needs the role {}", role_name(.has), role_name(.needs))]
    Role { has: Role, needs: Role },
    #[error("expires or is limited to addresses, or this is its previous secret, so it cannot give lasting access")]
    HasLimits,
    #[error("is not the token of a site")]
    NoSite,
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

    /// Marks a read that needs no quorum. A stale node refuses it, because it cannot know whether the caller's API key was deleted.
    pub(super) const fn on_fresh_node(mut self) -> Self {
        self.needs_fresh_node = true;
        self
    }

    /// Marks an operation that keeps a caller within its namespace. All others refuse such a caller.
    pub(super) const fn in_namespaces(mut self) -> Self {
        self.works_in_namespaces = true;
        self
    }

    /// Whether the operation needs no caller.
    pub fn is_public(self) -> bool {
        self.roles == Roles::Public
    }

    /// Whether only sites call the operation.
    pub fn is_for_sites(self) -> bool {
        self.roles == Roles::Site
    }

    /// Whether only admins may call the operation. Each operation that makes a secret is such a one.
    pub(in crate::admin) fn is_for_admins(self) -> bool {
        matches!(self.roles, Roles::AtLeast(Role::Admin) | Roles::UnlimitedAdmin)
    }

    /// Refuses a caller who may not call the operation on any target. So an interface can refuse before it reads the request.
    pub fn check(self, caller: &Caller) -> Result<(), AccessError> {
        self.check_role_and_scope(caller.role, &caller.scope)
    }

    pub(in crate::admin) fn check_role_and_scope(self, has: Role, scope: &KeyScope) -> Result<(), AccessError> {
        let lacks = |needs| Err(AccessError::Role { has, needs });
        match self.roles {
            Roles::Public => Ok(()),
            Roles::Site => Err(AccessError::NoSite),
            Roles::AtLeast(minimum) if has < minimum => lacks(minimum),
            Roles::Logins if has == Role::Viewer => lacks(Role::Client),
            Roles::UnlimitedAdmin if has < Role::Admin => lacks(Role::Admin),
            Roles::UnlimitedAdmin if *scope != KeyScope::default() => Err(AccessError::HasLimits),
            Roles::AtLeast(_) | Roles::Logins | Roles::UnlimitedAdmin => self.check_scope(scope),
        }
    }

    fn check_scope(self, scope: &KeyScope) -> Result<(), AccessError> {
        if scope.namespace.is_some() && !self.works_in_namespaces {
            return Err(AccessError::Namespace);
        }
        if self.reach == Reach::Cluster && scope.chain.is_some() {
            return Err(AccessError::Chain);
        }
        if self.reach == Reach::Listener && scope.authenticator.is_some() {
            return Err(AccessError::Authenticator);
        }
        if let Some(adapter) = scope.adapter {
            return Err(AccessError::Adapter(adapter));
        }
        Ok(())
    }
}

impl<O: Operation> From<O> for Policy {
    fn from(_: O) -> Self {
        O::POLICY
    }
}
