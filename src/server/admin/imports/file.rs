//! Files of users that an import reads back: for exports, and small ones to fill in.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;

use csv::{QuoteStyle, Terminator, WriterBuilder};
use portcullis_backends::rules_to_json;
use portcullis_client::pb::v1::ImportTemplate;
use portcullis_foreign::user_files::{ESCAPED_NAME, EXPORT_HEADER, ImportFormat, is_comment, is_formula};
use portcullis_hash::{Algorithm, PasswordLength, generate_password};
use portcullis_model::auth::{NewUser, PasswordRecord, Timestamp, UserName, UserOwner, UserRecord};
use portcullis_model::text::non_empty;
use serde::Serialize;
use serde_json::Value;

use super::options::PasswordType;
use super::service::ImportService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::admin::grammar::time;

/// The users of a template.
const SAMPLE_NAMES: [&str; 2] = ["user-1", "user-2"];
/// Hashes that name their algorithm, so that every password database accepts them. Their passwords are unknown.
const SAMPLE_HASHES: [&str; 2] = [
    "$argon2id$v=19$m=19456,t=2,p=1$2H/fYmNITcqjDtysLhL1cA$I+peanC7MjE/692njsSF/X/0n8G8rsL4RDmajGEA8YA",
    "$2b$10$MmVcgbW6bd3BFhhgvUzBmefCUdGsM5M4b5gaFCZaDAibDn031W.BK",
];
const SAMPLE_RULE: &str = "allow all devices/${username}/#";
/// 2030-01-01.
const SAMPLE_EXPIRY: Timestamp = Timestamp(1_893_456_000_000);

/// A user as a JSON object. The columns of CSV have the same names and order.
#[derive(Serialize)]
struct FileUser<'a> {
    user_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    password_hash: Option<&'a str>,
    /// Empty: stored hashes contain their salt.
    #[serde(skip_serializing_if = "Option::is_none")]
    salt: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<&'a str>,
    is_superuser: bool,
    disabled: bool,
    expires_at: Option<String>,
    attributes: &'a BTreeMap<String, String>,
    acl: Value,
    client_id: Option<Cow<'a, str>>,
    /// Only a template has its groups here.
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<&'a [String]>,
    /// A template leaves these columns out.
    #[serde(flatten)]
    export_only: Option<ExportColumns<'a>>,
}

#[derive(Serialize)]
struct ExportColumns<'a> {
    namespace: Option<&'a str>,
    groups: &'a [String],
    old_hash: Option<&'a str>,
    overlap_end: Option<String>,
    last_login: Option<String>,
}

/// A file that is written piece by piece: the head, the users, the foot.
pub(crate) struct UserFile {
    format: ImportFormat,
    password_type: PasswordType,
    /// Users written so far.
    pub(crate) users: u64,
    is_template: bool,
}

impl UserFile {
    pub(crate) const fn new(format: ImportFormat, password_type: PasswordType) -> Self {
        Self {
            format,
            password_type,
            users: 0,
            is_template: false,
        }
    }

