//! Finds the files and variables that the settings name and this node lacks, as it does after it was added or replaced.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::SecretFolder;
use portcullis_model::tasks::run_blocking;
use portcullis_server::admin::needed_secrets;
use tokio::time::timeout;

use super::local_node::LocalNode;

const INTERVAL: Duration = Duration::from_secs(10);
/// An operator who has added the file expects the warning to end at once.
const INTERVAL_WHILE_MISSING: Duration = Duration::from_secs(1);

pub(super) async fn keep_checking(node: Arc<LocalNode>, folder: SecretFolder) {
    let mut changes = node.store.watch_authenticators();
    loop {
        let store = node.store.clone();
        let folder = folder.clone();
        let missing = run_blocking(move || {
            let mut names = needed_secrets(&store);
            names.retain(|name| !folder.has(name));
            names
        })
        .await;
        let known = node.missing_secrets.send_replace(missing.clone());
        for name in missing.iter().filter(|name| !known.contains(name)) {
            tracing::warn!(name, "secret of the settings is missing on this node");
        }
        let interval = if missing.is_empty() {
            INTERVAL
        } else {
            INTERVAL_WHILE_MISSING
        };
        if let Ok(Err(_closed)) = timeout(interval, changes.changed()).await {
            return;
        }
    }
}
