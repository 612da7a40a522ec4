//! Finds the secrets that still work, although the colleague who has seen them is gone or is no admin any more.
//!
//! Invitations and join tokens are not among them, because they end by themselves then.

use std::collections::BTreeMap;
use std::sync::Arc;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_store::{AccountRecord, Actor, Colleague, KeyHandover, OperatorRecord, Role, SeenBy};

use super::makers::{RecordedMakers, creation_of};
use super::service::OperatorService;
use crate::admin::access::{Call, Operation, op};

/// One finding names this many sites.
const MAX_NAMED_SITES: usize = 20;

/// An operator who should no longer have a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormerAdmin {
    /// The name of an account, or the id of an API key.
    pub name: String,
    pub departure: Departure,
    /// The secret was made by this other account, to which the operator had the password, or by this key, which descends from it.
    signed_in_as: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Departure {
    LowerRole,
    DeletedAccount,
    /// Another person has an account with the same name by now.
    ReplacedAccount,
    DeletedKey,
}

impl FormerAdmin {
    /// Returns `None` while the colleague is an admin, and so are all who could sign in as that colleague.
    fn behind(colleague: &Colleague, accounts: &[Arc<AccountRecord>]) -> Option<Self> {
        if let Some(former) = Self::of(colleague, accounts) {
            return Some(former);
        }
        let other = colleague
            .with_password
            .iter()
            .find_map(|other| Self::of(other, accounts))?;
        Some(Self {
            signed_in_as: Some(colleague.account.clone()),
            ..other
        })
    }

    fn of(colleague: &Colleague, accounts: &[Arc<AccountRecord>]) -> Option<Self> {
        let own = accounts.iter().find(|account| colleague.owns(account));
        let is_name_used = accounts
            .iter()
            .any(|account| account.name.eq_ignore_ascii_case(&colleague.account));
        let departure = match own {
            Some(account) if account.role == Role::Admin => return None,
            Some(_) => Departure::LowerRole,
            None if is_name_used => Departure::ReplacedAccount,
            None => Departure::DeletedAccount,
        };
        Some(Self {
            name: own.map_or(&colleague.account, |account| &account.name).clone(),
            departure,
            signed_in_as: None,
        })
    }

    const fn deleted_key(id: String, through: Option<String>) -> Self {
        Self {
            name: id,
            departure: Departure::DeletedKey,
            signed_in_as: through,
        }
    }

    fn has_seen(&self, what: &str) -> String {
        let name = &self.name;
        let seen = match &self.signed_in_as {
            Some(account) => format!("can have seen {what} with the password of `{account}`"),
            None => format!("has seen {what}"),
        };
        match self.departure {
            Departure::LowerRole => format!("`{name}` {seen}, and is no admin any more"),
            Departure::DeletedAccount => format!("`{name}` {seen}, and is gone"),
            Departure::ReplacedAccount => format!("an earlier account with the name `{name}` {seen}, and is gone"),
            Departure::DeletedKey => match &self.signed_in_as {
                Some(key) => format!("the API key `{name}` can have made {what} through `{key}`, and is gone"),
                None => format!("the API key `{name}` has made {what}, and is gone"),
            },
        }
    }
}

struct ExposedSecret {
    to: FormerAdmin,
    finding: Finding,
}

impl OperatorService {
    pub(in crate::admin) fn check_exposed_secrets(&self) -> Vec<Finding> {
        self.exposed_secrets()
            .into_iter()
            .map(|secret| secret.finding)
            .collect()
    }

    /// A sentence with advice for each secret that the owner of this account, present or former, should no longer have.
    pub fn secrets_exposed_to<O: Operation>(&self, call: &Call<O>, account: &str) -> Vec<String> {
        let mut sentences = Vec::new();
        if self.context.require_also(call, op::ListKeys).is_err() {
            return sentences;
        }
        for ExposedSecret { to, finding } in self.exposed_secrets() {
            if to.name.eq_ignore_ascii_case(account) {
                sentences.push(format!("{}: {}. {}", finding.about, finding.found, finding.advice));
            }
        }
        sentences
    }

