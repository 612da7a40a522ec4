//! Collects the warnings of one call.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use portcullis_client::pb::v1::UserWarning;
use portcullis_model::auth::{
    AclRule, AuthenticatorFeed as _, KeyScope, NoAuthenticator, Timestamp, UserKey, UserOwner, UserRecord, UserSource,
};
use portcullis_model::text::first_chars;

use super::gap::{Gap, TwinGap};
use super::quarantines::PlannedRules;
use super::service::SafeguardService;
use crate::admin::access::Target as _;
use crate::admin::access::twins::Twins;
use crate::admin::chains::effective::{EffectiveChain, effective_chain};
use crate::admin::directory::status::{StatusReader, UserStatus};
use crate::admin::directory::twins::{Twin, TwinFinder};

const MAX_NAME_CHARS: usize = 64;

/// The checks of the users of one authenticator. It reads the authenticators once, so it lives for one call.
pub(in crate::admin) struct UserCheck<'a> {
    pub(super) service: &'a SafeguardService,
    pub(super) scope: &'a KeyScope,
    pub(super) now: Timestamp,
    pub(super) source: UserSource,
    pub(super) is_chain_open: bool,
    finder: TwinFinder<'a>,
    /// The twins of the next user, as its write will leave them.
    planned_twins: Vec<(UserKey, Arc<UserRecord>)>,
    /// The twins that are deleted with the next user.
    pub(in crate::admin) deleted_twins: Vec<UserKey>,
    /// The checks see these rules instead of the stored ones.
    pub(super) planned_rules: Option<&'a PlannedRules>,
    /// The rules of groups, by namespace and name.
    pub(super) known_groups: HashMap<[String; 2], Arc<[AclRule]>>,
    /// The rules of client IDs, by namespace.
    pub(super) client_id_rules: HashMap<String, Vec<AclRule>>,
    /// Whether a group without rules has about the name of one that only denies.
    pub(super) like_denying_groups: HashMap<[String; 2], bool>,
    pub(super) groups_without_rules: HashSet<String>,
    found: Vec<UserWarning>,
}

impl<'a> UserCheck<'a> {
    pub(in crate::admin) fn new(service: &'a SafeguardService, owner: &UserOwner, scope: &'a KeyScope) -> Self {
        let records = service.context.store.authenticators();
        let finder = TwinFinder::new(&service.directory, owner, Twins::Included);
        let chain = effective_chain(
            &records,
            owner.chain(),
            service.context.store.settings().no_authenticator,
        );
        Self {
            service,
            scope,
            now: service.context.clock.now(),
            source: finder.own_source,
            is_chain_open: chain == EffectiveChain::Empty(NoAuthenticator::Allow),
            finder,
            planned_twins: Vec::new(),
            deleted_twins: Vec::new(),
            planned_rules: None,
            known_groups: HashMap::new(),
            client_id_rules: HashMap::new(),
            like_denying_groups: HashMap::new(),
            groups_without_rules: HashSet::new(),
            found: Vec::new(),
        }
    }

    pub(in crate::admin) fn finish(self) -> Vec<UserWarning> {
        self.found
    }

    pub(in crate::admin) fn can_have_twins(&self) -> bool {
        !self.finder.others.is_empty()
    }

    /// A list of names can be a wrong file with passwords, so this warning quotes none.
    pub(in crate::admin) fn add_unknown_names(&mut self, count: u64) {
        if count > 0 {
            self.add_unnamed(&Gap::NoSuchUser, count);
        }
    }

    pub(super) fn add_unnamed(&mut self, gap: &Gap, users: u64) {
        let warning = UserWarning {
            text: gap.to_string(),
            users,
            examples: Vec::new(),
        };
        warning.add_to(&mut self.found);
    }

    pub(super) fn add(&mut self, user: &UserKey, gap: &Gap) {
        let warning = UserWarning {
            text: gap.to_string(),
            users: 1,
            examples: vec![first_chars(&user.user_id, MAX_NAME_CHARS)],
        };
        warning.add_to(&mut self.found);
    }

    pub(super) fn add_twin(&mut self, twin: &Twin, gap: TwinGap) {
        let owner = twin.key.owner();
        let database = owner.is_within(self.scope).then(|| owner.authenticator_id().to_owned());
        let gap = match gap {
            TwinGap::LogsIn | TwinGap::KeepsPassword if self.is_blocked(twin) => TwinGap::Returns,
            gap => gap,
        };
        self.add(&twin.key, &Gap::Twin { database, gap });
    }

    /// This only chooses the words of a warning.
    fn is_blocked(&self, twin: &Twin) -> bool {
        let user = StatusReader::new(&self.service.directory, &twin.key.owner()).user(twin.key.clone(), &twin.record);
        !matches!(user.status, UserStatus::Active | UserStatus::Locked)
    }

    /// Until the next call, the checks see these records instead of the stored twins.
    pub(in crate::admin) fn plan_twins(&mut self, planned: Vec<(UserKey, Arc<UserRecord>)>) {
        self.planned_twins = planned;
    }

    /// All twins, also those that cannot log in now.
    pub(super) fn twins(&self, user: &UserKey) -> Vec<Twin> {
        let mut twins = Vec::new();
        for other in &self.finder.others {
            let Some(mut twin) = self.finder.twin_in(other, user) else {
                continue;
            };
            if let Some((_, planned)) = self.planned_twins.iter().find(|(key, _)| *key == twin.key) {
                twin.record = planned.clone();
            }
            if !self.deleted_twins.contains(&twin.key) {
                twins.push(twin);
            }
        }
        twins
    }
}
