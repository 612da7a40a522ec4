//! The difference between two values of a field. Long values are reduced to the parts that have changed.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::iter::successors;

use portcullis_model::auth::{AclRule, GLOBAL_CHAIN};
use portcullis_store::VersionedObject;

use super::changes::FieldValues;
use crate::audit::Difference;

/// Values up to this size are shown whole. Longer ones would fill the audit files, and 50 versions would not fit a response.
const MAX_SHOWN_BYTES: usize = 16 << 10;
/// Stands between the rules of a chain.
pub(in crate::admin) const RULE_SEPARATOR: &str = "; ";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";

/// What a long value consists of.
#[derive(Clone, Copy)]
enum ValueParts {
    Certificates,
    SeparatedBy(&'static str),
}

impl ValueParts {
    fn of(field: &str, value: &str) -> Self {
        match field {
            "rules" => Self::SeparatedBy(RULE_SEPARATOR),
            _ if value.contains(CERTIFICATE_END) => Self::Certificates,
            _ if value.contains('\n') => Self::SeparatedBy("\n"),
            _ => Self::SeparatedBy(","),
        }
    }

    fn split(self, value: &str) -> Vec<&str> {
        match self {
            _ if value.is_empty() => Vec::new(),
            Self::Certificates => value.split_inclusive(CERTIFICATE_END).map(str::trim_start).collect(),
            Self::SeparatedBy(separator) => value.split(separator).collect(),
        }
    }

