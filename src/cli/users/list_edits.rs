//! Adds and removes single groups, attributes and rules of a user, without undoing the changes of other operators.

use clap::{ArgGroup, Args};
use portcullis_client::Client;
use portcullis_client::pb::v1::{AclRule, GetUserRequest, UpdateUserRequest, User};
use portcullis_model::auth;
use portcullis_server::admin::Twins;
use tonic::Code;

use super::edit::{attribute, send_update};
use super::offers::Offers;
use crate::cli::rules::chain_rules::rule;
use crate::cli::terminal::output::warn;

/// An attempt fails only if another change of the user has succeeded, so this many commands can run at once.
const MAX_EDIT_ATTEMPTS: usize = 100;
const LIST_FIELDS: [&str; 3] = ["groups", "attributes", "acl"];

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("ordered_additions").multiple(true)))]
pub(super) struct ListEdits {
    /// Add a group after the others; repeat for more
    #[arg(long, value_name = "NAME", group = "ordered_additions", conflicts_with_all = ["groups", "no_groups"])]
    add_group: Vec<String>,
    /// Remove the user from this group; repeat for more
    #[arg(long, value_name = "NAME", conflicts_with_all = ["groups", "no_groups"])]
    remove_group: Vec<String>,
    /// Add or change an attribute, and keep the others; repeat for more
    #[arg(long, value_name = "KEY=VALUE", value_parser = attribute, conflicts_with_all = ["attributes", "no_attributes"])]
    add_attribute: Vec<(String, String)>,
    /// Remove this attribute; repeat for more
    #[arg(long, value_name = "KEY", conflicts_with_all = ["attributes", "no_attributes"])]
    remove_attribute: Vec<String>,
    /// Add a rule after the others; repeat for more
    #[arg(long, value_name = "RULE", value_parser = rule, group = "ordered_additions", conflicts_with_all = ["rules", "no_rules"])]
    add_rule: Vec<AclRule>,
    /// Remove this rule, as `user get` shows it; repeat for more
    #[arg(long, value_name = "RULE", value_parser = rule, conflicts_with_all = ["rules", "no_rules"])]
    remove_rule: Vec<AclRule>,
    /// Put the added groups and rules before the others, so that they decide first
    #[arg(long, requires = "ordered_additions")]
    first: bool,
    /// The operator has agreed to put these added groups first.
    #[arg(skip)]
    first_groups: Vec<String>,
}

impl ListEdits {
    pub(super) const fn edits_groups(&self) -> bool {
        !self.add_group.is_empty() || !self.remove_group.is_empty()
    }

    pub(super) const fn edits_attributes(&self) -> bool {
        !self.add_attribute.is_empty() || !self.remove_attribute.is_empty()
    }

    pub(super) const fn edits_rules(&self) -> bool {
        !self.add_rule.is_empty() || !self.remove_rule.is_empty()
    }

    pub(super) async fn offer_first_place(&mut self, offers: &Offers<'_>, names: &[String]) -> anyhow::Result<()> {
        if !self.first {
            self.first_groups = offers.first_groups(names, &self.add_group).await?;
        }
        Ok(())
    }

    /// Sends the update. If it changes a list, the user is read first, and written only while it still has that revision.
    pub(super) async fn update(
        &self,
        client: &Client,
        mut request: UpdateUserRequest,
        twins: Twins,
    ) -> anyhow::Result<User> {
        let mut users = client.users();
        let mut paths = request.update_mask.iter().flat_map(|mask| &mask.paths);
        if !paths.any(|path| LIST_FIELDS.contains(&path.as_str())) {
            return Ok(send_update(client, request, twins).await?);
        }
        let has_condition = request.if_revision != 0;
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let sent = request.user.get_or_insert_default();
            let key = GetUserRequest {
                chain: sent.chain.clone(),
                authenticator: sent.authenticator.clone(),
                namespace: sent.namespace.clone(),
                user_id: sent.user_id.clone(),
                with_rules: false,
            };
            let before = users.get(key).await?.into_inner();
            self.apply(&before, sent);
            if !has_condition {
                request.if_revision = before.revision;
            }
            let result = send_update(client, request.clone(), twins).await;
            let has_changed = result.as_ref().is_err_and(|status| status.code() == Code::Aborted);
            if has_changed && !has_condition {
                // The cluster remembers the refusal under the last id.
                request.request_id = uuid::Uuid::new_v4().to_string();
                continue;
            }
            let after = result?;
            self.report(&before, &after);
            return Ok(after);
        }
        anyhow::bail!(
            "the user has changed {MAX_EDIT_ATTEMPTS} times during this command, which has changed nothing. Try again."
        )
    }

    /// Gives `sent` the edited lists of `stored`. Removals come before additions.
    fn apply(&self, stored: &User, sent: &mut User) {
        if self.edits_groups() {
            sent.groups = self.edited(&stored.groups, &self.remove_group, &self.add_group);
            sent.groups.sort_by_key(|group| !self.first_groups.contains(group));
        }
        if self.edits_rules() {
            sent.acl = self.edited(&stored.acl, &self.remove_rule, &self.add_rule);
        }
        if self.edits_attributes() {
            sent.attributes.clone_from(&stored.attributes);
            sent.attributes.retain(|key, _| !self.remove_attribute.contains(key));
            sent.attributes.extend(self.add_attribute.iter().cloned());
        }
    }

    /// An entry that would be there twice keeps its earlier place.
    fn edited<T: Clone + PartialEq>(&self, stored: &[T], removed: &[T], added: &[T]) -> Vec<T> {
        let kept = stored.iter().filter(|entry| !removed.contains(entry));
        let all: Vec<_> = if self.first {
            added.iter().chain(kept).collect()
        } else {
            kept.chain(added).collect()
        };
        let mut unique = Vec::new();
        for entry in all {
            if !unique.contains(entry) {
                unique.push(entry.clone());
            }
        }
        unique
    }

    /// Warns wherever the change has done more or less than its options suggest.
    fn report(&self, before: &User, after: &User) {
        let keys = |user: &User| user.attributes.keys().cloned().collect::<Vec<_>>();
        let texts = |rules: &[AclRule]| rules.iter().map(rule_text).collect::<Vec<_>>();
        report_removals("group", &before.groups, &after.groups, &self.remove_group);
        report_removals("attribute", &keys(before), &keys(after), &self.remove_attribute);
        report_removals(
            "rule",
            &texts(&before.acl),
            &texts(&after.acl),
            &texts(&self.remove_rule),
        );
    }
}

fn rule_text(rule: &AclRule) -> String {
    auth::AclRule::from(rule.clone()).to_string()
}

/// `named` has the entries that the operator has asked to remove.
fn report_removals(noun: &str, before: &[String], after: &[String], named: &[String]) {
    for entry in named.iter().filter(|entry| !before.contains(entry)) {
        warn(&[format!("the user has no {noun} `{entry}` to remove")]);
    }
    let is_dropped = |entry: &&String| !after.contains(entry) && !named.contains(entry);
    let dropped: Vec<_> = before
        .iter()
        .filter(is_dropped)
        .map(|entry| format!("`{entry}`"))
        .collect();
    if dropped.is_empty() {
        return;
    }
    let plural = if dropped.len() == 1 { "" } else { "s" };
    let mut warning = format!("removed the {noun}{plural} {}", dropped.join(", "));
    if !after.is_empty() {
        warning += &format!(": --{noun} replaces all {noun}s, and --add-{noun} keeps them");
    }
    warn(&[warning]);
}
