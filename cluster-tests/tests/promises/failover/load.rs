//! The steady calls of one caller, and what has gone wrong with them.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::let_pass;
use serde_json::Value;
use tokio::time::timeout;

use super::callers::{Caller, Operation};
use super::database::database_user;

pub(super) const DEADLINE: Duration = Duration::from_secs(10);
pub(super) const SCRAM_USER: &str = "ann";
/// The test stops waiting for a call that ignores its deadline.
const GIVEN_UP: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) calls: usize,
    pub(super) slowest: Duration,
    pub(super) failures: Vec<String>,
    /// The users that were created and changed once.
    pub(super) users: Vec<String>,
}

pub(super) struct Load {
    pub(super) caller: Caller,
    pub(super) outcome: RefCell<Outcome>,
    pub(super) has_fault_begun: Cell<bool>,
    victim: u64,
}

impl Load {
    pub(super) fn new(caller: Caller, victim: u64) -> Self {
        Self {
            caller,
            outcome: RefCell::default(),
            has_fault_begun: Cell::new(false),
            victim,
        }
    }

    /// Each kind of call has its own loop, so that each meets the fault.
    pub(super) async fn run(&self, is_over: &Cell<bool>) {
        let rounds = || (0..).take_while(|_| !is_over.get());
        let logins = async {
            for round in rounds() {
                self.call(Operation::LogIn, &database_user(round), is_allowed).await;
                self.pause().await;
            }
        };
        let exchanges = async {
            for _ in rounds() {
                self.call(Operation::Scram, SCRAM_USER, is_allowed).await;
                self.pause().await;
            }
        };
        let writes = async {
            for round in rounds() {
                self.write_and_read(format!("{}-{round}", self.caller.name())).await;
                self.pause().await;
            }
        };
        let queries = async {
            for _ in rounds() {
                self.ask_for_status().await;
                self.pause().await;
            }
        };
        tokio::join!(logins, exchanges, writes, queries);
    }

    async fn pause(&self) {
        // Each command is a process of its own.
        let is_costly = matches!(self.caller, Caller::CommandLine(_));
        let_pass(Duration::from_millis(if is_costly { 600 } else { 200 })).await;
    }

    async fn write_and_read(&self, user: String) {
        let is_marked = |login: &Value| login["clientAttrs"]["marked"] == "yes";
        if self.call(Operation::Create, &user, |_| true).await
            && self.call(Operation::LogIn, &user, is_allowed).await
            && self.call(Operation::Mark, &user, |_| true).await
            && self.call(Operation::LogIn, &user, is_marked).await
        {
            self.outcome.borrow_mut().users.push(user);
        }
    }

    /// If the fault begins between the answers of the other nodes, the victim has heard one of them and so does not know that it is
    /// cut off. It then rightly calls the other one unknown.
    async fn ask_for_status(&self) {
        let victim = self.victim.to_string();
        let began_before_fault = !self.has_fault_begun.get();
        let is_right = |status: &Value| {
            let spans_start_of_fault = began_before_fault && self.has_fault_begun.get();
            let is_from_victim = status["respondingNode"] == victim;
            self.blames_no_other_node(status) || (spans_start_of_fault && is_from_victim)
        };
        self.call(Operation::Status, "", is_right).await;
    }

    fn blames_no_other_node(&self, status: &Value) -> bool {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let victim = self.victim.to_string();
        nodes
            .filter(|node| node["id"] != victim && node["ready"] == true)
            .count()
            == 2
    }

    /// Returns whether the call has succeeded.
    async fn call(&self, operation: Operation, user: &str, is_right: impl Fn(&Value) -> bool) -> bool {
        let started = Instant::now();
        let response = timeout(GIVEN_UP, self.caller.call(operation, user)).await;
        let took = started.elapsed();
        let check = || -> Result<()> {
            let response = response.context("it hangs")??;
            ensure!(is_right(&response), "wrong response: {response}");
            ensure!(took <= DEADLINE, "it has outlived its deadline");
            Ok(())
        };
        let mut outcome = self.outcome.borrow_mut();
        outcome.calls += 1;
        outcome.slowest = outcome.slowest.max(took);
        let Err(error) = check() else { return true };
        let caller = self.caller.name();
        outcome
            .failures
            .push(format!("{caller} {operation:?} {user} after {took:.1?}: {error:#}"));
        false
    }
}

fn is_allowed(login: &Value) -> bool {
    login["decision"] == "ALLOW"
}
