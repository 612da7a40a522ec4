//! NATS gets the rules of a source with the login.

use std::net::SocketAddr;

use anyhow::Result;
use cluster_tests::calls::create_authenticator;
use cluster_tests::conformance::Server as _;
use cluster_tests::servers::Redis;
use serde_json::json;

use super::{ADA, AdapterTest, Shell, merge, wait_for};
use crate::adapters::more_programs::ask_nats;

pub(crate) async fn check_nats(test: &AdapterTest, nats: SocketAddr) -> Result<()> {
    let server = Redis::start().await?;
    redis::cmd("HSET")
        .arg(&["mqtt:acl:ada", "plant/#", "all"])
        .exec(&mut server.client()?.get_connection()?)?;
    let mut settings = server.settings();
    merge(
        &mut settings,
        json!({"cmd": "HGETALL mqtt:acl:${username}", "password_hash_algorithm": null}),
    );
    let source = json!({"id": "acl", "mechanism": "rules", "backend": "redis", "timeout": "1s", "settings": settings});
    create_authenticator(&test.cluster.client(1).await?, source).await?;
    test.cluster.agree().await?;
    wait_for("the rule of the source", async || {
        let response = ask_nats(nats, ADA, "SUB plant.> 1\r\nPUB plant.1 0\r\n\r\n").await?;
        Ok(response.contains("MSG plant.1").then_some(()))
    })
    .await?;

    let shell = Shell::new(&test.cluster, 1)?;
    server.freeze()?;
    shell.script("authenticator purge-cache acl").await?;
    let response = ask_nats(nats, ADA, "SUB devices.ada.> 1\r\nPUB devices.ada.1 0\r\n\r\n").await?;
    assert!(response.contains("-ERR") && !response.contains("MSG"), "{response}");
    server.thaw()?;
    shell.script("authenticator delete acl").await?;
    test.cluster.agree().await?;
    Ok(())
}
