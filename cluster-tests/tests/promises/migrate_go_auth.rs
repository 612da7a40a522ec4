//! `migrate mosquitto` with the options of go-auth, against real databases. go-auth itself does not run here: the queries follow its source.

use std::fs;

use anyhow::{Context as _, Result};
use cluster_tests::conformance::Server;
use cluster_tests::servers::{MariaDb, PostgreSql};

use super::json_api::start;

/// Of the password `pw`, computed with Python's `hashlib`.
const HASH: &str = "PBKDF2$sha512$1000$AAECAwQFBgcICQoLDA0ODw==$a09spXPezVeEZW9b6Ta6WbhrzOk1dKuNdFg3k1Haqxg=";

fn options(prefix: &str, server: &impl Server, query: &str) -> Result<String> {
    let (settings, address) = (server.settings(), server.address());
    let mut lines = vec![
        format!("host {}", address.ip()),
        format!("port {}", address.port()),
        format!("userquery {query}"),
    ];
    for (option, setting) in [("dbname", "database"), ("user", "username"), ("password", "password")] {
        lines.push(format!("{option} {}", settings[setting].as_str().context(setting)?));
    }
    let lines: Vec<_> = lines.iter().map(|line| format!("auth_opt_{prefix}_{line}\n")).collect();
    Ok(lines.concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_user_queries_of_go_auth_find_their_users_in_both_databases() -> Result<()> {
    let ((cluster, shell, ..), postgresql, mariadb) = tokio::try_join!(start(), PostgreSql::start(), MariaDb::start())?;
    postgresql
        .execute(&format!(
            "CREATE TABLE \"user\" (name text, pass text, is_active boolean); GRANT SELECT ON \"user\" TO portcullis; \
             INSERT INTO \"user\" VALUES ('ada', '{HASH}', true), ('off', '{HASH}', false), ('plain', 'pw', true), ('bob', NULL, true)"
        ))
        .await?;
    let rows = format!("INSERT INTO mqtt.account VALUES ('bob', '{HASH}'), ('none', NULL)");
    mariadb
        .execute(&["CREATE TABLE mqtt.account (name TEXT, pass TEXT)", &rows])
        .await?;
    let config = [
        "plugin go-auth.so\nauth_opt_backends postgres, mysql\nauth_opt_pg_sslmode require\n".to_owned(),
        options(
            "pg",
            &postgresql,
            r#"select pass from "user" where name = $1 and is_active = true limit 1;"#,
        )?,
        options("mysql", &mariadb, "SELECT pass FROM account WHERE name = ? limit 1")?,
    ];
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("mosquitto.conf"), config.concat())?;
    let at = folder.path().display();
    shell
        .script(&format!(
            "migrate mosquitto {at}/mosquitto.conf --out {at}/moved\napply -f {at}/moved"
        ))
        .await?;

    for name in ["ada", "bob"] {
        cluster_tests::wait_for(name, async || {
            let decision = shell
                .login(&format!("--password-stdin --username {name} <<< pw"))
                .await?;
            Ok((decision == "ALLOW").then_some(()))
        })
        .await?;
    }
    for login in [
        "ada <<< other",
        "bob <<< other",
        "off <<< pw",
        "plain <<< pw",
        "none <<< pw",
        "nobody <<< pw",
        "\"' OR ''='\" <<< pw",
    ] {
        assert_ne!(
            shell.login(&format!("--password-stdin --username {login}")).await?,
            "ALLOW",
            "{login}"
        );
    }
    cluster.passed()
}
