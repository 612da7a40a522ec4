//! Checks the passwords of accounts: to sign in, to confirm an action, and to change a password.
//!
//! An unknown name takes as long as a wrong password and has the same error.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{Attempt, AttemptResult, GuessReservation, LinkName};
use portcullis_hash::StoredHash;
use portcullis_model::auth::Secret;
use portcullis_store::{AccountChange, AccountRecord, SessionRecord, WriteOptions, command};

use super::service::SignInService;
use super::sessions::{BrowserInfo, session_ended};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::operators::accounts::{ALGORITHM, account_name, check_password};
use crate::admin::tokens::{SecretToken, new_token};
use crate::audit;
use crate::audit::{AuditEvent, AuditOutcome};

/// How long a password waits for other checks of the same account.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a password was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    #[error("wrong user name or password")]
    Wrong,
    /// Too many wrong passwords for this name or address.
    #[error("too many attempts: try again in {} s", retry_after.as_secs_f64().ceil())]
    TooMany { retry_after: Duration },
    /// The first step of the sign-in is too long ago, or the account has changed since.
    #[error("the sign-in has expired: start again")]
    Expired,
    /// The password could not be checked, or another field is invalid.
    #[error(transparent)]
    Unavailable(#[from] AdminError),
}

/// What a right password leads to.
#[derive(Debug)]
pub enum SignInStep {
    /// The cookie of a new session.
    Session(SecretToken),
    /// The account has a second factor. This is the ticket for [`SignInService::sign_in_with_code`].
    NeedsCode(SecretToken),
}

fn attempt<'a>(password: &'a Secret, client_id: &'a str, address: &'a str) -> Attempt<'a> {
    Attempt {
        chain: "",
        secret: password.expose(),
        client_id,
        address,
        is_proof: false,
        tenant: "",
        is_address_exempt: false,
        can_use_certificate: false,
        has_secret_id: true,
        is_signed_in: false,
        deadline: (tokio::time::Instant::now() + TURN_TIMEOUT).into_std(),
    }
}

impl SignInService {
    /// Checks a password. Needs a quorum, so that a password that was changed on another node stops working.
    pub async fn sign_in(&self, name: &str, password: Secret, browser: BrowserInfo) -> Result<SignInStep, SignInError> {
        self.require_passwords()?;
        let reservation = self.admit_browser(name, &password, &browser).await;
        let result = match self.check_account_password(reservation, name, &password).await {
            Ok(account) if account.second_factor.is_some() => {
                audit::annotate(|event| {
                    event.actor.clone_from(&account.name);
                    event.action = "entered the right password".to_owned();
                });
                return Ok(SignInStep::NeedsCode(self.ticket_for_code(&account, &browser)?));
            }
            Ok(account) => self.open_session(&account, &browser).await,
            Err(error) => Err(error),
        };
        self.audit_sign_in(name, &browser, result.as_ref().err());
        result.map(SignInStep::Session)
    }

    /// The store refuses the session too. This check comes first, so that no response shows whether a password is right.
    pub(super) fn require_passwords(&self) -> Result<(), AdminError> {
        if self.context.store.sign_in().refuses_passwords {
            return Err(AdminError::invalid(
                "passwords",
                "are turned off, so people sign in at the provider",
            ));
        }
        Ok(())
    }

    /// Writes the outcome of a sign-in to the log and to its audit event.
    pub(super) fn audit_sign_in(&self, name: &str, browser: &BrowserInfo, error: Option<&SignInError>) {
        let AuditEvent { actor, role, .. } = self.history.event_by(name);
        // An unknown name could be a password in the wrong field.
        let account = if role.is_empty() { String::new() } else { actor };
        audit::annotate(|event| match error {
            None => {
                event.actor.clone_from(&account);
                event.role = role;
            }
            Some(_) => event.name.clone_from(&account),
        });
        let address = &browser.address;
        match error {
            None => tracing::info!(account, address, "signed in"),
            Some(SignInError::Wrong) => tracing::info!(account, address, "sign-in failed"),
            Some(error) => tracing::debug!(account, address, %error, "sign-in not possible"),
        }
    }

    async fn open_session(&self, account: &AccountRecord, browser: &BrowserInfo) -> Result<SecretToken, SignInError> {
        let (cookie, hash) = new_token("")?;
        let command = command::OpenSession {
            account: account.name.clone(),
            password_revision: account.password_revision,
            session: browser.session(hash),
        };
        match self.context.write(&WriteOptions::by(&account.name), command).await {
            Ok(_) => Ok(cookie),
            // The account was deleted or got another password just now.
            Err(AdminError::NotFound { .. } | AdminError::RevisionMismatch { .. }) => Err(SignInError::Wrong),
            Err(error) => Err(error.into()),
        }
    }

