//! Estimates the rows of a file, for progress bars.

/// Counts what separates the rows of a file, chunk by chunk.
#[derive(Default)]
pub struct RowEstimate {
    shape: Option<FileShape>,
    marks: u64,
}

#[derive(Clone, Copy)]
enum FileShape {
    Array,
    Object,
    Header,
    /// A workbook is compressed, so its bytes say nothing about its rows.
    Workbook,
}

impl RowEstimate {
    pub fn add(&mut self, chunk: &[u8]) {
        let shape = *self.shape.get_or_insert(match chunk {
            [b'[', ..] | [0xef, 0xbb, 0xbf, b'[', ..] | [0xff, 0xfe, b'[', ..] => FileShape::Array,
            [b'{', ..] => FileShape::Object,
            [b'P', b'K', 3, ..] => FileShape::Workbook,
            _ => FileShape::Header,
        });
        let mark = if matches!(shape, FileShape::Array) { b'{' } else { b'\n' };
        self.marks += chunk.iter().filter(|byte| **byte == mark).count() as u64;
    }

    /// `None` if the bytes do not show the number of rows.
    pub fn rows(&self) -> Option<u64> {
        match self.shape? {
            FileShape::Array | FileShape::Object => Some(self.marks),
            FileShape::Header => Some(self.marks.saturating_sub(1)),
            FileShape::Workbook => None,
        }
    }
}
