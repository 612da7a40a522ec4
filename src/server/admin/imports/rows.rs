//! Validates the rows of a file and turns them into users. The same rules hold for every format.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;

use portcullis_foreign::user_files::{FileRow, RefusedRow, Warnings, bad_row, check_text};
use portcullis_model::auth::{
    AclRule, Feature, LastLogin, OldPassword, PasswordRecord, Secret, StatedFields, UserField, namespace_error,
};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::{check_rules, rule_bytes};
use portcullis_store::{NewUser, exceeded_user_limit};
use serde_json::Value;

use super::options::{Algorithms, ImportOptions};
use super::passwords::{PasswordFault, PasswordReader, RowPassword};
use super::target::ImportTarget;
use super::values::{attribute, attributes, disabled, enabled, flag, groups, is_missing, or_fault, rules, text, time};
use super::without_password::MissingPasswords;
use crate::admin::context::handle::FINALISED;
use crate::admin::directory::limits::check_groups;
use crate::admin::directory::names::stored_name;
use crate::admin::directory::prefixes::PrefixReader;
use crate::admin::error::AdminError;
use crate::admin::rules::chain_rules::check_for_older_nodes;
use crate::admin::users::create::{check_attributes, check_client_id, check_in_namespace};
use crate::admin::users::passwords::CheckedPassword;

/// A user whose estimate is below this size fits into every store, so its row need not be encoded.
const SMALL_USER_BYTES: usize = 15 << 10;
/// Estimated size of the hash of a plain password.
const HASH_BYTES: usize = 192;
/// Users that are remembered to find duplicates. They take about 150 MB.
const MAX_REMEMBERED_USERS: usize = 5_000_000;
const COUNTED_PASSWORDS: usize = 10_000;
const MANY_EQUAL_PASSWORDS: u64 = 3;

/// A valid row.
pub(super) struct ImportedUser {
    /// The namespace is empty if it is that of the import.
    pub(super) namespace: String,
    pub(super) user_id: String,
    /// The password of this record is empty while `plain_password` is set.
    pub(super) record: NewUser,
    pub(super) stated: StatedFields,
    /// This password still has to be hashed.
    pub(super) plain_password: Option<Secret>,
    pub(super) source: PasswordSource,
    pub(super) earlier: Option<EarlierRow>,
}

/// Where the password of a row comes from.
pub(super) enum PasswordSource {
    File,
    /// The user keeps its password.
    Stored,
    Generated(Secret),
}

/// An earlier row of the file for the same user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EarlierRow {
    pub(super) line: u64,
    /// Both rows store the same.
    pub(super) is_equal: bool,
}

impl ImportedUser {
    /// Estimates the bytes that the user takes in a Raft entry.
    pub(super) fn size(&self) -> usize {
        let password = match &self.plain_password {
            Some(_) => HASH_BYTES,
            None => self.record.password.expose().len(),
        };
        let record = &self.record;
        let old_password = record.old_password.hash.as_ref().map_or(0, |hash| hash.expose().len());
        let names = self.user_id.len() + record.client_id.len() + self.namespace.len();
        // The encoding adds a few bytes to each entry of a list or a map.
        let groups: usize = record.groups.iter().map(|name| name.len() + 2).sum();
        let attributes: usize = record
            .attributes
            .iter()
            .map(|(name, value)| name.len() + value.len() + 6)
            .sum();
        names + password + old_password + groups + attributes + rule_bytes(&record.acl)
    }
}

/// What is remembered of a row to find duplicates.
struct SeenRow {
    line: u32,
    content_hash: u32,
}

pub(super) enum RowError {
    /// The row is reported, and the import goes on.
    Bad(RefusedRow),
    EndsImport(AdminError),
}

/// Validates the rows of one file, and finds the users that have several.
pub(super) struct RowChecker {
    pub(super) passwords: PasswordReader,
    missing_passwords: Option<MissingPasswords>,
    target: Option<ImportTarget>,
    merges: bool,
    /// The namespace of all rows; empty if each names its own.
    namespace: String,
    prefixes: Option<PrefixReader>,
    is_before_finalising: bool,
    cluster_version: u32,
    /// The last row of each user, by the hash of its name: the names would take too much memory.
    seen: HashMap<u64, SeenRow>,
    /// The number of users for the hash of each of the first passwords.
    password_counts: HashMap<u64, u64>,
    hasher: RandomState,
    pub(super) warnings: Warnings,
}

