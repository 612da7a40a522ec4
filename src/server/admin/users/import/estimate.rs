//! Estimates the rows of a file, for progress bars.

/// Counts what separates the rows of a file, chunk by chunk.
#[derive(Default)]
pub struct RowEstimate {
    start: Option<FileStart>,
    marks: u64,
}

#[derive(Clone, Copy)]
enum FileStart {
    Array,
    Object,
    Header,
    /// Compressed, so its bytes say nothing.
    Workbook,
}

impl RowEstimate {
    pub fn add(&mut self, chunk: &[u8]) {
        let start = *self.start.get_or_insert(match chunk {
            [b'[', ..] | [0xef, 0xbb, 0xbf, b'[', ..] | [0xff, 0xfe, b'[', ..] => FileStart::Array,
            [b'{', ..] => FileStart::Object,
            [b'P', b'K', 3, ..] => FileStart::Workbook,
            _ => FileStart::Header,
        });
        let mark = if matches!(start, FileStart::Array) { b'{' } else { b'\n' };
        self.marks += chunk.iter().filter(|byte| **byte == mark).count() as u64;
    }

    /// `None` if the bytes do not show it.
    pub fn rows(&self) -> Option<u64> {
        match self.start? {
            FileStart::Array | FileStart::Object => Some(self.marks),
            FileStart::Header => Some(self.marks.saturating_sub(1)),
            FileStart::Workbook => None,
        }
    }
}
