//! Settings of the dashboard.

use serde::{Deserialize, Serialize};

/// The pages for operators, on the HTTP listener.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Whether the pages are served.
    pub enabled: bool,
    /// The name in titles. If it is empty, pages show the start of the cluster id.
    pub cluster_name: String,
    /// The size limit of an uploaded file of users.
    pub max_upload_bytes: u64,
    /// How many open pages can get live updates at once.
    pub max_live_pages: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            enabled: true,
            cluster_name: String::new(),
            max_upload_bytes: 100 * 1024 * 1024,
            max_live_pages: 1000,
        }
    }
}
