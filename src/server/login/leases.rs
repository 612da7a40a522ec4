//! Issues the leases with which a broker decides about messages by itself.

use std::time::Duration;

use futures_util::future::join_all;
use portcullis_cluster::ReadRequirement;
use portcullis_model::auth::{Access, ClientIdentity, ClientRules, Reason, SourcePurpose, Timestamp};

use super::authorize::BrokerChecks;
use super::readmissions::Readmission;
use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::permissions::{Basis, ExpiryCheck, Lease, MissingSource, PastLogin};

/// A node that is behind a broker gets this time to catch up. Then the broker asks another one.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);
/// A user loses its shared subscriptions this long before it expires, so that no message of the group meets the expiry.
/// `deploy/mosquitto/renewals.c` asks within that time.
const SHARES_END_EARLIER: Duration = Duration::from_secs(3);

/// A lease, and the state that it comes from.
pub(crate) struct IssuedLease {
    pub(crate) lease: Lease,
    /// The lease reflects at least the changes up to this revision.
    pub(crate) revision: u64,
    /// See [`LoginService::lease_epoch`].
    pub(crate) epoch: String,
    /// The list is for a queue, and can deny what the client's real login allows.
    pub(crate) is_guess: bool,
    /// The topics of those accesses of the request that are denied for certain.
    pub(crate) lost_topics: Vec<String>,
    /// An operator has ended the login, and only the next one can show whether the client has a valid credential.
    pub(crate) can_be_locked_out: bool,
    pub(crate) has_lost_authenticator: bool,
    pub(crate) readmission: Option<Readmission>,
}

/// A login that a broker has given up, and that still holds.
pub(crate) struct ConfirmedLogin {
    pub(crate) ends_at: Option<Timestamp>,
}

impl LoginService {
    /// The rules of a client that has just logged in, for a broker that cannot ask later.
    pub(crate) async fn rules_for_connection(
        &self,
        request: &LoginRequest,
        authenticator: &str,
        identity: &ClientIdentity,
    ) -> ClientRules {
        let mut rules = self.rules_at_login(&request.credentials, authenticator, identity);
        rules
            .list_sources(SourcePurpose::Connection, self.decider().source_call(request))
            .await;
        rules
    }

    /// Revisions can be compared only within an epoch. A restore begins a new one, because it replaces the key of tickets.
    pub(crate) fn lease_epoch(&self) -> Option<String> {
        Some(self.caches.memory.key(&self.store)?.id.clone())
    }

    /// Fails if this node can lack changes that a broker has seen at another one. If all nodes have gone back to older disks,
    /// it is behind for good, and a quorum confirms that.
    pub(crate) async fn catch_up_with_broker(&self, seen_revision: u64) -> Result<(), Reason> {
        if seen_revision <= self.cluster.freshness().revision {
            return Ok(());
        }
        let requirement = ReadRequirement {
            linearizable: true,
            min_revision: 0,
        };
        let fresh = self.wait_until_fresh(requirement, CATCH_UP_TIMEOUT).await;
        fresh.map(drop).map_err(|_| Reason::Stale)
    }

    /// Checks that a new login would end like the one with this ticket. It asks no backend.
    ///
    /// Revocations are not enough for that: the end of an overlap, for example, refuses new logins and cuts off no client.
    pub(crate) async fn confirm_login(&self, mut request: LoginRequest) -> Option<ConfirmedLogin> {
        let answer = self.answer(&mut request, BrokerChecks::default()).await.ok()?;
        let client = answer.client;
        let is_known_here = client.login_revision <= answer.freshness.revision;
        let holds =
            client.cut_off().is_none() && client.is_unchanged_since_login(self.decider().view(&request.credentials));
        (client.basis == Basis::Ticket && is_known_here && holds).then(|| ConfirmedLogin {
            ends_at: client.login_ends_at(),
        })
    }

    /// Lets the login of an ended session expire soon. If the request is refused, the login keeps its usual time.
    pub(crate) async fn end_session(&self, mut request: LoginRequest) {
        if let Ok((chain, _)) = self.admit(&mut request).await {
            let question = self.decider().question(&request, &chain, ExpiryCheck::Exact);
            self.caches.memory.end_session(question);
        }
    }

