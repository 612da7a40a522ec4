//! The `Operators` service: API keys, and accounts of the dashboard.

use std::sync::Arc;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::operators_server::Operators;
use portcullis_model::auth::{Adapter, Secret, Timestamp};
use portcullis_model::fields::Violation;
use portcullis_store::{AccountRecord, OperatorRecord, Role};
use tonic::Request;

use super::convert::{
    RpcResult, duration_from, key_name, known_timestamp, optional_timestamp, required, revision_from, role, role_from,
    struct_to_json, timestamp, with_caller,
};
use super::mask::UpdateMask;
use super::sign_in;
use crate::admin::{
    AccountPatch, AdminContext, AdminError, AdminServices, Call, HistoryService, ListPage, NewOperator, Operation,
    OperatorService, SeenKeys, SignInService, VersionService, WholeCluster, certificate_fingerprint, key_scope, op,
};

const UPDATABLE: [&str; 2] = ["role", "password"];

pub(super) struct OperatorsApi {
    context: Arc<AdminContext>,
    history: Arc<HistoryService>,
    operators: Arc<OperatorService>,
    sign_in: Arc<SignInService>,
    versions: Arc<VersionService>,
}

impl OperatorsApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            history: Arc::clone(&admin.history),
            operators: Arc::clone(&admin.operators),
            sign_in: Arc::clone(&admin.sign_in),
            versions: Arc::clone(&admin.versions),
        }
    }
}

