//! Finds the restrictions that a user loses when it is replaced.

use std::collections::HashSet;

use portcullis_model::auth::{AclRule, NewUser, UserRecord};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LiftedRestrictions {
    pub enabled: bool,
    pub expiry_extended: bool,
    pub client_id_changed: bool,
    /// Every group counts, because it can have deny rules now or later.
    pub group_removed: bool,
    pub deny_rule_removed: bool,
    pub made_superuser: bool,
}

impl LiftedRestrictions {
    pub fn between(old: &UserRecord, new: &NewUser) -> Self {
        // The pattern names every field, so that the compiler asks about a new one.
        let UserRecord {
            disabled,
            expires_at,
            client_id,
            groups,
            acl,
            is_superuser,
            password: _,
            old_password: _,
            attributes: _,
            last_login: _,
            valid_from: _,
            weaker_hash: _,
            revision: _,
            updated_at: _,
            #[cfg(feature = "next-version")]
                probe: _,
        } = old;
        let outlasts = |old_end| new.expires_at.is_none_or(|new_end| new_end > old_end);
        Self {
            enabled: *disabled && !new.disabled,
            expiry_extended: expires_at.is_some_and(outlasts),
            client_id_changed: !client_id.is_empty() && new.client_id != *client_id,
            group_removed: groups.iter().any(|group| !new.groups.contains(group)),
            deny_rule_removed: loses_deny_rule(acl, &new.acl),
            made_superuser: new.is_superuser && !is_superuser,
        }
    }

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}

/// Whether a deny rule is gone, or follows an allow rule that it did not follow before. The first matching rule decides.
fn loses_deny_rule(old: &[AclRule], new: &[AclRule]) -> bool {
    let mut old_allows = HashSet::new();
    let mut new_denials = HashSet::new();
    let mut new_rules = new.iter();
    for rule in old {
        if rule.allows() {
            old_allows.insert(rule);
            continue;
        }
        while !new_denials.contains(rule) {
            let Some(next) = new_rules.next() else {
                return true;
            };
            if !next.allows() {
                new_denials.insert(next);
            } else if !old_allows.contains(next) {
                return true;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::{AclRule, loses_deny_rule};

    #[test]
    fn a_deny_rule_is_lost_if_it_is_removed_or_overtaken() {
        let rules = |text: &str| AclRule::parse_lines(&text.replace(", ", "\n")).unwrap();
        let old = rules("allow all a, deny all b, deny all c, allow all #");
        for (new, is_lost) in [
            ("allow all a, deny all b, deny all c, allow all d", false),
            ("deny all d, deny all c, deny all b", false),
            ("allow all a, deny all b", true),
            ("deny all b, allow all #, deny all c", true),
        ] {
            assert_eq!(loses_deny_rule(&old, &rules(new)), is_lost, "{new}");
        }
    }
}
