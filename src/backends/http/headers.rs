//! Checks the headers in the settings, and reads their secrets.

use portcullis_model::fields::Violation;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use crate::SecretFolder;
use crate::secrets::values::SecretSource;

/// Headers that follow from the URL and the body.
const DERIVED: [&str; 2] = ["host", "content-length"];
/// Connection headers (RFC 9110 §7.6.1), which the HTTP library sets. EMQX's settings contain some of them.
const HOP_BY_HOP: [&str; 7] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Headers whose values may be named secrets.
pub(crate) type HeaderSources = Vec<(HeaderName, SecretSource)>;

/// Checks headers and removes those without effect. Names become lower-case, so that masked values from forms match the stored
/// ones.
pub(crate) fn check_headers(headers: &mut Map<String, Value>, violations: &mut Vec<Violation>) -> HeaderSources {
    let mut sources = Vec::new();
    for (name, value) in std::mem::take(headers) {
        match check_header(&name, &value) {
            Ok(Some((name, source))) => {
                headers.insert(name.as_str().to_owned(), value);
                sources.push((name, source));
            }
            Ok(None) => {}
            Err(why) => violations.push(Violation::new(format!("headers.{name}"), why)),
        }
    }
    sources
}

fn check_header(name: &str, value: &Value) -> Result<Option<(HeaderName, SecretSource)>, String> {
    let name: HeaderName = name.parse().map_err(|_| "is not the name of a header")?;
    if DERIVED.contains(&name.as_str()) {
        return Err("cannot be set: it follows from the URL and the body".to_owned());
    }
    if HOP_BY_HOP.contains(&name.as_str()) {
        return Ok(None);
    }
    let text = value.as_str().ok_or("must be text")?;
    HeaderValue::from_bytes(text.as_bytes()).map_err(|_| "must be one line of ASCII characters")?;
    Ok(Some((name, SecretSource::try_from(text.to_owned())?)))
}

/// The current headers with their secrets. Reads files, so it must not run on an async thread.
pub(crate) fn resolve_headers(sources: &HeaderSources, secrets_dir: &SecretFolder) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, source) in sources {
        let mut value = HeaderValue::from_bytes(source.resolve(secrets_dir)?.expose().trim_ascii())
            .map_err(|_| format!("the secret for the header `{name}` has characters that headers cannot have"))?;
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(headers)
}

/// Values are secret, except those of a few well-known headers.
pub(crate) fn headers_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut others = generator.subschema_for::<SecretSource>();
    others.insert("title".to_owned(), "Header".into());
    let public = ["Accept", "Cache-Control", "Content-Type", "User-Agent"];
    let public = public.map(|title| (title.to_ascii_lowercase(), json!({"title": title, "type": "string"})));
    json_schema!({"type": "object", "properties": Map::from_iter(public), "additionalProperties": others})
}
