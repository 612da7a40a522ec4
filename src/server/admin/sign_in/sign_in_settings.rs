//! The ways in which accounts sign in: reads, tests and changes them.

use std::time::Duration;

use portcullis_backends::{OpenIdProvider, SecretAccess};
use portcullis_client::pb::v1::ObjectVersion;
use portcullis_model::auth::{Feature, Timestamp};
use portcullis_model::fields::Violation;
use portcullis_store::command::{ProviderChange, SetProviderDraft, UpdateSignIn};
use portcullis_store::{
    PROVIDER_ACCOUNT_PREFIX, Role, SecretText, SignInRecord, VersionContent, VersionedObject, WriteOptions,
};
use serde_json::{Map, Value};

use super::provider_test::SignInTest;
use super::service::SignInService;
use crate::admin::access::{Call, Operation, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::context::sealing::Seal;
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::hidden_secrets::{check_provider, hide};

/// Holds the revision of a draft that has made somebody an admin in a trial.
pub(super) const ADMIN_TRIAL: Seal = Seal {
    purpose: "portcullis provider trial 1",
    lifetime: Duration::from_secs(30 * 60),
};
const NEEDS_TRIAL: &str = "passwords are off, so a mistake in the provider would lock all operators out: \
    first try a sign-in with these settings that gives the role admin";

/// The sign-in settings to change.
#[derive(Clone, Default)]
pub struct SignInPatch {
    /// An empty object removes the provider. A hidden secret stands for the stored one.
    pub provider: Option<Map<String, Value>>,
    pub allows_passwords: Option<bool>,
    pub requires_second_factor: Option<bool>,
}

impl SignInPatch {
    pub(in crate::admin) const fn is_empty(&self) -> bool {
        self.provider.is_none() && self.allows_passwords.is_none() && self.requires_second_factor.is_none()
    }
}

/// The sign-in settings with hidden secrets.
#[derive(Clone, Debug)]
pub struct SignInView {
    /// The object is empty without a provider.
    pub provider: Map<String, Value>,
    /// The provider must allow this URL. It is empty without a provider.
    pub redirect_uri: String,
    pub allows_passwords: bool,
    pub requires_second_factor: bool,
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
    pub warnings: Vec<String>,
    /// What the test of a change has left to a sign-in.
    pub unchecked: Vec<String>,
}

impl SignInView {
    pub(in crate::admin) fn of(record: SignInRecord) -> Self {
        let provider = provider_in(&record);
        let shown = hide(
            &provider_json(&record).to_string(),
            Some(OpenIdProvider::schema()),
            Role::Viewer,
        );
        Self {
            provider: serde_json::from_str(&shown).unwrap_or_default(),
            redirect_uri: provider.as_ref().map(OpenIdProvider::redirect_uri).unwrap_or_default(),
            allows_passwords: !record.refuses_passwords,
            requires_second_factor: record.requires_second_factor,
            revision: record.revision,
            updated_at: record.updated_at,
            updated_by: record.updated_by,
            warnings: provider.as_ref().map(OpenIdProvider::warnings).unwrap_or_default(),
            unchecked: Vec::new(),
        }
    }
}

/// The settings of the provider with their secrets, or null.
fn provider_json(record: &SignInRecord) -> Value {
    let text = record.provider.as_ref().map(SecretText::expose).unwrap_or_default();
    serde_json::from_str(text).unwrap_or_default()
}

pub(super) fn provider_in(record: &SignInRecord) -> Option<OpenIdProvider> {
    record.provider.as_ref()?;
    OpenIdProvider::read(&provider_json(record)).ok()
}

/// Checks the settings that an operator has sent. Hidden secrets stand for those of `stored`.
fn checked(sent: Map<String, Value>, stored: &SignInRecord) -> Result<OpenIdProvider, AdminError> {
    check_provider(Value::Object(sent), &provider_json(stored)).map_err(|violations| {
        let in_provider = |one: Violation| Violation::new(one.field.replacen("settings", "provider", 1), one.why);
        AdminError::Invalid(violations.into_iter().map(in_provider).collect())
    })
}

pub(super) fn stored_text(provider: &OpenIdProvider) -> SecretText {
    SecretText::new(provider.json().to_string())
}

/// The command for a patch. It leaves an equal provider alone, because a new one ends sessions.
pub(in crate::admin) fn sign_in_command(patch: SignInPatch, old: &SignInRecord) -> Result<UpdateSignIn, AdminError> {
    let provider = match patch.provider {
        None => old.provider.clone(),
        Some(sent) if sent.is_empty() => None,
        Some(sent) => Some(stored_text(&checked(sent, old)?)),
    };
    Ok(UpdateSignIn {
        provider: provider_change(provider, old),
        refuses_passwords: patch.allows_passwords.map(|allows| !allows),
        requires_second_factor: patch.requires_second_factor,
    })
}

pub(in crate::admin) fn provider_change(new: Option<SecretText>, old: &SignInRecord) -> ProviderChange {
    if new == old.provider {
        return ProviderChange::Keep;
    }
    new.map_or(ProviderChange::Remove, ProviderChange::Set)
}

impl SignInService {
    pub async fn get_sign_in(&self, _: &Call<op::GetSettings>) -> Result<SignInView, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(SignInView::of(self.context.store.sign_in()))
    }

    /// The settings in the memory of this node, for a page. This needs no quorum.
    pub fn known_sign_in(&self, _: &Call<op::UpdateSignIn>) -> SignInView {
        SignInView::of(self.context.store.sign_in())
    }

    /// The versions of the sign-in settings, in the form of [`Self::list_versions`].
    pub async fn list_sign_in_versions(
        &self,
        call: &Call<op::GetSettings>,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        self.history.versions(call.role, &VersionedObject::SignIn, compare_to)
    }

    /// Changes the settings. The provider must pass its test first if it changes or becomes the only way in, unless the
    /// caller skips that.
    pub async fn update_sign_in(
        &self,
        call: &Call<op::UpdateSignIn>,
        patch: SignInPatch,
        skips_test: bool,
    ) -> Result<SignInView, AdminError> {
        if patch.is_empty() {
            return Err(nothing_to_change().into());
        }
        let present = self.current_sign_in().await?;
        let old = self.sign_in_before(&call.options);
        let command = sign_in_command(patch, &old)?;
        self.check_sign_in_change(call, &command, &old)?;
        let new = command.applied_to(&old);
        let needs_test = new.provider != present.provider || new.refuses_passwords && !present.refuses_passwords;
        let mut test = SignInTest::default();
        if needs_test
            && !skips_test
            && let Some(provider) = provider_in(&new)
        {
            test = self.test_provider(&provider).await?;
        }
        self.context.write(&call.options, command).await?;
        tracing::info!(by = call.options.by.name(), "sign-in settings changed");
        let mut view = SignInView::of(self.context.store.sign_in());
        view.warnings.extend(test.warnings);
        view.unchecked = test.unchecked;
        Ok(view)
    }

    /// Tests these settings of a provider, or else the stored ones.
    pub async fn test_sign_in(
        &self,
        _: &Call<op::TestSignIn>,
        sent: Option<Map<String, Value>>,
    ) -> Result<SignInTest, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        let stored = self.context.store.sign_in();
        let provider = match sent {
            Some(sent) => checked(sent, &stored)?,
            None => provider_in(&stored).ok_or_else(|| AdminError::Precondition("no provider is set".to_owned()))?,
        };
        let mut test = self.test_provider(&provider).await?;
        test.warnings.extend(provider.warnings());
        Ok(test)
    }

    /// Tests the settings of a provider, and keeps them for a trial sign-in. Hidden secrets come from the draft `edited`, or else from
    /// the provider in use. The result has only the warnings of the test itself.
    pub async fn draft_provider(
        &self,
        call: &Call<op::UpdateSignIn>,
        sent: Map<String, Value>,
        edited: Option<u64>,
    ) -> Result<SignInTest, AdminError> {
        let in_use = self.current_sign_in().await?;
        let base = match edited {
            Some(revision) => self.require_draft(revision)?,
            None => in_use,
        };
        let provider = checked(sent, &base)?;
        let test = self.test_provider(&provider).await?;
        let provider = stored_text(&provider);
        self.context.write(&call.options, SetProviderDraft { provider }).await?;
        Ok(test)
    }

    /// The provider that was tested last, unless a provider was saved since.
    pub fn provider_draft(&self, _: &Call<op::UpdateSignIn>) -> Option<SignInView> {
        self.context.store.provider_draft().map(SignInView::of)
    }

    /// Puts the draft with this revision into use. While passwords are off, that needs the `admin_proof` of a trial.
    pub async fn save_provider_draft(
        &self,
        call: &Call<op::UpdateSignIn>,
        revision: u64,
        admin_proof: &str,
    ) -> Result<(), AdminError> {
        let old = self.current_sign_in().await?;
        if old.refuses_passwords && self.context.unseal(ADMIN_TRIAL, "", admin_proof) != Some(revision) {
            return Err(AdminError::Precondition(NEEDS_TRIAL.to_owned()));
        }
        let command = UpdateSignIn {
            provider: provider_change(self.require_draft(revision)?.provider, &old),
            ..UpdateSignIn::default()
        };
        self.context.write(&call.options, command).await?;
        tracing::info!(by = call.options.by.name(), "sign-in settings changed");
        Ok(())
    }

    fn require_draft(&self, revision: u64) -> Result<SignInRecord, AdminError> {
        let draft = self
            .context
            .store
            .provider_draft()
            .filter(|draft| draft.revision == revision);
        let why = "an admin has tested or saved other settings since: open the provider again";
        draft.ok_or_else(|| AdminError::Precondition(why.to_owned()))
    }

    /// The settings that a write replaces, or that its first attempt has replaced.
    pub(in crate::admin) fn sign_in_before(&self, options: &WriteOptions) -> SignInRecord {
        let replaced = self.context.version_before_retry(options, &VersionedObject::SignIn);
        match replaced.and_then(|version| version.content) {
            Some(VersionContent::SignIn(record)) => record,
            _ => self.context.store.sign_in(),
        }
    }

    async fn current_sign_in(&self) -> Result<SignInRecord, AdminError> {
        self.context
            .require_feature(Feature::SignInSettings, "the sign-in settings need")
            .await?;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        Ok(self.context.store.sign_in())
    }

    pub(super) fn secret_access(&self) -> SecretAccess {
        self.context.reconciler.secret_access()
    }

    /// Refuses a change that would lock its author out. An API key does not depend on these settings.
    pub(in crate::admin) fn check_sign_in_change<O: Operation>(
        &self,
        call: &Call<O>,
        command: &UpdateSignIn,
        old: &SignInRecord,
    ) -> Result<(), AdminError> {
        let new = command.applied_to(old);
        if new.refuses_passwords && new.provider.is_none() {
            return Err(AdminError::invalid(
                "allow_passwords",
                "must be on without a provider: turn passwords on first, or in the same change",
            ));
        }
        let by = call.options.by.name();
        if !new.refuses_passwords || self.context.store.account(by).is_none() {
            return Ok(());
        }
        if !by.starts_with(PROVIDER_ACCOUNT_PREFIX) {
            let why = "can be turned off only by an admin who has signed in at the provider";
            return Err(AdminError::invalid("allow_passwords", why));
        }
        if new.provider != old.provider {
            return Err(AdminError::Precondition(NEEDS_TRIAL.to_owned()));
        }
        Ok(())
    }
}
