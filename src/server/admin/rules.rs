//! Permission rules: checks them, and reads and changes those of a chain.

use std::sync::Arc;

use crate::admin::access::{Call, op};
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::handle::{Admin, already_applied};
use crate::auth::{AclRule, ChainRules};
use crate::fields::Violation;
use crate::store::{Reply, command};
use crate::text::byte_size;

/// Limit of the rules of one user or chain. A stored record has at most 16 KiB.
const MAX_BYTES: usize = 12 << 10;

impl Admin {
    /// The rules for all clients of a chain.
    pub(crate) fn chain_rules(&self, chain: &str) -> Result<Arc<ChainRules>, AdminError> {
        if !self.chains().iter().any(|name| name == chain) {
            return Err(AdminError::not_found("chain", chain));
        }
        Ok(self.store.chain_rules(chain))
    }

    /// Changes the rules of a chain. `None` keeps a value.
    pub async fn update_chain_rules(
        &self,
        call: &Call<op::UpdateRules>,
        acl: Option<Vec<AclRule>>,
        allows_no_match: Option<bool>,
    ) -> Result<Arc<ChainRules>, AdminError> {
        let mut violations = check_rules(acl.as_deref().unwrap_or_default());
        violations.extend((acl.is_none() && allows_no_match.is_none()).then(nothing_to_change));
        AdminError::unless_empty(violations)?;
        let (options, chain) = (&call.options, call.target.0.as_str());
        let command = command::UpdateChainRules {
            chain: chain.to_owned(),
            acl,
            allows_no_match,
        };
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

pub(crate) fn check_rules(rules: &[AclRule]) -> Vec<Violation> {
    let bytes = rule_bytes(rules);
    if bytes > MAX_BYTES {
        let (count, limit) = (rules.len(), byte_size(MAX_BYTES));
        let fitting = count * MAX_BYTES / bytes;
        let why = format!(
            "has {count} rules, but the limit of {limit} holds {fitting} of this length: \
             combine rules with wildcards and placeholders, or give users their own rules"
        );
        return vec![Violation::new("acl", why)];
    }
    let violation = |(at, rule): (usize, &AclRule)| Some(Violation::new(format!("acl[{at}]"), rule.check().err()?));
    rules.iter().enumerate().filter_map(violation).take(10).collect()
}

#[cfg(test)]
mod tests {
    use super::{AclRule, check_rules};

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
