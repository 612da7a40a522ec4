//! Derives the consequences of commands from the records before and after them.

use std::collections::BTreeSet;

use portcullis_backends::user_source;
use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorKey, AuthenticatorRecord, GLOBAL_CHAIN, NoAuthenticator, RuleSetKey,
    RuleSetKind,
};
use portcullis_store::command::SetRuleSets;
use portcullis_store::{Command, Role};

use super::Consequence;
use super::service::SafeguardService;
use crate::admin::chains::effective::{EffectiveChain, effective_chain};

/// What decides which clients can log in.
#[derive(Clone)]
struct Chains {
    records: Vec<AuthenticatorRecord>,
    when_empty: NoAuthenticator,
}

impl Chains {
    fn apply(&mut self, command: &Command) {
        match command {
            Command::CreateAuthenticator(created) => self.records.push((*created.0).clone()),
            Command::DeleteAuthenticator(deleted) => self.records.retain(|record| record.key != deleted.key),
            Command::UpdateAuthenticator(update) => {
                for record in self.records.iter_mut().filter(|record| record.key == update.key) {
                    record.enabled = update.change.enabled.unwrap_or(record.enabled);
                    if let Some(precondition) = &update.change.precondition {
                        record.precondition.clone_from(precondition);
                    }
                    if let Some(settings) = &update.change.settings {
                        record.settings.clone_from(settings);
                    }
                }
            }
            Command::ReorderAuthenticators(order) => {
                let position = |key: &AuthenticatorKey| {
                    order
                        .ids
                        .iter()
                        .position(|id| key.chain == order.chain && key.id == *id)
                };
                self.records.sort_by_key(|record| position(&record.key));
            }
            Command::UpdateSettings(update) => {
                self.when_empty = update.change.no_authenticator.unwrap_or(self.when_empty)
            }
            _ => {}
        }
    }

    fn changes_to(&self, after: &Self) -> Vec<Consequence> {
        let records = self
            .records
            .iter()
            .chain(&after.records)
            .filter(|record| !record.is_rule_source());
        let names: BTreeSet<_> = records
            .map(|record| record.key.chain.as_str())
            .chain([GLOBAL_CHAIN])
            .collect();
        let mut found = Vec::new();
        for chain in names {
            let old = effective_chain(&self.records, chain, self.when_empty);
            let chain = chain.to_owned();
            match effective_chain(&after.records, &chain, after.when_empty) {
                new if new == old => {}
                EffectiveChain::Empty(NoAuthenticator::Allow) => found.push(Consequence::OpensChain(chain)),
                // An operator who closes an open chain needs no warning.
                _ if old == EffectiveChain::Empty(NoAuthenticator::Allow) => {}
                EffectiveChain::Empty(NoAuthenticator::Deny) => found.push(Consequence::ClosesChain(chain)),
                EffectiveChain::Global => found.push(Consequence::FallsBackToGlobal(chain)),
                EffectiveChain::Own => {}
            }
        }
        found
    }
}

impl SafeguardService {
    /// What these commands would do together, in the state of this node.
    pub(in crate::admin) fn consequences_of(&self, commands: &[&Command]) -> Vec<Consequence> {
        let before = Chains {
            records: self.context.store.authenticators(),
            when_empty: self.context.store.settings().no_authenticator,
        };
        let mut after = before.clone();
        let mut found = Vec::new();
        for command in commands {
            after.apply(command);
            match command {
                Command::SetRuleSets(sets) => found.extend(self.lost_rules(sets)),
                other => found.extend(self.direct_consequence(other)),
            }
        }
        for old in &before.records {
            let new = after.records.iter().find(|new| new.key == old.key);
            if new != Some(old) {
                found.extend(self.lost_clients(old, new));
            }
        }
        found.extend(before.changes_to(&after));
        found.extend(self.undone_quarantines(commands, &before.records, &after.records));
        found.extend(self.consequences_at_sites(&before.records, &after.records));
        found
    }

    /// The warnings for the response to a command. Call it before the write, when this node has caught up.
    pub(in crate::admin) fn warnings_of(&self, command: impl Into<Command>) -> Vec<String> {
        let mut found = self.consequences_of(&[&command.into()]);
        found.retain(|consequence| !consequence.shows_in_state());
        Consequence::sentences(&found)
    }

