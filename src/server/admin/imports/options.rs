//! Options of a user import.

use std::collections::BTreeMap;
use std::io::Read;

use portcullis_client::pb::v1::{ImportUsersHeader, import_users_header as header};
use portcullis_foreign::user_files::{ColumnChoices, ImportFormat};
use portcullis_hash::{Algorithm, PasswordLength, PasswordSeed};
use portcullis_model::auth::{KeyScope, UserOwner};
use portcullis_store::OnConflict;
use tokio_util::sync::CancellationToken;

use super::rows::PasswordSource;
use super::target::ImportTarget;
use crate::admin::access::twins::Twins;
use crate::admin::directory::names::user_database;
use crate::admin::directory::prefixes::PrefixReader;
use crate::admin::error::AdminError;
use crate::admin::users::passwords::choose_algorithm;

/// The uploaded file. It is read on a blocking thread. An error means that the upload is incomplete.
pub(super) type ImportFile = Box<dyn Read + Send>;

/// How a file contains the passwords.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PasswordType {
    /// The file has `password_hash` and `salt`, or the keys of SCRAM users.
    #[default]
    Hash,
    /// The column `password` has plain text.
    Plain,
}

/// What to import and how.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// The authenticator that gets the users.
    pub owner: UserOwner,
    /// This format counts only if the content does not show one.
    pub format: ImportFormat,
    /// What the column `password` holds, and which column counts if a row has both. `None`: the header decides.
    pub password_type: Option<PasswordType>,
    /// What to do with users that exist already.
    pub on_conflict: OnConflict,
    /// A replaced user keeps the fields that the file has no column for.
    pub merges: bool,
    /// The meanings of columns by their names, as in the API.
    pub columns: BTreeMap<String, String>,
    /// A dry run reads the other unknown columns as it guesses them.
    pub guesses_columns: bool,
    /// New users without a password get a generated one.
    pub generates_passwords: bool,
    pub password_length: PasswordLength,
    /// The generated passwords follow from it. The import sets it, unless the caller has.
    pub password_seed: Option<PasswordSeed>,
    /// The import sets it to the scope of its caller.
    pub scope: KeyScope,
    /// The import takes this from its call.
    pub twins: Twins,
    /// The import sets it. A check without a cluster has none.
    pub target: Option<ImportTarget>,
    /// Check and count, but store nothing.
    pub dry_run: bool,
    /// A dry run verifies the plain passwords of existing users.
    pub compares_passwords: bool,
    /// Check the whole file first, and store nothing if a row is bad.
    pub all_or_nothing: bool,
    /// Algorithm of the hashes in the file: JSON or a name; empty: the authenticator's.
    pub algorithm: String,
    /// A retry under the same id applies each batch once; empty: a random one.
    pub request_id: String,
    /// Leave out this many rows at the beginning of the file: an earlier attempt has finished them.
    pub skip_rows: u64,
    /// Report the first rows as they were read.
    pub has_preview: bool,
    /// The import sets it if the cluster cannot store namespaces, groups and rotations yet.
    pub is_before_finalising: bool,
    /// Rows must not have rules that the older nodes of this version would not obey.
    pub cluster_version: u32,
    /// The import sets it if the cluster cannot merge while it applies a batch, so that this node has to.
    pub merges_on_this_node: bool,
    /// The import sets it if the names of the authenticator can begin with a namespace.
    pub prefixes: Option<PrefixReader>,
    /// Once it is cancelled, the import begins no further batch, even if it is all or nothing.
    pub stop: CancellationToken,
}