    pub(crate) const fn head(&self) -> &'static str {
        match (self.format, self.password_type) {
            (ImportFormat::Csv, PasswordType::Hash) if self.is_template => {
                "user_id,password_hash,salt,is_superuser,disabled,expires_at,attributes,acl,client_id,groups\r\n"
            }
            (ImportFormat::Csv, PasswordType::Hash) => EXPORT_HEADER,
            (ImportFormat::Csv, PasswordType::Plain) => {
                "user_id,password,is_superuser,disabled,expires_at,attributes,acl,client_id,groups\r\n"
            }
            (ImportFormat::Json, _) => "[",
            (ImportFormat::Ndjson, _) => "",
        }
    }

    /// Appends a user to the text. With [`PasswordType::Plain`], the record holds a plain password.
    pub(crate) fn write(
        &mut self,
        text: &mut Vec<u8>,
        user_name: UserName<'_>,
        record: &UserRecord,
    ) -> Result<(), AdminError> {
        let UserName { namespace, user_id } = user_name;
        // The pattern names every field, so that the compiler asks about a new one.
        let UserRecord {
            password,
            is_superuser,
            disabled,
            expires_at,
            attributes,
            acl,
            client_id,
            groups,
            old_password,
            last_login,
            valid_from: _,
            weaker_hash: _,
            revision: _,
            updated_at: _,
            #[cfg(feature = "next-version")]
                probe: _,
        } = record;
        let password = password.expose();
        let is_csv = self.format == ImportFormat::Csv;
        let name = if is_csv {
            as_spreadsheet_text(user_id)
        } else {
            user_id.into()
        };
        let client_id = match client_id.as_str() {
            "" => None,
            id if is_csv => Some(escaped_client_id(id)),
            id => Some(id.into()),
        };
        let mut user = FileUser {
            user_id: &name,
            password_hash: None,
            salt: None,
            password: None,
            is_superuser: *is_superuser,
            disabled: *disabled,
            expires_at: expires_at.map(time),
            attributes,
            acl: rules_to_json(acl),
            client_id,
            groups: self.is_template.then_some(groups),
            export_only: None,
        };
        match self.password_type {
            PasswordType::Plain => user.password = Some(password),
            PasswordType::Hash => {
                user.password_hash = Some(password);
                user.salt = Some(if name == user_id { "" } else { ESCAPED_NAME });
                if !self.is_template {
                    let old_hash = old_password.hash.as_ref().map(PasswordRecord::expose);
                    user.export_only = Some(ExportColumns {
                        namespace: non_empty(namespace),
                        groups,
                        old_hash,
                        overlap_end: old_hash.map(|_| time(old_password.until)),
                        last_login: last_login.time().map(time),
                    });
                }
            }
        }

        // The error itself could quote a user.
        let failed = |_| AdminError::Internal("a user cannot be written to the file".into());
        self.append(text, &user).map_err(failed)?;
        self.users += 1;
        Ok(())
    }

    fn append(&self, text: &mut Vec<u8>, user: &FileUser<'_>) -> io::Result<()> {
        match self.format {
            ImportFormat::Csv => write_csv_row(text, user)?,
            ImportFormat::Json => {
                text.extend(if self.users > 0 { &b",\n"[..] } else { b"\n" });
                serde_json::to_writer(text, user)?;
            }
            ImportFormat::Ndjson => {
                serde_json::to_writer(&mut *text, user)?;
                text.push(b'\n');
            }
        }
        Ok(())
    }

    pub(crate) const fn foot(&self) -> &'static str {
        match self.format {
            ImportFormat::Json => "\n]\n",
            ImportFormat::Csv | ImportFormat::Ndjson => "",
        }
    }
}

/// Puts an apostrophe before a cell that a spreadsheet would take for a formula.
pub fn as_spreadsheet_text(cell: &str) -> Cow<'_, str> {
    if is_formula(cell) {
        format!("'{cell}").into()
    } else {
        cell.into()
    }
}

/// Puts an apostrophe before a client ID that could be taken for a formula or a missing value. An import removes it.
fn escaped_client_id(id: &str) -> Cow<'_, str> {
    if id.starts_with(char::is_alphanumeric) && !id.eq_ignore_ascii_case("null") {
        id.into()
    } else {
        format!("'{id}").into()
    }
}

