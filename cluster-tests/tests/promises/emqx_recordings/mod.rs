//! Replays what EMQX 5.8.9 has sent and answered. EMQX itself does not run here.

mod exports;
mod requests;
mod setup;
