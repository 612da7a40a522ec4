//! A site never allows more than its centre did at the copied state, and it allows less only for a reason that this file names.
//! `docs/sites.md` has the reasons on which an operator can act.
//!
//! The other runs tie the centre to the reference model. Here its changes wait until the site copies, so both always have one state.
//! Each client that the site admits also logs in at the centre, and then both are asked about it.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{AuthenticatorFeed as _, Clock as _, Reason, UserDirectory as _, UserKey};
use portcullis_store::NEWEST_VERSION;
use portcullis_store::sites::{SiteScope, SiteTerms};
use tempfile::TempDir;

use super::commands::{make_change, proof};
use super::comparison::allowed_topics;
use super::site_copy::SiteCopier;
use super::steps::{Change, Credential, Dice, GROUP, Step};
use super::{STEPS_IN_RUN, number_from};
use crate::admin::limits_of_copy;
use crate::login::LoginCaches;
use crate::login::tests::node::{Names, TestNode};
use crate::permissions::{Asker, PastLogin};

const MAX_CLIENTS: usize = 12;
const DAY: Duration = Duration::from_secs(24 * 3600);

/// How often the runs have reached each case.
#[derive(Debug, Default)]
struct Counts {
    allowed_by_both: u64,
    denied_by_both: u64,
    outside_scope: u64,
    without_secret: u64,
    with_topics: u64,
    cut_off: u64,
    breaks: u64,
}

/// A client with its logins on both sides.
struct Client {
    names: Names,
    at_site: PastLogin,
    at_centre: PastLogin,
    /// The site has had a reason to allow less since the login.
    was_limited: bool,
}

struct SiteAndCentre<'a> {
    centre: TestNode,
    site: TestNode,
    copier: SiteCopier,
    /// The centre remembers only the logins that the site has allowed. The others use these caches.
    spare_caches: Arc<LoginCaches>,
    _spare_folder: TempDir,
    waiting: Vec<Change>,
    /// The names of the deleted users that the site did not have.
    deleted_elsewhere: Vec<String>,
    clients: Vec<Client>,
    counts: &'a mut Counts,
}

impl<'a> SiteAndCentre<'a> {
    fn new(terms: SiteTerms, counts: &'a mut Counts) -> Self {
        let centre = TestNode::new(NEWEST_VERSION);
        let site = TestNode::new(NEWEST_VERSION);
        let spare_folder = TempDir::new().unwrap();
        Self {
            copier: SiteCopier::new(&centre.store, &site, terms),
            spare_caches: Arc::new(centre.start_caches(&spare_folder)),
            _spare_folder: spare_folder,
            centre,
            site,
            waiting: Vec::new(),
            deleted_elsewhere: Vec::new(),
            clients: Vec::new(),
            counts,
        }
    }

    const fn scope(&self) -> &SiteScope {
        &self.copier.site.terms.scope
    }

    /// Sets both clocks to one whole second, in which a token names its expiry.
    fn advance(&self, time: Duration) -> Duration {
        let clocks = [&self.centre.clock, &self.site.clock];
        let latest = clocks.iter().map(|clock| clock.now().0).max().unwrap();
        let now = Duration::from_secs(latest / 1000 + 1) + time;
        for clock in clocks {
            clock.advance(now.saturating_sub(Duration::from_millis(clock.now().0)));
        }
        now
    }

    /// The broker of a site is like a broker of the centre that has the site's chain and tenant.
    fn at_centre(&self, names: &Names) -> Names {
        let mut names = names.clone();
        names.listener.clone_from(&self.scope().chain);
        if let Some(tenant) = &self.scope().namespace {
            names.operator.clone_from(tenant);
            names.namespace.clone_from(tenant);
        }
        names
    }

    /// The centre tells brokers apart by their keys, so a tenant's site has only one.
    fn at_site(&self, names: &Names) -> Names {
        let mut names = names.clone();
        if self.scope().namespace.is_some() {
            "one".clone_into(&mut names.operator);
        }
        names
    }

    fn lacks_users(&self) -> bool {
        !self.site.store.site_limits().unwrap().lacking_users.is_empty()
    }

