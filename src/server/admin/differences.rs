//! The difference between two values of a field. Of long values it has only the parts that have changed.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::iter::successors;

use portcullis_model::auth::AclRule;

use super::history::FieldValues;
use crate::audit::Difference;

/// Values up to this size are shown whole. Longer ones would fill the audit files, and 50 versions would not fit a response.
const MAX_SHOWN_BYTES: usize = 16 << 10;
/// Stands between the rules of a chain.
pub(super) const RULE_SEPARATOR: &str = "; ";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";

/// What a long value consists of.
#[derive(Clone, Copy)]
enum Parts {
    Certificates,
    SeparatedBy(&'static str),
}

impl Parts {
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

pub(super) fn difference(field: &str, before: &str, after: &str) -> Difference {
    let longer = if before.len() > after.len() { before } else { after };
    let (before, after) = if longer.len() <= MAX_SHOWN_BYTES {
        (before.to_owned(), after.to_owned())
    } else {
        let parts = Parts::of(field, longer);
        let before = parts.split(before);
        let after = parts.split(after);
        let (same_before, same_after) = unchanged(&before, &after);
        let excerpt = |all: &[&str], same| cut(parts.join(&changed_parts(all, same)));
        (excerpt(&before, &same_before), excerpt(&after, &same_after))
    };
    let field = field.to_owned();
    Difference { field, before, after }
}

/// The positions, before and after, of the parts that have stayed. A part that has moved has changed, because the first rule decides.
fn unchanged(before: &[&str], after: &[&str]) -> (HashSet<usize>, HashSet<usize>) {
    let mut positions = HashMap::<&str, VecDeque<usize>>::new();
    for (at, part) in before.iter().enumerate() {
        positions.entry(*part).or_default().push_back(at);
    }
    let pair = |(at, part): (usize, &&str)| Some((positions.get_mut(*part)?.pop_front()?, at));
    let pairs: Vec<_> = after.iter().enumerate().filter_map(pair).collect();
    // The longest increasing subsequence. For each length, `ends` has the old position and the index of the best last pair.
    let mut ends = Vec::<(usize, usize)>::new();
    let mut previous = Vec::new();
    for (index, &(position, _)) in pairs.iter().enumerate() {
        let length = ends.partition_point(|(end, _)| *end < position);
        let shorter = length.checked_sub(1).and_then(|shorter| ends.get(shorter));
        previous.push(shorter.map(|(_, index)| *index));
        match ends.get_mut(length) {
            Some(end) => *end = (position, index),
            None => ends.push((position, index)),
        }
    }
    let last = ends.last().map(|(_, index)| *index);
    let longest = successors(last, |index| previous.get(*index).copied().flatten());
    longest.filter_map(|index| pairs.get(index).copied()).unzip()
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

pub(super) fn field_differences(before: &FieldValues, after: &FieldValues) -> Vec<Difference> {
    let fields: BTreeSet<_> = before
        .keys()
        .chain(after.keys())
        .filter(|field| before.get(*field) != after.get(*field))
        .collect();
    let differ = |field: &String| {
        let [before, after] = [before, after].map(|values| values.get(field).map_or("", String::as_str));
        difference(field, before, after)
    };
    fields.into_iter().map(differ).collect()
}

/// The rules that go and those that come, one on each line. `None` if they are the same.
pub(super) fn rule_difference(before: &[AclRule], after: &[AclRule]) -> Option<Difference> {
    let texts = [before, after].map(|rules| rules.iter().map(ToString::to_string).collect::<Vec<_>>());
    let [old, new] = texts
        .each_ref()
        .map(|texts| texts.iter().map(String::as_str).collect::<Vec<_>>());
    let (same_before, same_after) = unchanged(&old, &new);
    let changed = |all: &[&str], same: &HashSet<usize>| {
        let lines = (0..).zip(all).filter(|(at, _)| !same.contains(at));
        cut(lines
            .map(|(at, rule)| format!("{}. {rule}", at + 1))
            .collect::<Vec<_>>()
            .join("\n"))
    };
    (before != after).then(|| Difference {
        field: "rules".into(),
        before: changed(&old, &same_before),
        after: changed(&new, &same_after),
    })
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
