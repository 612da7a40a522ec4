//! Adds up the attempts of an import, and prints the result.

use std::fs::{File, OpenOptions, Permissions};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::Context as _;
use portcullis_client::pb::v1::{BadRow, ImportUsersHeader, ImportUsersProgress, PreviewRow};
use portcullis_model::text::printable;
use portcullis_server::admin::as_spreadsheet_text;

use super::columns::suggestion;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{
    Column, OutputFormat, brief, count, fields, list, note, note_verbatim, pairs, warn, yes_no,
};

/// Bad rows that are printed. The file of `--rejects` has all of them.
const PRINTED_BAD_ROWS: usize = 1000;

const PREVIEW_COLUMNS: &[Column<PreviewRow>] = &[
    ("LINE", |row| row.line.to_string()),
    ("USER", |row| row.user_id.clone()),
    ("HASH", |row| row.hash.clone()),
    ("SUPERUSER", |row| yes_no(row.is_superuser)),
    ("DISABLED", |row| yes_no(row.disabled)),
    ("EXPIRES", |row| row.expires_at.clone()),
    ("NAMESPACE", |row| row.namespace.clone()),
    ("CLIENT ID", |row| row.client_id.clone()),
    ("GROUPS", |row| row.groups.join(", ")),
    ("ATTRIBUTES", |row| pairs(&row.attribute_values)),
];

pub(super) struct ImportSummary {
    /// All attempts together.
    pub(super) total: ImportUsersProgress,
    /// The attempts that have failed. The counts of an attempt do not include the rows that it skips.
    failed_attempts: ImportUsersProgress,
    rejects: Option<csv::Writer<File>>,
}

impl ImportSummary {
    /// `rejects` is the file for all bad rows.
    pub(super) fn new(skip_rows: u64, rejects: Option<&Path>) -> anyhow::Result<Self> {
        let rejects = rejects.map(|path| {
            open_rejects(path, skip_rows > 0).with_context(|| format!("cannot write `{}`", path.display()))
        });
        Ok(Self {
            total: ImportUsersProgress {
                settled_rows: skip_rows,
                ..ImportUsersProgress::default()
            },
            failed_attempts: ImportUsersProgress::default(),
            rejects: rejects.transpose()?,
        })
    }

    /// Takes a message: the counts of the attempt so far, and new bad rows and warnings.
    pub(super) fn update(&mut self, mut progress: ImportUsersProgress) -> anyhow::Result<()> {
        if let Some(rejects) = &mut self.rejects {
            write_rejects(rejects, &progress.bad_rows).context("cannot write the rejected rows")?;
        }
        let earlier = &self.failed_attempts;
        for (name, count) in &earlier.hashes {
            *progress.hashes.entry(name.clone()).or_default() += count;
        }
        if let Some(losses) = &earlier.losses {
            progress.losses.get_or_insert_default().add(losses);
        }
        let mut bad_rows = std::mem::take(&mut self.total.bad_rows);
        bad_rows.append(&mut progress.bad_rows);
        bad_rows.truncate(PRINTED_BAD_ROWS);
        let mut warnings = std::mem::take(&mut self.total.warnings);
        // Each attempt reads the whole file.
        progress.warnings.retain(|warning| !warnings.contains(warning));
        warnings.append(&mut progress.warnings);
        self.total = ImportUsersProgress {
            total: earlier.total + progress.total,
            created: earlier.created + progress.created,
            replaced: earlier.replaced + progress.replaced,
            unchanged: earlier.unchanged + progress.unchanged,
            skipped: earlier.skipped + progress.skipped,
            failed: earlier.failed + progress.failed,
            changed_twins: earlier.changed_twins + progress.changed_twins,
            duplicates: earlier.duplicates + progress.duplicates,
            revision: earlier.revision.max(progress.revision),
            bad_rows,
            warnings,
            ..progress
        };
        Ok(())
    }

    /// The attempt has failed, and another one continues.
    pub(super) fn begin_attempt(&mut self) {
        self.failed_attempts = self.total.clone();
    }

