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

use crate::app_state::AppState;
use crate::logins::{addresses, denial, denials, history, try_login};
use crate::nodes::{cluster, cluster_settings};
use crate::operators::{
    api_keys, invitation, provider_draft, provider_form, second_factor, sign_in, sign_in_settings, single_sign_on,
};
use crate::permissions::{membership, rule_set};
use crate::rules::{bans, groups, permissions};
use crate::users::namespaces;
use crate::web::flash::redirect;
use crate::web::page_error::PageError;
use crate::web::request::ForNamespaces;
use crate::web::{base_path, live, origin, page_audit, page_error, read_your_writes, time_zone};
use crate::{
    assets, authenticators, chains, changes, connect, help, imports, nodes, operators, overview, palette, sites, users,
};

type Routes = Router<Arc<AppState>>;

const LIVE_PAGES: live::LivePages = &[
    ("health", |_, _| Ok(live::LiveParts::default())),
    ("overview", overview::live),
    ("chain", chains::steps::live),
    ("authenticator", authenticators::overview::live),
    ("status", authenticators::details::live),
    ("cluster", cluster::live),
    ("connect", connect::live),
    ("import", imports::progress::live),
    ("bulk", users::bulk::progress::live),
];

/// A form can hold a bundle of certificates, and the encrypted draft with the same bundle. Uploads have their own limit.
const MAX_FORM_BYTES: usize = 1 << 20;

/// This level takes a third of a millisecond per page. Higher levels cost more than they save.
const COMPRESSION_LEVEL: i32 = 4;

/// Creates the router with its middleware, and starts sampling metrics.
pub fn routes(app: AppState) -> Router {
    let app = Arc::new(app);
    tokio::spawn(supervise("dashboard-charts", Arc::clone(&app), history::sample));
    let pages = routes_at_root(Arc::clone(&app));
    if app.settings.base_path().is_empty() {
        return pages;
    }
    // The layers of a router run after it has chosen a route, so a second router removes the path.
    Router::new()
        .fallback_service(pages)
        .layer(from_fn_with_state(app, base_path::serve_below_path))
}

fn routes_at_root(app: Arc<AppState>) -> Router {
    Router::new()
        .merge(general_routes())
        .merge(chain_routes())
        .merge(namespace_routes())
        .merge(authenticator_routes())
        .merge(import_routes(&app))
        .merge(system_routes())
        .merge(site_routes())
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
        .route("/connect/grpc", get(connect::grpc::page))
        .route("/connect/{program}", get(connect::form).post(connect::create_key))
        .route("/login", get(sign_in::form).post(sign_in::sign_in))
        .route("/login/code", post(sign_in::send_code))
        .route("/login/provider", get(single_sign_on::begin))
        .route("/login/callback", get(single_sign_on::finish))
        .route("/setup", get(sign_in::setup_form).post(sign_in::set_up))
        .route("/invitation/{name}", get(invitation::form).post(invitation::accept))
        .route("/assets/{build}/{name}", get(assets::get))
        .route("/ui/events", get(live::events).layer(Extension(LIVE_PAGES)))
        .route("/ui/palette", get(palette::search))
}

