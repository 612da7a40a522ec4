//! Adds, lists and removes bans.

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::{Claim, RemoveBansResponse, UserWarning};
use portcullis_model::auth::{AuthenticatorFeed as _, Ban, ClientSelector, Feature, Timestamp, UserDirectory as _};
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;
use portcullis_store::command;
use portcullis_store::command::{BanKey, NewBan};
use tokio::task::spawn_blocking;

use super::service::BanService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::AdminError;
use crate::admin::paging::{ListPage, name_before, page_size, token_after};
use crate::admin::safeguards::Consequence;
use crate::admin::safeguards::ban_subjects::{ban_kind, check_count};

pub use portcullis_client::pb::v1::ban::Kind as BanKind;

/// The cluster has at most this many bans. Operators of namespaces are refused at half of it, so that they cannot keep others from banning.
const MAX_BANS: u64 = 1_000_000;
const MAX_REASON_BYTES: usize = 256;

#[derive(Debug)]
pub struct AddedBans {
    /// The bans as they are stored.
    pub bans: Vec<Ban>,
    pub revision: u64,
    pub warnings: Vec<String>,
    /// A ban looks like a mistake.
    pub is_doubtful: bool,
}

impl AddedBans {
    pub fn claim(&self) -> Claim {
        let named = |ban: &Ban| pb::Ban {
            kind: ban_kind(&ban.subject).into(),
            value: ban.subject.to_string(),
            namespace: ban.namespace.clone(),
            ..pb::Ban::default()
        };
        Claim {
            bans: self.bans.iter().map(named).collect(),
            ..Claim::default()
        }
    }
}

/// Empty fields match every ban.
#[derive(Clone, Debug, Default)]
pub struct BanFilter {
    pub namespace: String,
    pub kind: BanKind,
    pub contains: String,
}

impl BanFilter {
    fn matches(&self, ban: &Ban) -> bool {
        let has_kind = self.kind == BanKind::Unspecified || self.kind == ban_kind(&ban.subject);
        has_kind && ban.subject.to_string().contains(&self.contains)
    }
}

impl BanService {
    /// The bans that have not expired, as this node has them.
    pub async fn list_bans(
        &self,
        call: &Call<op::ListBans>,
        filter: BanFilter,
        size: i32,
        token: &str,
    ) -> Result<ListPage<Ban>, AdminError> {
        let mut violations = Vec::new();
        let size = page_size(size, &mut violations);
        let after = name_before(token, &mut violations);
        AdminError::unless_empty(violations)?;
        let namespace = call.namespace(&filter.namespace)?;
        let store = self.context.store.clone();
        let now = self.context.clock.now();
        let read = spawn_blocking(move || {
            let mut page = ListPage {
                items: Vec::new(),
                next_page_token: String::new(),
            };
            let mut last = String::new();
            let namespace = non_empty(namespace.as_str());
            store.visit_bans(namespace, &after, |position, ban| {
                if !ban.is_active(now) || !filter.matches(&ban) {
                    return true;
                }
                if page.items.len() == size {
                    page.next_page_token = token_after(&last);
                    return false;
                }
                position.clone_into(&mut last);
                page.items.push(ban);
                true
            });
            page
        });
        read.await
            .map_err(|error| AdminError::Internal(format!("cannot read the bans: {error}")))
    }

    /// Whether a ban names a built-in user without a namespace, in a cluster with tenants. Their namesakes are other devices.
    pub fn names_own_user(&self, call: &Call<op::ChangeBans>, namespace: &str, subject: &ClientSelector) -> bool {
        let ClientSelector::Username(name) = subject else {
            return false;
        };
        if !namespace.is_empty() || call.scope.namespace.is_some() || !self.context.store.has(Feature::SparingBans) {
            return false;
        }
        let records = self.context.store.authenticators();
        let has_user = records
            .iter()
            .any(|record| self.context.store.has_user(&record.key.chain, &record.key.id, name));
        has_user && !self.context.store.namespaces().is_empty()
    }

    pub fn records_ban_files(&self) -> bool {
        self.context.store.has(Feature::BanFiles)
    }

    /// Adds or extends bans. `only_new` refuses bans that exist and have not expired.
    pub async fn add_bans(
        &self,
        call: &Call<op::ChangeBans>,
        namespace: &str,
        bans: Vec<NewBan>,
        only_new: bool,
    ) -> Result<AddedBans, AdminError> {
        self.add_bans_of_file(call, namespace, bans, only_new, String::new())
            .await
    }

