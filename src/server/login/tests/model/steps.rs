//! What can happen in a run. All choices are from a few names, so that they meet often.

use std::time::Duration;

use portcullis_model::auth::RuleSetKind;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::members::PLACES;
use crate::login::tests::credentials::Mechanism;
use crate::login::tests::node::Names;

pub(super) type Name = &'static str;

/// No rule allows `admin`. A client subscribes to those with a wildcard, and publishes to the others.
pub(super) const TOPICS: [Name; 13] = [
    "a",
    "b",
    "c",
    "acme/x",
    "zeta/x",
    "u/ada",
    "u/bob",
    "u/acme:ada",
    "admin",
    "acme/+",
    "acme/#",
    "+/x",
    "u/+",
];
const RULE_TOPICS: [Name; 8] = ["a", "b", "c", "acme/x", "zeta/x", "acme/#", "+/x", "u/+"];
const NAMESPACES: [Name; 4] = ["", "", "acme", "zeta"];
const USERS: [Name; 3] = ["ada", "ada", "bob"];
const SENT_NAMES: [Name; 5] = ["ada", "ada", "bob", "acme:ada", "zeta:ada"];
pub(super) const GROUP: Name = "quarantine";
const AUTHENTICATORS: [Authenticator; 10] = [
    Authenticator::new("global", "tokens", Mechanism::Token),
    Authenticator::new("global", "passwords", Mechanism::Password),
    Authenticator::new("global", "spare", Mechanism::Password),
    Authenticator::new("global", "scram", Mechanism::Scram),
    Authenticator::new("global", "certificates", Mechanism::Certificate),
    Authenticator::new("plant", "passwords", Mechanism::Password),
    Authenticator::new("plant", "scram", Mechanism::Scram),
    Authenticator::new("global", "guests", Mechanism::Anonymous),
    Authenticator::new("global", "source", Mechanism::Source),
    Authenticator::new("plant", "source", Mechanism::Source),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Authenticator {
    pub(super) chain: Name,
    pub(super) id: Name,
    pub(super) mechanism: Mechanism,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UserPlace {
    pub(super) authenticator: Authenticator,
    pub(super) namespace: Name,
    pub(super) id: Name,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) allows: bool,
    pub(super) topic: Name,
}

/// What a user or a token gives a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rights {
    pub(super) is_superuser: bool,
    pub(super) rules: Vec<Rule>,
    pub(super) group: Option<Name>,
    /// It ends this long after the step.
    pub(super) lifetime: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Credential {
    Nothing,
    Password,
    Scram,
    Certificate,
    Token {
        subject: Name,
        namespace: Name,
        rights: Rights,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RuleOwner {
    pub(super) chain: Name,
    pub(super) namespace: Name,
    pub(super) kind: RuleSetKind,
    pub(super) name: Name,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// The number chooses one of the running nodes.
    LogIn(usize, Names, Credential),
    Change(Change),
    Wait(Duration),
    Fault(Fault),
    /// One node copies, and its links fail after this many pages.
    Copy {
        place: usize,
        pages: usize,
    },
    /// Each running node copies twice, and nothing else happens.
    QuietRounds,
    /// All nodes that run save their logins, and all start again.
    Restart,
    BackUp,
    Restore,
    ReplaceKeyAfterCompromise,
}

/// What happens to a node or a link. The last running node stays.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    CutLink {
        from: usize,
        to: usize,
    },
    HealLinks,
    Pause(usize),
    /// The logins since the last restart are lost.
    Crash(usize),
    Remove(usize),
    /// The node continues, starts again, or is replaced.
    Recover(usize),
}

/// What an operator does. The store can refuse it.
#[derive(Clone, Debug)]
pub(super) enum Change {
    CreateUser(UserPlace, Rights),
    SetRights(UserPlace, Rights),
    /// With the password that the user has.
    ImportUser(UserPlace, Rights),
    SetDisabled(UserPlace, bool),
    ReplacePassword(UserPlace),
    RotateWithOverlap(UserPlace),
    DeleteUser(UserPlace),
    SetBanned {
        namespace: Name,
        username: Name,
        is_banned: bool,
    },
    CreateAuthenticator(Authenticator),
    SetEnabled(Authenticator, bool),
    DeleteAuthenticator(Authenticator),
    PurgeCache(Authenticator),
    DeleteNamespace(Name),
    SetChainRules(Name, Vec<Rule>),
    ShareTenantTopics(Name, bool),
    SetRules(RuleOwner, Vec<Rule>),
}

impl Authenticator {
    const fn new(chain: Name, id: Name, mechanism: Mechanism) -> Self {
        Self { chain, id, mechanism }
    }

    pub(super) const fn has_users(self) -> bool {
        matches!(
            self.mechanism,
            Mechanism::Password | Mechanism::Scram | Mechanism::Certificate
        )
    }
}

pub(super) struct Dice(TestRng);

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self(TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4)))
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0.next_u32() as usize % limit
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// A cluster with most authenticators, some rules and some users.
    pub(super) fn first_steps(&mut self) -> Vec<Step> {
        let authenticators = AUTHENTICATORS.into_iter().filter(|_| !self.one_in(5));
        let mut changes: Vec<_> = authenticators.map(Change::CreateAuthenticator).collect();
        changes.extend(["global", "plant"].map(|chain| Change::SetChainRules(chain, self.chain_rules())));
        changes.extend((0..14).map(|_| self.new_user()));
        changes.into_iter().map(Step::Change).chain([Step::BackUp]).collect()
    }

    pub(super) fn step(&mut self) -> Step {
        match self.below(270) {
            0..8 => Step::LogIn(
                self.pick(&PLACES),
                Names {
                    username: String::new(),
                    ..self.names()
                },
                Credential::Nothing,
            ),
            8..80 => Step::LogIn(self.pick(&PLACES), self.names(), self.credential()),
            80..188 => Step::Change(self.change()),
            188..192 => Step::Wait(Duration::from_secs(self.pick(&[2400, 2400, 9 * 3600]))),
            192..196 => Step::Restart,
            196..198 => Step::BackUp,
            198 => Step::Restore,
            199 => Step::ReplaceKeyAfterCompromise,
            200..225 => Step::Fault(self.fault()),
            225..245 => Step::Copy {
                place: self.pick(&PLACES),
                pages: self.pick(&[1, 3, usize::MAX, usize::MAX]),
            },
            _ => Step::QuietRounds,
        }
    }

    fn fault(&mut self) -> Fault {
        let place = self.pick(&PLACES);
        match self.below(16) {
            0..3 => Fault::CutLink {
                from: place,
                to: (place + 1 + self.below(2)) % PLACES.len(),
            },
            3..5 => Fault::HealLinks,
            5..7 => Fault::Pause(place),
            7..9 => Fault::Crash(place),
            9 => Fault::Remove(place),
            _ => Fault::Recover(place),
        }
    }

    fn change(&mut self) -> Change {
        match self.below(100) {
            0..18 => self.new_user(),
            18..26 => self.with_rights(Change::SetRights),
            26..30 => self.with_rights(Change::ImportUser),
            30..40 => Change::SetDisabled(self.user(), self.one_in(2)),
            40..45 => Change::ReplacePassword(self.user()),
            45..48 => Change::RotateWithOverlap(self.user()),
            48..56 => Change::DeleteUser(self.user()),
            56..68 => Change::SetBanned {
                namespace: self.pick(&["", "acme"]),
                username: self.pick(&["ada", "acme:ada", "stolen"]),
                is_banned: self.one_in(4),
            },
            68..76 => Change::CreateAuthenticator(self.pick(&AUTHENTICATORS)),
            76..84 => Change::SetEnabled(self.pick(&AUTHENTICATORS), !self.one_in(4)),
            84..87 => Change::DeleteAuthenticator(self.pick(&AUTHENTICATORS)),
            87..89 => Change::PurgeCache(self.pick(&AUTHENTICATORS)),
            89..92 => Change::DeleteNamespace(self.pick(&["acme", "zeta"])),
            92..94 => Change::SetChainRules(self.pick(&["global", "plant"]), self.chain_rules()),
            94 => Change::ShareTenantTopics(self.pick(&["global", "plant"]), self.one_in(2)),
            _ => Change::SetRules(self.rule_owner(), self.rules()),
        }
    }

    fn new_user(&mut self) -> Change {
        self.with_rights(Change::CreateUser)
    }

    fn with_rights(&mut self, change: fn(UserPlace, Rights) -> Change) -> Change {
        let user = self.user();
        let mut rights = self.rights();
        rights.is_superuser &= user.namespace.is_empty();
        change(user, rights)
    }

    fn user(&mut self) -> UserPlace {
        UserPlace {
            authenticator: self.pick(&AUTHENTICATORS[1..7]),
            namespace: self.pick(&NAMESPACES),
            id: self.pick(&USERS),
        }
    }

    fn rights(&mut self) -> Rights {
        Rights {
            is_superuser: self.one_in(4),
            rules: self.rules(),
            group: self.one_in(3).then_some(GROUP),
            lifetime: self.one_in(4).then_some(Duration::from_secs(3600)),
        }
    }

    fn rules(&mut self) -> Vec<Rule> {
        let count = self.below(3);
        let rule = |_| Rule {
            allows: self.one_in(2),
            topic: self.pick(&RULE_TOPICS),
        };
        (0..count).map(rule).collect()
    }

    fn chain_rules(&mut self) -> Vec<Rule> {
        let allowed = ["a", "b", "${namespace}/x", "u/${username}"]
            .into_iter()
            .filter(|_| !self.one_in(5));
        allowed.map(|topic| Rule { allows: true, topic }).collect()
    }

    fn rule_owner(&mut self) -> RuleOwner {
        let namespace = self.pick(&NAMESPACES);
        let (kind, name) = match self.below(4) {
            0 => (RuleSetKind::ClientId, "c1"),
            1 => (RuleSetKind::Username, "ada"),
            2 if !namespace.is_empty() => (RuleSetKind::Namespace, ""),
            _ => (RuleSetKind::Group, self.pick(&[GROUP, GROUP, "anonymous"])),
        };
        RuleOwner {
            chain: self.pick(&["global", "global", "plant"]),
            namespace,
            kind,
            name,
        }
    }

    pub(super) fn names(&mut self) -> Names {
        let brokers = [
            ("one", ""),
            ("one", ""),
            ("two", ""),
            ("one", "acme"),
            ("two", "zeta"),
            ("acme", "acme"),
        ];
        let (operator, namespace) = self.pick(&brokers);
        Names {
            operator: operator.to_owned(),
            listener: self.pick(&["tcp", "tcp", "tcp", "plant"]).to_owned(),
            namespace: namespace.to_owned(),
            username: self.pick(&SENT_NAMES).to_owned(),
            client_id: self.pick(&["c1", "c1", "c2", "c3"]).to_owned(),
        }
    }

    fn credential(&mut self) -> Credential {
        match self.below(10) {
            0..4 => Credential::Password,
            4 => Credential::Scram,
            5..7 => Credential::Certificate,
            _ => Credential::Token {
                subject: self.pick(&["", "ada", "stolen"]),
                namespace: self.pick(&NAMESPACES),
                rights: self.rights(),
            },
        }
    }
}
