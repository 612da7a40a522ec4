//! Converts the sign-in settings, for the services `Operators` and `Configuration`.

use portcullis_client::pb::v1 as pb;

use super::convert::{json_to_struct, key_name, known_timestamp, struct_to_json};
use crate::admin::{HistoryService, SignInPatch, SignInView};

pub(super) fn message(history: &HistoryService, view: SignInView) -> pb::SignInSettings {
    pb::SignInSettings {
        provider: Some(json_to_struct(view.provider)),
        allow_passwords: Some(view.allows_passwords),
        require_second_factor: Some(view.requires_second_factor),
        redirect_uri: view.redirect_uri,
        revision: view.revision,
        updated_at: known_timestamp(view.updated_at),
        updated_by_name: key_name(history, &view.updated_by),
        updated_by: view.updated_by,
        warnings: view.warnings,
        unchecked: view.unchecked,
    }
}

pub(super) fn patch(sent: pb::SignInSettings) -> SignInPatch {
    SignInPatch {
        provider: sent.provider.map(struct_to_json),
        allows_passwords: sent.allow_passwords,
        requires_second_factor: sent.require_second_factor,
    }
}
