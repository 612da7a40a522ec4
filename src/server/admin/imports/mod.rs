//! Import of users from tables, workbooks, JSON and files of other programs: validate the rows that `foreign` reads, hash, write in batches, report.

mod batches;
mod comparison;
pub(super) mod estimate;
pub(super) mod export;
pub(super) mod file;
mod handover;
pub(super) mod incoming;
pub(super) mod jobs;
mod kept;
pub(super) mod offline;
pub(crate) mod options;
mod passwords;
mod report;
mod rows;
mod run;
pub(crate) mod service;
mod target;
#[cfg(test)]
mod tests;
mod twins;
mod upload;
mod values;
mod without_password;
mod writing;
