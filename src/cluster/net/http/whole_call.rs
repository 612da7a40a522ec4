//! Reads and answers a gRPC call in one piece. The codec of tonic is made for streams, and takes two large buffers for each call.

use std::convert::Infallible;
use std::future::ready;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper::body::Frame;
use tonic::Status;
use tonic::metadata::GRPC_CONTENT_TYPE;

/// A message follows a flag for compression and its length.
const GRPC_PREFIX_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;

/// Takes the message of a request if it has arrived in one piece, has no compression and can be decoded. Any other request keeps its
/// whole body. The caller leaves that to tonic, which knows the errors.
pub async fn take_single_message<T>(
    request: &mut Request<Body>,
    max_bytes: usize,
    decode: impl FnOnce(Bytes) -> Option<T>,
) -> Option<T> {
    if request
        .headers()
        .get("grpc-encoding")
        .is_some_and(|encoding| encoding != "identity")
    {
        return None;
    }
    let chunks = std::mem::take(request.body_mut()).into_data_stream();
    let mut chunks = chunks.try_filter(|chunk| ready(!chunk.is_empty()));
    let first = chunks.next().await?;
    let mut second = None;
    if let Ok(chunk) = &first
        && let Some(bytes) = single_message(chunk)
        && bytes.len() <= max_bytes
        && let Some(message) = decode(bytes)
    {
        second = chunks.next().await;
        if second.is_none() {
            return Some(message);
        }
    }
    let read = stream::iter([first].into_iter().chain(second));
    *request.body_mut() = Body::from_stream(read.chain(chunks));
    None
}

fn single_message(body: &Bytes) -> Option<Bytes> {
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

    fn request_of(chunks: &[&'static [u8]]) -> Request<Body> {
        let chunks = stream::iter(chunks.to_vec()).map(Ok::<_, Infallible>);
        Request::new(Body::from_stream(chunks))
    }

    #[tokio::test]
    async fn one_plain_message_is_taken() {
        let mut request = request_of(&[b"\0\0\0\0\x02ab", b""]);
        assert_eq!(take_single_message(&mut request, 2, Some).await.unwrap(), "ab");
    }

    #[tokio::test]
    async fn any_other_request_keeps_its_body() {
        let cases: [(&str, &[&[u8]]); 7] = [
            ("identity", &[]),
            ("identity", &[b"\0\0\0"]),
            ("identity", &[b"\0\0\0\0\x02a", b"b"]),
            ("identity", &[b"\0\0\0\0\x03abc"]),
            ("identity", &[b"\x01\0\0\0\x02ab"]),
            ("identity", &[b"\0\0\0\0\x01a", b"\0\0\0\0\x01", b"b"]),
            ("gzip", &[b"\0\0\0\0\x02ab"]),
        ];
        for (encoding, chunks) in cases {
            let mut request = request_of(chunks);
            request
                .headers_mut()
                .insert("grpc-encoding", HeaderValue::from_static(encoding));
            assert_eq!(take_single_message(&mut request, 2, Some).await, None);
            let body = axum::body::to_bytes(request.into_body(), 100).await.unwrap();
            assert_eq!(body, chunks.concat());
        }
    }
}
