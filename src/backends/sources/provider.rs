//! An open rule source: it answers from its cache, or else waits for a lookup that equal questions share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, BoxFuture, Credentials, FailureScope, Health, NAMESPACE_ATTRIBUTE, Provider,
    ProviderError, Reason, SourceAnswer, SourcePurpose, SourceReply, SourceRequest, Verdict, without_token,
};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::answers::{AnswerCache, AnswerKey, TimedAnswer};
use crate::backend::{Context, Opened, unavailable};
use crate::resilience::{BackendClient, Lookup, LookupOutput, LookupTimeout, RemoteSettings};
use crate::template::Placeholder;

/// After the answers for this many clients in a row were late, a broker waits for none.
const LATE_CLIENTS: usize = 3;
/// The status names an unreadable row for this time, unless the rules of its client can be read again.
const FAULT_SHOWN_FOR: Duration = Duration::from_secs(15 * 60);

type LookupEnd = Result<TimedAnswer, ProviderError>;

impl LookupOutput for SourceAnswer {
    fn is_negative(&self) -> bool {
        false
    }
}

pub(crate) struct RuleProvider<L: Lookup> {
    source: Arc<SharedSource<L>>,
    inputs: Vec<Placeholder>,
    is_asked_for_each_topic: bool,
    looks_up_namespace: bool,
}

/// What the questions and the tasks of their lookups share.
struct SharedSource<L: Lookup> {
    backend: BackendClient<L>,
    cache: AnswerCache,
    state: Mutex<SourceState>,
}

#[derive(Default)]
struct SourceState {
    running: HashMap<AnswerKey, watch::Receiver<Option<LookupEnd>>>,
    /// The clients for which a broker has waited in vain since the backend last answered.
    late_clients: Vec<Option<u64>>,
    fault: Option<RowFault>,
}

/// The last answer that could not be read.
struct RowFault {
    client: Option<u64>,
    text: String,
    at: Instant,
}

impl<L: Lookup<Output = SourceAnswer>> RuleProvider<L> {
    /// Starts to probe the backend. Must be called within a runtime.
    pub(crate) fn open(
        key: &AuthenticatorKey,
        lookup: L,
        settings: &RemoteSettings,
        timeout: LookupTimeout,
        context: &Context,
    ) -> Opened {
        let inputs = lookup.inputs();
        let mut without_cache = settings.clone();
        without_cache.cache.enable = false;
        let source = SharedSource {
            backend: BackendClient::open(key, lookup, &without_cache, timeout, context)?,
            cache: AnswerCache::new(&settings.cache),
            state: Mutex::default(),
        };
        let namespace_attribute = Placeholder::ClientAttr(NAMESPACE_ATTRIBUTE.to_owned());
        Ok(Arc::new(Self {
            source: Arc::new(source),
            is_asked_for_each_topic: inputs.iter().any(Placeholder::is_of_access),
            looks_up_namespace: inputs.contains(&Placeholder::Namespace) || inputs.contains(&namespace_attribute),
            inputs,
        }))
    }

    async fn reply(&self, request: SourceRequest) -> Result<SourceReply, ProviderError> {
        let cache = &self.source.cache;
        if self.source.backend.missing_value(&request.client).is_some() {
            return Ok(SourceReply::SKIPPED);
        }
        let can_answer = match request.purpose {
            SourcePurpose::Decision => true,
            SourcePurpose::Lease => !self.is_asked_for_each_topic && cache.is_enabled(),
            SourcePurpose::Connection => !self.is_asked_for_each_topic,
        };
        if !can_answer {
            return Ok(SourceReply::NeedsTopic);
        }

        // A tenant chooses the names of its users, and must not get the rights of their namesakes.
        let may_allow = self.looks_up_namespace || request.client.namespace.name.is_empty();
        let timed = self.answer(request).await?;
        let valid_for = Some(cache.time_left(&timed));
        let answer = if may_allow {
            timed.answer
        } else {
            timed.answer.only_denials()
        };
        if self.is_asked_for_each_topic {
            return Ok(SourceReply::ForTopic(answer));
        }
        Ok(SourceReply::ForClient { answer, valid_for })
    }

    async fn answer(&self, request: SourceRequest) -> LookupEnd {
        let cache = &self.source.cache;
        let key = cache.key(&self.inputs, &request.client);
        match cache.get(&key).await {
            Some(cached) if cache.is_fresh_for(request.purpose, &cached) => Ok(cached),
            Some(cached) => self.wait_for_lookup(key, request).await.or(Ok(cached)),
            None => self.wait_for_lookup(key, request).await,
        }
    }

