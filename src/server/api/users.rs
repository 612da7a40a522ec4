//! The `Users` service: users of the built-in databases.

use std::mem::take;
use std::sync::Arc;

use portcullis_backends::NameLock;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::users_server::Users;
use portcullis_model::auth::UserOwner;
use portcullis_model::fields::Violation;
use tonic::{Request, Status, Streaming};

use super::convert::{
    MessageStream, RpcResult, known_timestamp, named_database, optional_duration, optional_timestamp, or_collect,
    required, timestamp, with_caller,
};
use super::mask::UpdateMask;
use super::new_password::new_password;
use super::{applied_rules, user_batches, user_changes, user_files};
use crate::admin::{
    AdminContext, AdminError, AdminServices, AppliedRuleService, BATCH_USERS, BulkService, CheckedClient,
    DirectoryService, ImportService, ListPage, NamespaceService, OperatorService, ReadFor, ReceiptService, SiteService,
    Twins, User, UserDraft, UserListRequest, UserPatch, UserService, WholeCluster, op,
};

const UPDATABLE: [&str; 9] = [
    "is_superuser",
    "disabled",
    "expires_at",
    "attributes",
    "acl",
    "password",
    "client_id",
    "groups",
    "old_password_until",
];

pub(super) struct UsersApi {
    pub(super) context: Arc<AdminContext>,
    pub(super) applied_rules: Arc<AppliedRuleService>,
    pub(super) bulk: Arc<BulkService>,
    pub(super) directory: Arc<DirectoryService>,
    pub(super) imports: Arc<ImportService>,
    pub(super) namespaces: Arc<NamespaceService>,
    pub(super) operators: Arc<OperatorService>,
    pub(super) receipts: Arc<ReceiptService>,
    pub(super) sites: Arc<SiteService>,
    pub(super) users: Arc<UserService>,
}

impl UsersApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            applied_rules: Arc::clone(&admin.applied_rules),
            bulk: Arc::clone(&admin.bulk),
            directory: Arc::clone(&admin.directory),
            imports: Arc::clone(&admin.imports),
            namespaces: Arc::clone(&admin.namespaces),
            operators: Arc::clone(&admin.operators),
            receipts: Arc::clone(&admin.receipts),
            sites: Arc::clone(&admin.sites),
            users: Arc::clone(&admin.users),
        }
    }
}

impl UsersApi {
    pub(super) async fn create_user(&self, request: Request<Box<pb::CreateUserRequest>>) -> Result<User, Status> {
        let (caller, mut request) = with_caller(request)?;
        let call = self
            .context
            .call(op::CreateUser, caller, database_of(request.user.as_ref()))?;
        let call = call.request_id(take(&mut request.request_id));
        let draft = take_draft(&mut request).map_err(AdminError::from)?;
        Ok(self.users.create_user(&call, draft).await?)
    }
}

#[tonic::async_trait]
impl Users for UsersApi {
    async fn list(&self, request: Request<pb::ListUsersRequest>) -> RpcResult<pb::ListUsersResponse> {
        let (caller, request) = with_caller(request)?;
        let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
        let call = self.context.call(op::ListUsers, caller, owner)?;
        if request.user_ids.len() > BATCH_USERS {
            return Err(AdminError::invalid("user_ids", format!("must be at most {BATCH_USERS} names")).into());
        }
        let has_names = !request.user_ids.is_empty();
        let filter = UserListRequest {
            attributes: request.attributes,
            names: has_names.then(|| request.user_ids.into_iter().collect()),
            prefix: request.prefix,
            contains: request.contains,
            is_superuser: request.is_superuser,
            page_size: request.page_size,
            group: request.group,
            has_own_rules: false,
            unused_for: optional_duration(request.unused_for, "unused_for").map_err(AdminError::from)?,
            uses_old_password: request.uses_old_password,
            page_token: request.page_token,
            ..UserListRequest::default()
        };
        let mut warnings = Vec::new();
        if filter.is_by_logins() && filter.page_token.is_empty() {
            warnings.extend(self.sites.missing_logins_warning(&call).await);
        }
        let list = self.directory.list_users(&call, filter).await?;
        let response = pb::ListUsersResponse {
            users: list.users.into_iter().map(message).collect(),
            next_page_token: list.next_page_token,
            total_size: list.total_size,
            warnings,
        };
        Ok(response.into())
    }