/// Quotes all cells if one begins or ends with a space: many programs, this one included, drop such spaces otherwise. The same for
/// a name that begins like a comment, or that a spreadsheet with semicolons would split.
fn write_csv_row(text: &mut Vec<u8>, user: &FileUser<'_>) -> io::Result<()> {
    let has_odd_name = is_comment(user.user_id) || user.user_id.contains(';');
    let user = serde_json::to_value(user)?;
    let cells = user.as_object().into_iter().flat_map(|columns| columns.values());
    let cells: Vec<_> = cells.map(cell).collect();
    let has_spaces = cells.iter().any(|cell| cell.trim().len() < cell.len());
    let mut writer = WriterBuilder::new()
        .terminator(Terminator::CRLF)
        .quote_style(if has_spaces || has_odd_name {
            QuoteStyle::Always
        } else {
            QuoteStyle::Necessary
        })
        .buffer_capacity(1 << 10)
        .from_writer(text);
    writer.write_record(&cells)?;
    writer.flush()
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Object(attributes) if attributes.is_empty() => String::new(),
        Value::Array(rules) if rules.is_empty() => String::new(),
        other => other.to_string(),
    }
}

impl ImportService {
    /// A file with two sample users that this authenticator accepts; `None`: that every database for passwords accepts.
    pub(crate) fn import_template(
        &self,
        owner: Option<&UserOwner>,
        format: ImportFormat,
        password_type: PasswordType,
    ) -> Result<ImportTemplate, AdminError> {
        let algorithm = owner.map(|owner| self.directory.algorithm_of(owner)).transpose()?;
        let random_password = || generate_password(PasswordLength::default()).map(|password| password.to_string());
        let passwords = match (password_type, algorithm) {
            (PasswordType::Hash, Some(Algorithm::Certificate)) => ["0", "f"].map(|digit| digit.repeat(64)),
            // A sample row that stays in the file must not have a password that others know.
            (PasswordType::Plain, _) => [random_password()?, random_password()?],
            (PasswordType::Hash, Some(Algorithm::Scram(scram))) => {
                SAMPLE_NAMES.map(|name| scram.decoy(b"template", name).encode())
            }
            (PasswordType::Hash, _) => SAMPLE_HASHES.map(str::to_owned),
        };
        template(format, password_type, passwords)
    }

    /// A file with two sample users that every database for passwords accepts.
    pub fn get_import_template(
        &self,
        _: &Call<op::GetImportTemplate>,
        format: ImportFormat,
        password_type: PasswordType,
    ) -> Result<ImportTemplate, AdminError> {
        self.import_template(None, format, password_type)
    }
}

