//! Hands certificates and keys to the MongoDB driver.

use std::io;
use std::io::Write as _;

use mongodb::options::{Tls, TlsOptions};
use tempfile::NamedTempFile;

use crate::backend::Context;
use crate::connections::ssl::Ssl;

/// Files with certificates and the key, because the driver accepts only file names. They disappear with this value.
pub(super) struct TlsFiles {
    accepts_any_certificate: bool,
    authorities: NamedTempFile,
    certificate: Option<NamedTempFile>,
}

impl TlsFiles {
    pub(super) fn new(ssl: &Ssl, context: &Context) -> Result<Self, String> {
        let material = ssl.material(&context.secrets_dir)?;
        let certificate = [&*material.certificate, &material.key].concat();
        let certificate = if certificate.is_empty() {
            None
        } else {
            Some(private_file(&certificate).map_err(|error| error.to_string())?)
        };
        Ok(Self {
            accepts_any_certificate: ssl.trusts_anyone(),
            authorities: private_file(&material.trusted_pem()?).map_err(|error| error.to_string())?,
            certificate,
        })
    }

    pub(super) fn options(&self) -> Tls {
        let mut options = TlsOptions::default();
        options.allow_invalid_certificates = Some(self.accepts_any_certificate);
        options.ca_file_path = Some(self.authorities.path().into());
        options.cert_key_file_path = self.certificate.as_ref().map(|file| file.path().into());
        Tls::Enabled(options)
    }
}

/// On Linux, the key never reaches the disk. Other systems get a temporary file that only its owner can read.
fn private_file(contents: &str) -> io::Result<NamedTempFile> {
    #[cfg(target_os = "linux")]
    let file = memory_file()?;
    #[cfg(not(target_os = "linux"))]
    let file = NamedTempFile::new()?;
    filled(file, contents)
}

fn filled(mut file: NamedTempFile, contents: &str) -> io::Result<NamedTempFile> {
    file.write_all(contents.as_bytes())?;
    Ok(file)
}

/// Only this process can open the path of the file.
#[cfg(target_os = "linux")]
fn memory_file() -> io::Result<NamedTempFile> {
    use std::os::fd::AsRawFd as _;

    let file = rustix::fs::memfd_create("portcullis-tls", rustix::fs::MemfdFlags::CLOEXEC)?;
    let mut path = tempfile::TempPath::try_from_path(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    path.disable_cleanup(true);
    Ok(NamedTempFile::from_parts(file.into(), path))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_private_file_can_be_read_by_its_path_several_times() {
        let file = private_file("pem").unwrap();
        for _ in 0..2 {
            assert_eq!(fs::read_to_string(file.path()).unwrap(), "pem");
        }
    }

    #[test]
    fn the_portable_file_is_private_and_disappears() {
        let file = filled(NamedTempFile::new().unwrap(), "pem").unwrap();
        let path = file.path().to_owned();
        assert_eq!(fs::read_to_string(&path).unwrap(), "pem");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
        drop(file);
        assert!(!path.exists());
    }
}
