//! `portcullis cluster`

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Subcommand;
use portcullis_client::Client;
use portcullis_client::pb::v1::node_verdict::State;
use portcullis_client::pb::v1::{
    AuditEvent, CreateJoinTokenRequest, ExportRootKeyRequest, FinaliseRequest, FinaliseResponse, InitClusterRequest,
    InitClusterResponse, ListNodesRequest, ListNodesResponse, MembershipResponse, Node, NodeRole, PromoteNodeRequest,
    RemoveNodeRequest, RotateIdentityRequest, RotateRootKeyRequest, RotateRootKeyResponse, TakeSnapshotRequest,
    TransferLeadershipRequest,
};
use portcullis_server::words::changes::sentence;

use crate::cli::operators::setup_token;
use crate::cli::options::{GlobalOptions, duration};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::input::{confirm, read_key};
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{Column, bytes, fields, list, note, span, time, warn, without, yes_no};

/// Timeout of requests that copy or write the whole state.
const STATE_TIMEOUT: Duration = Duration::from_secs(600);
/// This timeout is longer than the leader takes for a change of the members, so that its answer arrives.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(45);
const ROOT_KEY_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_SHOWN_CHANGES: usize = 50;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum ClusterCommand {
    /// Make a new node a cluster of one, and print the first API key
    #[command(after_help = "Run this once, on the machine of the first node. Further nodes need a `join-token`.")]
    Init {
        /// Data folder of the node, which contains `init.key`
        #[arg(
            long,
            value_name = "DIR",
            default_value = "/var/lib/portcullis",
            env = "PORTCULLIS__NODE__DATA_DIR"
        )]
        data_dir: PathBuf,
    },
    /// List the nodes and their health
    Status,
    /// Print a token with which one new node can join
    #[command(after_help = "\
Example:
  portcullis cluster join-token >token
  portcullis serve --config node.toml --join node1:7601 --join-token-file token")]
    JoinToken {
        /// How long the token is valid, at most 24h
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
        ttl: Duration,
        /// The node gets no vote, whatever its configuration says, until you promote it
        #[arg(long)]
        learner: bool,
    },
    /// Explain how to add a node with `join-token`
    #[command(hide = true)]
    Add {
        /// Node ID
        id: u64,
        /// Peer address of the node
        peer_address: String,
    },
    /// Replace the key with which a node identifies itself to the others
    RotateIdentity {
        /// Node ID [default: the node at `--endpoint`]
        #[arg(default_value_t = 0, hide_default_value = true, value_parser = node_id)]
        id: u64,
    },
    /// Make a learner a voter, so that it counts for the quorum
    Promote {
        /// Node ID
        #[arg(value_parser = node_id)]
        id: u64,
    },
    /// Remove a node from the cluster; its ID cannot be used again
    Remove {
        /// Node ID
        #[arg(value_parser = node_id)]
        id: u64,
        /// The node or its disk was stolen: also replace the keys of the cluster, and list what to change or review
        ///
        /// Existing backups still need the old root key, so export it first.
        #[arg(long)]
        compromised: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Switch to the key of `secrets.root_key`, or to a new one for `auto`
    RotateRootKey(Confirmation),
    /// Print the root key, without which a snapshot cannot be read
    ExportRootKey,
    /// Make another node the leader
    Transfer {
        /// ID of the new leader [default: the voter with the newest log]
        #[arg(default_value_t = 0, hide_default_value = true, value_parser = node_id)]
        to: u64,
    },
    /// Write a snapshot on the node at `--endpoint`
    Snapshot,
    /// Save all data of the cluster in one file, for `portcullis restore`
    Backup {
        /// File to write, or `-` for standard output
        file: PathBuf,
    },
    /// End an upgrade: enable the features of the new release; the old one can no longer start
    #[command(alias = "finalize")]
    Finalise,
}

