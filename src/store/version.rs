//! The cluster version. It says which commands and fields may enter the log, and in which format, so that programs of two releases can work together.

use portcullis_model::auth::Feature;

use super::handle::Store;

/// This program works in clusters of version 1 up to this one.
pub const NEWEST_VERSION: u32 = if cfg!(feature = "next-version") { 6 } else { 5 };

impl Store {
    pub fn cluster_version(&self) -> u32 {
        self.view().decoded.load().cluster_version
    }

    pub fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.cluster_version())
    }
}

/// Fails if a program that knows the versions up to `newest` is too old for the cluster.
pub fn check_version(cluster: u32, newest: u32) -> Result<(), String> {
    if cluster > newest {
        return Err(format!(
            "the cluster was finalised at version {cluster}, but this program knows only version {newest}: install the newer release"
        ));
    }
    Ok(())
}
