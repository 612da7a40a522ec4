//! Routes and middleware.

use std::sync::Arc;

use axum::extract::DefaultBodyLimit;
use axum::http::{Method, Uri};
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Router};
use portcullis_model::tasks::supervise;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;

use super::app_state::AppState;
use super::flash::redirect;
use super::page_error::PageError;
use super::request::ForNamespaces;
use super::{
    account, addresses, api_keys, assets, authenticator_deletion, authenticator_details,
    authenticator_editor as editor, authenticator_overview, authenticator_switches as switches,
    authenticator_types as types, authenticators, bans, chain_order, changes, cluster, cluster_settings, connect,
    denial, denials, groups, help, history, imports, live, namespaces, operators, origin, overview, page_audit,
    page_error, palette, permissions, read_your_writes, sign_in, time_zone, try_login, user, user_export,
    user_rotation, user_status, users,
};

type Routes = Router<Arc<AppState>>;

const LIVE_PAGES: live::LivePages = &[
    ("health", |_, _| Ok((Vec::new(), 0))),
    ("overview", overview::live),
    ("chain", authenticators::live),
    ("authenticator", authenticator_overview::live),
    ("status", authenticator_details::live),
    ("cluster", cluster::live),
    ("connect", connect::live),
    ("import", imports::live),
];

/// A form can hold a bundle of certificates, and the encrypted draft with the same bundle. Uploads have their own limit.
const MAX_FORM_BYTES: usize = 1 << 20;

/// Takes a third of a millisecond per page. Higher levels cost more than they save.
const COMPRESSION_LEVEL: i32 = 4;

/// Creates the router with its middleware, and starts sampling metrics.
pub fn routes(app: AppState) -> Router {
    let app = Arc::new(app);
    tokio::spawn(supervise("dashboard-charts", Arc::clone(&app), history::sample));
    Router::new()
        .merge(general_routes())
        .merge(chain_routes())
        .merge(namespace_routes())
        .merge(authenticator_routes())
        .merge(user_routes(&app))
        .merge(system_routes())
        .fallback(no_such_page)
        .method_not_allowed_fallback(redirect_to_parent)
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(from_fn(time_zone::use_browser_zone))
        .layer(from_fn_with_state(
            Arc::clone(&app),
            read_your_writes::wait_for_last_write,
        ))
        .layer(from_fn(origin::refuse_cross_site))
        .layer(from_fn_with_state(Arc::clone(&app), page_audit::record))
        .layer(from_fn_with_state(Arc::clone(&app), page_error::render_errors))
        .layer(from_fn(origin::add_security_headers))
        .layer(CompressionLayer::new().quality(CompressionLevel::Precise(COMPRESSION_LEVEL)))
        .with_state(app)
}

fn general_routes() -> Routes {
    Router::new()
        .route("/", get(overview::page))
        .route("/connect", get(connect::programs))
        .route("/connect/{program}", get(connect::form).post(connect::create_key))
        .route("/login", get(sign_in::form).post(sign_in::sign_in))
        .route("/setup", get(sign_in::setup_form).post(sign_in::set_up))
        .route("/assets/{build}/{name}", get(assets::get))
        .route("/ui/events", get(live::events).layer(Extension(LIVE_PAGES)))
        .route("/ui/palette", get(palette::search))
}

/// The only pages for the account of a namespace.
fn namespace_routes() -> Routes {
    Router::new()
        .route("/denials", get(denials::page))
        .route("/denials/{id}", get(denial::page))
        .route("/logout", post(sign_in::sign_out))
        .route("/users", get(users::redirect_to_users))
        .route("/account", get(account::page))
        .route("/account/theme", post(account::save_appearance))
        .route("/account/password", post(account::change_password))
        .route("/account/sessions", post(account::end_sessions))
        .route(
            "/authenticators/{id}/users",
            get(users::list).post(users::change_selected),
        )
        .route("/authenticators/{id}/users/new", get(user::new).post(user::create))
        .route("/authenticators/{id}/users/restore", post(user::restore))
        .route("/authenticators/{id}/users/{user}", get(user::edit).post(user::update))
        .route("/authenticators/{id}/users/{user}/unlock", post(user_status::unlock))
        .route("/authenticators/{id}/users/{user}/delete", post(user::delete))
        .route(
            "/authenticators/{id}/users/{user}/rotate",
            get(user_rotation::form).post(user_rotation::rotate),
        )
        .route("/groups", get(groups::list))
        .route("/groups/rules", get(groups::form).post(groups::save))
        .route("/bans", get(bans::list))
        .route("/bans/new", get(bans::form).post(bans::add))
        .route("/bans/remove", post(bans::remove))
        .layer(Extension(ForNamespaces))
}

