//! Keeps a backend's answer that has come after the broker gave its login up, for one more login with the same lookup and password.
//!
//! A client that takes a new ID for each attempt never repeats a request, so its broker cannot keep the answer itself.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::cache::AnswerKey;

const KEPT_FOR: Duration = Duration::from_secs(15);
const MAX_ANSWERS: usize = 10_000;

pub(super) struct LateAnswers<T>(Mutex<KeptAnswers<T>>);

struct KeptAnswers<T> {
    by_key: HashMap<AnswerKey, LateAnswer<T>>,
    next_sweep: Instant,
}

struct LateAnswer<T> {
    output: Arc<T>,
    /// Devices can share their credentials. Each late lookup serves one of them.
    uses: u32,
    ends_at: Instant,
}

impl<T> KeptAnswers<T> {
    fn sweep(&mut self, now: Instant) {
        if self.next_sweep <= now {
            self.by_key.retain(|_, answer| now < answer.ends_at);
            self.next_sweep = now + Duration::from_secs(1);
        }
    }
}

impl<T> LateAnswers<T> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(KeptAnswers {
            by_key: HashMap::new(),
            next_sweep: Instant::now(),
        }))
    }

    pub(super) fn keep(&self, key: AnswerKey, output: &Arc<T>) {
        let now = Instant::now();
        let mut kept = self.0.lock();
        kept.sweep(now);
        let earlier = kept.by_key.remove(&key);
        if kept.by_key.len() < MAX_ANSWERS {
            let answer = LateAnswer {
                output: Arc::clone(output),
                uses: earlier.map_or(1, |earlier| earlier.uses.saturating_add(1)),
                ends_at: now + KEPT_FOR,
            };
            kept.by_key.insert(key, answer);
        }
    }

    /// Computes the key only if there are answers.
    pub(super) fn take(&self, key: impl FnOnce() -> AnswerKey) -> Option<Arc<T>> {
        if self.0.lock().by_key.is_empty() {
            return None;
        }
        let key = key();
        let now = Instant::now();
        let mut kept = self.0.lock();
        kept.sweep(now);
        let mut answer = kept.by_key.remove(&key).filter(|answer| now < answer.ends_at)?;
        let output = Arc::clone(&answer.output);
        answer.uses -= 1;
        if answer.uses > 0 {
            kept.by_key.insert(key, answer);
        }
        Some(output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_late_lookup_serves_one_login_for_some_seconds() {
        let answers = LateAnswers::new();
        let take = |key: u8| answers.take(|| vec![key]).map(|output| *output);
        answers.keep(vec![1], &Arc::new("old"));
        answers.keep(vec![1], &Arc::new("new"));
        answers.keep(vec![2], &Arc::new("other"));
        assert_eq!([3, 1, 1, 1].map(take), [None, Some("new"), Some("new"), None]);
        tokio::time::advance(KEPT_FOR).await;
        assert_eq!(take(2), None);
    }
}