    /// Has the sources answer each request, so that its next question is quick. Returns a source that has not. It logs nothing.
    pub(crate) async fn prepare_answers(&self, requests: Vec<LoginRequest>) -> Option<MissingSource> {
        let answers = requests.into_iter().map(async |mut request| {
            let answer = self.answer(&mut request, BrokerChecks::default()).await.ok()?;
            answer.client.missing_source()
        });
        join_all(answers).await.into_iter().flatten().next()
    }

    /// An admitted client has dropped its earlier subscriptions.
    pub(crate) fn begin_clean_session(&self, client_id: &str) {
        if self.store.site_limits().is_some() {
            self.caches
                .memory
                .set_source_subscriber(client_id, false, self.clock.now());
        }
    }

    /// Call this before a series of leases for clients without tickets, which can just have logged in at another node.
    pub(crate) async fn fetch_new_logins(&self, operator: &str) {
        self.caches.fetch_logins(self.links(), operator).await;
    }

    /// Issues the lease of a client that is given like an authorization. It counts and logs nothing.
    /// `note` is that of the readmission to renew, or empty.
    ///
    /// Returns `None` if the broker must ask about the client's next message.
    pub(crate) async fn lease(
        &self,
        mut request: LoginRequest,
        expiry: ExpiryCheck,
        note: &str,
    ) -> Result<Option<IssuedLease>, LoginError> {
        let Some(epoch) = self.lease_epoch() else {
            return Ok(None);
        };
        let (chain, freshness) = match self.admit(&mut request).await {
            Ok(admitted) => admitted,
            Err(error @ LoginError::Undecided { .. }) => return Err(error),
            Err(LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_)) => {
                return Ok(None);
            }
        };
        let decider = self.decider();
        // A lease with a readmission also serves the next connection, so it has every expiry.
        let first_check = if note.is_empty() { expiry } else { ExpiryCheck::Exact };
        let mut client = decider.permissions(&request, &chain, first_check);
        let mut readmission = None;
        if !note.is_empty() {
            readmission = self.renew_readmission(note, &client, &chain, &request.credentials);
        }
        if readmission.is_none() && first_check != expiry {
            client = decider.permissions(&request, &chain, expiry);
        }
        // A session outlasts a restore, and its ticket does not.
        if expiry == ExpiryCheck::Stored && client.basis == Basis::Ticket && client.has_unknown_login() {
            request.login = PastLogin::parse("");
            client = decider.permissions(&request, &chain, expiry);
        }
        // The client has logged in at a node that is ahead.
        if client.login_revision > freshness.revision {
            return Ok(None);
        }
        if client.has_sources() {
            Box::pin(client.list_sources(decider.source_call(&request))).await;
        }
        let is_guess = expiry == ExpiryCheck::Stored && client.is_guess(&chain);
        let is_certain = !(is_guess || client.must_log_in() && client.cut_off().is_some());
        let view = decider.view(&request.credentials);
        let is_lost = |access: &&Access| {
            let permission = client.decide(access, request.credentials.names(), false);
            let is_denied = permission.denial.is_some() && permission.failure().is_none();
            is_certain && (is_denied || client.has_expired_user_at(view.now.plus(SHARES_END_EARLIER), view))
        };
        let lost = request.accesses.iter().filter(is_lost);
        let mut lease = client.lease(&chain, view);
        if client.has_sources()
            && self.store.is_chain_of_site(&chain.name)
            && !self
                .caches
                .memory
                .is_source_subscriber(&request.credentials.client_id, view.now)
        {
            lease.do_without_failed_source();
        }
        Ok(Some(IssuedLease {
            is_guess,
            lost_topics: lost.map(|access| access.topic.clone()).collect(),
            can_be_locked_out: client.must_log_in() && !client.has_unknown_login(),
            has_lost_authenticator: client.has_lost_authenticator(),
            readmission,
            lease,
            revision: freshness.revision,
            epoch,
        }))
    }
}
