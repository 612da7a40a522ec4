//! `portcullis site`: the sites of a centre, and the centre of a site.

mod centre;
mod command;
mod following;
mod shown;

pub(super) use self::command::{SiteCommand, run};
