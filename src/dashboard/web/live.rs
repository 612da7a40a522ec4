//! Live updates: renders changed parts of pages once a second, shared by all viewers of the same data.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::Query;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt as _, stream};
use maud::Markup;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::WatchStream;

use super::page_error::PageError;
use super::request::Session;
use super::time_zone;
use crate::app_state::AppState;
use crate::nodes::cluster_health;
use crate::nodes::cluster_health::HealthWords as _;

const RENDER_INTERVAL: Duration = Duration::from_secs(1);
/// After two missing events, the page's script reports a lost connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const MAX_TOPICS: usize = 512;
const MAX_PAGES_PER_ACCOUNT: usize = 64;

/// The parts of a page that update while it is open.
#[derive(Default)]
pub(crate) struct LiveParts {
    /// Each fragment replaces the element with the same id.
    pub(crate) fragments: Vec<Markup>,
    /// A hash of the data that the controls of the page depend on.
    pub(crate) state_hash: u64,
}

/// The object that a page shows no longer exists.
pub(crate) struct Gone {
    pub(crate) message: &'static str,
}

/// Renders the live parts from memory, for all roles alike. The text is the argument of the topic.
type LivePage = fn(&AppState, &str) -> Result<LiveParts, Gone>;

/// The pages with live parts, by their name in topics.
pub(crate) type LivePages = &'static [(&'static str, LivePage)];

/// `PAGE` or `PAGE:ARGUMENT`.
type Topic = String;

/// Splits a topic into the name of the page and its argument.
fn split_topic(topic: &str) -> (&str, &str) {
    topic.split_once(':').unwrap_or((topic, ""))
}

fn render(page: LivePage, topic: &str, app: &AppState) -> Fragments {
    let (_, argument) = split_topic(topic);
    let health = app.admin.cluster_health();
    let parts = page(app, argument);
    let state_hash = parts.as_ref().ok().map(|parts| parts.state_hash);
    let why_gone = parts.as_ref().err().map(|gone| gone.message);

    let mut fragments = vec![
        cluster_health::banners(&health),
        cluster_health::deleted_banner(why_gone),
        cluster_health::backends_down(app),
        cluster_health::nodes_down(app),
    ];
    if let Ok(parts) = parts {
        fragments.extend(parts.fragments);
    }

    Fragments {
        html: fragments
            .into_iter()
            .map(|fragment| app.finish_html(fragment))
            .collect(),
        state_hash,
        is_writable: health.why_read_only().is_none(),
    }
}

/// Rendered data of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Fragments {
    html: Vec<String>,
    /// Hash of the data that the page's controls depend on. A page with another hash must reload. `None` if the data no longer exists.
    state_hash: Option<u64>,
    /// Whether this node accepts changes.
    is_writable: bool,
}

/// Pages share a rendering if they show the same topic in the same time zone.
#[derive(PartialEq, Eq, Hash)]
struct SubscriptionKey {
    topic: Topic,
    time_zone: String,
}

/// The topics that have open pages, and the limits on these pages.
pub(crate) struct Hub {
    topics: Mutex<HashMap<SubscriptionKey, Subscription>>,
    pages: Arc<Semaphore>,
    pages_by_account: Mutex<HashMap<String, Arc<Semaphore>>>,
}

/// A topic with its latest fragments.
struct Subscription {
    fragments: watch::Receiver<Arc<Fragments>>,
    subscribed: Arc<Notify>,
}

impl Subscription {
    /// Triggers a new rendering, because the last one can be older than the page.
    fn subscribe(&self) -> watch::Receiver<Arc<Fragments>> {
        let mut fragments = self.fragments.clone();
        fragments.mark_unchanged();
        self.subscribed.notify_one();
        fragments
    }
}

/// Permits of an open page: one of its account, one of all accounts.
type PagePermits = [OwnedSemaphorePermit; 2];

impl Hub {
    pub(crate) fn new(max_pages: u32) -> Self {
        Self {
            topics: Mutex::default(),
            pages: Arc::new(Semaphore::new(max_pages as usize)),
            pages_by_account: Mutex::default(),
        }
    }

    fn acquire_page(&self, account: &str) -> Option<PagePermits> {
        let mut accounts = self.pages_by_account.lock();
        accounts.retain(|_, pages| Arc::strong_count(pages) > 1);
        let own = accounts.entry(account.to_owned());
        let own = own.or_insert_with(|| Arc::new(Semaphore::new(MAX_PAGES_PER_ACCOUNT)));
        let own = Arc::clone(own).try_acquire_owned().ok()?;
        Some([own, Arc::clone(&self.pages).try_acquire_owned().ok()?])
    }

    /// The first subscriber of a topic starts its rendering task. `None` if there are too many topics.
    fn subscribe(&self, app: &Arc<AppState>, page: LivePage, topic: &Topic) -> Option<watch::Receiver<Arc<Fragments>>> {
        let mut topics = self.topics.lock();
        topics.retain(|_, subscription| subscription.fragments.has_changed().is_ok());
        let key = SubscriptionKey {
            topic: topic.clone(),
            time_zone: time_zone::name(),
        };
        if let Some(subscription) = topics.get(&key) {
            return Some(subscription.subscribe());
        }
        if topics.len() >= MAX_TOPICS {
            return None;
        }

        let (sender, fragments) = watch::channel(Arc::default());
        let subscribed = Arc::new(Notify::new());
        let subscription = Subscription {
            fragments,
            subscribed: Arc::clone(&subscribed),
        };
        let fragments = subscription.subscribe();
        let rendering = render_continuously(Arc::clone(app), page, topic.clone(), sender, subscribed);
        tokio::spawn(time_zone::inherit(rendering));
        topics.insert(key, subscription);
        Some(fragments)
    }
}

