//! Makes rules of the topics that mosquitto-go-auth keeps in its databases. They only allow.

use std::collections::HashSet;

use portcullis_model::auth::{
    Access, AclRule, Action, ProviderError, RuleAction, RulePermission, SourceAnswer, SourceRule, covers,
};

use super::{MAX_ROWS, too_many_rows};

/// Finding the filters that cover others takes at most this many comparisons. Beyond that, only equal filters count.
const MAX_COMPARISONS: usize = 100_000;

/// The rights of go-auth, with their values of `acc`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GoAuthAccess {
    Read = 1,
    Write = 2,
    Subscribe = 4,
}

impl GoAuthAccess {
    pub(crate) const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Subscribe];

    pub(crate) const fn of(action: Action) -> Self {
        match action {
            Action::Receive => Self::Read,
            Action::Publish => Self::Write,
            Action::Subscribe => Self::Subscribe,
        }
    }
}

/// Whether go-auth replaces `%u` and `%c` in a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicKind {
    Plain,
    Pattern,
}

/// The topics of one client.
#[derive(Default)]
pub(crate) struct GoAuthTopics {
    read: Vec<SourceRule>,
    write: Vec<SourceRule>,
    subscribe: Vec<SourceRule>,
}

impl GoAuthTopics {
    /// Leaves out a topic that would mean more here than in go-auth.
    pub(crate) fn add(&mut self, access: GoAuthAccess, row: u32, topic: &str, kind: TopicKind) {
        let filter = match kind {
            TopicKind::Plain => topic.to_owned(),
            TopicKind::Pattern => topic.replace("%u", "${username}").replace("%c", "${clientid}"),
        };
        let (list, action) = match access {
            GoAuthAccess::Read => (&mut self.read, RuleAction::Subscribe),
            GoAuthAccess::Write => (&mut self.write, RuleAction::Publish),
            GoAuthAccess::Subscribe => (&mut self.subscribe, RuleAction::Subscribe),
        };
        let rule = AclRule::new(RulePermission::Allow, action.clone(), filter);
        let has_our_syntax =
            topic.contains("${") || topic.starts_with("eq ") || rule.with_long_placeholders() != rule.topic;
        if has_our_syntax || Access::new(Action::Subscribe, topic).check().is_err() {
            return;
        }
        list.push(SourceRule { row, rule });
        // The wildcards of go-auth also match topics that begin with `$`.
        if topic == "#" {
            let rule = AclRule::new(RulePermission::Allow, action, "$SYS/#");
            list.push(SourceRule { row, rule });
        }
    }

    /// A rule for subscriptions also allows their messages, so its topics need both rights of go-auth.
    pub(crate) fn into_answer(self) -> Result<SourceAnswer, ProviderError> {
        if [&self.read, &self.write, &self.subscribe]
            .iter()
            .any(|list| list.len() > MAX_ROWS)
        {
            return Err(too_many_rows());
        }
        let mut rules = self.write;
        let mut seen = HashSet::new();
        for one in covered(&self.subscribe, &self.read).chain(covered(&self.read, &self.subscribe)) {
            if seen.insert(&one.rule.topic) {
                rules.push(one.clone());
            }
        }
        Ok(SourceAnswer::Rules(rules.into()))
    }
}

/// The rules of `inner` whose topics a rule of `outer` has too.
fn covered<'a>(inner: &'a [SourceRule], outer: &'a [SourceRule]) -> impl Iterator<Item = &'a SourceRule> {
    let filters: HashSet<&str> = outer.iter().map(|one| one.rule.topic.as_str()).collect();
    let is_small = inner.len() * outer.len() <= MAX_COMPARISONS;
    inner.iter().filter(move |one| {
        let topic = one.rule.topic.as_str();
        filters.contains(topic) || is_small && filters.iter().any(|filter| covers(filter, topic))
    })
}

#[cfg(test)]
mod tests {
    use super::GoAuthAccess::{Read, Subscribe, Write};
    use super::*;

    fn rules(kind: TopicKind, rows: &[(GoAuthAccess, &str)]) -> Vec<String> {
        let mut topics = GoAuthTopics::default();
        for (access, topic) in rows {
            topics.add(*access, 1, topic, kind);
        }
        let Ok(SourceAnswer::Rules(rules)) = topics.into_answer() else {
            panic!("the topics have not become rules");
        };
        rules.iter().map(|one| one.rule.to_string()).collect()
    }

    #[test]
    fn a_subscription_needs_the_rights_to_subscribe_and_to_read() {
        let rows = [
            (Subscribe, "a/#"),
            (Read, "a/b"),
            (Subscribe, "c"),
            (Read, "d"),
            (Read, "e"),
            (Subscribe, "e"),
        ];
        assert_eq!(
            rules(TopicKind::Plain, &rows),
            ["allow subscribe e", "allow subscribe a/b"]
        );
    }

    #[test]
    fn text_does_not_become_a_placeholder() {
        let rows = [
            (Write, "a/%u"),
            (Write, "b/${username}"),
            (Write, "eq c"),
            (Write, "#/d"),
        ];
        assert_eq!(rules(TopicKind::Plain, &rows), [""; 0]);
        assert_eq!(rules(TopicKind::Pattern, &rows), ["allow publish a/${username}"]);
    }
}
