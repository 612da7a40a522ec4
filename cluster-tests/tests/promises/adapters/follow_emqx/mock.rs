//! A mock of EMQX's API, because EMQX does not run here. Its responses are recordings of EMQX 5.8.9, with the clients of the test.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Result, ensure};
use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use cluster_tests::wait_for;
use serde_json::{Value, json};

const RECORDINGS: &str = include_str!("../../../../data/emqx-5.8/http/clients-api.ndjson");

#[derive(Clone, Default)]
pub(super) struct EmqxMock(Arc<Mutex<MockState>>);

#[derive(Default)]
pub(super) struct MockState {
    /// The sessions by their client ID.
    sessions: BTreeMap<String, Value>,
    /// If a URL contains one of these texts, the response has that status.
    pub(super) failures: BTreeMap<&'static str, StatusCode>,
    /// How often the first page of all clients was listed.
    pub(super) full_lists: usize,
    /// The switch of the caches for all clients. EMQX before 5.9 has none. These two responses follow the source of EMQX 6.2.
    pub(super) node_cache: Option<bool>,
}

/// The body of the first recorded response that contains this text.
fn recorded(text: &str) -> Value {
    for line in RECORDINGS.lines() {
        let exchange: Value = serde_json::from_str(line).unwrap();
        let body = exchange["response"].as_str().unwrap();
        if body.contains(text) {
            return serde_json::from_str(body).unwrap();
        }
    }
    panic!("no recording contains {text}")
}

fn recorded_session(text: &str, username: &str) -> Value {
    let mut session = recorded(text)["data"][0].take();
    session["username"] = json!(username);
    session["connected_at"] = json!("2020-01-01T00:00:00.000+00:00");
    session
}

pub(super) fn online(username: &str) -> Value {
    recorded_session(r#""connected":true"#, username)
}

pub(super) fn offline(username: &str) -> Value {
    recorded_session(r#""connected":false"#, username)
}

impl EmqxMock {
    pub(super) async fn serve(&self) -> Result<SocketAddr> {
        let routes = Router::new()
            .route("/api/v5/clients", get(list))
            .route("/api/v5/clients/{id}", get(look_up))
            .route("/api/v5/clients/kickout/bulk", post(kick))
            .route("/api/v5/authentication/settings", get(login_settings))
            .route("/api/v5/authorization/node_cache", get(rights_cache))
            .layer(from_fn_with_state(self.clone(), fail_or_pass))
            .with_state(self.clone());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        tokio::spawn(axum::serve(listener, routes).into_future());
        Ok(address)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, MockState> {
        self.0.lock().unwrap()
    }

    pub(super) fn add(&self, client_id: &str, mut session: Value) {
        session["clientid"] = json!(client_id);
        self.state().sessions.insert(client_id.to_owned(), session);
    }

    /// Waits until exactly these client IDs have a session.
    pub(super) async fn keeps_only(&self, expected: &[&str]) -> Result<()> {
        wait_for("the disconnects", async || {
            let remaining: Vec<_> = self.state().sessions.keys().cloned().collect();
            ensure!(remaining == expected, "these sessions remain: {remaining:?}");
            Ok(Some(()))
        })
        .await
    }
}

async fn fail_or_pass(State(mock): State<EmqxMock>, request: Request, next: Next) -> Response {
    assert_eq!(request.headers()["authorization"], "Basic a2V5OnNlY3JldA==");
    let url = request.uri().to_string();
    let failures = mock.state().failures.clone();
    for (text, status) in failures {
        if url.contains(text) {
            return status.into_response();
        }
    }
    next.run(request).await
}

async fn list(State(mock): State<EmqxMock>, Query(query): Query<BTreeMap<String, String>>) -> String {
    let page: usize = query["page"].parse().unwrap();
    let limit: usize = query["limit"].parse().unwrap();
    let mut state = mock.state();
    if page == 1 && !query.contains_key("username") {
        state.full_lists += 1;
    }
    let mut found: Vec<_> = state.sessions.values().collect();
    if let Some(name) = query.get("username") {
        found.retain(|session| session["username"] == *name);
    }
    let mut response = recorded(r#""data":[]"#);
    response["data"] = json!(found.chunks(limit).nth(page - 1).unwrap_or_default());
    response["meta"]["page"] = json!(page);
    response["meta"]["count"] = json!(found.len());
    response["meta"]["hasnext"] = json!(found.len() > page * limit);
    response.to_string()
}

async fn look_up(State(mock): State<EmqxMock>, Path(id): Path<String>) -> Response {
    match mock.state().sessions.get(&id) {
        Some(session) => session.to_string().into_response(),
        None => (StatusCode::NOT_FOUND, recorded("CLIENTID_NOT_FOUND").to_string()).into_response(),
    }
}

async fn kick(State(mock): State<EmqxMock>, body: String) -> StatusCode {
    for id in serde_json::from_str::<Vec<String>>(&body).unwrap() {
        mock.state().sessions.remove(&id);
    }
    StatusCode::NO_CONTENT
}

async fn login_settings(State(mock): State<EmqxMock>) -> Result<String, StatusCode> {
    let is_on = mock.state().node_cache.ok_or(StatusCode::NOT_FOUND)?;
    Ok(json!({"node_cache": {"enable": is_on, "cache_ttl": "1m"}}).to_string())
}

async fn rights_cache(State(mock): State<EmqxMock>) -> Result<String, StatusCode> {
    let is_on = mock.state().node_cache.ok_or(StatusCode::NOT_FOUND)?;
    Ok(json!({"enable": is_on, "cache_ttl": "1m"}).to_string())
}
