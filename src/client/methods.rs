//! The methods of the API, as the proto files describe them.

/// Methods with a stream as request, which cannot be repeated.
pub const CLIENT_STREAMS: [&str; 4] = [
    "/portcullis.v1.Login/AuthenticateStream",
    "/portcullis.v1.Login/AuthorizeStream",
    "/portcullis.v1.Users/Import",
    "/portcullis.v1.Users/ImportWithTwins",
];

#[derive(Debug)]
pub struct Method {
    /// The position in [`METHODS`].
    pub index: usize,
    pub service: &'static str,
    pub name: &'static str,
    pub kind: MethodKind,
    pub repetition: Repetition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MethodKind {
    Unary,
    ServerStream,
    BidiStream,
}

/// Whether a call may be sent again although a node may have executed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repetition {
    /// The method has the option `idempotency_level`.
    Harmless,
    /// The request has the field `request_id` with this number.
    WithRequestId(u32),
    Never,
}

impl Method {
    /// The method at the path of a request. All other paths share the method `unknown`.
    pub fn at(path: &str) -> &'static Self {
        method_at(path)
    }
}

include!(concat!(env!("OUT_DIR"), "/methods.rs"));

#[cfg(test)]
mod tests {
    use super::{CLIENT_STREAMS, METHODS, MethodKind};

    #[test]
    fn all_methods_with_a_stream_as_request_are_listed() {
        let streams = METHODS.iter().filter(|method| method.kind == MethodKind::BidiStream);
        let mut paths: Vec<_> = streams
            .map(|method| format!("/{}/{}", method.service, method.name))
            .collect();
        paths.retain(|path| path.starts_with("/portcullis."));
        assert_eq!(paths, CLIENT_STREAMS);
    }
}
