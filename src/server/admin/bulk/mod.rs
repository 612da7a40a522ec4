//! One action on many users: choose them, count them, and change them batch by batch.
//!
//! A batch is one write, and leaves out the users that are as requested already. So every action can be stopped and repeated.
//! The command line sends the batches itself. For the dashboard, a job on one node does.
//!
//! No password is set before the operator has it. The command line writes its file first. The dashboard derives the passwords from
//! a seed in its form, for the download and again for the job.

mod edit;
pub(super) mod jobs;
mod node_jobs;
pub(super) mod password_file;
pub(super) mod rotation;
pub(super) mod selection;
pub(crate) mod service;
