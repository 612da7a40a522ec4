//! The author of a write.

use serde::{Deserialize, Serialize, Serializer};

/// The author of a write. The log and the records store only its name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub enum Actor {
    /// A node writes by itself, and needs no role.
    System,
    /// The id of an API key, or the name of an account.
    Operator(String),
}

impl Actor {
    /// The stored name of [`Self::System`].
    pub const SYSTEM_NAME: &str = "system";

    pub fn name(&self) -> &str {
        match self {
            Self::System => Self::SYSTEM_NAME,
            Self::Operator(name) => name,
        }
    }

    /// Whether an operator with this name would be mistaken for the nodes.
    pub fn is_reserved_name(name: &str) -> bool {
        name.eq_ignore_ascii_case(Self::SYSTEM_NAME)
    }
}

/// The default is an operator that does not exist, so it has no role.
impl Default for Actor {
    fn default() -> Self {
        Self::Operator(String::new())
    }
}

impl From<String> for Actor {
    fn from(name: String) -> Self {
        if name == Self::SYSTEM_NAME {
            Self::System
        } else {
            Self::Operator(name)
        }
    }
}

impl Serialize for Actor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::Actor;
    use crate::state::value;

    #[test]
    fn an_actor_is_stored_as_its_name() {
        for (actor, name) in [(Actor::System, "system"), (Actor::Operator("ann".into()), "ann")] {
            for version in [1, 2] {
                let released = value::encode_for(version, &name).unwrap();
                assert_eq!(value::encode_for(version, &actor).unwrap(), released);
                assert_eq!(value::decode::<Actor>(&released).unwrap(), actor);
            }
        }
    }
}