    /// Works like [`Self::add_bans`]. `file_of` is the chain whose file has the bans, or empty.
    pub async fn add_bans_of_file(
        &self,
        call: &Call<op::ChangeBans>,
        namespace: &str,
        bans: Vec<NewBan>,
        only_new: bool,
        file_of: String,
    ) -> Result<AddedBans, AdminError> {
        let namespace = call.namespace(namespace)?;
        let now = self.context.clock.now();
        check_count(bans.len())?;
        for ban in &bans {
            check_ban(ban, now)?;
        }
        if !namespace.is_empty() && bans.iter().any(|ban| ban.spares_tenants) {
            return Err(AdminError::invalid("spares_tenants", "excludes a namespace"));
        }
        self.context.require_finalised("bans need", ReadFor::Change).await?;
        let limit = if call.scope.namespace.is_some() {
            MAX_BANS / 2
        } else {
            MAX_BANS
        };
        if self.context.store.ban_count() >= limit {
            return Err(AdminError::Precondition(format!(
                "the cluster has {limit} bans: remove some, or ban networks instead"
            )));
        }

        // Only the warning of an unknown namespace depends on the state, so other bans do not wait.
        if !namespace.is_empty() && !self.context.store.namespaces().contains_key(&namespace) {
            self.context.catch_up_for_warnings().await;
        }
        let subjects: Vec<_> = bans.iter().map(|ban| ban.subject.clone()).collect();
        let consequences = self.safeguards.preview_bans(call, &namespace, &subjects)?;
        let command = command::AddBans {
            namespace: namespace.clone(),
            bans: bans.clone(),
            only_new,
            file_of: if self.records_ban_files() {
                file_of
            } else {
                String::new()
            },
        };
        let revision = self.context.write(&call.options, command).await?.revision;

        // The store keeps an earlier ban that lasts longer.
        let as_stored = |draft: NewBan| match self.context.store.ban(&namespace, &draft.subject) {
            Some(stored) => stored,
            None => Ban {
                namespace: namespace.clone(),
                subject: draft.subject,
                until: draft.until,
                reason: draft.reason,
                created_at: now,
                created_by: call.options.by.name().to_owned(),
                spares_tenants: draft.spares_tenants,
                tenants_until: None,
                files_of: Vec::new(),
            },
        };
        let bans: Vec<_> = bans.into_iter().map(as_stored).collect();
        let mut warnings = Consequence::sentences(&consequences);
        warnings.extend(self.safeguards.warn_of_unknown_names(&call.scope, &bans));
        warnings.extend(UserWarning::sentences(&self.safeguards.missed_users(&bans)));
        let is_doubtful = consequences
            .iter()
            .any(|one| matches!(one, Consequence::DoubtfulBan(..)));
        Ok(AddedBans {
            bans,
            revision,
            warnings,
            is_doubtful,
        })
    }

    pub async fn remove_bans(
        &self,
        call: &Call<op::ChangeBans>,
        namespace: &str,
        subjects: Vec<ClientSelector>,
    ) -> Result<RemoveBansResponse, AdminError> {
        let namespace = call.namespace(namespace)?;
        check_count(subjects.len())?;
        self.context.require_finalised("bans need", ReadFor::Change).await?;
        let bans = subjects
            .into_iter()
            .map(|subject| BanKey {
                namespace: namespace.clone(),
                subject,
            })
            .collect();
        let command = command::RemoveBans {
            bans,
            only_expired: false,
        };
        let outcome = self.context.write(&call.options, command).await?;
        let removed = outcome
            .reply
            .ok_or_else(|| already_applied(&call.options, outcome.revision))?;
        Ok(RemoveBansResponse {
            removed: removed.count,
            revision: outcome.revision,
        })
    }
}

fn check_ban(ban: &NewBan, now: Timestamp) -> Result<(), Violation> {
    if ban.until.is_some_and(|end| end <= now) {
        return Err(Violation::new("until", "must be in the future"));
    }
    if ban.reason.len() > MAX_REASON_BYTES || ban.reason.contains(char::is_control) {
        let why = "must have at most 256 bytes, and no control characters";
        return Err(Violation::new("reason", why));
    }
    Ok(())
}
