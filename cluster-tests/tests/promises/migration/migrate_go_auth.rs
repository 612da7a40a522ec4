//! `migrate mosquitto` with the options of go-auth, against real databases. go-auth itself does not run here: the queries follow its source.

use std::fs;

use anyhow::{Context as _, Result};
use cluster_tests::conformance::Server;
use cluster_tests::servers::{MariaDb, Mongo, PostgreSql, Redis};
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use mongodb::bson::{Document, doc};
use serde_json::json;

use crate::api::json_api::start;
use crate::command_line::shell::Shell;

/// Of the password `pw`, computed with Python's `hashlib`.
pub(crate) const HASH: &str =
    "PBKDF2$sha512$1000$AAECAwQFBgcICQoLDA0ODw==$a09spXPezVeEZW9b6Ta6WbhrzOk1dKuNdFg3k1Haqxg=";
/// Hashes of the password `pw` that go-auth cannot check: a bare SHA-256 digest, and one of Django.
const DIGEST: &str = "30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4";
const DJANGO_HASH: &str = "pbkdf2_sha256$1000$salt$CjglNVXON/XHKmtwP5loFOvyQfIDrxRuk9zesDHFVn4=";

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
             INSERT INTO \"user\" VALUES ('ada', '{HASH}', true), ('off', '{HASH}', false), ('plain', 'pw', true), ('bob', NULL, true), \
             ('digest', '{DIGEST}', true), ('django', '{DJANGO_HASH}', true)"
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
        "digest <<< pw",
        "django <<< pw",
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

/// In each backend, `ada` may write below her name and read `news`, lacks one of two rights for `half`, and `root` is a superuser.
async fn check_topics(shell: &Shell, backend: &str, options: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::write(
        folder.path().join("old.conf"),
        format!("plugin go-auth.so\nauth_opt_backends {backend}\n{options}"),
    )?;
    let at = folder.path().display();
    shell
        .script(&format!(
            "migrate mosquitto {at}/old.conf --chain {backend} --out {at}/moved"
        ))
        .await?;
    let mut login = "--username ada".to_owned();
    if backend == "jwt" {
        shell.refused(&format!("apply -f {at}/moved"), "needs_review").await?;
        let file = folder.path().join("moved/chain-jwt.yaml");
        fs::write(
            &file,
            fs::read_to_string(&file)?.replace("needs_review: it admits more tokens than go-auth", ""),
        )?;
        login = format!("--username {}", hs256_token(&json!({"sub": "ada"})));
    }
    shell.script(&format!("apply -f {at}/moved")).await?;
    shell
        .script(&format!(
            "login --listener {backend} {login} --explain --publish up/ada-1 --password-stdin <<< pw"
        ))
        .await?;
    for (question, code) in [
        ("ada subscribe news", 0),
        ("root publish other", 0),
        ("ada publish up/bob-1", 1),
        ("ada publish news", 1),
        ("ada subscribe up/ada-1", 1),
        ("ada subscribe half", 1),
    ] {
        let output = shell
            .run(&format!("authorize --listener {backend} --username {question}"))
            .await?;
        assert_eq!(output.status.code(), Some(code), "{backend}: {question}: {output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_queries_of_go_auth_for_topics_and_superusers_become_rule_sources() -> Result<()> {
    let ((cluster, shell, ..), postgresql, mariadb) = tokio::try_join!(start(), PostgreSql::start(), MariaDb::start())?;
    let statements = [
        &format!("CREATE VIEW mqtt.hashes AS SELECT 'ada' AS name, '{HASH}' AS pass"),
        "CREATE TABLE mqtt.acls (name TEXT, pattern TEXT, rw INT)",
        "INSERT INTO mqtt.acls VALUES ('ada', 'up/%u-1', 2), ('ada', 'news', 5), ('ada', 'half', 4), ('root', '', 0), ('gone', 'a', 7)",
    ];
    mariadb.execute(&statements).await?;
    postgresql
        .execute(&(statements.join("; ").replace("mqtt.", "") + "; GRANT SELECT ON acls, hashes TO portcullis"))
        .await?;
    let user = "SELECT pass FROM hashes WHERE name = $1";
    let queries = "auth_opt_pg_aclquery SELECT pattern FROM acls WHERE name = $1 AND (rw & $2) != 0\n\
        auth_opt_pg_superquery SELECT COUNT(*) FROM acls WHERE name = $1 AND rw = 0\n";

    let of_postgresql = options("pg", &postgresql, user)? + queries + "auth_opt_pg_sslmode require\n";
    check_topics(&shell, "postgres", &of_postgresql).await?;
    let of_mariadb = options("mysql", &mariadb, user)? + queries.replace("_pg_", "_mysql_").as_str();
    check_topics(&shell, "mysql", &of_mariadb.replace("$1", "?").replace("$2", "?")).await?;

    let of_tokens = format!(
        "{}auth_opt_jwt_mode local\nauth_opt_jwt_secret {}\nauth_opt_jwt_userquery SELECT COUNT(*) FROM acls WHERE name = $1 AND rw < 7\n",
        of_postgresql.replace("_pg_", "_jwt_pg_"),
        hs256_authenticator()["settings"]["secret"]
            .as_str()
            .context("no secret")?,
    );
    check_topics(&shell, "jwt", &of_tokens).await?;
    assert_eq!(
        shell.permission("--listener jwt --username gone publish a").await?,
        "DENY RULE_SOURCE jwt-unknown-users"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_and_documents_of_go_auth_become_rule_sources() -> Result<()> {
    let ((cluster, shell, ..), redis, mongo) = tokio::try_join!(start(), Redis::start(), Mongo::start())?;
    let commands = format!(
        "ACL SETUSER default >go-auth\nSET ada {HASH}\nSET root:su true\nSADD common:wacls up/%u-1\nSADD ada:racls news\nSADD ada:sacls news half"
    );
    for command in commands.lines() {
        redis.command::<()>(&command.split(' ').collect::<Vec<_>>()).await?;
    }
    let port = redis.address().port();
    let lines = format!(
        "auth_opt_redis_host 127.0.0.1\nauth_opt_redis_port {port}\nauth_opt_redis_db 0\nauth_opt_redis_password go-auth\n"
    );
    check_topics(&shell, "redis", &lines).await?;

    let database = mongo.accounts()?.client().database("mqtt");
    let topics = vec![
        doc! {"topic": "news", "acc": 1},
        doc! {"topic": "news", "acc": 4},
        doc! {"topic": "half", "acc": 1},
    ];
    let users = [
        doc! {"username": "ada", "password": HASH, "is_superuser": true, "acls": topics},
        doc! {"username": "root", "superuser": true},
    ];
    database.collection::<Document>("users").insert_many(users).await?;
    database
        .collection::<Document>("acls")
        .insert_one(doc! {"topic": "up/%u-1", "acc": 2})
        .await?;
    let lines =
        options("mongo", &mongo, "unused")?.replace("_user ", "_username ") + "auth_opt_mongo_authsource admin\n";
    check_topics(&shell, "mongo", &lines).await?;
    cluster.passed()
}
