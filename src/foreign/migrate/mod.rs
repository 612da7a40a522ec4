//! Converts the files of other programs to those of `apply`. The result never allows more than the original.

mod emqx;
mod file_kind;
mod input;
mod mosquitto;
mod name_patterns;
mod output;
mod rabbitmq;

pub use self::emqx::read_every_format;
pub use self::emqx::{EmqxFiles, SecurityProfile, emqx};
pub use self::mosquitto::mosquitto;
pub use self::output::{BROKER_FILE, LOSSES_FILE, MigrationOutput, MigrationReport};
pub use self::rabbitmq::{RabbitMqFiles, rabbitmq};
