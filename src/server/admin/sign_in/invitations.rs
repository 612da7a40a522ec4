//! Invitations, with which a colleague chooses the password of an account.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{Feature, Secret};
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;
use portcullis_store::{AccountRecord, InvitationRecord, Role, WriteOptions, command};

use super::service::SignInService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::{AdminError, LostSecret};
use crate::admin::operators::accounts::{check_name, check_password, check_role};
use crate::admin::tokens::{SecretToken, new_token, token_hash};

/// This prefix lets secret scanners recognise the tokens.
const PREFIX: &str = "pci_";
const VALID_DAYS: u64 = 7;
/// The token follows this text in the link. A browser sends the fragment to no server or proxy.
const TOKEN_MARK: &str = "#token=";

pub struct Invitation {
    pub account: Arc<AccountRecord>,
    /// The token is shown once.
    pub token: SecretToken,
}

/// The link of an invitation, at the dashboard with this address.
pub fn invitation_link(dashboard_url: &str, name: &str, token: &str) -> String {
    format!("{dashboard_url}/invitation/{name}{TOKEN_MARK}{token}")
}

impl SignInService {
    /// Creates an account with this role and an invitation. Without a role, an existing account gets a new invitation.
    pub async fn invite_account(
        &self,
        call: &Call<op::InviteAccount>,
        name: &str,
        role: Option<Role>,
        namespace: &str,
    ) -> Result<Invitation, AdminError> {
        let options = &call.options;
        let mut violations = Vec::new();
        if let Some(role) = role {
            check_name(name, &mut violations);
            check_role(role, &mut violations);
        } else if !namespace.is_empty() {
            violations.push(Violation::new(
                "namespace",
                "needs a role, because only a new account gets one",
            ));
        }
        AdminError::unless_empty(violations)?;
        self.context
            .require_feature(Feature::SignInSettings, "invitations need")
            .await?;
        self.require_passwords()?;

        let (token, token_hash) = new_token(PREFIX)?;
        let command = command::InviteAccount {
            name: name.to_owned(),
            role,
            namespace: non_empty(call.namespace(namespace)?),
            token_hash,
            expires_at: self.context.clock.now().plus(Duration::from_hours(VALID_DAYS * 24)),
        };
        let account = self.context.write(options, command).await?.reply;
        let has_token = |account: &Arc<AccountRecord>| {
            let stored = account.invitation.as_ref();
            stored.is_some_and(|stored| stored.token_hash == token_hash)
        };
        let account = account.filter(has_token);
        let account = account.ok_or_else(|| LostSecret::Invitation.error(options))?;
        tracing::info!(account = name, by = options.by.name(), "account invited");
        Ok(Invitation { account, token })
    }

    /// Sets the password of an invited account. `token` can also be the whole link.
    pub async fn accept_invitation(&self, name: &str, token: &str, password: &Secret) -> Result<(), AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        self.require_passwords()?;
        let token = token.rsplit(TOKEN_MARK).next().unwrap_or_default().trim();
        let token_hash = token_hash(PREFIX, token).unwrap_or_default();
        let invitation = self
            .context
            .store
            .account(name)
            .and_then(|account| account.invitation.clone());
        let mut violations = Vec::new();
        if !invitation.is_some_and(|invitation| invitation.is_open_for(&token_hash, self.context.clock.now())) {
            violations.push(Violation::new("token", InvitationRecord::NOT_OPEN));
        }
        check_password("password", password, &mut violations);
        // The request is refused before the password is hashed, so that callers without a token cannot use up CPU time.
        AdminError::unless_empty(violations)?;

        let command = command::AcceptInvitation {
            name: name.to_owned(),
            token_hash,
            password: self.operators.hash_account_password(password).await?,
        };
        self.context.write(&WriteOptions::by(name), command).await?;
        self.operators.unlock_account(name).await;
        tracing::info!(account = name, "invitation accepted");
        Ok(())
    }
}
