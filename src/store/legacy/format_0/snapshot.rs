//! Snapshot files of format 0: a magic number, then frames with a CRC each: a header, compressed records, and a trailer.

use std::path::Path;

use bytes::Bytes;
use serde::Deserialize;

use super::records;
use crate::error::StoreError;
use crate::state::transaction::Changes;

/// The last byte of the magic number.
pub const SNAPSHOT_VERSION: u8 = 1;
const MAGIC_BYTES: usize = 8;

const HEADER: u8 = 1;
const RECORDS: u8 = 2;
const TRAILER: u8 = 3;
/// The size limit of the records in a frame, after decompression.
const MAX_FRAME: usize = 2 << 20;

/// The first fields of the header.
#[derive(Default, Deserialize)]
pub(super) struct OldHeader {
    pub index: u64,
    pub position: Bytes,
}

/// Returns the header, and the converted records.
pub(super) fn read(path: &Path) -> Result<(OldHeader, Changes), StoreError> {
    let file = std::fs::read(path).map_err(StoreError::io(format!("read `{}`", path.display())))?;
    let mut rest = file.get(MAGIC_BYTES..).unwrap_or_default();
    let (HEADER, header) = take_frame(&mut rest)? else {
        return Err(damaged("it has no header"));
    };
    let (_cluster_id, header): (String, OldHeader) = decode_start(header)?;
    let mut converted = Changes::new();
    let mut count = 0;
    let trailer = loop {
        let frame = match take_frame(&mut rest)? {
            (RECORDS, frame) => zstd::bulk::decompress(frame, MAX_FRAME).map_err(|why| damaged(&why.to_string()))?,
            (TRAILER, frame) => break frame,
            _ => return Err(damaged("a frame has an unknown kind")),
        };
        let mut parts = frame.as_slice();
        while !parts.is_empty() {
            let key = take_part(&mut parts)?;
            let value = take_part(&mut parts)?;
            if let Some(value) = records::convert(key, value)? {
                converted.insert(key.to_vec(), Some(value));
            }
            count += 1;
        }
    };
    let (_frames, records): (u64, u64) = decode_start(trailer)?;
    if records != count {
        return Err(damaged("records are missing"));
    }
    Ok((header, converted))
}

/// A frame begins with its kind and four numbers: stored bytes, bytes before compression, records, and the CRC of all the rest.
fn take_frame<'a>(rest: &mut &'a [u8]) -> Result<(u8, &'a [u8]), StoreError> {
    let (fields, after) = rest.split_first_chunk::<13>().ok_or_else(cut_short)?;
    let (checksum, after) = after.split_first_chunk::<4>().ok_or_else(cut_short)?;
    let [kind, a, b, c, d, ..] = *fields;
    let length = u32::from_le_bytes([a, b, c, d]) as usize;
    let (stored, after) = after.split_at_checked(length).ok_or_else(cut_short)?;
    if crc32fast::hash(&[fields, stored].concat()) != u32::from_le_bytes(*checksum) {
        return Err(damaged("the checksum of a frame is wrong"));
    }
    *rest = after;
    Ok((kind, stored))
}

fn take_part<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], StoreError> {
    let (length, after) = rest.split_first_chunk::<4>().ok_or_else(cut_short)?;
    let length = u32::from_le_bytes(*length) as usize;
    let (part, after) = after.split_at_checked(length).ok_or_else(cut_short)?;
    *rest = after;
    Ok(part)
}

fn decode_start<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, StoreError> {
    postcard::from_bytes(bytes).map_err(|why| damaged(&why.to_string()))
}

fn cut_short() -> StoreError {
    damaged("it is cut short")
}

fn damaged(why: &str) -> StoreError {
    StoreError::damaged("snapshot", why)
}
