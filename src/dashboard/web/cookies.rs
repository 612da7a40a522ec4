//! Reads, sets and deletes cookies.

use std::borrow::Cow;

use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue};
use cookie::time::Duration;
use cookie::{Cookie, SameSite};

/// The lines of the header `Cookie`. Other applications of the host can have set cookies with any bytes.
pub(super) fn sent_lines(headers: &HeaderMap) -> impl Iterator<Item = Cow<'_, str>> {
    let lines = headers.get_all(COOKIE).into_iter();
    lines.map(|line| String::from_utf8_lossy(line.as_bytes()))
}

/// The value of a cookie of the request.
pub(crate) fn read(headers: &HeaderMap, name: &str) -> Option<String> {
    sent_lines(headers)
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
    use super::{COOKIE, HeaderMap, HeaderValue, read};

    #[test]
    fn a_cookie_is_found_among_others() {
        let mut headers = HeaderMap::new();
        let line = b"a=Z\xc3\xbcrich; theme=dark; b=Z\xfcrich";
        headers.insert(COOKIE, HeaderValue::from_bytes(line).unwrap());
        assert_eq!(read(&headers, "theme").as_deref(), Some("dark"));
        assert_eq!(read(&headers, "session"), None);
    }
}
