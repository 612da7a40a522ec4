//! The first inputs of the fuzzers, from the data and the source of our other tests.

use std::fs;
use std::io::{Cursor, Read as _, Write as _};
use std::path::Path;

use anyhow::Result;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use portcullis_model::auth::encoding;
use portcullis_store::{Command, Envelope, NEWEST_VERSION};
use regex::Regex;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

pub(crate) type Seeds = Vec<Vec<u8>>;

/// The content of a file, or of all files below a folder. Cargo runs a test in the folder of its package.
pub(crate) fn files(path: impl AsRef<Path>) -> Result<Seeds> {
    if path.as_ref().is_file() {
        return Ok(vec![fs::read(path)?]);
    }
    let mut seeds = Vec::new();
    for entry in fs::read_dir(path)? {
        seeds.extend(files(entry?.path())?);
    }
    Ok(seeds)
}

/// The string literals in files of Rust or JSON. A seed need not be exact, so this knows only the usual escapes.
pub(crate) fn strings_in(paths: &[&str]) -> Result<Seeds> {
    let literal = Regex::new(r##"(?s)'"'|r#"(?<raw>.*?)"#|"(?<escaped>(?:[^"\\]|\\.)*)""##)?;
    let mut seeds = Vec::new();
    for path in paths {
        for file in files(path)? {
            for found in literal.captures_iter(&String::from_utf8(file)?) {
                if let Some(raw) = found.name("raw") {
                    seeds.push(raw.as_str().into());
                } else if let Some(escaped) = found.name("escaped") {
                    let text = escaped.as_str().replace("\\n", "\n").replace("\\r", "\r");
                    seeds.push(text.replace("\\t", "\t").replace("\\\"", "\"").into());
                }
            }
        }
    }
    Ok(seeds)
}

/// Each command, outcome and record of a release, and the records that a centre sends.
pub(crate) fn encodings() -> Result<Seeds> {
    let mut seeds = Vec::new();
    for line in fs::read_to_string("cluster-tests/data/releases/format-5/encodings.txt")?.lines() {
        let bytes = hex::decode(line.rsplit(' ').next().unwrap())?;
        if let Ok(envelope) = Envelope::decode(&bytes)
            && let Command::UpdateCopy(update) = envelope.command
        {
            for record in update.changes.iter().filter_map(|change| change.record()) {
                seeds.push(encoding::encode(NEWEST_VERSION, record)?);
            }
        }
        seeds.push(bytes);
    }
    Ok(seeds)
}

/// The files of an export of EMQX, and its archive without compression, so that a changed byte reaches the files.
pub(crate) fn export(folder: &str) -> Result<Seeds> {
    let mut archive = Vec::new();
    let compressed = fs::File::open(format!("cluster-tests/data/{folder}/export.tar.gz"))?;
    GzDecoder::new(compressed).read_to_end(&mut archive)?;
    let mut uncompressed = GzEncoder::new(Vec::new(), Compression::none());
    uncompressed.write_all(&archive)?;
    let mut seeds = vec![uncompressed.finish()?];
    for entry in tar::Archive::new(archive.as_slice()).entries()? {
        let mut file = Vec::new();
        entry?.read_to_end(&mut file)?;
        seeds.push(file);
    }
    Ok(seeds)
}

/// A workbook without compression. It has shared and inline strings, a date and a formula.
pub(crate) fn workbook() -> Result<Vec<u8>> {
    const SCHEMA: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    const STYLES: &str = r#"<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs></styleSheet>"#;
    const STRINGS: &str = "<sst><si><t>user_id</t></si><si><t>password</t></si><si><t>expires_at</t></si></sst>";
    const SHEET: &str = r#"<worksheet><dimension ref="A1:C2"/><sheetData>
        <row r="1"><c r="A1" t="s"><v>0</v></c><c r="B1" t="s"><v>1</v></c><c r="C1" t="s"><v>2</v></c></row>
        <row><c t="inlineStr"><is><t>ann</t></is></c><c t="str"><f>A2</f><v>one</v></c><c s="1"><v>73051.5000</v></c></row>
        </sheetData></worksheet>"#;
    let relation = |kind: &str, target: &str| {
        format!(r#"<Relationships><Relationship Id="r1" Type="{SCHEMA}/{kind}" Target="{target}"/></Relationships>"#)
    };
    let sheets = format!(r#"<workbook xmlns:r="{SCHEMA}"><sheets><sheet name="Users" r:id="r1"/></sheets></workbook>"#);
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in [
        ("xl/styles.xml", STYLES),
        ("xl/sharedStrings.xml", STRINGS),
        ("xl/worksheets/sheet1.xml", SHEET),
        ("xl/workbook.xml", &sheets),
        (
            "xl/_rels/workbook.xml.rels",
            &relation("worksheet", "worksheets/sheet1.xml"),
        ),
        ("_rels/.rels", &relation("officeDocument", "xl/workbook.xml")),
    ] {
        archive.start_file(
            name,
            SimpleFileOptions::default().compression_method(CompressionMethod::Stored),
        )?;
        archive.write_all(content.as_bytes())?;
    }
    Ok(archive.finish()?.into_inner())
}
