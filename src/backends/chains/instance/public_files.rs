//! The public files that an authenticator has read.

use std::sync::Arc;

use portcullis_model::auth::UsedFiles;

use super::Instance;
use crate::secrets::public_files::public_names;

impl Instance {
    /// `None` if the settings name no public file. Otherwise this waits until the authenticator is open.
    pub(crate) async fn public_files(&self, settings: &str) -> Option<Arc<UsedFiles>> {
        if self.provider().is_none() && public_names(settings).is_empty() {
            return None;
        }
        match self.wait_until_open().await {
            Ok(opened) if *opened.public_files == UsedFiles::default() => None,
            Ok(opened) => Some(Arc::clone(&opened.public_files)),
            Err(_) => Some(Arc::new(UsedFiles {
                is_incomplete: true,
                ..UsedFiles::default()
            })),
        }
    }
}
