//! Finds the bans that may match no client, or very many.

use portcullis_backends::user_source;
use portcullis_client::pb::v1::UserWarning;
use portcullis_model::auth::{AuthenticatorFeed as _, Ban, BanDoubt, ClientSelector, DeniedLogin, NameKind, UserOwner};

use super::Consequence;
use crate::admin::bans::check_count;
use crate::admin::{Admin, AdminError, Call, ClusterTopicDenial, UserStatus, op};

/// A name is looked up in every namespace, so a request has only its first ones checked.
const MAX_CHECKED_NAMES: usize = 20;
/// A network with a shorter prefix is larger than that of one site.
const SITE_PREFIX_V4: u8 = 24;
const SITE_PREFIX_V6: u8 = 56;

impl Admin {
    /// Call it before the bans are added, because a ban creates its namespace.
    pub fn preview_bans(
        &self,
        call: &Call<op::ChangeBans>,
        namespace: &str,
        subjects: &[ClientSelector],
    ) -> Result<Vec<Consequence>, AdminError> {
        check_count(subjects.len())?;
        let namespace = call.namespace(namespace)?;
        let is_known =
            namespace.is_empty() || call.scope.namespace.is_some() || self.store.namespaces().contains_key(&namespace);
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

    /// A warning if a ban spares tenants, although a login reads its name as that of a tenant's user.
    pub(in crate::admin) fn spared_user(&self, ban: &Ban) -> Option<UserWarning> {
        let ClientSelector::Username(name) = &ban.subject else {
            return None;
        };
        if !ban.spares_tenants {
            return None;
        }
        let key = self.claimed_user_in(None, "", name)?;
        let user = self.local_user(&key.owner(), &key.user_id).ok()?;
        matches!(user.status, UserStatus::Active | UserStatus::Locked).then(|| UserWarning {
            text: "the ban leaves out tenants, so the tenant's user of this name can still log in.".to_owned(),
            users: 1,
            examples: vec![ban.subject.visible()],
        })
    }

    /// A backend or a token can know any name, so this warning needs no confirmation.
    pub(in crate::admin) fn warn_of_unknown_names(
        &self,
        call: &Call<op::ChangeBans>,
        namespace: &str,
        subjects: &[ClientSelector],
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for subject in subjects.iter().take(MAX_CHECKED_NAMES) {
            if let ClientSelector::Username(name) = subject
                && subject.doubt().is_none()
                && !self.knows_name(call, NameKind::Username, name, namespace)
            {
                let warning = UserWarning {
                    text: "no built-in user has this name. Unless it logs in elsewhere, check its spelling.".to_owned(),
                    users: 1,
                    examples: vec![subject.visible()],
                };
                warning.add_to(&mut warnings);
            }
        }
        UserWarning::sentences(&warnings)
    }

    /// Whether a built-in user or a recently denied client has this name. Without a namespace, all count that the caller may see.
    pub fn knows_name(&self, call: &Call<op::ChangeBans>, kind: NameKind, name: &str, namespace: &str) -> bool {
        let tenant = call.scope.namespace.as_deref();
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
        let logins = self.recent_denials.lock().find(tenant, is_in_login);
        let topics = self.recent_topics.lock().find(tenant, is_in_topic);
        !logins.is_empty() || !topics.is_empty() || self.has_user_named(kind, name, namespace)
    }

    fn has_user_named(&self, kind: NameKind, name: &str, namespace: &str) -> bool {
        let mut namespaces = vec![namespace.to_owned()];
        if namespace.is_empty() {
            namespaces.extend(self.store.namespaces().into_keys());
        }
        let mut records = self.store.authenticators();
        // A ban of a user name also stops a user that is looked up by its client ID.
        records.retain(|record| {
            user_source(record).is_some_and(|source| kind == NameKind::Username || source.id_type == kind)
        });
        records.iter().any(|record| {
            let claimed = self.claimed_user(&UserOwner::new(&record.key, namespace), name);
            let in_each = namespaces
                .iter()
                .map(|namespace| UserOwner::new(&record.key, namespace).user(name));
            claimed
                .into_iter()
                .chain(in_each)
                .any(|user| self.user_record(&user).is_some())
        })
    }
}
