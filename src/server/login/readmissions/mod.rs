//! Readmissions: a broker admits a device again that repeats an allowed login, without a request.
//!
//! 1. `grant` says for how long a node would decide the same, if the store did not change.
//! 2. A readmission is a part of the lease of its login. After a change, the broker fetches that lease again, and `renewal` says
//!    whether the readmission still holds. The broker uses it only for a short time after each poll, and a receipt waits for that
//!    time (`windows`).
//! 3. The broker reports each use with the sealed `note` of its readmission, so that the nodes count the login.

mod grant;
mod note;
mod renewal;
mod windows;

pub(crate) use self::grant::Readmission;
pub(crate) use self::windows::{OUTAGE_WINDOW, WINDOW, Windows};
