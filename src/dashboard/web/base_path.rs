//! Serves the dashboard below a path. Pages are written for the root, so the path is removed from requests and added to responses.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{COOKIE, LOCATION, REFERER, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, Uri};
use axum::middleware::Next;
use axum::response::Response;
use cookie::Cookie;

use super::cookies;
use crate::app_state::AppState;
use crate::urls;

/// The attributes that hold the URL of a page or a file.
const URL_ATTRIBUTES: [&str; 5] = ["href", "action", "formaction", "src", "data-to"];
/// A cookie with this prefix must have the path `/`. So it would go to all applications of the host, and two dashboards would share it.
const AT_ROOT: &str = "__Host-";
const BELOW_PATH: &str = "__Secure-";

/// Accepts requests with and without the path, because some proxies remove it.
pub(crate) async fn serve_below_path(State(app): State<Arc<AppState>>, mut request: Request, next: Next) -> Response {
    let base = app.settings.base_path();
    if let Some(uri) = without_base(request.uri(), base) {
        *request.uri_mut() = uri;
    }
    let headers = request.headers_mut();
    if let Some(referer) = referer_without_base(headers, base) {
        headers.insert(REFERER, referer);
    }
    rename_sent_cookies(headers);

    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    if let Some(location) = location_with_base(headers, base) {
        headers.insert(LOCATION, location);
    }
    limit_cookies_to(headers, base);
    response
}

/// The path and the query of a URL below `base`, as they would be at the root.
fn without_base(uri: &Uri, base: &str) -> Option<Uri> {
    let rest = uri.path_and_query()?.as_str().strip_prefix(base)?;
    if rest.is_empty() || rest.starts_with('?') {
        return format!("/{rest}").parse().ok();
    }
    if !rest.starts_with('/') {
        return None;
    }
    rest.parse().ok()
}

fn referer_without_base(headers: &HeaderMap, base: &str) -> Option<HeaderValue> {
    let referer: Uri = headers.get(REFERER)?.to_str().ok()?.parse().ok()?;
    without_base(&referer, base)?.to_string().parse().ok()
}

fn location_with_base(headers: &HeaderMap, base: &str) -> Option<HeaderValue> {
    let location = str::from_utf8(headers.get(LOCATION)?.as_bytes()).ok()?;
    if !urls::is_local(location) {
        return None;
    }
    HeaderValue::from_bytes(format!("{base}{location}").as_bytes()).ok()
}

/// Gives the cookies the names that pages know. Those of a dashboard at the root of the same host are dropped.
fn rename_sent_cookies(headers: &mut HeaderMap) {
    let lines: Vec<_> = cookies::sent_lines(headers).collect();
    let mut kept = Vec::new();
    for pair in lines.iter().flat_map(|line| line.split(';')).map(str::trim) {
        if let Some(rest) = pair.strip_prefix(BELOW_PATH) {
            kept.push(format!("{AT_ROOT}{rest}"));
        } else if !pair.starts_with(AT_ROOT) {
            kept.push(pair.to_owned());
        }
    }
    headers.remove(COOKIE);
    if let Ok(line) = HeaderValue::from_bytes(kept.join("; ").as_bytes()) {
        headers.insert(COOKIE, line);
    }
}

fn limit_cookies_to(headers: &mut HeaderMap, base: &str) {
    let lines = headers.get_all(SET_COOKIE).iter().filter_map(|line| line.to_str().ok());
    let set: Vec<_> = lines.filter_map(|line| Cookie::parse(line.to_owned()).ok()).collect();
    headers.remove(SET_COOKIE);
    for mut cookie in set {
        cookie.set_name(cookie.name().replacen(AT_ROOT, BELOW_PATH, 1));
        cookie.set_path(base.to_owned());
        cookies::set(headers, cookie);
    }
}

/// Puts `base` before each URL from the root in rendered HTML. Such HTML has quotes only around the values of attributes.
pub(crate) fn with_base(html: String, base: &str) -> String {
    if base.is_empty() {
        return html;
    }
    let mut result = String::with_capacity(html.len());
    let mut rest = html.as_str();
    while let Some((before, value)) = rest.split_once("=\"") {
        let (value, after) = value.split_once('"').unwrap_or((value, ""));
        let attribute = before.rsplit(' ').next().unwrap_or_default();
        let is_from_root = URL_ATTRIBUTES.contains(&attribute) && urls::is_local(value);
        let prefix = if is_from_root { base } else { "" };
        result.extend([before, "=\"", prefix, value, "\""]);
        rest = after;
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn only_urls_from_the_root_get_the_path() {
        let text = " href=\"/users\"";
        let page = html! {
            a href="/" title=(text) { (text) } a href="#main" {} a href="https://a.example/" {}
            form action="/login" { input value="/next" placeholder="a href="; button formaction="/b" {} }
        };
        let page = page.into_string();
        let expected = page
            .replace("href=\"/\"", "href=\"/auth/\"")
            .replace("action=\"/", "action=\"/auth/");
        assert_ne!(page, expected);
        assert_eq!(with_base(page, "/auth"), expected);
    }

    #[test]
    fn the_path_is_removed_only_as_a_whole() {
        for (uri, at_root) in [
            ("/auth", Some("/")),
            ("/auth?a=b", Some("/?a=b")),
            ("https://a.example/auth/users?a=b", Some("/users?a=b")),
            ("/authenticators", None),
        ] {
            let found = without_base(&uri.parse().unwrap(), "/auth");
            assert_eq!(found.map(|uri| uri.to_string()).as_deref(), at_root, "{uri}");
        }
    }

    #[test]
    fn the_session_of_another_dashboard_on_the_host_is_not_seen() {
        let mut headers = HeaderMap::new();
        let sent = "__Host-session=other; city=Zürich; __Secure-session=own";
        headers.insert(COOKIE, HeaderValue::from_bytes(sent.as_bytes()).unwrap());
        rename_sent_cookies(&mut headers);
        assert_eq!(headers[COOKIE], "city=Zürich; __Host-session=own");
    }
}
