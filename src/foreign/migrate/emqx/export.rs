//! Reads an export twice: first its settings and what concerns all clients, then its rows.

use std::fs::File;
use std::io;
use std::io::Read;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use portcullis_model::text;
use portcullis_model::text::shown_path;
use serde_json::{Value, json};

use super::rule_table::{RuleRow, TableSummary};
use super::settings::MAX_SETTINGS_BYTES;
use super::{archive, hocon, mnesia};

const TABLES: [&str; 10] = [
    "emqx_acl",
    "emqx_acl_ns",
    "emqx_authn_mnesia",
    "emqx_authn_mnesia_ns",
    "emqx_authn_scram_mnesia",
    "emqx_authn_scram_mnesia_ns",
    "emqx_enhanced_authn_scram_mnesia",
    "emqx_enhanced_authn_scram_mnesia_ns",
    "emqx_banned",
    "emqx_banned_rules",
];
/// Tables with these prefixes can restrict clients.
const ACCESS_PREFIXES: [&str; 3] = ["emqx_acl", "emqx_auth", "emqx_banned"];

/// Takes the bytes that were read, and those to read in all.
pub(super) type Progress<'a> = &'a dyn Fn(u64, u64);

/// What the first reading finds. Input without an archive has only settings.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) settings: Value,
    pub(super) version: Option<String>,
    pub(super) rules: TableSummary,
    /// An export can be limited to some tables.
    pub(super) has_rule_table: bool,
    pub(super) has_ban_table: bool,
}

pub(super) fn survey(path: &Path, progress: Progress<'_>) -> anyhow::Result<Survey> {
    let mut survey = Survey {
        settings: json!({}),
        ..Survey::default()
    };
    let mut is_export = false;
    read_archive(path, ArchivePass::Survey, progress, &mut |name, file| {
        if name == "META.hocon" {
            is_export = true;
            survey.version = read_hocon(file)?
                .get("version")
                .and_then(Value::as_str)
                .map(str::to_owned);
        } else if name == "cluster.hocon" {
            survey.settings = read_hocon(file)?;
        } else if let Some(table) = name.strip_prefix("mnesia/") {
            survey.add_table(table, file)?;
        }
        Ok(())
    })?;
    ensure!(
        is_export,
        "`{}` has no `META.hocon`, so it is not from `emqx ctl data export`",
        shown_path(path)
    );
    Ok(survey)
}

impl Survey {
    fn add_table(&mut self, table: &str, file: &mut dyn Read) -> anyhow::Result<()> {
        if !TABLES.contains(&table) {
            ensure!(
                !ACCESS_PREFIXES.iter().any(|prefix| table.starts_with(prefix)),
                "this table is not known, and it can restrict clients. If you do not need it, remove it from \
                     a copy of the archive"
            );
            return Ok(());
        }
        self.has_rule_table |= table == "emqx_acl";
        self.has_ban_table |= table == "emqx_banned";
        if !table.starts_with("emqx_acl") {
            // A file that is no table is refused before the rest is unpacked.
            return mnesia::check_head(file);
        }
        mnesia::read_rows(file, &mut |table, columns| {
            if let Some(row) = RuleRow::read(table, columns)? {
                self.rules.add(row);
            }
            Ok(())
        })
    }
}

/// Passes on each row of users, rules and bans.
pub(super) fn read_rows(path: &Path, progress: Progress<'_>, sink: &mut mnesia::RowSink<'_>) -> anyhow::Result<()> {
    read_archive(
        path,
        ArchivePass::Rows,
        progress,
        &mut |name, file| match name.strip_prefix("mnesia/") {
            Some(table) if TABLES.contains(&table) => mnesia::read_rows(file, sink),
            _ => Ok(()),
        },
    )
}

fn read_hocon(file: &mut dyn Read) -> anyhow::Result<Value> {
    let bytes = text::read_limited(file, MAX_SETTINGS_BYTES)?;
    let decoded = text::decode(&bytes).map_err(|error| anyhow!("it {error}"))?;
    hocon::parse(&text::with_line_feeds(&decoded.text))
}

enum ArchivePass {
    Survey,
    Rows,
}

/// Reports the progress of both passes together.
struct ProgressReader<'a> {
    file: File,
    done_bytes: u64,
    total_bytes: u64,
    progress: Progress<'a>,
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.done_bytes += length as u64;
        (self.progress)(self.done_bytes, self.total_bytes);
        Ok(length)
    }
}

fn read_archive(
    path: &Path,
    pass: ArchivePass,
    progress: Progress<'_>,
    sink: &mut archive::FileSink<'_>,
) -> anyhow::Result<()> {
    let cannot = || format!("cannot migrate `{}`", shown_path(path));
    let file = File::open(path).with_context(cannot)?;
    let size = file.metadata().with_context(cannot)?.len();
    let done_bytes = match pass {
        ArchivePass::Survey => 0,
        ArchivePass::Rows => size,
    };
    let reader = ProgressReader {
        file,
        done_bytes,
        total_bytes: 2 * size,
        progress,
    };
    archive::read(reader, sink).with_context(cannot)
}
