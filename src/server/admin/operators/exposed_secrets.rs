//! Finds the secrets that still work, although the colleague who has seen them is gone or is no admin any more.
//!
//! Invitations and join tokens are not among them, because they end by themselves then.

use std::collections::BTreeMap;
use std::sync::Arc;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_store::{AccountRecord, Actor, Colleague, OperatorRecord, Role};

use crate::admin::access::{Call, Operation, op};
use crate::admin::handle::Admin;

/// One finding names this many sites.
const MAX_NAMED_SITES: usize = 20;

/// An operator who should no longer have a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormerAdmin {
    /// The name of an account, or the id of an API key.
    pub name: String,
    /// Otherwise the person still has an account, with a lower role.
    pub is_gone: bool,
}

impl FormerAdmin {
    /// Returns `None` while the colleague is an admin.
    fn of(colleague: &Colleague, accounts: &[Arc<AccountRecord>]) -> Option<Self> {
        let account = accounts.iter().find(|account| colleague.owns(account));
        if account.is_some_and(|account| account.role == Role::Admin) {
            return None;
        }
        Some(Self {
            name: account.map_or(&colleague.account, |account| &account.name).clone(),
            is_gone: account.is_none(),
        })
    }

    fn has_seen(&self, what: &str) -> String {
        let state = if self.is_gone {
            "is gone"
        } else {
            "is no admin any more"
        };
        format!("`{}` has seen {what}, and {state}", self.name)
    }
}

struct ExposedSecret {
    to: FormerAdmin,
    finding: Finding,
}

impl Admin {
    pub(in crate::admin) fn check_exposed_secrets(&self) -> Vec<Finding> {
        self.exposed_secrets()
            .into_iter()
            .map(|secret| secret.finding)
            .collect()
    }

    /// A sentence with advice for each secret that the owner of this account, present or former, should no longer have.
    pub fn secrets_exposed_to<O: Operation>(&self, call: &Call<O>, account: &str) -> Vec<String> {
        let mut sentences = Vec::new();
        if self.require_also(call, op::ListKeys).is_err() {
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
        if key.certificate.is_some() || key.scope.has_expired(self.clock.now()) {
            return None;
        }
        let colleague = self.colleague_behind(key);
        if let Some(former) = colleague.as_ref().and_then(|one| FormerAdmin::of(one, accounts)) {
            return Some(former);
        }
        // A person can also have had only an API key.
        let maker = key.handover().to;
        let is_account = colleague.is_some_and(|colleague| colleague.account == maker);
        let is_key = !is_account && !maker.is_empty() && maker != Actor::SYSTEM_NAME;
        if !is_key || self.store.operator(&maker).is_some() {
            return None;
        }
        Some(FormerAdmin {
            name: maker,
            is_gone: true,
        })
    }

    fn exposed_secrets(&self) -> Vec<ExposedSecret> {
        let accounts = self.accounts();
        let mut exposed = Vec::new();
        for key in self.operators() {
            exposed.extend(self.exposed_key(&key, &accounts));
            exposed.extend(self.exposed_previous_secret(&key, &accounts));
        }
        exposed.extend(
            accounts
                .iter()
                .filter_map(|account| exposed_password(account, &accounts)),
        );
        exposed.extend(self.exposed_site_tokens(&accounts));
        exposed
    }

    fn exposed_key(&self, key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Option<ExposedSecret> {
        let to = self.former_holder(key, accounts)?;
        let mut advice = format!("Delete the key, or run `portcullis operator rotate {}", key.id);
        // A broker needs the overlap to get its new secret.
        if key.role != Role::Client {
            advice.push_str(" --overlap 0s");
        }
        advice.push_str("` with another key.");
        let about = format!("API key {}", key.name);
        let finding = Finding::new(severity_of(key), "keys", &about, to.has_seen("it"), advice);
        Some(ExposedSecret { to, finding })
    }

    fn exposed_previous_secret(&self, key: &OperatorRecord, accounts: &[Arc<AccountRecord>]) -> Option<ExposedSecret> {
        key.end_of_overlap(self.clock.now())?;
        let to = FormerAdmin::of(&self.colleague_behind_previous(key)?, accounts)?;
        let advice = format!(
            "It works until the overlap ends. To end it now, run `portcullis operator rotate {}` once more.",
            key.id
        );
        let about = format!("previous secret of API key {}", key.name);
        let finding = Finding::new(severity_of(key), "keys", &about, to.has_seen("it"), advice);
        Some(ExposedSecret { to, finding })
    }

    /// One person can have installed thousands of sites, so each person gets one finding.
    fn exposed_site_tokens(&self, accounts: &[Arc<AccountRecord>]) -> Vec<ExposedSecret> {
        let now = self.clock.now();
        let mut sites_by_admin = BTreeMap::<FormerAdmin, Vec<String>>::new();
        for site in self.store.sites() {
            let mut seen_tokens = vec![(&site.key_seen_by, format!("`{}`", site.name))];
            if site.previous_key.is_some_and(|(_, until)| now < until) {
                seen_tokens.push((&site.previous_key_seen_by, format!("`{}` (previous token)", site.name)));
            }
            for (seen_by, name) in seen_tokens {
                if let Some(former) = seen_by.colleague().and_then(|one| FormerAdmin::of(one, accounts)) {
                    sites_by_admin.entry(former).or_default().push(name);
                }
            }
        }
        let exposed = |(to, sites): (FormerAdmin, Vec<String>)| {
            let found = to.has_seen(&format!("the token of {}", first_sites(sites)));
            let advice = "A token reads password hashes. Run `portcullis site rotate` for each site.";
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

fn exposed_password(account: &AccountRecord, accounts: &[Arc<AccountRecord>]) -> Option<ExposedSecret> {
    let colleague = account.password_seen_by.colleague()?;
    if colleague.owns(account) {
        return None;
    }
    let to = FormerAdmin::of(colleague, accounts)?;
    let advice = "Let its owner change the password, or delete the account.";
    let about = format!("account {}", account.name);
    let finding = Finding::new(Severity::Warning, "keys", &about, to.has_seen("its password"), advice);
    Some(ExposedSecret { to, finding })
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
