//! A MariaDB server with a table of users.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, OptsBuilder, Params, Value as Cell};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Launch, ServerProcess, find};
use crate::authority::{Authority, CertifiedKey};
use crate::conformance::{Server, User, merge};
use crate::ports::PortBlock;

const PACKAGE: &str = "mariadb-server";
/// Password of the database user of the authenticators.
pub const PASSWORD: &str = "user's \"pass\\word";
const SETUP: &[&str] = &[
    "CREATE DATABASE mqtt",
    "CREATE USER portcullis@'127.0.0.1' IDENTIFIED BY 'user''s \"pass\\\\word'",
    "CREATE USER certified@'127.0.0.1' IDENTIFIED BY 'user''s \"pass\\\\word' REQUIRE X509",
    // Binary collation: trailing spaces and case matter.
    "CREATE TABLE mqtt.users (username TEXT, password_hash TEXT, salt TEXT, is_superuser TEXT, client_attrs JSON, \
     expire_at BIGINT, acl JSON, clientid_override TEXT) CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin",
    "GRANT SELECT ON mqtt.* TO portcullis@'127.0.0.1', certified@'127.0.0.1'",
];
const QUERY: &str = "SELECT password_hash, salt, is_superuser, client_attrs, expire_at, acl, clientid_override \
                     FROM users WHERE username = ${username} LIMIT 1";

/// A running server.
#[derive(Debug)]
pub struct MariaDb {
    program: ServerProcess,
    address: SocketAddr,
    /// Authority for server and client certificates.
    pub authority: Authority,
    /// Overrides for the authenticator settings.
    pub overrides: Value,
    folder: TempDir,
    _ports: PortBlock,
}

impl MariaDb {
    /// Creates a data folder and starts the server.
    pub async fn start() -> Result<Self> {
        let mut ports = PortBlock::reserve()?;
        let address = ports.take()?;
        let folder = tempfile::Builder::new().prefix("portcullis-mariadb-").tempdir()?;
        let root = folder.path();
        let authority = Authority::new("MariaDB's authority")?;
        let (certificate, key) = authority.local_server()?.write(root, "server")?;
        std::fs::write(root.join("authority.pem"), &authority.certificate)?;
        let data = format!("--datadir={}", root.join("data").display());
        // A server that starts deletes all temporary tables in this folder, so servers must not share `/tmp`.
        let temporary = format!("--tmpdir={}", root.display());
        let launch = Launch {
            name: "MariaDB",
            program: find("mariadbd", PACKAGE)?,
            arguments: vec![
                "--no-defaults".into(),
                data.clone(),
                temporary.clone(),
                format!("--port={}", address.port()),
                "--bind-address=127.0.0.1".into(),
                format!("--socket={}", root.join("socket").display()),
                format!("--pid-file={}", root.join("pid").display()),
                format!("--ssl-cert={}", certificate.display()),
                format!("--ssl-key={}", key.display()),
                format!("--ssl-ca={}", root.join("authority.pem").display()),
                "--innodb-flush-log-at-trx-commit=2".into(),
                "--innodb-buffer-pool-size=32M".into(),
                "--plugin-load-add=auth_ed25519".into(),
                "--skip-name-resolve".into(),
                // Logs prepared statements.
                "--general-log".into(),
                "--log-output=TABLE".into(),
            ],
            folder: root.into(),
            user: "mysql",
        };
        launch.change_owner()?;
        let install = find("mariadb-install-db", PACKAGE)?;
        let options = [
            "--no-defaults",
            &data,
            &temporary,
            "--auth-root-authentication-method=normal",
            "--skip-test-db",
        ];
        launch.run(&install, &options)?;
        let program = ServerProcess::start(launch, async || connect(address).await.map(drop)).await?;
        let server = Self {
            program,
            address,
            authority,
            overrides: json!({}),
            folder,
            _ports: ports,
        };
        server.execute(SETUP).await?;
        Ok(server)
    }

