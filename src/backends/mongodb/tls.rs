//! Hands certificates and keys to the MongoDB driver.

use std::fs::File;
use std::io;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;

use mongodb::options::{Tls, TlsOptions};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::backend::Context;
use crate::ssl::Ssl;

/// In-memory files with certificates and the key, because the driver accepts only file names. They never reach the disk and disappear when
/// closed.
pub(super) struct TlsFiles {
    accepts_any_certificate: bool,
    authorities: File,
    certificate: Option<File>,
}

impl TlsFiles {
    pub(super) fn new(ssl: &Ssl, context: &Context) -> Result<Self, String> {
        let material = ssl.material(&context.secrets_dir)?;
        let certificate = [&*material.certificate, &material.key].concat();
        let certificate = if certificate.is_empty() {
            None
        } else {
            Some(memory_file(&certificate).map_err(|error| error.to_string())?)
        };
        Ok(Self {
            accepts_any_certificate: ssl.trusts_anyone(),
            authorities: memory_file(&material.trusted_pem()?).map_err(|error| error.to_string())?,
            certificate,
        })
    }

    pub(super) fn options(&self) -> Tls {
        let mut options = TlsOptions::default();
        options.allow_invalid_certificates = Some(self.accepts_any_certificate);
        options.ca_file_path = Some(path_of(&self.authorities));
        options.cert_key_file_path = self.certificate.as_ref().map(path_of);
        Tls::Enabled(options)
    }
}

fn memory_file(contents: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("portcullis-tls", MemfdFlags::CLOEXEC)?);
    file.write_all(contents.as_bytes())?;
    Ok(file)
}

/// A path that only this process can open.
fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use super::{memory_file, path_of};

    #[test]
    fn a_memory_file_can_be_read_by_its_path_several_times() {
        let file = memory_file("pem").unwrap();
        for _ in 0..2 {
            assert_eq!(std::fs::read_to_string(path_of(&file)).unwrap(), "pem");
        }
    }
}
