//! What all services share: the check of a call, and how they read and write.

pub(super) mod auditing;
mod calls;
pub(crate) mod handle;
mod retries;
pub(super) mod sealing;
pub(crate) mod shared;
