//! Validates the rows of a file and turns them into users. The same rules hold for every format.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;

use portcullis_client::pb::v1::BadRow;
use portcullis_hash::{Algorithm, names_algorithm};
use portcullis_model::auth::{AclRule, LastLogin, OldPassword, PasswordRecord, Secret, namespace_error};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::{check_rules, rule_bytes};
use portcullis_store::{NewUser, StatedFields};
use serde_json::Value;

use super::options::{Algorithms, ImportOptions, PasswordType};
use super::sink::{FileRow, Warnings, bad_row};
use super::suspects::{HashLikeness, check_text, hash_likeness, is_placeholder};
use super::values::{attributes, enabled, flag, groups, is_missing, number, rules, text, time};
use crate::admin::error::AdminError;
use crate::admin::handle::FINALISED;
use crate::admin::users::create::{check_attributes, check_client_id, check_groups, check_in_namespace};
use crate::admin::users::names::stored_name;
use crate::admin::users::passwords::{CheckedPassword, NewPassword};
use crate::admin::users::prefixes::PrefixReader;

/// Bytes of a stored user with its name. The store takes a little more.
const MAX_USER_BYTES: usize = 15 << 10;
/// Estimated size of the hash of a plain password.
const HASH_BYTES: usize = 192;
/// Users that are remembered to find duplicates. They take about 150 MB.
const MAX_REMEMBERED_USERS: usize = 5_000_000;

/// A digest and salt as EMQX writes them, to find out whether an algorithm accepts such pairs.
const SAMPLE_HASH: &str = "b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75";
const SAMPLE_SALT: &str = "de1024f462fb83910fd13151bd4bd235";

/// A valid row.
pub(super) struct ImportedUser {
    /// Empty: that of the import.
    pub(super) namespace: String,
    pub(super) user_id: String,
    /// Has an empty password record while `plain_password` is set.
    pub(super) record: NewUser,
    pub(super) stated: StatedFields,
    /// Still has to be hashed.
    pub(super) plain_password: Option<Secret>,
    pub(super) earlier: Option<EarlierRow>,
}

/// An earlier row of the file for the same user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EarlierRow {
    pub(super) line: u64,
    /// Both rows store the same.
    pub(super) is_equal: bool,
}

impl ImportedUser {
    /// Bytes that it takes in a Raft entry, about.
    pub(super) fn size(&self) -> usize {
        let password = match &self.plain_password {
            Some(_) => HASH_BYTES,
            None => self.record.password.expose().len(),
        };
        let attributes = self
            .record
            .attributes
            .iter()
            .map(|(name, value)| name.len() + value.len() + 6);
        self.user_id.len()
            + self.record.client_id.len()
            + self.namespace.len()
            + self.record.groups.iter().map(|name| name.len() + 2).sum::<usize>()
            + self
                .record
                .old_password
                .hash
                .as_ref()
                .map_or(0, |hash| hash.expose().len())
            + password
            + attributes.sum::<usize>()
            + rule_bytes(&self.record.acl)
    }
}

/// The first hash of a file that does not name its algorithm.
#[derive(Clone, Copy)]
pub(super) struct BareHash {
    pub(super) length: usize,
    pub(super) has_salt: bool,
}

/// The password of a row, and the column that it is from.
struct RowPassword {
    password: NewPassword,
    column: &'static str,
    /// It is in the column `password` and read as a hash, but does not look like one.
    is_doubtful_hash: bool,
}

/// Validates the rows of one file, and finds the users that have several.
pub(super) struct RowChecker {
    password_type: Option<PasswordType>,
    algorithms: Algorithms,
    /// Of all rows; empty if each names its own.
    namespace: String,
    prefixes: Option<PrefixReader>,
    is_before_finalising: bool,
    /// The first refused hash means that the whole file was made by another algorithm.
    expects_other_hashes: bool,
    /// Line and content of the last row of each user, by hashes: the names would take too much memory.
    seen: HashMap<u64, (u32, u32)>,
    hasher: RandomState,
    pub(super) bare_hash: Option<BareHash>,
    pub(super) warnings: Warnings,
}

