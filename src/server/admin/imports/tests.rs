//! What becomes of the rows of a file: users, bad rows, duplicates, and errors that end the import.

mod tables;
mod workbooks;

use portcullis_client::pb::v1::BadRow;
use portcullis_model::auth::{PasswordRecord, Timestamp, UserRecord};
use portcullis_store::{ImportCounts, OnConflict};
use proptest::prelude::{Strategy, any, prop_oneof, proptest};
use serde_json::{Value, json};

use super::batches::tests::{SlowFile, batches_of};
use super::options::{ImportOptions, PasswordType};
use super::rows::ImportedUser;
use super::writing::predict;
use portcullis_foreign::user_files::ImportFormat;

const CSV: ImportFormat = ImportFormat::Csv;
const JSON: ImportFormat = ImportFormat::Json;
const NDJSON: ImportFormat = ImportFormat::Ndjson;
const HASH: Option<PasswordType> = Some(PasswordType::Hash);
const PLAIN: Option<PasswordType> = Some(PasswordType::Plain);
const SCRAM_KEYS: [&str; 3] = [
    "W22ZaJ0SNY7soEsUEjb6gQ==",
    "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=",
    "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=",
];

/// All rows of a file.
#[derive(Default)]
struct Rows {
    users: Vec<ImportedUser>,
    bad: Vec<BadRow>,
    warnings: Vec<String>,
}

impl Rows {
    /// Names with passwords or hashes.
    fn passwords(&self) -> Vec<(&str, &str)> {
        let password = |user: &'_ ImportedUser| match &user.plain_password {
            Some(password) => String::from_utf8(password.expose().to_vec()).unwrap().leak(),
            None => user.record.password.expose().to_owned().leak(),
        };
        self.users
            .iter()
            .map(|user| (user.user_id.as_str(), &*password(user)))
            .collect()
    }

    fn bad(&self) -> Vec<(u64, &str, &str)> {
        self.bad
            .iter()
            .map(|row| (row.line, row.column.as_str(), row.reason.as_str()))
            .collect()
    }
}

fn read_for(
    algorithm: &str,
    format: ImportFormat,
    password_type: Option<PasswordType>,
    text: impl AsRef<[u8]>,
) -> Result<Rows, String> {
    let options = ImportOptions {
        format,
        password_type,
        ..ImportOptions::default()
    };
    let file = SlowFile {
        rest: text.as_ref().to_vec(),
        is_broken: false,
    };
    let mut rows = Rows::default();
    for batch in batches_of(json!(algorithm), &options, file)? {
        rows.users.extend(batch.users);
        rows.bad.extend(batch.bad_rows);
        rows.warnings.extend(batch.warnings);
    }
    Ok(rows)
}

fn read(format: ImportFormat, password_type: Option<PasswordType>, text: impl AsRef<[u8]>) -> Rows {
    read_for("sha256", format, password_type, text).unwrap()
}

/// The error of a file of passwords.
fn error_of(format: ImportFormat, text: impl AsRef<[u8]>) -> String {
    read_for("sha256", format, PLAIN, text).err().unwrap()
}

const EMQX_CSV: &str = "\
user_id,password_hash,salt,is_superuser
myuser3,b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75,de1024f462fb83910fd13151bd4bd235,true
myuser4,ee68c985a69208b6eda8c6c9b4c7c2d2b15ee2352cdd64a903171710a99182e8,ad773b5be9dd0613fe6c2f4d8c403139,false
";

