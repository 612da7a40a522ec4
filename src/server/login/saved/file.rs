//! A file that is a series of parts, each with its length and sealed with the key of the tickets.
//!
//! New entries are appended. When that has doubled the file, and once after each start, it is rewritten.

use std::fs::File;
use std::io::{BufReader, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use portcullis_model::auth::Instant;
use portcullis_model::auth::encoding::{decode_frame, encode_frame};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::login::caches::LoginCaches;
use crate::permissions::{LoginKey, Purpose};

/// A smaller file is not worth rewriting.
const MIN_REWRITTEN_BYTES: u64 = 4 << 20;
/// A longer part can only be a damaged length.
const MAX_PART_BYTES: usize = 16 << 20;

/// What one file has. A value says how much of it is written.
pub(super) trait SavedContent: Default {
    /// The name has the format, so a release never overwrites one that it does not know.
    const FILE_NAME: &str;
    const PURPOSE: Purpose;
    /// The file is rewritten after this time, so that expired entries leave the disk.
    const MAX_AGE: Duration;

    type Part: Serialize + DeserializeOwned;

    fn restore(part: Self::Part, caches: &LoginCaches);

    /// The next entries that are not written yet.
    fn next_part(&mut self, caches: &LoginCaches) -> Option<Self::Part>;
}

pub(super) struct SavedFile<C> {
    folder: PathBuf,
    /// `None` if the next save must rewrite the file.
    open: Option<OpenFile<C>>,
}

struct OpenFile<C> {
    file: File,
    key: Arc<LoginKey>,
    bytes: u64,
    /// The size of the file after the last rewrite.
    first_bytes: u64,
    rewritten_at: Instant,
    written: C,
}

impl<C: SavedContent> SavedFile<C> {
    pub(super) fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            open: None,
        }
    }

    fn path(&self) -> PathBuf {
        self.folder.join(C::FILE_NAME)
    }

    fn new_path(&self) -> PathBuf {
        self.path().with_extension("new")
    }

    /// Adds all parts that open. The file can end in the middle of one after a crash, and none opens after a restore.
    pub(super) fn load(&self, caches: &LoginCaches, key: &LoginKey) -> io::Result<()> {
        let mut file = match File::open(self.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            file => BufReader::new(file?),
        };
        while let Some(part) = read_part::<C>(&mut file, key)? {
            C::restore(part, caches);
        }
        Ok(())
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        for path in [self.path(), self.new_path()] {
            match fs::remove_file(path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    pub(super) fn save(&mut self, caches: &LoginCaches, key: &Arc<LoginKey>) -> io::Result<()> {
        // After an error the file can end in the middle of a part, so nothing may be appended.
        let open = match self.open.take() {
            Some(mut open) if open.key.id == key.id && !open.is_due_for_rewrite(caches.clock.instant()) => {
                open.append_news(caches)?;
                open
            }
            Some(_) | None => self.rewrite(caches, key)?,
        };
        self.open = Some(open);
        Ok(())
    }

    fn rewrite(&self, caches: &LoginCaches, key: &Arc<LoginKey>) -> io::Result<OpenFile<C>> {
        let path = self.new_path();
        let mut open = OpenFile {
            file: File::create(&path)?,
            key: Arc::clone(key),
            bytes: 0,
            first_bytes: 0,
            rewritten_at: caches.clock.instant(),
            written: C::default(),
        };
        if let Err(error) = open.append_news(caches) {
            fs::remove_file(&path)?;
            return Err(error);
        }
        fs::rename(path, self.path())?;
        File::open(&self.folder)?.sync_all()?;
        open.first_bytes = open.bytes;
        Ok(open)
    }
}

impl<C: SavedContent> OpenFile<C> {
    fn is_due_for_rewrite(&self, now: Instant) -> bool {
        self.bytes > MIN_REWRITTEN_BYTES.max(2 * self.first_bytes) || now.since(self.rewritten_at) > C::MAX_AGE
    }

    fn append_news(&mut self, caches: &LoginCaches) -> io::Result<()> {
        let bytes_before = self.bytes;
        while let Some(part) = self.written.next_part(caches) {
            self.append(&part)?;
        }
        if self.bytes > bytes_before {
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn append(&mut self, part: &C::Part) -> io::Result<()> {
        let plain = encode_frame(part).map_err(io::Error::other)?;
        let sealed = self.key.seal(C::PURPOSE, plain);
        let sealed = sealed.ok_or_else(|| io::Error::other("the entries cannot be encrypted"))?;
        let length = u32::try_from(sealed.len()).map_err(io::Error::other)?.to_le_bytes();
        self.file.write_all(&length)?;
        self.file.write_all(&sealed)?;
        self.bytes += (length.len() + sealed.len()) as u64;
        Ok(())
    }
}

/// `None` at the end of the file, and for a part that does not open.
fn read_part<C: SavedContent>(file: &mut BufReader<File>, key: &LoginKey) -> io::Result<Option<C::Part>> {
    let mut length = [0; 4];
    match file.read_exact(&mut length) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        result => result?,
    }
    let length = (u32::from_le_bytes(length) as usize).min(MAX_PART_BYTES);
    let mut sealed = Vec::with_capacity(length);
    file.take(length as u64).read_to_end(&mut sealed)?;
    let part = key
        .open(C::PURPOSE, &mut sealed)
        .and_then(|plain| decode_frame(plain).ok());
    Ok(part.map(|(part, _)| part))
}
