//! Compares a declared state with the cluster, and makes all changes in one write.

use std::collections::BTreeSet;

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{ApplyRequest, ApplyResponse, DeclaredRules, PlannedChange};
use portcullis_model::auth::{AuthenticatorFeed as _, ClusterSettings, GLOBAL_CHAIN, NoAuthenticator};
use portcullis_model::fields::{Violation, closest};
use portcullis_store::command::{DeclaredObject, MatchedObject};
use portcullis_store::{Role, SettingsChange, VersionContent, VersionedObject, command};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::plan::{Plan, Step, object_name};
use crate::admin::differences::field_differences;
use crate::admin::nodes::settings;
use crate::admin::{Admin, AdminError, AuthenticatorDraft, Call, ChainRulesPatch, EffectiveChain, effective_chain, op};
use crate::audit;

/// Each has its settings checked, and that can take milliseconds.
const MAX_AUTHENTICATORS: usize = 500;
const MAX_RESOLVED: usize = 1000;
/// This many objects with the longest names fit into one entry of the log.
const MATCHES_IN_ONE_WRITE: usize = 1000;

#[derive(Default)]
pub struct DeclaredState {
    /// Of the dump that it comes from; 0: there was none.
    pub revision: u64,
    /// The cluster that was dumped. The dumps of release 0.2.0 do not name it.
    pub cluster_id: String,
    pub settings: SettingsChange,
    pub chains: Vec<DeclaredChain>,
    /// What the interface found wrong; reported together with all other violations.
    pub faults: Vec<Violation>,
}

#[derive(Default)]
pub struct DeclaredChain {
    pub name: String,
    pub authenticators: Vec<AuthenticatorDraft>,
    pub rules: Option<ChainRulesPatch>,
    pub rule_sets: Vec<DeclaredRules>,
}

struct FinishedPlan {
    response: ApplyResponse,
    steps: Vec<Step>,
    matches: Vec<MatchedObject>,
}

impl Admin {
    /// Takes only the flags from `request`.
    pub async fn apply_configuration(
        &self,
        call: &Call<op::ApplyConfiguration>,
        state: DeclaredState,
        request: &ApplyRequest,
    ) -> Result<ApplyResponse, AdminError> {
        self.ensure_linearizable().await?;
        if request.resolved.len() > MAX_RESOLVED {
            return Err(AdminError::invalid(
                "resolved",
                format!("can have at most {MAX_RESOLVED} revisions"),
            ));
        }
        let FinishedPlan {
            mut response,
            steps,
            matches,
        } = self.plan(call, state, request)?;
        if request.dry_run {
            return Ok(response);
        }
        if !steps.is_empty() {
            response.revision = self.write_steps(call, steps, &response, request).await?;
        }
        for objects in matches.chunks(MATCHES_IN_ONE_WRITE) {
            let command = command::RecordMatches {
                objects: objects.to_vec(),
            };
            // The cluster has the declared state by now, so a failure here is no failure of the call.
            if let Err(error) = self.cluster.write_once(&call.options, command.into()).await {
                response.warnings.push(format!(
                    "the unchanged objects do not count as applied yet ({error}): apply the files again"
                ));
                break;
            }
        }
        Ok(response)
    }

    /// Returns the revision of the write.
    async fn write_steps(
        &self,
        call: &Call<op::ApplyConfiguration>,
        steps: Vec<Step>,
        response: &ApplyResponse,
        request: &ApplyRequest,
    ) -> Result<u64, AdminError> {
        self.require_finalised("`apply` needs").await?;
        check_changes(response, request)?;
        let objects = response.changes.iter().map(|change| change.object.clone()).collect();
        let command = command::ApplyConfiguration {
            steps,
            deletes_users: request.delete_users,
            objects,
        };
        let names = command.recorded_names(self.store.cluster_version());
        audit::annotate(|event| event.objects = names);
        let revision = self.write(&call.options, command).await?.revision;
        for chain in &response.open_chains {
            self.warn_if_open(&call.options, chain);
        }
        Ok(revision)
    }

    fn has_foreign_revision(&self, state: &DeclaredState) -> bool {
        if state.revision == 0 {
            return false;
        }
        if state.cluster_id.is_empty() {
            // No dump of this cluster can have written a later revision.
            return state.revision > self.configuration_revision();
        }
        state.cluster_id != self.own_cluster_id() || state.revision > self.store.applied().index
    }

