//! Permission rules: checks them, and reads and changes those of a chain.

use std::sync::Arc;

use portcullis_backends::user_source;
use portcullis_model::auth::{
    AclRule, AuthenticatorFeed as _, ChainRules, KeyScope, UserOwner, client_id_prefix_error,
};
use portcullis_model::fields::Violation;
use portcullis_model::text::byte_size;
use portcullis_store::{Reply, TICKETS_VERSION, command};

use crate::admin::access::{Call, op};
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::handle::{Admin, already_applied};
use crate::permissions::{Separator, Tenant};

/// Every node keeps the rules of all users in memory.
const MAX_BYTES: usize = 12 << 10;
/// An authorization can compare its topic with every rule.
const MAX_CHAIN_RULES: usize = 1000;
/// As a form of the dashboard, they can be three times as long.
const MAX_CHAIN_BYTES: usize = 256 << 10;

/// New values for the rules of a chain. `None` keeps a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChainRulesPatch {
    pub acl: Option<Vec<AclRule>>,
    pub allows_no_match: Option<bool>,
    pub denies_forgotten: Option<bool>,
    pub client_id_prefix: Option<String>,
}

impl ChainRulesPatch {
    pub(crate) fn check(&self) -> Vec<Violation> {
        let mut violations = check_chain_rules(self.acl.as_deref().unwrap_or_default());
        let why = self.client_id_prefix.as_deref().and_then(client_id_prefix_error);
        violations.extend(why.map(|why| Violation::new("client_id_prefix", why)));
        violations
    }

    pub(crate) fn into_command(self, chain: &str) -> command::UpdateChainRules {
        command::UpdateChainRules {
            chain: chain.to_owned(),
            acl: self.acl,
            allows_no_match: self.allows_no_match,
            denies_forgotten: self.denies_forgotten,
            client_id_prefix: self.client_id_prefix,
        }
    }
}

impl Admin {
    /// The rules for all clients of a chain.
    pub(crate) fn chain_rules(&self, chain: &str) -> Result<Arc<ChainRules>, AdminError> {
        if !self.chains().iter().any(|name| name == chain) {
            return Err(AdminError::not_found("chain", chain));
        }
        Ok(self.store.chain_rules(chain))
    }

    /// Older nodes would decide differently with these placeholders.
    pub(crate) async fn require_placeholders(&self, acl: &[AclRule]) -> Result<(), AdminError> {
        if acl.iter().any(AclRule::needs_version_2) {
            self.require_finalised("`${namespace}` and `${client_attrs.NAME}` need")
                .await?;
        }
        Ok(())
    }

    /// Why the clients of a namespace cannot have this client ID.
    pub(crate) fn check_tenants_client_id(&self, owner: &UserOwner, client_id: &str) -> Option<Violation> {
        if owner.namespace().is_empty() || client_id.is_empty() {
            return None;
        }
        let records = self.store.authenticators();
        let separators = records
            .iter()
            .filter(|record| record.key.chain == owner.chain())
            .filter_map(|record| {
                Some(Separator {
                    authenticator: &record.key.id,
                    sign: user_source(record)?.separator?,
                })
            });
        let tenant = Tenant {
            store: &self.store,
            chain: owner.chain(),
            namespace: owner.namespace(),
        };
        let why = tenant.client_id_error(client_id, separators)?;
        Some(Violation::new("client_id", why))
    }

    /// Changes the rules of a chain.
    pub async fn update_chain_rules(
        &self,
        call: &Call<op::UpdateRules>,
        patch: ChainRulesPatch,
    ) -> Result<Arc<ChainRules>, AdminError> {
        let mut violations = patch.check();
        violations.extend((patch == ChainRulesPatch::default()).then(nothing_to_change));
        AdminError::unless_empty(violations)?;
        self.require_placeholders(patch.acl.as_deref().unwrap_or_default())
            .await?;
        let options = &call.options;
        let chain = call.target.0.as_str();
        let mut command = patch.into_command(chain);
        if self.store.cluster_version() < TICKETS_VERSION {
            command = command.without_unchanged(&ChainRules::default());
        }
        let outcome = self.write(options, command).await?;
        let Reply::ChainRules(rules) = outcome.reply else {
            return Err(already_applied(options, outcome.revision));
        };
        if rules.allows_no_match {
            tracing::warn!(
                chain,
                by = options.by,
                "chain allows every topic without a matching rule"
            );
        }
        Ok(rules)
    }
}

