//! The rotation of the key that seals SCRAM exchanges.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::scram::{Exchange, start};
use cluster_tests::{Options, node_binary, wait_at_most};
use portcullis::wire::pb::v1;

/// Longer than two rotations of the exchange key.
const ROTATION: Duration = Duration::from_secs(40);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_exchange_survives_a_key_rotation() -> Result<()> {
    let (cluster, clients) = start(Options::new(node_binary!(), 2).set("cluster", "exchange_key_s", 15)).await?;
    let sealed_by = |exchange: &Exchange| exchange.challenge.exchange.get(1..5).map(<[u8]>::to_vec);
    // Start just after a rotation, so that the next one happens during the exchange.
    let first = Exchange::begin(&clients[0], "SCRAM-SHA-256", "ann", "secret").await?;
    let exchange = wait_at_most("a new exchange key", ROTATION, async || {
        let exchange = Exchange::begin(&clients[0], "SCRAM-SHA-256", "ann", "secret").await?;
        Ok((sealed_by(&exchange) != sealed_by(&first)).then_some(exchange))
    })
    .await?;
    wait_at_most("the next key", ROTATION, async || {
        let other = Exchange::begin(&clients[1], "SCRAM-SHA-256", "ann", "secret").await?;
        Ok((sealed_by(&other) != sealed_by(&exchange)).then_some(()))
    })
    .await?;
    assert_eq!(exchange.finish(&clients[1]).await?.decision(), v1::Decision::Allow);
    cluster.passed()
}