impl From<ImportUsersHeader> for ImportOptions {
    fn from(header: ImportUsersHeader) -> Self {
        Self {
            format: match header.format() {
                header::Format::Csv | header::Format::Unspecified => ImportFormat::Csv,
                header::Format::Json => ImportFormat::Json,
                header::Format::Ndjson => ImportFormat::Ndjson,
            },
            password_type: match header.password_type() {
                header::PasswordType::Unspecified => None,
                header::PasswordType::Hash => Some(PasswordType::Hash),
                header::PasswordType::Plain => Some(PasswordType::Plain),
            },
            on_conflict: match header.on_conflict() {
                header::OnConflict::Skip => OnConflict::Skip,
                header::OnConflict::Replace | header::OnConflict::Merge | header::OnConflict::Unspecified => {
                    OnConflict::Replace
                }
            },
            merges: header.on_conflict() == header::OnConflict::Merge,
            merges_on_this_node: false,
            owner: user_database(&header.chain, &header.authenticator).in_namespace(&header.namespace),
            is_before_finalising: false,
            cluster_version: portcullis_store::NEWEST_VERSION,
            prefixes: None,
            columns: header.columns,
            guesses_columns: header.guess_columns,
            generates_passwords: header.generate_passwords || header.generate_length > 0,
            // The API has refused a wrong length.
            password_length: PasswordLength::new(header.generate_length).unwrap_or_default(),
            password_seed: PasswordSeed::from_bytes(&header.password_seed),
            scope: KeyScope::default(),
            twins: Twins::Untouched,
            target: None,
            stop: CancellationToken::new(),
            dry_run: header.dry_run,
            compares_passwords: header.compare_passwords,
            all_or_nothing: header.all_or_nothing,
            algorithm: header.algorithm,
            request_id: header.request_id,
            skip_rows: header.skip_rows,
            has_preview: header.dry_run,
        }
    }
}

impl ImportOptions {
    pub(super) fn column_choices(&self, algorithms: &Algorithms) -> Result<ColumnChoices, AdminError> {
        let has_certificates = algorithms.of_hashes == Algorithm::Certificate;
        if has_certificates && self.generates_passwords {
            let why = "cannot be used here: the users of a certificate authenticator have no passwords";
            return Err(AdminError::invalid("generate_passwords", why));
        }
        let mut choices = ColumnChoices::new(&self.columns)?;
        choices.guesses = self.guesses_columns && self.dry_run;
        choices.passwords_are_optional = has_certificates || self.merges || self.generates_passwords;
        choices.generates_passwords = self.generates_passwords;
        choices.has_algorithm = !self.algorithm.is_empty() && self.password_type != Some(PasswordType::Plain);
        Ok(choices)
    }

    /// What an operator chooses in the dashboard, for other nodes.
    pub(super) fn choices(&self) -> ImportUsersHeader {
        let mut choices = ImportUsersHeader {
            dry_run: self.dry_run,
            all_or_nothing: self.all_or_nothing,
            algorithm: self.algorithm.clone(),
            columns: self.columns.clone(),
            guess_columns: self.guesses_columns,
            generate_passwords: self.generates_passwords,
            ..ImportUsersHeader::default()
        };
        if self.generates_passwords && self.password_length != PasswordLength::default() {
            choices.generate_passwords = false;
            choices.generate_length = self.password_length.letters();
        }
        match self.password_type {
            Some(PasswordType::Hash) => choices.set_password_type(header::PasswordType::Hash),
            Some(PasswordType::Plain) => choices.set_password_type(header::PasswordType::Plain),
            None => {}
        }
        if self.on_conflict == OnConflict::Skip {
            choices.set_on_conflict(header::OnConflict::Skip);
        } else if self.merges {
            choices.set_on_conflict(header::OnConflict::Merge);
        }
        choices
    }
}

/// The algorithms of one import.
#[derive(Clone)]
pub(super) struct Algorithms {
    /// This algorithm has made the hashes that do not name theirs.
    pub(super) of_hashes: Algorithm,
    /// This algorithm hashes the plain passwords.
    pub(super) of_passwords: Algorithm,
    /// `None` if generated passwords get the fast hash.
    pub(super) of_generated: Option<Algorithm>,
}

impl Algorithms {
    pub(super) const fn of_plain(&self, source: &PasswordSource) -> &Algorithm {
        match (source, &self.of_generated) {
            (PasswordSource::Generated(_), Some(algorithm)) => algorithm,
            _ => &self.of_passwords,
        }
    }

    /// `default` is the authenticator's. The algorithm of old hashes must not weaken the passwords in the same file.
    pub(super) fn new(options: &ImportOptions, default: Algorithm) -> Result<Self, AdminError> {
        let of_hashes = choose_algorithm(&options.algorithm, &default).map_err(AdminError::Invalid)?;
        let is_plain = options.password_type == Some(PasswordType::Plain);
        let of_passwords = if is_plain { of_hashes.clone() } else { default };
        Ok(Self {
            of_generated: options.password_length.algorithm(&of_passwords),
            of_hashes,
            of_passwords,
        })
    }
}
