//! The warnings that an operator must confirm before a draft is saved.

use portcullis_model::auth::{AuthenticatorKey, OnFailure, RULES_MECHANISM};
use portcullis_server::admin::{AuthenticatorDraft, ClusterView, EffectiveChain, NodeTest};

use super::backend_status::AuthenticatorDetails;
use super::settings_form::stored_draft;
use crate::ui::{format, node_names};

/// What it means for logins if the test of the draft has failed on a node.
pub(super) fn of_tests(
    admin: &ClusterView,
    key: &AuthenticatorKey,
    wanted: &AuthenticatorDraft,
    tests: &[NodeTest],
) -> Option<String> {
    let failed: Vec<_> = tests
        .iter()
        .filter(|test| test.has_failed())
        .map(|test| test.node)
        .collect();
    if failed.is_empty() {
        return None;
    }

    let is_only_step = admin.effective_chain_if_disabled(key) != EffectiveChain::Own;
    let effect = if wanted.mechanism == RULES_MECHANISM {
        "topics that reach it are refused"
    } else if is_only_step {
        "no client can log in"
    } else if wanted.on_failure == OnFailure::Deny {
        "clients that reach it are denied"
    } else {
        "logins that reach it fail, unless a later step knows the client"
    };
    Some(format!(
        "The test failed on {}. Until it works, {effect}.",
        node_names(failed)
    ))
}

/// The warnings that the stored settings do not have, and the effects of the draft on stored users.
pub(super) fn of_change(
    admin: &ClusterView,
    stored: &AuthenticatorDetails,
    wanted: &AuthenticatorDraft,
) -> Vec<String> {
    let mut warnings = admin.authenticators.draft_warnings(wanted.clone());
    warnings.retain(|warning| !stored.view.warnings.contains(warning));

    let users = admin.count_users(stored.key());
    let before = stored_draft(&stored.view.record).settings;
    let after = wanted.settings_with_defaults();
    let is_changed = |setting: &str| before.get(setting) != after.get(setting);
    if users > 0 && is_changed("password_hash_algorithm") {
        let users = format::count_of(users, "user");
        warnings.push(format!(
            "{users} will keep their hash until the next login. Only a stronger hash replaces it."
        ));
    }
    warnings
}
