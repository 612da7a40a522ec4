//! Users and rules in MongoDB: one server, a replica set or a sharded cluster.

mod document;
mod filter;
mod lookup;
mod rules;
mod settings;
mod tls;

pub(super) use self::rules::MongoRuleSettings;
pub(super) use self::settings::MongoSettings;
