//! The words for the old and the new value of a field.

use portcullis_store::ChangedValue;

use crate::audit::Difference;
use crate::words;

/// A line shows at most this many characters of a value.
const MAX_SHOWN_CHARS: usize = 64;
/// Of a long beginning that both values share, a line keeps this many characters.
const CONTEXT_CHARS: usize = 16;

/// One changed setting, field or rule.
pub struct ValueChange {
    /// The name of the object, if the change has several.
    pub object: String,
    pub field: String,
    pub before: String,
    pub after: String,
}

/// Each changed rule of a chain becomes a value of its own.
pub fn value_changes(differences: &[Difference]) -> Vec<ValueChange> {
    let mut values = Vec::new();
    for Difference { field, before, after } in differences {
        let (object, field) = field.rsplit_once(": ").unwrap_or(("", field));
        let mut add = |field: &str, before: &str, after: &str| {
            values.push(ValueChange {
                object: without_backticks(object),
                field: field.to_owned(),
                before: before.to_owned(),
                after: after.to_owned(),
            });
        };
        if field == "rules"
            && let Some(old_rules) = whole_rules(before)
            && let Some(new_rules) = whole_rules(after)
        {
            for rule in ChangedValue::of_rules(&old_rules, &new_rules) {
                add(&rule.field, &rule.before, &rule.after);
            }
        } else {
            add(field, before, after);
        }
    }
    values
}

/// Returns `None` if the list is shortened, or if a topic contains the separator.
fn whole_rules(list: &str) -> Option<Vec<&str>> {
    let rules: Vec<_> = list.split_terminator("; ").collect();
    let is_rule = |text: &&str| text.starts_with("allow ") || text.starts_with("deny ");
    if !rules.iter().all(is_rule) || list.ends_with(" more bytes)") {
        return None;
    }
    Some(rules)
}

/// Removes the backticks around names, and gives authenticators their titles.
pub(super) fn without_backticks(text: &str) -> String {
    let mut plain = String::new();
    for part in text.split('`') {
        if plain.ends_with("authenticator ") {
            plain += words::authenticator(part);
        } else {
            plain += part;
        }
    }
    plain
}

impl ValueChange {
    pub fn is_rule(&self) -> bool {
        self.field.starts_with("rule ")
    }

    /// Whether this entry stands for the values that a large change did not record.
    pub fn is_omission(&self) -> bool {
        self.field == ChangedValue::OMITTED
    }

    pub fn label(&self) -> String {
        let label = match self.field.as_str() {
            "client_id" => "Client ID".to_owned(),
            "client_id_prefix" => "Client ID prefix".to_owned(),
            "is_superuser" => "Superuser".to_owned(),
            "no_match" => "If no rule matches".to_owned(),
            "overlap" => "Rotation".to_owned(),
            ChangedValue::EXPIRY => "Expires".to_owned(),
            ChangedValue::OMITTED => "Further values".to_owned(),
            rule if self.is_rule() && !self.object.is_empty() => rule.to_owned(),
            field => words::field(field),
        };
        if self.object.is_empty() {
            return label;
        }
        format!("{}, {label}", words::capitalized(&self.object))
    }

    /// The words that stand in place of both values, if the field has none to compare.
    pub fn remark(&self) -> Option<String> {
        if self.field == "overlap" {
            return Some(overlap(self.after.strip_suffix('s')?.parse().ok()?));
        }
        if self.is_omission() {
            return Some("Not recorded".to_owned());
        }
        if self.before.is_empty() && self.after.is_empty() {
            return Some("Changed".to_owned());
        }
        None
    }

    /// The old or the new value as a person reads it.
    pub fn shown(&self, value: &str) -> String {
        match (self.field.as_str(), value) {
            ("client_id", "") => "Any".to_owned(),
            (ChangedValue::EXPIRY, "") => "Never".to_owned(),
            (_, "") => "None".to_owned(),
            ("client_id" | "groups", _) => value.to_owned(),
            (ChangedValue::EXPIRY, _) => value.replace('T', " ").replace('Z', " UTC"),
            ("order", _) => value
                .split(", ")
                .map(words::authenticator)
                .collect::<Vec<_>>()
                .join(", "),
            ("on_failure", "next") => "skip".to_owned(),
            (_, "true") => "Yes".to_owned(),
            (_, "false") => "No".to_owned(),
            _ => value.to_owned(),
        }
    }

