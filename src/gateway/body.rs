//! Reads the body of a request, which can be compressed with gzip.

use std::io::Read as _;

use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_ENCODING;
use flate2::bufread::MultiGzDecoder;
use http_body_util::BodyExt as _;
use portcullis_cluster::net::limit_request_body;
use portcullis_model::text::byte_size;
use portcullis_server::api::status;
use tonic::{Code, Status};

use super::channel::invalid;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum BodyEncoding {
    #[default]
    Plain,
    Gzip,
    Unknown,
}

impl BodyEncoding {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let name = headers
            .get(CONTENT_ENCODING)
            .map(|name| name.as_bytes().to_ascii_lowercase());
        match name.as_deref() {
            None | Some(b"" | b"identity") => Self::Plain,
            Some(b"gzip" | b"x-gzip") => Self::Gzip,
            Some(_) => Self::Unknown,
        }
    }
}

#[derive(Default)]
pub(super) struct SentBody {
    body: Body,
    encoding: BodyEncoding,
}

impl SentBody {
    pub(super) fn new(headers: &HeaderMap, body: Body) -> Self {
        Self {
            body,
            encoding: BodyEncoding::of(headers),
        }
    }

    /// The limit holds both before and after unpacking. An unknown encoding is read as none, because some clients name their charset there.
    pub(super) async fn read(self, limit: usize) -> Result<Bytes, Status> {
        let read = limit_request_body(self.body, limit).collect().await;
        let bytes = match read.map_err(|error| Status::from_error(error.into())) {
            Ok(collected) => collected.to_bytes(),
            Err(error) if error.code() == Code::OutOfRange => return Err(too_large(limit)),
            Err(_) => return Err(invalid("the request did not arrive completely")),
        };
        if self.encoding != BodyEncoding::Gzip || bytes.is_empty() {
            return Ok(bytes);
        }
        unpack(&bytes, limit)
    }
}

fn unpack(packed: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut plain = Vec::new();
    MultiGzDecoder::new(packed)
        .take(limit.saturating_add(1) as u64)
        .read_to_end(&mut plain)
        .map_err(|_| invalid("`Content-Encoding` says gzip, but the request is not valid gzip"))?;
    if plain.len() > limit {
        return Err(too_large(limit));
    }
    Ok(plain.into())
}

fn too_large(limit: usize) -> Status {
    status(
        Code::InvalidArgument,
        "TOO_LARGE",
        format!("the request has more than {}", byte_size(limit)),
    )
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::GzEncoder;

    use super::*;

    #[tokio::test]
    async fn gzip_is_unpacked_up_to_the_limit() {
        let plain = vec![b' '; 10_000];
        let mut packed = Vec::new();
        GzEncoder::new(&plain[..], Compression::best())
            .read_to_end(&mut packed)
            .unwrap();
        let headers = HeaderMap::from_iter([(CONTENT_ENCODING, "GZip".parse().unwrap())]);
        let read = |bytes: &[u8], limit| SentBody::new(&headers, bytes.to_vec().into()).read(limit);

        assert_eq!(read(&packed, 10_000).await.unwrap(), plain);
        assert!(read(&packed, 9_999).await.unwrap_err().message().contains("more than"));
        let cut = read(&packed[..packed.len() - 1], 10_000).await.unwrap_err();
        assert!(cut.message().contains("not valid gzip"));
    }
}
