//! Encryption of secrets on disk, and the root key.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use cluster_tests::calls::{
    self, BUILT_IN, SCRAM, create_authenticator, create_user, credentials, is_allowed, login, message, sha256_file,
    update_authenticator,
};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::{Value, json};
use tonic::Code;

use crate::command_line::cli::{ask, succeed};

const ROOT_KEY: &str = "PORTCULLIS__SECRETS__ROOT_KEY";
const CANARY: &str = "planted-canary";

/// The files that contain one of these texts: as it is, in hex, or at any offset in base64.
pub(crate) fn files_with(folder: &Path, secrets: &[&str]) -> Result<Vec<String>> {
    let mut grep = Command::new("grep");
    for secret in secrets {
        let shifted =
            (0..3).map(|skip| STANDARD_NO_PAD.encode(&secret.as_bytes()[skip..][..(secret.len() - skip) / 3 * 3]));
        grep.args(
            shifted
                .chain([(*secret).to_owned(), hex::encode(secret)])
                .map(|text| format!("-e{text}")),
        );
    }
    let output = grep.arg("-rlFa").arg(folder).env("LC_ALL", "C").output()?;
    ensure!(output.status.code() != Some(2), "{output:?}");
    Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
}

/// A disabled authenticator of each backend that connects to a server.
pub(crate) fn remote_authenticators(server: &str, secret: &str) -> [Value; 7] {
    let url = format!("http://{server}/?key={secret}");
    let sql = json!({"server": server, "database": "d", "username": "u", "password": secret, "query": "SELECT password_hash FROM t WHERE u = ${username}"});
    [        ("password_based", "mysql", sql.clone()),
        ("password_based", "postgresql", sql),
        ("password_based", "redis", json!({"redis_type": "single", "server": server, "password": secret, "cmd": "HMGET ${username} password_hash"})),
        ("password_based", "mongodb", json!({"mongo_type": "single", "server": server, "database": "d", "collection": "c", "username": "u", "password": secret, "filter": {"u": "${username}"}})),
        ("password_based", "ldap", json!({"server": server, "username": "cn=u", "password": secret, "base_dn": "uid=${username},dc=x"})),
        ("password_based", "http", json!({"method": "post", "url": url, "headers": {"x-key": secret}, "body": {"b": secret}, "secrets": {"s": secret}})),
("jwt", "", json!({"use_jwks": true, "endpoint": url, "headers": {"x-key": secret}})),
].map(|(mechanism, backend, settings)| json!({"id": format!("a{backend}"), "mechanism": mechanism, "backend": backend, "settings": settings, "enabled": false}))
}

async fn import(cluster: &Cluster, users: usize) -> Result<v1::ImportUsersProgress> {
    let rows: String = (0..users)
        .map(|number| format!("device-{number},{},{CANARY}\n", "c0ffee00".repeat(8)))
        .collect();
    let (header, file) = (
        sha256_file(v1::import_users_header::Format::Csv),
        format!("user_id,password_hash,salt\n{rows}"),
    );
    calls::import(&cluster.patient_client(2).await?, header, file.into()).await
}

