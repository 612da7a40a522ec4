//! The MQTT listeners of EMQX.

use anyhow::{Context as _, ensure};
use portcullis_model::auth::GLOBAL_CHAIN;
use serde_json::Value;

use super::settings::{entries, is_on};

pub(super) struct EmqxListener {
    /// EMQX's name for the listener, such as `tcp:internal`.
    pub(super) id: String,
    /// The key of its settings, such as `listeners.tcp.internal`.
    pub(super) key: String,
    /// The name that its own chain has here, if it has authenticators.
    pub(super) chain: String,
    pub(super) is_enabled: bool,
    /// The listener admits clients without authentication.
    pub(super) is_open: bool,
}

impl EmqxListener {
    pub(super) fn read_all(settings: &Value, main_chain: &str) -> anyhow::Result<Vec<Self>> {
        let mut listeners = Vec::new();
        for (kind, named) in entries(settings, "/listeners") {
            for (name, own) in entries(named, "") {
                let listener = Self::read(kind, name, own, main_chain);
                listeners.push(listener.with_context(|| format!("the listener `{kind}:{name}`"))?);
            }
        }
        Ok(listeners)
    }

    fn read(kind: &str, name: &str, settings: &Value, main_chain: &str) -> anyhow::Result<Self> {
        // The name is written into the lines for the broker.
        let is_plain = |letter: char| letter.is_alphanumeric() || letter == '_' || letter == '-';
        ensure!(
            kind.chars().chain(name.chars()).all(is_plain),
            "its name may have only letters, digits, `_` and `-`"
        );
        let id = format!("{kind}:{name}");
        // Two brokers can have listeners of the same name.
        let chain = if main_chain == GLOBAL_CHAIN {
            id.clone()
        } else {
            format!("{main_chain}-{id}")
        };
        let denies_anonymous = settings
            .get("enable_authn")
            .is_some_and(|mode| mode == "quick_deny_anonymous");
        Ok(Self {
            id,
            key: format!("listeners.{kind}.{name}"),
            chain,
            is_enabled: is_on(settings, "enable")? && is_on(settings, "enabled")?,
            is_open: !denies_anonymous && !is_on(settings, "enable_authn")?,
        })
    }

    /// The JSON pointer to its own authenticators.
    pub(super) fn authentication(&self) -> String {
        format!("/{}/authentication", self.key.replace('.', "/"))
    }
}
