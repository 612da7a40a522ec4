//! Counts the logins that a broker has allowed by itself.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::auth::encoding::{decode_frame, encode_frame};
use portcullis_model::auth::{LastLogin, LoginResult, UserMatch, UserName};
use serde::{Deserialize, Serialize};

use super::renewal::LoginGrounds;
use crate::login::service::LoginService;
use crate::permissions::{LoginKey, Purpose};

/// What a login leaves behind. It is sealed, so that a broker can report only its own logins. Nodes of several releases read it, so
/// the fields keep their order.
#[derive(Serialize, Deserialize)]
pub(super) struct LoginNote {
    pub(super) chain: String,
    pub(super) authenticator: String,
    /// The limits on guesses know the client by these tags.
    pub(super) known_tags: Vec<u64>,
    pub(super) user: Option<NotedUser>,
    /// These follow the other fields. Release 0.4.0 neither writes nor reads them.
    #[serde(skip)]
    pub(super) grounds: Option<LoginGrounds>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct NotedUser {
    pub(super) namespace: String,
    pub(super) user_id: String,
    pub(super) revision: u64,
    pub(super) is_old_password: bool,
}

impl NotedUser {
    pub(super) fn new(user: &UserMatch, is_old_password: bool) -> Self {
        Self {
            namespace: user.namespace.clone(),
            user_id: user.user_id.clone(),
            revision: user.revision,
            is_old_password,
        }
    }
}

impl LoginNote {
    pub(super) fn seal(&self, key: &LoginKey) -> Option<String> {
        let sealed = key.seal(Purpose::Readmission, encode_frame(&(self, &self.grounds)).ok()?)?;
        Some(URL_SAFE_NO_PAD.encode(sealed))
    }

    pub(super) fn open(text: &str, key: &LoginKey) -> Option<Self> {
        let mut sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        let bytes = key.open(Purpose::Readmission, &mut sealed)?;
        if let Ok(((note, grounds), _later_fields)) = decode_frame::<(Self, _)>(bytes) {
            return Some(Self { grounds, ..note });
        }
        let (note, _) = decode_frame(bytes).ok()?;
        Some(note)
    }
}

impl LoginService {
    /// Counts one login for each note. A note from before a restore does not open, and is skipped.
    pub(crate) fn count_readmissions<'a>(&self, notes: impl Iterator<Item = &'a str>) {
        let Some(key) = self.caches.memory.key(&self.store) else {
            return;
        };
        for note in notes.filter_map(|text| LoginNote::open(text, &key)) {
            self.count_readmission(&note);
            self.caches.guesses.keep_known(&note.known_tags);
            self.record_last_login(note);
        }
    }

    fn count_readmission(&self, note: &LoginNote) {
        let now = self.clock.instant();
        self.log.readmissions.fetch_add(1, Ordering::Relaxed);
        self.log.count_allowed(&note.chain);
        self.metrics.record(LoginResult::Allowed, Duration::ZERO, now);
        if let Some(chain) = self.authenticators.chains().named(&note.chain)
            && let Some(link) = chain.link(&note.authenticator)
        {
            link.metrics.record(LoginResult::Allowed, Duration::ZERO, now);
        }
    }

    fn record_last_login(&self, note: LoginNote) {
        let Some(user) = note.user else { return };
        let name = UserName {
            namespace: &user.namespace,
            user_id: &user.user_id,
        };
        let login = LastLogin::at(self.clock.now(), user.is_old_password);
        let record = self
            .store
            .connected_user(&note.chain, &name.owner(&note.authenticator), name.user_id);
        if record.is_some_and(|record| record.last_login != login) {
            let user = UserMatch {
                namespace: user.namespace,
                user_id: user.user_id,
                revision: user.revision,
                new_login: Some(login),
                ..UserMatch::default()
            };
            self.caches.last_logins.add(&note.chain, &note.authenticator, &user);
        }
    }
}
