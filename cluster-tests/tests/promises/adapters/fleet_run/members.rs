//! The devices and services of the fleet, and their traffic.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::device::{Credential, Device, DeviceSettings};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{let_pass, wait_at_most};
use fastrand::Rng;
use portcullis_model::auth::{Clock as _, SystemClock};
use serde_json::json;

use super::site::Site;
use super::{RECOVERY, STEP};

pub(super) const PASSWORD: &str = "first-password";
const DEVICES_OF_EACH_KIND: usize = 40;
/// One of this many devices sleeps through the whole run.
const DEVICES_PER_SLEEPER: usize = 13;
const TOKEN_SECONDS: u64 = 25;
/// Two collectors receive all messages of the devices, and two commanders send messages to them.
pub(super) const SERVICES: [&str; 4] = ["collector-3", "collector-5", "commander-3", "commander-5"];
/// No rule source decides about a superuser, so this service keeps publishing to the devices while a source is down.
pub(super) const SUPERUSER: &str = SERVICES[3];
const COLLECTORS: [usize; 2] = [0, 1];
const COMMANDERS: [usize; 2] = [2, 3];

/// How a device logs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoginKind {
    BuiltIn,
    Token,
    Scram,
    Certificate,
    Sql,
    Http,
}

/// What allows the topics of a device. The first letter of its name says that too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RightsOrigin {
    Chain,
    SqlSource,
    HttpSource,
}

#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) name: String,
    pub(super) login: LoginKind,
    pub(super) rights: RightsOrigin,
    is_mqtt_5: bool,
}

/// The services, and then the devices. A member is known by its position in this list.
pub(super) fn identities() -> Vec<Identity> {
    let service = |name: &str| Identity {
        name: name.to_owned(),
        login: LoginKind::BuiltIn,
        rights: RightsOrigin::SqlSource,
        is_mqtt_5: name.ends_with('5'),
    };
    let mut all = Vec::from(SERVICES.map(service));
    let origins = [
        ("r", RightsOrigin::Chain),
        ("s", RightsOrigin::SqlSource),
        ("h", RightsOrigin::HttpSource),
    ];
    let kinds = [
        LoginKind::BuiltIn,
        LoginKind::Token,
        LoginKind::Scram,
        LoginKind::Certificate,
        LoginKind::Sql,
        LoginKind::Http,
    ];
    for login in kinds {
        for number in 0..DEVICES_OF_EACH_KIND {
            let (letter, rights) = origins[number % origins.len()];
            all.push(Identity {
                name: format!("{letter}-{login:?}-{number}").to_lowercase(),
                login,
                rights,
                is_mqtt_5: number % 2 == 0 || login == LoginKind::Scram,
            });
        }
    }
    all
}

pub(super) struct Member {
    pub(super) identity: Identity,
    pub(super) device: Device,
}

/// A message that a member was told to send.
#[derive(Clone, Debug)]
pub(super) struct SentMessage {
    pub(super) number: u64,
    pub(super) sender: usize,
    pub(super) receivers: Vec<usize>,
    /// The broker has decided about the message after this time.
    pub(super) created_at: Instant,
}

pub(super) struct Fleet {
    pub(super) members: Vec<Member>,
    /// The times in the output count from here.
    pub(super) started_at: Instant,
}

impl Fleet {
    pub(super) async fn start(site: &Site) -> Result<Self> {
        let mut members = Vec::new();
        for (position, identity) in identities().into_iter().enumerate() {
            let mut settings = settings_of(&identity, site)?;
            if COLLECTORS.contains(&position) {
                settings.filters.push("up/#".to_owned());
            } else if !COMMANDERS.contains(&position) {
                settings.filters.push(format!("down/{}", identity.name));
            }
            members.push(Member {
                identity,
                device: settings.start(),
            });
        }
        Ok(Self {
            members,
            started_at: Instant::now(),
        })
    }

    pub(super) fn devices(&self) -> std::ops::Range<usize> {
        SERVICES.len()..self.members.len()
    }

    /// These devices get no message until the end, so their leases become idle.
    pub(super) fn sleepers(&self) -> impl Iterator<Item = usize> + use<> {
        self.devices().step_by(DEVICES_PER_SLEEPER)
    }

    fn choose_awake(&self, among: std::ops::Range<usize>, rng: &mut Rng) -> usize {
        loop {
            let position = rng.usize(among.clone());
            if self.sleepers().all(|sleeper| sleeper != position) {
                return position;
            }
        }
    }

