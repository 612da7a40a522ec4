//! Decides whether a queue that RabbitMQ has named belongs to the client that asks for it.

use super::authorize::BrokerChecks;
use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::permissions::{QueueClaim, QueueOwner, ServerNamedQueue, expects_queues_without_owner};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueUse {
    /// RabbitMQ asks the same question for both.
    DeclareOrDelete,
    ReadOrBind,
}

impl LoginService {
    /// Whether the client may use this queue without a rule. The accesses of the request are those that another client would need.
    ///
    /// RabbitMQ asks about the declaration before any client learns the name. So the first client that asks becomes the owner.
    pub(crate) async fn owns_queue(
        &self,
        mut request: LoginRequest,
        queue: ServerNamedQueue<'_>,
        usage: QueueUse,
    ) -> Result<bool, LoginError> {
        let accesses = std::mem::take(&mut request.accesses);
        let table = &self.caches.memory.table;
        let mut client = self.answer(&mut request, BrokerChecks::default()).await?.client;
        let mut claim = QueueClaim::in_store(queue, self.decider().view(&request.credentials), &client.clients);
        // Another node can have just allowed the declaration, or the login.
        if claim.check(table, self.clock.now()) != QueueOwner::ThisClient
            && self.caches.fetch_logins(self.links(), &request.operator).await
        {
            client = self.answer(&mut request, BrokerChecks::default()).await?.client;
            claim = QueueClaim::in_store(queue, self.decider().view(&request.credentials), &client.clients);
        }
        if client.cut_off().is_some() {
            return Ok(false);
        }
        let view = self.decider().view(&request.credentials);
        match claim.check(table, view.now) {
            QueueOwner::ThisClient => return Ok(true),
            QueueOwner::AnotherClient => return Ok(false),
            QueueOwner::Unknown => {}
        }
        let permissions = client
            .ask_and_decide(&accesses, false, self.decider().source_call(&request))
            .await;
        let is_allowed_by_rule = permissions.iter().all(|permission| permission.denial.is_none());
        // A client with a rule does not need to own an older queue, and would take it from the client that has declared it.
        let adopts_older_queue = expects_queues_without_owner(view) && !is_allowed_by_rule;
        if usage == QueueUse::ReadOrBind && !adopts_older_queue {
            return Ok(false);
        }
        let Some(entry) = claim.record(table, view.now) else {
            return Ok(false);
        };
        self.caches
            .send_logins(self.links(), &request.operator, vec![entry])
            .await;
        Ok(true)
    }
}
