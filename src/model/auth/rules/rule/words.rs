//! The permission and the action of a rule. Both are stored and sent as words.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// What a rule decides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum RulePermission {
    Allow,
    #[default]
    Deny,
    /// A caller has sent another word. Such a rule denies, and [`super::AclRule::check`] refuses it.
    Unknown(Box<str>),
}

impl RulePermission {
    pub const fn allow_if(allows: bool) -> Self {
        if allows { Self::Allow } else { Self::Deny }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::Unknown(word) => word,
        }
    }
}

impl From<&str> for RulePermission {
    fn from(word: &str) -> Self {
        match word {
            "allow" => Self::Allow,
            "deny" => Self::Deny,
            _ => Self::Unknown(word.into()),
        }
    }
}

impl fmt::Display for RulePermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for RulePermission {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for RulePermission {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let word = String::deserialize(deserializer)?;
        Ok(word.as_str().into())
    }
}

/// The actions that a rule applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum RuleAction {
    Publish,
    Subscribe,
    #[default]
    All,
    /// Another word matches no access, and [`super::AclRule::check`] refuses it. The grants of release 0.2.0 carry data in such rules.
    Unknown(Box<str>),
}

impl RuleAction {
    pub const fn includes_publish(&self) -> bool {
        matches!(self, Self::Publish | Self::All)
    }

    pub const fn includes_subscribe(&self) -> bool {
        matches!(self, Self::Subscribe | Self::All)
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Publish => "publish",
            Self::Subscribe => "subscribe",
            Self::All => "all",
            Self::Unknown(word) => word,
        }
    }
}

impl From<&str> for RuleAction {
    fn from(word: &str) -> Self {
        match word {
            "publish" => Self::Publish,
            "subscribe" => Self::Subscribe,
            "all" => Self::All,
            _ => Self::Unknown(word.into()),
        }
    }
}

impl fmt::Display for RuleAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for RuleAction {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for RuleAction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let word = String::deserialize(deserializer)?;
        Ok(word.as_str().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::encoding::{decode, encode};

    #[test]
    fn each_word_has_the_bytes_of_its_text_in_both_formats() {
        for version in [1, 2] {
            for word in ["allow", "deny", "publish", "subscribe", "all", "origin", "Allow", ""] {
                let bytes = encode(version, &word).unwrap();
                let (permission, _) = decode::<RulePermission>(&bytes).unwrap();
                let (action, _) = decode::<RuleAction>(&bytes).unwrap();
                assert_eq!(permission == RulePermission::Allow, word == "allow");
                assert_eq!(encode(version, &permission).unwrap(), bytes);
                assert_eq!(encode(version, &action).unwrap(), bytes);
            }
        }
    }
}
