//! RabbitMQ's `definitions.json`: users with their tags, and permissions.

mod accounts;
mod config;
mod convert;
mod permissions;
#[cfg(test)]
mod tests;

pub use self::convert::{RabbitMqFiles, rabbitmq};
