//! Request context: session, theme and permissions.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::header::{ACCEPT, REFERER};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use portcullis_model::auth::Timestamp;
use portcullis_server::admin::{
    AccessError, AdminError, Call, ClusterHealth, ClusterView, Operation, OperatorSession, Policy,
};
use portcullis_store::Role;

use super::flash::{Flash, redirect};
use super::origin::{is_plain_http, is_write, origin_of_page};
use super::page_error::PageError;
use super::{cookies, flash};
use crate::app_state::AppState;
use crate::nodes::cluster_health::HealthWords as _;
use crate::operators::second_factor::SET_UP;
use crate::urls;

/// The prefix binds the cookie to this host and to secure connections.
pub(crate) const SESSION_COOKIE: &str = "__Host-session";
pub(crate) const THEME_COOKIE: &str = "theme";
/// Disables keyboard shortcuts if its value is [`OFF`].
pub(crate) const SHORTCUTS_COOKIE: &str = "keys";
pub(crate) const OFF: &str = "off";

/// The colours of the pages. `Auto` follows the setting of the system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Theme {
    #[default]
    Auto,
    Light,
    Dark,
}

impl Theme {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Light => "light",
            Self::Dark => "dark",
        }
    }

    pub(crate) fn parse(name: &str) -> Self {
        match name {
            "light" => Self::Light,
            "dark" => Self::Dark,
            _ => Self::Auto,
        }
    }
}

/// Context of a request, with or without a session.
pub(crate) struct RequestContext {
    pub(crate) app: Arc<AppState>,
    pub(crate) theme: Theme,
    pub(crate) has_shortcuts: bool,
    pub(crate) flash: Option<Flash>,
    /// Whether the browser rejects the session cookie, because the page was sent over plain HTTP.
    pub(crate) is_plain_http: bool,
    /// The requested page, or the page of the submitted form.
    pub(crate) page_url: String,
    /// Whether the request submits a form. Reloading its response would submit it again.
    pub(crate) is_form_submission: bool,
    /// The scheme, host and port of the page, as far as the request shows them.
    pub(crate) origin: Option<String>,
}

impl RequestContext {
    /// The address of the dashboard for a link that leaves the browser, without a slash at its end.
    pub(crate) fn dashboard_url(&self) -> String {
        match &self.origin {
            Some(origin) if self.app.settings.url.is_empty() => origin.clone(),
            _ => self.app.admin.context.dashboard_url().to_owned(),
        }
    }
}

impl FromRequestParts<Arc<AppState>> for RequestContext {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Infallible> {
        Ok(Self {
            app: Arc::clone(app),
            theme: cookies::read(&parts.headers, THEME_COOKIE).map_or_else(Theme::default, |name| Theme::parse(&name)),
            has_shortcuts: cookies::read(&parts.headers, SHORTCUTS_COOKIE).is_none_or(|value| value != OFF),
            flash: cookies::read(&parts.headers, flash::COOKIE).and_then(|text| Flash::decode(&text)),
            is_plain_http: is_plain_http(parts),
            page_url: page_url(parts),
            is_form_submission: is_write(&parts.method),
            origin: origin_of_page(parts),
        })
    }
}

const ONLY_NAMESPACE: &str = "This account is limited to a namespace.";

/// Marks the routes that keep the account of a namespace within it. All others refuse such an account.
#[derive(Clone, Copy)]
pub(crate) struct ForNamespaces;

/// A request of a signed-in operator.
pub(crate) struct Session {
    pub(crate) context: RequestContext,
    pub(crate) operator: OperatorSession,
    /// Value of the session cookie.
    pub(crate) secret: String,
    pub(crate) health: ClusterHealth,
    view: ClusterView,
}

impl FromRequestParts<Arc<AppState>> for Session {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Response> {
        let Ok(context) = RequestContext::from_request_parts(parts, app).await;
        let secret = cookies::read(&parts.headers, SESSION_COOKIE).unwrap_or_default();
        let Some(operator) = app.admin.sign_in.session(&secret) else {
            return Err(redirect_to_sign_in(parts));
        };

        if operator.lacks_second_factor && ![SET_UP, "/logout"].contains(&parts.uri.path()) {
            return Err(redirect_unless_stream(parts, SET_UP));
        }

        let view = if operator.account.namespace.is_none() {
            ClusterView::new(&app.admin, operator.caller())
        } else if parts.extensions.get::<ForNamespaces>().is_some() {
            ClusterView::of_namespace(&app.admin, operator.caller())
        } else if parts.uri.path() == "/" {
            return Err(redirect("/users"));
        } else {
            return Err(PageError::forbidden(ONLY_NAMESPACE).into_response());
        };
        let view = view.map_err(|error| PageError::from(error).into_response())?;

