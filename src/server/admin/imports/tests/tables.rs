//! Files as people and programs save them: the same users as a clean file, or a message.

use std::collections::BTreeMap;

use portcullis_foreign::user_files::EXPORT_HEADER;
use portcullis_model::auth::{PasswordRecord, Timestamp, UserRecord};

use super::{CSV, HASH, JSON, NDJSON, PLAIN, Rows, error_of, read};
use crate::admin::imports::file::UserFile;
use crate::admin::imports::options::PasswordType;

const BCRYPT: &str = "$2b$10$MmVcgbW6bd3BFhhgvUzBmefCUdGsM5M4b5gaFCZaDAibDn031W.BK";
const CLEAN: &str = "user_id,password,is_superuser\nann,one,true\njürgen,grün,false\n";

impl Rows {
    pub(super) fn warns(&self, part: &str) -> bool {
        self.warnings.iter().any(|warning| warning.contains(part))
    }

    /// `warning` is a part of the only warning; empty: there is none.
    pub(super) fn assert_clean(&self, warning: &str, case: &str) {
        let flags: Vec<_> = self.users.iter().map(|user| user.record.is_superuser).collect();
        assert_eq!(
            (self.passwords(), flags, self.bad()),
            (vec![("ann", "one"), ("jürgen", "grün")], vec![true, false], vec![]),
            "{case}"
        );
        let is_expected =
            self.warnings.len() == usize::from(!warning.is_empty()) && (warning.is_empty() || self.warns(warning));
        assert!(is_expected, "{case}: {:?}", self.warnings);
    }
}

