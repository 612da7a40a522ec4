//! The values of the first rows, by column. A guess must fit them.

use std::collections::HashSet;

use super::cell::Cell;
use super::marks::is_comment;
use super::suspects::is_null;

const MAX_SAMPLE_ROWS: usize = 1000;
const MAX_SAMPLE_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Sample {
    rows: Vec<Vec<String>>,
    bytes: usize,
}

impl Sample {
    pub(super) fn add(&mut self, row: Vec<String>) {
        // An empty cell takes memory too.
        self.bytes += row.iter().map(|text| text.len() + size_of::<String>()).sum::<usize>();
        let is_blank = row.iter().all(|text| text.trim().is_empty());
        if !is_blank && !row.first().is_some_and(|first| is_comment(first)) {
            self.rows.push(row);
        }
    }

    pub(super) fn add_cells(&mut self, cells: &[Cell]) {
        self.add(cells.iter().map(|cell| cell.text.clone()).collect());
    }

    pub(super) const fn is_full(&self) -> bool {
        self.rows.len() >= MAX_SAMPLE_ROWS || self.bytes >= MAX_SAMPLE_BYTES
    }

    pub(super) fn column(&self, position: usize) -> ColumnValues<'_> {
        let cells = self.rows.iter().filter_map(|row| row.get(position));
        let mut filled: Vec<_> = cells.map(|text| text.trim()).collect();
        let rows = filled.len();
        filled.retain(|text| !text.is_empty() && !is_null(text));
        ColumnValues { filled, rows }
    }
}

pub(super) struct ColumnValues<'a> {
    filled: Vec<&'a str>,
    rows: usize,
}

impl ColumnValues<'_> {
    pub(super) const fn is_empty(&self) -> bool {
        self.filled.is_empty()
    }

    pub(super) const fn has_gaps(&self) -> bool {
        self.filled.len() < self.rows
    }

    /// Whether each filled cell passes the test. That is true for an empty column.
    pub(super) fn all(&self, test: impl Fn(&str) -> bool) -> bool {
        self.filled.iter().all(|text| test(text))
    }

    pub(super) fn any(&self, test: impl Fn(&str) -> bool) -> bool {
        self.filled.iter().any(|text| test(text))
    }

    /// A sheet can have a few rows twice.
    pub(super) fn are_different(&self) -> bool {
        self.different() * 10 >= self.filled.len() * 9
    }

    /// In a small sheet, a single repeated row is already too much for `are_different`.
    pub(super) fn can_identify_most_rows(&self) -> bool {
        self.different() * 2 > self.rows
    }

    pub(super) fn can_identify_rows(&self) -> bool {
        self.filled.len() * 2 >= self.rows && self.are_different()
    }

    fn different(&self) -> usize {
        self.filled.iter().collect::<HashSet<_>>().len()
    }
}
