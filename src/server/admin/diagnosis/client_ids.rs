//! Finds rules that trust a name which another client can have too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portcullis_backends::{ParsedSettings, user_source};
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{
    ANONYMOUS, AclRule, AuthenticatorFeed as _, AuthenticatorRecord, UserDirectory as _, UserRecord,
};
use portcullis_store::Role;

use super::service::DiagnosisService;

/// The check looks at this many users of each database.
const SAMPLED_USERS: usize = 32;

impl DiagnosisService {
    pub(super) fn check_client_ids(&self) -> Vec<Finding> {
        let finding = |record: &AuthenticatorRecord| {
            let key = &record.key;
            let rule = self.open_rule(record)?;
            let about = format!("{} in {}", key.id, key.chain);
            let found = format!("`{rule}` trusts the client ID, which clients can choose");
            let advice = "Tie users to their client IDs; see docs/client-ids.md.";
            Some(Finding::new(Severity::Warning, "rules", &about, found, advice))
        };
        let all = self.context.store.authenticators();
        all.iter()
            .filter(|record| record.enabled && !record.is_rule_source())
            .filter_map(finding)
            .collect()
    }

    /// Whether user names have a separator before which they name their tenant, as they must where tenants share a broker.
    pub(super) fn has_tenants_in_names(&self) -> bool {
        self.context.store.authenticators().iter().any(|record| {
            let has_separator = user_source(record).is_some_and(|users| users.separator.is_some());
            has_separator && !self.context.store.namespaces_of(&record.key).is_empty()
        })
    }

    /// Finds chains in which a tenant can take the client ID of another, and with it the session.
    pub(super) fn check_shared_client_ids(&self) -> Vec<Finding> {
        let mut namespaces_by_chain = BTreeMap::<String, BTreeSet<String>>::new();
        for record in self.context.store.authenticators() {
            let owners = self.context.store.namespaces_of(&record.key);
            let namespaces = namespaces_by_chain.entry(record.key.chain).or_default();
            namespaces.extend(owners.iter().map(|(owner, _)| owner.namespace().to_owned()));
        }

        let keys = self.context.store.operators();
        let brokers: Vec<_> = keys.iter().filter(|key| key.role == Role::Client).collect();
        let has_separate_brokers = !brokers.is_empty() && brokers.iter().all(|key| key.scope.namespace.is_some());
        if has_separate_brokers && !self.has_tenants_in_names() {
            return Vec::new();
        }

        namespaces_by_chain.retain(|chain, namespaces| {
            namespaces.len() > 1 && self.context.store.chain_rules(chain).client_id_prefix.is_empty()
        });
        let finding = |(chain, namespaces): (String, BTreeSet<String>)| {
            let found = format!(
                "{} namespaces can take each other's client IDs, and with them the sessions",
                namespaces.len()
            );
            let advice = format!(
                "Run `portcullis rules set --chain {chain} --client-id-prefix '${{namespace}}:'`, after the devices have such IDs."
            );
            Finding::new(Severity::Warning, "rules", &chain, found, advice)
        };
        namespaces_by_chain.into_iter().map(finding).collect()
    }

    /// Tokens and backends can give a client rules that deny it something, and only its login shows these.
    pub(super) fn check_forgotten_clients(&self) -> Vec<Finding> {
        let can_return_rules = |record: &AuthenticatorRecord| {
            record.enabled
                && !["cinfo", ANONYMOUS].contains(&&*record.mechanism)
                && !record.is_rule_source()
                && user_source(record).is_none()
        };
        let records = self.context.store.authenticators().into_iter().filter(can_return_rules);
        let mut chains: BTreeSet<_> = records.map(|record| record.key.chain).collect();
        chains.retain(|chain| !self.context.store.chain_rules(chain).denies_forgotten);
        let finding = |chain: String| {
            let found = "with RabbitMQ, VerneMQ, go-auth or ExHook, a client that stays connected through a restore loses the deny rules of its token or backend";
            let advice = format!(
                "This matters only if you use such a broker, and your tokens or backends deny topics. Then read docs/tickets.md, or run `portcullis rules set --chain {chain} --forgotten deny`."
            );
            Finding::new(Severity::Ok, "security", &chain, found, advice)
        };
        chains.into_iter().map(finding).collect()
    }

    /// A rule through which a client of this authenticator gets the topics of another by taking its client ID.
    fn open_rule(&self, record: &AuthenticatorRecord) -> Option<AclRule> {
        let key = &record.key;
        let names = self.context.store.sample(&key.chain, &key.id, SAMPLED_USERS);
        let users = names
            .iter()
            .filter_map(|name| self.context.store.user(&key.chain, &key.id, name));
        let free_users: Vec<Arc<UserRecord>> = users
            .filter(|user| user.client_id.is_empty() && !user.is_superuser)
            .collect();
        if record.is_built_in() && free_users.is_empty() {
            return None;
        }
        let chain = self.context.store.chain_rules(&key.chain);
        let mut rules = chain.acl.iter().chain(free_users.iter().flat_map(|user| &user.acl));
        let rule = rules.find(|rule| trusts_client_id(rule))?;
        if checks_client_id(record) {
            return None;
        }
        Some(rule.clone())
    }
}

fn trusts_client_id(rule: &AclRule) -> bool {
    let has = |placeholder| rule.topic.contains(placeholder);
    rule.allows() && !rule.topic.starts_with("eq ") && has("${clientid}") && !has("${username}")
}

/// A precondition, query or claim that names the client ID is taken to check it.
fn checks_client_id(record: &AuthenticatorRecord) -> bool {
    ["clientid", "client_id"]
        .iter()
        .any(|name| record.precondition.contains(name))
        || record.settings.contains("${clientid}")
        || ParsedSettings::stored(record).ties_client_ids()
}
