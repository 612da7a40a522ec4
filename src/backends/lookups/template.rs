//! Texts with placeholders (`${username}`).
//!
//! Values and the text around them stay apart, so that each backend can escape values or bind them as parameters. `${name}` and `${.name}`
//! are placeholders, and `${$}` is a dollar sign. As in EMQX, everything else stays as it is, also placeholders that are not allowed.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::auth::Credentials;

use super::access_value::AccessValue;

/// Longest template, in bytes.
const MAX_LENGTH: usize = 64 << 10;
/// Each placeholder may be replaced with as much as a client can send.
const MAX_PLACEHOLDERS: usize = 64;

/// A value of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Placeholder {
    Username,
    ClientId,
    Password,
    PeerHost,
    PeerPort,
    CertSubject,
    CertCommonName,
    /// The client certificate in base64.
    CertPem,
    Zone,
    Listener,
    /// The namespace that the API key is limited to, or else the one that the request names.
    Namespace,
    ClientAttr(String),
    Access(AccessValue),
}

/// Names in templates. The first one of each placeholder is shown.
const NAMES: [(&str, Placeholder); 21] = [
    ("username", Placeholder::Username),
    ("clientid", Placeholder::ClientId),
    ("client_id", Placeholder::ClientId),
    ("password", Placeholder::Password),
    ("peerhost", Placeholder::PeerHost),
    ("peer_host", Placeholder::PeerHost),
    ("peerport", Placeholder::PeerPort),
    ("peer_port", Placeholder::PeerPort),
    ("cert_subject", Placeholder::CertSubject),
    ("cert_common_name", Placeholder::CertCommonName),
    ("cert_pem", Placeholder::CertPem),
    ("zone", Placeholder::Zone),
    ("listener", Placeholder::Listener),
    ("namespace", Placeholder::Namespace),
    ("topic", Placeholder::Access(AccessValue::Topic)),
    ("full_topic", Placeholder::Access(AccessValue::FullTopic)),
    ("action", Placeholder::Access(AccessValue::Action)),
    ("access", Placeholder::Access(AccessValue::EmqxNumber)),
    ("acc", Placeholder::Access(AccessValue::GoAuthNumber)),
    ("qos", Placeholder::Access(AccessValue::Qos)),
    ("retain", Placeholder::Access(AccessValue::Retain)),
];

impl Placeholder {
    fn named(name: &str) -> Option<Self> {
        if let Some(attribute) = name.strip_prefix("client_attrs.") {
            if attribute.is_empty() {
                return None;
            }
            return Some(Self::ClientAttr(attribute.to_owned()));
        }
        let named = NAMES.into_iter().find(|(known, _)| *known == name);
        named.map(|(_, placeholder)| placeholder)
    }

    pub(crate) const fn is_of_access(&self) -> bool {
        matches!(self, Self::Access(_))
    }

    /// The name in templates.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::ClientAttr(name) => format!("client_attrs.{name}"),
            _ => NAMES
                .iter()
                .find(|(_, placeholder)| placeholder == self)
                .map_or("", |(name, _)| name)
                .to_owned(),
        }
    }

    /// The value of a client, if it has one. Passwords and attributes can be empty.
    pub(crate) fn value<'c>(&self, credentials: &'c Credentials) -> Option<Cow<'c, [u8]>> {
        let text = |text: &'c str| (!text.is_empty()).then_some(Cow::Borrowed(text.as_bytes()));
        match self {
            Self::Username => text(&credentials.username),
            Self::ClientId => text(&credentials.client_id),
            Self::Password => credentials
                .password
                .as_ref()
                .map(|password| Cow::Borrowed(password.expose())),
            Self::PeerHost => text(&credentials.peer_host),
            Self::PeerPort if credentials.peer_port == 0 => None,
            Self::PeerPort => Some(Cow::Owned(credentials.peer_port.to_string().into_bytes())),
            Self::CertSubject => text(&credentials.cert_subject),
            Self::CertCommonName => text(&credentials.cert_common_name),
            Self::CertPem if credentials.cert_pem.is_empty() => None,
            Self::CertPem => Some(Cow::Owned(STANDARD.encode(&credentials.cert_pem).into_bytes())),
            Self::Zone => text(&credentials.zone),
            Self::Access(part) => part.of(credentials.access.as_ref()?),
            Self::Listener => text(&credentials.listener),
            Self::Namespace => text(&credentials.namespace.name),
            Self::ClientAttr(name) => {
                let attribute = credentials.client_attrs.get(name)?;
                Some(Cow::Borrowed(attribute.as_bytes()))
            }
        }
    }
}

