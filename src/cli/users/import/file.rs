//! The file to import. It can be sent several times, as long as it does not change.

use std::fs::Metadata;
use std::io::{SeekFrom, stdin};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, bail, ensure};
use portcullis_server::admin::RowEstimate;
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};

const BUFFER_BYTES: usize = 1 << 20;

#[derive(PartialEq, Eq)]
struct FileVersion {
    bytes: u64,
    modified_at: Option<SystemTime>,
}

pub(super) struct SourceFile {
    pub(super) file: File,
    /// `None` for standard input and pipes, which can be read only once.
    version: Option<FileVersion>,
}

impl SourceFile {
    /// Opens a file; `-` is standard input.
    pub(super) async fn open(path: &Path) -> anyhow::Result<Self> {
        let cannot = || format!("cannot open `{}`", path.display());
        if path == Path::new("-") {
            let stdin = stdin().as_fd().try_clone_to_owned().with_context(cannot)?;
            let file = File::from_std(stdin.into());
            return Ok(Self { file, version: None });
        }
        let file = File::open(path).await.with_context(cannot)?;
        let metadata = file.metadata().await.with_context(cannot)?;
        ensure!(!metadata.is_dir(), "`{}` is a folder", path.display());
        let version = metadata.is_file().then(|| version(&metadata));
        Ok(Self { file, version })
    }

    pub(super) fn can_be_read_again(&self) -> bool {
        self.version.is_some()
    }

    /// Goes back to the beginning. Finished rows are skipped by number, so the file must be the same.
    pub(super) async fn rewind(&mut self) -> anyhow::Result<()> {
        if Some(version(&self.file.metadata().await?)) != self.version {
            bail!("the file has changed during the import");
        }
        self.file
            .seek(SeekFrom::Start(0))
            .await
            .context("cannot read the file again")?;
        Ok(())
    }

    /// Estimates the number of rows for the progress bar.
    pub(super) async fn estimate_rows(&mut self) -> anyhow::Result<Option<u64>> {
        if !self.can_be_read_again() {
            return Ok(None);
        }
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        let mut estimate = RowEstimate::default();
        while self.file.read_buf(&mut buffer).await.context("cannot read the file")? > 0 {
            estimate.add(&buffer);
            buffer.clear();
        }
        self.rewind().await?;
        Ok(estimate.rows())
    }
}

fn version(metadata: &Metadata) -> FileVersion {
    FileVersion {
        bytes: metadata.len(),
        modified_at: metadata.modified().ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tokio::io::AsyncReadExt as _;

    use super::SourceFile;

    #[tokio::test]
    async fn a_file_is_read_again_unless_it_has_changed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users.csv");
        std::fs::write(&path, "user_id,password\nann,x\n").unwrap();
        let mut source = SourceFile::open(&path).await.unwrap();
        assert_eq!(source.estimate_rows().await.unwrap(), Some(1));
        let mut text = String::new();
        source.file.read_to_string(&mut text).await.unwrap();
        assert!(text.ends_with("ann,x\n"));
        source.rewind().await.unwrap();
        std::fs::write(&path, "user_id,password\nann,x\nbob,y\n").unwrap();
        assert!(source.rewind().await.unwrap_err().to_string().contains("has changed"));
    }

    #[tokio::test]
    async fn a_device_is_read_once_and_a_folder_never() {
        let device = SourceFile::open(Path::new("/dev/null")).await.unwrap();
        assert!(!device.can_be_read_again());
        assert!(SourceFile::open(Path::new("/")).await.is_err());
    }
}
