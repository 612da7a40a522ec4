//! Decides logins and topics from the state of this node. It needs no cluster, so tests can run it in their process.

use std::sync::Arc;

use tokio::time::Instant;

use super::caches::LoginCaches;
use super::chain::LimitedChain;
use super::request::LoginRequest;
use super::service::LoginError;
use crate::auth::{Chain, ClientRules, Clock, ClusterSettings, Decision, LoginOutcome};
use crate::backends::Reconciler;
use crate::store::Store;

/// The parts of a node that a decision reads.
#[derive(Clone, Copy)]
pub(super) struct Decider<'a> {
    pub(super) store: &'a Store,
    pub(super) authenticators: &'a Reconciler,
    pub(super) caches: &'a LoginCaches,
    pub(super) clock: &'a dyn Clock,
}

/// What holds for a login from its start to its end.
pub(super) struct LoginStart {
    pub(super) chain: Arc<Chain>,
    pub(super) settings: Arc<ClusterSettings>,
    /// The revision that this node had applied before it chose the chain.
    pub(super) revision: u64,
    pub(super) deadline: Instant,
}

impl Decider<'_> {
    /// The chain that decides for the listener of a request.
    pub(super) fn choose_chain(&self, request: &mut LoginRequest) -> Result<Arc<Chain>, LoginError> {
        let listener = &mut request.credentials.listener;
        let mut chain = self.authenticators.chain(listener);
        if let Some(only) = &request.only_chain {
            // For this caller, its own chain takes the place of `global` as the default.
            if chain.name != *listener && chain.name != *only {
                listener.clone_from(only);
                chain = self.authenticators.chain(only);
            }
            if chain.name != *only {
                return Err(LoginError::OtherChain {
                    allowed: only.clone(),
                    requested: chain.name.clone(),
                });
            }
        } else if let Some(default) = request.default_chain.filter(|_| chain.name != *listener) {
            chain = self.authenticators.chain(default);
        }
        Ok(chain)
    }

    /// Asks the chain, and remembers an allowed client for later questions about its topics.
    pub(super) async fn log_in(&self, request: &mut LoginRequest, start: &LoginStart) -> Decision {
        let limited = LimitedChain {
            chain: &start.chain,
            guesses: &self.caches.guesses,
            settings: &start.settings,
            store: self.store,
            clock: self.clock,
        };
        let decision = limited.ask(&mut request.credentials, start.deadline).await;
        if let LoginOutcome::Allow(identity) = &decision.outcome
            && request.keeps_rules
            && !request.credentials.trace.is_recording()
        {
            self.rule_sources(&request.credentials, &start.chain).remember(
                &decision.authenticator,
                start.revision,
                identity,
            );
        }
        decision
    }

    /// The rules of a client that has logged in earlier.
    pub(super) fn rules(&self, request: &LoginRequest, chain: &Chain, is_offline: bool) -> ClientRules {
        self.rule_sources(&request.credentials, chain)
            .find(&request.login, is_offline)
    }
}