/// The second user shows every column but the client ID and the groups, which a cluster takes only after it is finalised.
/// That user is disabled, in case the file is imported as it is.
fn template(
    format: ImportFormat,
    password_type: PasswordType,
    passwords: [String; 2],
) -> Result<ImportTemplate, AdminError> {
    let mut file = UserFile {
        is_template: true,
        ..UserFile::new(format, password_type)
    };
    let mut text = file.head().as_bytes().to_vec();
    for (name, password) in SAMPLE_NAMES.into_iter().zip(passwords) {
        let mut user = NewUser::new(PasswordRecord::new(password));
        let is_second = file.users == 1;
        if is_second {
            user.is_superuser = true;
            user.disabled = true;
            user.expires_at = Some(SAMPLE_EXPIRY);
            user.attributes.insert("region".to_owned(), "east".to_owned());
            user.acl = SAMPLE_RULE.parse().into_iter().collect();
        }
        file.write(
            &mut text,
            UserName {
                namespace: "",
                user_id: name,
            },
            &user.into_record(0, Timestamp(0)),
        )?;
    }
    text.extend(file.foot().as_bytes());
    let kind = match password_type {
        PasswordType::Hash => "hash",
        PasswordType::Plain => "plain",
    };
    Ok(ImportTemplate {
        data: text.into(),
        file_name: format!("users-{kind}.{}", format.extension()),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn file(format: ImportFormat, names: [&str; 2]) -> String {
        let record = UserRecord {
            password: PasswordRecord::new("$sha256$prefix$c2FsdA$ab"),
            is_superuser: true,
            disabled: false,
            expires_at: Some(Timestamp(1_893_456_000_123)),
            attributes: BTreeMap::from([("tenant".to_owned(), "a \"b\",\r\nc".to_owned())]),
            revision: 0,
            updated_at: Timestamp(0),
            acl: Vec::new(),
            client_id: String::new(),
            groups: Default::default(),
            last_login: Default::default(),
            valid_from: Default::default(),
            weaker_hash: 0,
            old_password: Default::default(),
        };
        let mut file = UserFile::new(format, PasswordType::Hash);
        let mut text = file.head().as_bytes().to_vec();
        for user_id in names {
            file.write(&mut text, UserName { namespace: "", user_id }, &record)
                .unwrap();
        }
        text.extend(file.foot().as_bytes());
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn csv_quotes_what_rfc_4180_says_must_be_quoted() {
        let rest = "$sha256$prefix$c2FsdA$ab,,true,false,2030-01-01T00:00:00.123Z,\
                    \"{\"\"tenant\"\":\"\"a \\\"\"b\\\"\",\\r\\nc\"\"}\",,,,,,,\r\n";
        let expected = format!(
            "user_id,password_hash,salt,is_superuser,disabled,expires_at,attributes,acl,client_id,\
             namespace,groups,old_hash,overlap_end,last_login\r\n\
             \"a, \"\"b\"\"\",{rest}\"of\nold\",{rest}"
        );
        assert_eq!(file(ImportFormat::Csv, ["a, \"b\"", "of\nold"]), expected);
    }

    #[test]
    fn spaces_around_a_name_are_quoted() {
        let text = file(ImportFormat::Csv, [" ann", "bob\u{a0}"]);
        assert!(
            text.contains("\r\n\" ann\",\"$sha256") && text.contains("\r\n\"bob\u{a0}\",\"$sha256"),
            "{text}"
        );
    }

    #[test]
    fn json_is_one_array_and_ndjson_one_object_in_each_line() {
        let array = file(ImportFormat::Json, ["ann", "b\"\n"]);
        let users: Vec<serde_json::Value> = serde_json::from_str(&array).unwrap();
        assert_eq!((users.len(), &users[1]["user_id"]), (2, &"b\"\n".into()));
        let lines = file(ImportFormat::Ndjson, ["ann", "b\"\n"]);
        let lines: Vec<serde_json::Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines, users);
        let empty = UserFile::new(ImportFormat::Json, PasswordType::Hash);
        assert_eq!([empty.head(), empty.foot()].concat(), "[\n]\n");
    }

    #[test]
    fn a_time_without_a_date_is_written_in_milliseconds() {
        assert_eq!(time(Timestamp(0)), "1970-01-01T00:00:00Z");
        assert_eq!(time(Timestamp(u64::MAX)), u64::MAX.to_string());
    }

    #[test]
    fn every_algorithm_accepts_the_sample_hashes() {
        let pbkdf2 = json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": 2});
        for algorithm in [json!("argon2id"), json!("bcrypt"), pbkdf2, json!("sha256")] {
            let algorithm = Algorithm::parse(&algorithm).unwrap();
            for hash in SAMPLE_HASHES {
                assert_eq!(algorithm.import(hash, "").as_deref(), Ok(hash), "{algorithm:?}");
            }
        }
    }

    #[test]
    fn the_header_of_a_template_names_the_columns_of_its_rows() {
        for password_type in [PasswordType::Hash, PasswordType::Plain] {
            let template = |format| template(format, password_type, ["first", "second"].map(str::to_owned)).unwrap();
            let csv = template(ImportFormat::Csv).data;
            let header = csv::Reader::from_reader(&*csv).headers().unwrap().clone();
            let ndjson = template(ImportFormat::Ndjson);
            let user = ndjson.data.split(|byte| *byte == b'\n').next().unwrap();
            let user: serde_json::Map<String, Value> = serde_json::from_slice(user).unwrap();
            assert!(header.iter().eq(user.keys()), "{header:?}");
            assert!(ndjson.file_name.starts_with("users-") && ndjson.file_name.ends_with(".ndjson"));
        }
    }
}
