//! Adds up what an import takes from existing users, and puts that into words for the command line and the dashboard.

use crate::pb::v1::ImportLosses;

impl ImportLosses {
    /// The number of users that a message names.
    pub const MAX_EXAMPLES: usize = 5;

    /// Adds the losses of further rows.
    pub fn add(&mut self, more: &Self) {
        self.restrictions_lifted += more.restrictions_lifted;
        self.enabled += more.enabled;
        self.expiry_extended += more.expiry_extended;
        self.client_id_changed += more.client_id_changed;
        self.group_removed += more.group_removed;
        self.deny_rule_removed += more.deny_rule_removed;
        self.made_superuser += more.made_superuser;
        self.certificate_unpinned += more.certificate_unpinned;
        self.fields_cleared += more.fields_cleared;
        self.examples.extend_from_slice(&more.examples);
        self.examples.truncate(Self::MAX_EXAMPLES);
    }

    /// Returns a warning if users lose restrictions. It contains their names, so it must be shown as plain text.
    pub fn lifted_warning(&self, is_dry_run: bool) -> Option<String> {
        if self.restrictions_lifted == 0 {
            return None;
        }
        let verb = if is_dry_run { "will lift" } else { "has lifted" };
        let summary = format!("The import {verb} restrictions of {}", users(self.restrictions_lifted));
        if self.examples.is_empty() {
            return Some(format!("{summary}."));
        }
        let mut names = self.examples.join(", ");
        let unnamed = self.restrictions_lifted.saturating_sub(self.examples.len() as u64);
        if unnamed > 0 {
            names += &format!(" and {unnamed} more");
        }
        let kinds = [
            (self.enabled, "enabled again"),
            (self.expiry_extended, "with a later expiry or none"),
            (self.client_id_changed, "with another client ID or any"),
            (self.group_removed, "removed from a group"),
            (self.deny_rule_removed, "with a deny rule removed or overridden"),
            (self.made_superuser, "made superuser"),
            (self.certificate_unpinned, "no longer pinned to a certificate"),
        ];
        let kinds: Vec<_> = kinds
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, kind)| format!("{count} {kind}"))
            .collect();
        Some(format!("{summary} ({names}): {}.", kinds.join(", ")))
    }

    /// Returns a warning if users lose values that a merge would keep.
    pub fn cleared_warning(&self, is_dry_run: bool) -> Option<String> {
        if self.fields_cleared == 0 {
            return None;
        }
        let verb = if is_dry_run { "will clear" } else { "has cleared" };
        let users = users(self.fields_cleared);
        Some(format!(
            "The import {verb} fields of {users}, because the file has no column for them."
        ))
    }
}

fn users(count: u64) -> String {
    if count == 1 {
        return "1 user".to_owned();
    }
    format!("{count} users")
}
