//! Logins and rules with PostgreSQL.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::conformance::Server as _;
use cluster_tests::servers::PostgreSql;
use cluster_tests::servers::postgresql::PASSWORD;
use serde_json::json;
use tokio_postgres::{Client, Config, NoTls, Statement};

use crate::fleet::{Fleet, name, salt};
use crate::lookups::{Lookup, POOL, compare, hash};
use crate::rule_sources::{self, LookupSettings, OWN_TOPICS};
use crate::table::Table;

const RULES_QUERY: &str = "SELECT permission, action, topic FROM acl WHERE username = ${username}";
const QUERY: &str = "SELECT password_hash, salt, is_superuser FROM users WHERE username = ";

/// Logins with a SHA-256 hash in an indexed table.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let server = PostgreSql::start().await?;
    let fleet = Fleet::of_at_most(users);
    let rows: Vec<_> = (0..fleet.size())
        .map(|user| format!("('{}', '{}', '{}')", name(user), hash(&salt(user)), salt(user)))
        .collect();
    let insert = format!(
        "INSERT INTO users (username, password_hash, salt) VALUES {}",
        rows.join(", ")
    );
    let rules = format!(
        "CREATE TABLE acl AS SELECT username, 'allow' AS permission, 'all' AS action, '{OWN_TOPICS}' AS topic FROM users"
    );
    // Separate queries: `CREATE DATABASE` cannot run in a transaction.
    for statement in [
        "CREATE INDEX ON users (username)",
        "ALTER SYSTEM SET log_statement = 'none'",
        "SELECT pg_reload_conf()",
        &insert,
        &rules,
        "CREATE INDEX ON acl (username)",
        "GRANT SELECT ON acl TO portcullis",
        "ANALYZE",
    ] {
        server.execute(statement).await?;
    }
    let overrides = json!({"query": format!("{QUERY}${{username}}"), "pool_size": POOL});
    let lookups = LookupSettings {
        of_users: overrides.clone(),
        of_rules: json!({"query": RULES_QUERY, "pool_size": POOL}),
    };
    rule_sources::measure(table, span, &server, users, &lookups).await?;
    compare(table, span, (&server, fleet), overrides, async || {
        connections(&server).await
    })
    .await
}

/// A connection with its prepared statement.
struct Prepared {
    client: Client,
    statement: Statement,
}

/// The same driver, statement and number of connections as the node.
async fn connections(server: &PostgreSql) -> Result<Vec<Prepared>> {
    let mut connections = Vec::new();
    for _ in 0..POOL {
        let mut config = Config::new();
        let address = server.address();
        config
            .host(address.ip().to_string())
            .port(address.port())
            .dbname("postgres");
        config.user("portcullis").password(PASSWORD);
        let (client, connection) = config.connect(NoTls).await?;
        tokio::spawn(connection);
        let statement = client.prepare(&format!("{QUERY}$1")).await?;
        connections.push(Prepared { client, statement });
    }
    Ok(connections)
}

impl Lookup for Prepared {
    async fn look_up(&self, name: String) -> Result<(String, String)> {
        let row = self.client.query_one(&self.statement, &[&name]).await?;
        Ok((row.try_get(0)?, row.try_get(1)?))
    }
}
