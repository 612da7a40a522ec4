//! An open rule source: it answers from its cache, or else waits for a lookup that equal questions share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{
    AuthenticatorKey, BackendUsage, BoxFuture, Clock, Credentials, FailureScope, Health, NAMESPACE_ATTRIBUTE, Provider,
    ProviderError, ProviderStatus, Reason, SourceAnswer, SourcePurpose, SourceReply, SourceRequest, SourceRule,
    Timestamp, Verdict, Waiter, without_token,
};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use crate::backend::{Context, Opened, unavailable};
use crate::lookups::template::Placeholder;
use crate::resilience::{AnswerKey, BackendClient, Lookup, LookupOutput, LookupTimeout, RemoteSettings, TimedAnswer};

/// After the answers for this many clients in a row were late, a broker waits for none.
const LATE_CLIENTS: usize = 3;
/// The status names an unreadable row for this time, unless the rules of its client can be read again.
const FAULT_SHOWN_FOR: Duration = Duration::from_secs(15 * 60);

/// The status calls a source too slow after this many slow answers in a row.
const SLOW_ANSWERS: u32 = 2;
/// No further renewal begins while this many lookups run or wait.
const MAX_RENEWALS: usize = 4096;
/// A broker keeps a stale answer for this time before it asks again.
const STALE_ANSWER_LASTS: Duration = Duration::from_secs(5);
/// A source hangs if it has had lookups for this time, and has answered none.
const HANGS_AFTER: Duration = Duration::from_secs(2);

/// An answer counts as one entry of the cache for each of these sizes that it begins.
const ENTRY_BYTES: usize = 2048;

type LookupEnd = Result<TimedAnswer<SourceAnswer>, ProviderError>;

impl LookupOutput for SourceAnswer {
    fn is_negative(&self) -> bool {
        false
    }

    fn weight(&self) -> u32 {
        let Self::Rules(rules) = self else {
            return 1;
        };
        let bytes: usize = rules
            .iter()
            .map(|one| size_of::<SourceRule>() + one.rule.topic.len())
            .sum();
        u32::try_from(1 + bytes / ENTRY_BYTES).unwrap_or(u32::MAX)
    }
}

pub(crate) struct RuleProvider<L: Lookup> {
    source: Arc<SharedSource<L>>,
    is_asked_for_each_topic: bool,
    looks_up_namespace: bool,
    keeps_stale_answers: bool,
    key: AuthenticatorKey,
    clock: Arc<dyn Clock>,
}

/// What the questions and the tasks of their lookups share.
struct SharedSource<L: Lookup> {
    backend: BackendClient<L>,
    state: Mutex<SourceState>,
}

#[derive(Default)]
struct SourceState {
    running: HashMap<AnswerKey, RunningLookup>,
    /// Since then the source has had lookups, and none has ended except by its timeout.
    silent_since: Option<Instant>,
    /// The clients for which a broker has waited in vain since the backend last answered.
    late_clients: Vec<Option<u64>>,
    fault: Option<RowFault>,
    /// How long the broker waits that has last said so.
    broker_wait: Option<Duration>,
    slow_answers: Option<SlowAnswers>,
    outage: Option<BridgedOutage>,
}

/// The backend has not answered since an old answer first took the place of an error.
struct BridgedOutage {
    since: Timestamp,
    last_error: String,
    last_failed_at: Instant,
}

struct RunningLookup {
    end: watch::Receiver<Option<LookupEnd>>,
    /// Tells a renewal that somebody has begun to wait for it.
    awaited: Arc<Notify>,
}

/// The latest answers, which have all taken longer than a broker waits.
#[derive(Clone, Copy)]
struct SlowAnswers {
    count: u32,
    took: Duration,
    broker_wait: Duration,
    at: Instant,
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

