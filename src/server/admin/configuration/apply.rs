//! Compares a declared state with the cluster, and makes all changes in one write.

use std::collections::BTreeSet;

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{ApplyRequest, ApplyResponse, DeclaredRules, Site};
use portcullis_model::auth::{AuthenticatorFeed as _, ClusterSettings, GLOBAL_CHAIN};
use portcullis_model::fields::{Violation, closest};
use portcullis_store::command::{ConfigurationStep, DeclaredObject, MatchedObject};
use portcullis_store::{Role, SettingsChange, VersionContent, VersionedObject, command};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::plan::{ChangeStamp, ObjectChange, Plan};
use super::service::ConfigurationService;
use crate::admin::access::{Call, op};
use crate::admin::authenticators::create::AuthenticatorDraft;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::history::differences::{field_differences, object_name};
use crate::admin::nodes::settings;
use crate::admin::rules::chain_rules::ChainRulesPatch;
use crate::admin::safeguards::Consequence;
use crate::admin::sign_in::sign_in_settings::SignInPatch;
use crate::audit;

/// Each authenticator has its settings checked, and that can take milliseconds.
const MAX_AUTHENTICATORS: usize = 500;
const MAX_RESOLVED: usize = 1000;
/// This many objects with the longest names fit into one entry of the log.
const MATCHES_IN_ONE_WRITE: usize = 1000;

#[derive(Default)]
pub struct DeclaredState {
    /// The revision of the dump that the state comes from, or 0 if there was none.
    pub revision: u64,
    /// The cluster that was dumped. The dumps of release 0.2.0 do not name it.
    pub cluster_id: String,
    pub settings: SettingsChange,
    pub sign_in: SignInPatch,
    pub chains: Vec<DeclaredChain>,
    pub sites: Vec<Site>,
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
    steps: Vec<ConfigurationStep>,
    matches: Vec<MatchedObject>,
}

