//! Reads, sets and deletes cookies.

use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue};
use cookie::time::Duration;
use cookie::{Cookie, SameSite};

/// The value of a cookie of the request.
pub(crate) fn read(headers: &HeaderMap, name: &str) -> Option<String> {
    let headers = headers.get_all(COOKIE).into_iter();
    headers
        .filter_map(|value| value.to_str().ok())
        .flat_map(Cookie::split_parse)
        .filter_map(Result::ok)
        .find(|cookie| cookie.name() == name)
        .map(|cookie| cookie.value().to_owned())
}

/// A host-only cookie that scripts cannot read. Without a lifetime, it lasts until the browser closes.
pub(crate) fn host_only(name: &'static str, value: String, lifetime: Option<Duration>) -> Cookie<'static> {
    let cookie = Cookie::build((name, value))
        .path("/")
        .secure(true)
        .http_only(true)
        .same_site(SameSite::Lax);
    match lifetime {
        Some(lifetime) => cookie.max_age(lifetime).build(),
        None => cookie.build(),
    }
}

pub(crate) fn delete(headers: &mut HeaderMap, name: &'static str) {
    set(headers, host_only(name, String::new(), Some(Duration::ZERO)));
}

pub(crate) fn set(headers: &mut HeaderMap, cookie: Cookie<'_>) {
    if let Ok(value) = HeaderValue::from_bytes(cookie.to_string().as_bytes()) {
        headers.append(SET_COOKIE, value);
    }
}

#[cfg(test)]
mod tests {
    use super::{COOKIE, HeaderMap, read};

    #[test]
    fn a_cookie_is_found_among_others() {
        let mut headers = HeaderMap::new();
        headers.insert(COOKIE, "a=1; theme=dark; b=2".parse().unwrap());
        assert_eq!(read(&headers, "theme").as_deref(), Some("dark"));
        assert_eq!(read(&headers, "session"), None);
    }
}