        let source = SharedSource {
            backend: BackendClient::open(key, lookup, settings, timeout, context)?,
            state: Mutex::default(),
        };
        let namespace_attribute = Placeholder::ClientAttr(NAMESPACE_ATTRIBUTE.to_owned());
        Ok(Arc::new(Self {
            source: Arc::new(source),
            is_asked_for_each_topic: inputs.iter().any(Placeholder::is_of_access),
            looks_up_namespace: inputs.contains(&Placeholder::Namespace) || inputs.contains(&namespace_attribute),
            keeps_stale_answers: !settings.cache.max_stale.is_zero(),
            key: key.clone(),
            clock: Arc::clone(&context.clock),
        }))
    }

    async fn reply(&self, request: SourceRequest) -> Result<SourceReply, ProviderError> {
        let cache = &self.source.backend.cache;
        if self.source.backend.missing_value(&request.client).is_some() {
            return Ok(SourceReply::SKIPPED);
        }
        let can_answer = match request.purpose {
            SourcePurpose::Decision => true,
            SourcePurpose::Lease => !self.is_asked_for_each_topic && cache.ttl().is_some(),
            SourcePurpose::Connection => !self.is_asked_for_each_topic,
        };
        if !can_answer {
            return Ok(SourceReply::NeedsTopic);
        }

        // A tenant chooses the names of its users, and must not get the rights of their namesakes.
        let may_allow = self.looks_up_namespace || request.client.namespace.name.is_empty();
        let timed = self.answer(request).await?;
        let valid_for = Some(timed.time_left());
        let answer = if may_allow {
            SourceAnswer::clone(&timed.output)
        } else {
            timed.output.only_denials()
        };
        if self.is_asked_for_each_topic {
            return Ok(SourceReply::ForTopic(answer));
        }
        Ok(SourceReply::ForClient { answer, valid_for })
    }

    async fn answer(&self, mut request: SourceRequest) -> LookupEnd {
        if request.patience.broker_wait.is_some() {
            self.source.state.lock().broker_wait = request.patience.broker_wait;
        }
        let cache = &self.source.backend.cache;
        let key = cache.key(&request.client);
        let Some(cached) = cache.get(&key).await else {
            return self.wait_for_lookup(key, request).await;
        };
        let time_left = cached.time_left();
        let ttl = cache.ttl().unwrap_or_default();
        if time_left.is_zero() {
            if !self.keeps_stale_answers {
                return self.wait_for_lookup(key, request).await;
            }
            let hangs_at = self.source.state.lock().hangs_at();
            request.patience.deadline = request.patience.deadline.min(hangs_at.into_std());
            return match self.wait_for_lookup(key, request).await {
                Err(error)
                    if is_outage(&error) || error.reason == Reason::BackendTimeout && Instant::now() >= hangs_at =>
                {
                    self.note_outage(error);
                    Ok(cached.lasting(STALE_ANSWER_LASTS.min(ttl)))
                }
                end => end,
            };
        }

        // An answer that is in use is renewed before its end, and sooner if a broker keeps it.
        let is_kept = request.purpose != SourcePurpose::Decision;
        if time_left >= if is_kept { ttl / 2 } else { ttl / 4 } {
            return Ok(cached);
        }
        if request.purpose == SourcePurpose::Connection || request.patience.waiter == Waiter::Renewal {
            return self.wait_for_lookup(key, request).await.or(Ok(cached));
        }
        self.source.join_lookup(key, request.client, Waiter::Renewal);
        Ok(cached)
    }

    /// Clients notice nothing until `max_stale` ends, so the operators must learn of the outage before.
    fn note_outage(&self, error: ProviderError) {
        let mut state = self.source.state.lock();
        let since = state.outage.as_ref().map(|outage| outage.since);
        if since.is_none() {
            let AuthenticatorKey { chain, id } = &self.key;
            tracing::warn!(%chain, authenticator = %id, %error, "rule source failing; its old answers are used");
        }
        state.outage = Some(BridgedOutage {
            since: since.unwrap_or_else(|| self.clock.now()),
            last_error: error.detail,
            last_failed_at: Instant::now(),
        });
    }

    async fn wait_for_lookup(&self, key: AnswerKey, request: SourceRequest) -> LookupEnd {
        let source = &self.source;
        let client = source.backend.client_key(&request.client);
        let blocks_broker = request.patience.waiter == Waiter::Broker;
        let is_late = blocks_broker && source.state.lock().is_late_for(client);
        let lookup = source.join_lookup(key, request.client, request.patience.waiter);
        if !is_late
            && let Some(mut lookup) = lookup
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
        if Instant::now() >= source.state.lock().hangs_at() {
            return Err(error.about(FailureScope::Backend));
        }
        Err(error.about(FailureScope::Login))
    }
}

/// Whether the backend itself has failed. A short wait, a full queue and an unreadable row do not revive an old answer.
fn is_outage(error: &ProviderError) -> bool {
    error.scope == FailureScope::Backend && error.reason != Reason::Overloaded
}

