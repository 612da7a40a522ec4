//! Records how an authenticator decides, for operators who ask for an explanation.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::auth::clock::{Clock, Instant};

/// Notes and times of one login. It records only if an operator wants an explanation; otherwise each call is a null check.
#[derive(Clone, Default)]
pub struct LoginTrace(Option<Arc<Recorder>>);

struct Recorder {
    clock: Arc<dyn Clock>,
    recorded: Mutex<RecordedStep>,
}

#[derive(Default)]
struct RecordedStep {
    notes: Vec<String>,
    times: StepTimes,
}

/// How long an authenticator spent in each phase; zero if it had none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepTimes {
    /// Waiting for a connection to the backend or for a hashing thread.
    pub queued: Duration,
    /// Waiting for the backend's response.
    pub backend: Duration,
    /// Hashing passwords.
    pub hashing: Duration,
}

/// What an authenticator spends its time on.
#[derive(Clone, Copy, Debug)]
pub enum Phase {
    /// See [`StepTimes::queued`].
    Queued,
    /// See [`StepTimes::backend`].
    Backend,
    /// See [`StepTimes::hashing`].
    Hashing,
}

impl LoginTrace {
    /// A trace that records.
    pub fn recording(clock: Arc<dyn Clock>) -> Self {
        let recorded = Mutex::default();
        Self(Some(Arc::new(Recorder { clock, recorded })))
    }

    /// Whether the login is explained to an operator. Such a login changes nothing, but a wrong password is a guess.
    pub const fn is_recording(&self) -> bool {
        self.0.is_some()
    }

    /// Adds a note, free of secrets, written like a log message: `no matching row`.
    pub fn note(&self, text: impl FnOnce() -> String) {
        if let Some(recorder) = &self.0 {
            let text = text();
            recorder.recorded.lock().notes.push(text);
        }
    }

    /// Measures a phase until the timer is dropped.
    pub fn time(&self, phase: Phase) -> PhaseTimer<'_> {
        let started = self.0.as_deref().map(|recorder| (recorder, recorder.clock.instant()));
        PhaseTimer {
            started,
            phase,
            queued: Duration::ZERO,
        }
    }

    /// Returns what was recorded since the last call, as sentences that begin with `detail`, and the times.
    pub fn finish_step(&self, detail: String) -> (String, StepTimes) {
        let Some(recorder) = &self.0 else {
            return (detail, StepTimes::default());
        };
        let RecordedStep { notes, times } = std::mem::take(&mut *recorder.recorded.lock());
        let texts = std::iter::once(detail).chain(notes).filter(|text| !text.is_empty());
        let sentences: Vec<_> = texts.map(|text| sentence(&text)).collect();
        (sentences.join(" "), times)
    }
}

/// Makes a sentence of a log message.
fn sentence(message: &str) -> String {
    let mut rest = message.chars();
    let first = rest.next().into_iter().flat_map(char::to_uppercase);
    first.chain(rest).chain(['.']).collect()
}

/// Adds the time until it is dropped to a phase.
#[must_use]
pub struct PhaseTimer<'a> {
    started: Option<(&'a Recorder, Instant)>,
    phase: Phase,
    queued: Duration,
}

impl PhaseTimer<'_> {
    /// Ends the phase, of which this much was spent in a queue.
    pub fn end_with_queue(mut self, queued: Duration) {
        self.queued = queued;
    }
}

impl Drop for PhaseTimer<'_> {
    fn drop(&mut self) {
        let Some((recorder, started)) = self.started else {
            return;
        };
        let took = recorder.clock.instant().since(started).saturating_sub(self.queued);
        let times = &mut recorder.recorded.lock().times;
        times.queued += self.queued;
        match self.phase {
            Phase::Queued => times.queued += took,
            Phase::Backend => times.backend += took,
            Phase::Hashing => times.hashing += took,
        }
    }
}

/// The notes are for operators and not for the log.
impl fmt::Debug for LoginTrace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginTrace").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::{LoginTrace, Phase, StepTimes};
    use crate::auth::TestClock;

    #[test]
    fn a_step_has_its_notes_as_sentences_and_the_time_of_each_phase() {
        let clock = Arc::new(TestClock::at(1000));
        let trace = LoginTrace::recording(clock.clone());
        let [queued, backend, hashing] = [2, 30, 5].map(Duration::from_millis);
        for (phase, took) in [
            (Phase::Queued, queued),
            (Phase::Backend, backend),
            (Phase::Backend, backend),
        ] {
            let _timer = trace.time(phase);
            clock.advance(took);
        }
        trace.note(|| "no matching row".to_owned());
        let timer = trace.time(Phase::Hashing);
        clock.advance(queued + hashing);
        timer.end_with_queue(queued);
        let times = StepTimes {
            queued: 2 * queued,
            backend: 2 * backend,
            hashing,
        };
        let step = trace.finish_step("`exp` is in the past".to_owned());
        assert_eq!(step, ("`exp` is in the past. No matching row.".to_owned(), times));
        assert_eq!(trace.finish_step(String::new()), Default::default());
    }

    #[test]
    fn an_ordinary_login_records_nothing() {
        let trace = LoginTrace::default();
        trace.note(|| panic!("must not be called"));
        drop(trace.time(Phase::Backend));
        assert_eq!(
            trace.finish_step("detail".to_owned()),
            ("detail".to_owned(), StepTimes::default())
        );
    }
}