    /// Checks the password of a signed-in account again. This confirms dangerous actions of the session for five minutes.
    pub async fn confirm_password(&self, cookie: &str, password: Secret) -> Result<(), SignInError> {
        let (session, _) = self.check_session_password(cookie, &password).await?;
        let command = command::ConfirmSession {
            account: session.account.clone(),
            hash: session.hash,
        };
        match self.context.write(&WriteOptions::by(&session.account), command).await {
            Ok(_) => {}
            Err(AdminError::NotFound { .. }) => return Err(session_ended().into()),
            Err(error) => return Err(error.into()),
        }
        tracing::info!(
            account = session.account,
            address = session.address,
            "password confirmed"
        );
        Ok(())
    }

    /// Whether the password of this session was confirmed in the last five minutes.
    pub fn is_confirmed(&self, cookie: &str) -> bool {
        let session = self.find_session(cookie);
        session.is_some_and(|session| session.is_confirmed(self.context.clock.now()))
    }

    /// Changes the password of a signed-in account. Its other sessions end.
    pub async fn change_own_password(&self, cookie: &str, old: Secret, new: Secret) -> Result<(), SignInError> {
        let mut violations = Vec::new();
        check_password("new_password", &new, &mut violations);
        AdminError::unless_empty(violations)?;
        let (session, account) = self.check_session_password(cookie, &old).await?;
        let change = AccountChange {
            password: Some(self.operators.hash_account_password(&new).await?),
            kept_session: Some(session.hash),
            ..AccountChange::default()
        };
        let command = command::UpdateAccount {
            name: account.name.clone(),
            change,
        };
        let options = WriteOptions {
            // If the password has changed since it was checked, the old one must not replace it.
            if_revision: Some(account.revision),
            ..WriteOptions::by(&account.name)
        };
        self.context.write(&options, command).await?;
        tracing::info!(account = account.name, address = session.address, "password changed");
        Ok(())
    }

    async fn check_session_password(
        &self,
        cookie: &str,
        password: &Secret,
    ) -> Result<(Arc<SessionRecord>, Arc<AccountRecord>), SignInError> {
        let session = self.find_session(cookie).ok_or_else(session_ended)?;
        // Each session has its own budget, so that wrong passwords of others cannot lock out the owner.
        let id = session.id();
        let attempt = Attempt {
            is_signed_in: true,
            ..attempt(password, &id, "")
        };
        let reservation = self.admit(&session.account, &attempt).await;
        let account = self
            .check_account_password(reservation, &session.account, password)
            .await;
        if matches!(account, Err(SignInError::Wrong)) {
            tracing::info!(
                account = session.account,
                address = session.address,
                "wrong password in a session"
            );
        }
        Ok((session, account?))
    }

    pub(super) async fn admit_browser(
        &self,
        name: &str,
        password: &Secret,
        browser: &BrowserInfo,
    ) -> GuessReservation<'_> {
        let attempt = Attempt {
            is_address_exempt: self.context.store.settings().exempts(&browser.address),
            ..attempt(password, &browser.id, &browser.address)
        };
        self.admit(name, &attempt).await
    }

    async fn admit(&self, name: &str, attempt: &Attempt<'_>) -> GuessReservation<'_> {
        let names = [LinkName::single(account_name(name))].into_iter();
        self.context
            .guesses
            .admit(attempt, names, self.context.store.settings().guess_limit)
            .await
    }

    /// Returns the account if the password is right. Only wrong passwords count for the limits.
    async fn check_account_password(
        &self,
        reservation: GuessReservation<'_>,
        name: &str,
        password: &Secret,
    ) -> Result<Arc<AccountRecord>, SignInError> {
        if let Some(refusal) = reservation.refusal {
            reservation.end(AttemptResult::Unchecked);
            return Err(SignInError::TooMany {
                retry_after: refusal.retry_after,
            });
        }
        let account = self.verify_account(name, password).await;
        reservation.end(match account {
            Ok(Some(_)) => AttemptResult::Right(Some(0)),
            Ok(None) => AttemptResult::Wrong,
            Err(_) => AttemptResult::Unchecked,
        });
        account?.ok_or_else(|| {
            audit::annotate(|event| {
                event.outcome = AuditOutcome::Denied.into();
                event.reason = "WRONG_PASSWORD".into();
            });
            SignInError::Wrong
        })
    }

    /// `None`: the name or the password is wrong.
    async fn verify_account(&self, name: &str, password: &Secret) -> Result<Option<Arc<AccountRecord>>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let account = self
            .context
            .store
            .account(name)
            .filter(|account| !account.lacks_password);
        let hash = match &account {
            Some(account) => StoredHash::parse(account.password.expose())?,
            None => ALGORITHM.dummy(),
        };
        let verified = self.context.hasher.verify(&hash, password.expose()).await?;
        if !verified.is_correct {
            return Ok(None);
        }
        Ok(account)
    }
}