#[test]
fn emqx_files_of_hashes_are_accepted() {
    let json = r#"[
        {"user_id": "myuser3", "is_superuser": true, "salt": "de1024f462fb83910fd13151bd4bd235",
         "password_hash": "b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75"},
        {"user_id": "myuser4", "is_superuser": false, "salt": "ad773b5be9dd0613fe6c2f4d8c403139",
         "password_hash": "ee68c985a69208b6eda8c6c9b4c7c2d2b15ee2352cdd64a903171710a99182e8"}
    ]"#;
    let expected = read(JSON, HASH, json);
    let flags: Vec<_> = expected.users.iter().map(|user| user.record.is_superuser).collect();
    assert_eq!(
        (expected.users[0].user_id.as_str(), flags),
        ("myuser3", vec![true, false])
    );
    assert!(
        expected.users[0]
            .record
            .password
            .expose()
            .starts_with("$sha256$prefix$")
    );
    let old_mac = EMQX_CSV.replace('\n', "\r");
    let crlf = EMQX_CSV.replace('\n', "\r\n");
    let marked = format!("\u{feff}{EMQX_CSV}");
    let spaced = EMQX_CSV.replace(',', " , ").replace('\n', "\n \n\n");
    for text in [EMQX_CSV, &old_mac, &crlf, &marked, &spaced] {
        assert_eq!(read(CSV, HASH, text).passwords(), expected.passwords(), "{text:?}");
    }
}

#[test]
fn emqx_files_of_passwords_are_accepted() {
    let csv = "user_id,password,is_superuser,namespace\nmyuser3,password3,true,\nmyuser4,password4,false,\n";
    let json = r#"[{"user_id":"myuser3","password":"password3","is_superuser":true,"namespace":null},
        {"user_id":"myuser4","password":"password4","is_superuser":false,"namespace":""}]"#;
    for (format, text) in [(CSV, csv), (JSON, json)] {
        let expected = [("myuser3", "password3"), ("myuser4", "password4")];
        assert_eq!(read(format, PLAIN, text).passwords(), expected);
    }
}

#[test]
fn every_column_is_read_from_every_format() {
    let csv = "user_id,password,is_superuser,disabled,expires_at,attributes\n\
        \" ann, \"\"the\"\" first \", p ,true,1,2023-11-14T22:13:20.123Z,\"{\"\"tenant\"\": \"\"a,b\"\"}\"\n";
    let object = r#"{"user_id": " ann, \"the\" first ", "password": " p ", "is_superuser": true, "disabled": true,
        "expires_at": 1700000000123, "attributes": {"tenant": "a,b"}}"#;
    for (format, text) in [
        (CSV, csv.to_owned()),
        (JSON, format!("\u{feff}[{object}]")),
        (NDJSON, object.replace('\n', " ")),
    ] {
        let rows = read(format, PLAIN, text);
        assert_eq!(rows.passwords(), [(" ann, \"the\" first ", " p ")]);
        let record = &rows.users[0].record;
        assert_eq!((record.is_superuser, record.disabled), (true, true));
        assert_eq!(record.expires_at, Some(Timestamp(1_700_000_000_123)));
        assert_eq!(record.attributes["tenant"], "a,b");
    }
}

#[test]
fn a_bad_row_is_reported_with_line_column_and_user_and_the_others_are_kept() {
    let text = "user_id,password,is_superuser,namespace,expires_at\n\
        ,x,,,\nann,,,,\nbob,x,maybe,,\ncid,x,,t/1,\n\"d\ne\",x,,,\nfay,x,,,soon\nguy,x,1,,\n\"hal\"x,x,,,\nian,\"x\"y,,,\njoe\n";
    let rows = read(CSV, PLAIN, text);
    let found: Vec<_> = rows
        .bad
        .iter()
        .map(|row| (row.line, row.column.as_str(), row.user_id.as_str()))
        .collect();
    let expected = [
        (2, "user_id", ""),
        (3, "password", "ann"),
        (4, "is_superuser", "bob"),
        (5, "namespace", "cid"),
        (6, "user_id", "d\ne"),
        (8, "expires_at", "fay"),
        (10, "", ""),
        (11, "", ""),
        (12, "", ""),
    ];
    assert_eq!(found, expected);
    assert_eq!(rows.bad[8].reason, "has 1 columns, the header has 5");
    assert_eq!(rows.passwords(), [("guy", "x")]);
}

