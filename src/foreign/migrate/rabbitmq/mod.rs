//! RabbitMQ's `definitions.json`: users with their tags, and permissions that allow everything.

mod accounts;
mod convert;
#[cfg(test)]
mod tests;

pub use self::convert::rabbitmq;
