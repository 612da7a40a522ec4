//! Decides whether a row has a plain password or a hash, and checks it.

use portcullis_foreign::user_files::{FileRow, HashLikeness, Warnings, check_text, hash_likeness, is_placeholder};
use portcullis_hash::{Algorithm, names_algorithm};
use portcullis_model::auth::Secret;
use portcullis_model::fields::Violation;
use serde_json::Value;

use super::options::{Algorithms, ImportOptions, PasswordType};
use super::values::{is_missing, number, or_fault, text};
use crate::admin::users::passwords::{CheckedPassword, NewPassword};

/// A digest and salt as EMQX writes them, to find out whether an algorithm accepts such pairs.
const SAMPLE_HASH: &str = "b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75";
const SAMPLE_SALT: &str = "de1024f462fb83910fd13151bd4bd235";

/// Operators still have the templates of releases up to 0.4.0.
const PUBLISHED: [&str; 2] = ["the password of user-1", "the password of user-2"];

const PLACEHOLDER_REFUSED: &str = "looks like the mark of a missing or hidden password: enter the password, \
    or choose the type `plain` if it is one";
const PLACEHOLDER_TAKEN: &str = "a password looks like the mark of a missing or hidden one, and is taken as a password. \
    Others can guess it: if it is such a mark, delete this user";
const HASH_REFUSED: &str = "is a hash and no password: name the column `password_hash`, or choose the type `hash`";
const POSSIBLE_HASH_TAKEN: &str = "a password looks like a hash or has a salt, and is taken as a password. \
    If the column holds hashes, repeat the import with the type `hash`";
const POSSIBLE_HASH_REFUSED: &str = "looks like a hash or has a salt: choose the type `hash` if the column holds hashes, \
    and `plain` if it holds passwords";

/// The first hash of a file that does not name its algorithm.
#[derive(Clone, Copy)]
pub(super) struct BareHash {
    pub(super) length: usize,
    pub(super) has_salt: bool,
}

/// The password of a row, and the column that it is from.
pub(super) struct RowPassword {
    password: NewPassword,
    column: &'static str,
    /// The value is in the column `password` and read as a hash, but does not look like one.
    is_doubtful_hash: bool,
}

pub(super) enum PasswordFault {
    Invalid(Vec<Violation>),
    /// No hash of the file can be read without its algorithm, so the import ends.
    AlgorithmNeeded,
}

/// Reads the passwords of one file.
pub(super) struct PasswordReader {
    password_type: Option<PasswordType>,
    pub(super) algorithms: Algorithms,
    /// The first refused hash means that the whole file was made by another algorithm.
    expects_other_hashes: bool,
    pub(super) bare_hash: Option<BareHash>,
}

impl PasswordReader {
    pub(super) fn new(options: &ImportOptions, algorithms: Algorithms) -> Self {
        Self {
            password_type: options.password_type,
            // A SCRAM authenticator accepts no other hashes, so another algorithm would not help.
            expects_other_hashes: options.algorithm.is_empty()
                && options.skip_rows == 0
                && !algorithms.of_hashes.is_scram()
                && algorithms.of_hashes != Algorithm::Certificate
                && algorithms.of_hashes.import(SAMPLE_HASH, SAMPLE_SALT).is_err(),
            algorithms,
            bare_hash: None,
        }
    }

    /// Decides whether the row has a plain password or a hash.
    pub(super) fn choose(
        &self,
        line: u64,
        row: &mut FileRow,
        faults: &mut Vec<Violation>,
        warnings: &mut Warnings,
    ) -> RowPassword {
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
            warnings.add(line, why);
        }
        if !has_password || (has_hash && wanted != Some(PasswordType::Plain)) {
            let expects_hash = has_hash || !row.password_hash.is_null() || wanted == Some(PasswordType::Hash);
            let column = if expects_hash { "password_hash" } else { "password" };
            return take_hash(line, row, column, faults, warnings);
        }

        let likeness = likeness_of(row, has_hash);
        let is_recognised_hash = wanted.is_none() && likeness == HashLikeness::Certain;
        if is_recognised_hash {
            let why = "the column `password` holds hashes, which are taken as hashes and not as passwords";
            warnings.add(line, why);
        }
        if is_recognised_hash || wanted == Some(PasswordType::Hash) {
            row.password_hash = row.password.take();
            return RowPassword {
                is_doubtful_hash: likeness == HashLikeness::None,
                ..take_hash(line, row, "password", faults, warnings)
            };
        }