/// What a template is filled in for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TemplateUse {
    #[default]
    Client,
    /// The template can also have `${topic}` and the other parts of an access.
    Access,
}

/// A part of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TemplatePart {
    Text(String),
    Value(Placeholder),
}

/// A text with placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Template {
    parts: Vec<TemplatePart>,
    unknown: Vec<String>,
}

impl Template {
    /// Reads a template in which these placeholders are allowed.
    pub(crate) fn parse(text: &str, is_allowed: impl Fn(&Placeholder) -> bool) -> Result<Self, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("must not have more than {MAX_LENGTH} bytes"));
        }
        let mut parts = Vec::new();
        let mut unknown = Vec::new();
        let mut literal = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${") {
            literal.push_str(before);
            let Some((name, after)) = name_before_brace(after) else {
                literal.push_str("${");
                rest = after;
                continue;
            };
            rest = after;
            match Placeholder::named(name).filter(&is_allowed) {
                Some(placeholder) => {
                    push_text(&mut parts, std::mem::take(&mut literal));
                    parts.push(TemplatePart::Value(placeholder));
                }
                None if name == "$" => literal.push('$'),
                None => {
                    literal.push_str(&["${", name, "}"].concat());
                    unknown.push(name.to_owned());
                }
            }
        }
        literal.push_str(rest);
        push_text(&mut parts, literal);
        let template = Self { parts, unknown };
        if template.placeholders().count() > MAX_PLACEHOLDERS {
            return Err(format!("must not have more than {MAX_PLACEHOLDERS} placeholders"));
        }
        Ok(template)
    }

    /// Reads a template in which unknown placeholders are errors.
    pub(crate) fn parse_strictly(text: &str) -> Result<Self, String> {
        Self::parse_for(text, TemplateUse::Client)
    }

    /// Like [`Self::parse_strictly`], for a template that can also be about an access.
    pub(crate) fn parse_for(text: &str, usage: TemplateUse) -> Result<Self, String> {
        let template = Self::parse(text, |placeholder| {
            usage == TemplateUse::Access || !placeholder.is_of_access()
        })?;
        match template.unknown.first() {
            Some(unknown) => Err(format!("has an unknown placeholder `${{{unknown}}}`")),
            None => Ok(template),
        }
    }

    pub(crate) fn parts(&self) -> &[TemplatePart] {
        &self.parts
    }

    pub(crate) fn placeholders(&self) -> impl Iterator<Item = &Placeholder> {
        self.parts.iter().filter_map(|part| match part {
            TemplatePart::Value(placeholder) => Some(placeholder),
            TemplatePart::Text(_) => None,
        })
    }

    /// Replaces the placeholders with the values of a client, or nothing.
    pub(crate) fn render(&self, credentials: &Credentials) -> Vec<u8> {
        let mut bytes = Vec::new();
        for part in &self.parts {
            match part {
                TemplatePart::Text(text) => bytes.extend_from_slice(text.as_bytes()),
                TemplatePart::Value(placeholder) => {
                    bytes.extend_from_slice(&placeholder.value(credentials).unwrap_or_default())
                }
            }
        }
        bytes
    }

    /// Like [`Self::render`]. `encode` escapes each value or refuses it.
    pub(crate) fn render_encoded<E>(
        &self,
        credentials: &Credentials,
        encode: impl Fn(&Placeholder, &[u8]) -> Result<String, E>,
    ) -> Result<String, E> {
        let mut text = String::new();
        for part in &self.parts {
            match part {
                TemplatePart::Text(constant) => text.push_str(constant),
                TemplatePart::Value(placeholder) => {
                    let value = placeholder.value(credentials).unwrap_or_default();
                    text.push_str(&encode(placeholder, &value)?);
                }
            }
        }
        Ok(text)
    }
}

