//! The manual says what the program does.

mod api_reference;
mod commands;
mod examples;
mod fault_table;
mod jobs;
mod last_release;
mod links;
mod machine;
mod page_run;
mod references;
mod settings;
mod three_hosts;
