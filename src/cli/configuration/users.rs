//! The files of users that an authenticator names.

use std::fs::File;
use std::path::PathBuf;

use anyhow::Context as _;
use portcullis_backends::ParsedSettings;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::import_users_header::{Format, OnConflict};
use portcullis_hash::Algorithm;
use portcullis_model::auth::default_id;
use portcullis_model::text::shown_path;
use portcullis_server::admin::{AdminError, check_user_file};
use serde_json::Value;

use super::difference::FileOutcome;
use super::mistakes::{Field, Mistakes};
use super::place::Place;
use crate::cli::options::GlobalOptions;
use crate::cli::output::normalize;
use crate::cli::users::import_file;

pub(super) struct UserFile {
    path: PathBuf,
    place: Place,
    pub(super) header: pb::ImportUsersHeader,
    /// The hash algorithm of the authenticator.
    algorithm: Algorithm,
    /// [`Self::check`] counts the rows.
    rows: u64,
}

impl UserFile {
    /// `value` is the name of the file, or has it with options.
    pub(super) fn new(
        authenticator: &pb::Authenticator,
        place: &Place,
        value: &Value,
        mistakes: &mut Mistakes,
    ) -> Option<Self> {
        let mut header = pb::ImportUsersHeader {
            chain: authenticator.chain.clone(),
            authenticator: if authenticator.id.is_empty() {
                default_id(&authenticator.mechanism, &authenticator.backend)
            } else {
                authenticator.id.clone()
            },
            format: Format::Csv.into(),
            on_conflict: OnConflict::Skip.into(),
            ..Default::default()
        };
        if !value.is_string() {
            read_options(&mut header, place, value, mistakes);
        }
        let name = mistakes.take(
            place,
            value.get("file").unwrap_or(value).as_str().ok_or("must name a file"),
        )?;
        let mut settings = serde_json::to_value(&authenticator.settings).unwrap_or_default();
        normalize(&mut settings);
        // The cluster names the mistakes in settings.
        let settings = ParsedSettings::new(&authenticator.mechanism, &authenticator.backend, &settings).ok()?;
        let algorithm = mistakes.take(
            place,
            settings
                .password_algorithm()
                .cloned()
                .ok_or("only a built-in database has users"),
        )?;
        Some(Self {
            path: place.beside(name),
            place: place.clone(),
            header,
            algorithm,
            rows: 0,
        })
    }

    /// Reads the whole file as the cluster will.
    pub(super) async fn check(&mut self, mistakes: &mut Mistakes) -> anyhow::Result<()> {
        let name = shown_path(&self.path);
        let file = File::open(&self.path).map_err(|error| format!("cannot open `{name}`: {error}"));
        let Some(file) = mistakes.take(&self.place, file) else {
            return Ok(());
        };
        let options = self.header.clone().into();
        let algorithm = self.algorithm.clone();
        match tokio::task::spawn_blocking(move || check_user_file(file, &options, algorithm)).await? {
            Ok((rows, bad_rows)) => {
                self.rows = rows;
                for row in &bad_rows {
                    mistakes.lines.push(describe_bad_row(&name, row));
                }
            }
            Err(AdminError::Invalid(violations)) => {
                for violation in violations {
                    let subject = if violation.field == "data" {
                        &name
                    } else {
                        &violation.field
                    };
                    mistakes.add(&self.place, &format!("`{subject}` {}", violation.why));
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// What a dry run says if the authenticator does not exist yet.
    pub(super) fn all_new(&self) -> FileOutcome {
        FileOutcome {
            added: self.rows,
            ..FileOutcome::new(&self.path, "user")
        }
    }

    pub(super) async fn import(&self, dry_run: bool, global: &GlobalOptions) -> anyhow::Result<FileOutcome> {
        // The users of an earlier run may have been deleted since, so this is never a retry of it.
        let header = pb::ImportUsersHeader {
            dry_run,
            request_id: uuid::Uuid::new_v4().to_string(),
            ..self.header.clone()
        };
        let counts = import_file(&self.path, header, global)
            .await
            .with_context(|| format!("cannot import `{}`", shown_path(&self.path)))?;
        anyhow::ensure!(
            counts.failed == 0,
            "the cluster refuses {} rows of `{}`; `portcullis user import --dry-run` lists them",
            counts.failed,
            shown_path(&self.path)
        );
        Ok(FileOutcome {
            added: counts.created,
            replaced: counts.replaced,
            kept: counts.skipped + counts.unchanged,
            ..FileOutcome::new(&self.path, "user")
        })
    }
}

fn read_options(header: &mut pb::ImportUsersHeader, place: &Place, value: &Value, mistakes: &mut Mistakes) {
    for Field { key, place, value } in mistakes.fields(place, value, &["file", "algorithm", "on_conflict"]) {
        if key == "algorithm" {
            header.algorithm = match value {
                Value::String(name) => name.clone(),
                object => object.to_string(),
            };
        } else if key == "on_conflict" {
            match value.as_str() {
                Some("skip") => header.set_on_conflict(OnConflict::Skip),
                Some("merge") => header.set_on_conflict(OnConflict::Merge),
                Some("replace") => header.set_on_conflict(OnConflict::Replace),
                _ => mistakes.add(&place, "must be `skip`, `merge` or `replace`"),
            }
        }
    }
}

fn describe_bad_row(file: &str, row: &pb::BadRow) -> String {
    if row.column.is_empty() {
        format!("{file}:{}: {}", row.line, row.reason)
    } else {
        format!("{file}:{}: `{}` {}", row.line, row.column, row.reason)
    }
}
