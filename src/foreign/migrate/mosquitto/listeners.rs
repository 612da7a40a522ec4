//! Finds the checks that hold for each listener.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use anyhow::{Context as _, ensure};

use super::checks::{AccessCheck, CheckKind};
use super::config::{Setting, Settings};

#[derive(Default)]
pub(super) struct MosquittoListener {
    /// The port of the listener, and its address if it has one.
    pub(super) name: String,
    /// The broker admits clients by their certificate or key, and asks for no login.
    pub(super) skips_login: bool,
    pub(super) allows_anonymous: bool,
    /// The value of `listener_allow_anonymous`, which overrides `allow_anonymous`.
    own_anonymous: Option<bool>,
    /// Indexes into `Broker::checks`.
    checks: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct MosquittoBroker {
    pub(super) checks: Vec<AccessCheck>,
    /// If all listeners have the same checks, one stands for them all.
    pub(super) listeners: Vec<MosquittoListener>,
    /// This listener takes the settings before the first `listener` of a file.
    default_listener: MosquittoListener,
    global_checks: BTreeSet<usize>,
    pub(super) is_per_listener: bool,
    allows_anonymous: bool,
}

/// The listener and the plugin to which the next line of a file belongs. Mosquitto keeps them apart for each file.
#[derive(Default)]
struct Position {
    listener: Option<usize>,
    plugin: Option<usize>,
    /// After `port`, version 2.1 returns to the default listener, and version 2.0 does not.
    is_ambiguous: bool,
}

impl MosquittoBroker {
    pub(super) fn new(settings: &Settings) -> anyhow::Result<Self> {
        let mut broker = Self::default();
        for setting in &settings.lines {
            if setting.name == "per_listener_settings" {
                broker.is_per_listener |= setting.is_on()?;
            }
        }
        let mut positions: HashMap<&Path, Position> = HashMap::new();
        for setting in &settings.lines {
            broker.read(setting, positions.entry(&setting.source).or_default())?;
        }
        broker.add_default_listener(settings);
        broker.add_global_checks();
        broker.merge_equal_listeners();
        Ok(broker)
    }

    pub(super) fn checks_of(&self, listener: &MosquittoListener) -> Vec<&AccessCheck> {
        listener.checks.iter().filter_map(|at| self.checks.get(*at)).collect()
    }

    fn read(&mut self, setting: &Setting, position: &mut Position) -> anyhow::Result<()> {
        match setting.name.as_str() {
            "listener" => {
                position.listener = Some(self.listeners.len());
                position.is_ambiguous = false;
                self.add_listener(setting);
            }
            "port" => position.is_ambiguous = position.listener.is_some(),
            "use_identity_as_username" | "use_subject_as_username" => {
                self.listener_at(position).skips_login |= setting.is_on()?;
            }
            "password_file" | "acl_file" | "plugin" | "auth_plugin" | "global_plugin" => {
                let at = self.add_check(setting, position);
                if self.is_per_listener && setting.name != "global_plugin" {
                    self.attach(at, setting, position)?;
                } else {
                    self.global_checks.insert(at);
                }
            }
            "allow_anonymous" if !self.is_per_listener => self.allows_anonymous = setting.is_on()?,
            "allow_anonymous" => {
                self.listener_at(position).allows_anonymous = setting.is_on()? && !position.is_ambiguous
            }
            "listener_allow_anonymous" => {
                self.listener_at(position).own_anonymous = Some(setting.is_on()? && !position.is_ambiguous)
            }
            "plugin_load" => {
                self.add_check(setting, position);
            }
            "plugin_use" => self.use_plugin(setting, position)?,
            name if name == "auth_plugin_deny_special_chars" || setting.option_name().is_some() => {
                let plugin = position.plugin.and_then(|at| self.checks.get_mut(at));
                let plugin = plugin
                    .with_context(|| format!("{}: `{name}` must follow its plugin in the same file", setting.place))?;
                plugin.options.lines.push(setting.clone());
            }
            _ => {}
        }
        Ok(())
    }

    fn add_listener(&mut self, setting: &Setting) {
        let words: Vec<_> = setting.value.split_whitespace().collect();
        let mut name = words.join("-").replace('/', "-");
        // Two listeners can share a port if they differ in `socket_domain` or `bind_interface`.
        if self.listeners.iter().any(|other| other.name == name) {
            name = format!("{name}-{}", self.listeners.len() + 1);
        }
        self.listeners.push(MosquittoListener {
            name,
            ..MosquittoListener::default()
        });
    }

    fn add_check(&mut self, setting: &Setting, position: &mut Position) -> usize {
        let at = self.checks.len();
        let check = AccessCheck::new(setting);
        if check.is_plugin() {
            position.plugin = Some(at);
        }
        self.checks.push(check);
        at
    }

    fn use_plugin(&mut self, setting: &Setting, position: &mut Position) -> anyhow::Result<()> {
        ensure!(
            position.listener.is_some(),
            "{}: `plugin_use` must follow a `listener` in the same file",
            setting.place
        );
        let mut checks = self.checks.iter_mut().enumerate();
        let (at, plugin) = checks
            .find(|(_, check)| check.is_loaded_as(&setting.value))
            .with_context(|| format!("{}: no `plugin_load` before this line has that name", setting.place))?;
        plugin.uses.push(setting.clone());
        position.plugin = Some(at);
        self.attach(at, setting, position)
    }

    fn attach(&mut self, check: usize, setting: &Setting, position: &Position) -> anyhow::Result<()> {
        ensure!(
            !position.is_ambiguous,
            "{}: versions of Mosquitto differ in which listener gets this line: write `listener` in place of \
                 the `port` above it",
            setting.place
        );
        self.listener_at(position).checks.insert(check);
        Ok(())
    }

    fn listener_at(&mut self, position: &Position) -> &mut MosquittoListener {
        let named = position.listener.and_then(|at| self.listeners.get_mut(at));
        named.unwrap_or(&mut self.default_listener)
    }

    fn add_default_listener(&mut self, settings: &Settings) {
        let mut listener = std::mem::take(&mut self.default_listener);
        let port = settings.get("port");
        let is_bound = port.is_some() || settings.get("bind_address").is_some();
        if !is_bound && listener.checks.is_empty() && !self.listeners.is_empty() {
            return;
        }
        listener.name = port.map_or("1883", |port| &port.value).to_owned();
        if self.listeners.iter().any(|other| other.name == listener.name) {
            listener.name = "default".to_owned();
        }
        self.listeners.insert(0, listener);
    }

    /// Gives each listener the global checks, and drops the plugins that check nothing.
    fn add_global_checks(&mut self) {
        let is_relevant = |at: &usize| {
            self.checks
                .get(*at)
                .is_some_and(|check| check.kind() != CheckKind::Unrelated)
        };
        for listener in &mut self.listeners {
            listener.checks.extend(&self.global_checks);
            listener.checks.retain(is_relevant);
            listener.allows_anonymous = listener
                .own_anonymous
                .unwrap_or(listener.allows_anonymous || self.allows_anonymous);
        }
    }

    fn merge_equal_listeners(&mut self) {
        let Some((first, others)) = self.listeners.split_first_mut() else {
            return;
        };
        if others
            .iter()
            .all(|other| other.checks == first.checks && other.allows_anonymous == first.allows_anonymous)
        {
            first.skips_login |= others.iter().any(|other| other.skips_login);
            self.listeners.truncate(1);
        }
    }
}