    /// The warnings about what existing users lose. `merge_option` is how the operator chooses to merge.
    pub(super) fn loss_warnings(&self, is_dry_run: bool, merge_option: &str) -> Vec<String> {
        let Some(losses) = &self.total.losses else {
            return Vec::new();
        };
        let mut warnings = Vec::from_iter(losses.lifted_warning(is_dry_run));
        if let Some(warning) = losses.cleared_warning(is_dry_run) {
            warnings.push(format!("{warning} `{merge_option}` keeps such fields."));
        }
        warnings
    }

    pub(super) fn print(
        &self,
        header: &ImportUsersHeader,
        is_done: bool,
        global: &GlobalOptions,
    ) -> anyhow::Result<()> {
        let total = &self.total;
        if global.output == OutputFormat::Table {
            total.bad_rows.iter().for_each(|row| note(&describe(row)));
            let rest = (total.failed + total.duplicates).saturating_sub(total.bad_rows.len() as u64);
            if rest > 0 {
                let hint = match self.rejects {
                    Some(_) => "",
                    None => " (--rejects FILE writes all of them)",
                };
                note(&format!("… and {rest} more rows{hint}"));
            }
            warn(&total.warnings);
            if let Some(flags) = total.preview.as_ref().and_then(suggestion) {
                note_verbatim(&flags);
            }
            if !is_done && total.total == 0 {
                // The error says everything.
                return Ok(());
            }
            if let Some(preview) = total.preview.as_ref().filter(|preview| !preview.rows.is_empty()) {
                note(&format!("Format: {}. The first rows:", preview.format));
                note(&preview_table(&preview.rows));
            }
            if total.changed_twins > 0 {
                let verb = if header.dry_run { "Would change" } else { "Changed" };
                note(&format!("{verb} {}", count(total.changed_twins, "twin")));
            }
            if header.dry_run || (header.all_or_nothing && total.failed > 0) {
                note("Nothing was stored");
            }
        }
        global.show(total, |total| match screen().stdout {
            Some(_) => sentence(total, header.dry_run),
            None => table(total),
        })
    }
}

/// Creates the file for its owner only. A continued import adds to it.
fn open_rejects(path: &Path, is_continued: bool) -> anyhow::Result<csv::Writer<File>> {
    let mode = 0o600;
    let file = OpenOptions::new().create(true).append(true).mode(mode).open(path)?;
    // A file can exist with another mode. A pipe or a device, such as `/dev/null`, must keep its mode.
    if file.metadata()?.is_file() {
        file.set_permissions(Permissions::from_mode(mode))?;
        if !is_continued {
            file.set_len(0)?;
        }
    }
    let is_empty = file.metadata()?.len() == 0;
    let mut rejects = csv::Writer::from_writer(file);
    if is_empty {
        rejects.write_record(["line", "column", "user_id", "reason"])?;
        rejects.flush()?;
    }
    Ok(rejects)
}

fn write_rejects(rejects: &mut csv::Writer<File>, rows: &[BadRow]) -> anyhow::Result<()> {
    for row in rows {
        let cells = [&row.line.to_string(), &row.column, &row.user_id, &row.reason];
        rejects.write_record(cells.map(|cell| as_spreadsheet_text(cell).into_owned()))?;
    }
    Ok(rejects.flush()?)
}

fn preview_table(rows: &[PreviewRow]) -> String {
    let mut unused = Vec::new();
    if !rows.iter().any(|row| row.is_superuser) {
        unused.push("SUPERUSER");
    }
    if !rows.iter().any(|row| row.disabled) {
        unused.push("DISABLED");
    }
    list(&brief(PREVIEW_COLUMNS, &unused), rows)
}

/// The result for people, without the counters that are zero.
fn sentence(total: &ImportUsersProgress, is_dry_run: bool) -> String {
    let counters = [
        (total.created, if is_dry_run { "to create" } else { "created" }),
        (total.replaced, if is_dry_run { "to change" } else { "changed" }),
        (total.unchanged, "unchanged"),
        (total.skipped, "skipped"),
        (total.failed, "rejected"),
        (total.withheld, "valid but not stored"),
    ];
    let mut parts = Vec::new();
    for (number, result) in counters {
        if number > 0 {
            parts.push(format!("{number} {result}"));
        }
    }
    if parts.is_empty() {
        return "The file has no rows to import".to_owned();
    }
    let mut text = format!("{}: {}", count(total.total, "row"), parts.join(", "));
    if total.revision > 0 && !is_dry_run {
        text += &format!(" (revision {})", total.revision);
    }
    if total.duplicates > 0 {
        text += &format!(
            "\n{} replaced by a later row for the same user",
            count(total.duplicates, "row")
        );
    }
    text
}

