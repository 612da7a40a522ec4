//! The list of paths, and the two that need no key.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, delete, get, post, put};
use portcullis_server::admin::Twins;
use portcullis_server::api::PUBLIC_REQUEST_BYTES;
use serde::Deserialize;
use serde_json::json;
use tower::ServiceExt as _;

use super::request::{EmqxError, EmqxResult, channel_for, not_found, not_implemented, ok, read_json};
use super::{authenticators, bans, import, rules, settings, sources, users, warnings};
use crate::body::SentBody;
use crate::channel::{Gateway, json_response, refuse_browsers};

pub(crate) fn routes(gateway: Gateway) -> Router {
    let built_in = Router::new()
        .route("/rules", delete(rules::purge))
        .route(
            "/rules/all",
            get(rules::get_all).post(rules::set_all).delete(rules::delete_all),
        )
        .route("/rules/{kind}", get(rules::list).post(rules::create))
        .route(
            "/rules/{kind}/{name}",
            get(rules::get).put(rules::put).delete(rules::delete),
        );
    let paths = Router::new()
        .route("/status", get(status))
        .route("/login", post(login))
        .route(
            "/authentication",
            get(authenticators::list).post(authenticators::create),
        )
        .route("/authentication/settings", any(no_node_cache))
        .route("/authentication/node_cache", any(no_node_cache))
        .route("/authentication/node_cache/{*rest}", any(no_node_cache))
        .route("/authentication/order", put(authenticators::reorder))
        .route(
            "/authentication/{id}",
            get(authenticators::get)
                .put(authenticators::update)
                .delete(authenticators::delete),
        )
        .route("/authentication/{id}/status", get(authenticators::status))
        .route(
            "/authentication/{id}/position/{position}",
            put(authenticators::position),
        )
        .route(
            "/authentication/{id}/metrics/reset",
            post(authenticators::reset_metrics),
        )
        .route("/authentication/{id}/users", get(users::list).post(users::create))
        .route(
            "/authentication/{id}/users/{name}",
            get(users::get)
                .put(|call| users::update(call, Twins::Untouched))
                .delete(|call| users::delete(call, Twins::Untouched)),
        )
        // These are paths and no parameters, because an older node would ignore a parameter.
        .route(
            "/authentication/{id}/users/{name}/with_twins",
            put(|call| users::update(call, Twins::Included)).delete(|call| users::delete(call, Twins::Included)),
        )
        .route(
            "/authentication/{id}/import_users/with_twins",
            post(|call| import::import(call, Twins::Included)),
        )
        .route(
            "/authentication/{id}/import_users",
            post(|call| import::import(call, Twins::Untouched)),
        )
        .route("/authorization/sources", get(sources::list).post(sources::create))
        .route("/authorization/sources/order", put(sources::reorder))
        .route(
            "/authorization/sources/{type}",
            get(sources::get).put(sources::update).delete(sources::delete),
        )
        .route("/authorization/sources/{type}/status", get(sources::status))
        .route("/authorization/sources/{type}/move", post(sources::position))
        .route("/authorization/settings", get(settings::get).put(settings::put))
        .route("/authorization/cache", delete(settings::purge_cache))
        .route("/authorization/node_cache", any(no_node_cache))
        .route("/authorization/node_cache/status", any(no_node_cache))
        .route("/authorization/node_cache/reset", post(settings::purge_cache))
        .nest("/authorization/sources/built_in_database", built_in)
        .route("/banned", get(bans::list).post(bans::create).delete(bans::delete_all))
        .route("/banned/{as}/{who}", delete(bans::delete))
        .method_not_allowed_fallback(async || {
            EmqxError::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "METHOD_NOT_ALLOWED",
                "this path does not take this method",
            )
        })
        .fallback(unknown_path)
        .layer(axum::middleware::from_fn(warnings::pass_on))
        .with_state(gateway.clone());
    Router::new()
        .route("/status", get(status))
        .nest_service("/api/v5", paths.map_request(without_final_slash))
        .with_state(gateway)
}

/// EMQX's router ignores a slash at the end of a path.
fn without_final_slash(mut request: Request) -> Request {
    if let Some(path) = request.uri().path().strip_suffix('/')
        && !path.is_empty()
        && let Ok(uri) = format!("{path}?{}", request.uri().query().unwrap_or_default()).parse()
    {
        *request.uri_mut() = uri;
    }
    request
}

async fn unknown_path(uri: Uri) -> EmqxError {
    match uri.path().split('/').nth(1) {
        Some("authentication" | "authorization" | "banned") => not_found("there is no such path"),
        _ => not_implemented(
            "nothing was done: Portcullis has only the paths for authentication, authorization and bans; send others to the broker",
        ),
    }
}

async fn no_node_cache() -> EmqxError {
    not_implemented(
        "each authenticator and rule source has its own cache here: change its setting `cache`, or run `portcullis authenticator purge-cache`",
    )
}

/// Reports readiness in EMQX's words, because scripts wait for them.
async fn status(State(gateway): State<Gateway>, request: Request) -> Response {
    let cluster = gateway.api.cluster();
    let (code, state) = match cluster.ready() {
        Ok(()) => (StatusCode::OK, "running"),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "not_running"),
    };
    let node = format!("portcullis@{}", cluster.node_id());
    if request.uri().query().is_some_and(|query| query.contains("format=json")) {
        return json_response(
            code,
            &json!({
                "node_name": node,
                "rel_vsn": env!("CARGO_PKG_VERSION"),
                "broker_status": "started",
                "app_status": state,
            }),
        );
    }
    (code, format!("Node {node} is started\nemqx is {state}")).into_response()
}

#[derive(Deserialize)]
struct SentLogin {
    password: String,
}

/// The password is an API key, and so is the token.
async fn login(State(gateway): State<Gateway>, request: Request) -> EmqxResult {
    let (head, body) = request.into_parts();
    refuse_browsers(&head.headers)?;
    let body = SentBody::new(&head.headers, body);
    let SentLogin { password } = read_json(body, PUBLIC_REQUEST_BYTES).await?;
    channel_for(&gateway, password.trim(), &head.extensions, "BAD_USERNAME_OR_PWD")
        .await
        .map_err(|error| match error.status {
            StatusCode::UNAUTHORIZED => EmqxError {
                message: "`password` must be a valid API key of Portcullis".into(),
                ..error
            },
            _ => error,
        })?;
    ok(&json!({"token": password.trim(), "version": env!("CARGO_PKG_VERSION")}))
}