impl RowChecker {
    pub(super) fn new(options: &ImportOptions, algorithms: Algorithms) -> Self {
        Self {
            namespace: options.owner.namespace().to_owned(),
            prefixes: options.prefixes.clone(),
            is_before_finalising: options.is_before_finalising,
            cluster_version: options.cluster_version,
            missing_passwords: MissingPasswords::new(options, &algorithms),
            target: options.target.clone(),
            merges: options.merges,
            passwords: PasswordReader::new(options, algorithms),
            seen: HashMap::new(),
            password_counts: HashMap::new(),
            hasher: RandomState::new(),
            warnings: Warnings::default(),
        }
    }

    /// Whether so many users are remembered that further duplicates are not found.
    pub(super) fn is_full(&self) -> bool {
        self.seen.len() >= MAX_REMEMBERED_USERS
    }

    /// If a name begins with a namespace, gives that to the row and returns the rest. A row that names another namespace stays as it is.
    fn move_prefix_to_column(&self, name: &str, row: &mut FileRow) -> Option<String> {
        let claimed = self.prefixes.as_ref()?.claimed(name)?;
        let owner = claimed.owner();
        if !is_missing(&row.namespace) && row.namespace.as_str().map(str::trim) != Some(owner.namespace()) {
            return None;
        }
        row.namespace = owner.namespace().into();
        Some(claimed.user_id)
    }

    /// Validates a row, and reports all its faults at once.
    pub(super) fn check(&mut self, line: u64, mut row: FileRow) -> Result<ImportedUser, RowError> {
        let mut faults = Vec::new();
        let name = or_fault("user_id", text(row.user_id.take()), &mut faults).unwrap_or_default();
        let refuse = |faults: &[Violation]| RowError::Bad(bad_row(line, &name, faults));
        let local_name = self.move_prefix_to_column(&name, &mut row);
        let is_scram = self.passwords.algorithms.of_hashes.is_scram();
        let user_id = stored_name(local_name.as_deref().unwrap_or(&name), is_scram).map(String::from);
        if let Err(why) = &user_id
            && faults.is_empty()
        {
            faults.push(Violation::new("user_id", why));
        }
        check_text(line, &name, &mut self.warnings);

        let mut user = ImportedUser {
            namespace: String::new(),
            user_id: user_id.unwrap_or_default(),
            record: NewUser::new(PasswordRecord::new("")),
            stated: row.stated,
            plain_password: None,
            source: PasswordSource::File,
            earlier: None,
        };
        let password = self.passwords.choose(line, &mut row, &mut faults, &mut self.warnings);
        self.read_newer_columns(line, &mut row, &mut user, &mut faults);
        self.read_rights(line, &mut row, &mut user, &mut faults);
        if !faults.is_empty() {
            return Err(refuse(&faults));
        }

        match self.read_password(line, &password, &mut user) {
            Ok(()) => {}
            Err(PasswordFault::Invalid(faults)) => return Err(refuse(&faults)),
            Err(PasswordFault::AlgorithmNeeded) => return Err(RowError::EndsImport(AdminError::algorithm_needed())),
        }
        // The store would refuse the whole batch.
        if user.size() > SMALL_USER_BYTES
            && let Some(limit) = exceeded_user_limit(self.cluster_version, &user.record)
        {
            let why = format!("makes a user of more than {limit} bytes");
            return Err(refuse(&[Violation::new("", why)]));
        }
        user.earlier = self.remember(line, &user);
        if user.earlier.is_none()
            && let Some(password) = &user.plain_password
        {
            self.count_password(line, password);
        }
        Ok(user)
    }

    /// Equal passwords suggest that the column has something else, such as the type of a key.
    fn count_password(&mut self, line: u64, password: &Secret) {
        let hash = self.hasher.hash_one(password.expose());
        if self.password_counts.len() >= COUNTED_PASSWORDS && !self.password_counts.contains_key(&hash) {
            return;
        }
        let count = self.password_counts.entry(hash).or_default();
        *count += 1;
        if *count >= MANY_EQUAL_PASSWORDS {
            let why = "several users have the same password, so each can log in as the others. Check the column of the passwords";
            self.warnings.add(line, why);
        }
    }

