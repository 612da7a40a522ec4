//! Whom a change of the configuration cuts off or lets in, and the sentences for that.

use std::fmt;

use portcullis_model::auth::{
    AuthenticatorKey, BanDoubt, ChainRules, ClientSelector, GLOBAL_CHAIN, RuleSetKey, Timestamp,
};

use crate::admin::grammar::{count, count_of};

/// The numbers of logins and topics are those since the nodes began to count. Only the brokers know which clients are connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Consequence {
    OpensChain(String),
    ClosesChain(String),
    FallsBackToGlobal(String),
    /// `no_match` of this chain allows.
    OpensTopics(String),
    DeletesUsers {
        of: AuthenticatorKey,
        users: u64,
    },
    CutsOffUsers {
        of: AuthenticatorKey,
        users: u64,
    },
    CutsOffClients {
        of: AuthenticatorKey,
        logins: u64,
    },
    DropsRuleSource {
        of: AuthenticatorKey,
        topics: u64,
    },
    EndsLogins {
        logins: u64,
    },
    ChangesIdType {
        of: AuthenticatorKey,
        users: u64,
    },
    MembersLoseRules {
        group: RuleSetKey,
        members: u64,
    },
    /// The denials of the group will no longer hold for this member, and perhaps for others.
    UndoesQuarantine {
        group: RuleSetKey,
        member: String,
    },
    BrokerLosesKey {
        last_use: Option<Timestamp>,
    },
    LimitsSites {
        sites: String,
        limit: String,
    },
    DoubtfulBan(ClientSelector, BanDoubt),
    /// The network has 2 to the power of `bits` addresses.
    WideBan {
        network: ClientSelector,
        bits: u8,
    },
}

impl Consequence {
    pub fn sentences(all: &[Self]) -> Vec<String> {
        all.iter().map(Self::to_string).collect()
    }

    /// The warnings that hold as long as a chain has these rules.
    pub fn of_rules(chain: &str, rules: &ChainRules) -> Vec<String> {
        Vec::from_iter(
            rules
                .allows_no_match
                .then(|| Self::OpensTopics(chain.to_owned()).to_string()),
        )
    }

    /// Whether a response reports this from the new state, so that it needs no further warning.
    pub(in crate::admin) const fn shows_in_state(&self) -> bool {
        matches!(
            self,
            Self::OpensChain(_) | Self::OpensTopics(_) | Self::DeletesUsers { .. }
        )
    }
}

fn named(name: &str, chain: &str) -> String {
    if chain == GLOBAL_CHAIN {
        return format!("`{name}`");
    }
    format!("`{name}` of the chain `{chain}`")
}

impl fmt::Display for Consequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const COUNTED: &str = "since the nodes began to count";
        let name = |key: &AuthenticatorKey| named(&key.id, &key.chain);
        match self {
            Self::OpensChain(chain) => write!(
                f,
                "Chain `{chain}` will allow every client, with any password: it has no enabled authenticator then."
            ),
            Self::ClosesChain(chain) => write!(
                f,
                "Without an enabled authenticator, the chain `{chain}` denies every client."
            ),
            Self::FallsBackToGlobal(chain) => {
                write!(f, "The chain `global` takes over the clients of the chain `{chain}`.")
            }
            Self::OpensTopics(chain) => write!(
                f,
                "Every client of the chain `{chain}` may use every topic that no rule denies."
            ),
            Self::DeletesUsers { of, users } => write!(
                f,
                "This deletes `{}` and its {}. A restore brings back only its settings; `portcullis user export` saves users.",
                of.id,
                count_of(*users, "user")
            ),
            Self::CutsOffUsers { of, users } => write!(
                f,
                "{} can no longer log in with {}, and their connections end.",
                count_of(*users, "user"),
                name(of)
            ),
            Self::CutsOffClients { of, logins } => write!(
                f,
                "Clients can no longer log in with {}, and their connections end. It has allowed {} {COUNTED}.",
                name(of),
                count_of(*logins, "login")
            ),
            Self::DropsRuleSource { of, topics } => write!(
                f,
                "Clients lose the topics that {} allows, and later rules can allow those that it denies. \
                 It has decided about {} {COUNTED}.",
                name(of),
                count_of(*topics, "topic")
            ),
            Self::EndsLogins { logins } => write!(
                f,
                "The clients that it has admitted without a built-in user are cut off until they log in again. \
                 It has allowed {} {COUNTED}.",
                count_of(*logins, "login")
            ),
            Self::ChangesIdType { of, users } => write!(
                f,
                "In {}, {} will be looked up by another identifier. Most will not be found.",
                name(of),
                count_of(*users, "user")
            ),
            Self::MembersLoseRules { group, members } => {
                write!(f, "The rules of the group {}", named(&group.name, &group.chain))?;
                if !group.namespace.is_empty() {
                    write!(f, " in the namespace `{}`", group.namespace)?;
                }
                write!(
                    f,
                    " stop applying to {}, also during a connection.",
                    count_of(*members, "member")
                )
            }
            Self::UndoesQuarantine { group, member } => write!(
                f,
                "These rules come before the group {}, so a member such as `{member}` can use topics that it denies.",
                named(&group.name, &group.chain)
            ),
            Self::BrokerLosesKey { last_use } => {
                f.write_str("A broker that uses this key can no longer check any login or topic of its clients. ")?;
                let day = last_use.and_then(|at| jiff::Timestamp::from_millisecond(at.0.try_into().ok()?).ok());
                match day {
                    Some(day) => write!(f, "It was last used on {}.", day.strftime("%F")),
                    None => f.write_str("No use of it is recorded yet."),
                }
            }
            Self::LimitsSites { sites, limit } => write!(f, "This concerns {sites}: {limit}."),
            Self::DoubtfulBan(subject, doubt) => f.write_str(&doubt.warning(subject)),
            Self::WideBan { network, bits } => {
                let size = 1_u64
                    .checked_shl((*bits).into())
                    .map_or_else(|| format!("2^{bits}"), count);
                write!(f, "{network} has {size} addresses. All clients there are cut off.")
            }
        }
    }
}
