//! Gathers what this node reports about itself.

use std::time::Duration;

use portcullis_client::pb::peer::v1::{FailedTask, NodeReport};
use portcullis_client::pb::v1::{NodeRole, SnapshotTransfer};
use portcullis_model::auth::Clock as _;
use portcullis_model::tasks;
use portcullis_model::tasks::TaskFailure;
use portcullis_store::NEWEST_VERSION;
use portcullis_store::disk::DiskState;
use rustix::process::{Resource, getrlimit};

use super::reports::millis;
use crate::handle::Inner;
use crate::membership::init::FIRST_ADMIN_KEY_FILE;
use crate::membership::join::NO_ID;
use crate::raft::encode;

impl Inner {
    pub(crate) fn report(&self) -> NodeReport {
        let mut status = self.raft.status();
        // In openraft, a leader without a majority keeps its role until it hears of a successor.
        if status.role == NodeRole::Leader && !self.raft.has_quorum(Duration::ZERO) {
            status.role = NodeRole::Candidate;
            status.leader = None;
        }
        // Index and hash must belong together: the nodes are compared by them.
        let applied = self.store.applied();
        let not_ready = self.not_ready_reason();
        let activity = self.services.activity();
        let machine_time = self.clock.machine_time();
        let peer_certificate = self.peers.tls().expires_at().map(|end| ("peer".to_owned(), end));
        let round_trips = self.links.round_trips().into_iter();
        NodeReport {
            id: self.node_id,
            role: status.role.into(),
            term: status.term,
            leader: status.leader.unwrap_or(NO_ID),
            last_log_index: status.last_log_index,
            applied_index: applied.index,
            snapshot_index: status.snapshot_index,
            purged_index: status.purged_index,
            has_quorum: Some(self.has_quorum()),
            verdict: Some(self.verdict()),
            ready: not_ready.is_empty(),
            not_ready,
            staleness_ms: self.freshness().staleness.map(millis),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: millis(self.clock.instant().since(self.started)),
            clock_ms: machine_time.0,
            is_clock_confirmed: self.clock.is_confirmed(machine_time),
            clock_correction_ms: self.clock.correction_ms(machine_time),
            state_hash: applied.state_hash,
            users: self.store.user_count(),
            hashing: Some(self.services.hashing()),
            disk_bytes: self.store.disk_bytes().saturating_add(self.raft.journal().disk_bytes()),
            disk_free_bytes: self.raft.disk().free_bytes(),
            disk_low: self.raft.disk().state() != DiskState::Sufficient,
            sync_ms: self.raft.journal().sync_times().usual().map(millis),
            database_error: self.store.database_error().unwrap_or_default(),
            journal_error: self.raft.journal().displacement().unwrap_or_default(),
            clones: self.processes.clones(),
            snapshot_error: self.raft.snapshot_error().unwrap_or_default(),
            failed_tasks: failed_tasks(),
            max_files: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
            http_address: self.addresses.http.clone(),
            imports: self.services.imports(),
            bulk_changes: self.services.bulk_changes(),
            activity: encode(&activity).unwrap_or_default(),
            login_details: encode(&activity.details()).unwrap_or_default(),
            denied_topics: encode(&activity.topics).unwrap_or_default(),
            refused_keys: self.services.refused_keys(),
            undecided: self.services.undecided(),
            memory: self.services.memory(),
            missing_secrets: self.services.missing_secrets(),
            certificates: self
                .services
                .certificates()
                .into_iter()
                .chain(peer_certificate)
                .collect(),
            has_brokers: self.services.has_brokers(),
            has_full_login_table: self.services.has_full_login_table(),
            hashes_per_minute: self.services.hashes_per_minute(),
            adapters_url: Some(self.services.adapters_url()),
            audit: Some(self.services.audit()),
            stores_root_key: self.keys.root_file.exists(),
            stores_admin_key: self.keys.root_file.with_file_name(FIRST_ADMIN_KEY_FILE).exists(),
            weak_settings: self.services.weak_settings(),
            newest_version: NEWEST_VERSION,
            round_trips_ms: round_trips
                .map(|(id, time)| (id, u32::try_from(time.as_millis()).unwrap_or(u32::MAX)))
                .collect(),
            slow_node: self.bulk_writes.slow_node(),
            snapshot_transfer: self.raft.snapshot_progress().map(|progress| SnapshotTransfer {
                received_bytes: progress.received,
                total_bytes: progress.total,
            }),
            reached_nodes: self.links.reached(),
            unreached_nodes: self.links.unreached(),
            election_min_ms: self.raft.settings().election_min_ms,
            foreign_nodes: self.foreign_nodes.load().to_vec(),
            foreign_join_address: self.foreign_join_address(),
            membership_error: self.obstacles.first().unwrap_or_default(),
            absent_nodes: self.absent_nodes(&status.membership),
            root_key_error: self.keys.source_error.load().as_deref().cloned().unwrap_or_default(),
            joining: !self.settings.learner && !self.raft.is_voter(self.node_id) && self.may_vote(self.node_id),
        }
    }
}

fn failed_tasks() -> Vec<FailedTask> {
    let failed = tasks::statuses().into_iter().filter_map(|(name, status)| {
        let TaskFailure { at, error } = status.last_failure?;
        Some(FailedTask {
            name: name.to_owned(),
            failures: status.failures,
            error,
            age_ms: millis(at.elapsed()),
        })
    });
    failed.collect()
}
