//! Reads the rows of an import: from CSV, workbooks and JSON, and from the user files of other programs.

mod cell;
mod choices;
mod columns;
mod dates;
mod delimited;
mod error;
mod format;
mod guess;
mod header;
mod json;
mod json_members;
mod layout;
mod lines;
mod marks;
mod recognise;
mod sample;
mod sink;
mod states;
mod suspects;
mod table;
mod vocabulary;
mod workbook;

pub use self::choices::{ColumnChoices, attribute_name};
pub use self::columns::shown;
pub use self::dates::means_never;
pub use self::error::UserFileError;
pub use self::format::ImportFormat;
pub use self::lines::{MAX_FILE_BYTES, read_error};
pub use self::marks::{ESCAPED_NAME, EXPORT_HEADER, is_comment, is_formula};
pub use self::recognise::read_file;
pub use self::sink::{FileRow, ListedColumn, MAX_SHOWN_CHARS, RefusedRow, RowSink, Warnings, bad_row};
pub use self::states::UserState;
pub use self::suspects::{HashLikeness, check_text, hash_likeness, is_null, is_placeholder};
