//! The second factor of an account: its secret for time-based codes (RFC 6238), its recovery codes, and the limit on guesses.

use std::time::Duration;

use portcullis_model::auth::{Feature, Timestamp};
use serde::{Deserialize, Serialize};

use super::records::{AccountRecord, SecretHash};
use crate::encryption::secrets::SecretText;
use crate::handle::Store;
use crate::state::key;

/// This many wrong codes in a row cause the first pause. Each further one doubles it.
const MAX_WRONG_CODES: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondFactorRecord {
    /// The secret in base32. It is encrypted, except in the result of [`Store::second_factor_secret`].
    pub secret: SecretText,
    /// The time step of the last accepted code. Only codes of later steps count.
    pub last_step: u64,
    /// The hashes of the recovery codes that are not used yet.
    pub recovery_codes: Vec<SecretHash>,
    /// The wrong codes since the last right one.
    pub wrong_codes: u32,
    /// Until then only a recovery code is accepted.
    pub paused_until: Timestamp,
}

/// A code that a node has found to be right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RightCode {
    OfStep(u64),
    Recovery(SecretHash),
}

impl SecondFactorRecord {
    /// The field of the refusal that every code gets during a pause.
    pub const PAUSED: &str = "attempts";

    pub fn is_paused(&self, at: Timestamp, cluster_version: u32) -> bool {
        // Every code is wrong by a wrong clock, which would then pause the account until that date.
        let is_of_wrong_clock = self.paused_until > at.plus(2 * LONGEST_PAUSE);
        if is_of_wrong_clock && Feature::WrongClocks.is_in(cluster_version) {
            return false;
        }
        at < self.paused_until
    }

    pub(crate) fn count_wrong_code(&mut self, at: Timestamp) {
        self.wrong_codes = self.wrong_codes.saturating_add(1);
        if let Some(further) = self.wrong_codes.checked_sub(MAX_WRONG_CODES) {
            let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(further));
            self.paused_until = at.plus(pause.min(LONGEST_PAUSE));
        }
    }

    pub(crate) fn forget_wrong_codes(&mut self) {
        self.wrong_codes = 0;
        self.paused_until = Timestamp::default();
    }
}

impl Store {
    /// The decrypted secret of the second factor of this account.
    pub fn second_factor_secret(&self, account: &AccountRecord) -> Option<SecretText> {
        let mut secret = account.second_factor.as_ref()?.secret.clone();
        let place = key::second_factor_secret(&account.name);
        self.view().decoded.load().decrypt(&place, secret.expose_mut());
        Some(secret)
    }
}
