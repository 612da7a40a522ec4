//! A rule source whose rules stand in its settings. It puts rules between other sources, or ties them to a condition.

use std::future::ready;
use std::sync::Arc;

use portcullis_model::auth::{
    ACL_FILE, AclRule, AuthenticatorKey, AuthenticatorRecord, BoxFuture, Credentials, Health, Provider, ProviderError,
    Reason, SourceAnswer, SourceReply, SourceRequest, SourceRule, Timestamp, Verdict,
};
use portcullis_model::fields::{self, Fields, Texts, Violation, nested_list, required};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{AclFileSettings, SOURCES_SINCE, SourceSettings};
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};
use crate::expression::{Precondition, WorkBudget};

pub const MAX_RULE_BLOCKS: usize = 256;

/// # Rule list
/// Rules for the clients that meet a condition, at a place among the other sources.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["blocks"]))]
#[schemars(extend(
    "x-summary" = "Rules with conditions",
    "x-basic" = ["blocks"],
    "x-initial" = {"blocks": [{"when": "username.startsWith('meter-')", "rules": "allow subscribe tariffs/#"}]},
    "examples" = [{"blocks": [{"when": "username.startsWith('meter-')", "rules": "allow subscribe tariffs/#"}]}],
))]
pub(crate) struct RuleListSettings {
    /// # Blocks
    /// Each has `rules`, and can have a condition in `when`. The first rule that matches decides.
    #[serde(deserialize_with = "nested_list")]
    #[schemars(length(min = 1, max = MAX_RULE_BLOCKS))]
    blocks: Vec<RuleBlock>,
    #[serde(flatten)]
    source: SourceSettings,
}

/// # Block
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["rules"]))]
struct RuleBlock {
    /// # Condition
    /// Optional. An expression as in preconditions.
    #[serde(skip_serializing_if = "String::is_empty")]
    when: String,
    #[serde(skip)]
    condition: Option<Precondition>,
    /// # Rules
    /// Such as `allow publish sensors/#`.
    rules: Texts,
    #[serde(skip)]
    acl: Vec<AclRule>,
}

impl Fields for RuleListSettings {}

impl Fields for RuleBlock {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if !self.when.is_empty() {
            match Precondition::compile(&self.when) {
                Ok(condition) => self.condition = Some(condition),
                Err(why) => violations.push(Violation::new("when", why)),
            }
        }
        for (number, text) in (1..).zip(self.rules.iter()) {
            match text.parse() {
                Ok(rule) => self.acl.push(rule),
                Err(why) => violations.push(Violation::new(
                    "rules",
                    format!("has a mistake in rule {number}: {why}"),
                )),
            }
        }
    }
}

impl BackendSettings for RuleListSettings {
    fn open(self: Box<Self>, _: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(RuleList {
            blocks: self.blocks,
            opened: context.clock.now(),
        }))
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(SOURCES_SINCE)
    }
}

struct RuleList {
    blocks: Vec<RuleBlock>,
    opened: Timestamp,
}

impl RuleList {
    /// All conditions together have the budget of one precondition.
    fn reply(&self, request: &SourceRequest) -> Result<SourceReply, ProviderError> {
        let client = &request.client;
        let aliases = request.under_whole_names();
        let budget = WorkBudget::new();
        let mut rules = Vec::new();
        for (row, block) in (1..).zip(&self.blocks) {
            if let Some(condition) = &block.condition {
                let holds_for = |client: &Credentials| {
                    condition.holds_within(client, &budget).map_err(|error| {
                        ProviderError::new(
                            Reason::PreconditionError,
                            format!("the condition of block {row} has no value: {error}"),
                        )
                    })
                };
                let mut applies = holds_for(client)?;
                // A condition such as `username != 'pump'` is about the short name, and would hold for every whole one.
                if block.when.contains(&client.namespace.name) {
                    for alias in &aliases {
                        applies = applies || holds_for(alias)?;
                    }
                }
                if !applies {
                    continue;
                }
            }
            // A tenant chooses the names and attributes of its users, so they must not earn it a right.
            let may_allow = block.condition.is_none() || client.namespace.name.is_empty();
            for rule in &block.acl {
                if may_allow || !rule.allows() {
                    rules.push(SourceRule {
                        row,
                        rule: rule.clone(),
                    });
                }
            }
        }
        Ok(SourceReply::ForClient {
            answer: SourceAnswer::Rules(rules.into()),
            valid_for: None,
        })
    }
}

impl Provider for RuleList {
    fn authenticate<'a>(&'a self, _: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(ready(Ok(Verdict::ignore(Reason::MethodMismatch))))
    }

    fn ask_for_rules(&self, request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, ProviderError>> {
        Box::pin(ready(self.reply(&request)))
    }

    fn health(&self) -> Health {
        Health::connected(self.opened)
    }
}

/// All rules of a rule list or an ACL file. Other sources and authenticators have none.
pub fn listed_rules(record: &AuthenticatorRecord) -> Vec<AclRule> {
    if !record.is_rule_source() || !["list", ACL_FILE].contains(&record.backend.as_str()) {
        return Vec::new();
    }
    let settings = serde_json::from_str(&record.settings).unwrap_or_default();
    if record.backend == ACL_FILE {
        let settings = fields::read::<AclFileSettings>(&settings).unwrap_or_default();
        return settings.file.possible_rules().cloned().collect();
    }
    let blocks = fields::read::<RuleListSettings>(&settings)
        .map(|list| list.blocks)
        .unwrap_or_default();
    blocks.into_iter().flat_map(|block| block.acl).collect()
}
