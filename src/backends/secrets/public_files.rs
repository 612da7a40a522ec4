//! The CAs, CRLs and public keys that settings name as `file:` or `env:`. They are no secrets, so a centre sends them to its sites.
//!
//! Only the sections that an authenticator has understood are sent. So a private key in the same file stays at the centre.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_model::auth::UsedFiles;
use portcullis_model::text::{MAX_PEM_BYTES, PemError, PemKind, repair_pem};

use super::secret_folder::SecretFolder;
use super::values::{SecretSource, named_secrets};

fn kind_of(field: &str) -> Option<PemKind> {
    match field {
        "/cacertfile" => Some(PemKind::Authorities),
        "/crlfile" => Some(PemKind::RevocationLists),
        "/public_key" => Some(PemKind::PublicKeys),
        _ if field.ends_with("/cacertfile") => Some(PemKind::Certificates),
        _ => None,
    }
}

/// The public files of these settings with their contents' kind. A file that another field reads as a secret is none.
pub(crate) fn public_names(settings: &str) -> BTreeMap<String, PemKind> {
    let mut public = BTreeMap::new();
    let mut secret = BTreeSet::new();
    for reference in named_secrets(settings) {
        let Some(kind) = kind_of(&reference.path) else {
            secret.insert(reference.name);
            continue;
        };
        // One file can have the CAs together with their CRLs.
        let known = public.entry(reference.name).or_insert(kind);
        if kind == PemKind::Authorities {
            *known = kind;
        }
    }
    public.retain(|name, _| !secret.contains(name));
    public
}

/// The authenticator must have been opened with this folder. Blocking.
pub(crate) fn used_files(settings: &str, folder: &SecretFolder) -> UsedFiles {
    let mut used = UsedFiles::default();
    for (name, kind) in public_names(settings) {
        let Some(content) = public_content(&name, kind, folder) else {
            used.is_incomplete = true;
            continue;
        };
        used.files.insert(name, content);
    }
    used
}

fn public_content(name: &str, kind: PemKind, folder: &SecretFolder) -> Option<Vec<u8>> {
    let source = SecretSource::try_from(name.to_owned()).ok()?;
    let saved = source.read(folder, MAX_PEM_BYTES).ok()?;
    match repair_pem(saved.expose(), kind) {
        Ok(text) => Some(text.as_bytes().to_vec()),
        // The authenticator of certificates opens only if this is one certificate or one list.
        Err(PemError::Der(PemKind::Authorities | PemKind::RevocationLists)) => Some(saved.expose().to_vec()),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_is_among_the_public_files() {
        let section = |label| pem::encode(&pem::Pem::new(label, b"content".to_vec()));
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(
            dir.path().join("both"),
            section("PRIVATE KEY") + &section("CERTIFICATE"),
        )
        .unwrap();
        std::fs::write(dir.path().join("password"), "s3cret").unwrap();
        let used = |settings| used_files(settings, &dir.path().into());

        for settings in [
            r#"{"cacertfile": "file:both"}"#,
            r#"{"ssl": {"cacertfile": "file:both"}}"#,
        ] {
            let sent = pem::parse_many(&used(settings).files["file:both"]).unwrap();
            assert_eq!(Vec::from_iter(sent.iter().map(pem::Pem::tag)), ["CERTIFICATE"]);
        }
        for settings in [
            r#"{"secret": "file:both"}"#,
            r#"{"ssl": {"cacertfile": "file:both", "keyfile": "file:both"}}"#,
            r#"{"ssl": {"cacertfile": "file:password"}}"#,
            r#"{"public_key": ["file:both"]}"#,
        ] {
            assert!(used(settings).files.is_empty(), "{settings}");
        }
    }
}