    /// The operator who has seen the present secret of a key, and should no longer have it.
    pub(crate) fn former_holder(&self, key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Option<FormerAdmin> {
        if key.certificate.is_some() || key.scope.has_expired(self.context.clock.now()) {
            return None;
        }
        self.former_admin(self.key_holders.colleague_behind(key), key.handover(), accounts)
    }

    /// `maker` is the account or the API key that has made a secret. A person can also have had only such a key.
    fn former_admin(
        &self,
        colleague: Option<Colleague>,
        maker: KeyHandover,
        accounts: &[Arc<AccountRecord>],
    ) -> Option<FormerAdmin> {
        if let Some(former) = colleague.as_ref().and_then(|one| FormerAdmin::behind(one, accounts)) {
            return Some(former);
        }
        let is_account = colleague.is_some_and(|colleague| colleague.account == maker.to);
        let is_key = !is_account && !maker.to.is_empty() && maker.to != Actor::SYSTEM_NAME;
        if is_key && self.context.store.operator(&maker.to).is_none() {
            return Some(FormerAdmin::deleted_key(maker.to, None));
        }
        self.former_key(maker)
    }

    fn former_key(&self, maker: KeyHandover) -> Option<FormerAdmin> {
        let deleted = self.deleted_key_behind(maker.clone())?;
        let through = self.context.store.operator(&maker.to).map(|key| key.name.clone());
        Some(FormerAdmin::deleted_key(deleted, through))
    }

    fn exposed_secrets(&self) -> Vec<ExposedSecret> {
        let accounts = self.accounts();
        let mut exposed = Vec::new();
        for key in self.operators() {
            exposed.extend(self.exposed_key(&key, &accounts));
            exposed.extend(self.exposed_previous_secret(&key, &accounts));
        }
        let makers = self.recorded_makers();
        for account in &accounts {
            let password = self.exposed_password(account, &accounts, &makers);
            exposed.extend(password.or_else(|| self.account_of_deleted_key(account)));
        }
        exposed.extend(self.exposed_site_tokens(&accounts, &makers));
        exposed
    }

    fn exposed_password(
        &self,
        account: &AccountRecord,
        accounts: &[Arc<AccountRecord>],
        makers: &RecordedMakers,
    ) -> Option<ExposedSecret> {
        let others = Colleague::knowing_password_of(account);
        let colleague = others.iter().find_map(|other| FormerAdmin::of(other, accounts));
        let to = colleague.or_else(|| self.former_key(makers.of_password(account)?))?;
        let advice = "Let its owner change the password, or delete the account.";
        let about = format!("account {}", account.name);
        let finding = Finding::new(Severity::Warning, "keys", &about, to.has_seen("its password"), advice);
        Some(ExposedSecret { to, finding })
    }

    /// The holder of the key can have chosen the password as the owner of the account. No change rules that out, so this is only a note.
    fn account_of_deleted_key(&self, account: &AccountRecord) -> Option<ExposedSecret> {
        let to = self
            .former_key(creation_of(account))
            .filter(|_| !account.lacks_password)?;
        let advice = "Delete the account unless you know its owner.";
        let about = format!("account {}", account.name);
        let finding = Finding::new(Severity::Ok, "keys", &about, to.has_seen("it"), advice);
        Some(ExposedSecret { to, finding })
    }

    fn exposed_key(&self, key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Option<ExposedSecret> {
        let to = self.former_holder(key, accounts)?;
        let mut advice = format!("Delete the key, or run `portcullis operator rotate {}", key.id);
        // A broker needs the overlap to get its new secret.
        if key.role != Role::Client {
            advice.push_str(" --overlap 0s");
        }
        advice.push_str("` with a key that has no such finding.");
        let about = format!("API key {}", key.name);
        let finding = Finding::new(severity_of(key), "keys", &about, to.has_seen("it"), advice);
        Some(ExposedSecret { to, finding })
    }

    fn exposed_previous_secret(&self, key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Option<ExposedSecret> {
        key.end_of_overlap(self.context.clock.now())?;
        let colleague = self.key_holders.colleague_behind_previous(key);
        // Without a record, the secret counts as the first one of the key.
        let to = if key.previous_seen_by == SeenBy::NotRecorded {
            self.former_admin(colleague, key.creation(), accounts)?
        } else {
            FormerAdmin::behind(&colleague?, accounts)?
        };
        let advice = format!(
            "It works until the overlap ends. To end it now, run `portcullis operator rotate {}` once more.",
            key.id
        );
        let about = format!("previous secret of API key {}", key.name);
        let finding = Finding::new(severity_of(key), "keys", &about, to.has_seen("it"), advice);
        Some(ExposedSecret { to, finding })
    }

    /// One person can have installed thousands of sites, so each person gets one finding.
    fn exposed_site_tokens(&self, accounts: &[Arc<AccountRecord>], makers: &RecordedMakers) -> Vec<ExposedSecret> {
        let now = self.context.clock.now();
        let mut sites_by_admin = BTreeMap::<FormerAdmin, Vec<String>>::new();
        for site in self.context.store.sites() {
            let mut seen_tokens = vec![(&site.key_seen_by, format!("`{}`", site.name))];
            if site.previous_key.is_some_and(|(_, until)| now < until) {
                seen_tokens.push((&site.previous_key_seen_by, format!("`{}` (previous token)", site.name)));
            }
            for (age, (seen_by, name)) in seen_tokens.into_iter().enumerate().filter(|_| site.key.is_some()) {
                let colleague = seen_by.colleague().and_then(|one| FormerAdmin::behind(one, accounts));
                if let Some(former) = colleague.or_else(|| self.former_key(makers.of_token(&site, age)?)) {
                    sites_by_admin.entry(former).or_default().push(name);
                }
            }
        }
        let exposed = |(to, sites): (FormerAdmin, Vec<String>)| {
            let found = to.has_seen(&format!("the token of {}", first_sites(sites)));
            let advice = "A token reads password hashes. Run `portcullis site rotate` for each site. The previous token works for \
                another day, unless you add `--overlap 0s`.";
            let finding = Finding::new(Severity::Warning, "keys", "tokens of sites", found, advice);
            ExposedSecret { to, finding }
        };
        sites_by_admin.into_iter().map(exposed).collect()
    }
}

/// The key of a broker outlives its creator as a rule, and changes nothing. So it gets only a note.
fn severity_of(key: &OperatorRecord) -> Severity {
    if key.role == Role::Client {
        Severity::Ok
    } else {
        Severity::Warning
    }
}

fn first_sites(mut names: Vec<String>) -> String {
    let others = names.len().saturating_sub(MAX_NAMED_SITES);
    names.truncate(MAX_NAMED_SITES);
    let listed = names.join(", ");
    if others == 0 {
        return listed;
    }
    format!("{listed} and {others} more")
}
