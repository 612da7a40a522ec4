//! The health checks over HTTP: `/healthz`, `/readyz` and `/readyz?quorum`.

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::{IntoResponse as _, Response};

use super::metrics::Sources;

/// Envoy has one result for each host, so it cannot fall back from one check to another. With this header, it uses a node only if
/// too few others are healthy.
const ENVOY_DEGRADED: &str = "x-envoy-degraded";

/// Whether the process runs.
pub(super) async fn live() -> Response {
    response(StatusCode::OK, "ok")
}

/// Whether the node answers logins. With `?quorum`, whether it also has current data and takes changes.
pub(super) async fn ready(State(sources): State<Sources>, RawQuery(query): RawQuery) -> Response {
    sources.cluster.note_health_check();
    let verdict = sources.cluster.verdict();
    if verdict.is_serving() {
        return response(StatusCode::OK, "ready");
    }
    if query.is_some_and(|query| asks_for_quorum(&query)) {
        return response(StatusCode::SERVICE_UNAVAILABLE, &format!("this node {verdict}"));
    }
    match (sources.readiness)() {
        Ok(()) => ([(ENVOY_DEGRADED, "true")], response(StatusCode::OK, "ready")).into_response(),
        Err(why) => response(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

fn response(status: StatusCode, line: &str) -> Response {
    (status, [(CACHE_CONTROL, "no-store")], format!("{line}\n")).into_response()
}

/// Some programs can send a parameter only with a value.
fn asks_for_quorum(query: &str) -> bool {
    query.split('&').any(|parameter| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        name == "quorum" && !["false", "0"].contains(&value)
    })
}

#[cfg(test)]
mod tests {
    use super::asks_for_quorum;

    #[test]
    fn the_parameter_counts_with_and_without_a_value() {
        for query in ["quorum", "quorum=", "quorum=1", "verbose&quorum=true"] {
            assert!(asks_for_quorum(query), "{query}");
        }
        for query in ["", "quorum=false", "quorum=0", "noquorum", "verbose=quorum"] {
            assert!(!asks_for_quorum(query), "{query}");
        }
    }
}
