//! The secrets and files that settings name.

pub(crate) mod mask;
pub(crate) mod public_files;
pub(crate) mod secret_folder;
pub(crate) mod values;
