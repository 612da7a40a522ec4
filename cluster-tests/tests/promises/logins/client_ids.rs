//! Users that are tied to a client ID. The tests of the brokers check it with real clients.

use std::fs;

use anyhow::Result;
use cluster_tests::calls::{create_scram_with_user, set_algorithm, set_rules};
use cluster_tests::{Cluster, node_binary};
use serde_json::{Value, json};

use crate::command_line::cli;
use crate::command_line::cli::{ask, succeed};

const SCRAM: &str = "scram:built_in_database";

async fn json_of(cluster: &Cluster, command: &str, input: &str) -> Result<Value> {
    let arguments: Vec<_> = ["--output", "json"].into_iter().chain(command.split(' ')).collect();
    cli::json(&ask(cluster, 1, &arguments, input).await?)
}

/// The output of a login with the password `pencil`.
async fn log_in(cluster: &Cluster, options: &str) -> Result<Value> {
    json_of(cluster, &format!("login --password-stdin {options}"), "pencil").await
}

async fn has_open_rule(cluster: &Cluster) -> Result<bool> {
    let report = json_of(cluster, "doctor", "").await?;
    Ok(report.to_string().contains("trusts the client ID"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_id_ties_a_user_and_survives_export_and_import() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    set_algorithm(&client, json!({"name": "sha256"})).await?;
    create_scram_with_user(&client, "sam", "pencil").await?;
    succeed(&cluster, &["user", "delete", "sam", "--authenticator", SCRAM, "--yes"]).await?;
    set_rules(&client, "", &["allow all devices/${clientid}/#"]).await?;

    let ada = json_of(
        &cluster,
        "user create ada --scram --client-id pump --password-stdin",
        "pencil",
    )
    .await?;
    assert_eq!(ada["clientId"], "pump");
    for method in ["", " --scram sha256"] {
        let own = log_in(&cluster, &format!("--username ada --client-id pump{method}")).await?;
        assert_eq!(own["decision"], "ALLOW", "{method}: {own}");
        let other = log_in(&cluster, &format!("--username ada --client-id valve{method}")).await?;
        assert_eq!(other["reason"], "BAD_USERNAME_OR_PASSWORD", "{method}: {other}");
    }
    let explained = log_in(&cluster, "--username ada --explain").await?.to_string();
    assert!(
        explained.contains("CLIENT_ID_MISMATCH") && explained.contains("has none"),
        "{explained}"
    );
    for invalid in ["a\tb".to_owned(), " ".to_owned(), "a".repeat(1025)] {
        let refused = ask(&cluster, 1, &["user", "update", "ada", "--client-id", &invalid], "").await?;
        assert!(String::from_utf8_lossy(&refused.stderr).contains("must"), "{refused:?}");
    }
    assert_eq!(json_of(&cluster, "user get ada", "").await?["clientId"], "pump");

    assert!(!has_open_rule(&cluster).await?);
    let moved = ask(&cluster, 1, &["user", "update", "ada", "--client-id", "meter"], "").await?;
    assert!(String::from_utf8_lossy(&moved.stderr).contains(SCRAM), "{moved:?}");
    let untied = ask(&cluster, 1, &["user", "update", "ada", "--any-client-id"], "").await?;
    assert!(untied.stderr.is_empty(), "{untied:?}");
    assert_eq!(
        log_in(&cluster, "--username ada --client-id valve").await?["decision"],
        "ALLOW"
    );
    assert!(has_open_rule(&cluster).await?);
    let setting = "authenticator update password_based:built_in_database --set client_id_is_username=true";
    succeed(&cluster, &setting.split(' ').collect::<Vec<_>>()).await?;
    assert_eq!(
        log_in(&cluster, "--username ada --client-id valve").await?["decision"],
        "DENY"
    );
    assert!(!has_open_rule(&cluster).await?);

    files_keep_client_ids(&cluster).await
}

async fn files_keep_client_ids(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let import = async |name: &str, text: &str| {
        let file = folder.path().join(name);
        fs::write(&file, text)?;
        succeed(cluster, &["user", "import", &file.to_string_lossy()]).await
    };
    let client_id = async |name: &str| {
        let user = json_of(cluster, &format!("user get {name}"), "").await?;
        anyhow::Ok(user["clientId"].as_str().unwrap_or_default().to_owned())
    };
    import(
        "table.csv",
        "Client ID;Username;Password\nvalve;bob;pencil\nNULL;eve;pencil\n",
    )
    .await?;
    let dynamic = json!({"clients": [{"username": "max", "clientid": "gate", "iterations": 101, "salt": "8RWRbO/23uLSHqgD",
        "password": "72WRo7fxW9vpoYBXx9MZdwG2vO7bG8QmvEBjjkz6tkUvcYJHb1l8gaUpafwvd/Tb1XlK67NfEmfbVwJOOvCI3Q=="}], "roles": []});
    import("dynamic-security.json", &dynamic.to_string()).await?;
    for (name, expected) in [("bob", "valve"), ("eve", ""), ("max", "gate")] {
        assert_eq!(client_id(name).await?, expected, "{name}");
    }

    for (file, warning) in [
        (
            "name,password,client_id\nann,pencil,phone",
            "rename `name` to `user_id`",
        ),
        ("username,password,clinet_id\nann,pencil,phone", "ties no user"),
        ("username,password,mqtt_client_id\nann,pencil,phone", "ties no user"),
        ("username,password,client_id\nann,pencil,c\u{200b}3", "invisible"),
    ] {
        let report = json_of(cluster, "user import - --dry-run", file).await?.to_string();
        assert!(report.contains(warning), "{file}: {report}");
    }

    let odd = ["=1+1", "-x", "NULL", "\\N", "'", "'a", " a ", "#N/A", "a,\"b\"", "007"];
    let rows = odd.iter().enumerate();
    let rows: Value = rows
        .map(|(at, id)| json!({"user_id": format!("odd{at}"), "password": "pencil", "client_id": id}))
        .collect();
    import("odd.json", &rows.to_string()).await?;
    for format in ["csv", "json"] {
        let file = folder.path().join(format!("export.{format}"));
        let path = file.to_string_lossy();
        succeed(cluster, &["user", "export", "--out", &path]).await?;
        assert!(!fs::read_to_string(&file)?.contains(",=1+1"));
        succeed(cluster, &["user", "update", "odd2", "--any-client-id"]).await?;
        succeed(cluster, &["user", "import", &path]).await?;
        for (at, id) in odd.iter().enumerate() {
            assert_eq!(client_id(&format!("odd{at}")).await?, *id, "{format}");
        }
    }
    Ok(())
}