    /// Whether this authenticator has users outside the scope, or `site get` warns that its clients do not get to it.
    fn is_announced(&self, authenticator: &str) -> bool {
        let mut ids = self.site.store.site_limits().unwrap().lacking_users.clone();
        for limit in limits_of_copy(&self.site.store) {
            ids.push(limit.id);
            ids.extend(limit.blocked);
        }
        ids.iter().any(|id| id == authenticator)
    }

    fn lacks_secret(&self) -> bool {
        self.scope().chain == "global" && self.copier.site.terms.secrets_of.is_empty()
    }

    /// The centre has another chain for this listener, or one that is open.
    fn lacks_chain(&self) -> bool {
        let mut all = self.centre.store.authenticators().into_iter();
        !all.any(|record| record.key.chain == self.scope().chain && record.enabled && !record.is_rule_source())
    }

    async fn take(&mut self, step: &Step, dice: &mut Dice) -> Result<(), String> {
        let now = self.advance(Duration::ZERO);
        match step {
            Step::LogIn(_, names, credential) => self.log_in(&self.at_site(names), credential, now).await?,
            Step::Change(change) => {
                self.waiting.push(change.clone());
                if dice.one_in(2) {
                    return Ok(());
                }
                self.copy(dice, now).await?;
            }
            Step::Wait(time) => {
                let is_long = *time > Duration::from_secs(3600);
                self.advance(if is_long { DAY } else { *time });
                if is_long {
                    self.deleted_elsewhere.clear();
                }
            }
            // Both forget their logins.
            Step::Restart => {
                self.centre.start_again();
                self.site.start_again();
            }
            Step::ReplaceKeyAfterCompromise | Step::Restore | Step::BackUp => {
                let groups = &mut self.copier.site.terms.scope.groups;
                *groups = Vec::from_iter(groups.is_empty().then(|| GROUP.to_owned()));
                self.copy(dice, now).await?;
            }
            Step::Fault(_) | Step::Copy { .. } | Step::QuietRounds => return Ok(()),
        }
        self.compare_clients()?;
        // A stranger, of which a broker has only the names.
        let stranger = Names {
            client_id: "stranger".to_owned(),
            ..self.at_site(&dice.names())
        };
        self.compare_stranger(&stranger)
    }

    /// The centre changes between the pages, and the site restarts between them.
    async fn copy(&mut self, dice: &mut Dice, now: Duration) -> Result<(), String> {
        for change in std::mem::take(&mut self.waiting) {
            let before = self.copier.users_of_centre();
            make_change(&self.centre, &change, now).await;
            let after = self.copier.users_of_centre();
            let is_at_site = |user: &UserKey| {
                self.site
                    .store
                    .has_user(&user.chain, &user.authenticator, &user.user_id)
            };
            let unseen = before
                .into_iter()
                .filter(|user| !after.contains(user) && !is_at_site(user));
            let unseen: Vec<_> = unseen.map(|user| user.user_id).collect();
            self.deleted_elsewhere.extend(unseen);
            if dice.one_in(2) || self.site.store.copied_chain().is_none() {
                continue;
            }
            let before = self.answers_of_site();
            if !self.copier.copy_page(&self.site) {
                self.counts.breaks += 1;
                if self.answers_of_site() != before {
                    return Err("a staged change has changed an answer".to_owned());
                }
            }
            self.note_limits().await;
            if dice.one_in(3) {
                self.copier.restart(&self.site.store);
            }
        }
        self.copier.copy_all(&self.site);
        self.note_limits().await;
        self.advance(Duration::ZERO);
        Ok(())
    }

    /// The site stops following. Its clients keep their topics, and new logins still compare with the centre as before.
    async fn unfollow(&mut self, dice: &mut Dice) -> Result<(), String> {
        let before = self.answers_of_site();
        self.site.write(portcullis_store::command::Unfollow);
        if self.answers_of_site() != before {
            return Err("`unfollow` has changed the topics of a client".to_owned());
        }
        for _ in 0..STEPS_IN_RUN / 3 {
            let step = dice.step();
            if matches!(step, Step::LogIn(..) | Step::Wait(_) | Step::Restart) {
                let taken = self.take(&step, dice).await;
                taken.map_err(|difference| format!("after `unfollow`, at {step:?}: {difference}"))?;
            }
        }
        Ok(())
    }

