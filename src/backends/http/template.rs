//! Puts values of clients into URLs, headers and bodies. They cannot change the structure of a request.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use portcullis_model::auth::Credentials;
use portcullis_model::text::non_empty;
use reqwest::Url;
use reqwest::header::{HeaderName, HeaderValue};
use serde_json::{Map, Value};

use super::client::parse_url;
use crate::lookups::access_value::AccessValue;
use crate::lookups::template::{Placeholder, Template, TemplatePart, TemplateUse};

/// The characters that are percent-encoded: all except the unreserved ones (RFC 3986).
pub(super) const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A client value that the request cannot contain. No valid user has such a value.
#[derive(Debug)]
pub(crate) struct UnsendableValue(pub(crate) String);

/// A URL with placeholders in path and query. Clients cannot choose the server.
#[derive(Clone)]
pub(super) struct UrlTemplate {
    /// Scheme, host and port.
    pub(super) origin: Url,
    pub(super) path: Template,
    pub(super) query: Template,
}

impl UrlTemplate {
    pub(super) fn parse(text: &str, usage: TemplateUse) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").ok_or("must begin with https:// or http://")?;
        let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        if authority.contains("${") {
            return Err("must not have placeholders in the host".to_owned());
        }
        if rest.contains('#') {
            return Err("must not have a fragment (`#`)".to_owned());
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let url = Self {
            origin: parse_url(&format!("{scheme}://{authority}"))?,
            path: Template::parse_for(path, usage)?,
            query: Template::parse_for(query, usage)?,
        };
        let example = url
            .path
            .render_encoded(&Credentials::default(), |_, _| Ok::<_, String>("x".to_owned()))?;
        if has_dot_segment(&example) {
            return Err("must not have `.` or `..` in its path".to_owned());
        }
        Ok(url)
    }

    /// The URL of a health check: a path on this server, or another URL.
    pub(super) fn health_check(&self, text: &str) -> Result<Url, String> {
        if text.contains("${") {
            return Err("must not have placeholders, because no client logs in".to_owned());
        }
        let url = self
            .origin
            .join(text)
            .map_err(|error| format!("is not a URL: {error}"))?;
        parse_url(url.as_str())
    }

    /// The URL for a client, with more parameters.
    pub(super) fn render(
        &self,
        parameters: &[(String, Template)],
        credentials: &Credentials,
    ) -> Result<Url, UnsendableValue> {
        let encode = |template: &Template| {
            template.render_encoded(credentials, |_, value| Ok(percent_encode(value, ENCODED).to_string()))
        };
        let path = encode(&self.path)?;
        if has_dot_segment(&path) {
            let why = "a value makes a segment of the path `.` or `..`";
            return Err(UnsendableValue(why.to_owned()));
        }
        let mut query = encode(&self.query)?;
        append_form(&mut query, parameters, credentials);
        let mut url = self.origin.clone();
        // `join` would take a path that begins with `//` for a host.
        url.set_path(&path);
        url.set_query(non_empty(query.as_str()));
        Ok(url)
    }
}

fn has_dot_segment(path: &str) -> bool {
    path.split('/').any(|segment| {
        let decoded: Vec<u8> = percent_decode_str(segment).collect();
        decoded == b"." || decoded == b".."
    })
}

/// Appends fields to a query or form.
fn append_form(form: &mut String, fields: &[(String, Template)], credentials: &Credentials) {
    for (name, template) in fields {
        if !form.is_empty() {
            form.push('&');
        }
        form.extend(percent_encode(name.as_bytes(), ENCODED));
        form.push('=');
        form.extend(percent_encode(&template.render(credentials), ENCODED));
    }
}

pub(super) fn render_form(fields: &[(String, Template)], credentials: &Credentials) -> String {
    let mut form = String::new();
    append_form(&mut form, fields, credentials);
    form
}

/// Renders a JSON object with text values. Only `${acc}` is a number, as go-auth sends it.
pub(super) fn render_json(fields: &[(String, Template)], credentials: &Credentials) -> Result<String, UnsendableValue> {
    let mut object = Map::new();
    for (name, template) in fields {
        let text = render_text(template, credentials)?;
        let value = match template.parts() {
            [TemplatePart::Value(Placeholder::Access(AccessValue::GoAuthNumber))] => text.parse().unwrap_or_default(),
            _ => Value::String(text),
        };
        object.insert(name.clone(), value);
    }
    Ok(Value::Object(object).to_string())
}

