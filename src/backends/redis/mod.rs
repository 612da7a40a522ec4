//! Users and rules in Redis: one server, a master behind Sentinel, or a cluster.

mod command;
mod connection;
mod pipeline;
mod reply;
mod rules;
mod servers;
mod settings;
mod shard;
mod slots;

pub(super) use self::rules::RedisRuleSettings;
pub(super) use self::settings::RedisSettings;
