//! Finds the bans that may match no client, or very many.

use portcullis_backends::user_source;
use portcullis_client::pb::v1::UserWarning;
use portcullis_model::auth::{
    AuthenticatorFeed as _, Ban, BanDoubt, ClientSelector, DeniedLogin, GLOBAL_CHAIN, KeyScope, NameKind,
    NoAuthenticator, Timestamp, UserKey, UserOwner, UserSource,
};

use super::Consequence;
use super::ban_subjects::check_count;
use super::service::SafeguardService;
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, op};
use crate::admin::chains::effective::{EffectiveChain, effective_chain};
use crate::admin::denials::topics::ClusterTopicDenial;
use crate::admin::directory::status::StatusReader;
use crate::admin::directory::twins::TwinFinder;
use crate::admin::error::AdminError;

/// A name is looked up in every namespace, so a request has only its first ones checked.
const MAX_CHECKED_NAMES: usize = 20;
/// A network with a shorter prefix is larger than that of one site.
const SITE_PREFIX_V4: u8 = 24;
const SITE_PREFIX_V6: u8 = 56;

impl SafeguardService {
    /// Call it before the bans are added, because a ban creates its namespace.
    pub fn preview_bans(
        &self,
        call: &Call<op::ChangeBans>,
        namespace: &str,
        subjects: &[ClientSelector],
    ) -> Result<Vec<Consequence>, AdminError> {
        check_count(subjects.len())?;
        let namespace = call.namespace(namespace)?;
        let is_known = namespace.is_empty()
            || call.scope.namespace.is_some()
            || self.context.store.namespaces().contains_key(&namespace);
        let of_namespace = (!is_known).then_some(BanDoubt::UnknownNamespace);
        let mut found = Vec::new();
        for subject in subjects {
            if let Some(doubt) = subject.doubt().or(of_namespace) {
                found.push(Consequence::DoubtfulBan(subject.clone(), doubt));
            }
            if let ClientSelector::Network(network) = subject {
                let of_site = if network.addr().is_ipv4() {
                    SITE_PREFIX_V4
                } else {
                    SITE_PREFIX_V6
                };
                if network.prefix_len() < of_site {
                    found.push(Consequence::WideBan {
                        network: subject.clone(),
                        bits: network.max_prefix_len() - network.prefix_len(),
                    });
                }
            }
        }
        Ok(found)
    }

    /// Warns of the built-in users that these stored bans seem to name, and that they do not cover.
    pub(in crate::admin) fn missed_users(&self, bans: &[Ban]) -> Vec<UserWarning> {
        let mut databases = Vec::new();
        for record in self.context.store.authenticators() {
            if user_source(&record).is_some() {
                let owner = UserOwner::new(&record.key, "");
                databases.push((TwinFinder::new(&self.directory, &owner, Twins::Included), owner));
            }
        }
        let mut warnings = Vec::new();
        for ban in bans {
            let mut databases = databases.iter();
            if let Some(text) = databases.find_map(|(finder, owner)| self.missed_user(ban, owner, finder)) {
                let warning = UserWarning {
                    text: text.to_owned(),
                    users: 1,
                    examples: vec![ban.subject.visible()],
                };
                warning.add_to(&mut warnings);
            }
        }
        warnings
    }