    async fn note_limits(&mut self) {
        self.centre.wait_until_open().await;
        self.site.wait_until_open().await;
        let is_limited = self.lacks_users() || self.lacks_chain();
        for client in &mut self.clients {
            client.was_limited |= is_limited;
        }
    }

    fn answers_of_site(&self) -> Vec<Vec<&'static str>> {
        let answer = |client: &Client| topics(&self.site, &client.names, &client.at_site);
        self.clients.iter().map(answer).collect()
    }

    async fn log_in(&mut self, names: &Names, credential: &Credential, now: Duration) -> Result<(), String> {
        let proof = proof(credential, now);
        let central_names = self.at_centre(names);
        if self.site.chain_of(names).is_none() {
            let has_other_tenant = !names.namespace.is_empty() && central_names.namespace != names.namespace;
            if has_other_tenant || self.lacks_chain() {
                return Ok(());
            }
            return Err("the site does not decide".to_owned());
        }
        let reason = match self.site.log_in(names, &proof).await {
            Ok(connection) => {
                let central = self.centre.log_in(&central_names, &proof).await;
                let central = central.map_err(|reason| format!("the site allows, and the centre says {reason:?}"))?;
                self.counts.allowed_by_both += 1;
                self.clients.push(Client {
                    names: names.clone(),
                    at_site: connection.session,
                    at_centre: central.session,
                    was_limited: self.lacks_users(),
                });
                if self.clients.len() > MAX_CLIENTS {
                    self.clients.remove(0);
                }
                return Ok(());
            }
            Err(reason) => reason,
        };

        std::mem::swap(&mut self.centre.caches, &mut self.spare_caches);
        let central = self.centre.log_in(&central_names, &proof).await;
        std::mem::swap(&mut self.centre.caches, &mut self.spare_caches);
        let Ok(central) = central else {
            self.counts.denied_by_both += 1;
            return Ok(());
        };
        let names_tenant = !names.namespace.is_empty() || names.username.contains(':');
        let lacks_tenants = self.scope().is_partial() && self.scope().namespace.is_none();
        let is_announced = self.is_announced(&central.authenticator);
        let can_be_outside = self.lacks_users() && is_announced || names_tenant && lacks_tenants;
        match reason {
            _ if self.lacks_chain() => {}
            // SCRAM gives an unknown name a challenge too.
            Reason::UnknownUser | Reason::ScramBadProof | Reason::CertificateNameMismatch if can_be_outside => {
                self.counts.outside_scope += 1
            }
            // The site must assume that the name is that of a tenant's user, so a ban of its second part applies.
            Reason::Banned if names_tenant && lacks_tenants => self.counts.outside_scope += 1,
            Reason::BackendUnavailable if self.lacks_secret() && (is_announced || can_be_outside) => {
                self.counts.without_secret += 1
            }
            _ => return Err(format!("the centre allows, and the site says {reason:?}")),
        }
        Ok(())
    }

    fn compare_clients(&mut self) -> Result<(), String> {
        for client in &self.clients {
            let central_names = self.at_centre(&client.names);
            let at_site = topics(&self.site, &client.names, &client.at_site);
            let at_centre = topics(&self.centre, &central_names, &client.at_centre);
            let difference = |how: &str, site: &[&str], centre: &[&str]| {
                let names = &client.names;
                Err(format!(
                    "{how}, {names:?} may use {site:?} at the site, and {centre:?} at the centre"
                ))
            };
            if !is_within(&at_site, &at_centre) || !client.was_limited && at_site != at_centre {
                return difference("with its ticket", &at_site, &at_centre);
            }
            if self.site.chain_of(&client.names).is_some() {
                let is_cut_off = |node: &TestNode, names, past| node.permissions(Asker::Watcher, names, past).cut_off();
                let central = is_cut_off(&self.centre, &central_names, &client.at_centre);
                if central.is_some() && is_cut_off(&self.site, &client.names, &client.at_site).is_none() {
                    return Err(format!("only the centre disconnects {:?}: {central:?}", client.names));
                }
                self.counts.cut_off += u64::from(central.is_some());
            }
            self.counts.with_topics += u64::from(!at_site.is_empty());

            // Without a ticket, a client that is cut off counts as the namesake that has logged in after it.
            let by_names = topics(&self.site, &client.names, &PastLogin::default());
            let mut limit = topics(&self.centre, &central_names, &PastLogin::default());
            for namesake in self
                .clients
                .iter()
                .filter(|other| self.at_centre(&other.names) == central_names)
            {
                limit.extend(topics(&self.centre, &central_names, &namesake.at_centre));
            }
            if !is_within(&by_names, &limit) && !self.has_deleted_namesake(&central_names) {
                return difference("by its names", &by_names, &limit);
            }
        }
        Ok(())
    }

    fn compare_stranger(&self, names: &Names) -> Result<(), String> {
        let central_names = self.at_centre(names);
        let at_site = topics(&self.site, names, &PastLogin::default());
        let at_centre = topics(&self.centre, &central_names, &PastLogin::default());
        if is_within(&at_site, &at_centre) || self.has_deleted_namesake(&central_names) {
            return Ok(());
        }
        Err(format!(
            "{names:?} may use {at_site:?} at the site, and {at_centre:?} at the centre"
        ))
    }

    /// For a day, the centre refuses the name of a deleted user. A site that has never had the user has no client of it.
    fn has_deleted_namesake(&self, names: &Names) -> bool {
        self.deleted_elsewhere.iter().any(|name| names.username.ends_with(name))
    }
}

