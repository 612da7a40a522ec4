//! The reference model. It follows `docs/permissions.md`, `rules.md`, `revocation.md`, `tickets.md` and `tenants.md`, and shares no code
//! with the product.
//!
//! It has no revisions, tickets or caches: an event that ends a login marks the client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portcullis_model::auth::RuleSetKind;

use super::steps::{Authenticator, Change, Credential, Name, Rights, Rule, RuleOwner, UserPlace};
use super::topics::decides;
use crate::login::tests::credentials::Mechanism;
use crate::login::tests::node::Names;

/// What operators have stored. A backup is a copy of it.
#[derive(Clone, Default)]
pub(super) struct Stored {
    /// In the order in which they are asked.
    authenticators: Vec<Authenticator>,
    disabled: BTreeSet<Authenticator>,
    pub(super) users: BTreeMap<UserPlace, User>,
    /// The namespace and the user name.
    bans: BTreeSet<(Name, Name)>,
    chain_rules: BTreeMap<Name, Vec<Rule>>,
    shared_rules: BTreeMap<RuleOwner, Vec<Rule>>,
    deleted_namespaces: BTreeSet<String>,
    sharing_chains: BTreeSet<Name>,
}

#[derive(Clone)]
pub(super) struct User {
    rights: Rights,
    end: Option<Duration>,
    is_disabled: bool,
}

/// A connected client.
#[derive(Clone, Debug)]
pub(super) struct TrueClient {
    pub(super) names: Names,
    pub(super) chain: Name,
    pub(super) namespace: String,
    pub(super) who: Who,
    /// An event has ended its login for good.
    pub(super) is_ended: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Who {
    User(UserPlace),
    Token {
        authenticator: Authenticator,
        subject: Name,

        rights: Rights,
        end: Option<Duration>,
    },
    /// A certificate without a user, with its name in its namespace.
    Certificate {
        authenticator: Authenticator,
        name: String,
    },
    /// A chain without an enabled authenticator has admitted it.
    Anybody,
    Anonymous(Authenticator),
    /// The node knows only the names that it sends.
    Forgotten,
}

/// What one authenticator says about a login.
enum Answer {
    Unknown,
    Denied,
    Allowed { namespace: String, who: Who },
}

impl Stored {
    /// Makes a change, and marks the clients whose login it ends.
    pub(super) fn change<'a>(
        &mut self,
        change: &Change,
        now: Duration,
        clients: impl Iterator<Item = &'a mut TrueClient>,
    ) {
        let exists = match change {
            Change::DeleteNamespace(name) => self.has_anything_in(name),
            _ => true,
        };
        if exists {
            clients.for_each(|client| client.is_ended |= ends_login(change, client));
            self.store(change, now);
        }
    }

    fn store(&mut self, change: &Change, now: Duration) {
        let user_with = |rights: &Rights, is_disabled| User {
            rights: rights.clone(),
            end: rights.lifetime.map(|lifetime| now + lifetime),
            is_disabled,
        };
        match *change {
            Change::CreateUser(place, _) if self.users.contains_key(&place) => {}
            Change::CreateUser(place, ref rights) | Change::ImportUser(place, ref rights)
                if self.authenticators.contains(&place.authenticator) =>
            {
                self.users.insert(place, user_with(rights, false));
                self.deleted_namespaces.remove(place.namespace);
            }
            Change::SetRights(place, ref rights) => {
                self.users
                    .entry(place)
                    .and_modify(|user| *user = user_with(rights, user.is_disabled));
            }
            Change::SetDisabled(place, is_disabled) => {
                self.users
                    .entry(place)
                    .and_modify(|user| user.is_disabled = is_disabled);
            }
            Change::DeleteUser(place) => drop(self.users.remove(&place)),
            Change::SetBanned {
                namespace,
                username,
                is_banned,
            } => set(&mut self.bans, (namespace, username), is_banned),
            Change::CreateAuthenticator(new) if !self.authenticators.contains(&new) => {
                self.authenticators.push(new);
                self.disabled.remove(&new);
            }
            Change::SetEnabled(authenticator, is_enabled) => set(&mut self.disabled, authenticator, !is_enabled),
            Change::DeleteAuthenticator(deleted) => {
                self.authenticators.retain(|other| *other != deleted);
                self.users.retain(|place, _| place.authenticator != deleted);
            }
            Change::DeleteNamespace(name) => {
                self.users.retain(|place, _| place.namespace != name);
                self.bans.retain(|(namespace, _)| *namespace != name);
                self.shared_rules.retain(|owner, _| owner.namespace != name);
                self.deleted_namespaces.insert(name.to_owned());
            }
            Change::SetChainRules(chain, ref rules) if self.has_chain(chain) => {
                drop(self.chain_rules.insert(chain, rules.clone()))
            }
            Change::ShareTenantTopics(chain, shares) if self.has_chain(chain) => {
                set(&mut self.sharing_chains, chain, shares)
            }
            Change::SetRules(owner, ref rules) if rules.is_empty() => drop(self.shared_rules.remove(&owner)),
            Change::SetRules(owner, ref rules) if self.has_chain(owner.chain) => {
                self.shared_rules.insert(owner, rules.clone());
                self.deleted_namespaces.remove(owner.namespace);
            }
            _ => {}
        }
    }

