//! What the plugin says in the query of a request. The body of a login must stay the same in each attempt, and these values do not.

use std::time::Duration;

/// The released plugins send no query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PluginQuery {
    /// The plugin has protocol 2. It keeps its last list when a source is missing, and needs a whole one with each login.
    pub(super) bridges_outages: bool,
    /// The plugin has protocol 3. It renews each readmission with its lease, and needs a list for subscriptions.
    pub(super) renews_readmissions: bool,
    /// The newest revision that a node has reported to the plugin.
    pub(super) seen_revision: u64,
    /// How long the broker waits for the response, if it then goes on without it.
    pub(super) wait: Option<Duration>,
}

impl PluginQuery {
    /// Whether the plugin takes the shares from a member that does not log in again. An earlier one keeps them for good, so
    /// there a client loses them together with its authenticator.
    pub(super) const fn gives_up_on_members(self) -> bool {
        self.renews_readmissions
    }

    /// A later plugin can send further values.
    pub(super) fn parse(query: Option<&str>) -> Self {
        let mut parsed = Self::default();
        for pair in query.unwrap_or_default().split('&') {
            let (name, value) = pair.split_once('=').unwrap_or_default();
            let Ok(number) = value.parse::<u64>() else { continue };
            match name {
                "protocol" => {
                    parsed.bridges_outages = number >= 2;
                    parsed.renews_readmissions = number >= 3;
                }
                "seen" => parsed.seen_revision = number,
                "waits_ms" => parsed.wait = Some(Duration::from_millis(number.min(u32::MAX.into()))),
                _ => {}
            }
        }
        parsed
    }
}
