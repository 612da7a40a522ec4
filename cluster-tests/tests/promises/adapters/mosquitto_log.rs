//! The log lines of the plugin with `log_dest topic`, for which Mosquitto calls the plugin again.

use anyhow::Result;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::wait_for;

use super::fleets::plugin_lines;
use super::setup::{AdapterTest, SUPERUSER};
use crate::command_line::shell::Shell;

/// Each refusal of a node is a warning. A question to a node about that warning would cause the next one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_warning_about_a_node_reaches_subscribers_without_a_question_to_that_node() -> Result<()> {
    let test = AdapterTest::start().await?;
    let mut brokers = Vec::new();
    // Without a list, the plugin would have to ask.
    for cache_ms in [0, 3_600_000] {
        let lines = format!(
            "{}plugin_opt_cache_ms {cache_ms}\nlog_dest topic\nlog_dest stderr",
            plugin_lines(&test)?
        );
        let broker = Mosquitto::start(&lines).await?;
        let login = Connect::new(SUPERUSER.0, SUPERUSER.1);
        let mut subscriber = wait_for("a login", async || login.attempt(broker.address()).await).await?;
        subscriber.subscribe("$SYS/broker/log/W").await?;
        brokers.push((broker, subscriber, cache_ms > 0));
    }

    Shell::new(&test.cluster, 1)?.text("operator delete broker").await?;
    for (broker, mut subscriber, has_list) in brokers {
        let mut refused = Connect::new("other", "pw").send(broker.address()).await?;
        assert_ne!(refused.reason_code().await?, Some(0));
        assert_eq!(
            !subscriber.received_topics().await?.is_empty(),
            has_list,
            "{}",
            broker.log()
        );
        broker.stop().await?;
    }
    test.passed()
}
