//! The second factor of an account with a password: setting it up, signing in with it, and removing it.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::Feature;
use portcullis_store::{
    AccountRecord, RightCode, SecondFactorRecord, SecretText, SessionRecord, WriteOptions, command,
};
use serde::{Deserialize, Serialize};

use super::codes;
use super::passwords::SignInError;
use super::service::SignInService;
use super::sessions::{BrowserInfo, session_ended};
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::context::sealing::Seal;
use crate::admin::error::AdminError;
use crate::admin::tokens::{SecretToken, new_token};
use crate::audit;
use crate::audit::AuditOutcome;

/// The secret between the QR code and the first code. It belongs to one session.
const ENROLMENT: Seal = Seal {
    purpose: "portcullis enrolment 1",
    lifetime: Duration::from_secs(30 * 60),
};
/// The proof of the password between the two steps of a sign-in.
const RIGHT_PASSWORD: Seal = Seal {
    purpose: "portcullis right password 1",
    lifetime: Duration::from_secs(5 * 60),
};

#[derive(Serialize, Deserialize)]
struct RightPassword {
    account: String,
    password_revision: u64,
}

/// A secret that an app must learn. It counts only after [`SignInService::set_second_factor`].
pub struct Enrolment {
    pub secret: SecretText,
    /// The content of the QR code.
    pub url: SecretToken,
    /// The form sends this back.
    pub sealed: String,
}

impl SignInService {
    /// Continues with the secret in `sealed` if that is valid, or else with a new one. `issuer` is the heading in the app.
    pub fn enrolment(&self, cookie: &str, sealed: &str, issuer: &str) -> Result<Enrolment, AdminError> {
        let session = self.find_session(cookie).ok_or_else(session_ended)?;
        let secret = match self.context.unseal(ENROLMENT, &session.id(), sealed) {
            Some(secret) => secret,
            None => codes::new_secret()?,
        };
        Ok(Enrolment {
            url: codes::app_url(&secret, issuer, &session.account),
            sealed: self.context.seal(ENROLMENT, &session.id(), &secret)?,
            secret,
        })
    }

    /// Stores the secret of an enrolment if the code is right. Returns the recovery codes, which are shown once.
    pub async fn set_second_factor(
        &self,
        cookie: &str,
        sealed: &str,
        code: &str,
    ) -> Result<Vec<SecretToken>, AdminError> {
        let session = self.confirmed_session(cookie)?;
        self.context
            .require_feature(Feature::SignInSettings, "a second factor needs")
            .await?;
        let Some(secret) = self.context.unseal(ENROLMENT, &session.id(), sealed) else {
            return Err(AdminError::invalid(
                "code",
                "is for a QR code that has expired. Scan this new one.",
            ));
        };
        let Some(step) = codes::step_of(&secret, code, self.context.clock.now())? else {
            return Err(AdminError::invalid(
                "code",
                "is wrong. Check the time on your phone, and enter the present code.",
            ));
        };

        let recovery_codes = codes::new_recovery_codes()?;
        let hashes = recovery_codes
            .iter()
            .map(|code| codes::recovery_code_hash(code.reveal()));
        let command = command::SetSecondFactor {
            account: session.account.clone(),
            session: session.hash,
            secret,
            step,
            recovery_codes: hashes.collect(),
        };
        self.context.write(&WriteOptions::by(&session.account), command).await?;
        tracing::info!(
            account = session.account,
            address = session.address,
            "second factor set"
        );
        Ok(recovery_codes)
    }

    /// Removes the second factor of a signed-in account. Its other sessions end.
    pub async fn remove_own_second_factor(&self, cookie: &str) -> Result<(), AdminError> {
        let session = self.confirmed_session(cookie)?;
        if self.context.store.requires_second_factor() {
            let why = "this cluster requires a second factor of every account";
            return Err(AdminError::Precondition(why.to_owned()));
        }
        let command = command::RemoveSecondFactor {
            account: session.account.clone(),
            kept_session: Some(session.hash),
        };
        self.context.write(&WriteOptions::by(&session.account), command).await?;
        tracing::info!(
            account = session.account,
            address = session.address,
            "second factor removed"
        );
        Ok(())
    }

    /// Removes the second factor of any account, and ends its sessions.
    pub async fn reset_second_factor(
        &self,
        call: &Call<op::UpdateAccount>,
        name: &str,
    ) -> Result<Arc<AccountRecord>, AdminError> {
        let options = &call.options;
        self.context
            .require_feature(Feature::SignInSettings, "a second factor needs")
            .await?;
        let command = command::RemoveSecondFactor {
            account: name.to_owned(),
            kept_session: None,
        };
        let outcome = self.context.write(options, command).await?;
        tracing::info!(account = name, by = options.by.name(), "second factor removed");
        outcome.reply.ok_or_else(|| already_applied(options, outcome.revision))
    }