#[test]
fn an_ordinary_table_gives_the_users_of_a_clean_one() {
    let with = |old: &str, new: &str| CLEAN.replace(old, new);
    for (text, warning) in [
        (with(",", ";"), ""),
        (with(",", "\t"), ""),
        ("'user','pass','superuser'\n'ann','one',1\n'jürgen','grün',NULL\n".to_owned(), ""),
        (format!("sep=;\r\n{}", with(",", ";")), ""),
        (format!("[Plant 2],,\n,,\n# a \"comment, too\n{CLEAN},,\n"), ""),
        (format!("Exported,today\n{CLEAN}"), "line 1: rows above the header"),
        (format!("# {CLEAN}"), ""),
        (format!("# user_id,password\n{CLEAN}"), ""),
        (format!("```csv\n{CLEAN}```\n"), ""),
        (with("user_id,password,is_superuser", "User Name,Passwort*,isSuperuser"), ""),
        (with("password,is_superuser", "Password (required),Superuser (yes/no)"), ""),
        (format!("ï»¿{CLEAN}"), ""),
        (with(",", ";").replace("\njü", "\nsep=;\njü"), ""),
        (with("user_id", "E-Mail"), "taken from the column `E-Mail`"),
        (with("\n", ",\r\n"), ""),
        (with("\n", ",Remarks\n"), "unknown columns are left out: `Remarks`"),
        (with("\n", ",#status\n"), ""),
        (with("true", "WAHR").replace("false", "\\N"), ""),
        (with(",", ", "), "lines 2, 3: spaces around a password are removed"),
        (with("ann,one", "=\"ann\", \"one\" "), ""),
        (with("\njü", "\n#root,secret,true\njü"), "line 3: a row that begins with `#`"),
        (with("\njü", "\n\u{feff}user_id,password,is_superuser\njü"), "line 3: the header is repeated"),
        (with("jürgen,grün,false", "Password,Login\ngrün,jürgen"), "line 3: another header"),
        (
            "#TYPE System.Management.Automation.PSCustomObject\r\n\"Name\",\"Password\",\"Superuser\"\r\n\
             \"ann\",\"one\",\"True\"\r\n\"jürgen\",\"grün\",\"False\"\r\n"
                .to_owned(),
            "taken from the column `Name`",
        ),
        (
            " user_id | password | superuser \n---------+----------+---\n ann | one | t\n jürgen | grün | f\n(2 rows)\n"
                .to_owned(),
            "spaces around a password",
        ),
        (
            "+---+\n|user|pass|superuser|\n+---+\n|ann|one|1|\n|jürgen|grün|NULL|\n+---+\n".to_owned(),
            "",
        ),
    ] {
        read(CSV, None, &text).assert_clean(warning, &text);
    }
    let utf16: Vec<u8> = format!("\u{feff}{CLEAN}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    read(CSV, None, utf16).assert_clean("", "UTF-16");
    let latin: Vec<u8> = CLEAN.chars().map(|letter| letter as u8).collect();
    read(CSV, None, latin).assert_clean("Windows-1252", "Windows-1252");
}

#[test]
fn json_is_read_by_its_content_whatever_its_name() {
    let ann = r#"{"user_id": "ann", "password": "one", "is_superuser": true}"#;
    let jurgen = r#"{"Username": "jürgen", "Password": "grün"}"#;
    for (text, warning) in [
        (format!("{ann}\n// a comment\n{jurgen},\n"), ""),
        (format!("[\n{ann},\n{jurgen}\n]"), ""),
        (
            format!("// it's \"new\n[{ann}, /* {ann} */ {},]", jurgen.replace('}', ",}")),
            "",
        ),
        (format!("{ann}{jurgen}").replace(['{'], "{\n  "), ""),
        (format!("{{\"users\": [{ann}, {jurgen}]}}"), ""),
        (
            format!("{{\"data\": [{ann}, {jurgen}], \"meta\": {{}}}}"),
            "the list `data`",
        ),
        (
            format!("{ann}\n{jurgen}").replace("{\"", "{\"_id\": {\"$oid\": \"1\"}, \""),
            "`_id`",
        ),
        (
            format!(r#"{{"count": 2, "errors": [], "meta": {{"page": [1]}}, "data": [ {ann}, {jurgen}]}}"#),
            "the list `data`",
        ),
        (CLEAN.to_owned(), ""),
    ] {
        for hint in [CSV, JSON, NDJSON] {
            read(hint, None, &text).assert_clean(warning, &text);
        }
    }
}

#[test]
fn an_unclear_row_is_refused_with_its_cause() {
    let digest = "ab".repeat(32);
    for (password_type, text, column, cause) in [
        (
            None,
            "user_id,password\nann,NULL".to_owned(),
            "password",
            "missing value",
        ),
        (None, "user_id,password\n\\N,x".to_owned(), "user_id", "missing value"),
        (
            None,
            "user_id,password\nann,#NAME?".to_owned(),
            "password",
            "spreadsheet",
        ),
        (
            None,
            "user_id,password\nusername,password".to_owned(),
            "",
            "second header",
        ),
        (None, "password,user_id\n#x,ann".to_owned(), "", "comment"),
        (None, "user_id,password\nann,x,".to_owned(), "", "in quotes"),
        (None, "user_id,password,disabled\nann,x".to_owned(), "", "has 2 columns"),
        (
            None,
            "user_id,password,active\nann,x,".to_owned(),
            "enabled",
            "is empty",
        ),
        (
            None,
            "user_id,password,expires\nann,x,3/4/2031".to_owned(),
            "expires_at",
            "day",
        ),
        (
            None,
            format!("user_id,password\nann,{digest}"),
            "password",
            "looks like a hash",
        ),
        (
            None,
            "user_id,password,salt\nann,x,y".to_owned(),
            "password",
            "has a salt",
        ),
        (
            PLAIN,
            format!("user_id,password\nann,{BCRYPT}"),
            "password",
            "is a hash",
        ),
        (HASH, "user_id,password\nann,x".to_owned(), "password", "type `plain`"),
    ] {
        let rows = read(CSV, password_type, &text);
        let is_refused = matches!(rows.bad()[..], [(2, found, reason)] if found == column && reason.contains(cause));
        assert!(is_refused && rows.users.is_empty(), "{text}: {:?}", rows.bad());
    }
}

#[test]
fn a_hash_or_a_placeholder_does_not_become_a_password_unasked() {
    let digits = "ab".repeat(16);
    let base64 = "Zy+/".repeat(10);
    let hashes = format!("md5{digits} \\x{digits} 0x0100{digits} {digits}:salt {base64}Zy0= !{BCRYPT} b'{BCRYPT}'");
    let marks = format!("None nan <NA> N/A ******** [REDACTED] ! - !{}", "Zy".repeat(20));
    for (passwords, cause) in [(hashes, "looks like a hash"), (marks, "missing or hidden")] {
        for password in passwords.split(' ') {
            let text = format!("user_id,password\nann,{password}\n");
            let rows = read(CSV, None, &text);
            let is_refused = matches!(rows.bad()[..], [(2, "password", reason)] if reason.contains(cause));
            assert!(is_refused, "{password}: {:?}", rows.bad());
            let rows = read(CSV, PLAIN, &text);
            assert!(
                rows.passwords() == [("ann", password)] && rows.warns(cause),
                "{password}"
            );
        }
    }
    for password in [
        "nancy",
        "-x-",
        "!secret",
        "Zy+/Zy+/Zy+/Zy+/Zy+/Zw==",
        "3f2a9c1e-7b4d-4e8a-9c3f-5d6e7a8b9c0d",
    ] {
        let rows = read(CSV, None, format!("user_id,password\nann,{password}\n"));
        assert_eq!((rows.passwords(), rows.warnings.len()), (vec![("ann", password)], 0));
    }
}

#[test]
fn a_row_that_is_no_whole_user_is_refused_without_its_password() {
    for (row, cause) in [
        ("; old,hunter2,", "comment"),
        ("-- old,hunter2,", "comment"),
        ("/* old,hunter2,*/", "comment"),
        ("REM old,hunter2,", "comment"),
        ("Total,2,", "totals"),
        ("ann,hun,ter2,", "in quotes"),
        ("ann;hunter2", "one cell"),
        ("\"ann,hunter2\",,", "one cell"),
    ] {
        let rows = read(CSV, None, format!("user_id,password,note\n{row}\n"));
        let is_refused = matches!(&rows.bad[..], [bad] if bad.user_id.is_empty() && bad.reason.contains(cause));
        assert!(is_refused && rows.users.is_empty(), "{row}: {:?}", rows.bad());
    }
    let rows = read(
        CSV,
        None,
        "user_id,password,note\n\"--a\",x,\n\"Total\",2,\nTotal,x,,\n",
    );
    assert_eq!(rows.passwords(), [("--a", "x"), ("Total", "2"), ("Total", "x")]);
}

#[test]
fn another_layout_is_refused_with_the_one_that_is_read() {
    for header in [
        "user_id  password",
        "\"user_id,password\"",
        "user_id,password;;",
        "│ user │ password │",
    ] {
        let error = error_of(CSV, format!("{header}\nann x\n"));
        assert!(
            error.contains("line 1 whose names are not in separate cells"),
            "{error}"
        );
    }
    assert!(error_of(CSV, "User and password list\nann,x\n").contains("has no header"));
    for text in [
        r#"{"user_id": {"0": "ann"}, "password": {"0": "x"}}"#,
        r#"{"ann": "x"}"#,
        r#"[{"pk": 1, "fields": {"username": "ann", "password": "x"}}]"#,
    ] {
        let rows = read(JSON, None, text);
        let is_refused = matches!(rows.bad()[..], [(1, "user_id", reason)] if reason.contains("for each user"));
        assert!(is_refused, "{text}: {:?}", rows.bad());
    }
}

#[test]
fn a_doubtful_value_is_stored_with_a_warning() {
    let digest = "ab".repeat(32);
    for (row, expected, warning) in [
        ("ann, x", ("ann", " x"), "space, which is kept"),
        ("ann,\"NULL\"", ("ann", "NULL"), "`NULL` in quotes"),
        ("8.61234E+14,x", ("8.61234E+14", "x"), "spreadsheet"),
        ("ann,1-Mar", ("ann", "1-Mar"), "spreadsheet"),
        ("'=1+1,x", ("'=1+1", "x"), "apostrophe"),
        ("“ann”,x", ("“ann”", "x"), "quotes around it"),
        ("ann,'x'", ("ann", "'x'"), "quotes around it"),
        ("ann,x # boss", ("ann", "x # boss"), "comment"),
        ("ann,None", ("ann", "None"), "missing or hidden"),
        ("ann\u{200b},x", ("ann\u{200b}", "x"), "invisible"),
        ("ann,x\0", ("ann", "x\0"), "invisible"),
        ("jÃ¼rgen,x", ("jÃ¼rgen", "x"), "damaged letter"),
        (&format!("ann,{digest}"), ("ann", &digest), "looks like a hash"),
    ] {
        let rows = read(CSV, PLAIN, format!("user_id,password\n{row}\n"));
        assert_eq!(rows.passwords(), [expected]);
        assert!(rows.warns(warning), "{row}: {:?}", rows.warnings);
    }
    assert!(read(JSON, None, r#"{"user_id": "ann", "password": "x ",}"#).warns("space, which is kept"));
    let rows = read(CSV, None, "user_id,password,superuser\nuser,password,no\n");
    assert_eq!((rows.passwords(), rows.warnings.len()), (vec![("user", "password")], 0));
}

#[test]
fn the_header_decides_between_passwords_and_hashes() {
    let both = format!("user_id,password,password_hash,salt\nann,x,{BCRYPT},NULL\nbob,y,,\n");
    assert_eq!(read(CSV, None, &both).passwords(), [("ann", BCRYPT), ("bob", "y")]);
    assert_eq!(read(CSV, PLAIN, &both).passwords(), [("ann", "x"), ("bob", "y")]);
    assert_eq!(read(CSV, HASH, &both).passwords(), [("ann", BCRYPT)]);
    let rows = read(CSV, None, format!("username,password\nann,{BCRYPT}\n"));
    assert!(rows.users[0].plain_password.is_none() && rows.warns("holds hashes"));
    let salted = |salt| {
        read(
            CSV,
            None,
            format!("user_id,hash,salt\nann,{},{salt}\n", "ab".repeat(32)),
        )
    };
    assert_eq!(salted("NULL").passwords(), salted("").passwords());
}

#[test]
fn columns_that_restrict_are_never_left_out_and_those_that_may_grant_are() {
    let rows = read(
        CSV,
        None,
        "login,pwd,Active,locked,admin\nann,x,no,0,1\nbob,x,yes,1,1\ncid,x,yes,0,1\n",
    );
    let flags = rows
        .users
        .iter()
        .map(|user| (user.record.disabled, user.record.is_superuser));
    assert!(flags.eq([(true, false), (true, false), (false, false)]));
    assert!(rows.warns("`admin` makes no user a superuser"));
    for name in [
        "disbaled",
        "enabeld",
        "actve",
        "expiers",
        "is_deleted",
        "Account status",
        "not_valid_after",
        "End date",
        "not_after",
    ] {
        let error = error_of(CSV, format!("user_id,password,{name}\n"));
        assert!(error.contains(&format!("`{name}` is unknown")), "{error}");
    }
    assert!(read(CSV, None, "user_id,password,\u{1b}[31mnote\n").warns("`\u{fffd}[31mnote`"));
}

#[test]
fn warnings_are_summarised_and_limited() {
    let rows = read(CSV, None, format!("user_id,password\n{}", "#a,b\n".repeat(5000)));
    assert_eq!(rows.warnings.len(), 1);
    assert!(rows.warns("lines 2, 3, 4 and 4997 more: "));
    let objects = (0..100).map(|n| format!("{{\"user_id\":\"a\",\"password\":\"x\",\"note{n}\":1}}\n"));
    assert_eq!(read(NDJSON, None, objects.collect::<String>()).warnings.len(), 25);
}

#[test]
fn an_export_has_no_formulas_and_imports_without_loss() {
    let mut names = [
        "=1+1", "'=1+1", "''=1", "'a", "+49", "-", "@a", " =1", "a;=1", "#a", "//a", "#N/A", "NULL", "=\"1\"", "---",
        "password",
    ];
    names.sort_unstable();
    let record = UserRecord {
        password: PasswordRecord::new(BCRYPT),
        is_superuser: false,
        disabled: false,
        expires_at: None,
        attributes: BTreeMap::new(),
        acl: Vec::new(),
        client_id: String::new(),
        revision: 1,
        updated_at: Timestamp(1),
        groups: Default::default(),
        last_login: Default::default(),
        valid_from: Default::default(),
        weaker_hash: 0,
        old_password: Default::default(),
    };
    let mut file = UserFile::new(CSV, PasswordType::Hash);
    let mut text = file.head().as_bytes().to_vec();
    // Release 0.1.0 wrote each name as it is.
    let mut old =
        csv::Writer::from_writer(format!("{}\r\n", EXPORT_HEADER.split(",client_id").next().unwrap()).into_bytes());
    for name in names {
        file.write(
            &mut text,
            portcullis_model::auth::UserName {
                namespace: "",
                user_id: name,
            },
            &record,
        )
        .unwrap();
        old.write_record([name, BCRYPT, "", "false", "false", "", "", ""])
            .unwrap();
    }
    let old = String::from_utf8(old.into_inner().unwrap())
        .unwrap()
        .replace("\n =1,", "\n\" =1\",");
    // As a program saves it that quotes only where it must.
    let mut saved = csv::Writer::from_writer(Vec::new());
    for row in csv::ReaderBuilder::new()
        .has_headers(false)
        .from_reader(text.as_slice())
        .records()
    {
        let row = row.unwrap();
        assert!(!row[0].trim_start().starts_with(['=', '+', '-', '@']), "{row:?}");
        saved.write_record(&row).unwrap();
    }
    for file in [text, saved.into_inner().unwrap(), old.into_bytes()] {
        assert_eq!(read(CSV, None, file).passwords(), names.map(|name| (name, BCRYPT)));
    }
    let row = |name| format!("{name},{BCRYPT},,true,false,,,,,,,,,\n");
    let edited = format!("{EXPORT_HEADER}{}{}", row("ann"), row("#bob"));
    assert_eq!(read(CSV, None, edited).passwords(), [("ann", BCRYPT)]);
}

#[test]
fn the_file_of_another_program_is_recognised() {
    assert_eq!(
        read(CSV, None, format!("ann:{BCRYPT}\n")).passwords(),
        [("ann", BCRYPT)]
    );
    assert!(error_of(CSV, b"\x1f\x8b\x08\0").contains("gzip"));
}

#[test]
fn a_repeated_header_of_pinned_certificates_is_left_out() {
    let header = "user_id,certificate_sha256";
    let pin = "ab".repeat(32);
    let rows = read(CSV, HASH, format!("{header}\nann,{pin}\n{header}\nbob,{pin}\n"));
    assert!(rows.bad.is_empty(), "{:?}", rows.bad());
    assert_eq!(rows.users.len(), 2);
    assert!(rows.warnings.concat().contains("line 3: the header is repeated"));
}