/// The pages for the account of a namespace, besides those of imports.
fn namespace_routes() -> Routes {
    Router::new()
        .route("/denials", get(denials::page))
        .route("/denials/{id}", get(denial::page))
        .route("/try", get(try_login::form).post(try_login::submit))
        .route("/help", get(help::page))
        .route("/logout", post(sign_in::sign_out))
        .route("/users", get(users::list::redirect_to_users))
        .route("/account", get(operators::own_account::page))
        .route("/account/theme", post(operators::own_account::save_appearance))
        .route("/account/password", post(operators::own_account::change_password))
        .route(
            "/account/second-factor",
            get(second_factor::form).post(second_factor::set_up),
        )
        .route(
            "/account/second-factor/remove",
            get(second_factor::confirm_removal).post(second_factor::remove),
        )
        .route("/account/sessions", post(operators::own_account::end_sessions))
        .route(
            "/authenticators/{id}/users",
            get(users::list::page).post(users::selection::change_selected),
        )
        .route(
            "/authenticators/{id}/users/new",
            get(users::editor::new).post(users::editor::create),
        )
        .route(
            "/authenticators/{id}/bulk",
            get(users::bulk::form::show).post(users::bulk::confirmation::count_users),
        )
        .route(
            "/authenticators/{id}/bulk/passwords.csv",
            post(users::bulk::confirmation::download),
        )
        .route(
            "/authenticators/{id}/bulk/start",
            post(users::bulk::confirmation::start),
        )
        .route(
            "/authenticators/{id}/bulk/changes/{change}",
            get(users::bulk::progress::show),
        )
        .route(
            "/authenticators/{id}/bulk/changes/{change}/stop",
            post(users::bulk::progress::stop),
        )
        .route(
            "/authenticators/{id}/bulk/changes/{change}/continue",
            post(users::bulk::progress::resume),
        )
        .route("/authenticators/{id}/users/restore", post(users::deletion::restore))
        .route(
            "/authenticators/{id}/users/{user}",
            get(users::page::show).post(users::editor::update),
        )
        .route("/authenticators/{id}/users/{user}/edit", get(users::editor::edit))
        .route(
            "/authenticators/{id}/users/{user}/disabled",
            post(users::switch::set_disabled),
        )
        .route(
            "/authenticators/{id}/users/{user}/end-rotation",
            get(users::rotation::confirm_end).post(users::rotation::end),
        )
        .route("/authenticators/{id}/users/{user}/unlock", post(users::status::unlock))
        .route(
            "/authenticators/{id}/users/{user}/delete",
            post(users::deletion::delete),
        )
        .route(
            "/authenticators/{id}/users/{user}/rotate",
            get(users::rotation::form).post(users::rotation::rotate),
        )
        .route("/groups", get(groups::list))
        .route("/groups/rules", get(rule_set::show).post(rule_set::save))
        .route("/groups/members", post(membership::add_members))
        .route("/groups/membership", post(membership::change))
        .route(
            "/permissions",
            get(crate::permissions::page::show).post(permissions::save),
        )
        .route("/permissions/rules", get(permissions::page))
        .route("/bans", get(bans::list))
        .route("/bans/new", get(bans::form::open).post(bans::form::add))
        .route("/bans/remove", post(bans::remove))
        .layer(Extension(ForNamespaces))
}

fn chain_routes() -> Routes {
    let new = get(authenticators::editor::form).post(authenticators::editor::submit);
    Router::new()
        .route("/authenticators", get(chains::steps::list))
        .route("/authenticators/order", post(chains::order::reorder))
        .route("/authenticators/new", get(authenticators::types::page))
        .route("/authenticators/new/rules", get(authenticators::types::sources_page))
        .route("/authenticators/new/{mechanism}/{backend}", new)
        .route(
            "/chains/new",
            get(authenticators::types::new_chain).post(authenticators::types::name_chain),
        )
}

fn authenticator_routes() -> Routes {
    Router::new()
        .route("/authenticators/{id}", get(authenticators::overview::page))
        .route(
            "/authenticators/{id}/as-source",
            get(authenticators::as_source::open_form),
        )
        .route(
            "/authenticators/{id}/export",
            get(users::export::form).post(users::export::download),
        )
        .route(
            "/authenticators/{id}/reset",
            post(authenticators::overview::reset_counters),
        )
        .route(
            "/authenticators/{id}/purge",
            get(authenticators::switches::confirm_clearing_cache).post(authenticators::overview::clear_cache),
        )
        .route(
            "/authenticators/{id}/check",
            post(authenticators::overview::check_again),
        )
        .route(
            "/authenticators/{id}/enabled",
            post(authenticators::switches::set_enabled),
        )
        .route(
            "/authenticators/{id}/skip",
            get(authenticators::switches::confirm_skipping).post(authenticators::switches::skip),
        )
        .route("/authenticators/{id}/changes", get(changes::versions::of_authenticator))
        .route(
            "/authenticators/{id}/settings",
            get(authenticators::editor::form).post(authenticators::editor::submit),
        )
        .route(
            "/authenticators/{id}/delete",
            get(authenticators::deletion::confirm).post(authenticators::deletion::delete),
        )
}

/// The account of a namespace has these pages too.
fn import_routes(app: &AppState) -> Routes {
    let max_bytes = usize::try_from(app.settings.max_upload_bytes).unwrap_or(usize::MAX);
    let upload = post(imports::upload::submit).layer(DefaultBodyLimit::max(max_bytes));
    Router::new()
        .route(
            "/authenticators/{id}/users/import",
            get(imports::upload::form).merge(upload),
        )
        .route(
            "/authenticators/{id}/users/import/template.csv",
            get(imports::upload::template),
        )
        .route(
            "/authenticators/{id}/users/imports/{import}",
            get(imports::progress::show).post(imports::progress::repeat),
        )
        .route(
            "/authenticators/{id}/users/imports/{import}/stop",
            post(imports::progress::stop),
        )
        .route(
            "/authenticators/{id}/users/imports/{import}/rejected.csv",
            get(imports::rejected::download),
        )
        .route(
            "/authenticators/{id}/users/imports/{import}/passwords.csv",
            post(imports::passwords::download),
        )
        .layer(Extension(ForNamespaces))
}