async fn exported(cluster: &Cluster, id: u64, database: &str) -> Result<String> {
    let (file, _) = calls::export(&cluster.client(id).await?, database, v1::UserFileFormat::Ndjson).await?;
    Ok(String::from_utf8(file.into())?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_file_of_a_cluster_contains_a_planted_secret() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3)
        .set("telemetry", "log", "debug")
        .start()
        .await?;
    let client = cluster.patient_client(2).await?;
    let signed = json!({"id": "signed", "mechanism": "jwt", "settings": {"algorithm": "hmac-based", "secret": CANARY.repeat(3)}});
    for sent in remote_authenticators("127.0.0.1:1", CANARY).into_iter().chain([signed]) {
        create_authenticator(&client, sent.clone()).await?;
        update_authenticator(&client, sent.clone(), &["settings"]).await?;
        client
            .authenticators()
            .test(message::<v1::TestAuthenticatorRequest>(json!({"authenticator": sent}))?)
            .await?;
    }
    calls::delete_authenticator(&client, "amysql").await?;
    create_user(&client, "ada-lovelace", CANARY).await?;
    succeed(&cluster, &["user", "update", "ada-lovelace", "--password-stdin"]).await?;
    calls::create_scram_with_user(&client, "grace", CANARY).await?;
    calls::ensure_account(&client, "ann", v1::Role::Admin, CANARY).await?;
    calls::explain(&client, credentials("ada-lovelace", CANARY)).await?;
    assert_eq!(
        (
            import(&cluster, 40).await?.created,
            import(&cluster, 40).await?.unchanged
        ),
        (40, 40)
    );

    let users = exported(&cluster, 1, BUILT_IN).await? + &*exported(&cluster, 1, SCRAM).await?;
    let hashes = users.split(['"', '$', ':']).filter(|part| part.len() > 40);
    let key = cluster.api_key().to_owned();
    let secrets: Vec<_> = hashes.chain([CANARY, "$argon2id$v=19$", &key[17..]]).collect();
    assert!(secrets.len() >= 45, "{users}");
    cluster.agree().await?;
    for id in cluster.ids() {
        calls::take_snapshot(&cluster.client(id).await?).await?;
    }
    succeed(&cluster, &["audit", "verify"]).await?;
    fs::remove_file(cluster.node(1)?.data_dir().join("first-admin.key"))?;
    for id in cluster.ids() {
        cluster.node_mut(id)?.kill().await?;
        let data = cluster.node(id)?.data_dir();
        let snapshot = fs::read(fs::read_dir(data.join("snapshots"))?.next().unwrap()?.path())?;
        let frame = snapshot
            .windows(4)
            .position(|bytes| bytes == b"\x28\xb5\x2f\xfd")
            .unwrap();
        std::io::copy(
            &mut zstd::Decoder::new(&snapshot[frame..])?.single_frame(),
            &mut fs::File::create(data.join("unpacked"))?,
        )?;
        // The search finds what is not encrypted.
        let with_names = files_with(&data, &["ada-lovelace"])?.join(" ");
        assert!(
            ["journal", "state", "unpacked"]
                .iter()
                .all(|name| with_names.contains(name)),
            "{with_names}"
        );
        assert_eq!(files_with(data.parent().unwrap(), &secrets)?, [""; 0]);
    }
    cluster.passed()
}