    fn join(self, parts: &[String]) -> String {
        match self {
            Self::Certificates => parts.join("\n"),
            Self::SeparatedBy(separator) => parts.join(separator),
        }
    }
}

pub(in crate::admin) fn difference(field: &str, before: &str, after: &str) -> Difference {
    let longer = if before.len() > after.len() { before } else { after };
    if longer.len() <= MAX_SHOWN_BYTES {
        return Difference {
            field: field.to_owned(),
            before: before.to_owned(),
            after: after.to_owned(),
        };
    }
    let parts = ValueParts::of(field, longer);
    let before = parts.split(before);
    let after = parts.split(after);
    let unchanged = UnchangedPositions::between(&before, &after);
    Difference {
        field: field.to_owned(),
        before: cut(parts.join(&changed_parts(&before, &unchanged.before))),
        after: cut(parts.join(&changed_parts(&after, &unchanged.after))),
    }
}

/// The positions of the parts that have stayed. A part that has moved has changed, because the first rule decides.
struct UnchangedPositions {
    before: HashSet<usize>,
    after: HashSet<usize>,
}

/// The positions of a part that both values have.
#[derive(Clone, Copy)]
struct CommonPart {
    before: usize,
    after: usize,
}

impl UnchangedPositions {
    fn between(before: &[impl AsRef<str>], after: &[impl AsRef<str>]) -> Self {
        let mut old_positions = HashMap::<&str, VecDeque<usize>>::new();
        for (at, part) in before.iter().enumerate() {
            old_positions.entry(part.as_ref()).or_default().push_back(at);
        }
        let mut common = Vec::new();
        for (at, part) in after.iter().enumerate() {
            let text: &str = part.as_ref();
            if let Some(before) = old_positions.get_mut(text).and_then(VecDeque::pop_front) {
                common.push(CommonPart { before, after: at });
            }
        }
        let stayed = longest_in_old_order(&common);
        Self {
            before: stayed.iter().map(|part| part.before).collect(),
            after: stayed.iter().map(|part| part.after).collect(),
        }
    }
}

/// Finds the longest subsequence whose old positions increase, by patience sorting. Returns it backwards.
fn longest_in_old_order(parts: &[CommonPart]) -> Vec<CommonPart> {
    // `ends[n]` is the best last part of a subsequence with `n + 1` parts.
    let mut ends = Vec::<CommonPart>::new();
    let mut predecessors = HashMap::new();
    for &part in parts {
        let length = ends.partition_point(|end| end.before < part.before);
        if let Some(predecessor) = length.checked_sub(1).and_then(|shorter| ends.get(shorter)) {
            predecessors.insert(part.after, *predecessor);
        }
        match ends.get_mut(length) {
            Some(end) => *end = part,
            None => ends.push(part),
        }
    }
    successors(ends.last().copied(), |part| predecessors.get(&part.after).copied()).collect()
}

/// Replaces each run of unchanged parts with its length.
fn changed_parts(parts: &[&str], unchanged: &HashSet<usize>) -> Vec<String> {
    let mut shown = Vec::new();
    let mut run = 0;
    for (at, part) in parts.iter().enumerate() {
        if !unchanged.contains(&at) {
            shown.push((*part).to_owned());
            continue;
        }
        run += 1;
        if !unchanged.contains(&(at + 1)) {
            shown.push(format!("({} unchanged)", std::mem::take(&mut run)));
        }
    }
    shown
}

fn cut(text: String) -> String {
    match text.split_at(text.floor_char_boundary(MAX_SHOWN_BYTES)) {
        (_, "") => text,
        (shown, rest) => format!("{shown}… ({} more bytes)", rest.len()),
    }
}

pub(in crate::admin) fn field_differences(before: &FieldValues, after: &FieldValues) -> Vec<Difference> {
    let fields: BTreeSet<_> = before
        .keys()
        .chain(after.keys())
        .filter(|field| before.get(*field) != after.get(*field))
        .collect();
    let differ = |field: &String| {
        let before = before.get(field).map_or("", String::as_str);
        let after = after.get(field).map_or("", String::as_str);
        difference(field, before, after)
    };
    fields.into_iter().map(differ).collect()
}

/// The rules that go and those that come, one on each line. `None` if they are the same.
pub(in crate::admin) fn rule_difference(before: &[AclRule], after: &[AclRule]) -> Option<Difference> {
    if before == after {
        return None;
    }
    let before: Vec<_> = before.iter().map(ToString::to_string).collect();
    let after: Vec<_> = after.iter().map(ToString::to_string).collect();
    let unchanged = UnchangedPositions::between(&before, &after);
    Some(Difference {
        field: "rules".into(),
        before: numbered_changes(&before, &unchanged.before),
        after: numbered_changes(&after, &unchanged.after),
    })
}

fn numbered_changes(rules: &[String], unchanged: &HashSet<usize>) -> String {
    let changed = rules.iter().enumerate().filter(|(at, _)| !unchanged.contains(at));
    let lines: Vec<_> = changed.map(|(at, rule)| format!("{}. {rule}", at + 1)).collect();
    cut(lines.join("\n"))
}

pub(in crate::admin) fn object_name(object: &VersionedObject) -> String {
    match object {
        VersionedObject::Authenticator(key) => format!("authenticator `{}`{}", key.id, of_chain(&key.chain)),
        VersionedObject::Order(chain) => format!("order of chain `{chain}`"),
        VersionedObject::Rules(chain) => format!("rules of chain `{chain}`"),
        VersionedObject::Settings => "cluster settings".to_owned(),
        VersionedObject::SignIn => "sign-in settings".to_owned(),
    }
}

pub(in crate::admin) fn of_chain(chain: &str) -> String {
    if chain == GLOBAL_CHAIN {
        String::new()
    } else {
        format!(" of chain `{chain}`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(count: usize) -> Vec<String> {
        (0..count).map(|at| format!("allow all devices/{at}/#")).collect()
    }

    fn shown(field: &str, before: &str, after: &str) -> [String; 2] {
        let Difference { before, after, .. } = difference(field, before, after);
        [before, after]
    }

    #[test]
    fn short_values_are_shown_whole() {
        let before = rules(200).join("; ");
        let after = rules(201).join("; ");
        assert_eq!(shown("rules", &before, &after), [before, after]);
    }

    #[test]
    fn of_many_rules_the_changed_and_the_moved_ones_are_shown() {
        let before = rules(1000);
        let mut after = rules(1000);
        after[10] = "deny all #".into();
        after.rotate_right(1);
        assert_eq!(
            shown("rules", &before.join("; "), &after.join("; ")),
            [
                "(10 unchanged); allow all devices/10/#; (988 unchanged); allow all devices/999/#",
                "allow all devices/999/#; (10 unchanged); deny all #; (988 unchanged)"
            ]
        );
    }

    #[test]
    fn a_certificate_is_shown_whole_or_not_at_all() {
        let pem = |at| {
            format!(
                "-----BEGIN CERTIFICATE-----\n{}\n{at}\n{CERTIFICATE_END}",
                "A".repeat(999)
            )
        };
        let bundle = |count| (0..count).map(pem).collect::<Vec<_>>().join("\n");
        assert_eq!(
            shown("settings.ssl.cacertfile", &bundle(49), &bundle(50)),
            ["(49 unchanged)".to_owned(), format!("(49 unchanged)\n{}", pem(49))]
        );
    }

    #[test]
    fn a_large_change_is_cut_and_says_so() {
        let [before, after] = shown("settings.query", "", &"€".repeat(20_000));
        assert_eq!(before, "");
        assert!(after.len() < MAX_SHOWN_BYTES + 32 && after.ends_with(" more bytes)"));
    }
}
