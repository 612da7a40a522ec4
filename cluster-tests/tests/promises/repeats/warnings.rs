//! A caller continues at a node that lacks its last changes, and gets the warnings that the leader would give.

use anyhow::{Result, ensure};
use cluster_tests::proxy::Fault;

use super::case::cases_in;
use super::{LAG, Nodes};

const CASES: &str = include_str!("warnings.txt");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_node_warns_like_the_leader() -> Result<()> {
    let nodes = Nodes::start().await?;
    let leader = nodes.client(nodes.leader).await?;
    let lagging = nodes.client(nodes.lagging).await?;
    let link = nodes.cluster.proxy(nodes.leader, nodes.lagging)?;
    link.set(Fault::Delay(LAG));

    let mut faults = Vec::new();
    for (number, case) in cases_in(CASES).iter().enumerate() {
        let mut warnings = Vec::new();
        for (place, node) in [("leader", &leader), ("lagging", &lagging)] {
            let name = format!("{place}-{number}");
            let attempt = case.attempt_at(node, &leader, &name, &nodes.closed_url).await?;
            warnings.push(attempt.response?["warnings"].to_string().replace(&name, "<name>"));
        }
        if warnings[0] != warnings[1] {
            faults.push(format!(
                "{}\n  {}\n  The leader: {}",
                case.line, warnings[1], warnings[0]
            ));
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));

    // Each of these changes closes access, so a node that cannot catch up must still pass it on.
    link.set(Fault::Cut);
    for (number, case) in cases_in(CASES).iter().enumerate() {
        let name = format!("unreached-{number}");
        case.attempt_at(&lagging, &leader, &name, &nodes.closed_url).await?;
    }
    nodes.cluster.passed()
}