impl RowChecker {
    pub(super) fn new(options: &ImportOptions, algorithms: Algorithms) -> Self {
        Self {
            password_type: options.password_type,
            namespace: options.owner.namespace().to_owned(),
            prefixes: options.prefixes.clone(),
            is_before_finalising: options.is_before_finalising,
            // A SCRAM authenticator accepts no other hashes, so another algorithm would not help.
            expects_other_hashes: options.algorithm.is_empty()
                && options.skip_rows == 0
                && !algorithms.of_hashes.is_scram()
                && algorithms.of_hashes != Algorithm::Certificate
                && algorithms.of_hashes.import(SAMPLE_HASH, SAMPLE_SALT).is_err(),
            algorithms,
            seen: HashMap::new(),
            hasher: RandomState::new(),
            bare_hash: None,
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

    /// Validates a row. The outer error ends the import.
    pub(super) fn check(&mut self, line: u64, mut row: FileRow) -> Result<Result<ImportedUser, BadRow>, AdminError> {
        let mut faults = Vec::new();
        let name = take("user_id", text(row.user_id.take()), &mut faults).unwrap_or_default();
        let local_name = self.move_prefix_to_column(&name, &mut row);
        let user_id = stored_name(
            local_name.as_deref().unwrap_or(&name),
            self.algorithms.of_hashes.is_scram(),
        )
        .map(String::from);
        if let (Err(why), true) = (&user_id, faults.is_empty()) {
            faults.push(Violation::new("user_id", why));
        }
        check_text(line, &name, &mut self.warnings);
        let password = self.choose_password(line, &mut row, &mut faults);
        let (namespace, mut record) = self.fleet_columns(line, &mut row, &mut faults);
        let is_superuser = take("is_superuser", flag(&row.is_superuser), &mut faults);
        let is_enabled = row
            .enabled
            .is_none_or(|value| take("enabled", enabled(&value), &mut faults));
        let disabled = take("disabled", flag(&row.disabled), &mut faults) || !is_enabled;
        let expires_at = take("expires_at", time(&row.expires_at), &mut faults);
        let attributes = take("attributes", attributes(row.attributes), &mut faults);
        faults.extend(check_attributes(&attributes));
        let acl = take("acl", rules(row.acl), &mut faults);
        faults.extend(check_rules(&acl));
        let client_id = take("client_id", text(row.client_id), &mut faults).unwrap_or_default();
        faults.extend(check_client_id(&client_id));
        check_text(line, &client_id, &mut self.warnings);
        faults.extend(check_in_namespace(
            if namespace.is_empty() {
                &self.namespace
            } else {
                &namespace
            },
            is_superuser,
            &attributes,
        ));
        if self.is_before_finalising && acl.iter().any(AclRule::needs_version_2) {
            faults.push(Violation::new(
                "acl",
                format!("has a placeholder that needs {FINALISED}"),
            ));
        }
        if !faults.is_empty() {
            return Ok(Err(bad_row(line, &name, &faults)));
        }
        let (password, plain_password) = match self.check_password(&password)? {
            Ok(CheckedPassword::Record(record)) => (record, None),
            Ok(CheckedPassword::Plain(password, _)) => (PasswordRecord::new(""), Some(password)),
            Err(faults) => return Ok(Err(bad_row(line, &name, &faults))),
        };
        record.password = password;
        let mut user = ImportedUser {
            namespace,
            user_id: user_id.unwrap_or_default(),
            record: NewUser {
                is_superuser,
                disabled,
                expires_at,
                attributes,
                acl,
                client_id,
                ..record
            },
            plain_password,
            stated: row.stated,
            earlier: None,
        };
        // The store would refuse the whole batch.
        if user.size() > MAX_USER_BYTES {
            let why = format!("makes a user of more than {MAX_USER_BYTES} bytes");
            return Ok(Err(bad_row(line, &name, &[Violation::new("", why)])));
        }
        user.earlier = self.remember(line, &user);
        Ok(Ok(user))
    }

    /// The namespace of a row, and a user with its groups, its rotation and its last login.
    fn fleet_columns(&mut self, line: u64, row: &mut FileRow, faults: &mut Vec<Violation>) -> (String, NewUser) {
        let mut user = NewUser::new(PasswordRecord::new(""));
        if [&row.namespace, &row.groups, &row.old_hash, &row.last_login]
            .into_iter()
            .all(is_missing)
        {
            return (String::new(), user);
        }
        let mut optional = |column, value: &mut Value| {
            if is_missing(value) {
                None
            } else {
                take(column, text(value.take()), faults)
            }
        };
        let namespace = optional("namespace", &mut row.namespace).map(|name| name.trim().to_owned());
        let old_hash = optional("old_hash", &mut row.old_hash);
        let namespace = namespace.filter(|name| *name != self.namespace).unwrap_or_default();
        if !namespace.is_empty() {
            let why = namespace_error(&namespace)
                .or((!self.namespace.is_empty()).then_some("differs from the namespace of the import"));
            faults.extend(why.map(|why| Violation::new("namespace", why)));
        }
        user.groups = take("groups", groups(row.groups.take()), faults);
        faults.extend(check_groups(&user.groups));
        if let Some(hash) = old_hash {
            let until = time(&row.overlap_end)
                .map_err(|why| why.to_string())
                .and_then(|end| end.ok_or("is needed with `old_hash`".to_owned()));
            let hash = take(
                "old_hash",
                self.algorithms.of_hashes.import(&hash, "").map_err(|fault| fault.why),
                faults,
            );
            user.old_password = OldPassword {
                hash: Some(PasswordRecord::new(hash)),
                until: take("overlap_end", until, faults),
            };
        }
        match time(&row.last_login) {
            Ok(Some(at)) if !self.is_before_finalising => {
                user.last_login = LastLogin::at(at, user.old_password.hash.is_some())
            }
            Ok(_) => {}
            Err(_) => self.warnings.add(line, "`last_login` is no time, and is left out"),
        }
        let used = [
            ("namespace", !namespace.is_empty()),
            ("groups", !user.groups.is_empty()),
            ("old_hash", user.old_password.hash.is_some()),
        ];
        let too_new = used
            .into_iter()
            .filter(|(_, is_used)| *is_used && self.is_before_finalising);
        faults.extend(too_new.map(|(column, _)| Violation::new(column, format!("needs {FINALISED}"))));
        (namespace, user)
    }

    /// Decides whether the row has a plain password or a hash.
    fn choose_password(&mut self, line: u64, row: &mut FileRow, faults: &mut Vec<Violation>) -> RowPassword {
        let wanted = if row.is_plain {
            Some(PasswordType::Plain)
        } else {
            self.password_type
        };
        let has_hash = [&row.password_hash, &row.stored_key, &row.server_key]
            .into_iter()
            .any(|value| !is_empty(value));
        let has_password = !is_empty(&row.password);
        if has_hash && has_password && wanted.is_none() {
            let why = "a row has a hash and a password. The hash is taken; the type `plain` takes the password";
            self.warnings.add(line, why);
        }
        if !has_password || (has_hash && wanted != Some(PasswordType::Plain)) {
            let expects_hash = has_hash || !row.password_hash.is_null() || wanted == Some(PasswordType::Hash);
            let column = if expects_hash { "password_hash" } else { "password" };
            return self.hash_of(line, row, column, faults);
        }
        let likeness = match row.password.as_str().map_or(HashLikeness::None, hash_likeness) {
            _ if row.is_plain => HashLikeness::None,
            HashLikeness::None if !has_hash && !is_missing(&row.salt) => HashLikeness::Possible,
            likeness => likeness,
        };
        match (wanted, likeness) {
            (Some(PasswordType::Hash), _) | (None, HashLikeness::Certain) => {
                if wanted.is_none() {
                    let why = "the column `password` holds hashes, which are taken as hashes and not as passwords";
                    self.warnings.add(line, why);
                }
                row.password_hash = row.password.take();
                return RowPassword {
                    is_doubtful_hash: likeness == HashLikeness::None,
                    ..self.hash_of(line, row, "password", faults)
                };
            }
            (_, HashLikeness::None) if row.is_plain || !row.password.as_str().is_some_and(is_placeholder) => {}
            (None, HashLikeness::None) => {
                let why = "looks like the mark of a missing or hidden password: enter the password, \
                    or choose the type `plain` if it is one";
                faults.push(Violation::new("password", why));
            }
            (Some(PasswordType::Plain), HashLikeness::None) => {
                let why = "a password looks like the mark of a missing or hidden one, and is taken as a password. \
                    Others can guess it: if it is such a mark, delete this user";
                self.warnings.add(line, why);
            }
            (Some(PasswordType::Plain), HashLikeness::Certain) => {
                let why = "is a hash and no password: name the column `password_hash`, or choose the type `hash`";
                faults.push(Violation::new("password", why));
            }
            (Some(PasswordType::Plain), HashLikeness::Possible) => {
                let why = "a password looks like a hash or has a salt, and is taken as a password. \
                    If the column holds hashes, repeat the import with the type `hash`";
                self.warnings.add(line, why);
            }
            (None, HashLikeness::Possible) => {
                let why = "looks like a hash or has a salt: choose the type `hash` if the column holds hashes, \
                    and `plain` if it holds passwords";
                faults.push(Violation::new("password", why));
            }
        }
        if self.algorithms.of_hashes != self.algorithms.of_passwords {
            let why = "a plain password is hashed with the authenticator's algorithm. \
                With the type `plain`, the given algorithm is used instead";
            self.warnings.add(line, why);
        }
        let password = take("password", text(row.password.take()), faults);
        check_text(line, password.as_deref().unwrap_or_default(), &mut self.warnings);
        RowPassword {
            password: NewPassword {
                password: password.map(Secret::new),
                ..NewPassword::default()
            },
            column: "password",
            is_doubtful_hash: false,
        }
    }

    fn hash_of(
        &mut self,
        line: u64,
        row: &mut FileRow,
        column: &'static str,
        faults: &mut Vec<Violation>,
    ) -> RowPassword {
        let salt = if is_missing(&row.salt) {
            Value::Null
        } else {
            row.salt.take()
        };
        let salt = take("salt", text(salt), faults).unwrap_or_default();
        check_text(line, &salt, &mut self.warnings);
        let mut secret = |column, value: &mut Value| take(column, text(value.take()), faults).map(Secret::new);
        let password = NewPassword {
            password_hash: secret(column, &mut row.password_hash),
            stored_key: secret("stored_key", &mut row.stored_key),
            server_key: secret("server_key", &mut row.server_key),
            salt,
            iterations: take("iterations", number(&row.iterations), faults),
            ..NewPassword::default()
        };
        RowPassword {
            password,
            column,
            is_doubtful_hash: false,
        }
    }

    /// Checks a password. The outer error ends the import.
    fn check_password(&mut self, given: &RowPassword) -> Result<Result<CheckedPassword, Vec<Violation>>, AdminError> {
        let password = &given.password;
        let column = given.column;
        if password.is_missing() && self.algorithms.of_hashes != Algorithm::Certificate {
            return Ok(Err(vec![Violation::new(column, "is missing")]));
        }
        let algorithm = match password.password {
            Some(_) => &self.algorithms.of_passwords,
            None => &self.algorithms.of_hashes,
        };
        let checked = password.check(algorithm);
        if checked.is_err() && given.is_doubtful_hash {
            let why = "is no hash: a file with plain passwords has the type `plain`";
            return Ok(Err(vec![Violation::new(column, why)]));
        }
        if let Some(hash) = &password.password_hash
            && self.bare_hash.is_none()
            && !algorithm.is_scram()
            && *algorithm != Algorithm::Certificate
            && !names_algorithm(&String::from_utf8_lossy(hash.expose()))
        {
            let length = hash.expose().len();
            let has_salt = !password.salt.is_empty();
            self.bare_hash = Some(BareHash { length, has_salt });
            if checked.is_err() && self.expects_other_hashes {
                return Err(AdminError::algorithm_needed());
            }
        }
        self.expects_other_hashes = false;
        let in_column = |Violation { field, why }| match field.strip_prefix("password.") {
            Some("password_hash") | None => Violation::new(column, why),
            Some(field) => Violation::new(field, why),
        };
        Ok(checked.map_err(|faults| faults.into_iter().map(in_column).collect()))
    }

    /// Remembers the row, and returns the one before it for the same user.
    fn remember(&mut self, line: u64, user: &ImportedUser) -> Option<EarlierRow> {
        let name = self.hasher.hash_one((&user.namespace, &user.user_id));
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
        // A file has less than 2³² lines.
        let earlier = self.seen.insert(name, (line as u32, content as u32));
        earlier.map(|(line, earlier)| EarlierRow {
            line: line.into(),
            is_equal: earlier == content as u32,
        })
    }
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || value.as_str() == Some("")
}

/// The value of a column, or the default and a violation.
fn take<T: Default>(column: &str, value: Result<T, impl ToString>, faults: &mut Vec<Violation>) -> T {
    value.unwrap_or_else(|why| {
        faults.push(Violation::new(column, why.to_string()));
        T::default()
    })
}
