//! Reads all that can be declared.

use std::sync::Arc;

use portcullis_client::pb::v1::Site;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorRecord, ChainRules, Feature, RuleSet, RuleSetKey};
use portcullis_store::Role;
use serde_json::Value;

use super::service::ConfigurationService;
use crate::admin::access::{Call, op};
use crate::admin::centre::advice::declared_site;
use crate::admin::chains::list::AuthenticatorView;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::nodes::settings::SettingsView;
use crate::admin::sign_in::sign_in_settings::SignInView;

pub struct DumpedChain {
    pub name: String,
    pub authenticators: Vec<AuthenticatorView>,
    pub rules: Arc<ChainRules>,
    /// The dump also names the default of `tenant_topics`, because `apply` keeps that setting unless a file has it.
    pub names_tenant_topics: bool,
    pub rule_sets: Vec<(RuleSetKey, RuleSet)>,
}

pub struct DumpedState {
    /// The revision of the last change that the dump has seen.
    pub revision: u64,
    pub cluster_id: String,
    pub settings: SettingsView,
    /// A cluster that has never changed these settings dumps none.
    pub sign_in: Option<SignInView>,
    pub chains: Vec<DumpedChain>,
    pub sites: Vec<Site>,
}

impl ConfigurationService {
    /// Every caller gets what a viewer may see, because dumps go into Git.
    pub async fn dump(&self, _: &Call<op::DumpConfiguration>) -> Result<DumpedState, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        // What changes while the dump is read counts as later.
        let seen = self.context.store.applied().index;
        let records = self.context.store.authenticators();
        let dump = |name: String| DumpedChain {
            names_tenant_topics: self.context.store.has(Feature::TenantTopics)
                && !self.context.store.namespaces().is_empty(),
            authenticators: records
                .iter()
                .filter(|record| record.key.chain == name)
                .map(|record| self.chains.authenticator_view(without_defaults(record), Role::Viewer))
                .collect(),
            rules: self.context.store.chain_rules(&name),
            rule_sets: self.declarable_sets(&name),
            name,
        };
        let chains: Vec<_> = self.chains.chains().into_iter().map(dump).collect();
        let settings = self.nodes.settings();
        let sites = self.context.store.sites();
        Ok(DumpedState {
            revision: self.configuration_revision().min(seen).max(1),
            cluster_id: self.context.own_cluster_id(),
            settings,
            sign_in: Some(SignInView::of(self.context.store.sign_in())).filter(|view| view.revision > 0),
            chains,
            sites: sites
                .iter()
                .map(|site| declared_site(&site.name, &site.terms))
                .collect(),
        })
    }

    /// The revision of the last change or deletion of anything that can be declared. It is at least 1.
    pub(super) fn configuration_revision(&self) -> u64 {
        let mut revisions = vec![
            self.context.store.settings().revision,
            self.context.store.last_rule_set_deletion(),
        ];
        revisions.push(self.context.store.sign_in().revision);
        revisions.extend(self.context.store.version_revisions());
        let sites = self
            .context
            .store
            .sites()
            .into_iter()
            .chain(self.context.store.deleted_sites());
        revisions.extend(sites.map(|site| site.revision));
        revisions.extend(self.context.store.authenticators().iter().map(|record| record.revision));
        for chain in self.chains.chains() {
            revisions.push(self.context.store.chain_rules(&chain).revision);
            revisions.extend(self.declarable_sets(&chain).iter().map(|(_, set)| set.revision));
        }
        revisions.into_iter().fold(1, u64::max)
    }

    /// The sets of groups and namespaces. Those of names are data, as users are.
    pub(super) fn declarable_sets(&self, chain: &str) -> Vec<(RuleSetKey, RuleSet)> {
        let is_declarable = |table: &RuleSetKey| table.chain == chain && table.kind.is_declarable();
        let tables = self.context.store.rule_set_tables().into_iter().filter(is_declarable);
        tables
            .flat_map(|table| self.context.store.rule_sets(&table, usize::MAX).sets)
            .collect()
    }
}

/// Leaves out each setting whose absence gives the same settings.
pub(super) fn without_defaults(record: &AuthenticatorRecord) -> AuthenticatorRecord {
    let check = |settings: &Value| portcullis_backends::check(&record.mechanism, &record.backend, settings).ok();
    let mut settings: Value = serde_json::from_str(&record.settings).unwrap_or_default();
    let complete = check(&settings);
    // These JSON pointers name the objects that are still to be shortened: the root, and then its fields.
    let mut objects = Vec::new();
    if complete.is_some() {
        objects.push(String::new());
    }
    while let Some(pointer) = objects.pop() {
        let fields = settings.pointer(&pointer).and_then(Value::as_object);
        let names: Vec<_> = fields.into_iter().flat_map(|fields| fields.keys().cloned()).collect();
        for name in names {
            let mut shorter = settings.clone();
            if let Some(Value::Object(fields)) = shorter.pointer_mut(&pointer) {
                fields.shift_remove(&name);
            }
            if check(&shorter) == complete {
                settings = shorter;
            } else if pointer.is_empty() {
                objects.push(format!("/{name}"));
            }
        }
    }
    AuthenticatorRecord {
        settings: settings.to_string(),
        ..record.clone()
    }
}
