//! A node that crashes does not write the keys and passwords in its memory to a file.

use anyhow::Result;
use cluster_tests::{Cluster, node_binary};

/// Other systems than Linux have no protection but this limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "the limits of another process need /proc")]
async fn a_node_limits_its_core_dumps_to_nothing() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let pid = cluster.node(1)?.pid().unwrap().as_raw_nonzero();

    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits"))?;
    let core_dumps = limits.lines().find_map(|line| line.strip_prefix("Max core file size"));
    let soft_and_hard: Vec<_> = core_dumps.unwrap().split_whitespace().take(2).collect();
    assert_eq!(soft_and_hard, ["0", "0"]);
    cluster.passed()
}