pub(in crate::cli) async fn run(command: ClusterCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    use ClusterCommand::{
        Add, Backup, ExportRootKey, Finalise, Init, JoinToken, Promote, Remove, RotateIdentity, RotateRootKey,
        Snapshot, Status, Transfer,
    };
    let client = match command {
        Add { id, peer_address } => return Err(needs_join_token(id, &peer_address)),
        Init { .. } | RotateIdentity { .. } | Promote { .. } | Snapshot | RotateRootKey(_) | Backup { .. } => {
            global.connect_with_timeout(STATE_TIMEOUT).await?
        }
        Remove { .. } | Transfer { .. } => global.connect_with_timeout(CHANGE_TIMEOUT).await?,
        JoinToken { .. } | Status | ExportRootKey | Finalise => global.connect().await?,
    };
    let mut nodes = client.nodes();
    match command {
        Init { data_dir } => {
            let init_key = read_key(&data_dir.join("init.key"))
                .context("run this on the machine of a new node, and name its data folder with --data-dir")?;
            let created = nodes.init_cluster(InitClusterRequest { init_key }).await?;
            global.show(created.get_ref(), |created| new_cluster(created, client.endpoint()))?;
        }
        Add { id, peer_address } => return Err(needs_join_token(id, &peer_address)),
        Status => global.show(&list_nodes(&client).await?, |nodes| {
            node_list(nodes, screen().stdout.is_none())
        })?,
        JoinToken { ttl, learner } => {
            let request = CreateJoinTokenRequest {
                ttl: Some(ttl.into()),
                learner,
            };
            create_join_token(&client, request, global).await?;
        }
        RotateIdentity { id } => {
            let response = nodes.rotate_identity(RotateIdentityRequest { id }).await?;
            global.show(response.get_ref(), |response| {
                format!("Node {} has a new key", response.id)
            })?;
        }
        Promote { id } => {
            let request = PromoteNodeRequest { id };
            global.show(nodes.promote_node(request).await?.get_ref(), membership)?;
        }
        Backup { file } => super::backup::backup(&client, &file, global).await?,
        Finalise => global.show(nodes.finalise(FinaliseRequest {}).await?.get_ref(), finalised)?,
        RotateRootKey(confirmation) => {
            confirm_saved_root_key(confirmation)?;
            rotate_root_key(global, RotateRootKeyRequest { compromised: false }).await?;
        }
        ExportRootKey => global.show(
            nodes.export_root_key(ExportRootKeyRequest {}).await?.get_ref(),
            |root| root.key.clone(),
        )?,
        Remove {
            id,
            compromised,
            confirmation,
        } => {
            if compromised {
                if confirmation.will_ask() {
                    warn(&["All tickets and login records end, so their clients must log in again.".to_owned()]);
                }
                confirm_saved_root_key(confirmation)?;
            }
            let request = RemoveNodeRequest { id, compromised };
            let response = nodes.remove_node(request).await?.into_inner();
            global.show(&response, |response| membership(response) + &traces_of_node(response))?;
            warn(&response.warnings);
            if compromised {
                rotate_root_key(global, RotateRootKeyRequest { compromised })
                    .await
                    .context("the node is removed, but the keys are not replaced yet; repeat this command")?;
            }
        }
        Transfer { to } => {
            let request = TransferLeadershipRequest { to };
            let response = nodes.transfer_leadership(request).await?;
            global.show(response.get_ref(), |response| {
                format!("Node {} is the leader", response.leader)
            })?;
        }
        Snapshot => {
            let response = nodes.take_snapshot(TakeSnapshotRequest {}).await?;
            global.show(response.get_ref(), |snapshot| {
                format!("Snapshot at revision {}, {}", snapshot.index, bytes(snapshot.bytes))
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn create_join_token(
    client: &Client,
    request: CreateJoinTokenRequest,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let created = client.nodes().create_join_token(request).await?.into_inner();
    global.show(&created, |created| created.token.clone())?;
    note(&format!(
        "Valid for {}. Put the token into a file on the new node, and start it:\n  \
                 portcullis serve --config FILE --join {} --join-token-file FILE",
        span(created.ttl.as_ref()),
        created.peer_address
    ));
    Ok(())
}

/// The dashboard calls node 2 `n2`.
fn node_id(text: &str) -> Result<u64, &'static str> {
    let number = text.strip_prefix('n').unwrap_or(text);
    number
        .parse()
        .map_err(|_| "must be the number of a node, such as 2 or n2")
}

fn needs_join_token(id: u64, peer_address: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "node {id} was not added, because a new node needs a join token.\n\
         Create one, and start the node at {peer_address} with it:\n  \
         portcullis cluster join-token >token\n  \
         portcullis serve --config node.toml --join ADDRESS --join-token-file token\n\
         The first command prints the ADDRESS."
    )
}

fn confirm_saved_root_key(confirmation: Confirmation) -> anyhow::Result<()> {
    let question = "Existing backups need the present root key, and the nodes delete it.\nHave you saved it?";
    anyhow::ensure!(
        confirmation.yes || confirm(question)?,
        "nothing was changed: run `portcullis cluster export-root-key` first"
    );
    Ok(())
}

async fn rotate_root_key(global: &GlobalOptions, request: RotateRootKeyRequest) -> anyhow::Result<()> {
    let mut nodes = global.connect_with_timeout(ROOT_KEY_TIMEOUT).await?.nodes();
    global.show(nodes.rotate_root_key(request).await?.get_ref(), rotated_root_key)
}

fn finalised(response: &FinaliseResponse) -> String {
    let mut text = format!("The cluster version is {}", response.cluster_version);
    for id in &response.absent_nodes {
        text += &format!("\nNode {id} does not answer. If its release is older, upgrade it before it returns.");
    }
    text
}

fn rotated_root_key(response: &RotateRootKeyResponse) -> String {
    let id = &response.id;
    let previous = &response.previous_id;
    let mut text = if id == previous {
        format!("The root key is still {id}, because `secrets.root_key` has not changed.")
    } else {
        format!("The root key is now {id}. Older snapshots need the key {previous}.")
    };
    text += "\nThe leader encrypts all records with a new data key.";
    for id in &response.absent_nodes {
        text += &format!("\nNode {id} does not answer. It will fetch an `auto` key; another one needs its source.");
    }
    for secret in &response.secrets_to_change {
        text += &format!("\nChange {secret}.");
    }
    text
}

pub(in crate::cli) async fn list_nodes(client: &Client) -> anyhow::Result<ListNodesResponse> {
    Ok(client.nodes().list_nodes(ListNodesRequest {}).await?.into_inner())
}

pub(in crate::cli) fn node_list(response: &ListNodesResponse, has_all_columns: bool) -> String {
    let columns: &[Column<Node>] = &[
        ("NODE", |node| node.id.to_string()),
        ("API", |node| node.api_address.clone()),
        ("PEER", |node| node.peer_address.clone()),
        ("ROLE", |node| match node.role() {
            NodeRole::Unspecified => String::new(),
            role => role.as_str_name().to_ascii_lowercase(),
        }),
        ("READY", |node| verdict_word(node).to_owned()),
        ("QUORUM", |node| node.has_quorum.map(yes_no).unwrap_or_default()),
        ("TERM", |node| node.term.to_string()),
        ("APPLIED", |node| node.applied_index.to_string()),
        ("LAG", |node| node.lag.to_string()),
        ("STALENESS", |node| span(node.staleness.as_ref())),
        ("USERS", |node| node.users.to_string()),
        ("DISK", |node| bytes(node.disk_bytes)),
        ("UPTIME", |node| span(node.uptime.as_ref())),
        ("HASHING", hashing),
        ("STATE HASH", |node| node.state_hash.clone()),
        ("REMARK", remarks),
    ];
    let leader = match response.leader {
        _ if response.cut_off => format!("node {} is cut off", response.responding_node),
        0 => "no leader".to_owned(),
        id => format!("leader: node {id}"),
    };
    let wide = [
        "PEER",
        "QUORUM",
        "TERM",
        "APPLIED",
        "STALENESS",
        "HASHING",
        "STATE HASH",
    ];
    let nodes = list(
        &without(columns, if has_all_columns { &[] } else { &wide }),
        &response.nodes,
    );
    format!("cluster {}, {leader}\n{nodes}", response.cluster_id)
}

fn verdict_word(node: &Node) -> &'static str {
    match node.verdict().state() {
        State::Serving => "yes",
        State::Stale => "stale",
        State::NotServing => "no",
        State::Unknown | State::Unspecified => "unknown",
    }
}

/// Formats the threads at work, the waiting logins and how long these wait.
fn hashing(node: &Node) -> String {
    let Some(pool) = &node.hashing else {
        return String::new();
    };
    let wait = span(pool.wait_p99.as_ref());
    format!("{}/{}, {} wait, p99 {wait}", pool.running, pool.threads, pool.waiting)
}

fn remarks(node: &Node) -> String {
    let mut remarks = vec![node.verdict().reason];
    // A node that is not ready names the transfer as its reason.
    if let Some(transfer) = node.snapshot_transfer.filter(|_| node.ready) {
        let received = bytes(transfer.received_bytes);
        remarks.push(format!(
            "receiving a snapshot: {received} of {}",
            bytes(transfer.total_bytes)
        ));
    }
    if node.disk_low {
        remarks.push("disk almost full".to_owned());
    }
    if !node.snapshot_error.is_empty() {
        remarks.push(format!("snapshot failed: {}", node.snapshot_error));
    }
    remarks.retain(|remark| !remark.is_empty());
    remarks.join("; ")
}

fn new_cluster(created: &InitClusterResponse, endpoint: &str) -> String {
    format!(
        "Cluster {} is formed of node {}.\n\n\
         Admin API key (it is not shown again):\n{key}\n\n\
         To use it:\n  export PORTCULLIS_API_KEY={key}\n\n{}",
        created.cluster_id,
        join_ids(&created.nodes),
        setup_token::instructions(&created.setup_token, &created.dashboard_url, endpoint),
        key = created.api_key,
    )
}

fn membership(response: &MembershipResponse) -> String {
    fields([
        ("voters", join_ids(&response.voters)),
        ("learners", join_ids(&response.learners)),
        ("revision", response.revision.to_string()),
    ])
}

/// What the removal of a compromised node has ended, and what the operator must look at.
fn traces_of_node(response: &MembershipResponse) -> String {
    let mut text = String::new();
    for id in &response.deleted_keys {
        text += &format!("\nThe admin key {id} was recovered on that node, and is deleted.");
    }
    let changes = &response.changes_to_review;
    if changes.is_empty() {
        return text;
    }
    let columns: &[Column<AuditEvent>] = &[
        ("TIME", |event| time(event.time.as_ref())),
        ("BY", |event| event.actor.clone()),
        ("CHANGE", |event| sentence(event, &event.name)),
    ];
    text += "\n\nThese changes came from that node or its keys. Undo those that are not yours:\n";
    text += &list(columns, changes.iter().take(MAX_SHOWN_CHANGES));
    if changes.len() > MAX_SHOWN_CHANGES {
        text += &format!(
            "\nTo see all {}, repeat this command with `--output json`.",
            changes.len()
        );
    }
    text + "\n"
}

fn join_ids(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::{InitClusterResponse, new_cluster};

    #[test]
    fn a_new_cluster_prints_its_admin_key_and_setup_page() {
        let created = InitClusterResponse {
            api_key: "pck_a_b".into(),
            setup_token: "pcs_c".into(),
            dashboard_url: "http://127.0.0.1:7612".into(),
            ..InitClusterResponse::default()
        };
        let text = new_cluster(&created, "http://127.0.0.1:7610");
        assert!(
            text.contains("API_KEY=pck_a_b\n") && text.ends_with("\npcs_c"),
            "{text}"
        );
        assert!(text.contains("http://127.0.0.1:7612/setup#token=pcs_c\n"), "{text}");
    }
}
