//! The `portcullis` program, built in this package so that Cargo passes its path to the tests.

use std::path::Path;
use std::{env, fs};

use portcullis_model::auth::BoundedTable;

/// With this variable the node has small tables. It names a folder that gets a file for each table that has filled.
const FULL_TABLES: &str = "FULL_TABLES_FOLDER";

/// The same allocator as in `portcullis`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    if env::var_os(FULL_TABLES).is_some() {
        BoundedTable::shrink_for_test(record_full_table);
    }
    portcullis::cli::main()
}

fn record_full_table(table: BoundedTable) {
    let folder = env::var_os(FULL_TABLES).unwrap_or_default();
    // The test notices a missing file.
    let _created = fs::File::create_new(Path::new(&folder).join(format!("{table:?}")));
}