#[test]
fn an_invalid_header_is_refused_with_all_its_faults() {
    let error = error_of(CSV, "user_id,username,user_id,password,status,dsiabled\n");
    for part in [
        "`user_id` and `username` can both mean `user_id`",
        "`user_id` is there twice",
        "`status` is unknown, and may restrict users",
        "did you mean `disabled`?",
    ] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert!(error_of(CSV, "user_id,colour\n").contains("without a column for passwords"));
    for text in ["", "\u{feff}\r\n \r\n"] {
        assert!(error_of(CSV, text).contains("is empty"));
    }
}

#[test]
fn a_file_without_a_header_is_refused_without_quoting_a_password() {
    let error = error_of(CSV, "\nann,hunter2\nbob,hunter3\n");
    assert!(error.contains("has no header") && !error.contains("hunter"), "{error}");
}

#[test]
fn a_row_that_is_too_large_ends_the_import() {
    let long = "x".repeat(512 << 10);
    for (format, text, line) in [
        (CSV, format!("user_id,password\nann,x\nbob,{long}\n"), 3),
        (CSV, format!("user_id,password\nann,\"x\n{long}\n"), 2),
        (JSON, format!("[\n\n{{\"user_id\": \"{long}\"}}]"), 3),
        (NDJSON, format!("\n{{}}\n{{\"user_id\": \"{long}\"}}\n"), 3),
    ] {
        let error = error_of(format, text);
        assert!(
            error.contains(&format!("line {line} has more than 524288 bytes")),
            "{error}"
        );
    }
}

#[test]
fn an_incomplete_file_is_not_a_shorter_file() {
    assert!(
        error_of(CSV, "user_id,password\nann,x\nbob,\"y\n").contains("not closed, in the row that begins in line 3")
    );
    for text in ["[", "[{}", "[{},", "[{\"user_id\": \"an"] {
        assert!(error_of(JSON, text).contains("its end is missing"), "{text}");
    }
    let file = SlowFile {
        rest: b"user_id,password\nann,x\n".to_vec(),
        is_broken: true,
    };
    let options = ImportOptions {
        password_type: PLAIN,
        ..ImportOptions::default()
    };
    assert!(
        batches_of(json!("sha256"), &options, file)
            .err()
            .unwrap()
            .contains("connection reset")
    );
}

#[test]
fn a_file_that_is_not_an_array_is_refused_without_quoting_it() {
    for text in [
        "\"hunter2\"",
        "[{\"password\": \"hunter2\", ]",
        "[] hunter2",
        "[{}]]hunter2",
    ] {
        assert!(!error_of(JSON, text).contains("hunter2"), "{text}");
    }
}

#[test]
fn bad_elements_of_an_array_are_reported_and_the_others_are_kept() {
    let text = r#"[3, {"user_id": 0.5}, {"user_id": "a", "password": "x", "state": "x"},
        {"user_id": "b", "password": "x", "is_superuser": "maybe"}, [1, {"a": 2}], null, "hunter2",
        {"user_id": "b", "password": "x", "password": "y"},
        {"user_id": "c", "password": "x", "is_superuser": "TRUE"}]"#;
    let rows = read(JSON, PLAIN, text);
    let found: Vec<_> = rows
        .bad
        .iter()
        .map(|row| (row.line, row.column.as_str(), row.user_id.as_str()))
        .collect();
    let expected = [
        (1, "", ""),
        (1, "user_id", ""),
        (1, "", "a"),
        (2, "is_superuser", "b"),
        (2, "", ""),
        (2, "", ""),
        (2, "", ""),
        (3, "", "b"),
    ];
    assert_eq!(found, expected);
    assert!(rows.bad[2].reason.starts_with("`state` is unknown, and may restrict"));
    assert_eq!(rows.bad[7].reason, "`password` is there twice");
    assert!(rows.bad.iter().all(|row| !row.reason.contains("hunter2")));
    assert_eq!(rows.passwords(), [("c", "x")]);
}

