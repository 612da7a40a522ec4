//! The servers that hold the accounts and the rules of the table.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::authority::Authority;
use cluster_tests::conformance::Server as _;
use cluster_tests::servers::{MariaDb, Mongo, OpenLdap, PostgreSql, Redis};
use mongodb::bson::doc;
use serde_json::{Value, json};

use super::accounts::PASSWORD;
use super::logins::directory_entries;
use super::ways::TestedNode;

/// The columns of a rule in both SQL databases. MariaDB's collation ignores case, accents and spaces at the end.
const RULE_COLUMNS: &str = "(holder VARCHAR(200), permission TEXT, action TEXT, topic TEXT, rw INT)";

pub(super) struct Backends {
    pub(super) postgresql: PostgreSql,
    pub(super) mariadb: MariaDb,
    pub(super) mongo: Mongo,
    pub(super) redis: Redis,
    pub(super) directory: OpenLdap,
    pub(super) service: AuthServer,
    /// What the service answers for each `key` in a request. It answers a wrong password as it answers an unknown key.
    pub(super) answers: Arc<Mutex<BTreeMap<String, Value>>>,
    pub(super) authority: Authority,
}

impl Backends {
    pub(super) async fn start() -> Result<Self> {
        let entries = directory_entries();
        let (postgresql, mariadb, mongo, redis, directory) = tokio::try_join!(
            PostgreSql::start(),
            MariaDb::start(),
            Mongo::start(),
            Redis::start(),
            OpenLdap::start(&entries, None)
        )?;
        postgresql
            .execute(&format!(
                "CREATE TABLE acl {RULE_COLUMNS}; GRANT SELECT ON acl TO portcullis"
            ))
            .await?;
        mariadb
            .execute(&[
                &format!("CREATE TABLE mqtt.acl {RULE_COLUMNS} COLLATE utf8mb4_general_ci"),
                "ALTER TABLE mqtt.users MODIFY username VARCHAR(200) COLLATE utf8mb4_general_ci",
            ])
            .await?;

        // MongoDB creates a collection with its first document.
        mongo.accounts()?.insert_one(doc! {"username": "first"}).await?;

        let answers = Arc::new(Mutex::new(BTreeMap::<String, Value>::new()));
        let known = Arc::clone(&answers);
        let service = AuthServer::start(move |request| {
            let sent: Value = serde_json::from_slice(&request.body).unwrap_or_default();
            let is_right = sent.get("password").is_none_or(|password| password == PASSWORD);
            match known.lock().unwrap().get(sent["key"].as_str().unwrap_or_default()) {
                Some(answer) if is_right => Reply::json(answer),
                _ => Reply::json(json!({"result": "ignore"})),
            }
        })
        .await?;
        Ok(Self {
            postgresql,
            mariadb,
            mongo,
            redis,
            directory,
            service,
            answers,
            authority: Authority::new("devices")?,
        })
    }

    /// Creates the chain with `migrate` and `apply`, from a set-up of go-auth with MySQL and these further options.
    pub(super) async fn move_in(&self, node: &TestedNode, chain: &str, options: &str) -> Result<()> {
        let settings = self.mariadb.settings();
        let password = settings["password"].as_str().context("no password")?;
        let port = self.mariadb.address().port();
        let config = format!(
            "plugin go-auth.so\nauth_opt_backends mysql\nauth_opt_mysql_host 127.0.0.1\nauth_opt_mysql_port {port}\n\
             auth_opt_mysql_dbname mqtt\nauth_opt_mysql_user portcullis\nauth_opt_mysql_password {password}\n\
             auth_opt_mysql_userquery SELECT password_hash FROM users WHERE username = ? LIMIT 1\n{options}\n"
        );
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("mosquitto.conf"), config)?;
        let at = folder.path().display();
        let lines = format!(
            "migrate mosquitto {at}/mosquitto.conf --chain {chain} --out {at}/moved\napply -f {at}/moved --overwrite --yes"
        );
        node.shell.script(&lines).await
    }
}