impl<L: Lookup<Output = SourceAnswer>> SharedSource<L> {
    /// Starts a lookup unless an equal one is running. Returns `None` if there is no room for another renewal. The limits of the
    /// backend's client bound the number of the other tasks.
    fn join_lookup(
        self: &Arc<Self>,
        key: AnswerKey,
        client: Credentials,
        waiter: Waiter,
    ) -> Option<watch::Receiver<Option<LookupEnd>>> {
        let is_renewal = waiter == Waiter::Renewal;
        let mut state = self.state.lock();
        // The channel of a lookup that has panicked is closed.
        if let Some(running) = state.running.get(&key)
            && running.end.has_changed().is_ok()
        {
            if !is_renewal {
                running.awaited.notify_one();
            }
            return Some(running.end.clone());
        }
        if is_renewal && state.running.len() >= MAX_RENEWALS {
            return None;
        }
        let (sender, receiver) = watch::channel(None);
        let awaited = Arc::new(Notify::new());
        let running = RunningLookup {
            end: receiver.clone(),
            awaited: Arc::clone(&awaited),
        };
        if state.is_idle() {
            state.silent_since = Some(Instant::now());
        }
        state.running.insert(key.clone(), running);
        drop(state);

        let source = Arc::clone(self);
        tokio::spawn(async move {
            let _turn = if is_renewal {
                tokio::select! {
                    turn = source.backend.background_turn() => turn,
                    () = awaited.notified() => None,
                }
            } else {
                None
            };
            let end = source.look_up(&key, &client).await;
            sender.send_replace(Some(end));
        });
        Some(receiver)
    }

    async fn look_up(&self, key: &AnswerKey, client: &Credentials) -> LookupEnd {
        let asked_at = Instant::now();
        let end = match self.backend.look_up_uncached(client).await {
            Ok(answer) => Ok(self.backend.cache.insert(key, answer, asked_at.into_std()).await),
            Err(error) => Err(error),
        };

        let mut state = self.state.lock();
        state.running.remove(key);
        if !matches!(&end, Err(error) if error.reason == Reason::BackendTimeout) {
            state.silent_since = Some(Instant::now());
        }
        match &end {
            Ok(_) => {
                state.late_clients.clear();
                state.outage = None;
                state.note_answer_time(asked_at.elapsed());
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
    /// A short break between the lookups of an outage does not count, or callers would wait again after each.
    fn is_idle(&self) -> bool {
        let is_recent = |outage: &BridgedOutage| outage.last_failed_at.elapsed() < HANGS_AFTER;
        self.running.is_empty() && !self.outage.as_ref().is_some_and(is_recent)
    }

    /// When the source hangs, unless it answers before.
    fn hangs_at(&self) -> Instant {
        match self.silent_since {
            Some(since) if !self.is_idle() => since + HANGS_AFTER,
            _ => Instant::now() + HANGS_AFTER,
        }
    }

    fn note_answer_time(&mut self, took: Duration) {
        let earlier = self.slow_answers.take().map_or(0, |slow| slow.count);
        if let Some(broker_wait) = self.broker_wait
            && took > broker_wait
        {
            self.slow_answers = Some(SlowAnswers {
                count: earlier.saturating_add(1),
                took,
                broker_wait,
                at: Instant::now(),
            });
        }
    }

    /// What operators should know although the backend answers.
    fn problem(&self) -> Option<String> {
        if let Some(fault) = &self.fault
            && fault.at.elapsed() < FAULT_SHOWN_FOR
        {
            return Some(fault.text.clone());
        }
        let slow = self.slow_answers?;
        (slow.count >= SLOW_ANSWERS && slow.at.elapsed() < FAULT_SHOWN_FOR).then(|| {
            format!(
                "an answer takes {} ms, longer than its broker waits ({} ms), so clients must reconnect; \
                 raise `plugin_opt_timeout_ms`, `cache.ttl` or `pool_size`",
                slow.took.as_millis(),
                slow.broker_wait.as_millis()
            )
        })
    }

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
        let state = self.source.state.lock();
        if let Some(outage) = &state.outage
            && health.status == ProviderStatus::Connected
            && outage.last_failed_at.elapsed() < FAULT_SHOWN_FOR
        {
            health.status = ProviderStatus::Failing;
            health.error = format!("{}; old answers are used until `max_stale` ends", outage.last_error);
            health.since = outage.since;
        } else if health.error.is_empty() {
            health.error = state.problem().unwrap_or_default();
        }
        health
    }

    fn refuses_test_request(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.source.backend.refuses_test_request())
    }

    fn test(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        Box::pin(self.source.backend.test())
    }

    fn usage(&self) -> BackendUsage {
        self.source.backend.usage()
    }

    fn purge(&self) {
        self.source.backend.purge();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unreadable_row_and_slow_answers_leave_the_status_after_a_while() {
        let mut state = SourceState {
            broker_wait: Some(Duration::ZERO),
            fault: Some(RowFault {
                client: None,
                text: "unreadable".to_owned(),
                at: Instant::now(),
            }),
            ..SourceState::default()
        };
        tokio::time::advance(FAULT_SHOWN_FOR / 2).await;
        for _ in 0..SLOW_ANSWERS {
            state.note_answer_time(Duration::from_secs(1));
        }
        for shown in ["unreadable", "an answer takes 1000 ms"] {
            assert!(state.problem().unwrap().starts_with(shown));
            tokio::time::advance(FAULT_SHOWN_FOR / 2).await;
        }
        assert_eq!(state.problem(), None);
    }
}
