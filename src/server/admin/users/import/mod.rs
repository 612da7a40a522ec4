//! Import of users from tables, workbooks, JSON and files of other programs: recognise, read, validate, hash, write in batches, report.

mod batches;
mod cell;
mod columns;
mod comparison;
mod delimited;
mod estimate;
mod header;
mod jobs;
mod json;
mod kept;
mod lines;
mod options;
mod passwords;
mod recognise;
mod report;
mod rows;
mod run;
mod sink;
mod suspects;
mod table;
#[cfg(test)]
mod tests;
mod upload;
mod values;
mod workbook;

pub use self::batches::check_user_file;
#[cfg(fuzzing)]
pub use self::batches::count_rows;
pub use self::estimate::RowEstimate;
pub use self::jobs::{ImportJobs, NodeImport, Upload};
pub use self::options::{ImportFormat, ImportOptions, PasswordType};
