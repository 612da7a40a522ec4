//! Decides whether a readmission still holds after changes of the store. The broker has no password, so the node compares the
//! grounds of the login with what is stored now.

use std::time::Duration;

use portcullis_model::auth::encoding::encode_frame;
use portcullis_model::auth::{Chain, Credentials, Secret, Timestamp, UserName, UserRecord};
use portcullis_store::password_digest;
use serde::{Deserialize, Serialize};

use super::grant::{MAX_READMISSION, Readmission};
use super::note::LoginNote;
use crate::login::chain::LimitedChain;
use crate::login::service::LoginService;
use crate::permissions::{Basis, ClientPermissions, Tenant, digest};

/// What an allowed login has depended on, besides what can cut off its client. The fields keep their order.
#[derive(Serialize, Deserialize)]
pub(super) struct LoginGrounds {
    /// See [`digest_of_links`].
    pub(super) links: [u8; 8],
    /// The positions of the earlier authenticators that have had no user for the client.
    pub(super) without_user: Vec<usize>,
    /// The end of the token, the certificate, its CA or its CRL.
    pub(super) end: Timestamp,
    pub(super) replaced_id: String,
    pub(super) password: PasswordMark,
    pub(super) has_weak_hash: bool,
}

/// Recognises the stored password or pin that a login has matched. Both fields are digests of encrypted hashes.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct PasswordMark {
    hash: u64,
    /// The first hash of the same password, which the store remembers when it strengthens that.
    first_hash: u64,
}

impl PasswordMark {
    pub(super) fn of(user: &UserRecord, is_old_password: bool) -> Option<Self> {
        if is_old_password {
            let hash = password_digest(user.old_password.hash.as_ref()?);
            return Some(Self { hash, first_hash: hash });
        }
        let hash = password_digest(&user.password);
        let first_hash = if user.weaker_hash == 0 { hash } else { user.weaker_hash };
        Some(Self { hash, first_hash })
    }

    /// Returns whether this is the old password of the user now, or `None` if it is neither of its passwords.
    fn is_old_password_of(self, user: &UserRecord) -> Option<bool> {
        let is_same = |other: Self| self.hash == other.hash || self.first_hash == other.first_hash;
        [false, true]
            .into_iter()
            .find(|is_old| Self::of(user, *is_old).is_some_and(is_same))
    }
}

/// Stands for the order and the settings of the enabled authenticators up to the one that has allowed a login.
pub(super) fn digest_of_links(chain: &Chain, authenticator: &str) -> Option<[u8; 8]> {
    let position = chain.links.iter().position(|link| link.id == authenticator)?;
    let reached = chain.links.iter().enumerate().take(position + 1);
    let enabled = reached.filter(|(_, link)| link.enabled);
    let versions: Vec<_> = enabled.map(|(place, link)| (place, &link.id, link.revision)).collect();
    Some(digest(&[&encode_frame(&versions).ok()?]))
}

impl LoginService {
    /// Returns `None` unless the login with this note would be allowed in the same way now. `chain` would decide that login.
    pub(in crate::login) fn renew_readmission(
        &self,
        note: &str,
        permissions: &ClientPermissions,
        chain: &Chain,
        sent: &Credentials,
    ) -> Option<Readmission> {
        if permissions.basis != Basis::Ticket || permissions.cut_off().is_some() {
            return None;
        }
        let key = self.caches.memory.key(&self.store)?;
        let mut note = LoginNote::open(note, &key)?;
        let client = permissions.clients.first()?;
        let grounds = note.grounds.as_ref()?;
        if note.chain != chain.name || digest_of_links(chain, &client.authenticator)? != grounds.links {
            return None;
        }
        let tenant = Tenant {
            store: &self.store,
            chain: &chain.name,
            namespace: &client.namespace,
        };
        let is_in_doubt =
            |id: &str| tenant.can_lose_client_id(id, chain) || tenant.client_id_error_in(id, chain).is_some();
        if is_in_doubt(&sent.client_id) || is_in_doubt(&grounds.replaced_id) {
            return None;
        }
        if self.has_earlier_user(grounds, chain, sent) || self.has_banned_claim(chain, sent) {
            return None;
        }

        let now = self.clock.now();
        let mut end = grounds.end.min(now.plus(MAX_READMISSION));
        if note.user.is_some() {
            end = end.min(self.follow_user(&mut note, chain, sent)?);
        }
        if end <= now {
            return None;
        }
        Some(Readmission {
            lasts: Duration::from_millis(end.0 - now.0),
            prefers_node: note.grounds.as_ref()?.has_weak_hash,
            note: note.seal(&key)?,
        })
    }

    fn has_earlier_user(&self, grounds: &LoginGrounds, chain: &Chain, sent: &Credentials) -> bool {
        let user_at = |position: usize| {
            let link = chain.links.get(position)?;
            let users = link.users?;
            let name = users.claimed(&sent.namespace, users.id_type.pick(sent.names()));
            self.store
                .connected_user(&chain.name, &name.owner(&link.id), name.user_id)
        };
        grounds.without_user.iter().any(|position| user_at(*position).is_some())
    }

    /// A login is also refused for a ban of a name that it only claims.
    fn has_banned_claim(&self, chain: &Chain, sent: &Credentials) -> bool {
        if !self.store.has_bans() {
            return false;
        }
        let limited = LimitedChain {
            chain,
            guesses: &self.caches.guesses,
            settings: &self.store.settings(),
            store: &self.store,
            chains: self.authenticators.chains(),
            clock: &*self.clock,
            revision: self.cluster.freshness().revision,
            keeps_client_id: true,
        };
        // Authenticators look up no name without a password.
        let login = Credentials {
            password: Some(Secret::new(b"unknown".to_vec())),
            ..sent.clone()
        };
        limited.ban_before_login(&login).is_some()
    }

    /// Updates the note to the stored user, and returns until when that user admits the login.
    fn follow_user(&self, note: &mut LoginNote, chain: &Chain, sent: &Credentials) -> Option<Timestamp> {
        let noted = note.user.as_mut()?;
        let grounds = note.grounds.as_mut()?;
        let name = UserName {
            namespace: &noted.namespace,
            user_id: &noted.user_id,
        };
        let user = self
            .store
            .connected_user(&chain.name, &name.owner(&note.authenticator), name.user_id)?;
        let source = chain.link(&note.authenticator)?.users?;
        let required_id = source.required_client_id(&user.client_id, &sent.username);
        if !required_id.is_empty() && required_id != sent.client_id {
            return None;
        }

        // A new data key changes the encrypted hash, and leaves the revision.
        if user.revision != noted.revision {
            noted.is_old_password = grounds.password.is_old_password_of(&user)?;
            noted.revision = user.revision;
            grounds.has_weak_hash &= grounds.password.hash == password_digest(&user.password);
        }
        grounds.password = PasswordMark::of(&user, noted.is_old_password)?;

        let end = user.expires_at.unwrap_or(Timestamp::NEVER);
        if noted.is_old_password {
            return Some(end.min(user.old_password.until));
        }
        Some(end)
    }
}