async fn restart_with(cluster: &mut Cluster, id: u64, source: &str) -> Result<()> {
    let node = cluster.node_mut(id)?;
    node.kill().await?;
    node.set_environment(ROOT_KEY, source.as_ref());
    node.start()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_root_key_comes_from_any_source_and_a_node_without_it_only_votes() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    create_user(&cluster.client(1).await?, "ada", "pw").await?;
    let folder = tempfile::tempdir()?;
    let (file, key) = (folder.path().join("root"), "ab".repeat(32));
    fs::write(&file, &key)?;
    cluster.node_mut(1)?.set_environment("KEY", key.as_ref());
    cluster
        .node_mut(2)?
        .set_environment("CREDENTIALS_DIRECTORY", folder.path());
    restart_with(&mut cluster, 1, "env:KEY").await?;
    restart_with(&mut cluster, 2, "credential:root").await?;
    cluster.ready().await?;
    let refused = succeed(&cluster, &["cluster", "rotate-root-key"])
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains("node 3: its `secrets.root_key` is `auto`"),
        "{refused}"
    );
    restart_with(&mut cluster, 3, &format!("command:cat {}", file.display())).await?;
    cluster.ready().await?;
    wait_for("the rotation", async || {
        succeed(&cluster, &["cluster", "rotate-root-key"]).await.map(Some)
    })
    .await?;
    assert!(succeed(&cluster, &["cluster", "export-root-key"]).await.is_err());
    cluster.agree().await?;

    // Node 2 keeps running while its file is overwritten.
    for (content, is_reported) in [("ef".repeat(32), true), (key.clone(), false)] {
        fs::write(&file, content)?;
        wait_for("`doctor` to check the root key", async || {
            let report = crate::command_line::cli::json(&ask(&cluster, 1, &["--output", "json", "doctor"], "").await?)?;
            let is_lost = report["findings"].as_array().unwrap().iter().any(|finding| {
                finding["state"] == "fail"
                    && finding["about"] == "node 2"
                    && finding["found"].to_string().contains("only in memory")
            });
            Ok((is_lost == is_reported).then_some(()))
        })
        .await?;
    }

    cluster.node_mut(2)?.kill().await?;
    assert_eq!(files_with(&cluster.node(2)?.data_dir(), &[&key])?, [""; 0]);
    fs::remove_file(&file)?;
    restart_with(&mut cluster, 3, &format!("file:{}", file.display())).await?;
    let sealed = cluster.client(3).await?;
    for (expected, next) in [("No such file", "cd".repeat(32)), ("its `secrets.root_key` is", key)] {
        wait_for(expected, async || {
            let error = calls::status(&sealed).await?.error;
            Ok((error.starts_with("SEALED") && error.contains(expected)).then_some(()))
        })
        .await?;
        assert_eq!(login(&sealed, "ada", "pw").await.unwrap_err().code(), Code::Unavailable);
        create_user(&cluster.client(1).await?, expected, "pw").await?;
        fs::write(&file, next)?;
    }
    cluster.node_ready(3).await?;
    assert!(is_allowed(&sealed, "ada", "pw").await? && is_allowed(&sealed, "No such file", "pw").await?);
    assert!(!cluster.node(3)?.log().contains("authenticator cannot be opened"));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_survive_rotations_a_killed_leader_and_a_compromised_node() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    create_user(&cluster.client(1).await?, "ada", "pw").await?;
    import(&cluster, 1500).await?;
    let before = exported(&cluster, 1, BUILT_IN).await?;
    calls::transfer_leadership(&cluster.client(1).await?, 3).await?;
    succeed(&cluster, &["cluster", "rotate-root-key"]).await?;
    cluster.node_mut(3)?.kill().await?;
    let stolen = fs::read_to_string(cluster.node(3)?.data_dir().join("root.key"))?;
    cluster.leader().await?;
    assert!(stolen.contains(&succeed(&cluster, &["cluster", "export-root-key"]).await?));
    let remove = ["cluster", "remove", "3", "--compromised"];
    let printed = wait_for("the removal", async || succeed(&cluster, &remove).await.map(Some)).await?;
    assert!(printed.contains("Change the passwords of the users"), "{printed}");
    let (root, client) = (
        succeed(&cluster, &["cluster", "export-root-key"]).await?,
        cluster.client(2).await?,
    );
    assert!(!stolen.contains(&root));
    wait_for("all records to have the new key", async || {
        assert!(is_allowed(&client, "ada", "pw").await?);
        let status = String::from_utf8(ask(&cluster, 1, &["status"], "").await?.stdout)?;
        Ok((status.contains("root key: stored beside the data") && !status.contains("being encrypted")).then_some(()))
    })
    .await?;

    // The stolen node still has the shared secret and its address.
    cluster.node(3)?.wipe()?;
    cluster.node_mut(3)?.start()?;
    cluster
        .wait_for_log(3, "a compromised node has known this secret")
        .await?;
    cluster.node_mut(3)?.kill().await?;

    // A node that has lost the key gets it from the others.
    let node = cluster.node_mut(2)?;
    node.kill().await?;
    assert_eq!(fs::read_to_string(node.data_dir().join("root.key"))?, root);
    fs::remove_file(node.data_dir().join("root.key"))?;
    node.start()?;
    cluster.ready().await?;
    assert!(exported(&cluster, 2, BUILT_IN).await? == before);
    assert_eq!(
        import(&cluster, 1500).await?.unchanged,
        1500,
        "equal ciphertexts have the same key"
    );
    cluster.passed()
}