    fn read_password(
        &mut self,
        line: u64,
        password: &RowPassword,
        user: &mut ImportedUser,
    ) -> Result<(), PasswordFault> {
        if let Some(missing) = &self.missing_passwords
            && self.passwords.lacks(password)
        {
            let has_column = !user.stated.lacks(UserField::Password);
            let is_in_file = self.seen.contains_key(&self.name_hash(user));
            let filled = missing.fill_in(user, is_in_file);
            filled.map_err(|fault| PasswordFault::Invalid(vec![fault]))?;
            if has_column && matches!(user.source, PasswordSource::Stored) {
                self.warnings
                    .add(line, "a row has no password, so its user keeps the one that it has");
            }
            return Ok(());
        }
        match self.passwords.check(password)? {
            CheckedPassword::Record(record) => user.record.password = record,
            CheckedPassword::Plain(password, _) => user.plain_password = Some(password),
        }
        Ok(())
    }

    /// Reads the column with all attributes, and those with one each. In a merge, an empty cell of the latter removes its attribute.
    fn read_attributes(&mut self, line: u64, row: &mut FileRow, user: &mut ImportedUser, faults: &mut Vec<Violation>) {
        user.record.attributes = or_fault("attributes", attributes(row.attributes.take()), faults);
        let is_whole = !user.stated.lacks(UserField::Attributes);
        let changes_some = !is_whole && !row.single_attributes.is_empty();
        for (name, value) in std::mem::take(&mut row.single_attributes) {
            let value = or_fault(&format!("attributes.{name}"), attribute(&value), faults);
            if !value.is_empty() || (changes_some && self.merges) {
                user.record.attributes.insert(name, value);
            }
        }
        if changes_some {
            user.stated.insert(UserField::SingleAttributes);
        }
        if !changes_some || !self.merges {
            return faults.extend(check_attributes(&user.record.attributes));
        }

        if !Feature::BulkChanges.is_in(self.cluster_version) {
            let why = format!("cannot be merged one by one without {FINALISED}");
            faults.push(Violation::new("attributes", why));
        }
        let target = self.target.as_ref();
        let merged = match target.and_then(|target| target.stored_user(&user.namespace, &user.user_id)) {
            Some(stored) => {
                let merged = user.stated.merge(&user.record, &stored);
                if stored
                    .attributes
                    .keys()
                    .any(|name| !merged.attributes.contains_key(name))
                {
                    self.warnings
                        .add(line, "an empty cell removes an attribute that its user has");
                }
                merged
            }
            None => user.stated.create(&user.record).into_owned(),
        };
        faults.extend(check_attributes(&merged.attributes));
    }

    /// Reads the columns that say whether the user may log in, and what it may do.
    fn read_rights(&mut self, line: u64, row: &mut FileRow, user: &mut ImportedUser, faults: &mut Vec<Violation>) {
        self.read_attributes(line, row, user, faults);
        let record = &mut user.record;
        record.is_superuser = or_fault("is_superuser", flag(&row.is_superuser), faults);
        for value in &row.enabled {
            record.disabled |= !or_fault("enabled", enabled(value), faults);
        }
        for value in [&row.disabled].into_iter().chain(&row.also_disabled) {
            record.disabled |= or_fault("disabled", disabled(value), faults);
        }
        record.expires_at = or_fault("expires_at", time(&row.expires_at), faults);

        record.acl = or_fault("acl", rules(row.acl.take()), faults);
        faults.extend(check_rules(&record.acl));
        faults.extend(check_for_older_nodes(&record.acl, self.cluster_version));
        record.client_id = or_fault("client_id", text(row.client_id.take()), faults).unwrap_or_default();
        faults.extend(check_client_id(&record.client_id));
        check_text(line, &record.client_id, &mut self.warnings);

        let namespace = if user.namespace.is_empty() {
            &self.namespace
        } else {
            &user.namespace
        };
        faults.extend(check_in_namespace(namespace, record.is_superuser, &record.attributes));
        if let Some(target) = &self.target {
            faults.extend(target.check_for_tenant(record));
        }
        if self.is_before_finalising && record.acl.iter().any(AclRule::needs_version_2) {
            let why = format!("has a placeholder that needs {FINALISED}");
            faults.push(Violation::new("acl", why));
        }
    }