pub(super) fn render_header(
    name: &HeaderName,
    template: &Template,
    credentials: &Credentials,
) -> Result<HeaderValue, UnsendableValue> {
    let mut value = HeaderValue::from_bytes(render_text(template, credentials)?.as_bytes())
        .map_err(|_| UnsendableValue(format!("a value has characters that the header `{name}` cannot have")))?;
    value.set_sensitive(true);
    Ok(value)
}

fn render_text(template: &Template, credentials: &Credentials) -> Result<String, UnsendableValue> {
    String::from_utf8(template.render(credentials)).map_err(|_| UnsendableValue("a value is not UTF-8".to_owned()))
}

#[cfg(test)]
mod tests {
    use crate::lookups::template::TemplateUse;
    use portcullis_model::auth::{Credentials, Secret};
    use reqwest::header::HeaderName;
    use serde_json::json;

    use super::{UrlTemplate, render_form, render_header, render_json};
    use crate::lookups::template::Template;

    fn template(text: &str) -> Template {
        Template::parse(text, |_| true).unwrap()
    }

    fn field(name: &str, text: &str) -> (String, Template) {
        (name.to_owned(), template(text))
    }

    fn client(username: &str) -> Credentials {
        Credentials {
            username: username.to_owned(),
            client_id: "evil.example".to_owned(),
            password: Some(Secret::new(vec![b'p', 0xff])),
            ..Credentials::default()
        }
    }

    fn url(text: &str, username: &str) -> Option<String> {
        let url = UrlTemplate::parse(text, TemplateUse::Client)
            .unwrap()
            .render(&[], &client(username));
        url.ok().map(String::from)
    }

    #[test]
    fn values_are_encoded_once_and_constants_are_not() {
        assert_eq!(
            url("http://a/a%20b/${username}/c+d?u=${username}&v=1", "x/y?z%#&").unwrap(),
            "http://a/a%20b/x%2Fy%3Fz%25%23%26/c+d?u=x%2Fy%3Fz%25%23%26&v=1"
        );
        let form = render_form(
            &[field("a b", "<${username}>"), field("p", "${password}")],
            &client("é"),
        );
        assert_eq!(form, "a%20b=%3C%C3%A9%3E&p=p%FF");
    }

    #[test]
    fn values_cannot_change_the_host_or_leave_their_segment() {
        for name in [".", ".."] {
            assert_eq!(url("http://a/users/${username}/key", name), None);
            assert_eq!(url("http://a/users/.${username}", "."), None);
        }
        assert_eq!(
            url("http://a/users/${username}", "%2e").unwrap(),
            "http://a/users/%252e"
        );
        assert_eq!(url("http://a/users/${username}", "...").unwrap(), "http://a/users/...");
        assert_eq!(
            url("http://a/${username}/${clientid}", "").unwrap(),
            "http://a//evil.example"
        );
    }

    #[test]
    fn a_name_beyond_ascii_is_sent_in_a_header_as_utf_8() {
        let header = render_header(
            &HeaderName::from_static("x-user"),
            &template("${username}"),
            &client("jörg"),
        );
        assert_eq!(header.unwrap().as_bytes(), "jörg".as_bytes());
    }

    #[test]
    fn values_cannot_end_a_header_or_a_json_text() {
        let name = HeaderName::from_static("x-user");
        for username in ["a\r\nx: y", "a\nb", "a\0b", "\u{7f}"] {
            let header = render_header(&name, &template("${username}"), &client(username));
            assert!(header.is_err(), "{username:?}");
        }
        let header = render_header(&name, &template("u=${username}"), &client("ann")).unwrap();
        assert!(header.is_sensitive() && header == "u=ann");
        let body = render_json(&[field("u", "${username}")], &client(r#"","result":"allow"#)).unwrap();
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert_eq!(body, json!({"u": r#"","result":"allow"#}));
        assert!(render_json(&[field("p", "${password}")], &client("ann")).is_err());
    }
}
