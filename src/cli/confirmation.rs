//! Asks on a terminal before a change deletes users or lets every client in.

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::{GetSettingsRequest, cluster_settings};
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, GLOBAL_CHAIN, NoAuthenticator};
use portcullis_server::admin::{EffectiveChain, chain_or_global, effective_chain};

use super::authenticators::list_all;
use super::input::{can_ask, confirm};
use super::names::is_denied;
use super::output::warn;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Confirmation {
    /// Do not ask for a confirmation
    #[arg(long)]
    pub(super) yes: bool,
}

/// A change that can leave a chain open.
#[derive(Clone, Copy)]
pub(super) enum RiskyChange<'a> {
    /// An authenticator is disabled, or created as disabled.
    Disable {
        chain: &'a str,
        id: &'a str,
    },
    Delete {
        chain: &'a str,
        id: &'a str,
    },
    /// `no_authenticator` becomes `allow`.
    AllowEmptyChains,
}

impl Confirmation {
    pub(super) fn will_ask(self) -> bool {
        !self.yes && can_ask()
    }

    /// Shows the consequences, if there are any. Fails if the user does not accept them.
    pub(super) fn accept(self, consequences: &[String]) -> anyhow::Result<()> {
        warn(consequences);
        ensure!(
            consequences.is_empty() || self.yes || confirm("Continue?")?,
            "cancelled; nothing was changed"
        );
        Ok(())
    }

    /// A warning for each chain that a change would open. Scripts get none, and send no further requests.
    pub(super) async fn opened_chains(self, client: &Client, change: RiskyChange<'_>) -> anyhow::Result<Vec<String>> {
        if !self.will_ask() {
            return Ok(Vec::new());
        }
        let warning = |chain: String| {
            format!("Chain `{chain}` will allow every client, with any password: it has no enabled authenticator then.")
        };
        match read_chains(client).await {
            Ok((all, when_empty)) => Ok(newly_open(&all, when_empty, change).into_iter().map(warning).collect()),
            Err(error) if is_denied(&error) => Ok(vec![
                "Your key cannot read all chains and settings. A chain without an enabled authenticator can allow every client."
                    .to_owned(),
            ]),
            Err(error) => Err(error),
        }
    }

    /// Asks if a change opens a chain.
    pub(super) async fn accept_change(self, client: &Client, change: RiskyChange<'_>) -> anyhow::Result<()> {
        self.accept(&self.opened_chains(client, change).await?)
    }

    /// Asks before `no_match` of a chain becomes `allow`.
    pub(super) fn accept_open_topics(self, chain: &str) -> anyhow::Result<()> {
        if !self.will_ask() {
            return Ok(());
        }
        self.accept(&[format!(
            "Every client of the chain `{chain}` will be allowed every topic that no rule denies."
        )])
    }
}

async fn read_chains(client: &Client) -> anyhow::Result<(Vec<AuthenticatorRecord>, NoAuthenticator)> {
    let settings = client.nodes().get_settings(GetSettingsRequest {}).await?;
    let when_empty = match settings.get_ref().no_authenticator() {
        cluster_settings::NoAuthenticator::Deny => NoAuthenticator::Deny,
        _ => NoAuthenticator::Allow,
    };
    let all = list_all(client, "").await?.authenticators;
    let records = all.iter().map(|one| record(&one.chain, &one.id, one.enabled()));
    Ok((records.collect(), when_empty))
}

fn record(chain: &str, id: &str, enabled: bool) -> AuthenticatorRecord {
    AuthenticatorRecord {
        key: AuthenticatorKey {
            chain: chain_or_global(chain),
            id: id.to_owned(),
        },
        enabled,
        ..AuthenticatorRecord::default()
    }
}

fn newly_open(before: &[AuthenticatorRecord], when_empty: NoAuthenticator, change: RiskyChange<'_>) -> Vec<String> {
    let mut after = before.to_vec();
    let mut when_empty_after = when_empty;
    match change {
        RiskyChange::Disable { chain, id } | RiskyChange::Delete { chain, id } => {
            let disabled = record(chain, id, false);
            after.retain(|one| one.key != disabled.key);
            if matches!(change, RiskyChange::Disable { .. }) {
                after.push(disabled);
            }
        }
        RiskyChange::AllowEmptyChains => when_empty_after = NoAuthenticator::Allow,
    }
    let chains = before.iter().chain(&after).map(|one| one.key.chain.as_str());
    let chains: BTreeSet<_> = chains.chain([GLOBAL_CHAIN]).collect();
    let open = EffectiveChain::Empty(NoAuthenticator::Allow);
    let opens = |chain: &&str| {
        effective_chain(before, chain, when_empty) != open && effective_chain(&after, chain, when_empty_after) == open
    };
    chains.into_iter().filter(opens).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::NoAuthenticator::{Allow, Deny};
    use super::*;

    #[test]
    fn each_way_to_open_a_chain_is_found() {
        let disable = |chain, id| RiskyChange::Disable { chain, id };
        let delete = |chain, id| RiskyChange::Delete { chain, id };
        let global = record("global", "a", true);
        let own = record("own", "b", true);
        for (before, when_empty, change, expected) in [
            (vec![global.clone()], Allow, disable("", "a"), "global"),
            (vec![global.clone()], Allow, delete("global", "a"), "global"),
            (vec![global.clone()], Deny, delete("global", "a"), ""),
            (
                vec![global.clone(), record("global", "c", true)],
                Allow,
                disable("global", "a"),
                "",
            ),
            // A listener leaves `global` with its first authenticator, and returns with the deletion of its last one.
            (vec![global.clone()], Allow, disable("own", "new"), "own"),
            (vec![global.clone(), own.clone()], Allow, delete("own", "b"), ""),
            (vec![own.clone()], Allow, delete("own", "b"), "own"),
            (vec![own], Deny, RiskyChange::AllowEmptyChains, "global"),
            (vec![global], Deny, RiskyChange::AllowEmptyChains, ""),
            (vec![], Allow, RiskyChange::AllowEmptyChains, ""),
        ] {
            assert_eq!(
                newly_open(&before, when_empty, change).join(" "),
                expected,
                "{before:?}"
            );
        }
    }
}
