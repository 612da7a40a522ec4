//! `portcullis dev`: a cluster on this machine, ready to use.

mod discovery;
mod files;
mod processes;
mod run;
mod setup;

pub(super) use self::discovery::{RunningDev, running_devs};
pub(super) use self::run::{DevOptions, run};
pub(super) use self::setup::DEMO_USER;
