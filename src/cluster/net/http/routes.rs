//! What responds to the requests of a port: a router, or a single function.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tower::Service as _;

type PendingResponse = BoxFuture<'static, Response<Body>>;

/// Responds to each request of a port. Cheap to clone.
#[derive(Clone)]
pub struct PortRoutes(Arc<dyn Fn(Request<Body>) -> PendingResponse + Send + Sync>);

impl PortRoutes {
    /// Responds with one function, as ports with logins do. A router would clone its services and layers for each request, which costs as much as a login.
    pub fn new<F>(respond: impl Fn(Request<Body>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Response<Body>> + Send + 'static,
    {
        Self::boxed(move |request| respond(request).boxed())
    }

    /// Like [`Self::new`], for a function that boxes its future itself.
    pub fn boxed(respond: impl Fn(Request<Body>) -> PendingResponse + Send + Sync + 'static) -> Self {
        Self(Arc::new(respond))
    }

    pub(super) fn respond(&self, request: Request<Body>) -> PendingResponse {
        (self.0)(request)
    }
}

impl From<Router> for PortRoutes {
    fn from(router: Router) -> Self {
        // Otherwise axum prepares the routes for each request.
        let router: Router = router.with_state(());
        // Routers are always ready. Each call needs its own clone.
        Self::new(move |request| router.clone().call(request).map(|Ok(response)| response))
    }
}
