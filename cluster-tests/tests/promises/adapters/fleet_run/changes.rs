//! The operator of the fleet test, who takes rights away, gives them back, and makes devices log in again.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::device::Credential;
use cluster_tests::{let_pass, wait_at_most};
use fastrand::Rng;
use tokio::sync::RwLock;

use super::RECOVERY;
use super::members::{Fleet, LoginKind, Member, RightsOrigin};
use super::site::DeniedNames;
use crate::command_line::shell::Shell;

/// A restriction lasts longer than the time that it usually takes to apply.
const RESTRICTED_FOR: Duration = Duration::from_secs(27);
const INTERVAL: Duration = Duration::from_millis(1500);

pub(super) struct Operator {
    /// One for each node.
    pub(super) shells: Vec<Shell>,
    pub(super) denied: DeniedNames,
    /// A restore holds this lock, because it would undo a change that is made meanwhile.
    pub(super) restore: RwLock<()>,
}

/// A way to take all topics from a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    Ban,
    /// The ban runs out by itself.
    TimedBan,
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
    pub(super) imposed_at: Instant,
    /// The operator has begun to lift the restriction.
    pub(super) lifting_at: Instant,
    pub(super) lifted_at: Instant,
}

impl Measure {
    fn possible_for(member: &Member) -> Vec<Self> {
        let mut measures = vec![Self::Ban, Self::TimedBan, Self::Rule];
        if member.identity.login == LoginKind::BuiltIn {
            measures.push(Self::DisabledUser);
        }
        if member.identity.rights != RightsOrigin::SqlSource {
            measures.push(Self::DenialOfSource);
        }
        measures
    }
}

impl Operator {
    /// Repeats a command at each node in turn until one has done it. An earlier attempt can have had its effect without a response.
    pub(super) async fn run(&self, line: &str) -> Result<()> {
        let mut shells = self.shells.iter().cycle();
        wait_at_most(line, RECOVERY, async || {
            let Some(shell) = shells.next() else { return Ok(None) };
            let _no_restore = self.restore.read().await;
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

    /// Returns when each node gets answers from both sources.
    pub(super) async fn wait_for_sources(&self) -> Result<()> {
        for shell in &self.shells {
            wait_at_most("the sources", RECOVERY, async || {
                shell.text("authorize --username ada publish up/ada").await.map(Some)
            })
            .await?;
        }
        Ok(())
    }

    async fn apply(&self, measure: Measure, name: &str, is_imposed: bool) -> Result<()> {
        let line = match (measure, is_imposed) {
            (Measure::Ban, true) => format!("ban add --username {name}"),
            (Measure::Ban, false) => format!("ban remove --username {name}"),
            (Measure::TimedBan, true) => format!("ban add --username {name} --for {}s", RESTRICTED_FOR.as_secs()),
            (Measure::TimedBan, false) => return Ok(()),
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
        let imposed_at = Instant::now();
        Ok(Restriction {
            member: position,
            measure,
            begun_at,
            imposed_at,
            lifting_at: begun_at + RESTRICTED_FOR,
            lifted_at: imposed_at + RESTRICTED_FOR,
        })
    }

    pub(super) async fn lift(&self, fleet: &Fleet, mut restriction: Restriction) -> Result<Restriction> {
        if restriction.measure == Measure::TimedBan {
            return Ok(restriction);
        }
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

    /// Makes a change that concerns no device, although the broker must fetch all leases again.
    async fn change_for_strangers(&self, rng: &mut Rng) -> Result<()> {
        let number = rng.u8(1..);
        if rng.bool() {
            return self.run(&format!("ban add --address 192.0.2.{number}")).await;
        }
        self.run(&format!("rules set --group unrelated 'allow all other/{number}'"))
            .await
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

#[derive(Default)]
pub(super) struct Restrictions {
    pub(super) lifted: Vec<Restriction>,
    pub(super) imposed: Vec<Restriction>,
}

/// Changes rights until `end`. The control has no operator.
pub(super) async fn keep_changing(
    operator: Option<&Operator>,
    fleet: &Fleet,
    end: Instant,
    mut rng: Rng,
) -> Result<Restrictions> {
    let mut lifted = Vec::new();
    let Some(operator) = operator else {
        return Ok(Restrictions::default());
    };
    let mut imposed = VecDeque::<Restriction>::new();
    let mut restricted = BTreeSet::new();
    let mut of_sleepers = Vec::new();
    for position in fleet.sleepers().step_by(2) {
        restricted.insert(position);
        of_sleepers.push(operator.impose(fleet, position, &mut rng).await?);
    }
    while Instant::now() < end {
        let position = rng.usize(fleet.devices());
        if rng.usize(..5) == 0 {
            operator.change_for_strangers(&mut rng).await?;
        } else if rng.bool() && restricted.insert(position) {
            imposed.push_back(operator.impose(fleet, position, &mut rng).await?);
        } else {
            operator.end_logins(fleet, &mut rng).await?;
        }
        while let Some(due) = imposed.pop_front_if(|first| first.imposed_at + RESTRICTED_FOR < Instant::now()) {
            restricted.remove(&due.member);
            lifted.push(operator.lift(fleet, due).await?);
        }
        let_pass(INTERVAL).await;
    }
    Ok(Restrictions {
        lifted,
        imposed: imposed.into_iter().chain(of_sleepers).collect(),
    })
}