/// Renders while there are subscribers. The hub itself holds one receiver.
async fn render_continuously(
    app: Arc<AppState>,
    page: LivePage,
    topic: Topic,
    sender: watch::Sender<Arc<Fragments>>,
    subscribed: Arc<Notify>,
) {
    let mut ticks = tokio::time::interval(RENDER_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while sender.receiver_count() > 1 {
        let has_new_subscriber = tokio::select! {
            _ = ticks.tick() => false,
            () = subscribed.notified() => true,
            () = app.shutdown.cancelled() => return,
        };
        let rendered = render(page, &topic, &app);
        sender.send_if_modified(|latest| {
            let must_send = has_new_subscriber || **latest != rendered;
            if must_send {
                *latest = Arc::new(rendered);
            }
            must_send
        });
    }
}

#[derive(Deserialize)]
pub(crate) struct TopicQuery {
    #[serde(default)]
    topic: String,
}

/// `GET /ui/events?topic=…`: one event stream per open page.
pub(crate) async fn events(
    session: Session,
    Extension(pages): Extension<LivePages>,
    Query(query): Query<TopicQuery>,
) -> Result<Response, PageError> {
    let app = Arc::clone(&session.context.app);
    let topic = query.topic;
    let (page_name, _) = split_topic(&topic);
    let page = pages.iter().find(|(name, _)| *name == page_name);
    let (_, page) = page.ok_or_else(PageError::no_such_page)?;

    let permits = app.hub.acquire_page(&session.operator.account.name);
    let permits = permits.ok_or_else(|| PageError::too_many("Too many pages with live updates are open."))?;
    let fragments = app.hub.subscribe(&app, *page, &topic);
    let fragments = fragments.ok_or_else(|| PageError::too_many("Too many different pages are open on this node."))?;

    let build = Event::default().event("build").data(app.assets.build());
    let events = stream::iter([Ok(build)])
        .chain(with_keep_alive(changes(fragments, permits)))
        .take_until(async move { app.shutdown.cancelled().await })
        .take_while(move |_| {
            let open = session.admin().sign_in.session(&session.secret);
            let is_signed_in = open.is_some_and(|open| !open.lacks_second_factor);
            std::future::ready(is_signed_in)
        });
    Ok(([("x-accel-buffering", "no")], Sse::new(events)).into_response())
}

/// Adds keep-alive events. Comments would not do, because scripts cannot see them.
fn with_keep_alive(
    events: impl Stream<Item = Result<Event, Infallible>>,
) -> impl Stream<Item = Result<Event, Infallible>> {
    let interval = tokio::time::interval(KEEP_ALIVE_INTERVAL);
    let events = tokio_stream::StreamExt::timeout_repeating(events, interval);
    events.map(|event| event.unwrap_or_else(|_| Ok(Event::default().event("ping").data("keep-alive"))))
}

/// Sends changed fragments. The first time, it sends all.
fn changes(
    fragments: watch::Receiver<Arc<Fragments>>,
    permits: PagePermits,
) -> impl Stream<Item = Result<Event, Infallible>> {
    let mut sent: Option<Arc<Fragments>> = None;
    WatchStream::from_changes(fragments).flat_map(move |latest| {
        // The stream owns the permits until it ends.
        let _permits = &permits;
        let is_new = |html: &&String| sent.as_ref().is_none_or(|sent| !sent.html.contains(html));
        // One event per fragment: HTML parsers drop table rows outside a table.
        let fragments = latest.html.iter().filter(is_new);
        let mut events: Vec<_> = fragments
            .map(|html| Event::default().event("fragment").data(html))
            .collect();
        if let Some(state_hash) = latest.state_hash
            && sent.as_ref().is_none_or(|sent| sent.state_hash != latest.state_hash)
        {
            events.push(Event::default().event("state").data(state_hash.to_string()));
        }
        if sent.as_ref().is_none_or(|sent| sent.is_writable != latest.is_writable) {
            events.push(Event::default().event("writable").data(latest.is_writable.to_string()));
        }
        sent = Some(latest);
        stream::iter(events.into_iter().map(Ok))
    })
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt as _, stream};

    use super::{Hub, KEEP_ALIVE_INTERVAL, MAX_PAGES_PER_ACCOUNT, with_keep_alive};

    #[tokio::test(start_paused = true)]
    async fn a_stream_without_changes_sends_keep_alive_events() {
        let start = tokio::time::Instant::now();
        let events = with_keep_alive(stream::pending()).take(4).count().await;
        assert_eq!((events, start.elapsed()), (4, KEEP_ALIVE_INTERVAL * 3));
        assert_eq!(with_keep_alive(stream::empty()).count().await, 0);
    }

    #[test]
    fn the_pages_of_an_account_are_limited() {
        let hub = Hub::new(1000);
        let mut permits: Vec<_> = (0..MAX_PAGES_PER_ACCOUNT)
            .map(|_| hub.acquire_page("vera").unwrap())
            .collect();
        assert!(hub.acquire_page("vera").is_none() && hub.acquire_page("ada").is_some());
        permits.pop();
        assert!(hub.acquire_page("vera").is_some());
    }
}
