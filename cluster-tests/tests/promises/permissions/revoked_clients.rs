//! Bans, the stream of revocations, and receipts.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{
    create_authenticator, create_user, get_user, import, login, message, set_algorithm, set_max_staleness,
    transfer_leadership,
};
use cluster_tests::proxy::Fault;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, TIMEOUT, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::{millis, v1};
use portcullis_model::auth::{Clock as _, SystemClock};
use serde_json::json;

use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ban_denies_logins_and_topics_until_it_ends() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let client = cluster.client(1).await?;
    create_authenticator(&client, hs256_authenticator()).await?;
    shell
        .script(
            "
        user create root --superuser --password-stdin <<< pw
        ban add --username thief --client-id stolen --address 10.1.2.3/16 --address 2001:db8::/32 --reason lost",
        )
        .await?;
    let token = hs256_token(&json!({"sub": "thief"}));
    for (options, expected) in [
        ("root --address 10.2.0.1 <<< pw", "ALLOW"),
        ("root --address 10.1.9.9 <<< pw", "BANNED"),
        ("root --address ::ffff:10.1.9.9 <<< pw", "BANNED"),
        ("root --address 2001:db8::1 <<< pw", "BANNED"),
        ("root --client-id stolen <<< pw", "BANNED"),
        (&format!("anybody <<< {token}"), "BANNED"),
    ] {
        assert_eq!(
            shell.login(&format!("--password-stdin --username {options}")).await?,
            expected,
            "{options}"
        );
    }
    assert_eq!(
        shell.permission("--username root --client-id stolen publish a").await?,
        "DENY BAN"
    );
    assert!(
        shell
            .json("login --client-id stolen --no-password --explain")
            .await?
            .to_string()
            .contains("is banned: lost")
    );
    shell
        .refused("ban add --address 10.0.0.0/33 --username root", "must be an IP address")
        .await?;
    shell.refused("ban remove --username root", "does not exist").await?;

    shell
        .script("ban remove --client-id stolen\nban add --username root --for 2s")
        .await?;
    wait_for("the end of the ban", async || {
        Ok(
            (shell.permission("--username root --client-id stolen publish a").await? == "ALLOW SUPERUSER")
                .then_some(()),
        )
    })
    .await?;
    assert_eq!(shell.json("ban list").await?["bans"].as_array().map(Vec::len), Some(3));
    cluster.passed()
}

/// Reads until a message has reached the revision. Returns cause and name of each revocation, and the word `everybody` for `check_everybody`.
async fn revocations(client: &Client, after: u64, until: u64) -> Result<Vec<String>> {
    let mut stream = client
        .login()
        .watch_revocations(v1::WatchRevocationsRequest {
            after_revision: Some(after),
        })
        .await?
        .into_inner();
    let mut found = Vec::new();
    loop {
        let news = tokio::time::timeout(TIMEOUT, stream.message())
            .await??
            .context("the stream has ended")?;
        found.extend(news.revocations.iter().map(|one| {
            format!("{} {}{}", one.cause().as_str_name(), one.username, one.network)
                .trim()
                .to_owned()
        }));
        found.extend(news.check_everybody.then(|| "everybody".to_owned()));
        if news.revision >= until {
            return Ok(found);
        }
    }
}