    async fn wait_for_lookup(&self, key: AnswerKey, request: SourceRequest) -> LookupEnd {
        let source = &self.source;
        let client = source.backend.client_key(&request.client);
        let blocks_broker = request.patience.blocks_broker;
        let is_late = blocks_broker && source.state.lock().is_late_for(client);
        let mut lookup = source.join_lookup(key, request.client);
        if !is_late
            && let Ok(end) = timeout_at(request.patience.deadline.into(), lookup.wait_for(Option::is_some)).await
        {
            let end = end.ok().and_then(|end| end.clone());
            return end.unwrap_or_else(|| Err(unavailable("the lookup panicked")));
        }

        if blocks_broker && request.purpose == SourcePurpose::Decision {
            source.state.lock().add_late_client(client);
        }
        // The breaker learns from the lookup itself whether the backend hangs.
        let error = ProviderError::new(
            Reason::BackendTimeout,
            "no answer within the time that the caller waits",
        );
        Err(error.about(FailureScope::Login))
    }
}

impl<L: Lookup<Output = SourceAnswer>> SharedSource<L> {
    /// Starts a lookup unless an equal one is running. The limits of the backend's client bound the number of these tasks.
    fn join_lookup(self: &Arc<Self>, key: AnswerKey, client: Credentials) -> watch::Receiver<Option<LookupEnd>> {
        let mut state = self.state.lock();
        // The channel of a lookup that has panicked is closed.
        if let Some(running) = state.running.get(&key)
            && running.has_changed().is_ok()
        {
            return running.clone();
        }
        let (sender, receiver) = watch::channel(None);
        state.running.insert(key.clone(), receiver.clone());
        drop(state);

        let source = Arc::clone(self);
        tokio::spawn(async move {
            let end = source.look_up(&key, &client).await;
            sender.send_replace(Some(end));
        });
        receiver
    }

    async fn look_up(&self, key: &AnswerKey, client: &Credentials) -> LookupEnd {
        let asked_at = Instant::now();
        let answer = self.backend.look_up_uncached(client).await;
        let end = answer.map(|answer| TimedAnswer { answer, asked_at });
        if let Ok(timed) = &end {
            self.cache.insert(key, timed).await;
        }

        let mut state = self.state.lock();
        state.running.remove(key);
        match &end {
            Ok(_) => {
                state.late_clients.clear();
                state
                    .fault
                    .take_if(|fault| fault.client == self.backend.client_key(client));
            }
            Err(error) if error.scope == FailureScope::Record => {
                let name = if client.username.is_empty() {
                    &client.client_id
                } else {
                    &client.username
                };
                state.fault = Some(RowFault {
                    client: self.backend.client_key(client),
                    text: format!(
                        "the rules of `{:.80}` cannot be read: {}",
                        without_token(name),
                        error.detail
                    ),
                    at: asked_at,
                });
            }
            Err(_) => {}
        }
        end
    }
}

impl SourceState {
    /// The backend counts as late only while a lookup is running, whose answer would end that.
    fn is_late_for(&self, client: Option<u64>) -> bool {
        !self.running.is_empty() && (self.late_clients.len() >= LATE_CLIENTS || self.late_clients.contains(&client))
    }

    fn add_late_client(&mut self, client: Option<u64>) {
        if self.late_clients.len() < LATE_CLIENTS && !self.late_clients.contains(&client) {
            self.late_clients.push(client);
        }
    }
}

impl<L: Lookup<Output = SourceAnswer>> Provider for RuleProvider<L> {
    fn authenticate<'a>(&'a self, _: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(async { Ok(Verdict::ignore(Reason::MethodMismatch)) })
    }

    fn ask_for_rules(&self, request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, ProviderError>> {
        Box::pin(self.reply(request))
    }

    fn health(&self) -> Health {
        let mut health = self.source.backend.health();
        if let Some(fault) = &self.source.state.lock().fault
            && health.error.is_empty()
            && fault.at.elapsed() < FAULT_SHOWN_FOR
        {
            health.error.clone_from(&fault.text);
        }
        health
    }

    fn test(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        Box::pin(self.source.backend.test())
    }

    fn usage(&self) -> BackendUsage {
        BackendUsage {
            cache: self.source.cache.usage(),
            ..self.source.backend.usage()
        }
    }

    fn purge(&self) {
        self.source.cache.clear();
    }
}
