//! Collects the warnings of one call, and finds the twins of its users.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use portcullis_backends::user_source;
use portcullis_client::pb::v1::UserWarning;
use portcullis_hash::saslprep;
use portcullis_model::auth::{
    AclRule, AuthenticatorFeed as _, KeyScope, NoAuthenticator, Timestamp, UserDirectory as _, UserKey, UserKind,
    UserName, UserOwner, UserRecord, UserSource,
};
use portcullis_model::text::first_chars;

use super::gap::{Gap, TwinGap};
use crate::admin::users::status::{StatusReader, UserStatus};
use crate::admin::{Admin, EffectiveChain, Target as _, effective_chain};

const MAX_NAME_CHARS: usize = 64;

/// The checks of the users of one authenticator. It reads the authenticators once, so it lives for one call.
pub(in crate::admin) struct UserCheck<'a> {
    pub(super) admin: &'a Admin,
    pub(super) scope: &'a KeyScope,
    pub(super) now: Timestamp,
    pub(super) source: UserSource,
    pub(super) is_chain_open: bool,
    reader: StatusReader<'a>,
    others: Vec<OtherDatabase<'a>>,
    /// The rules of groups, by namespace and name.
    pub(super) known_groups: HashMap<[String; 2], Arc<[AclRule]>>,
    /// The rules of client IDs, by namespace.
    pub(super) client_id_rules: HashMap<String, Vec<AclRule>>,
    pub(super) groups_without_rules: HashSet<String>,
    found: Vec<UserWarning>,
}

struct OtherDatabase<'a> {
    owner: UserOwner,
    source: UserSource,
    reader: StatusReader<'a>,
}

pub(super) struct Twin {
    pub(super) key: UserKey,
    pub(super) record: Arc<UserRecord>,
    pub(super) source: UserSource,
    /// Both users have passwords, or both have certificates.
    pub(super) has_like_credential: bool,
}

impl<'a> UserCheck<'a> {
    pub(in crate::admin) fn new(admin: &'a Admin, owner: &UserOwner, scope: &'a KeyScope) -> Self {
        let records = admin.store.authenticators();
        let mut own_source = UserSource::default();
        let mut others = Vec::new();
        for record in records.iter().filter(|record| record.key.chain == owner.chain()) {
            let Some(source) = user_source(record) else {
                continue;
            };
            if record.key.id == owner.authenticator_id() {
                own_source = source;
            } else if record.enabled {
                let owner = UserOwner::new(&record.key, "");
                let reader = StatusReader::new(admin, &owner);
                others.push(OtherDatabase { owner, source, reader });
            }
        }
        let chain = effective_chain(&records, owner.chain(), admin.store.settings().no_authenticator);
        Self {
            admin,
            scope,
            now: admin.clock.now(),
            source: own_source,
            is_chain_open: chain == EffectiveChain::Empty(NoAuthenticator::Allow),
            reader: StatusReader::new(admin, owner),
            others,
            known_groups: HashMap::new(),
            client_id_rules: HashMap::new(),
            groups_without_rules: HashSet::new(),
            found: Vec::new(),
        }
    }

    pub(in crate::admin) fn finish(self) -> Vec<UserWarning> {
        self.found
    }

    pub(in crate::admin) fn can_have_twins(&self) -> bool {
        !self.others.is_empty()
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
        self.add(&twin.key, &Gap::Twin { database, gap });
    }

    pub(super) fn can_log_in(&self, key: &UserKey, record: &UserRecord) -> bool {
        can_log_in(&self.reader, key, record)
    }

    /// The name with which a client finds this user, unless its broker must name the namespace.
    fn login_name(&self, user: &UserKey) -> Option<String> {
        let user_id = &user.user_id;
        match user.owner().namespace() {
            "" => Some(user_id.clone()),
            namespace => Some(UserName { namespace, user_id }.whole(self.source.separator?)),
        }
    }

    /// The twins that can log in now.
    pub(super) fn twins(&self, user: &UserKey) -> Vec<Twin> {
        let mut twins = Vec::new();
        for OtherDatabase { owner, source, reader } in &self.others {
            let mut key = owner.in_namespace(user.owner().namespace()).user(&user.user_id);
            if source.kind == UserKind::Scram
                && self.admin.user_record(&key).is_none()
                && let Ok(prepared) = saslprep(&user.user_id)
            {
                key.user_id = prepared.into_owned();
            }
            // Two databases can read a name such as `acme:bob` differently.
            if source.separator != self.source.separator
                && self.admin.user_record(&key).is_none()
                && let Some(sent) = self.login_name(user)
            {
                key = self
                    .admin
                    .claimed_user(owner, &sent)
                    .unwrap_or_else(|| owner.user(&sent));
            }
            if let Some(record) = self.admin.user_record(&key)
                && can_log_in(reader, &key, &record)
            {
                let has_certificates = |source: &UserSource| source.kind == UserKind::Certificate;
                twins.push(Twin {
                    key,
                    record,
                    source: *source,
                    has_like_credential: has_certificates(source) == has_certificates(&self.source),
                });
            }
        }
        twins
    }
}

/// A lock ends by itself. So does a ban with an end.
fn can_log_in(reader: &StatusReader<'_>, key: &UserKey, record: &UserRecord) -> bool {
    let user = reader.user(key.clone(), record);
    match user.ban {
        Some(ban) => ban.until.is_some() && record.blocked(reader.now).is_none(),
        None => matches!(user.status, UserStatus::Active | UserStatus::Locked),
    }
}

impl Admin {
    pub(in crate::admin) fn user_record(&self, key: &UserKey) -> Option<Arc<UserRecord>> {
        self.store.user(&key.chain, &key.authenticator, &key.user_id)
    }
}
