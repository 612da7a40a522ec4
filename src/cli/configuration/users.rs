//! The files of users that an authenticator names.

use std::fs::File;
use std::path::PathBuf;

use anyhow::Context as _;
use portcullis_backends::ParsedSettings;
use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::import_users_header::{Format, OnConflict};
use portcullis_hash::Algorithm;
use portcullis_model::auth::default_id;
use portcullis_model::text::{printable, shown_path};
use portcullis_server::admin::{AdminError, Twins, check_user_file};
use serde_json::Value;
use tonic::Code;

use super::collection::{Collection, NamesByNamespace};
use super::difference::FileOutcome;
use super::mistakes::{Field, Mistakes};
use super::place::Place;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::output::{normalize, warn};
use crate::cli::users::{import_file, require_twins};

pub(super) struct UserFile {
    path: PathBuf,
    place: Place,
    header: pb::ImportUsersHeader,
    pub(super) twins: Twins,
    /// The hash algorithm of the authenticator.
    algorithm: Algorithm,
    /// [`Self::check`] counts the rows.
    rows: u64,
    /// [`Self::check`] collects the names.
    pub(super) names: NamesByNamespace,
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
            authenticator: authenticator_id(authenticator),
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
            twins: Twins::included_if(value.get("twins") == Some(&Value::Bool(true))),
            algorithm,
            rows: 0,
            names: NamesByNamespace::new(),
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
        let reading = tokio::task::spawn_blocking(move || {
            let mut names = NamesByNamespace::new();
            let result = check_user_file(file, &options, algorithm, &mut |namespace, name| {
                names.entry(namespace).or_default().insert(name);
            });
            (result, names)
        });
        let (result, names) = reading.await?;
        self.names = names;
        match result {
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

    pub(super) fn collection(&self) -> Collection {
        Collection::Users {
            chain: self.header.chain.clone(),
            authenticator: self.header.authenticator.clone(),
        }
    }

    /// A user cannot be equal to two files.
    pub(super) fn check_apart_from(&self, other: &Self, mistakes: &mut Mistakes) {
        if self.collection() != other.collection() {
            return;
        }
        for (namespace, names) in &self.names {
            if let Some(others) = other.names.get(namespace)
                && let Some(name) = names.intersection(others).min()
            {
                let why = format!(
                    "`{}` is also in `{}`: keep each user in one file",
                    printable(name),
                    shown_path(&other.path)
                );
                mistakes.add(&self.place, &why);
            }
        }
    }

    /// Makes later imports change the users that exist. A file that merges keeps doing so.
    pub(super) fn stop_skipping(&mut self) {
        if self.header.on_conflict() == OnConflict::Skip {
            self.header.set_on_conflict(OnConflict::Replace);
        }
    }

    pub(super) async fn has_new_authenticator(&self, client: &Client) -> bool {
        let request = pb::GetAuthenticatorRequest {
            chain: self.header.chain.clone(),
            id: self.header.authenticator.clone(),
        };
        let found = client.authenticators().get(request).await;
        found.is_err_and(|error| error.code() == Code::NotFound)
    }

    async fn send(
        &self,
        on_conflict: OnConflict,
        dry_run: bool,
        losses: &mut Vec<String>,
        global: &GlobalOptions,
    ) -> anyhow::Result<pb::ImportUsersProgress> {
        // The users of an earlier run may have been deleted since, so this is never a retry of it.
        let header = pb::ImportUsersHeader {
            dry_run,
            on_conflict: on_conflict.into(),
            compare_passwords: on_conflict != OnConflict::Skip,
            request_id: uuid::Uuid::new_v4().to_string(),
            ..self.header.clone()
        };
        let result = import_file(&self.path, header, self.twins, losses, global).await;
        result.with_context(|| format!("cannot import `{}`", shown_path(&self.path)))
    }

    /// Counts the users that a replacement would change. Nobody is warned of its losses, because it does not happen.
    async fn count_different(&self, global: &GlobalOptions) -> anyhow::Result<u64> {
        let dry_run = true;
        let counts = self.send(OnConflict::Replace, dry_run, &mut Vec::new(), global).await?;
        Ok(counts.replaced)
    }

    pub(super) async fn import(&self, dry_run: bool, global: &GlobalOptions) -> anyhow::Result<FileOutcome> {
        if self.twins == Twins::Included {
            require_twins(&global.connect().await?).await?;
        }
        let mut losses = Vec::new();
        let result = self.send(self.header.on_conflict(), dry_run, &mut losses, global).await;
        warn(&losses);
        let counts = result?;
        anyhow::ensure!(
            counts.failed == 0,
            "the cluster refuses {} rows of `{}`; `portcullis user import --dry-run` lists them",
            counts.failed,
            shown_path(&self.path)
        );
        let different = if counts.skipped > 0 {
            self.count_different(global).await?
        } else {
            0
        };
        Ok(FileOutcome {
            added: counts.created,
            different,
            replaced: counts.replaced,
            twins: counts.changed_twins,
            kept: counts.skipped + counts.unchanged,
            ..FileOutcome::new(&self.path, "user")
        })
    }
}

pub(super) fn authenticator_id(authenticator: &pb::Authenticator) -> String {
    if authenticator.id.is_empty() {
        return default_id(&authenticator.mechanism, &authenticator.backend);
    }
    authenticator.id.clone()
}

fn read_options(header: &mut pb::ImportUsersHeader, place: &Place, value: &Value, mistakes: &mut Mistakes) {
    for Field { key, place, value } in mistakes.fields(place, value, &["file", "algorithm", "on_conflict", "twins"]) {
        if key == "algorithm" {
            header.algorithm = match value {
                Value::String(name) => name.clone(),
                object => object.to_string(),
            };
        } else if key == "twins" && !value.is_boolean() {
            mistakes.add(&place, "must be true or false");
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
