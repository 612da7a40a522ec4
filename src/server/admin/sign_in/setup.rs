//! Creates the first account. This needs the setup token that `cluster init` printed.

use std::time::Duration;

use portcullis_backends::AttemptResult;
use portcullis_model::auth::Secret;
use portcullis_model::fields::Violation;
use portcullis_store::{NewAccount, Role, SecretHash, SetupTokenRecord, WriteOptions, command};
use subtle::ConstantTimeEq as _;

use super::service::SignInService;
use super::sessions::BrowserInfo;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::operators::accounts::{check_name, check_password};
use crate::admin::tokens::{SecretToken, new_token, token_hash};

/// This prefix lets secret scanners recognise setup tokens.
const PREFIX: &str = "pcs_";
const VALID_FOR: Duration = Duration::from_secs(24 * 3600);

impl SignInService {
    /// Whether there is no account yet.
    pub fn setup_is_open(&self) -> bool {
        !self.context.store.has_accounts()
    }

    /// Creates the first account, with role admin, and signs it in. Returns the session cookie.
    pub async fn set_up(
        &self,
        token: &str,
        name: &str,
        password: Secret,
        browser: BrowserInfo,
    ) -> Result<SecretToken, AdminError> {
        self.require_open_setup().await?;
        let mut violations = Vec::new();
        // The token may have been copied with spaces around it.
        let token_hash = token_hash(PREFIX, token.trim()).filter(|hash| self.is_valid_setup_token(hash));
        if token_hash.is_none() {
            let why = "is wrong or older than a day. Create a new one with `portcullis operator setup-token`.";
            violations.push(Violation::new("token", why));
        }
        check_name(name, &mut violations);
        check_password("password", &password, &mut violations);
        // The request is refused before the password is hashed, so that callers without a token cannot use up CPU time.
        AdminError::unless_empty(violations)?;

        let (cookie, hash) = new_token("")?;
        let account = NewAccount {
            name: name.to_owned(),
            role: Role::Admin,
            namespace: None,
            password: self.operators.hash_account_password(&password).await?,
        };
        let command = command::CreateFirstAccount {
            token_hash: token_hash.unwrap_or_default(),
            account,
            session: Box::new(browser.session(hash)),
        };
        self.context.write(&WriteOptions::by(name), command).await?;
        // The setup counts as a sign-in, so that wrong passwords of others do not lock this browser out.
        self.admit_browser(name, &password, &browser)
            .await
            .end(AttemptResult::Right(Some(0)));
        tracing::info!(account = name, address = browser.address, "first account created");
        Ok(cookie)
    }

    /// Creates a setup token, which replaces the one before.
    pub async fn create_setup_token(&self, call: &Call<op::CreateSetupToken>) -> Result<SecretToken, AdminError> {
        let options = &call.options;
        self.require_open_setup().await?;
        let (token, record) = self.generate_setup_token()?;
        let command = command::IssueSetupToken(record);
        self.context.write(options, command).await?;
        tracing::info!(by = options.by.name(), "setup token created");
        Ok(token)
    }

    pub(crate) fn generate_setup_token(&self) -> Result<(SecretToken, SetupTokenRecord), AdminError> {
        let (token, token_hash) = new_token(PREFIX)?;
        let record = SetupTokenRecord {
            token_hash,
            expires_at: self.context.clock.now().plus(VALID_FOR),
        };
        Ok((token, record))
    }

    async fn require_open_setup(&self) -> Result<(), AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        if self.setup_is_open() {
            Ok(())
        } else {
            let why = "there is an account already: sign in, or ask an admin to create another one";
            Err(AdminError::Precondition(why.into()))
        }
    }

    fn is_valid_setup_token(&self, hash: &SecretHash) -> bool {
        let token = self.context.store.setup_token();
        token.is_some_and(|token| token.token_hash.ct_eq(hash).into() && self.context.clock.now() < token.expires_at)
    }
}
