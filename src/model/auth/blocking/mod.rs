//! What keeps a client out despite its credentials: bans and limits on guesses.

pub(super) mod ban;
pub(super) mod ban_doubt;
pub(super) mod guess;
pub(super) mod standing;