    async fn get(&self, request: Request<pb::GetUserRequest>) -> RpcResult<pb::User> {
        let (caller, request) = with_caller(request)?;
        let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
        let call = self.context.call(op::GetUser, caller, owner)?;
        let user = self.directory.get_user(&call, &request.user_id).await?;
        let mut applied_rules = None;
        if request.with_rules {
            let applied = self
                .applied_rules
                .rules_of_user(&call, &user.key, CheckedClient::default(), None)
                .await?;
            applied_rules = Some(applied_rules::message(applied));
        }
        Ok(pb::User {
            applied_rules,
            ..message(user)
        }
        .into())
    }

    async fn create(&self, request: Request<pb::CreateUserRequest>) -> RpcResult<pb::User> {
        Ok(message(self.create_user(request.map(Box::new)).await?).into())
    }

    async fn update(&self, request: Request<pb::UpdateUserRequest>) -> RpcResult<pb::User> {
        user_changes::update(self, request, Twins::Untouched).await
    }

    async fn update_with_twins(&self, request: Request<pb::UpdateUserRequest>) -> RpcResult<pb::User> {
        user_changes::update(self, request, Twins::Included).await
    }

    async fn rotate(&self, request: Request<pb::RotateUserRequest>) -> RpcResult<pb::User> {
        user_changes::rotate(self, request, Twins::Untouched).await
    }

    async fn rotate_with_twins(&self, request: Request<pb::RotateUserRequest>) -> RpcResult<pb::User> {
        user_changes::rotate(self, request, Twins::Included).await
    }

