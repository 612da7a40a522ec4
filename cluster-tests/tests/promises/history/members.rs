//! Replaces a voter while the clients go on: a new node joins and gets a vote, and then the old one is removed.

use std::path::Path;

use anyhow::Result;
use cluster_tests::{calls, let_pass, wait_at_most};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::{PromoteNodeRequest, RemoveNodeRequest};
use tonic::Status;

use super::clients::Clients;
use super::faults::{FaultyCluster, RECOVERY_TIMEOUT, Step, wait_for_writes};

/// Acknowledged writes during which the clients still call a removed node.
const WRITES_AFTER_REMOVAL: u64 = 6;

impl FaultyCluster {
    pub(super) async fn replace(&mut self, old: u64, step: Step, clients: &mut Clients) -> Result<()> {
        let new = self.spare_id;
        let helper = self.cluster.others(old)[0];
        self.join(new, helper).await?;
        clients.add_node(&self.cluster, new).await?;

        self.change(helper, step, async |client| {
            client
                .nodes()
                .promote_node(PromoteNodeRequest { id: new })
                .await
                .map(drop)
        })
        .await?;
        self.change(helper, step, async |client| {
            let request = RemoveNodeRequest {
                id: old,
                compromised: false,
            };
            client.nodes().remove_node(request).await.map(drop)
        })
        .await?;

        wait_for_writes(clients, WRITES_AFTER_REMOVAL).await?;
        clients.remove_node(old);
        self.forget(old).await?;
        self.spare_id += 1;
        self.knows_spare = false;
        self.cluster.reserve_node(self.spare_id).await
    }

    async fn join(&mut self, id: u64, helper: u64) -> Result<()> {
        let client = self.cluster.client(helper).await?;
        let token = wait_at_most("a join token", RECOVERY_TIMEOUT, async || {
            calls::join_token(&client).await.map(Some)
        })
        .await?;
        self.cluster.prepare_to_join(id, &token).await?;
        self.give_disk(id)?;
        let node = self.cluster.node_mut(id)?;
        // By itself, it would ask for its vote only after ten seconds.
        node.set_environment("PORTCULLIS__CLUSTER__LEARNER", Path::new("true"));
        node.start()?;
        self.recover().await
    }

    /// Repeats a change of the members until it succeeds. The step can cut the power of the leader during its first attempt.
    async fn change(
        &mut self,
        helper: u64,
        step: Step,
        request: impl AsyncFn(Client) -> Result<(), Status>,
    ) -> Result<()> {
        if let Some(delay) = step.interrupts_after {
            let client = self.cluster.patient_client(helper).await?;
            let leader = calls::list_nodes(&client).await?.leader;
            let interruption = async {
                let_pass(delay).await;
                self.cut_power(&[if leader == 0 { helper } else { leader }], step.surviving_blocks)
                    .await?;
                self.cluster.start_all()
            };
            let (_may_fail, interrupted) = tokio::join!(request(client), interruption);
            interrupted?;
        }
        wait_at_most("a change of the members", RECOVERY_TIMEOUT, async || {
            Ok(Some(request(self.cluster.patient_client(helper).await?).await?))
        })
        .await
    }
}
