//! The fields of a JSON object or a form. A request has so few that a search takes less time than the hashes of a map.

use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// Up to this many fields, each name is compared with the earlier ones. A longer list uses a map to find repeated names.
const FEW_FIELDS: usize = 16;

/// Each name occurs once, at its first place and with its last value.
pub(super) struct FieldList(Vec<(String, Value)>);

impl FieldList {
    pub(super) fn new(fields: Vec<(String, Value)>) -> Self {
        let repeats_name =
            |(at, (name, _)): (usize, &(String, Value))| fields.iter().take(at).any(|(other, _)| other == name);
        if fields.len() > FEW_FIELDS || fields.iter().enumerate().any(repeats_name) {
            return Self(Map::from_iter(fields).into_iter().collect());
        }
        Self(fields)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.iter().find_map(|(other, value)| (other == name).then_some(value))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().map(|(_, value)| value)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Value> {
        let at = self.0.iter().position(|(other, _)| other == name)?;
        let (_, value) = self.0.remove(at);
        Some(value)
    }

    pub(super) fn retain_texts(&mut self) {
        self.0.retain(|(_, value)| value.is_string());
    }

    pub(super) fn into_map(self) -> Map<String, Value> {
        Map::from_iter(self.0)
    }
}

impl<'de> Deserialize<'de> for FieldList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor)
    }
}

struct ObjectVisitor;

impl<'de> Visitor<'de> for ObjectVisitor {
    type Value = FieldList;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<FieldList, A::Error> {
        let mut fields = Vec::with_capacity(entries.size_hint().unwrap_or(FEW_FIELDS / 2).min(FEW_FIELDS));
        while let Some(field) = entries.next_entry()? {
            fields.push(field);
        }
        Ok(FieldList::new(fields))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value};

    use super::FieldList;

    #[test]
    fn a_list_has_the_fields_of_a_map_also_if_names_repeat() {
        for count in [0, 3, 16, 17, 50_000] {
            for names in [2, count.max(1)] {
                let fields: Vec<_> = (0..count).map(|at| format!(r#""name-{}":{at}"#, at % names)).collect();
                let json = format!("{{{}}}", fields.join(","));
                let list: FieldList = serde_json::from_str(&json).unwrap();
                let map: Map<String, Value> = serde_json::from_str(&json).unwrap();
                assert!(list.iter().eq(map.iter().map(|(name, value)| (name.as_str(), value))));
                assert_eq!(list.get("name-1"), map.get("name-1"));
            }
        }
    }
}
