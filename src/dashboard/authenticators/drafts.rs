//! Unsaved settings of authenticators. The browser holds them encrypted, so that every node can continue with them.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorRecord, SharedKeys, Timestamp};
use portcullis_server::admin::{AdminError, AuthenticatorDraft, Seal};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::ui::{Button, hidden, link};
use crate::urls;
use crate::web::flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const DRAFT: Seal = Seal {
    purpose: "portcullis draft 1",
    lifetime: Duration::from_secs(30 * 60),
};
/// The size limit of a draft as JSON.
const MAX_BYTES: usize = 1 << 20;
/// Many load balancers refuse a URL with more than 8 KiB.
const MAX_URL_BYTES: usize = 7000;
/// The action of a form that only opens the draft in it.
pub(crate) const EDIT: &str = "edit";
const BROTLI_BUFFER_BYTES: usize = 4096;
const BROTLI_QUALITY: u32 = 5;
const BROTLI_WINDOW_BITS: u32 = 20;

/// Settings that an operator has entered. They can hold secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Draft {
    pub(crate) wanted: AuthenticatorDraft,
    /// The stored revision when the form was opened; `None` for a new authenticator.
    pub(crate) base: Option<u64>,
}

impl Session {
    /// Encrypts a draft for this operator.
    pub(crate) fn seal_draft(&self, draft: &Draft) -> Result<String, PageError> {
        let app = &self.context.app;
        let keys = app.admin.context.shared_keys();
        let keys = keys.ok_or_else(|| AdminError::Internal("the cluster has no keys yet".to_owned()))?;
        let sealed = seal(draft, &self.operator.account.name, &keys, app.clock.now())?;
        Ok(sealed)
    }

    /// Opens a draft of this operator. `None` if it is invalid or older than 30 minutes.
    pub(crate) fn open_draft(&self, sealed: &str) -> Option<Draft> {
        let keys = self.admin().context.shared_keys()?;
        open(sealed, &self.operator.account.name, &keys, self.now())
    }
}

fn seal(draft: &Draft, owner: &str, keys: &SharedKeys, now: Timestamp) -> Result<String, AdminError> {
    let failed = |why: &str| AdminError::Internal(format!("the draft cannot be encrypted: {why}"));
    let json = serde_json::to_vec(draft).map_err(|error| failed(&error.to_string()))?;
    if json.len() > MAX_BYTES {
        let what = "the draft".to_owned();
        return Err(AdminError::TooLarge { what, limit: MAX_BYTES });
    }

    let mut writer = brotli::CompressorWriter::new(Vec::new(), BROTLI_BUFFER_BYTES, BROTLI_QUALITY, BROTLI_WINDOW_BITS);
    writer.write_all(&json).map_err(|error| failed(&error.to_string()))?;
    DRAFT.close(writer.into_inner(), owner, keys, now)
}

fn open(sealed: &str, owner: &str, keys: &SharedKeys, now: Timestamp) -> Option<Draft> {
    let compressed = DRAFT.open(sealed, owner, keys, now)?;
    let mut json = Vec::new();
    brotli::Decompressor::new(compressed.as_slice(), BROTLI_BUFFER_BYTES)
        .read_to_end(&mut json)
        .ok()?;
    serde_json::from_slice(&json).ok()
}

/// A URL with the draft, so that the page can be reloaded. `None` if the draft is too long.
fn url_with_draft(url: &str, sealed: &str) -> Option<String> {
    if sealed.len() > MAX_URL_BYTES {
        return None;
    }
    Some(urls::with(url, &[("draft", sealed)]))
}

/// Redirects to a page with the draft. `None` if the draft is too long for a URL. Then the caller must return the page itself.
pub(crate) fn redirect(url: &str, sealed: &str) -> Option<Response> {
    url_with_draft(url, sealed).map(|url| flash::redirect(&url))
}

