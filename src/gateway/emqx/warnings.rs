//! Passes the warnings of the services on in `Warning` headers, because many of EMQX's responses have no body.

use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::WARNING;
use axum::middleware::Next;
use axum::response::Response;

/// Proxies often take only 4 KiB of headers.
const MAX_WARNINGS: usize = 6;
const MAX_WARNING_CHARS: usize = 500;

/// The warnings of one request.
#[derive(Clone, Default)]
pub(super) struct Warnings(Arc<Mutex<Vec<HeaderValue>>>);

impl Warnings {
    pub(super) fn add<'a>(&self, texts: impl IntoIterator<Item = &'a String>) {
        let mut headers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for header in texts.into_iter().filter_map(|text| header(text)) {
            if headers.len() < MAX_WARNINGS && !headers.contains(&header) {
                headers.push(header);
            }
        }
    }
}

/// The text stands in a quoted string of ASCII (RFC 7234, section 5.5).
fn header(text: &str) -> Option<HeaderValue> {
    let plain = |letter| match letter {
        '"' | '“' | '”' => '\'',
        ' '..='~' if letter != '\\' => letter,
        _ => '?',
    };
    let text: String = text.chars().take(MAX_WARNING_CHARS).map(plain).collect();
    format!("299 - \"{text}\"").parse().ok()
}

pub(super) async fn pass_on(mut request: Request, next: Next) -> Response {
    let warnings = Warnings::default();
    request.extensions_mut().insert(warnings.clone());
    let mut response = next.run(request).await;
    for header in warnings.0.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
        response.headers_mut().append(WARNING, header);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_fits_into_a_few_headers() {
        let warnings = Warnings::default();
        warnings.add(&["a\"\r\n\\ö".to_owned(), "x".repeat(5000)]);
        warnings.add(&Vec::from_iter((0..20).map(|number| number.to_string())));
        let headers = warnings.0.lock().unwrap();
        assert_eq!(headers[0], "299 - \"a'????\"");
        assert_eq!(headers[1].len(), MAX_WARNING_CHARS + 8);
        assert_eq!(headers.len(), MAX_WARNINGS);
    }
}
