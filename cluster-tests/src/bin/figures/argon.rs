//! First logins with argon2id hashes, compared to the plain hash function.

use std::num::NonZero;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use argon2::{Algorithm, Argon2, Params, Version};
use cluster_tests::Options;
use cluster_tests::calls::{create_authenticator, is_allowed};
use futures_util::TryStreamExt as _;
use portcullis::wire::Client;
use serde_json::json;

use crate::node_program;
use crate::rate::per_second;
use crate::table::Table;

/// Passwords to hash; each takes about 20 ms.
pub(crate) const MOST_HASHES: u64 = 128;
const IN_FLIGHT: usize = 16;

/// Uses one node, so that its hashing threads have all cores.
pub(crate) async fn measure(table: &mut Table, users: u64) -> Result<()> {
    for _ in table.rounds() {
        measure_round(table, users).await?;
    }
    Ok(())
}

async fn measure_round(table: &mut Table, users: u64) -> Result<()> {
    let users = users.min(MOST_HASHES);
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let options = Options::as_shipped(node_program::path()?, 1).set("hash", "threads", i64::try_from(threads)?);
    let (cluster, _) = options.start_without_authenticators().await?;
    let client = cluster.client(1).await?;
    create_users(&client, users).await?;

    let started = Instant::now();
    each_user(users, async |name| {
        ensure!(is_allowed(&client, &name, &name).await?, "`{name}` cannot log in");
        Ok(())
    })
    .await?;
    let logins = per_second(users, started.elapsed());
    cluster.passed()?;
    let raw = raw_hashes(threads, users)?;
    table.compare(
        &format!("first argon2id logins, beside the bare hash, {threads} threads"),
        "1/s",
        logins,
        raw,
        "",
    );
    Ok(())
}

async fn each_user(users: u64, operation: impl AsyncFn(String) -> Result<()>) -> Result<()> {
    let names = (0..users).map(|number| anyhow::Ok(format!("user-{number}")));
    futures_util::stream::iter(names)
        .try_for_each_concurrent(IN_FLIGHT, async |name| operation(name).await)
        .await
}

async fn create_users(client: &Client, users: u64) -> Result<()> {
    let authenticator = json!({
        "mechanism": "password_based",
        "backend": "built_in_database",
        "enabled": true,
        "settings": { "user_id_type": "username", "password_hash_algorithm": { "name": "argon2id" } },
    });
    create_authenticator(client, authenticator).await?;
    each_user(users, async |name| {
        cluster_tests::calls::create_user(client, &name, &name).await?;
        Ok(())
    })
    .await
}

/// The product's default parameters: 19 MiB, two passes, one lane.
pub(crate) fn raw_hashes(threads: usize, count: u64) -> Result<f64> {
    let params = Params::new(19 * 1024, 2, 1, Some(32)).map_err(|error| anyhow::anyhow!("{error}"))?;
    let hasher = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    let each = count.div_ceil(u64::try_from(threads)?);
    let started = Instant::now();
    thread::scope(|scope| {
        let running: Vec<_> = (0..threads)
            .map(|_| scope.spawn(|| hash_repeatedly(&hasher, each)))
            .collect();
        running
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|_| anyhow::bail!("a thread panicked")))
    })?;
    Ok(per_second(each * u64::try_from(threads)?, started.elapsed()))
}

fn hash_repeatedly(hasher: &Argon2<'_>, count: u64) -> Result<()> {
    let mut hash = [0; 32];
    for _ in 0..count {
        let hashed = hasher.hash_password_into(b"password", b"sixteen bytes ok", &mut hash);
        hashed.map_err(|error| anyhow::anyhow!("{error}"))?;
    }
    Ok(())
}
