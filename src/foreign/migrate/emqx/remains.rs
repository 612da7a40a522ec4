//! Lists what stays in EMQX after the move and still decides, and what the operator must remove there.

use serde_json::Value;

use super::authenticators::Authenticators;
use super::listeners::EmqxListener;
use super::settings::{entries, is_on, list};
use crate::migrate::output::{BROKER_FILE, MigrationOutput};

const ROOT_KEYS: [&str; 3] = ["authentication", "authentication_settings", "authorization"];
/// These keys of `authorization` are converted, or EMQX applies them to the new lines as it did to the old ones.
const AUTHORIZATION_KEYS: [&str; 5] = ["sources", "no_match", "deny_action", "cache", "include_mountpoint"];
/// These keys of `authorization` and of `authentication_settings` restrict no client, or `profile.rs` reads them.
const TUNING_KEYS: [&str; 4] = [
    "node_cache",
    "ignore_backend_failures",
    "builtin_record_count_refresh_interval",
    "total_latency_metric_buckets",
];

pub(super) struct Remains<'a> {
    pub(super) settings: &'a Value,
    pub(super) listeners: &'a [EmqxListener],
    pub(super) authenticators: &'a Authenticators,
}

impl Remains<'_> {
    /// Names each part of EMQX that can admit clients without a login here.
    pub(super) fn bypasses(&self) -> anyhow::Result<Vec<String>> {
        let mut places = Vec::new();
        for listener in self.listeners {
            let has_own = !list(self.settings, &listener.authentication()).is_empty();
            let keeps_own = has_own && !self.authenticators.chains.contains_key(&listener.chain);
            if listener.is_enabled && (listener.is_open || keeps_own) {
                places.push(format!("the listener `{}`", listener.id));
            }
        }
        for (name, gateway) in entries(self.settings, "/gateway") {
            if is_on(gateway, "enable")? {
                places.push(format!("the gateway `{name}`"));
            }
        }
        for server in list(self.settings, "/exhook/servers") {
            if is_on(server, "enable")? {
                let name = server.get("name").and_then(Value::as_str).unwrap_or_default();
                places.push(format!("the ExHook server `{name}`"));
            }
        }
        Ok(places)
    }

    pub(super) fn list_unknown_settings(&self, output: &mut MigrationOutput) -> anyhow::Result<()> {
        let mut unknown = Vec::new();
        for (key, _) in entries(self.settings, "") {
            let is_about_access = key.starts_with("auth") || key.starts_with("acl");
            if is_about_access && !ROOT_KEYS.contains(&key.as_str()) {
                unknown.push(key.clone());
            }
        }
        for root in ["authorization", "authentication_settings"] {
            for (key, _) in entries(self.settings, &format!("/{root}")) {
                if !AUTHORIZATION_KEYS.contains(&key.as_str()) && !TUNING_KEYS.contains(&key.as_str()) {
                    unknown.push(format!("{root}.{key}"));
                }
            }
        }
        for key in unknown {
            output.loss(format!(
                "The setting `{key}` is not carried over. Check whether it restricts clients before you switch."
            ))?;
        }
        Ok(())
    }

    pub(super) fn list_removals(&self, has_bans: bool, output: &mut MigrationOutput) -> anyhow::Result<()> {
        output.must_remove(format!(
            "The old `authentication` and `authorization.sources` in emqx.conf, and the variables EMQX_AUTHENTICATION* and \
             EMQX_AUTHORIZATION*, which override {BROKER_FILE}."
        ))?;
        for listener in self.listeners {
            if self.authenticators.chains.contains_key(&listener.chain) {
                output.must_remove(format!(
                    "The old `{}.authentication`: replace it with its block in {BROKER_FILE}. Otherwise EMQX \
                         decides these logins itself.",
                    listener.key
                ))?;
            }
        }
        if self.authenticators.has_users() {
            output.must_remove(
                "The built-in users. They can log in again as soon as EMQX has a built-in authenticator, as with \
                 the configuration for ExHook.",
            )?;
        }
        for root in ["authorization", "authentication_settings"] {
            let switch = self.settings.pointer(&format!("/{root}/node_cache/enable"));
            if switch.is_some_and(|value| value == true || value == "true") {
                output.must_remove(format!(
                    "`{root}.node_cache.enable = true`, also in the dashboard and in variables: it must be `false`, as in \
                     {BROKER_FILE}. With it, EMQX reuses answers after a user or a rule has changed here."
                ))?;
            }
        }
        if !has_bans {
            return Ok(());
        }
        match self.bypasses()?.first() {
            Some(place) => output.loss(format!(
                "Keep the bans in EMQX too, because only they stop a client from connecting through {place}. \
                     To lift a ban, remove it in both programs."
            )),
            None => output.must_remove(
                "The bans that were carried over. Otherwise EMQX still refuses a client after `portcullis ban remove`.",
            ),
        }
    }
}
