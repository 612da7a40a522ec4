//! Lets a client read its own writes at any node: a change returns its revision in a header, and later calls ask for that.

use std::time::Duration;

use http::{Request, Response};
use http_body_util::BodyExt as _;
use portcullis_client::{MinRevision, REVISION_HEADER};
use portcullis_cluster::Cluster;
use portcullis_cluster::net::RequestBody;

use crate::audit::{self, AuditClass};

/// With the default timing, an election takes about a third of this time. The usual deadline of ten seconds leaves room for a retry.
const LONGEST_ELECTION: Duration = Duration::from_secs(6);

/// Whether this node may lack changes that the call must see.
///
/// The node then catches up with its leader, and does not wait for the revision itself: a cluster on older disks may never reach it.
pub(super) fn must_catch_up(cluster: &Cluster, class: AuditClass, request: &Request<RequestBody>) -> bool {
    let Some(wanted) = MinRevision::of_request(request.headers()) else {
        return false;
    };
    // Operators need the status and a backup most when there is no quorum.
    if class != AuditClass::Change && request.uri().path().starts_with("/portcullis.v1.Nodes/") {
        return false;
    }
    let own = cluster.freshness();
    match wanted {
        MinRevision::AtLeast(revision) => own.revision < revision,
        MinRevision::Latest => own.staleness.is_some_and(|staleness| staleness < LONGEST_ELECTION),
    }
}

/// Adds a revision that has the changes of the running call.
pub(super) fn add_revision(cluster: &Cluster, response: &mut Response<RequestBody>) {
    let mut revision = cluster.freshness().revision;
    // A node that is cut off just after a write answers without having applied it.
    audit::annotate(|event| revision = revision.max(event.revision));
    response.headers_mut().insert(&REVISION_HEADER, revision.into());
}

/// The writes of a stream come after its headers, so it has its revision in the trailers.
pub(super) fn with_final_revision(cluster: Cluster, body: RequestBody) -> RequestBody {
    RequestBody::new(body.map_frame(move |mut frame| {
        if let Some(trailers) = frame.trailers_mut() {
            trailers.insert(&REVISION_HEADER, cluster.freshness().revision.into());
        }
        frame
    }))
}
