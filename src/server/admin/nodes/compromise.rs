//! Removes a compromised node, ends the admin keys that it has given out, and names all else that has come through it.

use std::collections::BTreeSet;

use portcullis_client::pb::v1::MembershipResponse;
use portcullis_store::{Actor, ChangeAction, ChangeRecord, Role, command};

use super::first_admin::RECOVERED_KEY_NAME;
use super::members::check_node_id;
use super::service::NodeService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

/// These changes give their author a further credential.
const NEW_CREDENTIALS: [ChangeAction; 5] = [
    ChangeAction::CreatedApiKey,
    ChangeAction::RotatedApiKey,
    ChangeAction::CreatedAccount,
    ChangeAction::InvitedAccount,
    ChangeAction::ChangedAccount,
];

/// What the recorded changes say about a node.
#[derive(Default)]
struct NodeTraces {
    /// The ids of the admin keys that were recovered on the node.
    recovered_keys: Vec<String>,
    /// The ids of all API keys whose creation is recorded.
    known_keys: BTreeSet<String>,
    /// The changes by the recovered keys, and by the credentials that descend from them.
    by_recovered_keys: Vec<ChangeRecord>,
    through_node: Vec<ChangeRecord>,
}

impl NodeTraces {
    fn find(node: u64, oldest_first: impl Iterator<Item = ChangeRecord>) -> Self {
        let mut traces = Self::default();
        let mut suspects = BTreeSet::new();
        for change in oldest_first {
            let action = change.summary.action.as_str();
            let name = &change.summary.name;
            if ChangeAction::CreatedApiKey.is(action) {
                traces.known_keys.insert(name.clone());
            }
            if ChangeAction::CreatedApiKey.is(action) && change.by == Actor::SYSTEM_NAME && change.origin.node == node {
                traces.recovered_keys.push(name.clone());
                suspects.insert(name.clone());
            } else if suspects.contains(&change.by) {
                if NEW_CREDENTIALS.iter().any(|new| new.is(action)) {
                    suspects.insert(name.clone());
                }
                traces.by_recovered_keys.push(change);
            } else if change.origin.node == node {
                traces.through_node.push(change);
            }
        }
        traces
    }
}

impl NodeService {
    /// Removes a node, and keeps it from joining again with the shared secret. Ends or names what was made on it.
    pub async fn remove_compromised_node(
        &self,
        call: &Call<op::RemoveNode>,
        id: u64,
    ) -> Result<MembershipResponse, AdminError> {
        let options = &call.options;
        check_node_id(id)?;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        if !self.context.cluster.membership().members.contains_key(&id) && !self.context.store.is_retired(id) {
            return Err(AdminError::not_found("node", &id.to_string()));
        }
        // The secret is revoked before the removal, so that the node cannot join again in between.
        let own = self.context.cluster.shared_secret_hash();
        if let Some(hash) = own {
            self.context.write(options, command::RevokeJoinSecret(hash)).await?;
        }
        let others = self
            .context
            .cluster
            .revoke_secrets_of_others(options.by.name(), id)
            .await;
        let membership = self.remove_node(call, id).await?;
        let membership = self.end_work_of(call, id, membership).await?;
        // Nodes share one secret, so a member that is down or runs an older release does not matter once a secret is revoked.
        let is_revoked = own.is_some() || others.contains(&Ok(true));
        match others.into_iter().find_map(Result::err) {
            Some(why) if !is_revoked => Err(AdminError::Precondition(format!(
                "node {id} is removed, but the shared secret is not revoked ({why}): repeat this command at that node"
            ))),
            _ => Ok(membership),
        }
    }

    /// Only the recovered keys are deleted. Brokers can depend on a key that an operator has made with one of them.
    async fn end_work_of(
        &self,
        call: &Call<op::RemoveNode>,
        node: u64,
        mut response: MembershipResponse,
    ) -> Result<MembershipResponse, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let changes: Vec<_> = self.context.store.changes().collect();
        if let Some(oldest) = changes.last()
            && (changes.len() as u64) < self.context.store.change_count()
        {
            let revision = oldest.revision;
            response.warnings.push(format!(
                "the changes before revision {revision} are no longer recorded: look for them with `portcullis audit list`"
            ));
        }
        let traces = NodeTraces::find(node, changes.into_iter().rev());

        for id in traces.recovered_keys {
            if id == call.options.by.name() {
                response.warnings.push(format!(
                    "your own key {id} was recovered on node {node}: create another key, and delete this one"
                ));
                continue;
            }
            // An earlier attempt can have deleted the key, and then failed.
            if self.context.store.operator(&id).is_some() {
                self.context
                    .write(&call.options, command::DeleteOperator { id: id.clone() })
                    .await?;
            }
            response.deleted_keys.push(id);
        }
        for key in self.operators.operators() {
            let is_recovered = key.name == RECOVERED_KEY_NAME && key.created_by == Actor::SYSTEM_NAME;
            if is_recovered && !traces.known_keys.contains(&key.id) {
                let id = &key.id;
                response.warnings.push(format!(
                    "the admin key {id} was recovered on an unknown node: delete it unless it is yours"
                ));
            }
        }
        let suspicious = traces
            .by_recovered_keys
            .into_iter()
            .rev()
            .chain(traces.through_node.into_iter().rev());
        response.changes_to_review = suspicious
            .map(|change| self.history.change_event(change, Role::Admin))
            .collect();
        Ok(response)
    }
}
