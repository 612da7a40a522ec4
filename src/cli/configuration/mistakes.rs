//! Takes YAML values apart, and collects the mistakes in them with their file and line.

use anyhow::anyhow;
use portcullis_model::fields::closest;
use serde_json::Value;

use super::place::Place;

const LISTED_MISTAKES: usize = 20;

/// A line `KEY: VALUE`.
pub(super) struct Field<'v> {
    pub(super) key: &'v str,
    pub(super) place: Place,
    pub(super) value: &'v Value,
}

/// Collects mistakes, so that the user learns of all at once.
#[derive(Default)]
pub(super) struct Mistakes {
    pub(super) lines: Vec<String>,
}

impl Mistakes {
    pub(super) fn add(&mut self, place: &Place, why: &str) {
        self.lines.push(place.mistake(why));
    }

    pub(super) fn take<T>(&mut self, place: &Place, result: Result<T, impl AsRef<str>>) -> Option<T> {
        result.map_err(|why| self.add(place, why.as_ref())).ok()
    }

    /// Null counts as empty, here and in [`Self::list`].
    pub(super) fn entries<'v>(&mut self, place: &Place, value: &'v Value) -> Vec<Field<'v>> {
        if !value.is_object() && !value.is_null() {
            self.add(place, "must have lines of the form `KEY: VALUE`");
        }
        value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| Field {
                key: name,
                place: place.key(name),
                value,
            })
            .collect()
    }

    /// Returns the entries with a known key. Each other key is a mistake.
    pub(super) fn fields<'v>(&mut self, place: &Place, value: &'v Value, known: &[&str]) -> Vec<Field<'v>> {
        let mut fields = Vec::new();
        for field in self.entries(place, value) {
            if known.contains(&field.key) {
                fields.push(field);
                continue;
            }
            let help = match closest(field.key, known) {
                Some(key) => format!("did you mean `{key}`?"),
                None => format!("there are {}", known.join(", ")),
            };
            self.add(&field.place, &format!("is not known; {help}"));
        }
        fields
    }

    pub(super) fn list<'v>(&mut self, place: &Place, value: &'v Value) -> Vec<(Place, &'v Value)> {
        if !value.is_array() && !value.is_null() {
            self.add(place, "must be a list, with `- ` before each entry");
        }
        value
            .as_array()
            .into_iter()
            .flatten()
            .enumerate()
            .map(|(at, item)| (place.item(at), item))
            .collect()
    }

    pub(super) fn into_error(self) -> anyhow::Error {
        let mut lines = self.lines;
        if lines.len() > LISTED_MISTAKES {
            let more = lines.len() - LISTED_MISTAKES;
            lines.truncate(LISTED_MISTAKES);
            lines.push(format!("and {more} more"));
        }
        anyhow!("nothing was changed:\n  {}", lines.join("\n  "))
    }

    pub(super) fn check(self) -> anyhow::Result<()> {
        if self.lines.is_empty() {
            Ok(())
        } else {
            Err(self.into_error())
        }
    }
}
