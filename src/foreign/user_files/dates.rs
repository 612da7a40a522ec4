//! Reads a column of dates in one order of day and month: the one that the operator has named, or that its rows prove.

use portcullis_model::fields::Violation;
use portcullis_model::text::{DateOrder, TimeError, parse_time, parse_time_in};

use super::choices::ColumnChoices;
use super::error::UserFileError;
use super::sink::{FileRow, ListedColumn, RefusedRow, RowSink, Warnings, bad_row};

/// From the first date that can be read in two ways, rows of this size wait for the dates after them.
const MAX_WAITING_BYTES: usize = 16 << 20;
const UNPROVEN: &str = "does not show which number is the day, and the other rows do not settle it: write it as year-month-day, \
    or give the column the meaning `expires_at:day-first` or `expires_at:month-first`";
const OTHER_ORDER: &str = "has its day and month in another order than the column";
/// What people and databases write for a user who does not expire.
const NEVER: [&str; 5] = ["never", "none", "infinity", "0000-00-00", "0000-00-00 00:00:00"];

pub fn means_never(text: &str) -> bool {
    NEVER.iter().any(|never| never.eq_ignore_ascii_case(text))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    None,
    Proves(DateOrder),
    Contradictory,
}

impl Evidence {
    /// What a date says that can be read in only one way. A date with dots says nothing about those with slashes.
    fn of(text: &str) -> Self {
        if text.split_whitespace().next().is_some_and(|date| date.contains('.')) {
            return Self::None;
        }
        let fits = |order| parse_time_in(text, Some(order)).is_ok();
        match (fits(DateOrder::DayFirst), fits(DateOrder::MonthFirst)) {
            (true, true) => Self::None,
            (true, false) => Self::Proves(DateOrder::DayFirst),
            (false, true) => Self::Proves(DateOrder::MonthFirst),
            (false, false) => Self::Contradictory,
        }
    }

    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, only) | (only, Self::None) => only,
            _ if self == other => self,
            _ => Self::Contradictory,
        }
    }
}

enum WaitingRow {
    Row(u64, Box<Result<FileRow, RefusedRow>>),
    NoUser,
}

/// Passes the rows on in their order, with dates of expiry that can be read in only one way.
pub(super) struct DateReader<'a> {
    sink: &'a mut dyn RowSink,
    named_order: Option<DateOrder>,
    evidence: Evidence,
    has_used_evidence: bool,
    waiting: Vec<WaitingRow>,
    waiting_bytes: usize,
}

impl<'a> DateReader<'a> {
    pub(super) fn new(sink: &'a mut dyn RowSink) -> Self {
        Self {
            named_order: sink.choices().date_order,
            sink,
            evidence: Evidence::None,
            has_used_evidence: false,
            waiting: Vec::new(),
            waiting_bytes: 0,
        }
    }

    /// Passes the waiting rows on. The end of the file needs this call.
    pub(super) fn flush(&mut self) -> Result<(), UserFileError> {
        self.waiting_bytes = 0;
        for waiting in std::mem::take(&mut self.waiting) {
            match waiting {
                WaitingRow::Row(line, row) => {
                    let row = row.and_then(|row| self.settle(line, row));
                    self.sink.row(line, row)?;
                }
                WaitingRow::NoUser => self.sink.pass_over()?,
            }
        }
        Ok(())
    }

    fn wait(&mut self, row: WaitingRow, bytes: usize) -> Result<(), UserFileError> {
        self.waiting.push(row);
        self.waiting_bytes += size_of::<FileRow>() + bytes;
        if self.waiting_bytes >= MAX_WAITING_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Learns from the date of a row. Returns whether the row needs the evidence of others.
    fn observe(&mut self, line: u64, row: &FileRow) -> bool {
        let Some(text) = expiry_of(row) else {
            return false;
        };
        if let Err(error) = parse_time(text) {
            return error == TimeError::Ambiguous;
        }
        self.evidence = self.evidence.and(Evidence::of(text));
        if self.evidence == Evidence::Contradictory && std::mem::take(&mut self.has_used_evidence) {
            let why = "this date has another order of day and month than earlier rows were read in. Check their dates";
            self.sink.warnings().add(line, why);
        }
        false
    }

    fn settle(&mut self, line: u64, mut row: FileRow) -> Result<FileRow, RefusedRow> {
        let Some(text) = expiry_of(&row) else {
            return Ok(row);
        };
        let refuse = |why: &str| {
            bad_row(
                line,
                row.user_id.as_str().unwrap_or_default(),
                &[Violation::new("expires_at", why)],
            )
        };
        let alone = parse_time(text);
        let order = match (self.named_order, self.evidence) {
            (Some(order), _) => order,
            _ if alone != Err(TimeError::Ambiguous) => return Ok(row),
            (None, Evidence::Proves(order)) => {
                self.has_used_evidence = true;
                order
            }
            (None, Evidence::None | Evidence::Contradictory) => return Err(refuse(UNPROVEN)),
        };
        match parse_time_in(text, Some(order)) {
            Ok(time) => row.expires_at = time.to_string().into(),
            Err(_) if alone.is_ok() => return Err(refuse(OTHER_ORDER)),
            // The check of the row says why the text is no date.
            Err(_) => {}
        }
        Ok(row)
    }
}

/// `None` for the usual dates, which begin with their year.
fn expiry_of(row: &FileRow) -> Option<&str> {
    let text = row.expires_at.as_str()?;
    let begins_with_year = text.bytes().take(4).all(|byte| byte.is_ascii_digit());
    (!begins_with_year).then_some(text)
}

impl RowSink for DateReader<'_> {
    fn row(&mut self, line: u64, row: Result<FileRow, RefusedRow>) -> Result<(), UserFileError> {
        if self.named_order.is_some() {
            let row = row.and_then(|row| self.settle(line, row));
            return self.sink.row(line, row);
        }
        let is_unclear = row.as_ref().is_ok_and(|row| self.observe(line, row));
        if !is_unclear && self.waiting.is_empty() {
            return self.sink.row(line, row);
        }
        let bytes = row
            .as_ref()
            .map_or(0, |row| serde_json::to_vec(row).map_or(0, |json| json.len()));
        self.wait(WaitingRow::Row(line, Box::new(row)), bytes)
    }

    fn pass_over(&mut self) -> Result<(), UserFileError> {
        if self.waiting.is_empty() {
            return self.sink.pass_over();
        }
        self.wait(WaitingRow::NoUser, 0)
    }

    fn warnings(&mut self) -> &mut Warnings {
        self.sink.warnings()
    }

    fn set_format(&mut self, name: String) {
        self.sink.set_format(name);
    }

    fn choices(&self) -> &ColumnChoices {
        self.sink.choices()
    }

    fn set_columns(&mut self, columns: &[ListedColumn]) {
        self.sink.set_columns(columns);
    }
}
