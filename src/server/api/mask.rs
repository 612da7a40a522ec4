//! Field masks of updates (`google.protobuf.FieldMask`).

use portcullis_model::fields::{Violation, closest};

/// Selects the fields that an update changes: those that the mask names, or all that are set if the mask is empty.
pub(super) struct UpdateMask<'a> {
    paths: &'a [String],
    /// All errors that were found.
    pub(super) violations: Vec<Violation>,
}

impl<'a> UpdateMask<'a> {
    pub(super) fn new(paths: &'a [String], updatable: &[&str]) -> Self {
        let unknown = paths.iter().filter(|path| !updatable.contains(&path.as_str()));
        let violation = |path: &String| {
            let suggestion = closest(path, updatable).map(|field| format!("; did you mean `{field}`?"));
            let suggestion = suggestion.unwrap_or_default();
            let fields = updatable.join(", ");
            let why = format!("`{path}` cannot be updated{suggestion}; these fields can: {fields}");
            Violation::new("update_mask", why)
        };
        Self {
            violations: unknown.map(violation).collect(),
            paths,
        }
    }

    /// The new value of a field that can be cleared, if the update changes it.
    pub(super) fn changed<T: Default + PartialEq>(&self, field: &str, value: T) -> Option<T> {
        self.selects(field, value != T::default()).then_some(value)
    }

    /// The new value of a field that cannot be cleared, if the update changes it and the value is valid.
    pub(super) fn replaced<T>(&mut self, field: &str, value: Option<Result<T, Violation>>) -> Option<T> {
        if !self.selects(field, value.is_some()) {
            return None;
        }
        match value {
            Some(Ok(value)) => return Some(value),
            Some(Err(violation)) => self.violations.push(violation),
            None => {
                let why = "must be given, because the mask names it";
                self.violations.push(Violation::new(field, why));
            }
        }
        None
    }

    fn selects(&self, field: &str, is_set: bool) -> bool {
        if self.paths.is_empty() {
            is_set
        } else {
            self.paths.iter().any(|path| path == field)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UPDATABLE: [&str; 2] = ["disabled", "password"];

    #[test]
    fn a_mask_selects_fields_that_are_not_set() {
        let paths = ["disabled".to_owned()];
        let mut mask = UpdateMask::new(&paths, &UPDATABLE);
        assert_eq!(mask.changed("disabled", false), Some(false));
        assert_eq!(mask.changed("password", "x"), None);
        assert_eq!(mask.replaced("password", Some(Ok("x"))), None);
        assert_eq!(mask.replaced("disabled", None::<Result<bool, _>>), None);
        assert_eq!(mask.violations[0].field, "disabled");
    }

    #[test]
    fn without_a_mask_the_fields_that_are_set_change() {
        let mut mask = UpdateMask::new(&[], &UPDATABLE);
        assert_eq!(mask.changed("disabled", false), None);
        assert_eq!(mask.replaced("disabled", None::<Result<bool, _>>), None);
        assert_eq!(mask.replaced("password", Some(Ok("x"))), Some("x"));
        assert!(mask.violations.is_empty());
    }

    #[test]
    fn all_unknown_fields_are_reported_with_a_suggestion() {
        let paths = ["disbled", "disabled.since", "revision"].map(str::to_owned);
        let violations = UpdateMask::new(&paths, &UPDATABLE).violations;
        assert_eq!(violations.len(), 3);
        for violation in &violations[..2] {
            assert!(violation.why.contains("did you mean `disabled`?"), "{violation}");
        }
    }
}