/// Removes duplicates.
pub(crate) fn distinct<'t>(placeholders: impl Iterator<Item = &'t Placeholder>) -> Vec<Placeholder> {
    let mut found: Vec<Placeholder> = Vec::new();
    for placeholder in placeholders {
        if !found.contains(placeholder) {
            found.push(placeholder.clone());
        }
    }
    found
}

fn push_text(parts: &mut Vec<TemplatePart>, text: String) {
    if !text.is_empty() {
        parts.push(TemplatePart::Text(text));
    }
}

/// Returns the name before the closing brace, without a leading dot, and the text after the brace.
fn name_before_brace(text: &str) -> Option<(&str, &str)> {
    if let Some(after) = text.strip_prefix("$}") {
        return Some(("$", after));
    }
    let (name, after) = text.split_once('}')?;
    let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '_');
    if !is_name {
        return None;
    }
    Some((name.strip_prefix('.').unwrap_or(name), after))
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Credentials, Secret};
    use proptest::prelude::{any, proptest};

    use super::{Placeholder, Template, TemplatePart};

    fn ada() -> Credentials {
        Credentials {
            username: "ada".to_owned(),
            password: Some(Secret::new("p'w")),
            peer_port: 1883,
            cert_pem: b"pem".to_vec(),
            client_attrs: [("tns".to_owned(), "acme".to_owned())].into(),
            ..Credentials::default()
        }
    }

    fn parse(text: &str) -> Template {
        Template::parse(text, |_| true).unwrap()
    }

    fn render(text: &str) -> String {
        let as_it_is = |_: &Placeholder, value: &[u8]| String::from_utf8(value.to_vec());
        parse(text).render_encoded(&ada(), as_it_is).unwrap()
    }

    #[test]
    fn placeholders_are_filled_in() {
        assert_eq!(render("mqtt:${username}:${.client_attrs.tns}"), "mqtt:ada:acme");
        assert_eq!(render("${password}${peerport}${cert_pem}"), "p'w1883cGVt");
        assert_eq!(render("[${clientid}${client_attrs.x}${zone}]"), "[]");
    }

    #[test]
    fn other_text_stays_as_it_is() {
        for text in ["$", "a$b", "${", "${username", "${user name}", "$username", "${us${er}"] {
            assert_eq!(render(text), text);
        }
        assert_eq!(render("${$}{username} ${$}5"), "${username} $5");
        assert_eq!(render("${ ${username}"), "${ ada");
    }

    #[test]
    fn placeholders_that_are_not_allowed_stay_as_they_are_and_are_listed() {
        let only_names =
            |placeholder: &Placeholder| matches!(placeholder, Placeholder::Username | Placeholder::ClientId);
        let template = Template::parse("${username} ${password} ${peername} ${client_attrs.} ${}", only_names).unwrap();
        assert_eq!(template.unknown, ["password", "peername", "client_attrs.", ""]);
        let text = " ${password} ${peername} ${client_attrs.} ${}";
        assert_eq!(
            template.parts(),
            [
                TemplatePart::Value(Placeholder::Username),
                TemplatePart::Text(text.to_owned())
            ]
        );
    }

    #[test]
    fn an_empty_password_is_a_value() {
        let empty = Credentials {
            password: Some(Secret::new("")),
            ..Credentials::default()
        };
        assert_eq!(Placeholder::Password.value(&empty).as_deref(), Some(&b""[..]));
        assert_eq!(Placeholder::Password.value(&Credentials::default()), None);
        assert_eq!(Placeholder::PeerPort.value(&empty), None);
    }

    #[test]
    fn length_and_placeholders_are_limited() {
        let refused = |text: String| Template::parse(&text, |_| true).unwrap_err();
        assert!(refused("a".repeat(70_000)).contains("65536 bytes"));
        assert!(refused("${zone}".repeat(65)).contains("64 placeholders"));
    }

    proptest! {
        #[test]
        fn text_without_a_dollar_sign_stays_as_it_is(text in "[^$]{0,60}", any in any::<String>()) {
            assert_eq!(render(&text), text);
            render(&any);
        }
    }
}