    fn direct_consequence(&self, command: &Command) -> Option<Consequence> {
        match command {
            Command::UpdateChainRules(rules) => {
                let opens = rules.allows_no_match == Some(true)
                    && !self.context.store.chain_rules(&rules.chain).allows_no_match;
                opens.then(|| Consequence::OpensTopics(rules.chain.clone()))
            }
            Command::EndLogins(ended) => {
                let record = self.context.store.authenticator(&ended.0)?;
                let logins = self.chains.authenticator_status(&record.key).ok()?.total.success;
                (logins > 0 && !record.is_rule_source()).then_some(Consequence::EndsLogins { logins })
            }
            Command::DeleteOperator(deleted) => {
                let key = self.context.store.operator(&deleted.id)?;
                (key.role == Role::Client).then_some(Consequence::BrokerLosesKey {
                    last_use: key.last_used_at,
                })
            }
            _ => None,
        }
    }

    /// `new` is `None` if the authenticator is deleted.
    fn lost_clients(&self, old: &AuthenticatorRecord, new: Option<&AuthenticatorRecord>) -> Vec<Consequence> {
        let of = old.key.clone();
        let users = self.directory.count_users(&of);
        let id_type = |record: &AuthenticatorRecord| user_source(record).map(|source| source.id_type);
        let mut found = Vec::new();
        match new {
            _ if users == 0 => {}
            None => found.push(Consequence::DeletesUsers { of: of.clone(), users }),
            Some(new) if id_type(new) != id_type(old) => {
                found.push(Consequence::ChangesIdType { of: of.clone(), users })
            }
            Some(_) => {}
        }
        if !old.enabled || new.is_some_and(|new| new.enabled) {
            return found;
        }

        let total = self
            .chains
            .authenticator_status(&of)
            .map(|status| status.total)
            .unwrap_or_default();
        let topics = total.success + total.failed;
        if users > 0 {
            found.push(Consequence::CutsOffUsers { of, users });
        } else if old.is_rule_source() && topics > 0 {
            found.push(Consequence::DropsRuleSource { of, topics });
        } else if total.success > 0 {
            found.push(Consequence::CutsOffClients {
                of,
                logins: total.success,
            });
        }
        found
    }

    fn lost_rules(&self, command: &SetRuleSets) -> Vec<Consequence> {
        let SetRuleSets { chain, namespace, .. } = command;
        let mut found = Vec::new();
        for set in &command.sets {
            if set.kind != RuleSetKind::Group
                || !set.acl.is_empty()
                || !self.context.store.has_rule_set(chain, namespace, set.kind, &set.name)
            {
                continue;
            }
            let members = self.directory.members_in_chain(chain, namespace, &set.name);
            if members > 0 {
                let group = RuleSetKey {
                    chain: chain.clone(),
                    namespace: namespace.clone(),
                    kind: set.kind,
                    name: set.name.clone(),
                };
                found.push(Consequence::MembersLoseRules { group, members });
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::AuthenticatorKey;

    use super::*;

    /// The text has the setting, and then the chain of each authenticator. A minus disables one.
    fn chains(text: &str) -> Chains {
        let record = |chain: &str| AuthenticatorRecord {
            key: AuthenticatorKey {
                chain: chain.trim_start_matches('-').to_owned(),
                id: String::new(),
            },
            enabled: !chain.starts_with('-'),
            ..AuthenticatorRecord::default()
        };
        Chains {
            records: text.split(' ').skip(1).map(record).collect(),
            when_empty: if text.starts_with("allow") {
                NoAuthenticator::Allow
            } else {
                NoAuthenticator::Deny
            },
        }
    }

    #[test]
    fn only_a_chain_whose_result_changes_is_named() {
        let opens = |chain: &str| vec![Consequence::OpensChain(chain.to_owned())];
        for (before, after, expected) in [
            ("allow global", "allow -global", opens("global")),
            ("allow global global", "allow global", vec![]),
            ("allow global", "allow global -tcp", opens("tcp")),
            ("allow tcp", "allow", opens("tcp")),
            ("deny tcp", "allow tcp", opens("global")),
            ("deny global", "allow global", vec![]),
            ("allow", "allow -global", vec![]),
            ("allow", "deny", vec![]),
            (
                "deny global",
                "deny",
                vec![Consequence::ClosesChain("global".to_owned())],
            ),
            (
                "deny global tcp",
                "deny global",
                vec![Consequence::FallsBackToGlobal("tcp".to_owned())],
            ),
        ] {
            assert_eq!(
                chains(before).changes_to(&chains(after)),
                expected,
                "{before} to {after}"
            );
        }
    }
}