    /// Runs statements as administrator.
    pub async fn execute(&self, statements: &[&str]) -> Result<()> {
        let mut connection = connect(self.address).await?;
        for statement in statements {
            connection.query_drop(*statement).await?;
        }
        Ok(())
    }

    /// Replaces its certificate and the authority of its clients.
    pub async fn replace_certificates(&self, own: &CertifiedKey, authority: &str) -> Result<()> {
        own.write(self.folder.path(), "server")?;
        std::fs::write(self.folder.path().join("authority.pem"), authority)?;
        self.execute(&["FLUSH SSL"]).await
    }

    /// Runs a query that returns one number.
    pub async fn count(&self, query: &str) -> Result<i64> {
        let count: Option<i64> = connect(self.address).await?.query_first(query).await?;
        count.context("no row")
    }

    /// Statements that this user has prepared or run, without their values.
    pub async fn statements_of(&self, user: &str) -> Result<BTreeSet<String>> {
        let mut connection = connect(self.address).await?;
        let statements: Vec<Vec<u8>> = connection
            .exec(
                "SELECT DISTINCT argument FROM mysql.general_log \
                 WHERE command_type IN ('Prepare', 'Query') AND user_host LIKE CONCAT(?, '[%')",
                (user,),
            )
            .await?;
        Ok(statements
            .iter()
            .map(|text| without_values(&String::from_utf8_lossy(text)))
            .collect())
    }
}

/// Removes hexadecimal literals, which hold the values of unprepared statements.
fn without_values(statement: &str) -> String {
    let mut pieces = statement.split("X'");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        text.push_str("X'");
        text.push_str(piece.trim_start_matches(|digit: char| digit.is_ascii_hexdigit()));
    }
    text
}

async fn connect(address: SocketAddr) -> Result<Conn> {
    let options = OptsBuilder::default()
        .ip_or_hostname(address.ip().to_string())
        .tcp_port(address.port())
        .prefer_socket(false)
        .user(Some("root"));
    Ok(Conn::new(options).await?)
}

impl Server for MariaDb {
    fn backend(&self) -> &'static str {
        "mysql"
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn settings_at(&self, address: SocketAddr) -> Value {
        let mut settings = json!({
            "server": address.to_string(),
            "database": "mqtt",
            "username": "portcullis",
            "password": PASSWORD,
            "query": QUERY,
        });
        merge(&mut settings, self.overrides.clone());
        settings
    }

    fn wrong_secret(&self) -> Value {
        json!({ "password": "not-the-users-password" })
    }

    fn authority(&self) -> Option<&Authority> {
        Some(&self.authority)
    }

    async fn put(&self, user: &User) -> Result<()> {
        let text = |value: &Option<String>| Cell::from(value.clone());
        let json = |value: &Option<Value>| Cell::from(value.as_ref().map(Value::to_string));
        let row = vec![
            Cell::from(user.name.clone()),
            text(&user.password_hash),
            text(&user.salt),
            text(&user.is_superuser),
            json(&user.client_attrs),
            Cell::from(user.expire_at),
            json(&user.acl),
            text(&user.clientid_override),
        ];
        let mut connection = connect(self.address).await?;
        let insert = "INSERT INTO mqtt.users VALUES (?, ?, ?, ?, ?, ?, ?, ?)";
        connection.exec_drop(insert, Params::Positional(row)).await?;
        Ok(())
    }

    async fn statements(&self) -> Result<Option<BTreeSet<String>>> {
        Ok(Some(self.statements_of("portcullis").await?))
    }

    fn kill(&mut self) -> Result<()> {
        self.program.kill()
    }

    async fn start_again(&mut self) -> Result<()> {
        let address = self.address;
        self.program
            .start_again(async || connect(address).await.map(drop))
            .await
    }

    fn freeze(&self) -> Result<()> {
        self.program.freeze()
    }

    fn thaw(&self) -> Result<()> {
        self.program.thaw()
    }
}