    fn missed_user(&self, ban: &Ban, database: &UserOwner, finder: &TwinFinder<'_>) -> Option<&'static str> {
        let ClientSelector::Username(name) = &ban.subject else {
            return None;
        };
        let owner = database.in_namespace(&ban.namespace);
        let key = self
            .directory
            .claimed_user(&owner, name)
            .unwrap_or_else(|| owner.user(name));
        self.directory.user_record(&key)?;
        let escapes = |key: &UserKey| {
            let mut reader = StatusReader::new(&self.directory, &key.owner());
            // Another ban counts only if it lasts as long as this one.
            reader.now = Timestamp(ban.end().0.saturating_sub(1));
            self.directory
                .user_record(key)
                .is_some_and(|user| reader.user(key.clone(), &user).ban.is_none())
        };
        if ban.spares_tenants && escapes(&key) {
            return Some("the ban leaves out tenants, so the tenant's user of this name can still log in.");
        }
        let mut twins = finder.others.iter().filter_map(|other| finder.twin_in(other, &key));
        twins.any(|twin| escapes(&twin.key)).then_some(
            "another authenticator has this user in another namespace or spelling, so the ban misses it. Ban that name too.",
        )
    }

    /// Warns of the stored bans whose name no client can have, as far as the nodes know.
    pub(super) fn bans_without_client(&self, scope: &KeyScope, bans: &[Ban]) -> Vec<UserWarning> {
        let needs_users = self.needs_user_for_each_login();
        let mut doubted = Vec::new();
        for ban in bans {
            let (kind, name, is_user_needed) = match &ban.subject {
                ClientSelector::Username(name) => (NameKind::Username, name, needs_users),
                ClientSelector::ClientId(id) => (NameKind::ClientId, id, false),
                ClientSelector::Network(_) => continue,
            };
            if (is_user_needed || ban.subject.doubt().is_some()) && !self.knows(scope, kind, name, &ban.namespace) {
                doubted.push((ban, name));
            }
        }
        let mut deletions = self.context.store.deleted_users();
        while !doubted.is_empty()
            && let Some(deleted) = deletions.next()
        {
            let is_within = |ban: &Ban| ban.namespace.is_empty() || ban.namespace == deleted.owner().namespace();
            doubted.retain(|(ban, name)| **name != deleted.user_id || !is_within(ban));
        }

        let mut warnings = Vec::new();
        for (ban, _) in doubted {
            let warning = UserWarning {
                text: "no user has this name, so check its spelling and its namespace.".to_owned(),
                users: 1,
                examples: vec![ban.subject.visible()],
            };
            warning.add_to(&mut warnings);
        }
        warnings
    }

    /// Whether each client that can log in has a built-in user with its user name.
    fn needs_user_for_each_login(&self) -> bool {
        let mut records = self.context.store.authenticators();
        records.retain(|record| !record.is_rule_source());
        let when_empty = self.context.store.settings().no_authenticator;
        let needs_user = |source: UserSource| !source.is_optional && source.id_type == NameKind::Username;
        effective_chain(&records, GLOBAL_CHAIN, when_empty) != EffectiveChain::Empty(NoAuthenticator::Allow)
            && records.iter().all(|record| user_source(record).is_some_and(needs_user))
    }

    /// A backend or a token can know any name, so this warning needs no confirmation.
    pub(in crate::admin) fn warn_of_unknown_names(&self, scope: &KeyScope, bans: &[Ban]) -> Vec<String> {
        // A doubtful name has its warning already.
        let mut checked = Vec::from_iter(bans.iter().take(MAX_CHECKED_NAMES).cloned());
        checked.retain(|ban| ban.subject.doubt().is_none());
        if self.needs_user_for_each_login() {
            return UserWarning::sentences(&self.bans_without_client(scope, &checked));
        }
        let mut warnings = Vec::new();
        for ban in checked {
            if let ClientSelector::Username(name) = &ban.subject
                && !self.knows(scope, NameKind::Username, name, &ban.namespace)
            {
                let warning = UserWarning {
                    text: "no built-in user has this name. Unless it logs in elsewhere, check its spelling.".to_owned(),
                    users: 1,
                    examples: vec![ban.subject.visible()],
                };
                warning.add_to(&mut warnings);
            }
        }
        UserWarning::sentences(&warnings)
    }

    /// Whether a built-in user or a recently denied client has this name. Without a namespace, all count that the caller may see.
    pub fn knows_name(&self, call: &Call<op::ChangeBans>, kind: NameKind, name: &str, namespace: &str) -> bool {
        self.knows(&call.scope, kind, name, namespace)
    }

    fn knows(&self, scope: &KeyScope, kind: NameKind, name: &str, namespace: &str) -> bool {
        let tenant = scope.namespace.as_deref();
        let namespace = tenant.unwrap_or(namespace);
        let is_named = |own_namespace: &str, username: &str, client_id: &str| {
            let own_name = if kind == NameKind::Username {
                username
            } else {
                client_id
            };
            own_name == name && (namespace.is_empty() || namespace == own_namespace)
        };
        let is_in_login = |login: &DeniedLogin| is_named(&login.namespace, &login.username, &login.client_id);
        let is_in_topic =
            |row: &ClusterTopicDenial| is_named(&row.denied.namespace, &row.denied.username, &row.denied.client_id);
        let logins = self.denials.find_denied_logins(tenant, is_in_login);
        let topics = self.denials.find_denied_topics(tenant, is_in_topic);
        !logins.is_empty() || !topics.is_empty() || self.has_user_named(kind, name, namespace)
    }

    fn has_user_named(&self, kind: NameKind, name: &str, namespace: &str) -> bool {
        let mut namespaces = vec![namespace.to_owned()];
        if namespace.is_empty() {
            namespaces.extend(self.context.store.namespaces().into_keys());
        }
        let mut records = self.context.store.authenticators();
        // A ban of a user name also stops a user that is looked up by its client ID.
        records.retain(|record| {
            user_source(record).is_some_and(|source| kind == NameKind::Username || source.id_type == kind)
        });
        records.iter().any(|record| {
            let claimed = self
                .directory
                .claimed_user(&UserOwner::new(&record.key, namespace), name);
            let in_each = namespaces
                .iter()
                .map(|namespace| UserOwner::new(&record.key, namespace).user(name));
            claimed
                .into_iter()
                .chain(in_each)
                .any(|user| self.directory.user_record(&user).is_some())
        })
    }
}
