//! The port to rule sources: databases and services that a chain asks about topics.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::auth::{AclRule, ConnectionValue, Credentials, LoginMetrics, Provider};

/// The mechanism of a rule source. A source is stored and managed like an authenticator, and logins skip it.
pub const RULES_MECHANISM: &str = "rules";

/// The type of source that marks the place of the stored rules among the others. It has no rules of its own.
pub const STORED_RULES: &str = "stored";
/// The type of source that has the text of EMQX's `acl.conf`.
pub const ACL_FILE: &str = "file";

/// Where a source stands among the stored rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourcePlace {
    /// Before the rules of names, groups and namespaces.
    First,
    /// After those, and before the rules of the chain. All sources stand here unless the chain has one of the type [`STORED_RULES`].
    #[default]
    Between,
    /// After the rules of the chain.
    Last,
}

/// An enabled rule source of a chain.
pub struct SourceLink {
    pub id: String,
    /// The revision of the source's last change.
    pub revision: u64,
    pub place: SourcePlace,
    /// The source gets the user name that the client has sent, also if its login has not proved that name.
    pub uses_sent_username: bool,
    /// The values that its lookup or its conditions read.
    pub reads: Vec<ConnectionValue>,
    pub provider: Arc<dyn Provider>,
    pub metrics: Arc<LoginMetrics>,
}

impl fmt::Debug for SourceLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)
    }
}

/// A question to one source.
pub struct SourceRequest {
    /// The values of the placeholders. They have no password, and an access only for [`SourcePurpose::Decision`].
    pub client: Credentials,
    pub purpose: SourcePurpose,
    pub patience: Patience,
    /// An operator asks, often without all values of a real client. So the answer says nothing about the health of the source.
    pub is_check: bool,
    /// The user name of a tenant's client with its namespace, such as `acme:pump`. It can only cause denials.
    pub whole_usernames: Vec<String>,
}

impl SourceRequest {
    /// The client under each of its whole names.
    pub fn under_whole_names(&self) -> Vec<Credentials> {
        let renamed = |name: &String| Credentials {
            username: name.clone(),
            ..self.client.clone()
        };
        self.whole_usernames.iter().map(renamed).collect()
    }
}

/// What the answer of a source is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourcePurpose {
    /// The node decides about one access.
    Decision,
    /// A broker keeps the rules, and can ask about each topic if it gets none.
    Lease,
    /// A broker keeps the rules, and cannot ask later.
    Connection,
}

/// How long a caller waits for sources. A lookup that takes longer goes on, so that the next question finds its answer.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    pub deadline: Instant,
    pub waiter: Waiter,
    /// How long the caller's broker waits for a question about a topic, if it has said so.
    pub broker_wait: Option<Duration>,
}

/// Who waits for a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// One client or one operator.
    Caller,
    /// All clients of a broker. So it does not wait again for a source that is already late.
    Broker,
    /// A broker renews rules ahead of time. Such lookups leave room for the others.
    Renewal,
}

impl Patience {
    pub fn of(waiter: Waiter, wait: Duration) -> Self {
        Self {
            deadline: Instant::now() + wait,
            waiter,
            broker_wait: None,
        }
    }
}

/// What a source says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceAnswer {
    /// The first rule that matches decides.
    Rules(Arc<[SourceRule]>),
    /// The first rule that matches decides, and all other topics are allowed.
    RulesThenAllow(Arc<[SourceRule]>),
    Allow,
    Deny,
    /// The later rules decide.
    Ignore,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceRule {
    /// The number of the row, document or field in the answer, counted from 1.
    pub row: u32,
    pub rule: AclRule,
}

/// An answer, and what it holds for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceReply {
    /// The answer holds for all topics of the client.
    ForClient {
        answer: SourceAnswer,
        /// `None` if the answer changes only with the stored settings.
        valid_for: Option<Duration>,
    },
    /// The answer holds for the access of the request.
    ForTopic(SourceAnswer),
    /// The source must be asked about each access.
    NeedsTopic,
}

impl SourceReply {
    /// The reply of a source that does not apply to a client.
    pub const SKIPPED: Self = Self::ForClient {
        answer: SourceAnswer::Ignore,
        valid_for: None,
    };
}

impl SourceAnswer {
    pub fn rules(&self) -> &[SourceRule] {
        match self {
            Self::Rules(rules) | Self::RulesThenAllow(rules) => rules,
            Self::Allow | Self::Deny | Self::Ignore => &[],
        }
    }

    /// Whether a topic is allowed that none of the rules matches. `None` if later rules decide.
    pub const fn allows_rest(&self) -> Option<bool> {
        match self {
            Self::Allow | Self::RulesThenAllow(_) => Some(true),
            Self::Deny => Some(false),
            Self::Rules(_) | Self::Ignore => None,
        }
    }

    /// The answer without anything that allows.
    #[must_use]
    pub fn only_denials(&self) -> Self {
        match self {
            Self::Rules(rules) | Self::RulesThenAllow(rules) => {
                Self::Rules(rules.iter().filter(|one| !one.rule.allows()).cloned().collect())
            }
            Self::Deny => Self::Deny,
            Self::Allow | Self::Ignore => Self::Ignore,
        }
    }
}