    /// Reads the columns that release 0.1.0 lacks: the namespace, the groups, the rotation and the last login.
    fn read_newer_columns(
        &mut self,
        line: u64,
        row: &mut FileRow,
        user: &mut ImportedUser,
        faults: &mut Vec<Violation>,
    ) {
        let values = [&row.namespace, &row.groups, &row.old_hash, &row.last_login];
        if values.into_iter().all(is_missing) {
            return;
        }
        let namespace = optional_text("namespace", &mut row.namespace, faults);
        let old_hash = optional_text("old_hash", &mut row.old_hash, faults);

        if let Some(namespace) = namespace {
            user.namespace = self.other_namespace(namespace.trim(), faults);
        }
        let record = &mut user.record;
        record.groups = or_fault("groups", groups(row.groups.take()), faults);
        faults.extend(check_groups(&record.groups));
        if let Some(hash) = old_hash {
            record.old_password = self.old_password(&hash, &row.overlap_end, faults);
        }
        match time(&row.last_login) {
            Ok(Some(at)) if !self.is_before_finalising => {
                record.last_login = LastLogin::at(at, record.old_password.hash.is_some());
            }
            Ok(_) => {}
            Err(_) => self.warnings.add(line, "`last_login` is no time, and is left out"),
        }
        if self.is_before_finalising {
            refuse_newer_columns(user, faults);
        }
    }

    /// Checks the namespace of a row. Returns it, or empty text if it is that of the import.
    fn other_namespace(&self, namespace: &str, faults: &mut Vec<Violation>) -> String {
        if namespace.is_empty() || namespace == self.namespace {
            return String::new();
        }
        if let Some(why) = namespace_error(namespace) {
            faults.push(Violation::new("namespace", why));
        } else if !self.namespace.is_empty() {
            faults.push(Violation::new("namespace", "differs from the namespace of the import"));
        }
        namespace.to_owned()
    }

    fn old_password(&self, hash: &str, overlap_end: &Value, faults: &mut Vec<Violation>) -> OldPassword {
        let imported = self.passwords.algorithms.of_hashes.import(hash, "");
        let hash = or_fault("old_hash", imported.map_err(|fault| fault.why), faults);
        let until = match time(overlap_end) {
            Ok(Some(end)) => Ok(end),
            Ok(None) => Err("is needed with `old_hash`".to_owned()),
            Err(why) => Err(why.to_string()),
        };
        OldPassword {
            hash: Some(PasswordRecord::new(hash)),
            until: or_fault("overlap_end", until, faults),
            since_revision: 0,
        }
    }

    fn name_hash(&self, user: &ImportedUser) -> u64 {
        self.hasher.hash_one((&user.namespace, &user.user_id))
    }

    /// Remembers the row, and returns the one before it for the same user.
    fn remember(&mut self, line: u64, user: &ImportedUser) -> Option<EarlierRow> {
        let name = self.name_hash(user);
        if self.is_full() && !self.seen.contains_key(&name) {
            return None;
        }
        let content = match &user.plain_password {
            // Every hash of a plain password has its own salt.
            Some(_) => line,
            None => {
                let record = &user.record;
                let flags = (
                    record.is_superuser,
                    record.disabled,
                    record.expires_at,
                    &record.client_id,
                    &record.groups,
                );
                self.hasher
                    .hash_one((record.password.expose(), flags, &record.attributes, &record.acl))
            }
        };
        let content_hash = content as u32;
        // A file has less than 2³² lines.
        let line = line as u32;
        let earlier = self.seen.insert(name, SeenRow { line, content_hash })?;
        Some(EarlierRow {
            line: earlier.line.into(),
            is_equal: earlier.content_hash == content_hash,
        })
    }
}

fn optional_text(column: &str, value: &mut Value, faults: &mut Vec<Violation>) -> Option<String> {
    if is_missing(value) {
        return None;
    }
    or_fault(column, text(value.take()), faults)
}

fn refuse_newer_columns(user: &ImportedUser, faults: &mut Vec<Violation>) {
    let mut refuse = |column: &str| faults.push(Violation::new(column, format!("needs {FINALISED}")));
    if !user.namespace.is_empty() {
        refuse("namespace");
    }
    if !user.record.groups.is_empty() {
        refuse("groups");
    }
    if user.record.old_password.hash.is_some() {
        refuse("old_hash");
    }
}