async fn revision_of(shell: &Shell, line: &str) -> Result<u64> {
    Ok(shell.json(line).await?["revision"]
        .as_str()
        .context("no revision")?
        .parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_continues_at_another_node_and_a_silent_node_keeps_its_receipt() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let (shell, first, second, third) = (
        Shell::new(&cluster, 1)?,
        cluster.client(1).await?,
        cluster.client(2).await?,
        cluster.client(3).await?,
    );
    set_algorithm(&first, json!({"name": "sha256"})).await?;
    transfer_leadership(&first, 1).await?;
    let file = (0..1500).fold("user_id,password\n".to_owned(), |file, number| {
        file + format!("u{number},pw\n").as_str()
    });
    let start = import(&first, v1::ImportUsersHeader::default(), file.clone().into())
        .await?
        .revision;
    let middle = revision_of(&shell, "user disable u1").await?;
    assert_eq!(revocations(&first, start, middle).await?, ["USER_DISABLED u1"]);
    shell
        .script(
            "
        user delete u2
        user rotate u3 --generate --overlap 1h
        user rotate u4 --generate --overlap 0s
        user create u5 --namespace acme --generate
        user disable u5 --namespace acme",
        )
        .await?;
    let end = revision_of(&shell, "ban add --address 10.0.0.0/8").await?;
    assert_eq!(
        revocations(&second, middle, end).await?,
        [
            "USER_DELETED u2",
            "PASSWORD_REPLACED u4",
            "USER_DISABLED u5",
            "BANNED 10.0.0.0/8"
        ]
    );
    let tenant = shell.with_new_key("broker --role client --namespace acme").await?;
    let tenant = cluster.client_with_key(1, Some(tenant.key().to_owned())).await?;
    let mut seen = revocations(&tenant, start, end).await?;
    seen.sort();
    assert_eq!(seen, ["USER_DISABLED u5", "everybody"]);
    assert_eq!(
        revocations(&second, end + 1000, 0).await?,
        ["everybody"],
        "a revision from before a restore"
    );

    let revoked = async |login_revision: u64| {
        let clients = ["u1", "u2", "u3", "u4", "u6", "token"]
            .map(|name| json!({"username": name, "loginRevision": login_revision}));
        anyhow::Ok(
            first
                .login()
                .check_clients(message::<v1::CheckClientsRequest>(json!({"clients": clients}))?)
                .await?
                .into_inner()
                .revoked,
        )
    };
    assert_eq!(
        (revoked(start).await?, revoked(end).await?),
        (vec![0, 1, 3], vec![0, 1])
    );
    let replaced = import(
        &first,
        v1::ImportUsersHeader::default(),
        file.replace(",pw", ",new").into(),
    )
    .await?
    .revision;
    assert!(
        revocations(&second, end, replaced)
            .await?
            .contains(&"everybody".to_owned())
    );
    assert_eq!(
        (revoked(end).await?, revoked(replaced).await?),
        (vec![0, 1, 2, 3, 4], vec![])
    );

    assert!(
        shell
            .text("user disable u7 --wait")
            .await?
            .contains("3 of 3 nodes refuse u7")
    );
    create_user(&first, "ada", "pw").await?;
    set_max_staleness(&first, 8).await?;
    let limited = revision_of(&shell, "user disable u9").await?;
    wait_for("the report that node 3 has the limit", async || {
        let nodes = first
            .nodes()
            .list_nodes(v1::ListNodesRequest::default())
            .await?
            .into_inner()
            .nodes;
        Ok(nodes.iter().all(|node| node.applied_index >= limited).then_some(()))
    })
    .await?;
    cluster.isolate(3, Fault::Silence);
    // The silent node does not learn of the shorter limit.
    set_max_staleness(&first, 5).await?;
    let output = shell.run("user disable ada --wait --output json").await?;
    let receipt: v1::Receipt = message(crate::command_line::cli::json(&output)?["receipt"].take())?;
    assert_eq!(
        (
            output.status.code(),
            &receipt.confirmed_nodes[..],
            receipt.silent_nodes[0].node
        ),
        (Some(3), &[1, 2][..], 3)
    );
    let promised = millis(receipt.silent_nodes[0].may_accept_until.context("no time")?);
    wait_for("the time after the promise", async || {
        let asked = SystemClock.now();
        let is_allowed = login(&third, "ada", "pw")
            .await
            .is_ok_and(|response| response.decision() == v1::Decision::Allow);
        assert!(
            !is_allowed || asked <= promised,
            "allowed at {asked:?}, after {promised:?}"
        );
        Ok((asked > promised.plus(Duration::from_secs(1))).then_some(()))
    })
    .await?;
    ensure!(
        login(&third, "u8", "new").await.is_err(),
        "the silent node still decides"
    );
    cluster.heal();
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_names_a_node_that_was_removed_while_it_was_silent() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 4).await?;
    let shell = Shell::new(&cluster, 1)?;
    transfer_leadership(&cluster.client(1).await?, 1).await?;
    shell.script("user create ada --generate\ncluster remove 4").await?;
    assert!(
        shell
            .text("user disable ada --wait")
            .await?
            .contains("3 of 3 nodes refuse ada")
    );

    cluster.node(3)?.pause()?;
    shell.text("cluster remove 3").await?;
    let output = shell.run("ban add --username ada --wait").await?;
    cluster.node(3)?.resume()?;
    let text = String::from_utf8(output.stdout)?;
    assert!(
        text.contains("2 of 3 nodes") && text.contains("Node 3 was removed while it was silent"),
        "{text}"
    );
    assert_eq!(output.status.code(), Some(3));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_cuts_off_only_the_clients_whose_password_it_changes() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let client = cluster.client(1).await?;
    let import_fleet = async |password: &str| {
        let rows: String = (0..150).map(|number| format!("u{number},{password}\n")).collect();
        import(
            &client,
            v1::ImportUsersHeader::default(),
            format!("user_id,password\nsame,pw\n{rows}").into(),
        )
        .await
    };
    // The MD5 of `pw`. The first login replaces it by a stronger hash.
    let import_weak = "user import - --algorithm '{\"name\":\"md5\",\"salt_position\":\"disable\"}' \
                       <<< user_id,password_hash\nweak,8fe4c11451281c094a6578e6ddbf5eed\n";
    shell
        .text("authenticator update password_based:built_in_database --set allow_legacy_hashes=true")
        .await?;
    shell.text(import_weak).await?;
    import_fleet("pw").await?;
    shell
        .script("user create rotated --password-stdin <<< pw\nuser create changed --password-stdin <<< pw")
        .await?;
    let mut clients = Vec::new();
    for name in ["u7", "same", "rotated", "changed", "weak"] {
        let response = login(&client, name, "pw").await?;
        clients.push(json!({"username": name, "clientId": "test", "ticket": response.ticket}));
        clients.push(json!({"username": name, "loginRevision": response.revision}));
    }
    wait_for("the stronger hash", async || {
        Ok((get_user(&client, "weak").await?.hash != "md5").then_some(()))
    })
    .await?;

    shell
        .script("user rotate rotated --generate --overlap 7d\nuser update changed --attribute site=north")
        .await?;
    shell.text(import_weak).await?;
    let counts = import_fleet("new").await?;
    assert_eq!((counts.replaced, counts.unchanged), (150, 1));
    let check = message::<v1::CheckClientsRequest>(json!({"clients": clients}))?;
    assert_eq!(client.login().check_clients(check).await?.get_ref().revoked, [0, 1]);
    assert_ne!(get_user(&client, "weak").await?.hash, "md5");
    cluster.passed()
}
