//! The command line.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{BUILT_IN, SCRAM, create_user};
pub(crate) use cluster_tests::command_line::{ask, output_of, succeed};
use cluster_tests::{Cluster, node_binary};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader};

const DEADLINE: Duration = Duration::from_secs(30);

pub(crate) async fn run(arguments: &[&str], environment: &[(&str, &str)], input: &str) -> Result<Output> {
    let mut command = cluster_tests::isolated_command(node_binary!());
    output_of(command.args(arguments).envs(environment.iter().copied()), input).await
}

pub(crate) fn json(output: &Output) -> Result<Value> {
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    serde_json::from_str(&text).with_context(|| format!("not JSON: `{text}`, and on standard error `{errors}`"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_manages_users_and_tests_their_logins() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    exported_files_are_private_and_users_are_deleted_by_name(&cluster).await?;
    a_user_is_created_in_two_databases_or_from_scram_keys(&cluster).await?;
    a_token_is_read_from_standard_input(&cluster).await?;
    login_exits_with_0_1_or_2(&mut cluster).await?;
    cluster.passed()
}

async fn login_exits_with_0_1_or_2(cluster: &mut Cluster) -> Result<()> {
    create_user(&cluster.client(1).await?, "joan", "clarke").await?;
    let login = ["login", "--username", "joan", "--password-stdin"];
    assert_eq!(ask(cluster, 1, &login, "clarke\n").await?.status.code(), Some(0));
    assert_eq!(ask(cluster, 1, &login, "wrong\n").await?.status.code(), Some(1));
    cluster.node_mut(1)?.kill().await?;
    assert_eq!(ask(cluster, 1, &login, "clarke\n").await?.status.code(), Some(2));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_waits_for_a_quorum_and_reports_it() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 2).await?;
    cluster.node_mut(2)?.kill().await?;
    let endpoint = format!("http://{}", cluster.node(1)?.api);
    let mut command = cluster_tests::isolated_command(node_binary!())
        .args([
            "--endpoint",
            &endpoint,
            "--timeout",
            "30s",
            "authenticator",
            "disable",
            BUILT_IN,
        ])
        .env("PORTCULLIS_API_KEY", cluster.api_key())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let errors = command.stderr.take().context("no standard error")?;
    let mut errors = BufReader::new(errors).lines();
    let first = tokio::time::timeout(DEADLINE, errors.next_line()).await??;
    assert!(
        first
            .as_ref()
            .is_some_and(|line| line.starts_with("waiting: no quorum")),
        "{first:?}"
    );
    cluster.node_mut(2)?.start()?;
    assert!(tokio::time::timeout(DEADLINE, command.wait()).await??.success());
    cluster.passed()
}

async fn a_token_is_read_from_standard_input(cluster: &Cluster) -> Result<()> {
    // The token has one claim: {"username": "myuser"}.
    let token = concat!(
        "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJ1c2VybmFtZSI6Im15dXNlciJ9.",
        "rj4QAJ01BZmMky-ish0el6IUpMBcoMn-gLg5M9_UK6c\n"
    );
    let declared =
        r#"{"mechanism": "jwt", "use_jwks": false, "algorithm": "hmac-based", "secret": "abcdef", "from": "password"}"#;
    let created = ask(cluster, 1, &["authenticator", "create", "-f", "-"], declared).await?;
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    let login = ["login", "--username", "myuser", "--token-stdin"];
    assert_eq!(ask(cluster, 1, &login, token).await?.status.code(), Some(0));
    assert_eq!(ask(cluster, 1, &login, "no-token\n").await?.status.code(), Some(1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_output_is_the_protobuf_json_mapping() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let follower = cluster.follower().await?;
    let output = ["--output", "json"];
    let created = ask(
        &cluster,
        follower,
        &[&output[..], &["user", "create", "ada", "--password-stdin"]].concat(),
        "lovelace\n",
    )
    .await?;
    assert_eq!(json(&created)?["userId"], "ada");
    cluster.agree().await?;
    let listed = json(&ask(&cluster, follower, &[&output[..], &["user", "list"]].concat(), "").await?)?;
    assert_eq!(listed["users"][0]["userId"], "ada", "{listed}");
    let nodes = json(&ask(&cluster, follower, &[&output[..], &["cluster", "status"]].concat(), "").await?)?;
    assert_eq!(nodes["nodes"].as_array().map(Vec::len), Some(3), "{nodes}");
    let authenticators = json(
        &ask(
            &cluster,
            follower,
            &[&output[..], &["authenticator", "list"]].concat(),
            "",
        )
        .await?,
    )?;
    assert_eq!(
        authenticators["authenticators"][0]["backend"], "built_in_database",
        "{authenticators}"
    );
    let login = [&output[..], &["login", "--username", "ada", "--password-stdin"]].concat();
    assert_eq!(
        json(&ask(&cluster, follower, &login, "lovelace\n").await?)?["decision"],
        "ALLOW"
    );
    cluster.passed()
}

async fn a_user_is_created_in_two_databases_or_from_scram_keys(cluster: &Cluster) -> Result<()> {
    const KEYS: &str = r#"{"salt": "W22ZaJ0SNY7soEsUEjb6gQ==", "iterations": 4096,
        "stored_key": "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=",
        "server_key": "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="}"#;
    let declared = r#"{"mechanism": "scram", "backend": "built_in_database"}"#;
    let created = ask(cluster, 1, &["authenticator", "create", "-f", "-"], declared).await?;
    assert!(created.status.success(), "{}", errors(&created));

    let create = ["user", "create", "ada", "--password-stdin", "--scram"];
    let created = ask(cluster, 1, &create, "lovelace\n").await?;
    assert!(created.status.success(), "{}", errors(&created));
    let again = ask(cluster, 1, &create, "lovelace\n").await?;
    assert!(
        !again.status.success() && errors(&again).contains("already exists"),
        "{}",
        errors(&again)
    );
    let by_keys = ["user", "create", "user", "--keys-stdin", "--authenticator", SCRAM];
    let created = ask(cluster, 1, &by_keys, KEYS).await?;
    assert!(created.status.success(), "{}", errors(&created));
    let output_text = errors(&ask(cluster, 1, &["user", "create", "bob", "--keys-stdin"], KEYS).await?);
    assert!(
        output_text.contains("stored_key") && !output_text.contains("WG5d8oPm"),
        "{output_text}"
    );

    for (name, password, mechanism, code) in [
        ("ada", "lovelace", None, 0),
        ("ada", "lovelace", Some("sha256"), 0),
        ("user", "pencil", Some("sha256"), 0),
        ("user", "pen", Some("sha256"), 1),
        ("user", "pencil", None, 1),
    ] {
        let mut login = vec!["login", "--username", name, "--password-stdin"];
        login.extend(mechanism.into_iter().flat_map(|mechanism| ["--scram", mechanism]));
        let exit = ask(cluster, 1, &login, &format!("{password}\n")).await?.status.code();
        assert_eq!(exit, Some(code), "{name} {password} {mechanism:?}");
    }
    Ok(())
}

pub(crate) fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

async fn authenticators_are_managed_with_files_and_unknown_fields_are_refused(cluster: &Cluster) -> Result<()> {
    const PASTED: &str = r#"{"mechanism": "password_based", "backend": "built_in_database", "enable": true,
        "id": "pasted", "precondition": "", "user_id_type": "clientid",
        "password_hash_algorithm": {"name": "sha256", "salt_position": "suffix"}}"#;
    let on_listener = ["--chain", "tcp:own"];
    let authenticator = async |arguments: &[&str], input: &str| {
        let arguments = [&["authenticator", "--output", "json"], arguments].concat();
        ask(cluster, 1, &arguments, input).await
    };
    let created = authenticator(&[&["create", "-f", "-"], &on_listener[..]].concat(), PASTED).await?;
    let created = json(&created)?;
    assert_eq!(created["chain"], "tcp:own");
    assert_eq!(created["enabled"], true);
    assert_eq!(created["onFailure"], "NEXT");
    assert_eq!(
        created["settings"]["password_hash_algorithm"]["salt_position"],
        "suffix"
    );

    // The output of `get` can be used for `update`.
    let get = [&["get", "pasted"], &on_listener[..]].concat();
    let printed = String::from_utf8(authenticator(&get, "").await?.stdout)?;
    let update = [&["update", "pasted", "-f", "-"], &on_listener[..]].concat();
    assert!(authenticator(&update, &printed).await?.status.success());

    for (file, output_text) in [
        (
            r#"{"id": "other", "timeout": "1s"}"#,
            "`id`: the file says `other`, the command `pasted`",
        ),
        (
            r#"{"chain": "global", "timeout": "1s"}"#,
            "`chain`: the file says `global`, the command `tcp:own`",
        ),
        (
            r#"{"backend": "mysql", "timeout": "1s"}"#,
            "`backend`: cannot change; it is `built_in_database`",
        ),
        (
            r#"{"mechanism": "jwt", "timeout": "1s"}"#,
            "`mechanism`: cannot change; it is `password_based`",
        ),
        (r#"{"timeout": "90"}"#, "`timeout` must be a duration such as `5s`"),
        (r#"{"user_id_typ": "username"}"#, "did you mean `user_id_type`?"),
        (r#"{"id": "pasted"}"#, "contains nothing that can be changed"),
    ] {
        let refused = authenticator(&update, file).await?;
        assert!(!refused.status.success(), "{file} was accepted");
        assert!(errors(&refused).contains(output_text), "{file}: {}", errors(&refused));
    }
    // The update is refused, but the warning is printed.
    let weaker = r#"{"user_id_type": "clientid", "password_hash_algorithm": {"name": "plain"}}"#;
    let refused = authenticator(&[&update[..], &["--if-revision", "1"]].concat(), weaker).await?;
    let output_text = errors(&refused);
    assert!(
        output_text.contains("weaker") && output_text.contains("REVISION_MISMATCH"),
        "{output_text}"
    );

    let written = [&["update", "pasted", "-f", "-"], &on_listener[..]].concat();
    let changed = json(&authenticator(&written, r#"{"timeout": "1m", "on_failure": "deny"}"#).await?)?;
    assert_eq!(
        (&changed["timeout"], &changed["onFailure"]),
        (&Value::from("60s"), &Value::from("DENY"))
    );

    let outdated = authenticator(
        &[&["disable", "pasted", "--if-revision", "1"], &on_listener[..]].concat(),
        "",
    )
    .await?;
    assert!(errors(&outdated).contains("REVISION_MISMATCH"), "{}", errors(&outdated));
    let off = authenticator(&[&["disable", "pasted"], &on_listener[..]].concat(), "").await?;
    assert_eq!(json(&off)?["enabled"], false);
    assert!(
        errors(&off).contains("Chain `tcp:own` allows every client"),
        "{}",
        errors(&off)
    );
    Ok(())
}

async fn create_tests_an_authenticator_first(cluster: &Cluster) -> Result<()> {
    // Nothing listens on port 1.
    let declared = |more: &str| {
        let settings = r#""server": "127.0.0.1:1", "cmd": "HMGET user:${username} password_hash""#;
        format!(r#"{{"mechanism": "password_based", "backend": "redis", {settings}{more}}}"#)
    };
    let create = ["authenticator", "create", "-f", "-"];
    let refused = ask(cluster, 1, &create, &declared("")).await?;
    let output_text = errors(&refused);
    assert!(
        !refused.status.success() && output_text.contains("nothing was created"),
        "{output_text}"
    );
    assert!(
        output_text.contains("node 1: ") && output_text.contains("--no-test"),
        "{output_text}"
    );

    let untested = ask(cluster, 1, &[&create[..], &["--no-test"]].concat(), &declared("")).await?;
    assert!(untested.status.success(), "{}", errors(&untested));
    let disabled = declared(r#", "id": "later", "enable": false"#);
    let disabled = ask(cluster, 1, &create, &disabled).await?;
    assert!(disabled.status.success(), "{}", errors(&disabled));
    let listed = json(&ask(cluster, 1, &["--output", "json", "authenticator", "list"], "").await?)?;
    let ids = [0, 1, 2].map(|at| listed["authenticators"][at]["id"].clone());
    assert_eq!(ids, [BUILT_IN, "password_based:redis", "later"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_manages_authenticators_and_settings() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    the_schema_command_prints_the_settings_of_a_type(&cluster).await?;
    create_tests_an_authenticator_first(&cluster).await?;
    authenticators_are_managed_with_files_and_unknown_fields_are_refused(&cluster).await?;
    cluster_settings_are_shown_and_changed(&cluster).await?;
    cluster.passed()
}

async fn the_schema_command_prints_the_settings_of_a_type(cluster: &Cluster) -> Result<()> {
    let printed = ask(cluster, 1, &["authenticator", "schema", BUILT_IN], "").await?;
    assert_eq!(json(&printed)?["properties"]["user_id_type"]["default"], "username");
    let listed = ask(cluster, 1, &["authenticator", "backends"], "").await?;
    assert!(String::from_utf8_lossy(&listed.stdout).contains(BUILT_IN));
    let unknown = ask(
        cluster,
        1,
        &["authenticator", "schema", "password_based:built_in_databse"],
        "",
    )
    .await?;
    assert!(
        errors(&unknown).contains(&format!("did you mean `{BUILT_IN}`?")),
        "{}",
        errors(&unknown)
    );
    Ok(())
}

async fn cluster_settings_are_shown_and_changed(cluster: &Cluster) -> Result<()> {
    let settings = async |arguments: &[&str]| {
        let arguments = [&["settings", "--output", "json"], arguments].concat();
        ask(cluster, 1, &arguments, "").await
    };
    let first = json(&settings(&["set", "--detailed-reasons", "true"]).await?)?;
    let revision = first["revision"].as_str().context("no revision")?.to_owned();
    let second = settings(&["set", "--max-staleness", "1m30s", "--if-revision", &revision]).await?;
    let second = json(&second)?;
    assert_eq!(
        (&second["detailedReasons"], &second["maxStaleness"]),
        (&Value::from(true), &Value::from("90s"))
    );
    let outdated = settings(&["set", "--no-authenticator", "deny", "--if-revision", &revision]).await?;
    assert!(errors(&outdated).contains("REVISION_MISMATCH"), "{}", errors(&outdated));
    assert_eq!(json(&settings(&["get"]).await?)?, second);
    assert!(!settings(&["set"]).await?.status.success());
    Ok(())
}

async fn exported_files_are_private_and_users_are_deleted_by_name(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    for name in ["ada", "bob", "cid", "dan"] {
        create_user(&client, name, "x").await?;
    }
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("users.ndjson");
    let path = file.to_str().context("the path is not UTF-8")?;
    let output = ["--output", "json"];
    let export = [&output[..], &["user", "export", "-o", path]].concat();
    assert_eq!(json(&ask(cluster, 1, &export, "").await?)?["users"], "4");
    assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    assert_eq!(std::fs::read_to_string(&file)?.lines().count(), 4);
    let csv = ask(cluster, 1, &["user", "export", "--prefix", "b"], "").await?;
    let csv = String::from_utf8(csv.stdout)?;
    assert!(csv.starts_with("user_id,") && csv.lines().count() == 2, "{csv}");

    // Without a terminal there is no confirmation.
    let delete_several = [&output[..], &["user", "delete", "ada", "unknown", "bob"]].concat();
    let deleted = json(&ask(cluster, 1, &delete_several, "").await?)?;
    assert_eq!((&deleted["deleted"], &deleted["missing"]), (&"2".into(), &"1".into()));
    let named = [&output[..], &["user", "delete", "--stdin"]].concat();
    assert_eq!(json(&ask(cluster, 1, &named, "cid\n").await?)?["deleted"], "1");
    assert!(ask(cluster, 1, &["user", "delete", "dan"], "").await?.status.success());
    assert!(!ask(cluster, 1, &["user", "delete", "dan"], "").await?.status.success());
    let broken = ask(
        cluster,
        1,
        &["user", "export", "--authenticator", "none", "-o", path],
        "",
    )
    .await?;
    assert!(!broken.status.success());
    assert_eq!(std::fs::read_dir(folder.path())?.count(), 1);
    assert_eq!(std::fs::read_to_string(&file)?.lines().count(), 4);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configuration_error_names_line_and_key() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("node.toml");
    for (text, line, key) in [
        ("[node]\nid = 1\n\n[raft]\nheartbeat = 150\n", "5", "heartbeat"),
        (
            "[node]\nid = 1\n[raft]\nheartbeat_ms = \"often\"\n",
            "4",
            "heartbeat_ms",
        ),
    ] {
        std::fs::write(&file, text)?;
        let path = file.to_str().context("the path is not UTF-8")?;
        for command in [&["serve", "--config", path][..], &["config", "check", path]] {
            let output = run(command, &[], "").await?;
            let errors = errors(&output);
            assert_eq!(output.status.code(), Some(78), "{errors}");
            assert!(errors.contains(key) && errors.contains(line), "{errors}");
        }
    }
    let check = [
        "config",
        "check",
        "--config",
        file.to_str().context("the path is not UTF-8")?,
    ];
    std::fs::write(&file, "[api.tls]\ncert = \"missing.pem\"\nkey = \"missing.key\"\n")?;
    assert!(errors(&run(&check, &[], "").await?).contains("`api.tls`: `missing.pem`"));
    std::fs::write(&file, "[node]\nid = 1\n")?;
    assert!(run(&check, &[], "").await?.status.success());
    Ok(())
}
