//! Chains: which authenticators decide for a listener, and which chains let every client in or deny every client.

use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorKey, AuthenticatorRecord, GLOBAL_CHAIN, NoAuthenticator,
};
use portcullis_store::WriteOptions;

use super::service::ChainService;

/// Which authenticators decide about the clients of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EffectiveChain {
    /// The listener's own chain decides.
    Own,
    /// The chain `global` decides, because the listener has no chain of its own.
    Global,
    /// No authenticator is enabled, and every client gets this answer.
    Empty(NoAuthenticator),
}

impl ChainService {
    /// The chain that decides for the clients of a listener.
    pub fn chain_of_listener(&self, listener: &str) -> String {
        deciding_chain(&self.context.store.authenticators(), listener).to_owned()
    }

    /// The names of all chains, `global` first.
    pub(crate) fn chains(&self) -> Vec<String> {
        chain_names(&self.context.store.authenticators())
    }

    /// Which authenticators decide for the listener of this name.
    pub(crate) fn effective_chain(&self, chain: &str) -> EffectiveChain {
        self.effective_chain_of(&self.context.store.authenticators(), chain)
    }

    /// Which authenticators would decide if this one was disabled.
    pub(crate) fn effective_chain_if_disabled(&self, key: &AuthenticatorKey) -> EffectiveChain {
        let mut all = self.context.store.authenticators();
        for record in all.iter_mut().filter(|record| record.key == *key) {
            record.enabled = false;
        }
        self.effective_chain_of(&all, &key.chain)
    }

    fn effective_chain_of(&self, all: &[AuthenticatorRecord], chain: &str) -> EffectiveChain {
        effective_chain(all, chain, self.context.store.settings().no_authenticator)
    }

    /// The chains that let every client in.
    pub(crate) fn open_chains(&self) -> Vec<String> {
        self.empty_chains(NoAuthenticator::Allow)
    }

    /// A warning for each chain that lets every client in.
    pub(crate) fn open_chain_warnings(&self) -> Vec<String> {
        let open = self.open_chains();
        open.iter().map(|chain| open_chain_warning(chain)).collect()
    }

    /// The chains that deny every client.
    pub(crate) fn closed_chains(&self) -> Vec<String> {
        self.empty_chains(NoAuthenticator::Deny)
    }

    /// The chains without an enabled authenticator, if this is what their clients get.
    fn empty_chains(&self, answer: NoAuthenticator) -> Vec<String> {
        if self.context.store.settings().no_authenticator != answer {
            return Vec::new();
        }
        let all = self.context.store.authenticators();
        let mut chains = chain_names(&all);
        chains.retain(|chain| deciding_chain(&all, chain) == chain && !has_enabled(&all, chain));
        chains
    }

    /// A warning if every client of this listener is allowed.
    pub(crate) fn open_warning(&self, chain: &str) -> Option<String> {
        let is_open = self.effective_chain(chain) == EffectiveChain::Empty(NoAuthenticator::Allow);
        is_open.then(|| open_chain_warning(deciding_chain(&self.context.store.authenticators(), chain)))
    }

    /// A warning if no client reaches this rule source.
    pub(crate) fn unused_source_warning(&self, record: &AuthenticatorRecord) -> Option<String> {
        let chain = &record.key.chain;
        if !record.is_rule_source() || deciding_chain(&self.context.store.authenticators(), chain) == chain {
            return None;
        }
        Some(format!(
            "The chain `{chain}` has no authenticator, so `global` decides for its clients, and this rule source is not asked."
        ))
    }

    /// Returns and logs the warning about an open chain after a change, because the caller may be a program that ignores warnings.
    pub(crate) fn warn_if_open(&self, options: &WriteOptions, chain: &str) -> Option<String> {
        let warning = self.open_warning(chain)?;
        tracing::warn!(chain, by = options.by.name(), "chain lets every client in");
        Some(warning)
    }
}

/// An empty name means `global`.
pub fn chain_or_global(chain: &str) -> String {
    if chain.is_empty() { GLOBAL_CHAIN } else { chain }.to_owned()
}

fn chain_names(all: &[AuthenticatorRecord]) -> Vec<String> {
    let mut names = vec![GLOBAL_CHAIN.to_owned()];
    for record in all {
        if !names.contains(&record.key.chain) {
            names.push(record.key.chain.clone());
        }
    }
    names
}

/// Which of these authenticators decide for the listener of this name.
pub fn effective_chain(all: &[AuthenticatorRecord], chain: &str, no_authenticator: NoAuthenticator) -> EffectiveChain {
    let deciding = deciding_chain(all, chain);
    if !has_enabled(all, deciding) {
        EffectiveChain::Empty(no_authenticator)
    } else if deciding == chain {
        EffectiveChain::Own
    } else {
        EffectiveChain::Global
    }
}

/// The chain itself, or `global` if it has no authenticator.
fn deciding_chain<'a>(all: &[AuthenticatorRecord], chain: &'a str) -> &'a str {
    let exists = all
        .iter()
        .any(|record| record.key.chain == chain && !record.is_rule_source());
    if exists { chain } else { GLOBAL_CHAIN }
}

fn has_enabled(all: &[AuthenticatorRecord], chain: &str) -> bool {
    all.iter()
        .any(|record| record.key.chain == chain && record.enabled && !record.is_rule_source())
}

fn open_chain_warning(chain: &str) -> String {
    format!(
        "Chain `{chain}` allows every client: it has no enabled authenticator, and the cluster setting \
         `no_authenticator` is `allow`."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authenticator(chain: &str, enabled: bool) -> AuthenticatorRecord {
        AuthenticatorRecord {
            key: AuthenticatorKey {
                chain: chain.into(),
                id: "a".into(),
            },
            enabled,
            ..AuthenticatorRecord::default()
        }
    }

    #[test]
    fn a_listener_without_a_chain_is_decided_by_the_global_one_and_an_empty_chain_by_none() {
        let deny = NoAuthenticator::Deny;
        let global = authenticator("global", true);
        let own = |enabled| authenticator("tcp:own", enabled);
        for (all, expected) in [
            (vec![global.clone(), own(true)], EffectiveChain::Own),
            (vec![global.clone()], EffectiveChain::Global),
            (vec![global, own(false)], EffectiveChain::Empty(deny)),
            (vec![own(false)], EffectiveChain::Empty(deny)),
            (vec![], EffectiveChain::Empty(deny)),
        ] {
            assert_eq!(effective_chain(&all, "tcp:own", deny), expected, "{all:?}");
        }
    }

    #[test]
    fn the_global_chain_exists_without_authenticators() {
        assert_eq!(chain_names(&[authenticator("tcp:own", true)]), ["global", "tcp:own"]);
        let allow = NoAuthenticator::Allow;
        assert_eq!(effective_chain(&[], "global", allow), EffectiveChain::Empty(allow));
    }
}