        // A doubtful password is refused, unless the operator has said that the column holds passwords.
        let is_declared_plain = wanted == Some(PasswordType::Plain);
        match likeness {
            _ if PUBLISHED.iter().any(|published| row.password == *published) => {
                faults.push(Violation::new(
                    "password",
                    "is the published sample of a template: delete the row, or enter a password",
                ));
            }
            HashLikeness::Certain => faults.push(Violation::new("password", HASH_REFUSED)),
            HashLikeness::Possible if is_declared_plain => warnings.add(line, POSSIBLE_HASH_TAKEN),
            HashLikeness::Possible => faults.push(Violation::new("password", POSSIBLE_HASH_REFUSED)),
            HashLikeness::None if !has_placeholder(row) => {}
            HashLikeness::None if is_declared_plain => warnings.add(line, PLACEHOLDER_TAKEN),
            HashLikeness::None => faults.push(Violation::new("password", PLACEHOLDER_REFUSED)),
        }
        self.take_plain(line, row, faults, warnings)
    }

    fn take_plain(
        &self,
        line: u64,
        row: &mut FileRow,
        faults: &mut Vec<Violation>,
        warnings: &mut Warnings,
    ) -> RowPassword {
        if self.algorithms.of_hashes != self.algorithms.of_passwords {
            let why = "a plain password is hashed with the authenticator's algorithm. \
                With the type `plain`, the given algorithm is used instead";
            warnings.add(line, why);
        }
        let password = or_fault("password", text(row.password.take()), faults);
        check_text(line, password.as_deref().unwrap_or_default(), warnings);
        RowPassword {
            password: NewPassword {
                password: password.map(Secret::new),
                ..NewPassword::default()
            },
            column: "password",
            is_doubtful_hash: false,
        }
    }

    /// Whether a row has no password, although its user needs one.
    pub(super) fn lacks(&self, given: &RowPassword) -> bool {
        given.password.is_missing() && self.algorithms.of_hashes != Algorithm::Certificate
    }

    pub(super) fn check(&mut self, given: &RowPassword) -> Result<CheckedPassword, PasswordFault> {
        let password = &given.password;
        let column = given.column;
        if self.lacks(given) {
            return Err(PasswordFault::Invalid(vec![Violation::new(column, "is missing")]));
        }
        let algorithm = match password.password {
            Some(_) => &self.algorithms.of_passwords,
            None => &self.algorithms.of_hashes,
        };
        let checked = password.check(algorithm);
        if checked.is_err() && given.is_doubtful_hash {
            let why = "is no hash: a file with plain passwords has the type `plain`";
            return Err(PasswordFault::Invalid(vec![Violation::new(column, why)]));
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
                return Err(PasswordFault::AlgorithmNeeded);
            }
        }
        self.expects_other_hashes = false;

        let in_column = |Violation { field, why }| match field.strip_prefix("password.") {
            Some("password_hash") | None => Violation::new(column, why),
            Some(field) => Violation::new(field, why),
        };
        checked.map_err(|faults| PasswordFault::Invalid(faults.into_iter().map(in_column).collect()))
    }
}

fn take_hash(
    line: u64,
    row: &mut FileRow,
    column: &'static str,
    faults: &mut Vec<Violation>,
    warnings: &mut Warnings,
) -> RowPassword {
    let salt = if is_missing(&row.salt) {
        Value::Null
    } else {
        row.salt.take()
    };
    let salt = or_fault("salt", text(salt), faults).unwrap_or_default();
    check_text(line, &salt, warnings);
    let mut secret = |column, value: &mut Value| or_fault(column, text(value.take()), faults).map(Secret::new);
    let password = NewPassword {
        password_hash: secret(column, &mut row.password_hash),
        stored_key: secret("stored_key", &mut row.stored_key),
        server_key: secret("server_key", &mut row.server_key),
        salt,
        iterations: or_fault("iterations", number(&row.iterations), faults),
        ..NewPassword::default()
    };
    RowPassword {
        password,
        column,
        is_doubtful_hash: false,
    }
}

/// How much the column `password` looks like a hash. A salt counts too, unless the row has another hash for it.
fn likeness_of(row: &FileRow, has_hash: bool) -> HashLikeness {
    if row.is_plain {
        return HashLikeness::None;
    }
    let likeness = row.password.as_str().map_or(HashLikeness::None, hash_likeness);
    if likeness == HashLikeness::None && !has_hash && !is_missing(&row.salt) {
        return HashLikeness::Possible;
    }
    likeness
}

fn has_placeholder(row: &FileRow) -> bool {
    !row.is_plain && row.password.as_str().is_some_and(is_placeholder)
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || value.as_str() == Some("")
}
