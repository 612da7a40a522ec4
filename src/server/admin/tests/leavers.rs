//! Lets colleagues and their API keys make, rotate and delete secrets at random, and then removes each colleague as the manual says.
//!
//! The model knows who has really seen each secret. `PROPTEST_CASES` chooses more runs.

use std::net::{IpAddr, Ipv4Addr};

use portcullis_client::pb::v1::{Finding, Site};
use portcullis_model::auth::{KeyScope, Timestamp};
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::admin::{Caller, op};
use crate::replication::FeedService;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// A name is used again after its account is deleted. The admin ann stays, and is none of these.
const NAMES: [&str; 3] = ["bob", "eve", "joe"];
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug)]
enum Action {
    CreateKey(Role, Option<Duration>),
    RotateKey(Index, Duration, Option<Duration>),
    DeleteKey(Index),
    Invite(&'static str, Option<Role>),
    SetPassword(&'static str),
    SetRole(&'static str, Role),
    DeleteAccount(&'static str),
    CreateSite,
    RotateSite(Index, Duration),
    Wait(Duration),
}

fn actions() -> impl Strategy<Value = Action> {
    let name = || prop::sample::select(&NAMES[..]);
    let overlap = || prop::sample::select(vec![Duration::ZERO, 24 * HOUR]);
    let lifetime = || prop::sample::select(vec![None, None, Some(HOUR), Some(1000 * HOUR)]);
    let role = |other| prop::sample::select(vec![Role::Admin, Role::Admin, other]);
    prop_oneof![
        10 => (role(Role::Client), lifetime()).prop_map(|(role, lifetime)| Action::CreateKey(role, lifetime)),
        10 => (any::<Index>(), overlap(), lifetime()).prop_map(|(key, overlap, end)| Action::RotateKey(key, overlap, end)),
        3 => any::<Index>().prop_map(Action::DeleteKey),
        5 => (name(), prop::option::of(role(Role::Viewer))).prop_map(|(name, role)| Action::Invite(name, role)),
        2 => name().prop_map(Action::SetPassword),
        2 => (name(), prop::sample::select(vec![Role::Viewer, Role::Admin])).prop_map(|(name, role)| Action::SetRole(name, role)),
        2 => name().prop_map(Action::DeleteAccount),
        2 => Just(Action::CreateSite),
        2 => (any::<Index>(), overlap()).prop_map(|(site, overlap)| Action::RotateSite(site, overlap)),
        1 => prop::sample::select(vec![2 * HOUR, 30 * HOUR]).prop_map(Action::Wait),
    ]
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SecretKind {
    Key,
    Invitation,
    Password,
    SiteToken,
}

struct MadeSecret {
    kind: SecretKind,
    /// The id of the key, or the name of the account or the site.
    owner: String,
    text: String,
    /// The number of a person.
    seen_by: Option<usize>,
    /// The people who could sign in as that person when the secret was made.
    with_password: Vec<usize>,
    /// When its overlap ends, once a later secret has replaced it.
    replaced_until: Option<Timestamp>,
}

struct Person {
    name: &'static str,
    /// `None` after the account is deleted.
    role: Option<Role>,
}

/// An account or a secret that makes a call.
struct Author {
    caller: Caller,
    person: Option<usize>,
    with_password: Vec<usize>,
    replaced_until: Option<Timestamp>,
}

struct Company {
    node: TestNode,
    people: Vec<Person>,
    secrets: Vec<MadeSecret>,
}

impl Company {
    async fn start() -> Self {
        let (node, _) = TestNode::with_ann().await;
        let first_key = node.admin.nodes.recover_admin().await.unwrap();
        let mut company = Self {
            node,
            people: Vec::new(),
            secrets: Vec::new(),
        };
        let first = company.node.admin.operators.authenticate(&first_key, ADDRESS).unwrap();
        let ann = company.by_account("ann", None);
        company.add(SecretKind::Key, &first.id, &first_key, &ann, Duration::ZERO);
        for name in NAMES {
            let role = Some(Role::Admin);
            company
                .node
                .admin
                .sign_in
                .invite_account(&call(), name, role, "")
                .await
                .unwrap();
            company.people.push(Person { name, role });
        }
        company
    }

    fn add(&mut self, kind: SecretKind, owner: &str, text: &str, author: &Author, overlap: Duration) {
        let until = self.node.clock.now().plus(overlap);
        for older in self
            .secrets
            .iter_mut()
            .filter(|one| one.kind == kind && one.owner == owner)
        {
            older.replaced_until.get_or_insert(until);
        }
        self.secrets.push(MadeSecret {
            kind,
            owner: owner.to_owned(),
            text: text.to_owned(),
            seen_by: author.person,
            with_password: author.with_password.clone(),
            replaced_until: None,
        });
    }

    fn owner(&self, kind: SecretKind, choice: Index) -> String {
        let all: Vec<_> = self.secrets.iter().filter(|secret| secret.kind == kind).collect();
        if all.is_empty() {
            return "none".to_owned();
        }
        choice.get(&all).owner.clone()
    }

    fn person_with(&self, name: &str) -> Option<usize> {
        self.people
            .iter()
            .position(|one| one.name == name && one.role.is_some())
    }

    fn by_account(&self, name: &str, person: Option<usize>) -> Author {
        let is_password = |made: &&MadeSecret| made.kind == SecretKind::Password && made.owner == name;
        let password = self
            .secrets
            .iter()
            .filter(is_password)
            .find(|made| made.replaced_until.is_none());
        let mut with_password = Vec::new();
        if let Some(password) = password {
            with_password.extend(password.seen_by.iter().chain(&password.with_password));
        }
        Author {
            caller: Caller::account(name.to_owned(), Role::Admin),
            person,
            with_password,
            replaced_until: None,
        }
    }

    /// Each admin account, and each secret of an admin key that still works.
    fn authors(&self) -> Vec<Author> {
        let mut authors = vec![self.by_account("ann", None)];
        for (number, person) in self.people.iter().enumerate() {
            if person.role == Some(Role::Admin) {
                authors.push(self.by_account(person.name, Some(number)));
            }
        }
        for secret in &self.secrets {
            let caller = self.node.admin.operators.authenticate(&secret.text, ADDRESS);
            authors.extend(caller.filter(|caller| caller.role == Role::Admin).map(|caller| Author {
                caller,
                person: secret.seen_by,
                with_password: secret.with_password.clone(),
                replaced_until: secret.replaced_until,
            }));
        }
        authors
    }

    /// Many actions are refused, and then change nothing.
    async fn take(&mut self, author: &Author, action: Action) -> Result<(), AdminError> {
        let admin = self.node.admin.clone();
        let caller = author.caller.clone();
        let now = self.node.clock.now();
        let known_secrets = self.secrets.len();
        let mut expires_at = None;
        match action {
            Action::CreateKey(role, lifetime) => {
                let call = admin.context.call(op::CreateKey, caller, WholeCluster)?;
                expires_at = lifetime.map(|lifetime| now.plus(lifetime));
                let scope = KeyScope {
                    expires_at,
                    ..KeyScope::default()
                };
                let name = format!("key-{known_secrets}");
                let made = admin.operators.create_operator(&call, &name, role, scope, None).await?;
                let key = made.api_key.unwrap();
                self.add(SecretKind::Key, &made.operator.id, key.reveal(), author, Duration::ZERO);
            }
            Action::RotateKey(key, overlap, lifetime) => {
                let call = admin.context.call(op::RotateKey, caller, WholeCluster)?;
                let id = self.owner(SecretKind::Key, key);
                let wanted = lifetime.map(|lifetime| now.plus(lifetime));
                let made = admin.operators.rotate_operator(&call, &id, overlap, wanted).await?;
                expires_at = made.operator.scope.expires_at;
                self.add(SecretKind::Key, &id, made.api_key.unwrap().reveal(), author, overlap);
            }
            Action::DeleteKey(key) => {
                let call = admin.context.call(op::DeleteKey, caller, WholeCluster)?;
                admin
                    .operators
                    .delete_operator(&call, &self.owner(SecretKind::Key, key))
                    .await?;
            }
            Action::Invite(name, role) => {
                let call = admin.context.call(op::InviteAccount, caller, WholeCluster)?;
                let token = admin.sign_in.invite_account(&call, name, role, "").await?.token;
                self.add(SecretKind::Invitation, name, token.reveal(), author, Duration::ZERO);
                if role.is_some() {
                    self.people.push(Person { name, role });
                }
            }
            Action::SetPassword(name) => {
                let call = admin.context.call(op::UpdateAccount, caller, WholeCluster)?;
                let password = format!("the password number {known_secrets}");
                let patch = AccountPatch {
                    role: None,
                    password: Some(secret(&password)),
                };
                admin.operators.update_account(&call, name, patch).await?;
                // The owner of an account may know its password, and one that the owner sets is theirs alone.
                let owner = self.person_with(name);
                let mut others = self.by_account("ann", None);
                if author.person != owner {
                    others.person = author.person;
                    others.with_password = author.with_password.clone();
                    others.with_password.retain(|person| Some(*person) != owner);
                }
                self.add(SecretKind::Password, name, &password, &others, Duration::ZERO);
            }
            Action::SetRole(name, role) => {
                let call = admin.context.call(op::UpdateAccount, caller, WholeCluster)?;
                let role = Some(role);
                admin
                    .operators
                    .update_account(&call, name, AccountPatch { role, password: None })
                    .await?;
                let person = self.person_with(name).unwrap();
                self.people[person].role = role;
            }
            Action::DeleteAccount(name) => {
                let call = admin.context.call(op::DeleteAccount, caller, WholeCluster)?;
                admin.operators.delete_account(&call, name, Vec::new()).await?;
                self.forget_account(self.person_with(name).unwrap());
            }
            Action::CreateSite => {
                let call = admin.context.call(op::ManageSites, caller, WholeCluster)?;
                let site = Site {
                    name: format!("site-{known_secrets}"),
                    ..Site::default()
                };
                let token = admin.sites.create_site(&call, &site).await?.token;
                self.add(SecretKind::SiteToken, &site.name, &token, author, Duration::ZERO);
            }
            Action::RotateSite(site, overlap) => {
                let call = admin.context.call(op::ManageSites, caller, WholeCluster)?;
                let name = self.owner(SecretKind::SiteToken, site);
                let token = admin.sites.rotate_site(&call, &name, overlap).await?.token;
                self.add(SecretKind::SiteToken, &name, &token, author, overlap);
            }
            Action::Wait(time) => self.node.clock.advance(time),
        }
        if let Some(until) = author.replaced_until
            && self.secrets.len() > known_secrets
        {
            let is_short = expires_at.is_some_and(|end| end <= until);
            assert!(is_short, "a previous secret has made a lasting one");
        }
        Ok(())
    }

    async fn works(&self, made: &MadeSecret) -> bool {
        let admin = &self.node.admin;
        match made.kind {
            SecretKind::Key => admin.operators.authenticate(&made.text, ADDRESS).is_some(),
            SecretKind::SiteToken => FeedService::new(admin).authenticate_site(&made.text, ADDRESS).is_some(),
            SecretKind::Password => self.node.sign_in(&made.owner, &made.text).await.is_ok(),
            SecretKind::Invitation => {
                let password = secret(PASSWORD);
                admin
                    .sign_in
                    .accept_invitation(&made.owner, &made.text, &password)
                    .await
                    .is_ok()
            }
        }
    }

    /// Whether `doctor` says that a person has seen the secret, or can have.
    fn is_named(&self, made: &MadeSecret, findings: &[Finding]) -> bool {
        let is_previous = made.replaced_until.is_some();
        let owner = &made.owner;
        let key = self.node.admin.context.store.operator(owner);
        let key_name = key.map(|key| key.name.clone()).unwrap_or_default();
        let mut of_people = findings.iter().filter(|finding| finding.found.contains(" seen "));
        of_people.any(|finding| {
            let has_previous_token = finding.found.contains(&format!("`{owner}` (previous token)"));
            match made.kind {
                SecretKind::Key if is_previous => finding.about == format!("previous secret of API key {key_name}"),
                SecretKind::Key => finding.about == format!("API key {key_name}"),
                SecretKind::Password => finding.about == format!("account {owner}"),
                SecretKind::SiteToken if is_previous => has_previous_token,
                SecretKind::SiteToken => [",", " with"]
                    .iter()
                    .any(|next| finding.found.contains(&format!("`{owner}`{next}"))),
                SecretKind::Invitation => false,
            }
        })
    }

    /// Each secret that a person without the role admin can know is dead or named, and `doctor` blames nobody for another one.
    async fn check_secrets(&self) {
        let findings = self.node.admin.diagnosis.diagnose();
        for made in &self.secrets {
            let MadeSecret { kind, owner, .. } = made;
            let mut people = made
                .seen_by
                .iter()
                .chain(&made.with_password)
                .map(|number| &self.people[*number]);
            let is_named = self.is_named(made, &findings);
            match people.find(|person| person.role != Some(Role::Admin)) {
                Some(person) => assert!(
                    is_named || !self.works(made).await,
                    "{} keeps {kind:?} {owner}",
                    person.name
                ),
                None => assert!(!is_named || made.replaced_until.is_some(), "{kind:?} {owner} is named"),
            }
        }
    }

    /// Does what `operator account delete NAME --delete-keys` does.
    async fn remove(&mut self, name: &'static str) {
        let admin = &self.node.admin;
        let present = self.person_with(name);
        let is_leaver = |person: usize| match present {
            Some(present) => person == present,
            None => self.people[person].name == name,
        };
        let mut expected = Vec::new();
        for made in self.secrets.iter().filter(|made| made.kind == SecretKind::Key) {
            if made.replaced_until.is_some() || !made.seen_by.is_some_and(is_leaver) {
                continue;
            }
            expected.push(made.owner.clone());
        }
        let ids = || Vec::from_iter(admin.operators.operators().iter().map(|key| key.id.clone()));
        let mut others = ids();
        others.retain(|id| !expected.contains(id));

        let call = call();
        let keys = admin.operators.keys_of_account(&call, name);
        let key_ids: Vec<_> = keys.iter().map(|key| key.id.clone()).collect();
        if present.is_some() || !key_ids.is_empty() {
            admin.operators.delete_account(&call, name, key_ids).await.unwrap();
        }
        assert_eq!(ids(), others, "exactly the keys of {name} are deleted");
        if let Some(person) = present {
            self.forget_account(person);
        }
    }

    fn forget_account(&mut self, person: usize) {
        let name = self.people[person].name;
        self.people[person].role = None;
        for made in self
            .secrets
            .iter_mut()
            .filter(|made| made.kind == SecretKind::Password && made.owner == name)
        {
            made.replaced_until.get_or_insert_default();
        }
    }
}

async fn run(steps: Vec<(Index, Action)>) {
    let mut company = Company::start().await;
    for (author, action) in steps {
        company.node.clock.advance(Duration::from_secs(1));
        let authors = company.authors();
        company.take(author.get(&authors), action).await.ok();
    }
    company.check_secrets().await;
    for name in NAMES {
        company.remove(name).await;
        company.check_secrets().await;
    }
    company.node.stop_raft().await;
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_secret_of_a_removed_colleague_is_dead_or_named_and_no_other_key_is_deleted(
        steps in prop::collection::vec((any::<Index>(), actions()), 0..80),
    ) {
        tokio::runtime::Runtime::new().unwrap().block_on(run(steps));
    }
}