/// A link to the form of a draft. If the draft is too long for a URL, a button sends it with the action [`EDIT`].
pub(crate) fn back_to_form(url: &str, sealed: &str, label: &str) -> Markup {
    match url_with_draft(url, sealed) {
        Some(url) => link(&url, label),
        None => html! {
            form method="post" action=(url) {
                (hidden("draft", sealed))
                (Button::new(label).value("action", EDIT))
            }
        },
    }
}

/// The settings that a form starts with: those of the draft, otherwise the stored ones.
pub(crate) fn initial_settings(draft: Option<&Draft>, stored: Option<&AuthenticatorRecord>) -> Map<String, Value> {
    if let Some(draft) = draft {
        return draft.wanted.settings.clone();
    }
    let settings = stored.and_then(|record| serde_json::from_str(&record.settings).ok());
    settings.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use portcullis_model::auth::{ClusterKey, SealingKey};
    use serde_json::json;

    use super::{AuthenticatorDraft, Draft, SharedKeys, Timestamp, back_to_form, open, seal, url_with_draft};

    const MINUTE: u64 = 60_000;

    /// The newest key first.
    fn keys(ids: &[u8]) -> Arc<SharedKeys> {
        let key = |id: &u8| SealingKey {
            id: u32::from(*id),
            key: ClusterKey::new([*id; 32]),
            since: Timestamp(0),
        };
        Arc::new(SharedKeys {
            sealing: ids.iter().map(key).collect(),
            decoy: ClusterKey::new([9; 32]),
            cache: ClusterKey::new([0; 32]),
        })
    }

    fn draft(secret: &str) -> Draft {
        let settings = json!({ "password": secret });
        Draft {
            wanted: AuthenticatorDraft {
                settings: settings.as_object().cloned().unwrap(),
                ..AuthenticatorDraft::default()
            },
            base: None,
        }
    }

    #[test]
    fn the_owner_can_open_a_draft_on_every_node_for_half_an_hour() {
        let now = Timestamp(100 * MINUTE);
        let sealed = seal(&draft("hunter2"), "ann", &keys(&[2, 1]), now).unwrap();
        assert!(!sealed.contains("hunter2"));
        let opened = |owner, ids, minutes| open(&sealed, owner, &keys(ids), Timestamp(minutes * MINUTE));
        assert_eq!(opened("ann", &[3, 2], 130), Some(draft("hunter2")));
        assert_eq!(
            opened("ann", &[3, 2], 99),
            Some(draft("hunter2")),
            "its clock is behind"
        );
        assert_eq!(opened("bob", &[3, 2], 100), None);
        assert_eq!(opened("ann", &[3, 2], 131), None);
        assert_eq!(opened("ann", &[5, 4, 3], 100), None);
    }

    #[test]
    fn a_changed_draft_cannot_be_opened() {
        let keys = keys(&[1]);
        let now = Timestamp(MINUTE);
        let sealed = seal(&draft("x"), "ann", &keys, now).unwrap();
        for at in 0..sealed.len() - 1 {
            let other = if sealed.as_bytes()[at] == b'A' { "B" } else { "A" };
            let mut changed = sealed.clone();
            changed.replace_range(at..=at, other);
            assert_eq!(open(&changed, "ann", &keys, now), None, "character {at}");
        }
        for other in ["", "invalid", "AAAA"] {
            assert_eq!(open(other, "ann", &keys, now), None);
        }
    }

    #[test]
    fn a_draft_that_is_too_long_for_a_url_is_sent_by_a_form() {
        assert_eq!(url_with_draft("/try", "abc").as_deref(), Some("/try?draft=abc"));
        let long = "x".repeat(super::MAX_URL_BYTES + 1);
        assert_eq!(url_with_draft("/try", &long), None);
        let form = back_to_form("/settings", &long, "Back").into_string();
        assert!(form.contains("method=\"post\" action=\"/settings\"") && form.contains(&long));
    }

    #[test]
    fn a_draft_has_a_size_limit() {
        let large = draft(&"x".repeat(super::MAX_BYTES));
        assert!(seal(&large, "ann", &keys(&[1]), Timestamp(0)).is_err());
    }
}