    fn plan(
        &self,
        call: &Call<op::ApplyConfiguration>,
        mut state: DeclaredState,
        request: &ApplyRequest,
    ) -> Result<FinishedPlan, AdminError> {
        if state
            .chains
            .len()
            .max(state.chains.iter().map(|chain| chain.authenticators.len()).sum())
            > MAX_AUTHENTICATORS
        {
            return Err(AdminError::invalid(
                "chains",
                format!("can have at most {MAX_AUTHENTICATORS} chains, and as many authenticators"),
            ));
        }
        let before = self.store.authenticators();
        let old_settings = self.store.settings();
        let mut warnings = Vec::new();
        if self.has_foreign_revision(&state) {
            warnings.push(format!(
                "`revision: {}` is not from this cluster, and is ignored. Only changes since the last `apply` here \
                 count as conflicts, so check the difference",
                state.revision
            ));
            state.revision = 0;
        }
        let mut plan = Plan {
            admin: self,
            call,
            request,
            dumped_at: state.revision,
            changes: Vec::new(),
            steps: Vec::new(),
            matches: Vec::new(),
            violations: state.faults,
            warnings,
            after: before.clone(),
        };
        let when_empty = state.settings.no_authenticator.unwrap_or(old_settings.no_authenticator);
        plan.settings(&old_settings, state.settings.for_version(self.store.cluster_version()))?;

        let absent: Vec<_> = self
            .chains()
            .into_iter()
            .filter(|name| request.prune && state.chains.iter().all(|chain| chain.name != *name))
            .collect();
        state.chains.extend(absent.into_iter().map(|name| DeclaredChain {
            name,
            ..DeclaredChain::default()
        }));
        let mut names = BTreeSet::new();
        for (at, chain) in state.chains.into_iter().enumerate() {
            let path = format!("chains[{at}]");
            if !names.insert(chain.name.clone()) {
                plan.refuse(&path, [Violation::new("name", "is there twice")]);
            }
            plan.chain(&path, chain)?;
        }
        AdminError::unless_empty(plan.violations)?;

        names.extend(self.chains());
        let open = EffectiveChain::Empty(NoAuthenticator::Allow);
        let opens = |chain: &String| {
            effective_chain(&before, chain, old_settings.no_authenticator) != open
                && effective_chain(&plan.after, chain, when_empty) == open
        };
        let mut response = ApplyResponse {
            open_chains: names.into_iter().filter(opens).collect(),
            changes: plan.changes,
            ..ApplyResponse::default()
        };
        response.plan = hex::encode(Sha256::digest(response.encode_to_vec()));
        response.warnings = plan.warnings;
        Ok(FinishedPlan {
            response,
            steps: plan.steps,
            matches: plan.matches,
        })
    }
}

impl Plan<'_> {
    fn chain(&mut self, path: &str, chain: DeclaredChain) -> Result<(), AdminError> {
        let name = &chain.name;
        let has_others = !self.request.prune && self.after.iter().any(|record| record.key.chain == *name);
        if (chain.rules.is_some() || !chain.rule_sets.is_empty())
            && chain.authenticators.is_empty()
            && !has_others
            && name != GLOBAL_CHAIN
        {
            self.refuse(
                path,
                [Violation::new(
                    "name",
                    "has rules, but no authenticator: only `global` exists without one",
                )],
            );
        }
        self.warn_of_similar_chain(name);
        // Rules need their chain, so they come after its first authenticator and before the deletion of its last.
        let ids = self.authenticators(name, path, chain.authenticators)?;
        self.chain_rules(name, path, chain.rules);
        self.rule_sets(name, path, chain.rule_sets);
        self.order(name, &ids);
        Ok(())
    }

    fn warn_of_similar_chain(&mut self, name: &str) {
        let chains = self.admin.chains();
        if chains.iter().any(|chain| chain == name) {
            return;
        }
        // The names of listeners often differ in one character, so only `global` is checked for typing errors.
        let other_case = chains
            .iter()
            .map(String::as_str)
            .find(|chain| chain.eq_ignore_ascii_case(name));
        if let Some(meant) = other_case.or_else(|| closest(name, &[GLOBAL_CHAIN])) {
            self.warnings.push(format!(
                "`{name}` is a new chain, which the clients of `{meant}` do not use; did you mean `{meant}`?"
            ));
        }
    }

    fn settings(&mut self, old: &ClusterSettings, change: SettingsChange) -> Result<(), AdminError> {
        let new = change.applied_to(old);
        let object = VersionedObject::Settings;
        let last = self.last_change(&object, Some((old.revision, old.updated_at, &old.updated_by)));
        if new == *old {
            let may_change = self.admin.role_of(self.call.options.by.name()) == Some(Role::Admin);
            if may_change && change != SettingsChange::default() {
                self.add_match(DeclaredObject::Versioned(object), &last);
            }
            return Ok(());
        }
        if self
            .checked("settings", settings::check(&change, Vec::new()))?
            .is_none()
        {
            return Ok(());
        }
        self.admin.require_also(self.call, op::UpdateSettings)?;
        self.warnings.extend(settings::limit_warnings(&new));
        let [before, after] =
            [old.clone(), new].map(|settings| self.admin.values(&VersionContent::Settings(settings), Role::Viewer));
        self.add(
            (Action::Update, object_name(&object), "settings"),
            field_differences(&before, &after),
            &last,
            command::UpdateSettings { change }.into(),
        );
        Ok(())
    }
}

fn check_changes(planned: &ApplyResponse, request: &ApplyRequest) -> Result<(), AdminError> {
    let first = |is_refused: fn(&PlannedChange) -> bool| planned.changes.iter().find(|change| is_refused(change));
    let why = if !request.plan.is_empty() && request.plan != planned.plan {
        "the cluster has changed since the dry run: look at the difference again".to_owned()
    } else if let Some(change) = first(|change| change.conflict.is_some()).filter(|_| !request.overwrite) {
        format!(
            "an operator has changed the {} meanwhile: take that change into the state and add {} to `resolved`, or set `overwrite`",
            change.object, change.revision
        )
    } else if let Some(change) = first(|change| change.users_deleted > 0).filter(|_| !request.delete_users) {
        format!("the {} has users: declare it, or set `delete_users`", change.object)
    } else {
        return Ok(());
    };
    Err(AdminError::Precondition(format!("nothing was changed, because {why}")))
}
