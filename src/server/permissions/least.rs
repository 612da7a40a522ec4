//! Gives a client the least of the rights of all clients that it can be.

use std::collections::BTreeSet;

use portcullis_model::auth::{
    Access, Chain, ClientNames, ClientRules, ConnectionValue, ConnectionValues, Link, NameKind, NameProof, Permission,
    Reason, SourceCall, SourcePurpose, Timestamp,
};

use super::Asker;
use super::client::{Client, LoginTime, Source};
use super::cut_off::cut_off;
use super::expiry::{self, Standing};
use super::question::{ExpiryCheck, Question};
use super::rules::rules_of;

/// A request with more topics lets other calls run between them.
pub(crate) const TOPICS_WITHOUT_BREAK: usize = 8;

/// How the node knows who a client is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    Ticket,
    RememberedLogin,
    /// The node has only the names.
    Names,
    /// The client has no ticket, and its broker would have one after a login.
    NoTicket,
}

/// A client that a question can be about.
pub(crate) struct Candidate {
    pub(crate) client: Client,
    /// The candidate is cut off for this reason, which cannot be read from `client`.
    pub(crate) refusal: Option<Reason>,
    /// Nothing proves that the question is about this client, so the client does not get the superuser flag.
    pub(super) is_unproven: bool,
}

/// The rules of each client that a question can be about. There is at least one.
pub struct ClientPermissions {
    pub basis: Basis,
    pub clients: Vec<Client>,
    pub(super) rules: Vec<ClientRules>,
    /// When the next of their users and tokens expires.
    pub(super) next_expiry: Option<Timestamp>,
    /// The worst standing among them.
    pub standing: Standing,
    /// The worst end of a login among them.
    login_end: LoginEnd,
    /// The highest revision at which a ticket or a remembered login says that one of them has logged in; 0 if none does.
    pub(crate) login_revision: u64,
    /// The logins have come with another API key than the question, so they can be those of namesakes at another broker.
    pub(super) is_of_other_key: bool,
}

/// Whether a new login would help a client. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LoginEnd {
    NotEnded,
    MustLogIn,
    /// Only another authenticator could admit the client.
    CanHaveMoved,
    Final,
}

impl From<Client> for Candidate {
    fn from(client: Client) -> Self {
        Self {
            client,
            refusal: None,
            is_unproven: false,
        }
    }
}

impl Candidate {
    /// A client of which the node knows only the names in the question.
    pub(crate) fn without_login(question: Question<'_>) -> Self {
        let mut client = Client::without_login(&question.chain.name, &question.view.sent.namespace.name);
        client.login = question.past.time();
        client.subject.clone_from(&question.past.subject);
        client.into()
    }

    pub(crate) fn refused(question: Question<'_>, reason: Reason) -> Self {
        Self {
            refusal: Some(reason),
            ..Self::without_login(question)
        }
    }
}

impl Basis {
    /// The name in logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ticket => "ticket",
            Self::RememberedLogin => "login record",
            Self::Names => "names",
            Self::NoTicket => "no ticket",
        }
    }
}

impl ClientPermissions {
    pub(super) fn new(basis: Basis, candidates: Vec<Candidate>, question: Question<'_>) -> Self {
        let mut permissions = Self {
            basis,
            is_of_other_key: false,
            clients: Vec::with_capacity(candidates.len()),
            rules: Vec::with_capacity(candidates.len()),
            next_expiry: None,
            standing: Standing::Valid,
            login_end: LoginEnd::NotEnded,
            login_revision: 0,
        };
        for candidate in candidates {
            permissions.add(candidate, question);
        }
        permissions
    }