fn topics(node: &TestNode, names: &Names, past: &PastLogin) -> Vec<&'static str> {
    match node.chain_of(names) {
        Some(_) => allowed_topics(node, Asker::Broker, names, past),
        None => Vec::new(),
    }
}

fn is_within(topics: &[&str], limit: &[&str]) -> bool {
    topics.iter().all(|topic| limit.contains(topic))
}

/// Twelve seeds in a row have each kind of scope.
fn terms(seed: u64) -> SiteTerms {
    let kind = seed % 4;
    SiteTerms {
        scope: SiteScope {
            chain: if seed % 3 == 2 { "plant" } else { "global" }.to_owned(),
            namespace: (kind >= 2).then(|| "acme".to_owned()),
            groups: Vec::from_iter((kind % 2 == 1).then(|| GROUP.to_owned())),
        },
        secrets_of: Vec::from_iter((seed % 5 != 4).then(|| "tokens".to_owned())),
        max_offline_ms: u64::MAX,
    }
}

#[tokio::test]
async fn a_site_never_allows_more_than_its_centre() {
    let first = number_from("PORTCULLIS_MODEL_SEED", 0);
    let mut counts = Counts::default();
    for seed in first..first + number_from("PORTCULLIS_MODEL_RUNS", 12) {
        let mut dice = Dice::new(seed);
        let mut pair = SiteAndCentre::new(terms(seed), &mut counts);
        let mut steps = dice.first_steps();
        for step in &steps {
            if let Step::Change(change) = step {
                pair.waiting.push(change.clone());
            }
        }
        pair.copy(&mut dice, pair.advance(Duration::ZERO)).await.unwrap();
        for _ in 0..STEPS_IN_RUN {
            steps.push(dice.step());
            if let Err(difference) = pair.take(steps.last().unwrap(), &mut dice).await {
                steps.iter().for_each(|step| println!("{step:?}"));
                panic!(
                    "seed {seed} with {:?}, after the steps above: {difference}",
                    pair.scope()
                );
            }
        }
        assert_eq!(
            pair.unfollow(&mut dice).await,
            Ok(()),
            "seed {seed} with {:?}",
            pair.scope()
        );
    }
    println!("{counts:?}");
    let logins = [
        counts.allowed_by_both,
        counts.denied_by_both,
        counts.outside_scope,
        counts.without_secret,
    ];
    let others = [counts.with_topics, counts.cut_off, counts.breaks];
    assert!(
        logins.into_iter().chain(others).all(|count| count >= 5),
        "the steps no longer reach each kind of answer: {counts:?}"
    );
}
