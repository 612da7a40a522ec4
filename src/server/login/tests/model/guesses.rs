//! The model of `docs/guesses.md`. It knows who is honest, and has no budgets. It checks two promises:
//!
//! 1. A device with the right credential gets in. Only an attack on its own user may delay it, and only if it has never logged in.
//! 2. An attacker gets at most 100 checks of one user's password in 24 hours.

use std::time::Duration;

use portcullis_model::auth::{Clock as _, Timestamp};

use super::number_from;
use super::steps::Dice;
use crate::login::tests::credentials::PASSWORD;
use crate::login::tests::fleet::{Account, Database, Device, Fleet};

const DAY: Duration = Duration::from_secs(24 * 3600);
const MAX_CHECKS: usize = 100;
const STEPS_IN_RUN: usize = 60;
/// The honest devices share these addresses.
const SITES: [&str; 2] = ["192.0.2.1", "198.51.100.1"];

struct TrueUser {
    account: Account,
    can_log_in: bool,
    last_attack: Option<Timestamp>,
    /// When an attacker's guesses were checked.
    checks: Vec<Timestamp>,
    /// The addresses from which a device has logged in.
    sites: Vec<String>,
    has_foreign_device: bool,
}

#[derive(Clone, Debug)]
struct TrueDevice {
    user: usize,
    sent: Device,
    changes_id: bool,
}

/// How often the runs have reached each case.
#[derive(Debug, Default)]
struct Counts {
    admitted: usize,
    admitted_during_attack: usize,
    outdated: usize,
    refused_guesses: usize,
    most_checks: usize,
}

struct Run<'a> {
    fleet: Fleet,
    dice: Dice,
    users: Vec<TrueUser>,
    devices: Vec<TrueDevice>,
    /// Makes client IDs and the networks of attackers unique.
    serial: usize,
    counts: &'a mut Counts,
}

#[tokio::test]
async fn honest_devices_get_in_and_attackers_get_a_hundred_checks_a_day() {
    let first = number_from("PORTCULLIS_MODEL_SEED", 0);
    let mut counts = Counts::default();
    for seed in first..first + number_from("PORTCULLIS_MODEL_RUNS", 6) {
        println!("seed {seed}");
        let mut run = Run::new(Dice::new(seed), &mut counts).await;
        for _ in 0..STEPS_IN_RUN {
            run.step().await;
        }
    }
    println!("{counts:?}");
    let cases = [
        counts.admitted,
        counts.admitted_during_attack,
        counts.outdated,
        counts.refused_guesses,
        counts.most_checks,
    ];
    assert!(
        cases.iter().all(|count| *count >= 50),
        "the steps no longer reach each case"
    );
}

impl<'a> Run<'a> {
    async fn new(mut dice: Dice, counts: &'a mut Counts) -> Self {
        let backend = dice.pick(&[Database::DenyingBackend, Database::IgnoringBackend]);
        let mut chain = vec![Database::Scram];
        for database in [Database::ByName, Database::ByClientId, backend] {
            chain.insert(dice.below(chain.len() + 1), database);
        }
        println!("{chain:?}");
        let mut run = Self {
            fleet: Fleet::new(&chain).await,
            dice,
            users: Vec::new(),
            devices: Vec::new(),
            serial: 0,
            counts,
        };
        run.add_user(backend.account("", "service")).await;
        for namespace in ["", "acme", "zeta"] {
            for (database, name) in [
                (Database::ByName, "meter"),
                (Database::ByClientId, "pump"),
                (Database::Scram, "valve"),
            ] {
                run.add_user(database.account(namespace, name)).await;
                // Without any user in its namespace, a login would fall back to the namesake outside of it.
                run.fleet.create(&database.account(namespace, "spare")).await;
            }
        }
        run
    }

    async fn add_user(&mut self, account: Account) -> usize {
        self.fleet.create(&account).await;
        self.users.push(TrueUser {
            account,
            can_log_in: true,
            last_attack: None,
            checks: Vec::new(),
            sites: Vec::new(),
            has_foreign_device: false,
        });
        self.users.len() - 1
    }

    async fn step(&mut self) {
        // The later users belong to retired sites.
        let user = self.dice.below(10);
        match self.dice.below(40) {
            0..12 => self.add_device(user).await,
            12..15 => self.add_foreign_device(user),
            15..19 => self.outdate_device(),
            19..23 => self.block_or_admit(user).await,
            23 => self.retire_site().await,
            24..29 => self.attack(user).await,
            29..36 => self.reconnect_all().await,
            36..39 => self
                .fleet
                .node
                .clock
                .advance(self.dice.pick(&[DAY / 1440, DAY / 24, DAY])),
            _ => self.restart(),
        }
    }

