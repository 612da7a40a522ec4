//! What operations touch, and whether that is within the scope of an API key.

use portcullis_model::auth::{AuthenticatorKey, KeyScope, UserOwner};

/// What an operation touches, as far as that is known without the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Keys with every scope can have such a target.
    Any,
    /// All authenticators of one chain.
    Listener,
    /// More than one chain.
    Cluster,
}

/// The object of a call.
pub trait Target {
    const REACH: Reach = Reach::Any;

    fn is_within(&self, scope: &KeyScope) -> bool;

    /// Gives the target the namespace of the caller, if it can have one and has none.
    fn enter(&mut self, _namespace: &str) {}
}

/// Constants, which are the same in every cluster.
impl Target for () {
    fn is_within(&self, _: &KeyScope) -> bool {
        true
    }
}

/// An authenticator. It serves all namespaces.
impl Target for AuthenticatorKey {
    fn is_within(&self, scope: &KeyScope) -> bool {
        scope.allows(&self.chain, Some(&self.id)) && scope.allows_namespace("")
    }
}

/// The users of an authenticator in one namespace, or those without one.
impl Target for UserOwner {
    fn is_within(&self, scope: &KeyScope) -> bool {
        scope.allows(self.chain(), Some(self.authenticator_id())) && scope.allows_namespace(self.namespace())
    }

    fn enter(&mut self, namespace: &str) {
        if self.namespace().is_empty() {
            *self = self.in_namespace(namespace);
        }
    }
}

/// A whole chain. In lists, an empty name means all chains.
#[derive(Clone, Debug, Default)]
pub struct ChainName(pub String);

impl ChainName {
    pub fn name(&self) -> &str {
        &self.0
    }
}

impl Target for ChainName {
    fn is_within(&self, scope: &KeyScope) -> bool {
        scope.allows(self.name(), None)
    }
}

/// The listener of a login. `login` finds its chain, and keeps it within that of the key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Listener;

impl Target for Listener {
    const REACH: Reach = Reach::Listener;

    fn is_within(&self, scope: &KeyScope) -> bool {
        scope.authenticator.is_none()
    }
}

/// Nodes, operators, settings, and data of all chains.
#[derive(Clone, Copy, Debug, Default)]
pub struct WholeCluster;

impl Target for WholeCluster {
    const REACH: Reach = Reach::Cluster;

    fn is_within(&self, scope: &KeyScope) -> bool {
        scope.chain.is_none()
    }
}