    pub(super) fn absent(&self) -> Vec<&str> {
        let absent = self.members.iter().filter(|member| !member.device.record().is_ready);
        absent.map(|member| member.identity.name.as_str()).collect()
    }

    pub(super) async fn wait_until_ready(&self, time: Duration) -> Result<()> {
        wait_at_most("all devices", time, async || {
            let absent = self.absent();
            ensure!(absent.is_empty(), "{} are not in: {absent:?}", absent.len());
            Ok(Some(()))
        })
        .await
    }

    pub(super) fn login_count(&self) -> usize {
        self.members
            .iter()
            .map(|member| member.device.record().logins.len())
            .sum()
    }

    /// Sends a message to each sleeper, and wakes them when the broker has taken these. The numbers begin with `first`.
    pub(super) async fn wake_sleepers(&self, first: usize) -> Result<Vec<SentMessage>> {
        let mut messages = Vec::new();
        for sleeper in self.sleepers() {
            messages.extend(self.exchange(sleeper, (first + messages.len()) as u64));
        }
        let is_taken = |message: &SentMessage| {
            let record = self.members[message.sender].device.record();
            record.acknowledged.iter().any(|event| event.number == message.number)
        };
        wait_at_most("the messages for the sleepers", RECOVERY, async || {
            let mut commands = messages.iter().filter(|message| COMMANDERS.contains(&message.sender));
            Ok(commands.all(is_taken).then_some(()))
        })
        .await?;
        self.sleepers()
            .for_each(|sleeper| self.members[sleeper].device.come_back());
        Ok(messages)
    }

    /// Sends a message of a device with this number, and a message to it with the next one.
    pub(super) fn exchange(&self, device: usize, number: u64) -> [SentMessage; 2] {
        let name = &self.members[device].identity.name;
        let commander = COMMANDERS[device % COMMANDERS.len()];
        let created_at = Instant::now();
        self.members[device].device.publish(&format!("up/{name}"), number);
        self.members[commander]
            .device
            .publish(&format!("down/{name}"), number + 1);
        [
            SentMessage {
                number,
                sender: device,
                receivers: COLLECTORS.to_vec(),
                created_at,
            },
            SentMessage {
                number: number + 1,
                sender: commander,
                receivers: vec![device],
                created_at,
            },
        ]
    }

    /// Sends messages until `end`. Members also sleep for some seconds, while their sessions queue messages.
    pub(super) async fn keep_sending(&self, end: Instant, mut rng: Rng) -> Vec<SentMessage> {
        let mut messages = Vec::new();
        let mut sleepers = std::collections::VecDeque::new();
        while Instant::now() < end {
            messages.extend(self.exchange(self.choose_awake(self.devices(), &mut rng), messages.len() as u64));
            if rng.usize(..10) == 0 {
                let sleeper = &self.members[self.choose_awake(0..self.members.len(), &mut rng)].device;
                sleeper.go_away();
                sleepers.push_back(sleeper);
            }
            if sleepers.len() > 25
                && let Some(sleeper) = sleepers.pop_front()
            {
                sleeper.come_back();
            }
            let_pass(STEP).await;
        }
        sleepers.into_iter().for_each(Device::come_back);
        messages
    }
}

fn settings_of(identity: &Identity, site: &Site) -> Result<DeviceSettings> {
    let mut settings = DeviceSettings {
        is_mqtt_5: identity.is_mqtt_5,
        retry_interval: Duration::from_secs(1),
        ..DeviceSettings::new(site.broker.address(), &identity.name, PASSWORD)
    };
    let Some(service) = &site.service else {
        return Ok(settings);
    };
    match identity.login {
        LoginKind::Token => {
            let name = identity.name.clone();
            let token = move || hs256_token(&json!({"sub": name, "exp": SystemClock.now().0 / 1000 + TOKEN_SECONDS}));
            settings.credential = Credential::Token(Arc::new(token));
        }
        LoginKind::Scram => settings.credential = Credential::Scram(PASSWORD.to_owned()),
        LoginKind::Certificate => {
            let certificate = service.tls.authority.client(&identity.name)?;
            settings.credential = Credential::Certificate(service.tls.client_config(&certificate)?);
            settings.broker = service.tls.address;
        }
        LoginKind::BuiltIn | LoginKind::Sql | LoginKind::Http => {}
    }
    Ok(settings)
}