    /// A stolen session alone must not change the second factor.
    fn confirmed_session(&self, cookie: &str) -> Result<Arc<SessionRecord>, AdminError> {
        let session = self.find_session(cookie).ok_or_else(session_ended)?;
        if !session.is_confirmed(self.context.clock.now()) {
            return Err(AdminError::invalid("password", "must be entered again"));
        }
        Ok(session)
    }

    /// The ticket with which a browser that has sent the right password can send a code.
    pub(super) fn ticket_for_code(
        &self,
        account: &AccountRecord,
        browser: &BrowserInfo,
    ) -> Result<SecretToken, AdminError> {
        let proof = RightPassword {
            account: account.name.clone(),
            password_revision: account.password_revision,
        };
        self.context
            .seal(RIGHT_PASSWORD, &browser.id, &proof)
            .map(SecretToken::new)
    }

    /// The second step of a sign-in. Opens a session for a code of the app or a recovery code, and returns its cookie.
    pub async fn sign_in_with_code(
        &self,
        ticket: &str,
        code: &str,
        browser: &BrowserInfo,
    ) -> Result<SecretToken, SignInError> {
        let proof: RightPassword = self
            .context
            .unseal(RIGHT_PASSWORD, &browser.id, ticket)
            .ok_or(SignInError::Expired)?;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let account = self.context.store.account(&proof.account);
        let account = account.filter(|account| account.password_revision == proof.password_revision);
        let account = account.ok_or(SignInError::Expired)?;

        let result = match self.use_code(&account, code, browser).await {
            Err(SignInError::Unavailable(error)) => Err(self.code_error(&account.name, error)),
            other => other,
        };
        self.audit_sign_in(&account.name, browser, result.as_ref().err());
        if let Some(reason) = result.as_ref().err().and_then(audited_reason) {
            audit::annotate(|event| {
                event.outcome = AuditOutcome::Denied.into();
                event.reason = reason.into();
            });
        }
        result
    }

    async fn use_code(
        &self,
        account: &AccountRecord,
        code: &str,
        browser: &BrowserInfo,
    ) -> Result<SecretToken, SignInError> {
        let options = WriteOptions::by(&account.name);
        let Some(code) = self.right_code(account, code)? else {
            let account = account.name.clone();
            self.context
                .write(&options, command::RecordWrongCode { account })
                .await?;
            return Err(SignInError::Wrong);
        };
        if matches!(code, RightCode::Recovery(_)) {
            audit::annotate(|event| event.detail = "with a recovery code".to_owned());
        }
        let (cookie, hash) = new_token("")?;
        let command = command::OpenSessionWithCode {
            account: account.name.clone(),
            revision: account.revision,
            code,
            session: browser.session(hash),
        };
        self.context.write(&options, command).await?;
        Ok(cookie)
    }

    /// Returns `None` for a wrong code. During a pause no code of the app is checked, so guesses cause no writes.
    fn right_code(&self, account: &AccountRecord, typed: &str) -> Result<Option<RightCode>, SignInError> {
        let factor = account.second_factor.as_ref().ok_or(SignInError::Expired)?;
        let hash = codes::recovery_code_hash(typed);
        if factor.recovery_codes.contains(&hash) {
            return Ok(Some(RightCode::Recovery(hash)));
        }
        if factor.is_paused(self.context.clock.now(), self.context.store.cluster_version()) {
            return Err(self.too_many_codes(&account.name));
        }
        let secret = self
            .context
            .store
            .second_factor_secret(account)
            .ok_or(SignInError::Expired)?;
        Ok(codes::step_of(&secret, typed, self.context.clock.now())?.map(RightCode::OfStep))
    }

    /// Translates the refusal of a code that other requests have overtaken.
    fn code_error(&self, account: &str, error: AdminError) -> SignInError {
        match &error {
            AdminError::Invalid(violations) if violations.iter().any(|one| one.field == SecondFactorRecord::PAUSED) => {
                self.too_many_codes(account)
            }
            AdminError::NotFound { .. } | AdminError::RevisionMismatch { .. } => SignInError::Expired,
            _ => error.into(),
        }
    }

    fn too_many_codes(&self, account: &str) -> SignInError {
        let factor = self
            .context
            .store
            .account(account)
            .and_then(|account| account.second_factor.clone());
        let until = factor.map(|factor| factor.paused_until).unwrap_or_default();
        SignInError::TooMany {
            retry_after: Duration::from_millis(until.0.saturating_sub(self.context.clock.now().0)),
        }
    }
}

/// Why a code has opened no session. Returns `None` if the cluster could not decide.
fn audited_reason(error: &SignInError) -> Option<&'static str> {
    match error {
        SignInError::Wrong => Some("WRONG_CODE"),
        SignInError::TooMany { .. } => Some("TOO_MANY_ATTEMPTS"),
        SignInError::Expired => Some("SIGN_IN_EXPIRED"),
        SignInError::Unavailable(AdminError::Invalid(violations))
            if violations.iter().any(|one| one.field == "code") =>
        {
            Some("USED_CODE")
        }
        SignInError::Unavailable(_) => None,
    }
}
