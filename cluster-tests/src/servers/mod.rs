//! Databases, directories and other servers for tests, started on free ports in temporary folders.

mod certificates;
pub mod glewlwyd;
pub mod mariadb;
pub mod mongo;
pub mod mosquitto;
mod nginx;
pub mod openldap;
mod openssl;
pub mod pgbouncer;
pub mod postgresql;
mod prometheus;
pub mod redis;
pub mod server_process;
mod vault;

pub use self::glewlwyd::Glewlwyd;
pub use self::mariadb::MariaDb;
pub use self::mongo::Mongo;
pub use self::mosquitto::Mosquitto;
pub use self::nginx::Nginx;
pub use self::openldap::OpenLdap;
pub use self::openssl::OpenSslFiles;
pub use self::pgbouncer::PgBouncer;
pub use self::postgresql::PostgreSql;
pub use self::prometheus::Prometheus;
pub use self::redis::{Redis, RedisCluster, Sentinel};
pub use self::server_process::{Launch, ServerProcess, find, find_conda};
pub use self::vault::Vault;