#[test]
fn each_line_of_ndjson_is_read_by_itself() {
    let text = "{\"user_id\":\"a\",\"password\":\"x\"}\r\n\n  \r\n  {\"user_id\":\"hunter2\n{\"user_id\":\"b\",\"password\":\"y\"}";
    let rows = read(NDJSON, PLAIN, text);
    assert_eq!(rows.bad(), [(4, "", "is not valid JSON at character 21")]);
    assert_eq!(rows.passwords(), [("a", "x"), ("b", "y")]);
}

#[test]
fn users_that_the_store_would_refuse_are_bad_rows() {
    let attributes =
        |count: usize, bytes| -> Value { (0..count).map(|n| (format!("a{n}"), "x".repeat(bytes))).collect() };
    for (column, row) in [
        ("user_id", json!({"user_id": "x".repeat(2000), "password": "x"})),
        ("password", json!({"user_id": "ann", "password": "x".repeat(100_000)})),
        (
            "attributes",
            json!({"user_id": "ann", "password": "x", "attributes": attributes(100, 1)}),
        ),
        (
            "",
            json!({"user_id": "ann", "password": "x", "attributes": attributes(20, 1000)}),
        ),
    ] {
        let rows = read(NDJSON, PLAIN, row.to_string());
        assert_eq!((rows.bad[0].column.as_str(), rows.users.len()), (column, 0));
    }
}

#[test]
fn hashes_of_other_systems_are_accepted_and_bad_ones_are_not_quoted() {
    let good = [
        "{SSHA}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi",
        "md5$pepper$52f36768c11844771e5f7ff576e2dba2",
        "$apr1$nq12m8vN$vjURhxmU6sJAAW7ab3fC91",
    ];
    let text = format!(
        "user_id,password_hash\nann,$6$rounds=999999999$salt$\nbob,hunter2\n{}",
        good.map(|hash| format!("x,{hash}\n")).concat()
    );
    let rows = read(CSV, HASH, text);
    assert_eq!((rows.bad[0].column.as_str(), rows.bad.len()), ("password_hash", 2));
    assert!(rows.bad[0].reason.contains("rounds") && !rows.bad[1].reason.contains("hunter2"));
    assert_eq!(rows.passwords(), good.map(|hash| ("x", hash)));
}

#[test]
fn a_file_of_hashes_that_the_authenticator_does_not_accept_ends_the_import() {
    let error = read_for("argon2id", CSV, HASH, EMQX_CSV).err().unwrap();
    assert!(error.contains("name the algorithm that made them"), "{error}");
}

#[test]
fn scram_users_are_imported_by_their_keys() {
    let [salt, stored, server] = SCRAM_KEYS;
    let encoded = format!("SCRAM-SHA-256$4096:{salt}${stored}:{server}");
    let object = format!(
        r#"{{"user_id":"user","salt":"{salt}","iterations":4096,"stored_key":"{stored}","server_key":"{server}"}}"#
    );
    for (format, text) in [
        (
            CSV,
            format!("user_id,salt,iterations,stored_key,server_key\nuser, {salt} ,4096,{stored},\"{server}\"\n"),
        ),
        (JSON, format!("[{}]", object.replace("4096", "\"4096\""))),
        (NDJSON, object.clone()),
    ] {
        assert_eq!(
            read_for("scram", format, HASH, text).unwrap().passwords(),
            [("user", encoded.as_str())]
        );
    }
    let with_hash = object.replace('{', "{\"password_hash\":\"x\",");
    assert_eq!(
        read_for("scram", NDJSON, HASH, with_hash).unwrap().bad[0].column,
        "password_hash"
    );
    assert_eq!(read(NDJSON, HASH, object).bad[0].column, "iterations");
    let wrong = "user_id,salt,iterations,stored_key,server_key\nuser,,4096,hunter2,\n";
    let rows = read_for("scram", CSV, HASH, wrong).unwrap();
    let column = &rows.bad[0].column;
    let reason = &rows.bad[0].reason;
    assert_eq!(column, "salt");
    assert!(
        reason.contains("`stored_key` must be base64") && reason.contains("`server_key` is missing"),
        "{reason}"
    );
    assert!(!reason.contains("hunter2"));
}

