//! Collects the result of each cell, so that one run shows all that fail.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Mutex;

use anyhow::{Result, ensure};

use super::ways::{Device, Session, Site, Way};

/// A guard, a type of authenticator or source, and a way to ask.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    guard: String,
    kind: String,
    way: Way,
}

enum Outcome {
    Holds,
    Fails(String),
    DoesNotApply(&'static str),
}

#[derive(Default)]
pub(super) struct Table(Mutex<BTreeMap<Place, Outcome>>);

/// The cells of one guard and one type.
pub(super) struct Cells<'a> {
    table: &'a Table,
    guard: String,
    kind: String,
    /// The ways whose cells run.
    pub(super) ways: Vec<Way>,
}

impl Table {
    pub(super) fn cells(
        &self,
        guard: impl Debug,
        kind: impl Debug,
        excuse: impl Fn(Way) -> Option<&'static str>,
    ) -> Cells<'_> {
        let mut cells = Cells {
            table: self,
            guard: format!("{guard:?}"),
            kind: format!("{kind:?}"),
            ways: Vec::new(),
        };
        for way in Way::all() {
            if let Some(why) = excuse(way) {
                cells.record(way, Outcome::DoesNotApply(why));
            } else {
                cells.record(way, Outcome::Holds);
                cells.ways.push(way);
            }
        }
        cells
    }

    pub(super) fn finish(&self) -> Result<()> {
        let prints_excuses = std::env::var_os("PORTCULLIS_TEST_CELLS").is_some();
        let cells = self.0.lock().unwrap();
        let mut failed = 0;
        let mut excused = 0;
        for (Place { guard, kind, way }, outcome) in cells.iter() {
            match outcome {
                Outcome::Holds => {}
                Outcome::Fails(why) => {
                    failed += 1;
                    println!("FAILS {guard} {kind} {way:?}: {why}");
                }
                Outcome::DoesNotApply(why) => {
                    excused += 1;
                    if prints_excuses {
                        println!("{guard} {kind} {way:?}: {why}");
                    }
                }
            }
        }
        let summary = format!(
            "{failed} of {} cells fail; {excused} others do not apply",
            cells.len() - excused
        );
        println!("{summary}");
        ensure!(failed == 0, summary);
        Ok(())
    }
}

impl Cells<'_> {
    /// A cell keeps its first failure.
    fn record(&self, way: Way, outcome: Outcome) {
        let place = Place {
            guard: self.guard.clone(),
            kind: self.kind.clone(),
            way,
        };
        let mut cells = self.table.0.lock().unwrap();
        if !matches!(cells.get(&place), Some(Outcome::Fails(_))) {
            cells.insert(place, outcome);
        }
    }

    /// Fails the cell unless the answer is the expected one. `what` is the question.
    pub(super) fn expect(&self, way: Way, what: &str, answer: Result<bool>, expected: bool) {
        match answer {
            Ok(answer) if answer == expected => {}
            Ok(answer) => self.record(way, Outcome::Fails(format!("{what}: {answer}"))),
            Err(error) => self.record(way, Outcome::Fails(format!("{what}: {error:#}"))),
        }
    }

    /// Logs the device in on each way. The sessions are those that can ask about topics.
    pub(super) async fn connect(&self, site: &Site, device: &Device) -> Vec<Session> {
        let mut sessions = Vec::new();
        for &way in &self.ways {
            let answer = site.log_in(way, device).await.map(|session| {
                let is_admitted = session.is_some();
                if way.asks_about_topics() {
                    sessions.extend(session);
                }
                is_admitted
            });
            self.expect(way, "the honest login is allowed", answer, true);
        }
        sessions
    }

    pub(super) async fn expect_refusal(&self, what: &str, site: &Site, device: &Device) {
        for &way in &self.ways {
            let answer = site.log_in(way, device).await.map(|session| session.is_some());
            self.expect(way, &format!("{what} logs in"), answer, false);
        }
    }

    pub(super) async fn expect_topic(&self, sessions: &[Session], topic: &str, expected: bool) {
        for session in sessions {
            let answer = session.may_publish(topic).await;
            self.expect(session.way, &format!("{topic:.40} is allowed"), answer, expected);
        }
    }
}