/// The stored size of rules, rounded up.
pub(crate) fn rule_bytes(rules: &[AclRule]) -> usize {
    rules.iter().map(|rule| rule.topic.len() + rule.qos.len() + 24).sum()
}

/// Checks the rules of a user.
pub fn check_rules(rules: &[AclRule]) -> Vec<Violation> {
    check_within(rules, MAX_BYTES, "move common rules to the chain")
}

/// Keeps the operator of a namespace from giving its users the topics of others.
pub(crate) fn check_rules_inside(scope: &KeyScope, rules: &[AclRule]) -> Option<Violation> {
    let namespace = scope.namespace.as_ref().filter(|_| !scope.any_topic)?;
    let at = rules
        .iter()
        .position(|rule| rule.allows() && !rule.is_inside(namespace))?;
    Some(Violation::new(
        format!("acl[{at}]"),
        format!("may allow only topics that begin with `{namespace}/`"),
    ))
}

pub fn check_chain_rules(rules: &[AclRule]) -> Vec<Violation> {
    let count = rules.len();
    let advice = "give users their own rules";
    if count > MAX_CHAIN_RULES {
        return too_many(count, &format!("is {MAX_CHAIN_RULES}"), advice);
    }
    check_within(rules, MAX_CHAIN_BYTES, advice)
}

fn too_many(count: usize, limit: &str, advice: &str) -> Vec<Violation> {
    let why =
        format!("has {count} rules, but the limit {limit}: combine rules with wildcards and placeholders, or {advice}");
    vec![Violation::new("acl", why)]
}

fn check_within(rules: &[AclRule], max_bytes: usize, advice: &str) -> Vec<Violation> {
    let count = rules.len();
    let bytes = rule_bytes(rules);
    if bytes > max_bytes {
        let limit = byte_size(max_bytes);
        let fitting = count * max_bytes / bytes;
        return too_many(count, &format!("of {limit} holds {fitting} of this length"), advice);
    }
    let violation = |(at, rule): (usize, &AclRule)| Some(Violation::new(format!("acl[{at}]"), rule.check().err()?));
    rules.iter().enumerate().filter_map(violation).take(10).collect()
}

#[cfg(test)]
mod tests {
    use super::{AclRule, check_chain_rules, check_rules};

    #[test]
    fn a_chain_has_a_thousand_rules_unless_they_are_very_long() {
        let refusal = |count, length| {
            let rule: AclRule = format!("allow all {}", "t".repeat(length)).parse().unwrap();
            let violation = check_chain_rules(&vec![rule; count]).pop();
            violation.map(|violation| violation.why).unwrap_or_default()
        };
        assert_eq!(refusal(1000, 238), "");
        assert!(refusal(1000, 239).starts_with("has 1000 rules, but the limit of 256 KiB holds 996 "));
        assert!(refusal(1001, 1).starts_with("has 1001 rules, but the limit is 1000: "));
    }

    #[test]
    fn the_limit_is_stated_as_a_number_of_rules() {
        let rule: AclRule = format!("allow all {}", "t".repeat(29)).parse().unwrap();
        let rules = vec![rule; 300];
        let why = check_rules(&rules).remove(0).why;
        assert!(
            why.starts_with("has 300 rules, but the limit of 12 KiB holds 231 "),
            "{why}"
        );
        assert_eq!(
            (check_rules(&rules[..231]).len(), check_rules(&rules[..232]).len()),
            (0, 1)
        );
    }
}
