//! Certificates that OpenSSL makes in the ways that the manuals of PostgreSQL and MySQL describe.

use std::process::Command;
use std::{fs, io};

use tempfile::TempDir;

/// Without extensions, OpenSSL 3.0 makes certificates of version 1. None has a `subjectAltName`.
const SCRIPT: &str = r#"
for key in root leaf; do openssl genrsa -out $key.key 2048; done
openssl ecparam -genkey -noout -name prime256v1 -out other.key
printf '%s\n' '[ca]' 'basicConstraints=critical,CA:TRUE' '[leaf]' 'basicConstraints=critical,CA:FALSE' \
    '[limited]' 'basicConstraints=critical,CA:TRUE' 'nameConstraints=permitted;DNS:.example' > extensions
self_signed() { openssl req -new -x509 -days 30 -text -key $2.key -subj "/CN=$3" -out $1.crt; }
# Name, key, common name, issuer, key of the issuer, extensions.
issue() {
    openssl req -new -key $2.key -subj "/CN=$3" |
        openssl x509 -req -days 30 -text -CA $4.crt -CAkey $5.key -set_serial 01 -out $1.crt ${6:+-extfile extensions -extensions $6}
}
self_signed self-signed leaf dbhost.example
self_signed root root root.example
self_signed impostor other root.example
issue server leaf localhost root root
issue client other certified root root
issue intermediate other intermediate.example root root ca
issue below-intermediate leaf localhost intermediate other
issue below-client leaf localhost client other
issue limited other limited.example root root limited
issue below-limited leaf localhost limited other
issue version-3 leaf '*.db.example' root root leaf
self_signed mysql-ca root MySQL_Server_8.4.0_Auto_Generated_CA_Certificate
issue mysql leaf MySQL_Server_8.4.0_Auto_Generated_Server_Certificate mysql-ca root leaf
"#;

/// A folder with certificates. Those of servers have the key `leaf.key`; `client.crt` has `other.key`.
#[derive(Debug)]
pub struct OpenSslFiles(TempDir);

impl OpenSslFiles {
    /// Runs `openssl`.
    pub fn create() -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        let output = Command::new("sh").args(["-ec", SCRIPT]).current_dir(&folder).output()?;
        if output.status.success() {
            Ok(Self(folder))
        } else {
            Err(io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()))
        }
    }

    /// The joined texts of the files with these names, which are separated by spaces.
    pub fn read(&self, names: &str) -> io::Result<String> {
        names
            .split(' ')
            .map(|name| fs::read_to_string(self.0.path().join(name)))
            .collect()
    }
}
