//! The operator of the fleet test, who takes rights away, gives them back, and makes devices log in again.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::device::Credential;
use cluster_tests::{let_pass, wait_at_most};
use fastrand::Rng;

use super::RECOVERY;
use super::members::{Fleet, LoginKind, Member, RightsOrigin};
use super::site::{DeniedNames, SOURCE_TTL};
use crate::shell::Shell;

/// The manual's time for a change to reach the broker, whatever fails: the defaults of `cache_ms` and `stale_ms`.
const STATED_TIME: Duration = Duration::from_secs(15);
/// A restriction lasts this much longer than the time that it may take to apply.
const IN_FORCE: Duration = Duration::from_secs(12);
const INTERVAL: Duration = Duration::from_millis(1500);

pub(super) struct Operator {
    /// One for each node.
    pub(super) shells: Vec<Shell>,
    pub(super) denied: DeniedNames,
}

/// A way to take all topics from a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    Ban,
    Rule,
    DisabledUser,
    DenialOfSource,
}

/// A time in which a device was to have no topics.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restriction {
    pub(super) member: usize,
    pub(super) measure: Measure,
    pub(super) begun_at: Instant,
    /// From this time on, no message of the device may pass.
    pub(super) in_force_at: Instant,
    /// The operator has begun to lift the restriction.
    pub(super) lifting_at: Instant,
    lifted_at: Instant,
}

impl Measure {
    fn stated_time(self) -> Duration {
        match self {
            Self::Ban | Self::Rule | Self::DisabledUser => STATED_TIME,
            Self::DenialOfSource => SOURCE_TTL + STATED_TIME,
        }
    }

    fn possible_for(member: &Member) -> Vec<Self> {
        let mut measures = vec![Self::Ban, Self::Rule];
        if member.identity.login == LoginKind::BuiltIn {
            measures.push(Self::DisabledUser);
        }
        if member.identity.rights != RightsOrigin::SqlSource {
            measures.push(Self::DenialOfSource);
        }
        measures
    }
}

impl Restriction {
    /// From this time on, the device must have its topics again.
    pub(super) fn settled_at(&self) -> Instant {
        self.lifted_at + self.measure.stated_time()
    }
}

impl Operator {
    /// Repeats a command at each node in turn until one has done it. An earlier attempt can have had its effect without a response.
    pub(super) async fn run(&self, line: &str) -> Result<()> {
        let mut shells = self.shells.iter().cycle();
        wait_at_most(line, RECOVERY, async || {
            let Some(shell) = shells.next() else { return Ok(None) };
            let output = shell.run(&format!("--timeout 2s {line}")).await?;
            let error = String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.success() || line.starts_with("ban remove") && error.contains("does not exist"),
                "{error}"
            );
            Ok(Some(()))
        })
        .await
    }

    async fn apply(&self, measure: Measure, name: &str, is_imposed: bool) -> Result<()> {
        let line = match (measure, is_imposed) {
            (Measure::Ban, true) => format!("ban add --username {name}"),
            (Measure::Ban, false) => format!("ban remove --username {name}"),
            (Measure::Rule, true) => format!("rules set --username {name} 'deny all #'"),
            (Measure::Rule, false) => format!("rules set --username {name} 'deny all unused'"),
            (Measure::DisabledUser, true) => format!("user disable {name}"),
            (Measure::DisabledUser, false) => format!("user enable {name}"),
            (Measure::DenialOfSource, _) => {
                let mut denied = self.denied.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                if is_imposed {
                    denied.insert(name.to_owned());
                } else {
                    denied.remove(name);
                }
                return Ok(());
            }
        };
        self.run(&line).await
    }

    async fn impose(&self, fleet: &Fleet, position: usize, rng: &mut Rng) -> Result<Restriction> {
        let member = &fleet.members[position];
        let measure = rng.choice(Measure::possible_for(member)).unwrap_or(Measure::Ban);
        let begun_at = Instant::now();
        self.apply(measure, &member.identity.name, true).await?;
        let in_force_at = Instant::now() + measure.stated_time();
        Ok(Restriction {
            member: position,
            measure,
            begun_at,
            in_force_at,
            lifting_at: in_force_at,
            lifted_at: in_force_at,
        })
    }

    async fn lift(&self, fleet: &Fleet, mut restriction: Restriction) -> Result<Restriction> {
        restriction.lifting_at = Instant::now();
        self.apply(
            restriction.measure,
            &fleet.members[restriction.member].identity.name,
            false,
        )
        .await?;
        restriction.lifted_at = Instant::now();
        Ok(restriction)
    }

    /// Makes a change after which each device has the same rights, but some must log in again.
    async fn end_logins(&self, fleet: &Fleet, rng: &mut Rng) -> Result<()> {
        if rng.usize(..4) == 0 {
            let purged = rng.choice(["jwt", "sql-users", "http-users", "rules:postgresql", "rules:http"]);
            return self
                .run(&format!("authenticator purge-cache {}", purged.unwrap_or("jwt")))
                .await;
        }
        let has_password = |member: &&Member| member.identity.login == LoginKind::BuiltIn;
        let Some(member) = rng.choice(fleet.members.iter().filter(has_password).collect::<Vec<_>>()) else {
            return Ok(());
        };
        let password = format!("password-{}", rng.u32(..));
        self.run(&format!(
            "user update {} --password-stdin <<< {password}",
            member.identity.name
        ))
        .await?;
        member.device.set_credential(Credential::Password(password));
        Ok(())
    }
}

/// Changes rights until `end`, and then lifts all restrictions. The control has no operator.
pub(super) async fn keep_changing(
    operator: Option<&Operator>,
    fleet: &Fleet,
    end: Instant,
    mut rng: Rng,
) -> Result<Vec<Restriction>> {
    let mut lifted = Vec::new();
    let Some(operator) = operator else {
        return Ok(lifted);
    };
    let mut imposed = VecDeque::<Restriction>::new();
    let mut restricted = BTreeSet::new();
    while Instant::now() < end {
        let position = rng.usize(fleet.devices());
        if rng.bool() && restricted.insert(position) {
            imposed.push_back(operator.impose(fleet, position, &mut rng).await?);
        } else {
            operator.end_logins(fleet, &mut rng).await?;
        }
        while let Some(due) = imposed.pop_front_if(|first| first.in_force_at + IN_FORCE < Instant::now()) {
            restricted.remove(&due.member);
            lifted.push(operator.lift(fleet, due).await?);
        }
        let_pass(INTERVAL).await;
    }
    for restriction in imposed {
        lifted.push(operator.lift(fleet, restriction).await?);
    }
    Ok(lifted)
}
