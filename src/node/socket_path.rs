//! A short path for the control socket. The path of a socket has at most 103 bytes, and that of a data folder can be longer.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

const LINK_NAME: &str = "data";

/// Another name for the data folder, which works while this value exists.
pub(super) enum SocketPath {
    /// Linux names each open folder in `/proc`, which needs no writable place.
    OpenFolder(File),
    /// A temporary folder holds a link to the data folder.
    Link(TempDir),
}

impl SocketPath {
    pub(super) fn new(data_dir: &Path) -> io::Result<Self> {
        if cfg!(target_os = "linux") {
            return File::open(data_dir).map(Self::OpenFolder);
        }
        Self::through_link(data_dir)
    }

    fn through_link(data_dir: &Path) -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        symlink(data_dir.canonicalize()?, folder.path().join(LINK_NAME))?;
        Ok(Self::Link(folder))
    }

    pub(super) fn path(&self) -> PathBuf {
        let data_dir = match self {
            Self::OpenFolder(folder) => format!("/proc/self/fd/{}", folder.as_raw_fd()).into(),
            Self::Link(folder) => folder.path().join(LINK_NAME),
        };
        data_dir.join("control.sock")
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixListener, UnixStream};

    use super::*;

    #[test]
    fn both_ways_reach_a_socket_in_a_deep_folder_and_leave_it_there() {
        for way in [SocketPath::new, SocketPath::through_link] {
            let root = tempfile::tempdir().unwrap();
            let data_dir = root.path().join("long".repeat(50));
            std::fs::create_dir(&data_dir).unwrap();
            let _listener = UnixListener::bind(way(&data_dir).unwrap().path()).unwrap();
            UnixStream::connect(way(&data_dir).unwrap().path()).unwrap();
            assert!(data_dir.join("control.sock").exists());
        }
    }
}