fn table(total: &ImportUsersProgress) -> String {
    let hashes = total.hashes.iter().map(|(name, count)| format!("{name} {count}"));
    let duplicates = match total.duplicates {
        0 => "0".to_owned(),
        rows => format!("{rows} (the last row of a user wins)"),
    };
    let mut lines = vec![
        ("total", total.total.to_string()),
        ("created", total.created.to_string()),
        ("replaced", total.replaced.to_string()),
        ("unchanged", total.unchanged.to_string()),
        ("skipped", total.skipped.to_string()),
        ("failed", total.failed.to_string()),
        ("duplicates", duplicates),
        ("hashes", hashes.collect::<Vec<_>>().join(", ")),
        ("revision", total.revision.to_string()),
    ];
    if total.withheld > 0 {
        lines.push(("withheld", format!("{} (valid, but all or nothing)", total.withheld)));
    }
    let lifted_users = total.losses.as_ref().map_or(0, |losses| losses.restrictions_lifted);
    if lifted_users > 0 {
        lines.push(("lifted", format!("{lifted_users} (users with fewer restrictions)")));
    }
    fields(lines)
}

/// The texts come from the file, so control characters are escaped.
fn describe(row: &BadRow) -> String {
    let mut text = format!("line {}: ", row.line);
    if !row.user_id.is_empty() {
        text += &format!("{:?}: ", row.user_id);
    }
    if !row.column.is_empty() {
        text += &format!("`{}` ", row.column.escape_debug());
    }
    text + &*printable(&row.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_row_cannot_control_the_terminal() {
        let row = BadRow {
            line: 7,
            column: "password".into(),
            user_id: "\u{1b}[2Jann".into(),
            reason: "is missing".into(),
        };
        assert_eq!(describe(&row), "line 7: \"\\u{1b}[2Jann\": `password` is missing");
    }

    #[test]
    fn the_attempts_of_an_import_add_up() {
        let progress = |settled_rows, created, failed| ImportUsersProgress {
            settled_rows,
            created,
            failed,
            total: created + failed,
            bad_rows: vec![BadRow::default()],
            hashes: [("sha256".to_owned(), created)].into(),
            ..ImportUsersProgress::default()
        };
        let mut summary = ImportSummary::new(0, None).unwrap();
        summary.update(progress(1000, 900, 100)).unwrap();
        summary.update(progress(2000, 1800, 200)).unwrap();
        summary.begin_attempt();
        assert_eq!(summary.total.settled_rows, 2000);
        summary.update(progress(2500, 499, 1)).unwrap();
        let total = summary.total;
        assert_eq!(
            (total.total, total.created, total.failed, total.settled_rows),
            (2500, 2299, 201, 2500)
        );
        assert_eq!((total.hashes["sha256"], total.bad_rows.len()), (2299, 3));
    }

    #[test]
    fn a_pipe_for_rejected_rows_keeps_its_mode() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pipe");
        let made = std::process::Command::new("mkfifo")
            .args(["-m", "700"])
            .arg(&path)
            .status();
        assert!(made.unwrap().success());
        let reader = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        open_rejects(&path, false).unwrap();
        assert_eq!(reader.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn rejected_rows_are_readable_only_by_their_owner_and_a_continued_import_adds_to_them() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rejects.csv");
        std::fs::write(&path, "something older").unwrap();
        let row = |line| BadRow {
            line,
            column: "password".into(),
            user_id: "=a,\"b".into(),
            reason: "is missing".into(),
        };
        write_rejects(&mut open_rejects(&path, false).unwrap(), &[row(2)]).unwrap();
        write_rejects(&mut open_rejects(&path, true).unwrap(), &[row(9)]).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(
            text,
            "line,column,user_id,reason\n2,password,\"'=a,\"\"b\",is missing\n9,password,\"'=a,\"\"b\",is missing\n"
        );
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
