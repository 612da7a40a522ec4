//! Supervises background tasks: restarts those that fail, and records the failures for the metrics and for `doctor`.
//!
//! The records belong to the process, like the log. The owner of a task still spawns it, and ends it by dropping it.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::Instant;

/// The pause before a restart doubles up to the maximum. It begins at the minimum again after a run that lasted that long.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// The status of each task by its name. Tasks of one kind, such as the probes of all backends, share a name.
static TASKS: Mutex<BTreeMap<&'static str, TaskStatus>> = Mutex::new(BTreeMap::new());
static VITAL_FAILURE: SetOnce<&'static str> = SetOnce::const_new();

#[derive(Clone, Debug, Default)]
pub struct TaskStatus {
    /// The number of failures since the start of the process.
    pub failures: u64,
    pub last_failure: Option<TaskFailure>,
}

#[derive(Clone, Debug)]
pub struct TaskFailure {
    pub at: Instant,
    pub error: String,
}

/// What a task returns. It ends without an error only if its work is done or the node stops.
pub trait TaskResult {
    fn into_result(self) -> Result<(), String>;
}

impl TaskResult for () {
    fn into_result(self) -> Result<(), String> {
        Ok(())
    }
}

/// Operators see the error, so it must contain no secret.
impl TaskResult for Result<(), String> {
    fn into_result(self) -> Self {
        self
    }
}

/// Runs a task with a copy of `state`, and runs it again after a panic or an error.
pub async fn supervise<S: Clone, F>(name: &'static str, state: S, run: impl Fn(S) -> F)
where
    F: Future<Output: TaskResult>,
{
    TASKS.lock().entry(name).or_default();
    let mut backoff = MIN_BACKOFF;
    loop {
        let started = Instant::now();
        let task = Box::pin(run(state.clone()));
        let error = match AssertUnwindSafe(task).catch_unwind().await.map(TaskResult::into_result) {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error,
            // The panic hook has logged the place and the message. The message can quote any value, so it goes no further.
            Err(_) => "panicked".to_owned(),
        };
        if started.elapsed() >= MAX_BACKOFF {
            backoff = MIN_BACKOFF;
        }
        tracing::error!(task = name, error, ?backoff, "background task failed; restarting it");
        record_failure(name, error);
        #[expect(clippy::disallowed_methods, reason = "backoff")]
        tokio::time::sleep(backoff).await;
        backoff = MAX_BACKOFF.min(backoff * 2);
    }
}

/// Runs blocking work for a supervised task. If the work panics, the task does too.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(value) => value,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is stopping, and drops this task next.
        Err(Err(_cancelled)) => std::future::pending().await,
    }
}

/// All tasks that have been started, by name.
pub fn statuses() -> BTreeMap<&'static str, TaskStatus> {
    TASKS.lock().clone()
}

fn record_failure(name: &'static str, error: String) {
    let mut tasks = TASKS.lock();
    let status = tasks.entry(name).or_default();
    status.failures += 1;
    status.last_failure = Some(TaskFailure {
        at: Instant::now(),
        error,
    });
}

/// A task or a thread that must not be restarted holds this guard with its name. If it panics, the node stops.
pub struct VitalTask(pub &'static str);

impl Drop for VitalTask {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // The first failure stops the node.
            let _ = VITAL_FAILURE.set(self.0);
        }
    }
}

/// Waits until a [`VitalTask`] panics, and returns its name.
pub async fn vital_failure() -> &'static str {
    VITAL_FAILURE.wait().await
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::{advance, timeout};

    use super::*;

    fn last_error(name: &str) -> Option<(u64, String)> {
        let status = statuses().remove(name).unwrap();
        status.last_failure.map(|last| (status.failures, last.error))
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_restarts_after_a_backoff_that_a_long_run_resets() {
        let starts = RefCell::new(Vec::new());
        let task = |()| async {
            starts.borrow_mut().push(Instant::now());
            let run = starts.borrow().len();
            if run == 12 {
                advance(MAX_BACKOFF).await;
            }
            assert_eq!(run, 13, "the password is hunter2");
        };
        supervise("panics", (), task).await;
        let starts = starts.into_inner();
        let tenths: Vec<_> = starts
            .windows(2)
            .map(|pair| (pair[1] - pair[0]).as_millis() / 100)
            .collect();
        assert_eq!(tenths, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 301]);
        assert_eq!(last_error("panics"), Some((12, "panicked".to_owned())));
    }

    #[tokio::test]
    async fn an_error_and_a_panic_of_blocking_work_are_failures_but_a_planned_end_is_none() {
        let results = RefCell::new(vec![Ok(()), Err("no socket".to_owned())]);
        supervise("ends", (), |()| async { results.borrow_mut().pop().unwrap() }).await;
        assert_eq!(last_error("ends"), Some((1, "no socket".to_owned())));

        let inputs = RefCell::new(vec![true, false]);
        let task = |()| {
            let works = inputs.borrow_mut().pop().unwrap();
            run_blocking(move || assert!(works))
        };
        supervise("blocks", (), task).await;
        assert_eq!(last_error("blocks"), Some((1, "panicked".to_owned())));

        supervise("done", (), |()| async {}).await;
        assert_eq!(last_error("done"), None);
    }

    #[tokio::test]
    async fn a_vital_task_stops_the_node_only_if_it_panics() {
        let task = |name, works: bool| async move {
            let _vital = VitalTask(name);
            tokio::task::yield_now().await;
            assert!(works);
        };
        tokio::spawn(task("finished", true)).await.unwrap();
        tokio::spawn(task("broken", false)).await.unwrap_err();
        assert_eq!(timeout(MAX_BACKOFF, vital_failure()).await, Ok("broken"));
    }
}
