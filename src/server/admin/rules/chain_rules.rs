//! Permission rules: checks them, and reads and changes those of a chain.

use std::sync::Arc;

use portcullis_backends::user_source;
use portcullis_model::auth::{
    ALL_TOPICS, AclRule, AuthenticatorFeed as _, ChainRules, Feature, KeyScope, UserOwner, client_id_prefix_error,
};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::check_chain_rules;
use portcullis_store::command;

use super::service::RuleService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::{AdminError, nothing_to_change};
use crate::permissions::{Separator, Tenant};

/// New values for the rules of a chain. `None` keeps a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChainRulesPatch {
    pub acl: Option<Vec<AclRule>>,
    pub allows_no_match: Option<bool>,
    pub denies_forgotten: Option<bool>,
    pub client_id_prefix: Option<String>,
    pub shares_tenant_topics: Option<bool>,
    pub emqx_ignores_denials: Option<bool>,
}

impl ChainRulesPatch {
    pub(crate) fn check(&self) -> Vec<Violation> {
        let mut violations = check_chain_rules(self.acl.as_deref().unwrap_or_default());
        let why = self.client_id_prefix.as_deref().and_then(client_id_prefix_error);
        if let Some(why) = why {
            violations.push(Violation::new("client_id_prefix", why));
        }
        violations
    }

    pub(crate) fn into_command(self, chain: &str) -> command::UpdateChainRules {
        command::UpdateChainRules {
            chain: chain.to_owned(),
            acl: self.acl,
            allows_no_match: self.allows_no_match,
            denies_forgotten: self.denies_forgotten,
            client_id_prefix: self.client_id_prefix,
            shares_tenant_topics: self.shares_tenant_topics,
            emqx_ignores_denials: self.emqx_ignores_denials,
        }
    }
}

impl RuleService {
    /// Older nodes would decide differently with these placeholders and topics.
    pub(crate) async fn require_placeholders(&self, acl: &[AclRule]) -> Result<(), AdminError> {
        AdminError::unless_empty(Vec::from_iter(self.check_rule_versions(acl)))?;
        if acl.iter().any(AclRule::needs_version_2) {
            self.context
                .require_finalised("`${namespace}` and `${client_attrs.NAME}` need", ReadFor::Change)
                .await?;
        }
        Ok(())
    }

    pub(crate) fn check_rule_versions(&self, acl: &[AclRule]) -> Option<Violation> {
        check_for_older_nodes(acl, self.context.store.cluster_version())
    }

    /// Why the clients of a namespace cannot have this client ID.
    pub(crate) fn check_tenants_client_id(&self, owner: &UserOwner, client_id: &str) -> Option<Violation> {
        if owner.namespace().is_empty() || client_id.is_empty() {
            return None;
        }
        let records = self.context.store.authenticators();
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
            store: &self.context.store,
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
        if patch == ChainRulesPatch::default() {
            violations.push(nothing_to_change());
        }
        AdminError::unless_empty(violations)?;
        self.require_placeholders(patch.acl.as_deref().unwrap_or_default())
            .await?;

        let options = &call.options;
        let chain = call.target.name();
        let mut command = patch.into_command(chain);
        if !self.context.store.has(Feature::Tickets) {
            command = command.without_unchanged(&ChainRules::default());
        }

        let outcome = self.context.write(options, command).await?;
        let Some(rules) = outcome.reply else {
            return Err(already_applied(options, outcome.revision));
        };
        if rules.allows_no_match {
            tracing::warn!(
                chain,
                by = options.by.name(),
                "chain allows every topic without a matching rule"
            );
        }
        Ok(rules)
    }
}

/// Keeps the operator of a namespace from giving its users the topics of others.
pub(crate) fn check_rules_inside(scope: &KeyScope, rules: &[AclRule]) -> Option<Violation> {
    if scope.any_topic {
        return None;
    }
    let namespace = scope.namespace.as_ref()?;
    let at = rules
        .iter()
        .position(|rule| rule.allows() && !rule.is_inside(namespace))?;
    Some(Violation::new(
        format!("acl[{at}]"),
        format!("may allow only topics that begin with `{namespace}/`"),
    ))
}

/// Refuses the rules that the older nodes of a cluster with this version would not obey.
pub(crate) fn check_for_older_nodes(acl: &[AclRule], cluster_version: u32) -> Option<Violation> {
    // The `acl` object of an import ends with both denials. Older nodes then deny what they have always denied for it.
    let denies_all = acl.iter().any(|rule| !rule.allows() && rule.topic == "#");
    let mut checked = acl.iter().filter(|rule| !denies_all || rule.topic != ALL_TOPICS);
    let why = checked.find_map(|rule| rule.version_error(cluster_version))?;
    Some(Violation::new(
        "acl",
        format!("{why} until the upgrade is finalised: run `portcullis cluster finalise`"),
    ))
}