        app.admin.sign_in.renew(&secret);
        Ok(Self {
            context,
            operator,
            secret,
            health: view.cluster_health(),
            view,
        })
    }
}

impl Session {
    pub(crate) fn admin(&self) -> &ClusterView {
        &self.view
    }

    /// The namespace to which the account is limited.
    pub(crate) fn namespace(&self) -> Option<&str> {
        self.operator.account.namespace.as_deref()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.context.app.clock.now()
    }

    /// The checked call of an operation.
    pub(crate) fn call<O: Operation + Copy>(&self, operation: O, target: O::Target) -> Result<Call<O>, PageError> {
        self.require(operation)?;
        Ok(self.form_call(operation, target)?)
    }

    /// The checked call of an operation, for a form that shows the error itself.
    pub(crate) fn form_call<O: Operation>(&self, operation: O, target: O::Target) -> Result<Call<O>, AdminError> {
        self.view.context.call(operation, self.operator.caller(), target)
    }

    /// Refuses a page that only leads to an operation which this account may not call.
    pub(crate) fn require(&self, operation: impl Into<Policy>) -> Result<(), PageError> {
        match self.missing_role(operation) {
            Some(why) => Err(PageError::forbidden(why)),
            None => Ok(()),
        }
    }

    pub(crate) fn may(&self, operation: impl Into<Policy>) -> bool {
        self.missing_role(operation).is_none()
    }

    /// Why a control is disabled: the role is not sufficient, or the cluster has no quorum.
    pub(crate) fn why_disabled(&self, operation: impl Into<Policy>) -> Option<&'static str> {
        self.missing_role(operation).or_else(|| self.health.why_read_only())
    }

    /// Why the role is not sufficient.
    pub(crate) fn missing_role(&self, operation: impl Into<Policy>) -> Option<&'static str> {
        let error = operation.into().check(&self.operator.caller()).err()?;
        Some(match error {
            AccessError::Role { needs: Role::Admin, .. } => "Only admins can do this.",
            AccessError::Role {
                needs: Role::Editor, ..
            } => "Only editors and admins can do this.",
            AccessError::Namespace => ONLY_NAMESPACE,
            _ => "Only accounts of operators can do this.",
        })
    }
}

pub(crate) const fn role_name(role: Role) -> &'static str {
    match role {
        Role::Client => "client",
        Role::Viewer => "viewer",
        Role::Editor => "editor",
        Role::Admin => "admin",
    }
}

/// The page of a form, from the `Referer` header. Without it, the form's URL leads to the parent page.
fn page_url(parts: &Parts) -> String {
    let path = |uri: &Uri| uri.path_and_query().map(|path| path.as_str().to_owned());
    let requested = path(&parts.uri).unwrap_or_else(|| "/".to_owned());
    if !is_write(&parts.method) {
        return requested;
    }
    let referer = parts.headers.get(REFERER).and_then(|referer| referer.to_str().ok());
    let referer: Option<Uri> = referer.and_then(|referer| referer.parse().ok());
    let page = referer.as_ref().and_then(path);
    page.filter(|page| urls::is_local(page)).unwrap_or(requested)
}

/// Redirects to the sign-in page, which returns to the requested page.
fn redirect_to_sign_in(parts: &Parts) -> Response {
    redirect_unless_stream(parts, &urls::with("/login", &[("next", &page_url(parts))]))
}

fn redirect_unless_stream(parts: &Parts, url: &str) -> Response {
    let accept = parts.headers.get(ACCEPT);
    if accept.is_some_and(|accept| accept == "text/event-stream") {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    redirect(url)
}

#[cfg(test)]
mod tests {
    use axum::extract::Request;

    use super::{Theme, page_url};

    #[test]
    fn an_unknown_theme_is_ignored() {
        assert_eq!(Theme::parse("dark"), Theme::Dark);
        assert_eq!(Theme::parse("\"><script>"), Theme::Auto);
    }

    #[test]
    fn the_page_of_a_form_is_always_local() {
        let page = |method: &str, uri: &str, referer: &str| {
            let request = Request::builder().method(method).uri(uri).header("referer", referer);
            page_url(&request.body(()).unwrap().into_parts().0)
        };
        let settings = "/authenticators/jwt/settings?chain=tcp:x";
        let apply = "/authenticators/jwt/settings/apply?chain=tcp:x";
        let review = "/authenticators/jwt/settings/review?chain=tcp:x&draft=7";
        assert_eq!(page("GET", settings, "http://n1/cluster"), settings);
        assert_eq!(page("POST", settings, ""), settings);
        assert_eq!(page("POST", apply, &format!("https://n1:7602{review}")), review);
        assert_eq!(page("POST", apply, "http://n1//evil.example/"), apply);
        assert_eq!(page("POST", apply, "http://n1/\\evil.example/"), apply);
    }
}
