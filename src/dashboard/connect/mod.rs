//! *Connect a broker*: a key and the configuration for a broker or proxy, and its first login.

mod address;
mod first_login;
pub(crate) mod grpc;
mod pages;
mod programs;

pub(super) use self::first_login::live;
pub(super) use self::pages::{create_key, form, programs};