fn chain_routes() -> Routes {
    let new = get(editor::form).post(editor::submit);
    Router::new()
        .route("/authenticators", get(authenticators::list))
        .route("/authenticators/order", post(chain_order::reorder))
        .route("/authenticators/new", get(types::page))
        .route("/authenticators/new/{mechanism}/{backend}", new)
        .route("/chains/new", get(types::new_chain).post(types::name_chain))
        .route("/permissions", get(permissions::page).post(permissions::save))
        .route("/try", get(try_login::form).post(try_login::submit))
}

fn authenticator_routes() -> Routes {
    Router::new()
        .route("/authenticators/{id}", get(authenticator_overview::page))
        .route(
            "/authenticators/{id}/reset",
            post(authenticator_overview::reset_counters),
        )
        .route(
            "/authenticators/{id}/purge",
            get(switches::confirm_clearing_cache).post(authenticator_overview::clear_cache),
        )
        .route("/authenticators/{id}/check", post(authenticator_overview::check_again))
        .route("/authenticators/{id}/enabled", post(switches::set_enabled))
        .route(
            "/authenticators/{id}/skip",
            get(switches::confirm_skipping).post(switches::skip),
        )
        .route("/authenticators/{id}/changes", get(changes::of_authenticator))
        .route("/authenticators/{id}/settings", get(editor::form).post(editor::submit))
        .route(
            "/authenticators/{id}/delete",
            get(authenticator_deletion::confirm).post(authenticator_deletion::delete),
        )
}

fn user_routes(app: &AppState) -> Routes {
    let max_bytes = usize::try_from(app.settings.max_upload_bytes).unwrap_or(usize::MAX);
    let upload = post(imports::upload).layer(DefaultBodyLimit::max(max_bytes));
    Router::new()
        .route(
            "/authenticators/{id}/export",
            get(user_export::form).post(user_export::download),
        )
        .route("/authenticators/{id}/users/import", get(imports::new).merge(upload))
        .route("/authenticators/{id}/users/import/template.csv", get(imports::template))
        .route(
            "/authenticators/{id}/users/imports/{import}",
            get(imports::show).post(imports::repeat),
        )
        .route("/authenticators/{id}/users/imports/{import}/stop", post(imports::stop))
        .route(
            "/authenticators/{id}/users/imports/{import}/rejected.csv",
            get(imports::download_rejected),
        )
}

fn system_routes() -> Routes {
    let one_account = get(operators::account).post(operators::update_account);
    let delete_account = get(operators::confirm_account_deletion).post(operators::delete_account);
    let delete_key = get(operators::confirm_key_deletion).post(operators::delete_key);
    let one_node = get(cluster::confirm_removal).post(cluster::remove);
    let leadership = get(cluster::confirm_hand_over).post(cluster::hand_over);
    Router::new()
        .route("/addresses", get(addresses::page))
        .route("/addresses/unlock", post(addresses::unlock))
        .route("/addresses/exempt", post(addresses::exempt))
        .route("/namespaces", get(namespaces::list))
        .route(
            "/namespaces/{name}/delete",
            get(namespaces::confirm).post(namespaces::delete),
        )
        .route("/cluster", get(cluster::page))
        .route("/cluster/join", post(cluster::add_node))
        .route("/cluster/promote", post(cluster::promote))
        .route("/cluster/snapshot", post(cluster::take_snapshot))
        .route("/cluster/nodes/{id}/hand-over", leadership)
        .route("/cluster/nodes/{id}/remove", one_node)
        .route("/changes", get(changes::list))
        .route("/changes/events", get(changes::events))
        .route("/changes/{revision}", get(changes::show))
        .route("/changes/{revision}/restore/{version}", post(changes::restore))
        .route("/operators", get(operators::page))
        .route("/operators/accounts", post(operators::add_account))
        .route("/operators/accounts/{name}", one_account)
        .route("/operators/accounts/{name}/delete", delete_account)
        .route("/operators/keys", post(api_keys::add))
        .route("/operators/keys/{id}", get(api_keys::page).post(api_keys::rotate))
        .route("/operators/keys/{id}/delete", delete_key)
        .route("/settings", get(cluster_settings::page).post(cluster_settings::save))
        .route("/help", get(help::page))
        .route("/help/{kind}", get(help::kind))
}

async fn no_such_page() -> Result<Response, PageError> {
    Err(PageError::no_such_page())
}

/// A browser can GET the URL of a form after signing in again.
async fn redirect_to_parent(method: Method, uri: Uri) -> Result<Response, PageError> {
    let parent = uri.path().rsplit_once('/').filter(|_| !origin::is_write(&method));
    let (parent, _) = parent.ok_or_else(PageError::no_such_page)?;
    let query = uri.query().map_or_else(String::new, |query| format!("?{query}"));
    Ok(redirect(&format!("/{}{query}", parent.trim_start_matches('/'))))
}
