//! Read-your-writes across nodes: after a change, the next page waits until its node has applied it.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use cookie::time;

use super::cookies;
use super::origin::changes_data;
use crate::app_state::AppState;

/// Holds the revision of the browser's last write.
const COOKIE: &str = "__Host-revision";
/// A node that lags longer shows a warning anyway.
const COOKIE_LIFETIME: time::Duration = time::Duration::seconds(30);
/// After this time, the page is shown with the older data.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// Waits until this node has applied the revision in the cookie. Updates the cookie after a write.
pub(crate) async fn wait_for_last_write(State(app): State<Arc<AppState>>, request: Request, next: Next) -> Response {
    let revision = cookies::read(request.headers(), COOKIE).and_then(|revision| revision.parse().ok());
    let is_asset = request.uri().path().starts_with("/assets/");
    if let Some(revision) = revision
        && !is_asset
    {
        app.admin.context.catch_up(revision, MAX_WAIT).await;
    }

    let is_write = changes_data(request.method(), request.uri().path());
    let mut response = next.run(request).await;
    if is_write {
        let revision = app.admin.context.revision().to_string();
        let cookie = cookies::host_only(COOKIE, revision, Some(COOKIE_LIFETIME));
        cookies::set(response.headers_mut(), cookie);
    }
    response
}
