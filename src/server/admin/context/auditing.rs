//! Adds to the audit event of the running call, and refuses a call that cannot be recorded.

use portcullis_model::auth::{AuthenticatorKey, UserOwner};

use super::shared::AdminContext;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::audit;
use crate::audit::AuditClass;

/// Names an authenticator as the object of the running call in its audit event.
pub fn audit_authenticator(key: &AuthenticatorKey) {
    audit_object(&key.clone().into(), "");
}

/// Names the object of the running call in its audit event.
pub fn audit_object(owner: &UserOwner, name: &str) {
    audit::annotate(|event| {
        event.chain = owner.chain().to_owned();
        event.authenticator = owner.stored_id().to_owned();
        event.name = name.to_owned();
    });
}

impl AdminContext {
    /// Refuses a sensitive call if its event would be lost.
    pub fn require_audit(&self, class: AuditClass) -> Result<(), AdminError> {
        if class == AuditClass::Sensitive && self.audit.refuses_calls() {
            let why = "this node cannot write its audit files: check its disk, or use another node";
            return Err(AdminError::unavailable(UnavailableReason::AuditUnavailable, why));
        }
        Ok(())
    }
}