    fn has_anything_in(&self, name: &str) -> bool {
        self.users.keys().any(|place| place.namespace == name)
            || self.bans.iter().any(|(namespace, _)| *namespace == name)
            || self.shared_rules.keys().any(|owner| owner.namespace == name)
    }

    fn has_chain(&self, chain: &str) -> bool {
        chain == "global"
            || self
                .authenticators
                .iter()
                .any(|authenticator| authenticator.chain == chain)
    }

    pub(super) fn chain_of(&self, names: &Names) -> Name {
        let decides = |one: &Authenticator| one.chain == "plant" && one.mechanism != Mechanism::Source;
        if names.listener == "plant" && self.authenticators.iter().any(decides) {
            "plant"
        } else {
            "global"
        }
    }

    fn is_enabled(&self, authenticator: Authenticator) -> bool {
        self.authenticators.contains(&authenticator) && !self.disabled.contains(&authenticator)
    }

    /// `None` if the login is denied.
    pub(super) fn log_in(&self, names: &Names, credential: &Credential, now: Duration) -> Option<TrueClient> {
        let chain = self.chain_of(names);
        let mut client = TrueClient {
            names: names.clone(),
            chain,
            namespace: names.namespace.clone(),
            who: Who::Anybody,
            is_ended: false,
        };
        let asked: Vec<_> = self
            .authenticators
            .iter()
            .filter(|one| one.chain == chain && self.is_enabled(**one) && one.mechanism != Mechanism::Source)
            .collect();
        if asked
            .iter()
            .any(|authenticator| self.is_claim_banned(**authenticator, names, credential))
        {
            return None;
        }
        if !asked.is_empty() {
            let mut answers = asked
                .iter()
                .map(|authenticator| self.ask(**authenticator, names, credential, now));
            let Answer::Allowed { namespace, who } = answers.find(|answer| !matches!(answer, Answer::Unknown))? else {
                return None;
            };
            client.namespace = namespace;
            client.who = who;
        }
        (!self.is_cut_off(&client, now)).then_some(client)
    }

    /// Bans are checked before the chain, also in the namespace in which a database would look the name up.
    fn is_claim_banned(&self, authenticator: Authenticator, names: &Names, credential: &Credential) -> bool {
        let checks_secret = match credential {
            Credential::Password | Credential::Token { .. } => authenticator.mechanism == Mechanism::Password,
            Credential::Scram => authenticator.mechanism == Mechanism::Scram,
            Credential::Certificate | Credential::Nothing => false,
        };
        let (namespace, id) = self.look_up(authenticator, names);
        checks_secret && (self.is_banned(namespace, id) || self.is_banned(namespace, &names.username))
    }

    fn ask(&self, authenticator: Authenticator, names: &Names, credential: &Credential, now: Duration) -> Answer {
        let (namespace, id) = self.look_up(authenticator, names);
        let user = self.find_user(authenticator, namespace, id);
        let as_user = |place: UserPlace| Answer::Allowed {
            namespace: place.namespace.to_owned(),
            who: Who::User(place),
        };
        match (authenticator.mechanism, credential) {
            (Mechanism::Password, Credential::Password) => user.map_or(Answer::Unknown, as_user),
            (Mechanism::Password, Credential::Token { .. }) => user.map_or(Answer::Unknown, |_| Answer::Denied),
            (Mechanism::Scram, Credential::Scram) => user.map_or(Answer::Denied, as_user),
            (Mechanism::Certificate, Credential::Certificate) => {
                user.map_or_else(|| self.certificate_without_user(authenticator, names), as_user)
            }
            (Mechanism::Token, Credential::Token { namespace, .. })
                if !names.namespace.is_empty()
                    && *namespace != names.namespace
                    && (names.is_limited() || !namespace.is_empty()) =>
            {
                Answer::Denied
            }
            (
                Mechanism::Token,
                Credential::Token {
                    subject,
                    namespace,
                    rights,
                },
            ) => Answer::Allowed {
                namespace: if namespace.is_empty() {
                    names.namespace.clone()
                } else {
                    (*namespace).to_owned()
                },
                who: Who::Token {
                    authenticator,
                    subject,

                    rights: Rights {
                        is_superuser: rights.is_superuser && (names.namespace.is_empty() || namespace.is_empty()),
                        ..rights.clone()
                    },
                    end: rights.lifetime.map(|lifetime| now + lifetime),
                },
            },
            (Mechanism::Anonymous, Credential::Nothing) if names.is_limited() => Answer::Denied,
            (Mechanism::Anonymous, Credential::Nothing) => Answer::Allowed {
                namespace: names.namespace.clone(),
                who: Who::Anonymous(authenticator),
            },
            _ => Answer::Unknown,
        }
    }