impl ConfigurationService {
    /// Brings the cluster to the declared state, or in a dry run only lists the changes. Reads only the flags of `request`.
    pub async fn apply_configuration(
        &self,
        call: &Call<op::ApplyConfiguration>,
        state: DeclaredState,
        request: &ApplyRequest,
    ) -> Result<ApplyResponse, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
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
            if let Err(error) = self.context.cluster.write(&call.options, command).await {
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
        steps: Vec<ConfigurationStep>,
        response: &ApplyResponse,
        request: &ApplyRequest,
    ) -> Result<u64, AdminError> {
        self.context.require_finalised("`apply` needs", ReadFor::Change).await?;
        check_changes(response, request)?;
        let objects = response.changes.iter().map(|change| change.object.clone()).collect();
        let command = command::ApplyConfiguration {
            steps,
            deletes_users: request.delete_users,
            objects,
        };
        let names = command.recorded_names(self.context.store.cluster_version());
        audit::annotate(|event| event.objects = names);
        let revision = self.context.write(&call.options, command).await?.revision;
        for chain in &response.open_chains {
            self.chains.warn_if_open(&call.options, chain);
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
        state.cluster_id != self.context.own_cluster_id() || state.revision > self.context.store.applied().index
    }

    /// Declares each chain that only the cluster has as empty, so that it is pruned.
    fn declare_absent_chains(&self, declared: &mut Vec<DeclaredChain>) {
        for name in self.chains.chains() {
            if declared.iter().all(|chain| chain.name != name) {
                declared.push(DeclaredChain {
                    name,
                    ..DeclaredChain::default()
                });
            }
        }
    }

    fn plan(
        &self,
        call: &Call<op::ApplyConfiguration>,
        mut state: DeclaredState,
        request: &ApplyRequest,
    ) -> Result<FinishedPlan, AdminError> {
        let authenticators: usize = state.chains.iter().map(|chain| chain.authenticators.len()).sum();
        if state.chains.len() > MAX_AUTHENTICATORS || authenticators > MAX_AUTHENTICATORS {
            return Err(AdminError::invalid(
                "chains",
                format!("can have at most {MAX_AUTHENTICATORS} chains, and as many authenticators"),
            ));
        }

        let old_settings = self.context.store.settings();
        let mut warnings = Vec::new();
        let mut dumped_at = Some(state.revision).filter(|revision| *revision > 0);
        if self.has_foreign_revision(&state) {
            warnings.push(format!(
                "`revision: {}` is not from this cluster, and is ignored. Only changes since the last `apply` here \
                 count as conflicts, so check the difference",
                state.revision
            ));
            dumped_at = None;
        }
        let mut plan = Plan {
            service: self,
            call,
            request,
            dumped_at,
            changes: Vec::new(),
            steps: Vec::new(),
            matches: Vec::new(),
            violations: state.faults,
            warnings,
            after: self.context.store.authenticators(),
        };
        plan.settings(
            &old_settings,
            state.settings.for_version(self.context.store.cluster_version()),
        )?;
        let sign_in = plan.sign_in(state.sign_in);
        plan.checked("sign_in", sign_in)?;

        if request.prune {
            self.declare_absent_chains(&mut state.chains);
        }
        let mut names = BTreeSet::new();
        for (at, chain) in state.chains.into_iter().enumerate() {
            let path = format!("chains[{at}]");
            if !names.insert(chain.name.clone()) {
                plan.refuse(&path, [Violation::new("name", "is there twice")]);
            }
            plan.chain(&path, chain)?;
        }
        plan.sites(&state.sites)?;
        AdminError::unless_empty(plan.violations)?;

        let commands: Vec<_> = plan.steps.iter().map(|step| &step.command).collect();
        let mut open_chains = Vec::new();
        let mut losses = Vec::new();
        for consequence in self.safeguards.consequences_of(&commands) {
            match consequence {
                Consequence::OpensChain(chain) => open_chains.push(chain),
                // A loss can stop a script, and no released one expects that here.
                undone @ Consequence::UndoesQuarantine { .. } => plan.warnings.push(undone.to_string()),
                shown if shown.shows_in_state() => {}
                loss => losses.push(loss.to_string()),
            }
        }
        let mut response = ApplyResponse {
            open_chains,
            changes: plan.changes,
            ..ApplyResponse::default()
        };
        response.plan = hex::encode(Sha256::digest(response.encode_to_vec()));
        response.warnings = plan.warnings;
        response.losses = losses;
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
        let has_others = !self.prunes(name) && self.after.iter().any(|record| record.key.chain == *name);
        let has_rules = chain.rules.is_some() || !chain.rule_sets.is_empty();
        let will_exist = !chain.authenticators.is_empty() || has_others || name == GLOBAL_CHAIN;
        if has_rules && !will_exist {
            let why = "has rules, but no authenticator: only `global` exists without one";
            self.refuse(path, [Violation::new("name", why)]);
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
        let chains = self.service.chains.chains();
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
        let last = self.last_change(
            &object,
            Some(ChangeStamp::new(old.revision, old.updated_at, &old.updated_by)),
        );
        if new == *old {
            let may_change = self.service.history.role_of(self.call.options.by.name()) == Some(Role::Admin);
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
        self.service.context.require_also(self.call, op::UpdateSettings)?;
        settings::require_version(&new, self.service.context.store.cluster_version())?;
        self.warnings.extend(settings::limit_warnings(&new));
        let before = self
            .service
            .history
            .values(&VersionContent::Settings(old.clone()), Role::Viewer);
        let after = self
            .service
            .history
            .values(&VersionContent::Settings(new), Role::Viewer);
        let planned = ObjectChange {
            action: Action::Update,
            name: object_name(&object),
            path: "settings",
            differences: field_differences(&before, &after),
            command: command::UpdateSettings { change }.into(),
        };
        self.add(planned, &last);
        Ok(())
    }
}

fn check_changes(planned: &ApplyResponse, request: &ApplyRequest) -> Result<(), AdminError> {
    let refuse = |why: &str| Err(AdminError::Precondition(format!("nothing was changed, because {why}")));
    if !request.plan.is_empty() && request.plan != planned.plan {
        return refuse("the cluster has changed since the dry run: look at the difference again");
    }
    if !request.overwrite
        && let Some(change) = planned.changes.iter().find(|change| change.conflict.is_some())
    {
        return refuse(&format!(
            "an operator has changed the {} meanwhile: take that change into the state and add {} to `resolved`, or set `overwrite`",
            change.object, change.revision
        ));
    }
    if !request.delete_users
        && let Some(change) = planned.changes.iter().find(|change| change.users_deleted > 0)
    {
        return refuse(&format!(
            "the {} has users: declare it, or set `delete_users`",
            change.object
        ));
    }
    Ok(())
}
