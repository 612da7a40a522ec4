//! Converts the rules of a chain from and to their messages.

use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::ChainRules;
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;

use super::convert::{key_name, known_timestamp};
use super::mask::UpdateMask;
use crate::admin::{AdminError, ChainRulesPatch, Consequence, HistoryService};

pub(super) fn rules_patch(sent: pb::ChainRules, paths: &[String]) -> Result<ChainRulesPatch, AdminError> {
    let mut mask = UpdateMask::new(
        paths,
        &[
            "acl",
            "no_match",
            "deny_forgotten",
            "client_id_prefix",
            "share_tenant_topics",
            "emqx_ignores_denials",
        ],
    );
    let allows = match pb::Decision::try_from(sent.no_match) {
        Ok(pb::Decision::Unspecified) => None,
        Ok(pb::Decision::Allow) => Some(Ok(true)),
        Ok(pb::Decision::Deny) => Some(Ok(false)),
        _ => Some(Err(Violation::new("no_match", "must be ALLOW or DENY"))),
    };
    let patch = ChainRulesPatch {
        allows_no_match: mask.replaced("no_match", allows),
        acl: mask.changed("acl", sent.acl.into_iter().map(Into::into).collect()),
        denies_forgotten: mask.changed("deny_forgotten", sent.deny_forgotten.unwrap_or_default()),
        client_id_prefix: mask.changed("client_id_prefix", sent.client_id_prefix.unwrap_or_default()),
        shares_tenant_topics: mask.changed("share_tenant_topics", sent.share_tenant_topics).flatten(),
        emqx_ignores_denials: mask
            .changed("emqx_ignores_denials", sent.emqx_ignores_denials)
            .flatten(),
    };
    AdminError::unless_empty(mask.violations)?;
    Ok(patch)
}

pub(super) fn rules_with_author(history: &HistoryService, rules: &ChainRules, chain: String) -> pb::ChainRules {
    pb::ChainRules {
        updated_by_name: key_name(history, &rules.updated_by),
        warnings: Consequence::of_rules(&chain, rules),
        ..chain_rules(rules, chain)
    }
}

pub(super) fn chain_rules(rules: &ChainRules, chain: String) -> pb::ChainRules {
    let no_match = if rules.allows_no_match {
        pb::Decision::Allow
    } else {
        pb::Decision::Deny
    };
    pb::ChainRules {
        chain,
        acl: rules.acl.iter().cloned().map(Into::into).collect(),
        no_match: no_match.into(),
        revision: rules.revision,
        updated_at: known_timestamp(rules.updated_at),
        updated_by: rules.updated_by.clone(),
        updated_by_name: String::new(),
        warnings: Vec::new(),
        deny_forgotten: rules.denies_forgotten.then_some(true),
        client_id_prefix: non_empty(rules.client_id_prefix.clone()),
        share_tenant_topics: rules.shares_tenant_topics.then_some(true),
        emqx_ignores_denials: rules.emqx_ignores_denials.then_some(true),
    }
}
