//! Stylesheet, scripts and logo: embedded, compressed once at start. Their URLs contain a hash of all files.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::app_state::AppState;

/// The URL changes with the content.
const CACHE_FOREVER: &str = "public, max-age=31536000, immutable";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// So much of the hash of all files is in their URLs.
const BUILD_HASH_BYTES: usize = 6;

/// The style files are served as one, so that a page needs one request.
const STYLES: &str = concat!(
    include_str!("assets/portcullis.css"),
    include_str!("assets/denials.css"),
    include_str!("assets/permissions.css"),
);

/// The name, the media type and the content of each file.
static FILES: &[(&str, &str, &[u8])] = &[
    ("portcullis.css", CSS, STYLES.as_bytes()),
    ("page.mjs", SCRIPT, include_bytes!("assets/page.mjs")),
    ("live.mjs", SCRIPT, include_bytes!("assets/live.mjs")),
    ("order.mjs", SCRIPT, include_bytes!("assets/order.mjs")),
    ("rules.mjs", SCRIPT, include_bytes!("assets/rules.mjs")),
    ("palette.mjs", SCRIPT, include_bytes!("assets/palette.mjs")),
    ("ban.mjs", SCRIPT, include_bytes!("assets/ban.mjs")),
    ("mark.svg", SVG, include_bytes!("assets/mark.svg")),
];

struct Asset {
    media_type: &'static str,
    plain: Bytes,
    brotli: Option<Bytes>,
}

/// All files by name.
pub(crate) struct Assets {
    build: String,
    files: BTreeMap<&'static str, Asset>,
}

impl Assets {
    pub(crate) fn embedded() -> Self {
        let mut hash = Sha256::new();
        let mut files = BTreeMap::new();
        for (name, media_type, bytes) in FILES {
            hash.update(bytes);
            let asset = Asset {
                media_type,
                plain: Bytes::from_static(bytes),
                brotli: compress(bytes),
            };
            files.insert(*name, asset);
        }
        let hash: [u8; 32] = hash.finalize().into();
        let build = hex::encode(hash.get(..BUILD_HASH_BYTES).unwrap_or_default());
        Self { build, files }
    }

    /// Hash of all files.
    pub(crate) fn build(&self) -> &str {
        &self.build
    }

    /// URL of a file.
    pub(crate) fn url(&self, name: &str) -> String {
        format!("/assets/{}/{name}", self.build)
    }
}

fn compress(bytes: &[u8]) -> Option<Bytes> {
    const BUFFER_BYTES: usize = 4096;
    const QUALITY: u32 = 9;
    const WINDOW_BITS: u32 = 20;

    let mut writer = brotli::CompressorWriter::new(Vec::new(), BUFFER_BYTES, QUALITY, WINDOW_BITS);
    writer.write_all(bytes).ok()?;
    Some(writer.into_inner().into())
}

/// `GET /assets/{build}/{name}`. A page from before an upgrade can request files that no longer exist.
pub(crate) async fn get(
    State(app): State<Arc<AppState>>,
    Path((build, name)): Path<(String, String)>,
    headers: HeaderMap,
) -> Response {
    let assets = &app.assets;
    if build != assets.build {
        return StatusCode::NOT_FOUND.into_response();
    }
    let Some(asset) = assets.files.get(name.as_str()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let head = [
        (CONTENT_TYPE, asset.media_type),
        (CACHE_CONTROL, CACHE_FOREVER),
        (VARY, "accept-encoding"),
    ];
    if let Some(compressed) = &asset.brotli
        && accepts_brotli(&headers)
    {
        return (head, [(CONTENT_ENCODING, "br")], compressed.clone()).into_response();
    }
    (head, asset.plain.clone()).into_response()
}

fn accepts_brotli(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let mut encodings = accepted.unwrap_or_default().split(',').map(str::trim);
    encodings.any(|encoding| encoding == "br" || encoding.starts_with("br;"))
}

#[cfg(test)]
mod tests {
    use super::{Assets, FILES};

    #[test]
    fn styles_and_scripts_have_a_size_limit() {
        let assets = Assets::embedded();
        let size = |suffix: &str| {
            let chosen = FILES.iter().filter(|(name, ..)| name.ends_with(suffix));
            chosen.fold((0, 0), |(plain, packed), (name, _, bytes)| {
                let brotli = assets.files[name].brotli.as_ref().unwrap().len();
                (plain + bytes.len(), packed + brotli)
            })
        };
        let (css, css_packed) = size(".css");
        let (scripts, scripts_packed) = size(".mjs");
        assert!(
            css <= 48 * 1024 && css_packed <= 11 * 1024,
            "CSS: {css} B, {css_packed} B packed"
        );
        assert!(
            scripts <= 40 * 1024 && scripts_packed <= 14 * 1024,
            "scripts: {scripts} B, {scripts_packed} B packed"
        );
    }
}
