//! Snapshot files: a magic number, the compressed header and records, and a SHA-256 of everything before it.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Take, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use zstd::{Decoder, Encoder};

use super::paced_file::PacedFile;
use crate::error::StoreError;
use crate::state::transaction::Changes;
use crate::state::view::AppliedState;
use crate::state::{data_dir, value};

/// Backups are snapshots, so later programs must still read this format.
pub const SNAPSHOT_FORMAT: u8 = MAGIC[7];
/// The last byte is the version of the format.
const MAGIC: [u8; 8] = *b"PCLSNAP\x02";
const DIGEST_BYTES: u64 = 32;

/// This level only replaces repetitions. The rest is mostly encrypted hashes, which no level makes smaller.
const COMPRESSION: i32 = -3;

/// Records are read and compressed in batches of about this size.
const BATCH_BYTES: usize = 1 << 20;

/// What a snapshot contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHeader {
    pub cluster_id: String,
    pub applied: AppliedState,
}

/// Hashes everything that is written.
struct HashingWriter<W> {
    inner: W,
    hasher: Sha256,
}

impl<W: Write> HashingWriter<W> {
    fn new(inner: W) -> Self {
        Self {
            inner,
            hasher: Sha256::new(),
        }
    }
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.hasher.update(bytes.get(..written).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Writes a snapshot under a temporary name.
pub(crate) struct SnapshotWriter {
    path: PathBuf,
    output: BufWriter<Encoder<'static, HashingWriter<PacedFile<NamedTempFile>>>>,
}

impl SnapshotWriter {
    pub(crate) fn create(path: &Path, header: &SnapshotHeader) -> Result<Self, StoreError> {
        let mut file = HashingWriter::new(PacedFile::new(data_dir::temporary_file(path)?));
        let output = file.write_all(&MAGIC).and_then(|()| Encoder::new(file, COMPRESSION));
        let mut writer = Self {
            path: path.to_owned(),
            output: BufWriter::with_capacity(BATCH_BYTES, output.map_err(write_error())?),
        };
        writer.write_part(&value::encode(header)?).map_err(write_error())?;
        Ok(writer)
    }

    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.write_part(key)
            .and_then(|()| self.write_part(value))
            .map_err(write_error())
    }

    /// Completes the file and gives it its name.
    pub(crate) fn finish(self) -> Result<(), StoreError> {
        let output = self.output.into_inner().map_err(io::IntoInnerError::into_error);
        let HashingWriter {
            inner: mut file,
            hasher,
        } = output.and_then(Encoder::finish).map_err(write_error())?;
        let digest: [u8; 32] = hasher.finalize().into();
        file.write_all(&digest).map_err(write_error())?;
        data_dir::persist(file.into_inner(), &self.path)
    }

    fn write_part(&mut self, part: &[u8]) -> io::Result<()> {
        let length = u32::try_from(part.len()).map_err(io::Error::other)?;
        self.output.write_all(&length.to_le_bytes())?;
        self.output.write_all(part)
    }
}

/// The format that a file names, without checking the rest. `None` if it does not begin like a snapshot.
pub fn snapshot_format(path: &Path) -> Result<Option<u8>, StoreError> {
    let mut start = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut start))
        .map_err(StoreError::io(format!("open `{}`", path.display())))?;
    let [name @ .., _] = &MAGIC;
    Ok(start.strip_prefix(name).and_then(<[u8]>::first).copied())
}

/// Reads a snapshot whose digest is right.
pub(crate) struct SnapshotReader {
    pub header: SnapshotHeader,
    input: BufReader<Decoder<'static, BufReader<Take<File>>>>,
}

impl SnapshotReader {
    /// Checks the whole file before anything is read from it.
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        // The format is checked first, because another format can have another kind of checksum.
        match snapshot_format(path)? {
            Some(SNAPSHOT_FORMAT) => {}
            Some(other) => return Err(StoreError::UnknownFormat(format!("the snapshot (format {other})"))),
            None => return Err(damaged("it does not begin like a snapshot or a backup")),
        }
        let mut file = File::open(path).map_err(StoreError::io(format!("open `{}`", path.display())))?;
        let content = verify_digest(&mut file)?;

        let mut magic = [0; MAGIC.len()];
        let mut file = file.take(content);
        file.read_exact(&mut magic).map_err(read_error())?;
        let mut input = BufReader::new(Decoder::new(file).map_err(read_error())?);
        let header = read_part(&mut input)?.ok_or_else(|| damaged("it has no header"))?;
        let header = value::decode_frame(&header).map_err(value::not_understood("the snapshot"))?;
        Ok(Self { header, input })
    }

    /// The next records; none at the end.
    pub(crate) fn next_batch(&mut self) -> Result<Changes, StoreError> {
        let mut records = Changes::new();
        let mut size = 0;
        while size < BATCH_BYTES
            && let Some(key) = read_part(&mut self.input)?
        {
            let value = read_part(&mut self.input)?.ok_or_else(|| damaged("a record has no value"))?;
            size += key.len() + value.len();
            records.insert(key, Some(value));
        }
        Ok(records)
    }
}

/// Returns the number of bytes before the digest, and leaves the file at its start.
fn verify_digest(file: &mut File) -> Result<u64, StoreError> {
    let bytes = file.metadata().map_err(read_error())?.len();
    let content = bytes
        .checked_sub(DIGEST_BYTES)
        .ok_or_else(|| damaged("it is too short"))?;
    let mut hashing = HashingWriter::new(io::sink());
    let mut digest = [0; 32];

    io::copy(&mut (&*file).take(content), &mut hashing)
        .and_then(|_| file.read_exact(&mut digest))
        .and_then(|()| file.seek(SeekFrom::Start(0)))
        .map_err(read_error())?;
    if digest != <[u8; 32]>::from(hashing.hasher.finalize()) {
        return Err(damaged("its checksum is wrong"));
    }
    Ok(content)
}

fn read_part(input: &mut BufReader<Decoder<'static, BufReader<Take<File>>>>) -> Result<Option<Vec<u8>>, StoreError> {
    let mut read = || {
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut length = [0; 4];
        input.read_exact(&mut length)?;
        let mut part = vec![0; u32::from_le_bytes(length) as usize];
        input.read_exact(&mut part)?;
        Ok(Some(part))
    };
    read().map_err(read_error())
}

fn write_error() -> impl FnOnce(io::Error) -> StoreError {
    StoreError::io("write a snapshot")
}

fn read_error() -> impl FnOnce(io::Error) -> StoreError {
    StoreError::io("read a snapshot")
}

fn damaged(why: &str) -> StoreError {
    StoreError::damaged("snapshot", why)
}
