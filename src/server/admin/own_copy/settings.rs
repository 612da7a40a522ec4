//! Settings of the `[site]` section.

use std::path::{Path, PathBuf};

use portcullis_client::pb::v1::FollowRequest;
use portcullis_model::fields::Violation;
use portcullis_model::text::{PemKind, read_key_file, read_pem_file, shown_path};
use serde::{Deserialize, Serialize};

use super::follow::follow_command;
use crate::admin::error::AdminError;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SiteSettings {
    /// The nodes of the centre. With none, this section has no effect.
    pub centre: Vec<String>,
    pub token_file: PathBuf,
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl SiteSettings {
    /// Reads the files. An error names the key of the file. Blocking.
    pub fn read(&self) -> Result<FollowRequest, String> {
        let unreadable = |key: &str, path: &Path, error: std::io::Error| {
            format!("cannot read `site.{key}` ({}): {error}", shown_path(path))
        };
        let pem = |key: &str, path: &Path, kind: PemKind| {
            if path.as_os_str().is_empty() {
                return Ok(String::new());
            }
            let text = read_pem_file(path, kind).map_err(|error| unreadable(key, path, error))?;
            Ok::<_, String>(text.as_str().to_owned())
        };
        let token =
            read_key_file(&self.token_file).map_err(|error| unreadable("token_file", &self.token_file, error))?;
        let request = FollowRequest {
            endpoints: self.centre.clone(),
            token: token.as_str().to_owned(),
            ca_pem: pem("ca", &self.ca, PemKind::Certificates)?,
            cert_pem: pem("cert", &self.cert, PemKind::Certificates)?,
            key_pem: pem("key", &self.key, PemKind::PrivateKey)?,
            replace: false,
        };
        match follow_command(&request) {
            Ok(_) => Ok(request),
            Err(AdminError::Invalid(violations)) => Err(violations.iter().map(as_key).collect::<Vec<_>>().join("\n")),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Names the key of the configuration in place of the field of the request.
fn as_key(violation: &Violation) -> String {
    let key = match violation.field.as_str() {
        "endpoints" => "`site.centre`",
        "token" => "the content of `site.token_file`",
        "cert_pem" => "`site.cert`",
        _ => "`site.ca`",
    };
    format!("{key} {}", violation.why)
}
