//! The manual says what the program does.

mod api_reference;
mod commands;
mod examples;
mod jobs;
mod links;
mod machine;
mod references;
mod settings;
mod three_hosts;
