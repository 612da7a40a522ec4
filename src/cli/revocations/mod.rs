//! `portcullis revocations`

mod brokers;
mod disconnect;
mod emqx;
mod follow;
mod http_api;
mod listing;
mod rabbitmq;

pub(super) use self::follow::{RevocationsCommand, run};