    async fn list_namespaces(
        &self,
        request: Request<pb::ListNamespacesRequest>,
    ) -> RpcResult<pb::ListNamespacesResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListNamespaces, caller, WholeCluster)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        let page = ListPage::new(
            self.namespaces.list_namespaces(&call),
            request.page_size,
            &request.page_token,
        )?;
        let response = pb::ListNamespacesResponse {
            namespaces: page
                .items
                .into_iter()
                .map(|(name, users)| pb::Namespace { name, users })
                .collect(),
            next_page_token: page.next_page_token,
        };
        Ok(response.into())
    }

    async fn delete_namespace(
        &self,
        request: Request<pb::DeleteNamespaceRequest>,
    ) -> RpcResult<pb::DeleteNamespaceResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::DeleteNamespace, caller, WholeCluster)?
            .request_id(request.request_id);
        let response = self.namespaces.delete_namespace(&call, &request.name).await?;
        Ok(response.into())
    }

    async fn get_receipt(&self, request: Request<pb::GetReceiptRequest>) -> RpcResult<pb::Receipt> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::GetReceipt, caller, ())?;
        Ok(self.receipts.receipt(&call, &request).await?.into())
    }

    async fn delete(&self, request: Request<pb::DeleteUserRequest>) -> RpcResult<pb::DeleteUserResponse> {
        user_changes::delete(self, request, Twins::Untouched).await
    }

    async fn delete_with_twins(&self, request: Request<pb::DeleteUserRequest>) -> RpcResult<pb::DeleteUserResponse> {
        user_changes::delete(self, request, Twins::Included).await
    }

    async fn restore(&self, request: Request<pb::RestoreUserRequest>) -> RpcResult<pb::User> {
        let (caller, request) = with_caller(request)?;
        let owner = named_database(&request.chain, &request.authenticator, &request.namespace);
        let call = self
            .context
            .call(op::RestoreUser, caller, owner)?
            .request_id(request.request_id);
        Ok(message(self.users.restore_last_deleted_user(&call, &request.user_id).await?).into())
    }

    async fn unlock(&self, request: Request<pb::UnlockUserRequest>) -> RpcResult<pb::UnlockUserResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::UnlockUser, caller, WholeCluster)?;
        let unlocked = self
            .directory
            .unlock_user(&call, &request.namespace, &request.user_id)
            .await?;
        let lifted = lock_message(unlocked.lock);
        let warnings = unlocked.warnings;
        Ok(pb::UnlockUserResponse { lifted, warnings }.into())
    }

    async fn batch_delete(
        &self,
        request: Request<pb::BatchDeleteUsersRequest>,
    ) -> RpcResult<pb::BatchDeleteUsersResponse> {
        user_batches::delete(self, request, Twins::Untouched).await
    }

    async fn batch_delete_with_twins(
        &self,
        request: Request<pb::BatchDeleteUsersRequest>,
    ) -> RpcResult<pb::BatchDeleteUsersResponse> {
        user_batches::delete(self, request, Twins::Included).await
    }

    async fn batch_update(&self, request: Request<pb::BatchUpdateUsersRequest>) -> RpcResult<pb::BatchUsersResponse> {
        user_batches::update(self, request, Twins::Untouched).await
    }

    async fn batch_update_with_twins(
        &self,
        request: Request<pb::BatchUpdateUsersRequest>,
    ) -> RpcResult<pb::BatchUsersResponse> {
        user_batches::update(self, request, Twins::Included).await
    }

    async fn batch_rotate(&self, request: Request<pb::BatchRotateUsersRequest>) -> RpcResult<pb::BatchUsersResponse> {
        user_batches::rotate(self, request, Twins::Untouched).await
    }

    async fn batch_rotate_with_twins(
        &self,
        request: Request<pb::BatchRotateUsersRequest>,
    ) -> RpcResult<pb::BatchUsersResponse> {
        user_batches::rotate(self, request, Twins::Included).await
    }

    type ExportStream = MessageStream<pb::ExportUsersResponse>;

    async fn export(&self, request: Request<pb::ExportUsersRequest>) -> RpcResult<Self::ExportStream> {
        let (caller, request) = with_caller(request)?;
        Ok(user_files::export(self, &caller, request).await?.into())
    }

    async fn get_import_template(
        &self,
        request: Request<pb::GetImportTemplateRequest>,
    ) -> RpcResult<pb::ImportTemplate> {
        let (caller, request) = with_caller(request)?;
        Ok(user_files::template(self, caller, &request)?.into())
    }

    type ImportStream = MessageStream<pb::ImportUsersProgress>;

    async fn import(&self, request: Request<Streaming<pb::ImportUsersRequest>>) -> RpcResult<Self::ImportStream> {
        let (caller, stream) = with_caller(request)?;
        Ok(user_files::import(self, &caller, stream, Twins::Untouched)
            .await?
            .into())
    }

    async fn add_to_import(&self, request: Request<pb::AddToImportRequest>) -> RpcResult<pb::AddToImportResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::AddToImport, caller, ())?;
        Ok(self.imports.add_to_import(&call, request).await?.into())
    }

    type ImportWithTwinsStream = Self::ImportStream;

    async fn import_with_twins(
        &self,
        request: Request<Streaming<pb::ImportUsersRequest>>,
    ) -> RpcResult<Self::ImportStream> {
        let (caller, stream) = with_caller(request)?;
        Ok(user_files::import(self, &caller, stream, Twins::Included).await?.into())
    }
}

/// A request without a user names no chain, so it is outside every scope.
pub(super) fn database_of(user: Option<&pb::User>) -> UserOwner {
    user.map(|user| named_database(&user.chain, &user.authenticator, &user.namespace))
        .unwrap_or_default()
}

pub(super) fn message(user: User) -> pb::User {
    // The pattern names every field, so that the compiler asks about a new one.
    let User {
        key,
        is_superuser,
        disabled,
        expires_at,
        attributes,
        acl,
        client_id,
        hash,
        revision,
        updated_at,
        status,
        ban,
        lock,
        groups,
        old_password_until,
        uses_old_password,
        last_login,
        certificate_sha256,
        generated,
        warnings,
        claim,
        has_weak_hash: _,
    } = user;
    let owner = key.owner();
    pb::User {
        chain: key.chain,
        authenticator: owner.authenticator_id().to_owned(),
        namespace: owner.namespace().to_owned(),
        groups,
        old_password_until: old_password_until.map(timestamp),
        last_login: last_login.map(timestamp),
        uses_old_password,
        certificate_sha256: certificate_sha256.unwrap_or_default(),
        generated: generated.map(|password| pb::GeneratedPassword {
            password: String::from_utf8_lossy(password.expose()).into_owned(),
        }),
        user_id: key.user_id,
        is_superuser,
        disabled,
        expires_at: expires_at.map(timestamp),
        attributes,
        acl: acl.into_iter().map(Into::into).collect(),
        applied_rules: None,
        warnings,
        claim: claim.map(|claim| *claim),
        hash,
        revision,
        updated_at: known_timestamp(updated_at),
        lock: lock_message(lock),
        status: status.into(),
        ban: ban.map(|ban| super::bans::without_author(*ban)),
        client_id,
    }
}

