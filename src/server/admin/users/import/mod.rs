//! Import of users from tables, workbooks, JSON and files of other programs: validate the rows that `foreign` reads, hash, write in batches, report.

mod batches;
mod comparison;
mod estimate;
mod handover;
mod incoming;
mod jobs;
mod kept;
mod offline;
mod options;
mod passwords;
mod report;
mod rows;
mod run;
mod target;
#[cfg(test)]
mod tests;
mod twins;
mod upload;
mod values;
mod without_password;
mod writing;

pub use portcullis_foreign::user_files::{ImportFormat, attribute_name};

pub use self::estimate::RowEstimate;
pub use self::incoming::IncomingFile;
pub use self::jobs::{ImportJobs, NodeImport, Upload};
pub use self::offline::{check_user_file, count_rows};
pub use self::options::{ImportOptions, PasswordType};
