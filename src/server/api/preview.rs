//! `Configuration.Preview`: reads the request of a change, and returns its consequences.

use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{BatchDeleteUsersRequest, PreviewResponse};

use super::authenticators::{draft, patch};
use super::bans::read_each;
use super::chain_rules::rules_patch;
use super::cluster_settings;
use super::configuration::ConfigurationApi;
use super::convert::{call_by_id, key_of, named_authenticator, named_database, required};
use super::rule_sets::new_set;
use crate::admin::{AdminError, Caller, ChainName, Consequence, Twins, WholeCluster, ban_subject, chain_or_global, op};

pub(super) fn response(api: &ConfigurationApi, caller: Caller, change: Change) -> Result<PreviewResponse, AdminError> {
    let consequences = match change {
        Change::CreateAuthenticator(request) => {
            let call = api
                .context
                .call(op::CreateAuthenticator, caller, key_of(request.authenticator.as_ref()))?;
            api.previews
                .preview_creation(&call, draft(required(request.authenticator, "authenticator")?))?
        }
        Change::UpdateAuthenticator(request) => {
            let call = api
                .context
                .call(op::UpdateAuthenticator, caller, key_of(request.authenticator.as_ref()))?;
            let sent = required(request.authenticator, "authenticator")?;
            api.previews
                .preview_update(&call, patch(sent, &request.update_mask.unwrap_or_default().paths))?
        }
        Change::DeleteAuthenticator(request) => {
            let call = call_by_id(
                &api.context,
                op::DeleteAuthenticator,
                caller,
                &request.chain,
                &request.id,
            )?;
            api.previews.preview_deletion(&call)
        }
        Change::PurgeCache(request) => {
            let call = call_by_id(&api.context, op::PurgeCache, caller, &request.chain, &request.id)?;
            api.previews.preview_purge(&call)
        }
        Change::Restore(request) => {
            let key = named_authenticator(&request.chain, &request.id);
            let call = api.context.call(op::RestoreVersion, caller, key)?;
            api.previews.preview_restore(&call, request.part(), request.revision)?
        }
        Change::UpdateRules(request) => {
            let sent = required(request.rules, "rules")?;
            let call = api
                .context
                .call(op::UpdateRules, caller, ChainName(chain_or_global(&sent.chain)))?;
            let paths = request.update_mask.unwrap_or_default().paths;
            api.previews.preview_rules(&call, rules_patch(sent, &paths)?)
        }
        Change::SetRuleSets(request) => {
            let call = api
                .context
                .call(op::SetRuleSets, caller, ChainName(chain_or_global(&request.chain)))?;
            let sets = request.sets.into_iter().map(new_set).collect::<Result<_, _>>()?;
            api.previews.preview_rule_sets(&call, &request.namespace, sets)?
        }
        Change::UpdateSettings(request) => {
            let call = api.context.call(op::UpdateSettings, caller, WholeCluster)?;
            let sent = required(request.settings, "settings")?;
            let (change, violations) = cluster_settings::change(&sent, &request.update_mask);
            AdminError::unless_empty(violations)?;
            api.previews.preview_settings(&call, change)
        }
        Change::RestoreSettings(request) => {
            let call = api.context.call(op::UpdateSettings, caller, WholeCluster)?;
            api.previews.preview_old_settings(&call, request.revision)?
        }
        Change::AddBans(request) => {
            let call = api.context.call(op::ChangeBans, caller, WholeCluster)?;
            let subjects = read_each(request.bans, |ban| ban_subject(ban.kind(), &ban.value))?;
            api.safeguards.preview_bans(&call, &request.namespace, &subjects)?
        }
        Change::DeleteOperator(request) => {
            let call = api.context.call(op::DeleteKey, caller, WholeCluster)?;
            api.previews.preview_key_deletion(&call, &request.id)
        }
        Change::DeleteUsers(request) => return deletion(api, caller, &request, Twins::Untouched),
        Change::DeleteUsersWithTwins(request) => return deletion(api, caller, &request, Twins::Included),
        Change::ChangeUsers(change) => {
            let owner = named_database(&change.chain, &change.authenticator, &change.namespace);
            return api
                .previews
                .preview_users(&api.context.call(op::UpdateUser, caller, owner)?, &change);
        }
    };
    Ok(with_warnings(Consequence::sentences(&consequences)))
}

fn deletion(
    api: &ConfigurationApi,
    caller: Caller,
    request: &BatchDeleteUsersRequest,
    twins: Twins,
) -> Result<PreviewResponse, AdminError> {
    let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
    let call = api.context.call(op::DeleteUsers, caller, owner)?.twins(twins)?;
    api.previews
        .preview_user_deletion(&call, &request.user_ids)
        .map(with_warnings)
}

fn with_warnings(warnings: Vec<String>) -> PreviewResponse {
    PreviewResponse {
        warnings,
        ..PreviewResponse::default()
    }
}
