//! The health checks over HTTP: `/healthz`, `/readyz` and `/readyz?quorum`.

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;

use super::metrics::Sources;

/// Whether the process runs.
pub(super) async fn live() -> impl IntoResponse {
    ([(CACHE_CONTROL, "no-store")], "ok\n")
}

/// Whether the node answers logins. With `?quorum`, whether it also has current data and takes changes.
pub(super) async fn ready(State(sources): State<Sources>, RawQuery(query): RawQuery) -> impl IntoResponse {
    sources.cluster.note_health_check();
    let checked = if query.is_some_and(|query| asks_for_quorum(&query)) {
        let verdict = sources.cluster.verdict();
        if verdict.is_serving() {
            Ok(())
        } else {
            Err(format!("this node {verdict}"))
        }
    } else {
        (sources.readiness)()
    };
    let (status, text) = match checked {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    };
    (status, [(CACHE_CONTROL, "no-store")], text)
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