    fn new_device(&mut self, user: usize) -> TrueDevice {
        self.serial += 1;
        let account = &self.users[user].account;
        let mut sent = account.device(self.serial);
        self.dice.pick(&SITES).clone_into(&mut sent.address);
        // As a known limit, an outdated SCRAM device with changing IDs can keep out those at its address.
        let can_change_id = !matches!(account.database, Database::ByClientId | Database::Scram);
        TrueDevice {
            user,
            sent,
            changes_id: can_change_id && self.dice.one_in(2),
        }
    }

    async fn add_device(&mut self, user: usize) {
        let device = self.new_device(user);
        if self.connect(&device).await {
            self.devices.push(device);
        }
    }

    /// Adds a device that has never had the right password. Five of them for one name would be an attack.
    fn add_foreign_device(&mut self, user: usize) {
        if !std::mem::replace(&mut self.users[user].has_foreign_device, true) {
            let mut device = self.new_device(user);
            device.sent.password = format!("foreign-{user}");
            self.devices.push(device);
        }
    }

    fn outdate_device(&mut self) {
        if !self.devices.is_empty() {
            let device = self.dice.below(self.devices.len());
            self.devices[device].sent.password = format!("old-{}", self.dice.below(3));
        }
    }

    async fn block_or_admit(&mut self, user: usize) {
        let user = &mut self.users[user];
        user.can_log_in = !user.can_log_in;
        if user.can_log_in {
            self.fleet.create(&user.account).await;
        } else if user.account.database.is_backend() || self.dice.one_in(2) {
            self.fleet.delete(&user.account);
        } else {
            self.fleet.store(&user.account, |user| user.disabled = true).await;
        }
    }

    /// More devices than the addresses have guesses log in once, and then lose their users.
    async fn retire_site(&mut self) {
        let database = self.dice.pick(&[Database::ByName, Database::ByClientId]);
        for _ in 0..70 {
            let account = database.account("acme", &format!("retired-{}", self.users.len()));
            let user = self.add_user(account.clone()).await;
            self.add_device(user).await;
            self.devices.last_mut().unwrap().sent.password.clone_from(&account.name);
            self.fleet.delete(&account);
        }
    }

    /// The devices with a wrong password come first, so the others meet the waits that these cause.
    async fn reconnect_all(&mut self) {
        let mut devices = self.devices.clone();
        devices.sort_by_key(|device| device.sent.password == PASSWORD);
        for device in &devices {
            let is_failing_proof = device.sent.uses_scram && device.sent.password != PASSWORD;
            let tries = if is_failing_proof { 6 } else { 1 };
            for _ in 0..tries {
                self.connect(device).await;
            }
        }
    }

    /// Checks the first promise. Returns whether the device got in.
    async fn connect(&mut self, device: &TrueDevice) -> bool {
        let mut sent = device.sent.clone();
        if device.changes_id {
            self.serial += 1;
            sent.client_id = format!("random-{}", self.serial);
        }
        let result = self.fleet.connect(&sent).await;
        let user = &mut self.users[device.user];
        if !user.can_log_in || sent.password != PASSWORD {
            assert!(result.is_err(), "{device:?} gets in");
            self.counts.outdated += 1;
            return false;
        }
        let now = self.fleet.node.clock.now();
        let is_attacked = user.last_attack.is_some_and(|at| now < at.plus(DAY));
        if let Err(reason) = result {
            let may_wait = is_attacked && !user.sites.contains(&sent.address);
            assert!(may_wait && reason.is_guess_limit(), "{device:?} gets {reason}");
            return false;
        }
        self.counts.admitted += 1;
        self.counts.admitted_during_attack += usize::from(is_attacked);
        user.sites.push(sent.address);
        true
    }

    /// Checks the second promise. The attacker changes all that does not select the user.
    async fn attack(&mut self, user: usize) {
        let user = &mut self.users[user];
        if !user.can_log_in {
            return;
        }
        let pause = Duration::from_secs(self.dice.pick(&[0, 61, 61]));
        let guesses_of_client = self.dice.pick(&[1, 3]);
        for number in 0..120 {
            self.serial += usize::from(number % guesses_of_client == 0);
            let mut attacker = user.account.device(self.serial);
            if user.account.namespace.is_empty() && !attacker.uses_scram {
                attacker.namespace = format!("tenant-{number}");
            }
            self.fleet.node.clock.advance(pause);
            let now = self.fleet.node.clock.now();
            user.last_attack = Some(now);
            user.checks.retain(|at| now < at.plus(DAY));
            if self.fleet.guess(&attacker).await {
                user.checks.push(now);
            } else {
                self.counts.refused_guesses += 1;
            }
            assert!(user.checks.len() <= MAX_CHECKS, "{attacker:?} gets too many checks");
            self.counts.most_checks = self.counts.most_checks.max(user.checks.len());
        }
    }

    /// A restart of all nodes forgets the guesses, but not the known clients.
    fn restart(&mut self) {
        self.fleet.node.save_logins();
        self.fleet.node.start_again();
        for user in &mut self.users {
            user.checks.clear();
            user.last_attack = None;
        }
    }
}