    fn add(&mut self, candidate: Candidate, question: Question<'_>) {
        let mut client = candidate.client;
        let mut user = client.user(question.view.store);
        expiry::spare(&mut client, user.as_mut(), question);
        let next_expiry = expiry::next(&client, user.as_ref(), question.view.now);
        self.next_expiry = self.next_expiry.into_iter().chain(next_expiry).min();

        let mut blocked = cut_off(&client, user.as_ref(), question.view).or(candidate.refusal);
        if let Some(reason) = blocked {
            let standing = match candidate.refusal {
                Some(_) => Standing::Revoked,
                None => expiry::standing_of_cut_off(&client, user.as_ref(), question.view),
            };
            let has_only_lost_login = standing == Standing::Revoked
                && candidate.refusal.is_none()
                && expiry::has_only_lost_login(&client, user.as_ref(), question.view);
            let login_end = if has_only_lost_login || is_unknown_login(reason) {
                LoginEnd::MustLogIn
            } else if expiry::can_have_moved(&client, reason, question) {
                LoginEnd::CanHaveMoved
            } else {
                LoginEnd::Final
            };
            self.login_end = self.login_end.max(login_end);
            if has_only_lost_login && question.expiry == ExpiryCheck::Stored {
                blocked = None;
            } else {
                self.standing = self.standing.max(standing);
            }
        }
        let mut rules = ClientRules {
            blocked,
            ..rules_of(&client, user, question.view)
        };
        // No login was forgotten here: the client has had none, or the caller vouches for all that it sends.
        let is_vouched = self.basis == Basis::Names && question.asker == Asker::Service;
        if (is_vouched || self.basis == Basis::NoTicket) && !rules.sources.is_empty() {
            rules.connection = ConnectionValues::of_login(question.view.sent);
        }
        // A forgotten client can have had a token whose claim gave it another name than the one that it sends.
        if self.basis == Basis::Names
            && client.source == Source::NoLogin
            && question.asker != Asker::Service
            && question
                .chain
                .links
                .iter()
                .any(|link| link.name_proof() == NameProof::Claim)
        {
            let nameless = Client {
                rule_name: Some(String::new()),
                ..client.clone()
            };
            self.rules.push(rules_of(&nameless, None, question.view));
        }
        // The caller can have checked the name itself, as a broker does with a certificate.
        if self.basis == Basis::Names && client.source == Source::NoLogin && !rules.sources.is_empty() {
            if question.asker != Asker::Service && question.chain.links.iter().any(admits_any_name) {
                self.rules.push(rules.clone());
            }
            let name = &question.view.sent.username;
            rules.sources = question.view.chains.source_steps(&client.chain, name, name);
        }
        if rules.is_superuser && candidate.is_unproven {
            self.rules.push(ClientRules {
                is_superuser: false,
                ..rules.clone()
            });
        }
        self.rules.push(rules);
        // A revision that the caller has sent can be one of another cluster.
        if let LoginTime::Revision(revision) = client.login
            && (self.basis == Basis::Ticket && candidate.refusal.is_none() || question.past.revision.is_none())
        {
            self.login_revision = self.login_revision.max(revision);
        }
        self.clients.push(client);
    }

    /// Why the client may do nothing. Its [`Standing`] says whether it must be disconnected.
    pub fn cut_off(&self) -> Option<Reason> {
        self.rules.iter().find_map(|rules| rules.blocked)
    }

    /// Whether the login has ended, and nothing else keeps the client from its rights.
    pub(crate) fn must_log_in(&self) -> bool {
        self.login_end == LoginEnd::MustLogIn || self.has_lost_authenticator()
    }

    /// Whether the client must log in because its authenticator is deleted or disabled.
    pub(crate) fn has_lost_authenticator(&self) -> bool {
        self.login_end == LoginEnd::CanHaveMoved
    }

    /// Whether the client is cut off because the nodes cannot read its ticket, or have forgotten its login.
    pub(crate) fn has_unknown_login(&self) -> bool {
        self.cut_off().is_some_and(is_unknown_login)
    }

