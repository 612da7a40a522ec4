//! Counts the calls of the API by method and status, with the names and labels of go-grpc-prometheus, which dashboards expect.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use portcullis_client::{METHODS, Method, MethodKind};
use tonic::Code;

use super::exposition::Exposition;
use super::metrics::BOUNDS;

/// The status codes by number, as Go spells them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// One entry for each of [`METHODS`], so callers cannot add series.
pub struct CallCounts(Vec<MethodCounts>);

#[derive(Default)]
struct MethodCounts {
    started: AtomicU64,
    by_code: [AtomicU64; CODES.len()],
    /// The last entry has the calls beyond all bounds.
    by_duration: [AtomicU64; BOUNDS.len() + 1],
    micros: AtomicU64,
}

impl Default for CallCounts {
    fn default() -> Self {
        Self(METHODS.iter().map(|_| MethodCounts::default()).collect())
    }
}

impl CallCounts {
    pub(crate) fn begin(&self, method: &Method) {
        if let Some(counts) = self.0.get(method.index) {
            counts.started.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn end(&self, method: &Method, code: Code, took: Duration) {
        let bucket = BOUNDS.partition_point(|bound| *bound < took);
        if let Some(counts) = self.0.get(method.index)
            && let Some(with_code) = counts.by_code.get(code as usize)
            && let Some(with_duration) = counts.by_duration.get(bucket)
        {
            with_code.fetch_add(1, Relaxed);
            with_duration.fetch_add(1, Relaxed);
            counts.micros.fetch_add(took.as_micros() as u64, Relaxed);
        }
    }

    pub(super) fn add_to(&self, exposition: &mut Exposition) {
        for (method, counts) in METHODS.iter().zip(&self.0) {
            // `rate()` misses the first increase of a new series. All series of all methods would be thousands.
            let has_all_series = ["Authenticate", "Authorize"].contains(&method.name);
            let started = counts.started.load(Relaxed);
            if started == 0 && !has_all_series {
                continue;
            }
            let kind = match method.kind {
                MethodKind::Unary => "unary",
                MethodKind::ServerStream => "server_stream",
                MethodKind::BidiStream => "bidi_stream",
            };
            let labels = [
                ("grpc_type", kind),
                ("grpc_service", method.service),
                ("grpc_method", method.name),
            ];
            exposition.add("grpc_server_started_total", &labels, started);
            for (code, count) in CODES.into_iter().zip(&counts.by_code) {
                let count = count.load(Relaxed);
                if count > 0 || has_all_series {
                    exposition.add(
                        "grpc_server_handled_total",
                        &[&labels[..], &[("grpc_code", code)]].concat(),
                        count,
                    );
                }
            }
            let mut total = 0;
            let cumulative = counts.by_duration.each_ref().map(|count| {
                total += count.load(Relaxed);
                total
            });
            let sum = Duration::from_micros(counts.micros.load(Relaxed));
            exposition.add_histogram(
                "grpc_server_handling_seconds",
                &labels,
                BOUNDS.into_iter().zip(cumulative),
                total,
                sum,
            );
        }
    }
}
