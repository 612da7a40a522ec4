//! The protocols of brokers and proxies, one file for each program.

mod call;
mod emqx;
mod emqx_placeholders;
mod envoy;
mod exhook;
mod field_list;
mod forward_auth;
mod freeradius;
mod go_auth;
mod messages;
mod mosquitto;
mod nats;
mod rabbitmq;
mod refusals;
mod routes;
mod settings;
mod vernemq;
mod visitor_groups;

pub use self::nats::NatsCallout;
pub use self::routes::Adapters;
pub use self::settings::{NatsSettings, Settings};
