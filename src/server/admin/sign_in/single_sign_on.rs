//! Signs people in at the OpenID provider. The browser holds the state of a sign-in encrypted, so any node can finish it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{
    GrantedRole, OpenIdProvider, Person, ProviderFailure, ProviderResponse, RoleError, RoleGrant, SignInAttempt,
    limited_network,
};
use portcullis_store::command::{AccountRights, SessionStep, SetProviderAccount, UseProviderSignIn};
use portcullis_store::{
    AccountRecord, PROVIDER_ACCOUNT_PREFIX, ProviderIdentity, Role, SecretHash, SignInRecord, WriteOptions,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::rate_limit::RateLimit;
use super::service::SignInService;
use super::sessions::BrowserInfo;
use super::sign_in_settings::{ADMIN_TRIAL, provider_in};
use crate::admin::access::{WholeCluster, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::context::sealing::Seal;
use crate::admin::error::AdminError;
use crate::admin::tokens::{SecretToken, new_token};
use crate::audit;
use crate::audit::AuditOutcome;

const PENDING: Seal = Seal {
    purpose: "portcullis provider sign-in 1",
    lifetime: Duration::from_secs(10 * 60),
};
/// Any visitor can make a node send requests to the provider, so these are limited.
const MAX_PROVIDER_CALLS: usize = 16;
const MAX_STEPS_OF_ADDRESS: usize = 120;
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
/// The ticket must fit into a cookie.
const MAX_NEXT_BYTES: usize = 1500;
const MAX_NAME_CHARS: usize = 56;

pub(crate) struct ProviderLimits {
    calls: Semaphore,
    steps: RateLimit,
}

impl Default for ProviderLimits {
    fn default() -> Self {
        Self {
            calls: Semaphore::new(MAX_PROVIDER_CALLS),
            steps: RateLimit::new(MAX_STEPS_OF_ADDRESS),
        }
    }
}

/// What the sign-in page offers.
pub struct SignInMethods {
    pub provider: Option<ProviderButton>,
    pub allows_passwords: bool,
    pub requires_second_factor: bool,
}

pub struct ProviderButton {
    pub name: String,
    /// A sign-in must begin at this address, because its cookie must come back with the browser.
    pub dashboard_url: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SignInPurpose {
    #[default]
    Session,
    /// The sign-in takes the place of a password that is entered again.
    Confirmation,
    /// An admin tries the draft of a provider. This changes nothing.
    Trial,
}

#[derive(Clone, Serialize, Deserialize)]
struct PendingSignIn {
    attempt: SignInAttempt,
    purpose: SignInPurpose,
    /// The ID of the session that has asked for a confirmation or a trial.
    session: String,
    settings_revision: u64,
    next: String,
}

pub struct ProviderRedirect {
    pub url: String,
    /// The browser must bring this back.
    pub ticket: SecretToken,
}

pub struct FinishedSignIn {
    pub purpose: SignInPurpose,
    /// The page that was to open afterwards.
    pub next: String,
    pub result: Result<ProviderOutcome, SingleSignOnError>,
}

pub enum ProviderOutcome {
    /// The cookie of a new session.
    Session(SecretToken),
    Confirmed,
    Tried(Box<ProviderTrial>),
    /// The provider has refused the scopes, so the browser goes there again with fewer.
    Again(ProviderRedirect),
}

pub struct ProviderTrial {
    pub person: Person,
    /// Shows that the draft makes somebody an admin. It is empty if the person would be none.
    pub admin_proof: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SingleSignOnError {
    #[error("this sign-in has expired, is used up, or has begun in another browser or at another address")]
    Expired,
    #[error("too many sign-ins at once")]
    TooMany,
    #[error("you have no role here: {0}")]
    NoRole(String),
    #[error("you have signed in at the provider as another person")]
    OtherPerson,
    #[error(transparent)]
    Provider(#[from] ProviderFailure),
    #[error(transparent)]
    Cluster(#[from] AdminError),
}

impl From<RoleError> for SingleSignOnError {
    fn from(error: RoleError) -> Self {
        match error {
            RoleError::NotProved(why) => Self::NoRole(why),
            RoleError::NoUserInfo(why) => ProviderFailure::Unavailable(why).into(),
        }
    }
}

impl SingleSignOnError {
    /// The outcome and the reason for the audit log.
    const fn audited(&self) -> (AuditOutcome, &'static str) {
        match self {
            Self::Expired => (AuditOutcome::Denied, "SIGN_IN_EXPIRED"),
            Self::TooMany => (AuditOutcome::Denied, "TOO_MANY_ATTEMPTS"),
            Self::NoRole(_) => (AuditOutcome::Denied, "NO_ROLE"),
            Self::OtherPerson => (AuditOutcome::Denied, "OTHER_PERSON"),
            Self::Provider(ProviderFailure::Refused(_)) => (AuditOutcome::Denied, "RESPONSE_REFUSED"),
            Self::Provider(ProviderFailure::Unavailable(_)) => (AuditOutcome::Failed, "PROVIDER_UNAVAILABLE"),
            Self::Cluster(_) => (AuditOutcome::Failed, "NOT_STORED"),
        }
    }
}

impl SignInService {
    pub fn sign_in_methods(&self) -> SignInMethods {
        let settings = self.context.store.sign_in();
        let button = |provider: OpenIdProvider| ProviderButton {
            name: provider.name(),
            dashboard_url: provider.dashboard_url().to_owned(),
        };
        SignInMethods {
            provider: provider_in(&settings).map(button),
            allows_passwords: !settings.refuses_passwords,
            requires_second_factor: settings.requires_second_factor,
        }
    }

    /// The first step. `cookie` is that of the browser's session, which only a confirmation and a trial need.
    pub async fn begin_at_provider(
        &self,
        purpose: SignInPurpose,
        cookie: &str,
        next: &str,
        browser: &BrowserInfo,
    ) -> Result<ProviderRedirect, SingleSignOnError> {
        let pending = PendingSignIn {
            attempt: SignInAttempt {
                must_be_fresh: purpose == SignInPurpose::Confirmation,
                ..SignInAttempt::default()
            },
            purpose,
            session: self.session_for(purpose, cookie)?,
            settings_revision: 0,
            next: if next.len() <= MAX_NEXT_BYTES { next } else { "" }.to_owned(),
        };
        self.send_to_provider(pending, browser).await
    }

    /// Gives a sign-in new random values, and the present settings.
    async fn send_to_provider(
        &self,
        mut pending: PendingSignIn,
        browser: &BrowserInfo,
    ) -> Result<ProviderRedirect, SingleSignOnError> {
        let settings = self.settings_for(pending.purpose);
        let provider = provider_in(&settings).ok_or(SingleSignOnError::Expired)?;
        let random = || new_token("").map(|(token, _)| token.reveal().to_owned());
        pending.settings_revision = settings.revision;
        pending.attempt = SignInAttempt {
            state: random()?,
            nonce: random()?,
            verifier: random()?,
            started_at: self.context.clock.now(),
            ..pending.attempt
        };
        let _turn = self.turn_at_provider(browser).await?;
        let url = provider
            .authorization_url(&self.secret_access(), &pending.attempt)
            .await;
        let url = url.inspect_err(|error| tracing::warn!(%error, "sign-in provider unavailable"))?;
        let ticket = SecretToken::new(self.context.seal(PENDING, "", &pending)?);
        Ok(ProviderRedirect { url, ticket })
    }

    /// The second step, when the provider has sent the browser back.
    pub async fn finish_at_provider(
        &self,
        ticket: &str,
        response: &ProviderResponse,
        cookie: &str,
        browser: &BrowserInfo,
    ) -> FinishedSignIn {
        let pending: Option<PendingSignIn> = self.context.unseal(PENDING, "", ticket);
        let pending = pending.filter(|pending| attempt_hash(&pending.attempt.state) == attempt_hash(&response.state));
        let result = match &pending {
            Some(pending) => self.finish(pending, response, cookie, browser).await,
            None => Err(SingleSignOnError::Expired),
        };
        if let Err(error) = &result {
            let (outcome, reason) = error.audited();
            audit::annotate(|event| {
                event.outcome = outcome.into();
                event.reason = reason.into();
            });
            if outcome == AuditOutcome::Failed {
                tracing::warn!(address = browser.address, %error, "sign-in at provider not possible");
            } else {
                tracing::info!(address = browser.address, reason, "sign-in at provider refused");
            }
        }
        FinishedSignIn {
            purpose: pending.as_ref().map(|pending| pending.purpose).unwrap_or_default(),
            next: pending.map(|pending| pending.next).unwrap_or_default(),
            result,
        }
    }

    async fn finish(
        &self,
        pending: &PendingSignIn,
        response: &ProviderResponse,
        cookie: &str,
        browser: &BrowserInfo,
    ) -> Result<ProviderOutcome, SingleSignOnError> {
        if response.refuses_scopes() {
            audit::annotate(|event| event.action = "asked the provider for fewer scopes".to_owned());
            let mut again = pending.clone();
            again.attempt.refused_scopes += 1;
            return self.send_to_provider(again, browser).await.map(ProviderOutcome::Again);
        }
        let person = self.identify(pending, response, cookie, browser).await?;
        if pending.purpose == SignInPurpose::Trial {
            audit::annotate(|event| event.action = "tried a provider".to_owned());
            let admin_proof = match &person.role {
                Ok(grant) if granted_role(grant) == Role::Admin => {
                    self.context.seal(ADMIN_TRIAL, "", &pending.settings_revision)?
                }
                _ => String::new(),
            };
            return Ok(ProviderOutcome::Tried(Box::new(ProviderTrial { person, admin_proof })));
        }
        let identity = ProviderIdentity {
            issuer: person.issuer.clone(),
            subject: person.subject.clone(),
        };
        let (step, outcome) = if pending.purpose == SignInPurpose::Confirmation {
            let session = self.find_session(cookie).ok_or(SingleSignOnError::Expired)?;
            if !self
                .context
                .store
                .account(&session.account)
                .is_some_and(|own| own.is_of(&identity))
            {
                return Err(SingleSignOnError::OtherPerson);
            }
            (SessionStep::Confirm(session.hash), ProviderOutcome::Confirmed)
        } else {
            let (new_cookie, hash) = new_token("")?;
            (
                SessionStep::Open(browser.session(hash)),
                ProviderOutcome::Session(new_cookie),
            )
        };

        let account = self.update_provider_account(&person, &identity, pending).await?;
        let command = UseProviderSignIn {
            account: account.clone(),
            identity,
            attempt: attempt_hash(&pending.attempt.state),
            settings_revision: pending.settings_revision,
            step,
        };
        self.context
            .write(&WriteOptions::by(&account), command)
            .await
            .map_err(overtaken)?;
        self.audit_sign_in(&account, browser, None);
        Ok(outcome)
    }

    async fn identify(
        &self,
        pending: &PendingSignIn,
        response: &ProviderResponse,
        cookie: &str,
        browser: &BrowserInfo,
    ) -> Result<Person, SingleSignOnError> {
        let _turn = self.turn_at_provider(browser).await?;
        // The code works once, so it is not spent on a node that could not store the session.
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let settings = self.settings_for(pending.purpose);
        // The code of one provider must never go to another.
        if settings.revision != pending.settings_revision
            || self.session_for(pending.purpose, cookie)? != pending.session
        {
            return Err(SingleSignOnError::Expired);
        }
        let provider = provider_in(&settings).ok_or(SingleSignOnError::Expired)?;
        let secrets = self.secret_access();
        Ok(provider
            .identify(&secrets, &pending.attempt, response, self.context.clock.now())
            .await?)
    }

    /// Gives the account of a person what the claims prove now, and returns its name. A person who is refused loses the account.
    async fn update_provider_account(
        &self,
        person: &Person,
        identity: &ProviderIdentity,
        pending: &PendingSignIn,
    ) -> Result<String, SingleSignOnError> {
        let accounts = self.context.store.accounts();
        let known = accounts.iter().find(|account| account.is_of(identity));
        let link = known.and_then(|account| account.provider.as_ref());
        if link.is_some_and(|link| link.used_attempts.contains(&attempt_hash(&pending.attempt.state))) {
            return Err(SingleSignOnError::Expired);
        }
        let name = known.map_or_else(|| free_name(person, &accounts), |account| account.name.clone());
        audit::annotate(|event| event.name.clone_from(&name));

        let present = known.map(|account| AccountRights {
            role: account.role,
            namespace: account.namespace.clone(),
        });
        let set_rights = async |rights: Option<AccountRights>| {
            if rights == present {
                return Ok(());
            }
            let command = SetProviderAccount {
                name: name.clone(),
                identity: identity.clone(),
                rights,
                is_first: known.is_none(),
                settings_revision: pending.settings_revision,
            };
            self.context.write(&WriteOptions::by(&name), command).await.map(drop)
        };
        let grant = match &person.role {
            Ok(grant) => grant,
            Err(why) => {
                if !known.is_some_and(|account| can_keep(person, account)) {
                    set_rights(None).await.map_err(overtaken)?;
                }
                return Err(why.clone().into());
            }
        };
        if let Some(why) = &grant.unchecked_line {
            tracing::warn!(account = name, %why, "line with more rights not checked");
        }
        let stored = set_rights(Some(rights_of(grant))).await;
        // The store refuses a namespace that was deleted.
        if matches!(stored, Err(AdminError::Invalid(_))) {
            set_rights(None).await.map_err(overtaken)?;
        }
        stored.map_err(overtaken)?;
        Ok(name)
    }

    fn settings_for(&self, purpose: SignInPurpose) -> SignInRecord {
        match purpose {
            SignInPurpose::Session | SignInPurpose::Confirmation => self.context.store.sign_in(),
            SignInPurpose::Trial => self.context.store.provider_draft().unwrap_or_default(),
        }
    }

    /// The ID of the session to which a sign-in belongs. It is empty for a sign-in that opens one.
    fn session_for(&self, purpose: SignInPurpose, cookie: &str) -> Result<String, SingleSignOnError> {
        if purpose == SignInPurpose::Session {
            return Ok(String::new());
        }
        let session = self.session(cookie).filter(|session| !session.lacks_second_factor);
        let session = session.ok_or(SingleSignOnError::Expired)?;
        if purpose == SignInPurpose::Trial {
            self.context.call(op::TestSignIn, session.caller(), WholeCluster)?;
        }
        Ok(session.session_id)
    }

    async fn turn_at_provider(&self, browser: &BrowserInfo) -> Result<SemaphorePermit<'_>, SingleSignOnError> {
        let limits = &self.provider_limits;
        let Ok(Ok(turn)) = tokio::time::timeout(TURN_TIMEOUT, limits.calls.acquire()).await else {
            return Err(SingleSignOnError::TooMany);
        };
        let address = browser
            .address
            .parse()
            .map(|address: IpAddr| limited_network(address.to_canonical()));
        let network = address.map(|network| network.to_string()).unwrap_or_default();
        match limits.steps.begin(&network, self.context.clock.instant()) {
            Ok(()) => Ok(turn),
            Err(_) => Err(SingleSignOnError::TooMany),
        }
    }
}

fn attempt_hash(state: &str) -> SecretHash {
    Sha256::digest(state).into()
}

/// Translates the refusal of a write that another sign-in or an admin has overtaken.
fn overtaken(error: AdminError) -> SingleSignOnError {
    match error {
        AdminError::NotFound { .. } | AdminError::AlreadyExists { .. } | AdminError::RevisionMismatch { .. } => {
            SingleSignOnError::Expired
        }
        other => other.into(),
    }
}

pub fn granted_role(grant: &RoleGrant) -> Role {
    match grant.role {
        GrantedRole::Viewer => Role::Viewer,
        GrantedRole::Editor => Role::Editor,
        GrantedRole::Admin => Role::Admin,
    }
}

/// An outage of the provider is no refusal. It ends only the rights that the ID token rules out.
fn can_keep(person: &Person, account: &AccountRecord) -> bool {
    let role = match account.role {
        Role::Client | Role::Viewer => GrantedRole::Viewer,
        Role::Editor => GrantedRole::Editor,
        Role::Admin => GrantedRole::Admin,
    };
    person.can_still_have(role, account.namespace.as_deref())
}

fn rights_of(grant: &RoleGrant) -> AccountRights {
    AccountRights {
        role: granted_role(grant),
        namespace: grant.namespace.clone(),
    }
}

/// A name for a new account that needs no escaping. It stays when the person gets another name, so that the audit log stays readable.
fn free_name(person: &Person, accounts: &[Arc<AccountRecord>]) -> String {
    let is_usable = person.name.contains(|letter: char| letter.is_ascii_alphanumeric());
    let source = if is_usable { &person.name } else { &person.subject };
    let plain = |letter: char| {
        if letter.is_ascii_alphanumeric() || "._@".contains(letter) {
            letter
        } else {
            '-'
        }
    };
    let plain: String = source.chars().take(MAX_NAME_CHARS).map(plain).collect();
    let first = format!("{PROVIDER_ACCOUNT_PREFIX}{plain}");
    let mut name = first.clone();
    let mut number = 1;
    while accounts.iter().any(|account| account.name.eq_ignore_ascii_case(&name)) {
        number += 1;
        name = format!("{first}-{number}");
    }
    name
}
