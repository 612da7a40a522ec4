//! `portcullis revocations`

mod brokers;
mod disconnect;
mod follow;

pub(super) use self::follow::{RevocationsCommand, run};
