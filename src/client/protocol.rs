//! What nodes and clients agree on outside the proto files.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};

/// The name in gRPC's health service that is `SERVING` while a node decides logins and has a quorum.
pub const QUORUM_HEALTH: &str = "portcullis.quorum";
/// The user agent of a site.
pub const SITE_AGENT: &str = "portcullis-site";

/// The header of a response that has a revision with the changes of this call. After an import it is a trailer.
pub static REVISION_HEADER: HeaderName = HeaderName::from_static("portcullis-revision");
/// The header of a request that has its [`MinRevision`].
pub(super) static MIN_REVISION_HEADER: HeaderName = HeaderName::from_static("portcullis-min-revision");
const LATEST: &str = "latest";
static TIMEOUT_HEADER: HeaderName = HeaderName::from_static("grpc-timeout");

/// The changes that a call must see. A node that may lack them first catches up with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinRevision {
    AtLeast(u64),
    /// All acknowledged changes, unless the node has had no quorum for longer than an election takes.
    Latest,
}

impl MinRevision {
    pub fn of_request(headers: &HeaderMap) -> Option<Self> {
        match headers.get(&MIN_REVISION_HEADER)?.to_str().ok()? {
            LATEST => Some(Self::Latest),
            number => number.parse().ok().map(Self::AtLeast),
        }
    }

    pub(super) fn header_value(self) -> HeaderValue {
        match self {
            Self::AtLeast(revision) => revision.into(),
            Self::Latest => HeaderValue::from_static(LATEST),
        }
    }
}

/// Reads the `grpc-timeout` header. tonic does not export its parser.
pub fn grpc_timeout(headers: &HeaderMap) -> Option<Duration> {
    // The header has at most eight digits and a unit.
    let (unit, digits) = headers.get(&TIMEOUT_HEADER)?.as_bytes().split_last()?;
    if !(1..=8).contains(&digits.len()) {
        return None;
    }
    let mut amount = 0;
    for digit in digits {
        amount = amount * 10 + u64::from(char::from(*digit).to_digit(10)?);
    }
    Some(match unit {
        b'H' => Duration::from_secs(amount * 3600),
        b'M' => Duration::from_secs(amount * 60),
        b'S' => Duration::from_secs(amount),
        b'm' => Duration::from_millis(amount),
        b'u' => Duration::from_micros(amount),
        b'n' => Duration::from_nanos(amount),
        _ => return None,
    })
}
