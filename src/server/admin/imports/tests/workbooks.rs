//! Workbooks: sheets, types of cells, and limits.

use std::io::{Cursor, Write as _};

use portcullis_model::auth::Timestamp;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::{CSV, error_of, read};

const RELATIONS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
/// Style 1 is a date, and style 2 a number with five digits.
const STYLES: &str = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="00000"/></numFmts>
    <cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="164"/></cellXfs></styleSheet>"#;
const USERS: &str = "user_id,password,is_superuser\nann,one,1\njürgen,grün,0";

fn archive(parts: &[(String, String)]) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in parts {
        archive.start_file(name, SimpleFileOptions::default()).unwrap();
        archive.write_all(content.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// Each sheet is its state and its rows. A cell is text, a formula, a number, `STYLE:NUMBER` or `FORMULA:RESULT`.
fn workbook(sheets: &[(&str, &str)]) -> Vec<u8> {
    workbook_with("", sheets)
}

fn workbook_with(properties: &str, sheets: &[(&str, &str)]) -> Vec<u8> {
    let cell = |text: &str| match text.split_once(':').unwrap_or(("0", text)) {
        (formula, result) if formula.starts_with('=') => format!("<c><f>{}</f><v>{result}</v></c>", &formula[1..]),
        (style, number) if number.parse::<f64>().is_ok() => format!(r#"<c s="{style}"><v>{number}</v></c>"#),
        _ if text.starts_with('=') => format!("<c><f>{}</f><v></v></c>", &text[1..]),
        _ => format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#),
    };
    let relation = |id: usize, kind: &str, target: &str| {
        format!(r#"<Relationship Id="r{id}" Type="{RELATIONS}/{kind}" Target="{target}"/>"#)
    };
    let mut parts = Vec::new();
    let mut listed = String::new();
    let mut relations = String::new();
    for (id, (state, rows)) in (1..).zip(sheets) {
        let row = |row: &str| format!("<row>{}</row>", row.split(',').map(cell).collect::<Vec<_>>().concat());
        let rows = rows.lines().map(row).collect::<Vec<_>>().concat();
        let path = format!("worksheets/sheet{id}.xml");
        parts.push((
            format!("xl/{path}"),
            format!("<worksheet><sheetData>{rows}</sheetData></worksheet>"),
        ));
        listed += &format!(r#"<sheet name="S{id}" sheetId="{id}" state="{state}" r:id="r{id}"/>"#);
        relations += &relation(id, "worksheet", &path);
    }
    let root = relation(1, "officeDocument", "xl/workbook.xml");
    let others = [
        ("_rels/.rels", format!("<Relationships>{root}</Relationships>")),
        (
            "xl/_rels/workbook.xml.rels",
            format!("<Relationships>{relations}</Relationships>"),
        ),
        (
            "xl/workbook.xml",
            format!(r#"<workbook xmlns:r="{RELATIONS}">{properties}<sheets>{listed}</sheets></workbook>"#),
        ),
        ("xl/styles.xml", STYLES.to_owned()),
    ];
    parts.extend(others.map(|(name, content)| (name.to_owned(), content)));
    archive(&parts)
}

#[test]
fn the_one_visible_sheet_with_a_header_is_read() {
    let shifted = format!("Plant 2\n\n,{}", USERS.replace('\n', "\n,"));
    read(CSV, None, workbook(&[("visible", &shifted)])).assert_clean("", "a title");
    let sheets = [
        ("visible", "Read me"),
        ("hidden", "user,pass\nold,x"),
        ("visible", USERS),
    ];
    read(CSV, None, workbook(&sheets)).assert_clean("left out: `S1`, `S2`", "three sheets");
    assert!(error_of(CSV, workbook(&[("visible", USERS); 2])).contains("several sheets (`S1`, `S2`)"));
}

#[test]
fn numbers_and_dates_are_read_as_they_are_shown_or_refused() {
    let cells = "user_id,password,expires_at\n2:42,x,1:47931.5\n861234567890123,x\n8612345678901234567,x\nann,1:47931";
    let rows = read(CSV, None, workbook(&[("visible", cells)]));
    assert_eq!(rows.passwords(), [("00042", "x"), ("861234567890123", "x")]);
    assert_eq!(rows.users[0].record.expires_at, Some(Timestamp(1_932_120_000_000)));
    assert!(rows.warns("line 3: a name, password or salt is a number"));
    assert!(matches!(rows.bad()[..], [(4, "user_id", _), (5, "password", _)]));
}

#[test]
fn formulas_that_were_never_computed_cause_a_warning() {
    let warns = |rows: &str| read(CSV, None, workbook(&[("visible", rows)])).warns("the result 0");
    assert!(warns("user,pass,disabled\nann,x,=A1:0"));
    assert!(!warns("user,pass,disabled\nann,x,=A1:0\nbob,x,=A2:1"));
}

#[test]
fn other_workbooks_are_named_and_large_ones_refused() {
    let of = |name: &str, bytes| archive(&[(name.to_owned(), " ".repeat(bytes))]);
    let whole = workbook(&[("visible", USERS)]);
    for (file, message) in [
        (of("content.xml", 1), ".ods"),
        (
            workbook(&[("visible", "user,pass,disabled\nann,x,=A1")]),
            "without its result in row 2",
        ),
        (workbook(&[("visible", "user;pass\nann;x")]), "not in separate cells"),
        (of("users.csv", 1), "ZIP archive"),
        (b"\xd0\xcf\x11\xe0".to_vec(), ".xls"),
        (whole[..whole.len() / 2].to_vec(), "damaged"),
        (of("xl/workbook.xml", (8 << 20) + 1), "limit of 8 MiB"),
        (
            workbook(&[("visible", &format!("{}x", ",".repeat(1024)))]),
            "1024 columns",
        ),
    ] {
        let error = error_of(CSV, file);
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn a_number_as_namespace_or_group_causes_a_warning_and_a_date_is_refused() {
    for column in ["namespace", "groups"] {
        let cells = format!("user_id,password,{column}\nann,x,1.10\nbob,x,2:42\ncid,x,1:47931");
        let rows = read(CSV, None, workbook(&[("visible", &cells)]));
        assert!(rows.warns("line 2: a namespace or group is a number"), "{column}");
        assert!(matches!(rows.bad()[..], [(4, _, why)] if why.contains("is a date")));
    }
}

#[test]
fn a_day_number_counts_from_the_epoch_of_its_workbook() {
    let cells = "user_id,password,expires_at\nann,46469,46469.5\nbob,x,1:46469.5\ncid,x,1932120000";
    let rows = read(
        CSV,
        None,
        workbook_with(r#"<workbookPr date1904="1"/>"#, &[("visible", cells)]),
    );
    let ends: Vec<_> = rows.users.iter().map(|user| user.record.expires_at).collect();
    assert_eq!(ends, [Some(Timestamp(1_932_120_000_000)); 3]);
    assert_eq!(rows.passwords()[0], ("ann", "46469"));
}

#[test]
fn the_error_for_a_late_header_names_the_limit() {
    let late = "A title\n".repeat(50) + USERS;
    assert!(error_of(CSV, &late).contains("no header with known names in its first 50 rows"));
    assert!(error_of(CSV, workbook(&[("visible", &late)])).contains("no header with known names in its first 50 rows"));
    let long_line = "A title ".repeat(1000) + "\n";
    assert!(error_of(CSV, long_line.repeat(9) + USERS).contains("no header with known names in its first 64 KiB"));
}
