//! Reads and answers a gRPC call in one piece. The codec of tonic is made for streams, and takes two large buffers for each call.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response};
use hyper::body::Frame;
use tonic::Status;
use tonic::metadata::GRPC_CONTENT_TYPE;

/// A message follows a flag for compression and its length.
pub const GRPC_PREFIX_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;

/// The message of a body that has exactly one, without compression. The caller leaves any other body to tonic, which knows the errors.
pub fn single_message(body: &Bytes) -> Option<Bytes> {
    let ([UNCOMPRESSED, length @ ..], message) = body.split_first_chunk::<GRPC_PREFIX_BYTES>()? else {
        return None;
    };
    (u32::from_be_bytes(*length) as usize == message.len()).then(|| body.slice_ref(message))
}

/// A successful response with one message. `encode` must append `length` bytes.
pub fn single_response(length: usize, encode: impl FnOnce(&mut Vec<u8>)) -> Response<Body> {
    let mut message = Vec::with_capacity(GRPC_PREFIX_BYTES + length);
    message.push(UNCOMPRESSED);
    message.extend_from_slice(&(length as u32).to_be_bytes());
    encode(&mut message);
    let mut response = Response::new(Body::new(NextFrame::Message(message.into())));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// The body of such a response.
enum NextFrame {
    Message(Bytes),
    Status,
    None,
}

impl HttpBody for NextFrame {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = match std::mem::replace(&mut *self, Self::None) {
            Self::Message(message) => {
                *self = Self::Status;
                Frame::data(message)
            }
            Self::Status => Frame::trailers(HeaderMap::from_iter([(
                Status::GRPC_STATUS,
                HeaderValue::from_static("0"),
            )])),
            Self::None => return Poll::Ready(None),
        };
        Poll::Ready(Some(Ok(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_body_with_exactly_one_plain_message_is_taken() {
        let message = |body: &'static [u8]| single_message(&Bytes::from_static(body));
        assert_eq!(message(b"\0\0\0\0\x02ab").unwrap(), "ab");
        assert_eq!(message(b"\0\0\0\0\0").unwrap(), "");
        assert_eq!(message(b"\0\0\0"), None);
        assert_eq!(message(b"\0\0\0\0\x03ab"), None);
        assert_eq!(message(b"\x01\0\0\0\x02ab"), None);
        assert_eq!(message(b"\0\0\0\0\x01a\0\0\0\0\x01b"), None);
    }
}