    pub fn verb(&self) -> &'static str {
        match (self.before.as_str(), self.after.as_str()) {
            ("", "") => "changed",
            ("", _) => "added",
            (_, "") => "removed",
            _ => "changed",
        }
    }

    /// Both values in a short form, such as `Any → meter-014`. A rule that was added or removed stands alone.
    pub fn transition(&self) -> String {
        if self.is_rule() && (self.before.is_empty() || self.after.is_empty()) {
            return excerpt(&format!("{}{}", self.before, self.after), 0);
        }
        let before = self.shown(&self.before);
        let after = self.shown(&self.after);
        let mut skipped = 0;
        if before.chars().count().max(after.chars().count()) > MAX_SHOWN_CHARS {
            let common = before.chars().zip(after.chars()).take_while(|(old, new)| old == new);
            skipped = common.count().saturating_sub(CONTEXT_CHARS);
        }
        format!("{} → {}", excerpt(&before, skipped), excerpt(&after, skipped))
    }

    pub(super) fn new_value(&self) -> String {
        format!("{}: {}", self.label(), excerpt(&self.after, 0))
    }

    /// The label with both values, such as `Client ID: Any → meter-014`.
    pub fn line(&self) -> String {
        let label = self.label();
        let is_unreadable = |value: &str| value.starts_with("******") || value.contains("-----BEGIN ");
        match self.remark() {
            Some(remark) if self.field == "overlap" => remark,
            Some(remark) => format!("{label} {}", remark.to_lowercase()),
            None if is_unreadable(&self.before) || is_unreadable(&self.after) => format!("{label} {}", self.verb()),
            None if self.is_rule() => format!("{label} {}: {}", self.verb(), self.transition()),
            None => format!("{label}: {}", self.transition()),
        }
    }
}

fn overlap(seconds: u64) -> String {
    if seconds == 0 {
        return "The old credential ended at once".to_owned();
    }
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let whole_unit = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length));
    let (length, unit) = whole_unit.unwrap_or((1, "second"));
    format!("Old and new both work for {}", words::count_of(seconds / length, unit))
}

/// One line of a value, without its first `skipped` characters.
fn excerpt(value: &str, skipped: usize) -> String {
    let mut letters = value.chars().skip(skipped);
    let mut text: String = letters.by_ref().take(MAX_SHOWN_CHARS).collect();
    if skipped > 0 {
        text.insert(0, '…');
    }
    if letters.next().is_some() {
        text.push('…');
    }
    text.replace(['\r', '\n'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(field: &str, before: &str, after: &str) -> Vec<String> {
        let difference = Difference {
            field: field.into(),
            before: before.into(),
            after: after.into(),
        };
        value_changes(&[difference]).iter().map(ValueChange::line).collect()
    }

    #[test]
    fn a_list_of_rules_shows_only_the_rules_that_changed() {
        let two = "allow all a; allow all b";
        let three = "allow all a; deny all x; allow all b";
        assert_eq!(lines("rules", two, three), ["Rule 2 added: deny all x"]);
        assert_eq!(lines("rules", three, two), ["Rule 2 removed: deny all x"]);
        assert_eq!(
            lines("rules", two, "deny all a; allow all b"),
            ["Rule 1 changed: allow all a → deny all a"]
        );
        assert_eq!(lines("rules", "", "allow all a; b"), ["Rules: None → allow all a; b"]);
    }

    #[test]
    fn long_values_show_the_place_where_they_differ() {
        let start = "ä".repeat(200);
        let kept = "ä".repeat(CONTEXT_CHARS);
        assert_eq!(
            lines("precondition", &format!("{start}1"), &format!("{start}2")),
            [format!("Precondition: …{kept}1 → …{kept}2")]
        );
    }

    #[test]
    fn a_secret_is_only_named_and_an_object_has_its_title() {
        let field = "authenticator `password_based:postgresql`: settings.password";
        assert_eq!(
            lines(field, "****** (1a)", "****** (2b)"),
            ["Authenticator PostgreSQL, Password changed"]
        );
    }
}
