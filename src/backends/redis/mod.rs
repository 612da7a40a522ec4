//! Users in Redis: one server, a master behind Sentinel, or a cluster.

mod command;
mod connection;
mod pipeline;
mod reply;
mod servers;
mod settings;
mod shard;
mod slots;

pub(super) use self::settings::RedisSettings;
