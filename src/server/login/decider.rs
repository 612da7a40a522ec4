//! Decides logins and topics from the state of this node. It needs no cluster, so tests can run it in their process.
#![warn(clippy::large_futures)]

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::Reconciler;
use portcullis_model::auth::{
    Chain, Clock, ClusterSettings, Credentials, Decision, GLOBAL_CHAIN, LoginOutcome, Patience, Reason, SourceCall,
    Waiter,
};
use portcullis_store::Store;
use portcullis_store::sites::SiteScope;
use tokio::time::Instant;

use super::bans::refusal;
use super::caches::LoginCaches;
use super::chain::{ChainAnswer, LimitedChain};
use super::request::LoginRequest;
use super::service::LoginError;
use crate::permissions::{AddedLogin, AllowedLogin, ClientPermissions, ExpiryCheck, NewLogin, Question, StoreView};

const ALIAS_IN_USE: &str = "another client has logged in with this user name, and the broker could not tell the two apart: \
                            send the name that the token has";
const MAX_SOURCE_WAIT: Duration = Duration::from_secs(60);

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

pub(super) struct LoginEnd {
    pub(super) decision: Decision,
    /// Empty unless the login is allowed.
    pub(super) added: AddedLogin,
}

impl<'a> Decider<'a> {
    /// The chain that decides for the listener of a request.
    pub(super) fn choose_chain(&self, request: &mut LoginRequest) -> Result<Arc<Chain>, LoginError> {
        match self.store.site_limits() {
            Some(copy) => self.choose_at_site(request, &copy.scope),
            None => self.chain_of_listener(request),
        }
    }

    /// A site limits each caller to its tenant, and its copy takes the place of `global` as the default.
    fn choose_at_site(&self, request: &mut LoginRequest, scope: &SiteScope) -> Result<Arc<Chain>, LoginError> {
        if let Some(tenant) = &scope.namespace {
            if request.only_namespace.get_or_insert_with(|| tenant.clone()) != tenant {
                return Err(LoginError::OtherNamespace(tenant.clone()));
            }
            request.choose_namespace()?;
        }
        let mut chain = self.chain_of_listener(request)?;
        let is_chosen =
            chain.name != GLOBAL_CHAIN || request.credentials.listener == GLOBAL_CHAIN || request.only_chain.is_some();
        if (chain.links.is_empty() || !is_chosen) && chain.name != scope.chain {
            request.credentials.listener.clone_from(&scope.chain);
            chain = self.chain_of_listener(request)?;
        }
        if request.credentials.listener == scope.chain && chain.name != scope.chain {
            return Err(LoginError::Undecided {
                reason: Reason::NotReady,
                message: format!("the chain `{}` has no authenticator at the centre", scope.chain),
            });
        }
        Ok(chain)
    }

    fn chain_of_listener(&self, request: &mut LoginRequest) -> Result<Arc<Chain>, LoginError> {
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
        } else if chain.name != *listener
            && let Some(default) = request.default_chain
        {
            chain = self.authenticators.chain(default);
        }
        Ok(chain)
    }

    /// Asks the chain, and prepares for later questions about an allowed client.
    pub(super) async fn log_in(&self, request: &mut LoginRequest, start: &LoginStart) -> LoginEnd {
        let limited = LimitedChain {
            chain: &start.chain,
            guesses: &self.caches.guesses,
            settings: &start.settings,
            store: self.store,
            chains: self.authenticators.chains(),
            clock: self.clock,
            revision: start.revision,
            keeps_client_id: request.keeps_client_id,
        };
        let ChainAnswer {
            mut decision,
            mut client,
        } = limited.ask(&mut request.credentials, start.deadline).await;
        let mut added = AddedLogin::default();
        if let (LoginOutcome::Allow(identity), Some(client)) = (&decision.outcome, &mut client)
            && !request.credentials.trace.is_recording()
        {
            client.note_marks(&request.login, &request.credentials);
            let login = NewLogin {
                client,
                allowed: AllowedLogin::new(&start.chain, &decision.authenticator, identity, start.revision),
                chain: &start.chain,
                asker: request.asker,
                later: request.later,
                operator: &request.operator,
            };
            let view = self.view(&request.credentials);
            if self.caches.memory.is_alias_in_use(login, view) {
                decision = refusal(
                    "User name",
                    Reason::NotAuthorized,
                    ALIAS_IN_USE.to_owned(),
                    decision.steps,
                );
            } else {
                added = self.caches.memory.add_login(login, view);
            }
        }
        LoginEnd { decision, added }
    }

    /// Finds out who a client is that has logged in earlier, and what it may do.
    pub(super) fn permissions(&self, request: &LoginRequest, chain: &Chain, expiry: ExpiryCheck) -> ClientPermissions {
        self.caches.memory.permissions(self.question(request, chain, expiry))
    }

    pub(super) fn question(&self, request: &'a LoginRequest, chain: &'a Chain, expiry: ExpiryCheck) -> Question<'a> {
        Question {
            view: self.view(&request.credentials),
            chain,
            past: &request.login,
            asker: request.asker,
            operator: &request.operator,
            only_chain: request.only_chain.as_deref(),
            expiry,
            is_check: request.is_check,
        }
    }

    /// The terms on which rule sources are asked about the client of a request.
    pub(super) fn source_call(&self, request: &'a LoginRequest) -> SourceCall<'a> {
        // The caller must get the failure of a source before its own deadline.
        let own_wait = request.timeout.min(MAX_SOURCE_WAIT) * 9 / 10;
        SourceCall {
            sent: &request.credentials,
            patience: request
                .patience
                .unwrap_or_else(|| Patience::of(Waiter::Caller, own_wait)),
            clock: self.clock,
        }
    }

    pub(super) fn view(&self, sent: &'a Credentials) -> StoreView<'a> {
        StoreView {
            store: self.store,
            chains: self.authenticators.chains(),
            sent,
            now: self.clock.now(),
        }
    }
}