    fn certificate_without_user(&self, authenticator: Authenticator, names: &Names) -> Answer {
        let (namespace, name) = names
            .username
            .split_once(':')
            .unwrap_or((&names.namespace, &names.username));
        let names_other_namespace = !names.namespace.is_empty() && namespace != names.namespace;
        let has_user_outside = self.find_user(authenticator, "", &names.username).is_some();
        if names_other_namespace || has_user_outside || names.is_limited() && !names.username.contains(':') {
            return Answer::Denied;
        }
        Answer::Allowed {
            namespace: namespace.to_owned(),
            who: Who::Certificate {
                authenticator,
                name: name.to_owned(),
            },
        }
    }

    /// The namespace and the ID with which a database looks a client up.
    fn look_up<'a>(&self, authenticator: Authenticator, names: &'a Names) -> (&'a str, &'a str) {
        let (namespace, id) = match names.username.split_once(':') {
            Some((prefix, id)) if names.namespace.is_empty() || names.namespace == prefix => (prefix, id),
            _ => (names.namespace.as_str(), names.username.as_str()),
        };
        let mut places = self.users.keys().filter(|place| place.authenticator == authenticator);
        // "For SCRAM, this fallback ends as soon as any SCRAM user has a namespace."
        let is_scram = authenticator.mechanism == Mechanism::Scram;
        let has_users = places.any(|place| place.namespace == namespace || is_scram && !place.namespace.is_empty());
        if has_users || names.is_limited() {
            (namespace, id)
        } else {
            ("", &names.username)
        }
    }

    fn find_user(&self, authenticator: Authenticator, namespace: &str, id: &str) -> Option<UserPlace> {
        let mut places = self.users.keys().copied();
        places.find(|place| place.authenticator == authenticator && place.namespace == namespace && place.id == id)
    }

    fn is_banned(&self, namespace: &str, username: &str) -> bool {
        self.bans
            .iter()
            .any(|(scope, name)| *name == username && (scope.is_empty() || *scope == namespace))
    }

    /// The ways in which an operator can write a name of this client: as it is, and for a tenant with or without its namespace.
    fn spellings(&self, client: &TrueClient, name: &str) -> Vec<String> {
        let has_separator = self
            .authenticators
            .iter()
            .any(|one| one.chain == client.chain && one.has_users());
        if client.namespace.is_empty() || !has_separator {
            return vec![name.to_owned()];
        }
        let prefix = format!("{}:", client.namespace);
        let short = name.strip_prefix(&prefix).unwrap_or(name);
        vec![format!("{prefix}{short}"), short.to_owned()]
    }

    pub(super) fn is_cut_off(&self, client: &TrueClient, now: Duration) -> bool {
        let names = &client.names;
        let has_ended = |end: Option<Duration>| end.is_some_and(|end| end <= now);
        let is_banned = |name: &str| {
            self.spellings(client, name)
                .iter()
                .any(|name| self.is_banned(&client.namespace, name))
        };
        let is_in_deleted_namespace =
            self.deleted_namespaces.contains(&client.namespace) || self.deleted_namespaces.contains(&names.namespace);
        let is_out = match &client.who {
            Who::User(place) => {
                let is_blocked = self
                    .users
                    .get(place)
                    .is_none_or(|user| user.is_disabled || has_ended(user.end));
                is_blocked || !self.is_enabled(place.authenticator) || is_banned(place.id)
            }
            // "An expired token loses its topics."
            Who::Token {
                authenticator,
                subject,
                end,
                ..
            } => !self.is_enabled(*authenticator) || is_banned(subject) || is_in_deleted_namespace || has_ended(*end),
            // "A certificate that has logged in without a user is cut off while that user exists."
            Who::Certificate { authenticator, name } => {
                let answer = self.ask(*authenticator, names, &Credential::Certificate, now);
                let is_without_user = matches!(answer, Answer::Allowed { who, .. } if who == client.who);
                !self.is_enabled(*authenticator) || is_banned(name) || is_in_deleted_namespace || !is_without_user
            }
            Who::Anonymous(authenticator) => !self.is_enabled(*authenticator) || is_in_deleted_namespace,
            // "Closing an open chain cuts off the clients that it has admitted."
            Who::Anybody => is_in_deleted_namespace || !self.is_open(client.chain) || !self.is_open(&names.listener),
            Who::Forgotten => is_in_deleted_namespace,
        };
        is_out || client.is_ended || is_banned(&names.username) || self.is_banned(&names.namespace, &names.username)
    }

    fn is_open(&self, chain: &str) -> bool {
        let decides = |one: &Authenticator| one.chain == chain && one.mechanism != Mechanism::Source;
        !self
            .authenticators
            .iter()
            .any(|one| decides(one) && self.is_enabled(*one))
    }

    pub(super) fn allows(&self, client: &TrueClient, topic: &str, now: Duration) -> bool {
        if self.is_cut_off(client, now) {
            return false;
        }
        let mut rights = Rights::default();
        let mut username = client.names.username.as_str();
        match &client.who {
            Who::User(place) => {
                rights = self.users[place].rights.clone();
                username = place.id;
            }
            Who::Token { rights: own, .. } => rights = own.clone(),
            Who::Certificate { name, .. } => username = name,
            Who::Anonymous(_) => {
                let mut own = self.shared_rules_of(client, RuleSetKind::Group, "anonymous").iter();
                return own
                    .find(|rule| decides(rule.allows, rule.topic, topic))
                    .is_some_and(|rule| rule.allows);
            }
            Who::Anybody | Who::Forgotten => {}
        }
        let short_name = self.spellings(client, username).pop().unwrap();
        let owners = [
            (RuleSetKind::ClientId, client.names.client_id.as_str()),
            (RuleSetKind::Username, &short_name),
            (RuleSetKind::Group, rights.group.unwrap_or("none")),
            (RuleSetKind::Namespace, ""),
        ];
        let shared = owners
            .into_iter()
            .flat_map(|(kind, name)| self.shared_rules_of(client, kind, name));
        let of_source = self.source_rules_of(client, username);
        // A rule of the chain allows a tenant nothing by the name that it has chosen.
        let is_confined = !client.namespace.is_empty() && !self.sharing_chains.contains(client.chain);
        let of_chain = self.chain_rules.get(client.chain).into_iter().flatten();
        let of_chain = of_chain.filter(|rule| !is_confined || !rule.topic.contains("${username}"));
        let mut rules = rights.rules.iter().chain(shared).chain(&of_source).chain(of_chain);
        let matches = |rule: &&Rule| {
            let filled = rule
                .topic
                .replace("${namespace}", &client.namespace)
                .replace("${username}", username);
            // "A value allows nothing if it is empty."
            !filled.split('/').any(str::is_empty) && decides(rule.allows, &filled, topic)
        };
        rights.is_superuser || rules.find(matches).is_some_and(|rule| rule.allows)
    }

    fn source_rules_of(&self, client: &TrueClient, username: &str) -> Vec<Rule> {
        let is_source = |one: &Authenticator| one.chain == client.chain && one.mechanism == Mechanism::Source;
        if !self
            .authenticators
            .iter()
            .any(|one| is_source(one) && self.is_enabled(*one))
        {
            return Vec::new();
        }
        let proven_name = match client.who {
            Who::Token { subject, .. } => subject,
            Who::Anybody => "",
            _ => username,
        };
        let rule = |allows, topic| Rule { allows, topic };
        let mut rules = vec![rule(false, "zeta/x")];
        if proven_name == "ada" {
            rules.push(rule(false, "a"));
            rules.extend(client.namespace.is_empty().then(|| rule(true, "c")));
        }
        rules
    }

    fn shared_rules_of(&self, client: &TrueClient, kind: RuleSetKind, name: &str) -> &[Rule] {
        let is_own = |owner: &RuleOwner| owner.chain == client.chain && owner.namespace == client.namespace;
        let found = self
            .shared_rules
            .iter()
            .find(|(owner, _)| is_own(owner) && owner.kind == kind && owner.name == name);
        found.map_or(&[], |(_, rules)| rules)
    }
}

/// Disabling and banning only last until they are undone. These changes end a login for good.
fn ends_login(change: &Change, client: &TrueClient) -> bool {
    match (change, &client.who) {
        (Change::DeleteNamespace(name), _) => client.namespace == *name || client.names.namespace == *name,
        (Change::ReplacePassword(place) | Change::DeleteUser(place), Who::User(own)) => place == own,
        (Change::DeleteAuthenticator(deleted), Who::User(own)) => *deleted == own.authenticator,
        (
            Change::DeleteAuthenticator(changed) | Change::PurgeCache(changed),
            Who::Token { authenticator, .. } | Who::Certificate { authenticator, .. } | Who::Anonymous(authenticator),
        ) => changed == authenticator,
        _ => false,
    }
}

fn set<T: Ord>(set: &mut BTreeSet<T>, value: T, is_member: bool) {
    if is_member {
        set.insert(value);
    } else {
        set.remove(&value);
    }
}