fn lock_message(lock: NameLock) -> Option<pb::UserLock> {
    if lock.wrong_passwords == 0 {
        return None;
    }
    Some(pb::UserLock {
        wrong_passwords: lock.wrong_passwords,
        until: lock.until.map(timestamp),
        known_clients: lock.known_clients,
    })
}

/// Takes the fields one by one, because the whole request is large.
fn take_draft(request: &mut pb::CreateUserRequest) -> Result<Box<UserDraft>, Violation> {
    let user = required(request.user.as_mut(), "user")?;
    let expires_at = optional_timestamp(user.expires_at, "expires_at")?;
    Ok(Box::new(UserDraft {
        also_in: take(&mut request.also_in),
        user_id: take(&mut user.user_id),
        password: new_password(request.password.take().unwrap_or_default())?,
        is_superuser: user.is_superuser,
        disabled: user.disabled,
        expires_at,
        client_id: take(&mut user.client_id),
        groups: take(&mut user.groups),
        attributes: take(&mut user.attributes),
        acl: user.acl.drain(..).map(Into::into).collect(),
    }))
}

pub(super) fn patch(user: pb::User, password: Option<pb::NewPassword>, paths: &[String]) -> Result<UserPatch, Status> {
    let mut mask = UpdateMask::new(paths, &UPDATABLE);
    let expires_at = or_collect(optional_timestamp(user.expires_at, "expires_at"), &mut mask.violations);
    let ends_overlap = paths.iter().any(|path| path == "old_password_until");
    if ends_overlap && user.old_password_until.is_some() {
        mask.violations
            .push(Violation::new("old_password_until", "can only be cleared"));
    }
    let patch = UserPatch {
        ends_overlap,
        groups: mask.changed("groups", user.groups),
        is_superuser: mask.changed("is_superuser", user.is_superuser),
        disabled: mask.changed("disabled", user.disabled),
        expires_at: mask.changed("expires_at", expires_at),
        client_id: mask.changed("client_id", user.client_id),
        attributes: mask.changed("attributes", user.attributes),
        acl: mask.changed("acl", user.acl.into_iter().map(Into::into).collect()),
        password: mask
            .changed("password", password)
            .map(|password| new_password(password.unwrap_or_default()))
            .transpose()
            .map_err(AdminError::from)?,
    };
    AdminError::unless_empty(mask.violations)?;
    Ok(patch)
}

#[cfg(test)]
mod tests {
    use super::{patch, pb};

    #[test]
    fn a_mask_clears_fields_that_are_not_set() {
        let paths = ["is_superuser", "expires_at"].map(str::to_owned);
        let patch = patch(
            pb::User {
                disabled: true,
                ..Default::default()
            },
            None,
            &paths,
        )
        .unwrap();
        assert_eq!((patch.is_superuser, patch.expires_at), (Some(false), Some(None)));
        assert_eq!((patch.disabled, patch.password.is_some()), (None, false));
    }

    #[test]
    fn an_update_without_a_mask_changes_the_fields_that_are_set() {
        let password = pb::NewPassword {
            password: Some("x".into()),
            ..Default::default()
        };
        let patch = patch(
            pb::User {
                disabled: true,
                ..Default::default()
            },
            Some(password),
            &[],
        )
        .unwrap();
        assert_eq!(
            (patch.disabled, patch.is_superuser, patch.expires_at),
            (Some(true), None, None)
        );
        assert!(patch.password.is_some());
    }
}
