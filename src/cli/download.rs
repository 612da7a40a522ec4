//! Restarts an export or a backup at another node if the connection breaks.

use std::path::Path;

use tonic::{Code, Status};

use super::options::GlobalOptions;
use super::terminal::output::note;

/// Makes at most one attempt for each endpoint. Standard output gets only one, because its reader already has a part.
pub(super) async fn until_complete(
    path: &Path,
    global: &GlobalOptions,
    download: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    if path != Path::new("-") {
        for _ in 1..global.target()?.context.endpoints.len() {
            match download().await {
                Err(error) if error.downcast_ref().is_some_and(is_broken_connection) => {
                    note("The connection was lost; beginning again at another node.");
                }
                result => return result,
            }
        }
    }
    download().await
}

/// The errors of a node have details, and those of a connection do not.
fn is_broken_connection(status: &Status) -> bool {
    status.details().is_empty()
        && matches!(
            status.code(),
            Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled
        )
}
