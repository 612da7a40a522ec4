//! Converts the status of an authenticator on the nodes to messages.

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticator_status::Status as PbStatus;
use portcullis_model::auth::{MetricsSnapshot, ProviderStatus};

use super::convert::known_timestamp;
use crate::admin::{AuthenticatorStatus, CommonStatus, NodeAuthenticatorStatus, NodeTest};

pub(super) fn authenticator_status(status: AuthenticatorStatus, users: u64) -> pb::AuthenticatorStatus {
    let common = match status.status {
        CommonStatus::Unknown => PbStatus::Unspecified,
        CommonStatus::Same(status) => provider_status(status),
        CommonStatus::Inconsistent => PbStatus::Inconsistent,
    };
    pb::AuthenticatorStatus {
        status: common.into(),
        nodes: status.nodes.into_iter().map(node_status).collect(),
        total: Some(metrics(&status.total)),
        users: Some(users),
    }
}

fn node_status(node: NodeAuthenticatorStatus) -> pb::NodeAuthenticatorStatus {
    let health = node.health.as_ref();
    let status = health.map_or(PbStatus::Unspecified, |health| provider_status(health.status));
    let error = match health {
        Some(health) if node.answered => health.error.clone(),
        _ => node.error,
    };
    pb::NodeAuthenticatorStatus {
        node: node.node.to_string(),
        status: status.into(),
        error,
        since: health.and_then(|health| known_timestamp(health.since)),
        metrics: Some(metrics(&node.figures)),
        age: node.age.map(Into::into),
        answered: node.answered,
        last_success: health.and_then(|health| health.last_success).and_then(known_timestamp),
        probed_at: health.and_then(|health| health.probed_at).and_then(known_timestamp),
        asking: node.usage.asking,
        waiting: node.usage.waiting,
        cache: node.usage.cache.map(|cache| pb::Cache {
            entries: cache.entries,
            hits: cache.hits,
            misses: cache.misses,
        }),
    }
}

const fn provider_status(status: ProviderStatus) -> PbStatus {
    match status {
        ProviderStatus::Connected => PbStatus::Connected,
        ProviderStatus::Connecting => PbStatus::Connecting,
        ProviderStatus::Disconnected => PbStatus::Disconnected,
        ProviderStatus::Disabled => PbStatus::Disabled,
        ProviderStatus::Failing => PbStatus::Failing,
    }
}

fn metrics(snapshot: &MetricsSnapshot) -> pb::Metrics {
    let reasons = snapshot.reasons.iter();
    pb::Metrics {
        total: snapshot.total,
        success: snapshot.success,
        failed: snapshot.failed,
        nomatch: snapshot.nomatch,
        failures: snapshot.failures,
        rate: snapshot.rate,
        rate_last5m: snapshot.rate_last5m,
        rate_max: snapshot.rate_max,
        counted_since: snapshot.counted_since.and_then(known_timestamp),
        latency: Some(pb::Latency {
            p50: Some(snapshot.p50.into()),
            p99: Some(snapshot.p99.into()),
            max: Some(snapshot.max.into()),
        }),
        reasons: reasons
            .map(|(reason, count)| (reason.name().to_owned(), *count))
            .collect(),
    }
}

pub(super) fn node_test(test: NodeTest) -> pb::NodeTest {
    let node = test.node.to_string();
    match test.result {
        Ok((health, took)) => pb::NodeTest {
            node,
            answered: true,
            status: provider_status(health.status).into(),
            error: health.error,
            took: Some(took.into()),
        },
        Err(error) => pb::NodeTest {
            node,
            error,
            ..pb::NodeTest::default()
        },
    }
}