#[tonic::async_trait]
impl Operators for OperatorsApi {
    async fn list(&self, request: Request<pb::ListOperatorsRequest>) -> RpcResult<pb::ListOperatorsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListKeys, caller, WholeCluster)?;
        let page = ListPage::new(
            self.operators.list_operators(&call).await?,
            request.page_size,
            &request.page_token,
        )?;
        let seen = self.operators.seen_keys(&call);
        let response = pb::ListOperatorsResponse {
            operators: page
                .items
                .iter()
                .map(|record| operator(&self.history, record, &seen))
                .collect(),
            next_page_token: page.next_page_token,
        };
        Ok(response.into())
    }

    async fn create(&self, request: Request<pb::CreateOperatorRequest>) -> RpcResult<pb::CreateOperatorResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::CreateKey, caller, WholeCluster)?
            .request_id(request.request_id);
        let role = role_from(request.role).map_err(AdminError::from)?;
        let mut expires_at = optional_timestamp(request.expires_at, "expires_at").map_err(AdminError::from)?;
        if request.never_expires && expires_at.is_some() {
            return Err(AdminError::invalid("never_expires", "contradicts `expires_at`").into());
        }
        if !request.never_expires && expires_at.is_none() {
            expires_at = Some(self.operators.default_expiry(&call));
        }
        let scope = key_scope(request.scope.unwrap_or_default(), expires_at).map_err(AdminError::from)?;
        let certificate = certificate_fingerprint(&request.certificate_sha256).map_err(AdminError::from)?;
        let operator = self
            .operators
            .create_operator(&call, &request.name, role, scope, certificate)
            .await?;
        Ok(with_key(&self.history, operator, &self.operators.seen_keys(&call)).into())
    }

    async fn rotate(&self, request: Request<pb::RotateOperatorRequest>) -> RpcResult<pb::CreateOperatorResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::RotateKey, caller, WholeCluster)?
            .request_id(request.request_id);
        let overlap = duration_from(request.overlap.unwrap_or_default(), "overlap").map_err(AdminError::from)?;
        let expires_at = optional_timestamp(request.expires_at, "expires_at").map_err(AdminError::from)?;
        if request.never_expires && expires_at.is_some() {
            return Err(AdminError::invalid("never_expires", "contradicts `expires_at`").into());
        }
        let expires_at = expires_at.or(request.never_expires.then_some(Timestamp::NEVER));
        let operator = self
            .operators
            .rotate_operator(&call, &request.id, overlap, expires_at)
            .await?;
        Ok(with_key(&self.history, operator, &self.operators.seen_keys(&call)).into())
    }

    async fn delete(&self, request: Request<pb::DeleteOperatorRequest>) -> RpcResult<pb::DeleteOperatorResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::DeleteKey, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        Ok(self.operators.delete_operator(&call, &request.id).await?.into())
    }

    async fn list_accounts(&self, request: Request<pb::ListAccountsRequest>) -> RpcResult<pb::ListAccountsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListAccounts, caller, WholeCluster)?;
        let accounts = self.operators.list_accounts(&call).await?;
        let seen = self.operators.seen_keys(&call);
        let mut former = seen.of_former_accounts(&accounts);
        let page = ListPage::new(accounts, request.page_size, &request.page_token)?;
        if !page.next_page_token.is_empty() {
            former.clear();
        }
        let former_accounts = former.into_iter().map(|(name, keys)| pb::FormerAccount {
            name,
            key_ids: ids_of(&keys),
        });
        let accounts = page
            .items
            .iter()
            .map(|record| account_with(&self.sign_in, &call, record, &seen));
        let response = pb::ListAccountsResponse {
            accounts: accounts.collect(),
            former_accounts: former_accounts.collect(),
            next_page_token: page.next_page_token,
        };
        Ok(response.into())
    }

    async fn create_account(&self, request: Request<pb::CreateAccountRequest>) -> RpcResult<pb::Account> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::CreateAccount, caller, WholeCluster)?
            .request_id(request.request_id);
        let sent = required(request.account, "account").map_err(AdminError::from)?;
        let role = role_from(sent.role).map_err(AdminError::from)?;
        let password = Secret::new(request.password);
        let created = self
            .operators
            .create_account(&call, &sent.name, role, password, &sent.namespace)
            .await?;
        Ok(account(self, &call, &created).into())
    }

    async fn invite_account(&self, request: Request<pb::InviteAccountRequest>) -> RpcResult<pb::InviteAccountResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::InviteAccount, caller, WholeCluster)?
            .request_id(request.request_id);
        let sent = required(request.account, "account").map_err(AdminError::from)?;
        let role = optional_role(sent.role).transpose().map_err(AdminError::from)?;
        let invitation = self
            .sign_in
            .invite_account(&call, &sent.name, role, &sent.namespace)
            .await?;
        let response = pb::InviteAccountResponse {
            account: Some(account(self, &call, &invitation.account)),
            token: invitation.token.reveal().to_owned(),
            dashboard_url: self.context.dashboard_url().to_owned(),
        };
        Ok(response.into())
    }

    async fn update_account(&self, request: Request<pb::UpdateAccountRequest>) -> RpcResult<pb::Account> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateAccount, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let sent = required(request.account, "account").map_err(AdminError::from)?;
        let mut mask = UpdateMask::new(&request.update_mask, &UPDATABLE);
        let patch = account_patch(&mut mask, sent.role, request.password);
        AdminError::unless_empty(mask.violations)?;
        let updated = self.operators.update_account(&call, &sent.name, patch).await?;
        let response = pb::Account {
            warnings: self.operators.secrets_exposed_to(&call, &updated.name),
            ..account(self, &call, &updated)
        };
        Ok(response.into())
    }

    async fn reset_second_factor(&self, request: Request<pb::ResetSecondFactorRequest>) -> RpcResult<pb::Account> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateAccount, caller, WholeCluster)?
            .request_id(request.request_id);
        let updated = self.sign_in.reset_second_factor(&call, &request.name).await?;
        Ok(account(self, &call, &updated).into())
    }

    async fn delete_account(&self, request: Request<pb::DeleteAccountRequest>) -> RpcResult<pb::DeleteAccountResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::DeleteAccount, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let mut kept_key_ids = ids_of(&self.operators.keys_of_account(&call, &request.name));
        kept_key_ids.retain(|id| !request.delete_key_ids.contains(id));
        let revision = self
            .operators
            .delete_account(&call, &request.name, request.delete_key_ids)
            .await?;
        // The account can have created a key until the moment of its deletion.
        for id in ids_of(&self.operators.keys_of_account(&call, &request.name)) {
            if !kept_key_ids.contains(&id) {
                kept_key_ids.push(id);
            }
        }
        let response = pb::DeleteAccountResponse {
            revision,
            kept_key_ids,
            warnings: self.operators.secrets_exposed_to(&call, &request.name),
        };
        Ok(response.into())
    }

    async fn create_setup_token(
        &self,
        request: Request<pb::CreateSetupTokenRequest>,
    ) -> RpcResult<pb::CreateSetupTokenResponse> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::CreateSetupToken, caller, WholeCluster)?;
        let token = self.sign_in.create_setup_token(&call).await?;
        let response = pb::CreateSetupTokenResponse {
            setup_token: token.reveal().to_owned(),
            dashboard_url: self.context.dashboard_url().to_owned(),
        };
        Ok(response.into())
    }

    async fn get_sign_in(&self, request: Request<pb::GetSignInRequest>) -> RpcResult<pb::SignInSettings> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::GetSettings, caller, WholeCluster)?;
        Ok(sign_in::message(&self.history, self.sign_in.get_sign_in(&call).await?).into())
    }

    async fn update_sign_in(&self, request: Request<pb::UpdateSignInRequest>) -> RpcResult<pb::SignInSettings> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateSignIn, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let sent = required(request.settings, "settings").map_err(AdminError::from)?;
        let updated = self
            .sign_in
            .update_sign_in(&call, sign_in::patch(sent), request.skip_test)
            .await?;
        Ok(sign_in::message(&self.history, updated).into())
    }

    async fn test_sign_in(&self, request: Request<pb::TestSignInRequest>) -> RpcResult<pb::TestSignInResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::TestSignIn, caller, WholeCluster)?;
        let test = self
            .sign_in
            .test_sign_in(&call, request.provider.map(struct_to_json))
            .await?;
        let response = pb::TestSignInResponse {
            warnings: test.warnings,
            unchecked: test.unchecked,
            passed_nodes: test.passed_nodes,
        };
        Ok(response.into())
    }

    async fn list_sign_in_versions(
        &self,
        request: Request<pb::ListSignInVersionsRequest>,
    ) -> RpcResult<pb::ListVersionsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::GetSettings, caller, WholeCluster)?;
        let versions = self
            .sign_in
            .list_sign_in_versions(&call, revision_from(request.compare_to))
            .await?;
        Ok(pb::ListVersionsResponse { versions }.into())
    }

    async fn restore_sign_in(&self, request: Request<pb::RestoreSignInRequest>) -> RpcResult<pb::RestoreResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateSignIn, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        Ok(self.versions.restore_sign_in(&call, request.revision).await?.into())
    }
}

