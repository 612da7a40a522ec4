//! The manual says what the program does.

mod commands;
mod examples;
mod getting_started;
mod links;
mod references;
mod settings;
