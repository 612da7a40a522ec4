//! The consequences of changes that are not made yet. Each preview takes the call of its change, and so needs the same rights.

use portcullis_client::pb::v1::{ChainPart, PreviewResponse, UserWarning, UsersPreview};
use portcullis_store::command::NewRuleSet;
use portcullis_store::{Command, SettingsChange, VersionedObject, command};

use super::service::PreviewService;
use crate::admin::access::{Call, op};
use crate::admin::authenticators::create::{AuthenticatorDraft, check_draft};
use crate::admin::authenticators::update::AuthenticatorPatch;
use crate::admin::chains::effective::chain_or_global;
use crate::admin::directory::limits::check_groups;
use crate::admin::directory::twins::{Twin, TwinFinder};
use crate::admin::error::AdminError;
use crate::admin::rules::chain_rules::ChainRulesPatch;
use crate::admin::rules::rule_sets::check_sets;
use crate::admin::safeguards::deletions::claim_of_deletion;
use crate::admin::safeguards::{Consequence, UserCheck};
use crate::admin::users::update::check_names;
use crate::admin::versions::list::chain_part;

type Preview = Result<Vec<Consequence>, AdminError>;

impl PreviewService {
    fn preview_of(&self, command: impl Into<Command>) -> Vec<Consequence> {
        self.safeguards.consequences_of(&[&command.into()])
    }

    pub fn preview_creation(&self, call: &Call<op::CreateAuthenticator>, draft: AuthenticatorDraft) -> Preview {
        let record = check_draft(draft.at(&call.target), |_| None)?.record;
        Ok(self.preview_of(command::CreateAuthenticator(Box::new(record))))
    }

    pub fn preview_update(&self, call: &Call<op::UpdateAuthenticator>, patch: AuthenticatorPatch) -> Preview {
        let change = patch.change_of(&self.chains.authenticator_record(&call.target)?)?;
        Ok(self.preview_of(command::UpdateAuthenticator {
            key: call.target.clone(),
            change,
        }))
    }

    pub fn preview_deletion(&self, call: &Call<op::DeleteAuthenticator>) -> Vec<Consequence> {
        self.preview_of(command::DeleteAuthenticator {
            key: call.target.clone(),
        })
    }

    pub fn preview_order(&self, call: &Call<op::ReorderChain>, ids: Vec<String>) -> Vec<Consequence> {
        self.preview_of(command::ReorderAuthenticators {
            chain: chain_or_global(call.target.name()),
            ids,
            expected: None,
        })
    }

    pub fn preview_purge(&self, call: &Call<op::PurgeCache>) -> Vec<Consequence> {
        self.preview_of(command::EndLogins(call.target.clone()))
    }

    pub fn preview_restore(&self, call: &Call<op::RestoreVersion>, part: ChainPart, revision: u64) -> Preview {
        let object = chain_part(&call.target, part)?;
        Ok(self.preview_of(self.versions.plan_restore(&call.options, object, revision)?.command))
    }

    pub fn preview_settings(&self, _: &Call<op::UpdateSettings>, change: SettingsChange) -> Vec<Consequence> {
        self.preview_of(command::UpdateSettings { change })
    }

    pub fn preview_old_settings(&self, call: &Call<op::UpdateSettings>, revision: u64) -> Preview {
        Ok(self.preview_of(
            self.versions
                .plan_restore(&call.options, VersionedObject::Settings, revision)?
                .command,
        ))
    }

    pub fn preview_rules(&self, call: &Call<op::UpdateRules>, patch: ChainRulesPatch) -> Vec<Consequence> {
        self.preview_of(patch.into_command(call.target.name()))
    }

    pub fn preview_rule_sets(&self, call: &Call<op::SetRuleSets>, namespace: &str, sets: Vec<NewRuleSet>) -> Preview {
        let namespace = call.namespace(namespace)?;
        AdminError::unless_empty(check_sets(call, &namespace, &sets))?;
        Ok(self.preview_of(command::SetRuleSets {
            chain: call.target.name().to_owned(),
            namespace,
            sets,
            only_new: false,
        }))
    }

    pub fn preview_key_deletion(&self, _: &Call<op::DeleteKey>, id: &str) -> Vec<Consequence> {
        self.preview_of(command::DeleteOperator { id: id.to_owned() })
    }

    /// Says what an interface should offer before it changes these users.
    pub fn preview_users(
        &self,
        call: &Call<op::UpdateUser>,
        change: &UsersPreview,
    ) -> Result<PreviewResponse, AdminError> {
        if !change.user_ids.is_empty() {
            check_names(&change.user_ids)?;
        }
        AdminError::unless_empty(Vec::from_iter(check_groups(&change.added_groups)))?;
        let is_concerned = |twin: &Twin| twin.has_like_credential || !change.only_credential;
        Ok(PreviewResponse {
            warnings: Vec::new(),
            twin_authenticators: self
                .directory
                .twin_authenticators(call, &change.user_ids, &is_concerned),
            late_groups: self
                .safeguards
                .late_groups(call, &change.user_ids, &change.added_groups),
        })
    }

    /// Says how the devices of these users could still log in.
    pub fn preview_user_deletion(
        &self,
        call: &Call<op::DeleteUsers>,
        user_ids: &[String],
    ) -> Result<Vec<String>, AdminError> {
        check_names(user_ids)?;
        let claim = claim_of_deletion();
        let prefixes = self.directory.prefix_reader(&call.target);
        let mut check = UserCheck::new(&self.safeguards, &call.target, &call.scope);
        let finder = TwinFinder::new(&self.directory, &call.target, call.twins);
        for name in user_ids {
            let key = match &prefixes {
                Some(prefixes) => prefixes.existing(name)?,
                None => call.target.user(name),
            };
            check.deleted_twins = finder.deleted_with(&key).into_iter().map(|twin| twin.key).collect();
            check.verify(&claim, &key, None);
        }
        Ok(UserWarning::sentences(&check.finish()))
    }
}
