//! Plans the sign-in settings. Files that lack them leave them alone, also with `prune`, because that could lock operators out.

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_model::auth::Feature;
use portcullis_store::command::DeclaredObject;
use portcullis_store::{Role, VersionContent, VersionedObject};

use super::plan::{ChangeStamp, ObjectChange, Plan};
use crate::admin::access::op;
use crate::admin::context::handle::FINALISED;
use crate::admin::error::AdminError;
use crate::admin::history::differences::field_differences;
use crate::admin::history::differences::object_name;
use crate::admin::sign_in::sign_in_settings::sign_in_command;
use crate::admin::sign_in::sign_in_settings::{SignInPatch, SignInView};

impl Plan<'_> {
    pub(super) fn sign_in(&mut self, patch: SignInPatch) -> Result<(), AdminError> {
        if patch.is_empty() {
            return Ok(());
        }
        let service = self.service;
        if !service.context.store.has(Feature::SignInSettings) {
            return Err(AdminError::Precondition(format!(
                "the sign-in settings need {FINALISED}"
            )));
        }
        let old = service.context.store.sign_in();
        let command = sign_in_command(patch, &old)?;
        let new = command.applied_to(&old);
        let object = VersionedObject::SignIn;
        let last = self.last_change(
            &object,
            Some(ChangeStamp::new(old.revision, old.updated_at, &old.updated_by)),
        );
        if new == old {
            if service.history.role_of(self.call.options.by.name()) == Some(Role::Admin) {
                self.add_match(DeclaredObject::Versioned(object), &last);
            }
            return Ok(());
        }

        service.context.require_also(self.call, op::UpdateSignIn)?;
        service.sign_in.check_sign_in_change(self.call, &command, &old)?;
        let name = object_name(&object);
        let warnings = SignInView::of(new.clone()).warnings;
        self.warnings
            .extend(warnings.iter().map(|warning| format!("{name}: {warning}")));
        let values = |record| service.history.values(&VersionContent::SignIn(record), Role::Viewer);
        let planned = ObjectChange {
            action: Action::Update,
            name,
            path: "sign_in",
            differences: field_differences(&values(old), &values(new)),
            command: command.into(),
        };
        self.add(planned, &last);
        Ok(())
    }
}