#[test]
fn names_and_passwords_of_scram_users_are_prepared() {
    let text = "user_id,password\n\u{2168},x\n\u{202e}ann,x\n\u{ad},x\nann,\u{e000}\n";
    let rows = read_for("scram", CSV, PLAIN, text).unwrap();
    assert_eq!(rows.passwords(), [("IX", "x")]);
    let columns: Vec<_> = rows.bad.iter().map(|row| row.column.as_str()).collect();
    assert_eq!(columns, ["user_id", "user_id", "password"]);
    assert_eq!(read(CSV, PLAIN, text).users.len(), 4);
}

#[test]
fn a_dry_run_counts_what_an_import_would_do() {
    let hash = "{SSHA}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi";
    let other = "md5$pepper$52f36768c11844771e5f7ff576e2dba2";
    let text = format!("user_id,password_hash\nnew,{hash}\nnew,{other}\nnew,{other}\nold,{hash}\nold,{other}\n");
    let rows = read(CSV, HASH, text);
    let stored = UserRecord {
        password: PasswordRecord::new(hash),
        is_superuser: false,
        disabled: false,
        expires_at: None,
        attributes: Default::default(),
        revision: 1,
        updated_at: Timestamp(1),
        acl: Vec::new(),
        client_id: String::new(),
        groups: Default::default(),
        last_login: Default::default(),
        valid_from: Default::default(),
        weaker_hash: 0,
        old_password: Default::default(),
    };
    for (on_conflict, expected) in [(OnConflict::Replace, [1, 2, 2, 0]), (OnConflict::Skip, [1, 1, 1, 2])] {
        let mut counts = ImportCounts::default();
        for user in &rows.users {
            predict(
                user,
                (user.user_id == "old").then_some(&stored),
                on_conflict,
                &mut counts,
            );
        }
        assert_eq!(
            [counts.created, counts.replaced, counts.unchanged, counts.skipped],
            expected
        );
    }
}

/// Text that looks like a file, and text that does not.
fn files() -> impl Strategy<Value = Vec<u8>> {
    let pieces: [&[u8]; 11] = [
        b"user_id,password\n",
        b"\"",
        b",",
        b"\r\n",
        b"\n",
        b"ann",
        b"[{\"user_id\":\"a\",\"password\":\"b\"}",
        b",{\"user_id\":\"c\",\"password\":\"d\"}]",
        b"{\"user_id\":\"a\",\"password\":\"b\"}\n",
        b"\xEF\xBB\xBF",
        b"\xff",
    ];
    let piece = proptest::sample::select(pieces.to_vec());
    let structured = proptest::collection::vec(piece, 0..40).prop_map(|pieces| pieces.concat());
    prop_oneof![proptest::collection::vec(any::<u8>(), 0..300), structured]
}

proptest! {
    #[test]
    fn no_file_makes_the_parser_panic_or_find_more_rows_than_it_has(file in files()) {
        for format in [CSV, JSON, NDJSON] {
            for password_type in [HASH, PLAIN, None] {
                if let Ok(rows) = read_for("sha256", format, password_type, &file) {
                    assert!(rows.users.len() + rows.bad.len() <= file.len() / 2);
                }
            }
        }
    }

    #[test]
    fn names_are_read_as_they_were_written_to_csv(names in proptest::collection::btree_set("[^\\p{Cc}#=]{1,20}", 1..20)) {
        let mut file = csv::WriterBuilder::new().quote_style(csv::QuoteStyle::Always).from_writer(Vec::new());
        file.write_record(["user_id", "password"]).unwrap();
        for name in &names {
            file.write_record([name.as_str(), "x"]).unwrap();
        }
        let rows = read(CSV, PLAIN, file.into_inner().unwrap());
        let expected: Vec<_> = names.iter().map(|name| (name.as_str(), "x")).collect();
        assert_eq!(rows.passwords(), expected);
    }
}