fn site_routes() -> Routes {
    let deletion = get(sites::deletion::confirm).post(sites::deletion::delete);
    let restore = get(sites::restore::confirm).post(sites::restore::accept);
    Router::new()
        .route("/sites", get(sites::list::page))
        .route("/sites/new", get(sites::editor::new_form).post(sites::editor::create))
        .route("/sites/restore", restore)
        .route("/sites/named/{name}", get(sites::details::page))
        .route(
            "/sites/named/{name}/edit",
            get(sites::editor::edit_form).post(sites::editor::update),
        )
        .route(
            "/sites/named/{name}/token",
            get(sites::token::form).post(sites::token::rotate),
        )
        .route("/sites/named/{name}/delete", deletion)
        .route(
            "/sites/named/{name}/forget",
            get(sites::machines::confirm).post(sites::machines::forget),
        )
}

fn system_routes() -> Routes {
    let one_account = get(operators::accounts::account).post(operators::accounts::update_account);
    let delete_account = get(operators::deletion::confirm_account_deletion).post(operators::deletion::delete_account);
    let delete_key = get(operators::deletion::confirm_key_deletion).post(operators::deletion::delete_key);
    let one_node = get(nodes::operations::confirm_removal).post(nodes::operations::remove);
    let leadership = get(nodes::operations::confirm_hand_over).post(nodes::operations::hand_over);
    Router::new()
        .route("/addresses", get(addresses::page))
        .route("/addresses/unlock", post(addresses::unlock))
        .route("/addresses/exempt", post(addresses::exempt))
        .route("/namespaces", get(namespaces::list))
        .route(
            "/authenticators/{id}/tenant",
            get(users::new_tenant::form).post(users::new_tenant::create),
        )
        .route(
            "/namespaces/{name}/delete",
            get(namespaces::confirm).post(namespaces::delete),
        )
        .route("/cluster", get(cluster::page))
        .route("/cluster/join", post(nodes::operations::add_node))
        .route("/cluster/promote", post(nodes::operations::promote))
        .route("/cluster/snapshot", post(nodes::operations::take_snapshot))
        .route("/cluster/nodes/{id}/hand-over", leadership)
        .route("/cluster/nodes/{id}/remove", one_node)
        .route("/changes", get(changes::lists::changes))
        .route("/changes/events", get(changes::lists::events))
        .route("/changes/{revision}", get(changes::versions::show))
        .route(
            "/changes/{revision}/restore/{version}",
            post(changes::versions::restore),
        )
        .route("/operators", get(operators::accounts::page))
        .route("/operators/accounts", post(operators::accounts::add_account))
        .route("/operators/accounts/{name}", one_account)
        .route("/operators/accounts/{name}/delete", delete_account)
        .route("/operators/accounts/{name}/invitation", post(invitation::renew))
        .route(
            "/operators/accounts/{name}/second-factor",
            get(second_factor::confirm_reset).post(second_factor::reset),
        )
        .route(
            "/operators/sign-in",
            get(sign_in_settings::page).post(sign_in_settings::save),
        )
        .route(
            "/operators/sign-in/provider",
            get(provider_form::form).post(provider_form::test),
        )
        .route(
            "/operators/sign-in/draft",
            get(provider_draft::page).post(provider_draft::save),
        )
        .route(
            "/operators/sign-in/remove",
            get(sign_in_settings::confirm_removal).post(sign_in_settings::remove),
        )
        .route("/operators/keys", post(api_keys::add))
        .route("/operators/keys/{id}", get(api_keys::page).post(api_keys::rotate))
        .route("/operators/keys/{id}/delete", delete_key)
        .route("/settings", get(cluster_settings::page).post(cluster_settings::save))
        .route("/help/{kind}", get(help::kind))
}

async fn no_such_page() -> Result<Response, PageError> {
    Err(PageError::no_such_page())
}

/// A browser can GET the URL of a form after signing in again.
async fn redirect_to_parent(method: Method, uri: Uri) -> Result<Response, PageError> {
    if origin::is_write(&method) {
        return Err(PageError::no_such_page());
    }
    let (parent, _) = uri.path().rsplit_once('/').ok_or_else(PageError::no_such_page)?;
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Ok(redirect(&format!("/{}{query}", parent.trim_start_matches('/'))))
}
