//! Adds up the warnings about users, and writes each as a sentence.

use std::fmt;

use crate::pb::v1::UserWarning;

/// A warning names this many of its users.
const MAX_NAMED_USERS: usize = 5;
/// A list has this many different warnings. One more stands for all others.
const MAX_USER_WARNINGS: usize = 50;
const FURTHER_WARNINGS: &str = "there are further warnings. Mend the others, and repeat the change.";

impl UserWarning {
    /// Joins the warning of the list that has the same text, or else is appended.
    pub fn add_to(mut self, list: &mut Vec<Self>) {
        if list.len() >= MAX_USER_WARNINGS && list.iter().all(|known| known.text != self.text) {
            FURTHER_WARNINGS.clone_into(&mut self.text);
        }
        let Some(known) = list.iter_mut().find(|known| known.text == self.text) else {
            return list.push(self);
        };
        known.users += self.users;
        known.examples.extend(self.examples);
        known.examples.truncate(MAX_NAMED_USERS);
    }

    pub fn sentences(list: &[Self]) -> Vec<String> {
        list.iter().map(Self::to_string).collect()
    }
}

impl fmt::Display for UserWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let others = self.users.saturating_sub(self.examples.len() as u64);
        let names = self.examples.join("`, `");
        match (self.examples.is_empty(), others) {
            (true, 0) => {}
            (true, 1) => f.write_str("1 name: ")?,
            (true, _) => write!(f, "{others} names: ")?,
            (false, 0) => write!(f, "`{names}`: ")?,
            (false, _) => write!(f, "`{names}` and {others} more: ")?,
        }
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_warnings_are_joined_and_the_list_stays_short() {
        let mut list = Vec::new();
        for name in 'a'..='g' {
            for kind in 0..60 {
                let warning = UserWarning {
                    text: format!("kind {kind}."),
                    users: 1,
                    examples: vec![name.to_string()],
                };
                warning.add_to(&mut list);
            }
        }
        assert_eq!(list[0].to_string(), "`a`, `b`, `c`, `d`, `e` and 2 more: kind 0.");
        assert_eq!(list.len(), MAX_USER_WARNINGS + 1);
        assert_eq!(list[MAX_USER_WARNINGS].users, 70);
    }
}