    /// Whether the client's own login can have given it more than the node assumes without it.
    pub(crate) fn is_guess(&self, chain: &Chain) -> bool {
        let gives_rights = |link: &Link| link.users.is_none() && link.anonymous.is_none();
        match self.cut_off() {
            Some(Reason::Banned) => false,
            Some(reason) if is_unknown_login(reason) || self.must_log_in() => true,
            _ if self.is_of_other_key => true,
            _ => self.basis == Basis::Names && (self.clients.len() > 1 || chain.links.iter().any(gives_rights)),
        }
    }

    pub fn is_superuser(&self) -> bool {
        self.rules
            .iter()
            .all(|rules| rules.is_superuser && rules.blocked.is_none())
    }

    /// The values that a source reads, and that the node has taken for empty because it knows no login.
    pub fn assumed_empty(&self) -> BTreeSet<ConnectionValue> {
        if self.basis != Basis::Names {
            return BTreeSet::new();
        }
        self.rules.iter().flat_map(ClientRules::empty_values).collect()
    }

    /// When the login of a client with a ticket ends by itself.
    pub(crate) fn login_ends_at(&self) -> Option<Timestamp> {
        self.clients.iter().filter_map(Client::ends_at).min()
    }

    pub(crate) fn has_sources(&self) -> bool {
        self.rules.iter().any(|rules| !rules.sources.is_empty())
    }

    /// Decides each access, after asking the rule sources that it reaches.
    pub(crate) async fn ask_and_decide(
        &mut self,
        accesses: &[Access],
        filters_deliveries: bool,
        call: SourceCall<'_>,
    ) -> Vec<Permission> {
        // A part of a subscription can be allowed after a rule that denies the whole.
        if filters_deliveries {
            self.list_sources(call).await;
        }
        let mut permissions = Vec::with_capacity(accesses.len());
        for access in accesses {
            if permissions.len() >= TOPICS_WITHOUT_BREAK {
                tokio::task::yield_now().await;
            }
            for rules in &mut self.rules {
                rules.ask_sources(access, call).await;
            }
            permissions.push(self.decide(access, call.sent.names(), filters_deliveries));
        }
        permissions
    }

    /// Gets the rules of the sources for a lease.
    pub(crate) async fn list_sources(&mut self, call: SourceCall<'_>) {
        for rules in &mut self.rules {
            rules.list_sources(SourcePurpose::Lease, call).await;
        }
    }

    /// Allows an access if each of the clients may have it. With `filters_deliveries`, a part of a subscription is enough.
    pub fn decide(&self, access: &Access, names: ClientNames<'_>, filters_deliveries: bool) -> Permission {
        let decide = |rules: &ClientRules| {
            let mut permission = rules.decide(access, names);
            if filters_deliveries
                && permission.denial.is_some()
                && permission.failure().is_none()
                && rules.allows_part_of(access, names)
            {
                permission.denial = None;
            }
            permission
        };
        let least = self.rules.iter().map(decide).reduce(lesser);
        least.unwrap_or_else(|| ClientRules::default().decide(access, names))
    }
}

const fn is_unknown_login(reason: Reason) -> bool {
    matches!(reason, Reason::LoginForgotten | Reason::TicketInvalid)
}

/// Whether a client of this authenticator can send the user name of another.
fn admits_any_name(link: &Link) -> bool {
    match link.users {
        Some(users) => users.id_type == NameKind::ClientId,
        None => matches!(link.name_proof(), NameProof::Subject | NameProof::Claim),
    }
}

/// The denial among two permissions. If a rule denies what the other client may do, the reason says that.
fn lesser(one: Permission, other: Permission) -> Permission {
    let is_by_rule = |permission: &Permission| permission.denial == Some(Reason::NotAuthorized);
    let mut denial = match (one.denial, other.denial) {
        (None, None) => return one,
        (Some(_), Some(_)) => {
            return if is_by_rule(&one) && !is_by_rule(&other) {
                other
            } else {
                one
            };
        }
        (Some(_), None) => one,
        (None, Some(_)) => other,
    };
    if is_by_rule(&denial) {
        denial.denial = Some(Reason::ClientUncertain);
    }
    denial
}