fn optional_role(role: i32) -> Option<Result<Role, Violation>> {
    if role == i32::from(pb::Role::Unspecified) {
        return None;
    }
    Some(role_from(role))
}

fn account_patch(mask: &mut UpdateMask<'_>, role: i32, password: Option<String>) -> AccountPatch {
    AccountPatch {
        role: mask.replaced("role", optional_role(role)),
        password: mask.replaced("password", password.map(|password| Ok(Secret::new(password)))),
    }
}

fn with_key(history: &HistoryService, created: NewOperator, seen: &SeenKeys) -> pb::CreateOperatorResponse {
    pb::CreateOperatorResponse {
        operator: Some(operator(history, &created.operator, seen)),
        api_key: created.api_key.map(|key| key.reveal().to_owned()).unwrap_or_default(),
    }
}

fn operator(history: &HistoryService, record: &OperatorRecord, seen: &SeenKeys) -> pb::Operator {
    pb::Operator {
        id: record.id.clone(),
        last_used_at: record.last_used_at.map(timestamp),
        expires_at: record.scope.expires_at.map(timestamp),
        scope: Some(pb::KeyScope {
            authenticator: record.scope.authenticator.clone().unwrap_or_default(),
            from: record.scope.networks.iter().map(ToString::to_string).collect(),
            chain: record.scope.chain.clone().unwrap_or_default(),
            namespace: record.scope.namespace.clone().unwrap_or_default(),
            any_topic: record.scope.any_topic,
            adapter: record.scope.adapter.map_or("", Adapter::name).to_owned(),
        }),
        certificate_sha256: record.certificate.map(hex::encode).unwrap_or_default(),
        name: record.name.clone(),
        role: role(record.role).into(),
        revision: record.revision,
        created_at: known_timestamp(record.created_at),
        created_by: record.created_by.clone(),
        created_by_name: key_name(history, &record.created_by),
        seen_by: seen.account_behind(&record.id).unwrap_or_default().to_owned(),
        rotated_by: record.rotation.clone().map(|rotation| rotation.to).unwrap_or_default(),
    }
}

fn ids_of(keys: &[Arc<OperatorRecord>]) -> Vec<String> {
    keys.iter().map(|key| key.id.clone()).collect()
}

fn account<O: Operation>(api: &OperatorsApi, call: &Call<O>, record: &AccountRecord) -> pb::Account {
    account_with(&api.sign_in, call, record, &api.operators.seen_keys(call))
}

fn account_with<O: Operation>(
    sign_in: &SignInService,
    call: &Call<O>,
    record: &AccountRecord,
    seen: &SeenKeys,
) -> pb::Account {
    let identity = record.provider.as_ref().map(|link| &link.identity);
    pb::Account {
        issuer: identity.map(|identity| identity.issuer.clone()).unwrap_or_default(),
        subject: identity.map(|identity| identity.subject.clone()).unwrap_or_default(),
        name: record.name.clone(),
        namespace: record.namespace.clone().unwrap_or_default(),
        role: role(record.role).into(),
        revision: record.revision,
        created_at: known_timestamp(record.created_at),
        created_by: record.created_by.clone(),
        password_changed_at: known_timestamp(record.password_changed_at),
        sessions: u32::try_from(sign_in.count_sessions(call, &record.name)).unwrap_or(u32::MAX),
        key_ids: ids_of(&seen.of_account(record)),
        warnings: Vec::new(),
        has_second_factor: record.second_factor.is_some(),
        invitation_expires_at: record.invitation.as_ref().map(|link| timestamp(link.expires_at)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patch(role: i32, password: Option<&str>, paths: &[&str]) -> Result<(Option<Role>, bool), usize> {
        let paths: Vec<_> = paths.iter().map(|path| (*path).to_owned()).collect();
        let mut mask = UpdateMask::new(&paths, &UPDATABLE);
        let patch = account_patch(&mut mask, role, password.map(str::to_owned));
        match mask.violations.len() {
            0 => Ok((patch.role, patch.password.is_some())),
            count => Err(count),
        }
    }

    #[test]
    fn an_account_update_changes_what_is_set_or_what_the_mask_names() {
        assert_eq!(patch(2, Some("x"), &[]), Ok((Some(Role::Viewer), true)));
        assert_eq!(patch(0, None, &[]), Ok((None, false)));
        assert_eq!(patch(2, Some("x"), &["role"]), Ok((Some(Role::Viewer), false)));
        for named in ["role", "password", "name"] {
            assert_eq!(patch(0, None, &[named]), Err(1), "{named}");
        }
    }
}
