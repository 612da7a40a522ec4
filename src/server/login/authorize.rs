//! Decides whether a client may publish or subscribe.

use std::sync::atomic::Ordering;

use portcullis_cluster::{Freshness, ReadRequirement};
use portcullis_model::auth::{Access, Action, Chain, Permission, Reason};

use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::permissions::{Asker, Basis, ClientPermissions, ExpiryCheck, TOPICS_WITHOUT_BREAK};

/// What a broker checks by itself, so that an authorization can allow more.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerChecks {
    /// The broker asks about each delivery, so a subscription needs only some permitted topics.
    pub filters_deliveries: bool,
    pub expiry: ExpiryCheck,
}

/// The answer to a question about a client that has logged in earlier.
pub struct Authorization {
    /// Each access of the request has one permission.
    pub permissions: Vec<Permission>,
    pub client: ClientPermissions,
    pub freshness: Freshness,
    /// Whether this answers the check of an operator.
    pub is_check: bool,
    /// The answer is for a queue, and can deny what the client's real login allows.
    pub(crate) is_guess: bool,
}

/// Removes what the key of a tenant may not see.
pub(super) fn hide_shared_rules(permissions: &mut [Permission], request: &LoginRequest) {
    if request.only_namespace.is_none() {
        return;
    }
    for permission in permissions.iter_mut().filter(|one| one.source.is_shared_by_tenants()) {
        permission.rule = None;
        permission.detail.clear();
    }
}

impl Authorization {
    fn shown_to(mut self, request: &LoginRequest) -> Self {
        hide_shared_rules(&mut self.permissions, request);
        self
    }

    /// Why an access has no decision, if a rule source has failed.
    pub fn failure(&self) -> Option<Reason> {
        self.permissions.iter().find_map(Permission::failure)
    }
}

impl LoginService {
    /// Decides each access of the request. Of its credentials, only the listener, the names and the address matter.
    pub async fn authorize(
        &self,
        mut request: LoginRequest,
        checks: BrokerChecks,
    ) -> Result<Authorization, LoginError> {
        let answer = self.answer(&mut request, checks).await;
        if request.is_check {
            return answer.map(|authorization| authorization.shown_to(&request));
        }
        // During an outage, the questions of all connected clients would push every denied login out of the list.
        if let Err(error) = &answer
            && request.asker == Asker::Broker
            && !matches!(error, LoginError::Undecided { .. })
        {
            self.list_error(&request, error);
        }
        let authorization = answer?;
        for (access, permission) in request.accesses.iter().zip(&authorization.permissions) {
            if permission.denial.is_some() {
                self.authorizations.denied.fetch_add(1, Ordering::Relaxed);
                let basis = authorization.client.basis;
                self.log
                    .record_denied_access(&request.credentials, access, permission, basis, self.clock.instant());
                let clients = &authorization.client.clients;
                let denied = self.log.denied_topic(&request.credentials, clients, access, permission);
                self.log.topics.add(denied, self.clock.now());
            } else {
                self.authorizations.allowed.fetch_add(1, Ordering::Relaxed);
                self.note_source_subscriber(&request, &authorization.client, access);
            }
        }
        Ok(authorization.shown_to(&request))
    }

    /// Only the plugin of Mosquitto keeps tickets.
    fn note_source_subscriber(&self, request: &LoginRequest, client: &ClientPermissions, access: &Access) {
        let sent = &request.credentials;
        if access.action == Action::Subscribe
            && request.login.keeps_tickets
            && client.has_sources()
            && self.store.site_limits().is_some()
            && client.needs_server_for(access, sent.names())
        {
            self.caches
                .memory
                .set_source_subscriber(&sent.client_id, true, self.clock.now());
        }
    }

    /// Like [`Self::authorize`], but counts and logs nothing.
    pub(super) async fn answer(
        &self,
        request: &mut LoginRequest,
        checks: BrokerChecks,
    ) -> Result<Authorization, LoginError> {
        let (chain, freshness) = self.admit(request).await?;
        let request = &*request;
        let decide = |freshness| self.decide_accesses(request, &chain, checks, freshness);
        let mut answer = decide(freshness).await;
        if can_lack_login(&answer, request, &chain) && self.caches.fetch_logins(self.links(), &request.operator).await {
            answer = decide(freshness).await;
        }
        if self.caches.is_copying_logins() && needs_all_logins(&answer, request, &chain, checks) {
            return Err(LoginError::Undecided {
                reason: Reason::NotReady,
                message: "this node is still copying the logins of the others: try again, or ask another node"
                    .to_owned(),
            });
        }
        // The client has logged in at a node that is ahead, so this one can lack its user or its authenticator.
        let login_revision = answer.client.login_revision;
        if login_revision > freshness.revision && answer.client.cut_off().is_some() {
            let requirement = ReadRequirement {
                linearizable: false,
                min_revision: login_revision,
            };
            answer = decide(self.wait_until_fresh(requirement, request.timeout).await?).await;
        }
        Ok(answer)
    }

    async fn decide_accesses(
        &self,
        request: &LoginRequest,
        chain: &Chain,
        checks: BrokerChecks,
        freshness: Freshness,
    ) -> Authorization {
        let accesses = &request.accesses;
        let mut expiry = checks.expiry;
        if expiry == ExpiryCheck::SparesWill && accesses.iter().any(|access| access.action != Action::Publish) {
            expiry = ExpiryCheck::Exact;
        }
        let mut client = self.decider().permissions(request, chain, expiry);
        let permissions = if client.has_sources() || accesses.len() > TOPICS_WITHOUT_BREAK {
            let call = self.decider().source_call(request);
            Box::pin(client.ask_and_decide(accesses, checks.filters_deliveries, call)).await
        } else {
            let decide = |access| client.decide(access, request.credentials.names(), checks.filters_deliveries);
            accesses.iter().map(decide).collect()
        };
        Authorization {
            is_guess: expiry == ExpiryCheck::Stored && client.is_guess(chain),
            permissions,
            client,
            freshness,
            is_check: request.is_check,
        }
    }
}

/// Whether the answer takes the client for forgotten, although a login could restrict it. The next login checks a queue again.
fn needs_all_logins(answer: &Authorization, request: &LoginRequest, chain: &Chain, checks: BrokerChecks) -> bool {
    if answer.client.basis != Basis::Names {
        return false;
    }
    match request.asker {
        Asker::Broker => !request.login.keeps_tickets || checks.expiry == ExpiryCheck::Offline,
        Asker::Service => chain.links.iter().any(|link| link.users.is_none()),
        Asker::Watcher => false,
    }
}

/// Whether a login that another node has just allowed could change the answer in a way that matters.
fn can_lack_login(answer: &Authorization, request: &LoginRequest, chain: &Chain) -> bool {
    // A second attempt would wait for the source again.
    if answer.failure().is_some() {
        return false;
    }
    let is_cut_off = answer.client.cut_off().is_some();
    let is_denied = is_cut_off || answer.permissions.iter().any(|permission| permission.denial.is_some());
    // A sweep over all clients would otherwise wait for each that is not remembered.
    let can_have_own_denials = request.asker != Asker::Watcher && chain.links.iter().any(|link| link.users.is_none());
    match answer.client.basis {
        Basis::Ticket => answer.client.cut_off() == Some(Reason::LoginForgotten),
        Basis::NoTicket => false,
        Basis::RememberedLogin => is_denied,
        Basis::Names if request.asker == Asker::Service && chain.links.len() == 1 => can_have_own_denials,
        Basis::Names => is_denied || can_have_own_denials,
    }
}
