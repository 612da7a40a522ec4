//! Checks the claims of a token (RFC 7519), and reads the client's identity from them.

use portcullis_model::auth::{ClientIdentity, Credentials, NameProof, Reason, Rejection, Timestamp, without_tokens_in};
use portcullis_model::fields::{BoundedDuration, KEEPS_SECRETS, Texts, Violation, marked};
use portcullis_model::text::{first_chars, printable};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};

use super::claim_values::{Claims, find, find_values};
use super::identity_claims::IdentityClaims;
use crate::lookups::account::{client_attrs, denying_groups, is_true};
use crate::lookups::json::as_text;
use crate::lookups::template::{Placeholder, Template};
use crate::lookups::{acl, json};
use crate::settings::placeholders::foreign_warning;

/// End of the year 9999. Later times are usually milliseconds by mistake, and would make a token valid forever.
const MAX_SECONDS: f64 = 253_402_300_799.0;
/// A denial shows this much of each value.
const MAX_SHOWN_CHARS: usize = 90;
/// Claims that are always checked against the clock.
const TIME_CLAIMS: [&str; 3] = ["exp", "iat", "nbf"];
/// Claims that name the application in tokens without `aud`.
const APPLICATION_CLAIMS: [&str; 4] = ["azp", "client_id", "appid", "cid"];

/// The settings for claims.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, &[
    "verify_claims", "issuer", "audience", "required_claims", "acl_claim_name", "disconnect_after_expire",
]))]
pub(super) struct ClaimSettings {
    /// # Claims
    /// Expected values, such as `{"username": "${username}"}`. A list of roles, groups or scopes must contain the value.
    #[schemars(extend("anyOf" = [{"type": "object"}, {"type": "array"}]))]
    verify_claims: Value,
    /// The names and values in `verify_claims`.
    #[serde(skip)]
    expected: Vec<ExpectedClaim>,
    /// # Issuer
    /// Accepted values of `iss`. The first URL of an OpenID provider also leads to the keys.
    pub(super) issuer: Texts,
    /// # Audience
    /// Accepted values of `aud`.
    audience: Texts,
    /// # Required claims
    /// Claims that must exist: names, or paths such as `realm.roles`.
    required_claims: Texts,
    /// # Leeway
    /// How far the clocks of issuer and node may differ.
    leeway: BoundedDuration<0, 600_000, 30_000>,
    /// # Maximum age
    /// Denies tokens that were issued (`iat`) longer ago.
    max_age: Option<BoundedDuration<1_000, 315_360_000_000>>,
    /// # ACL claim name
    /// The claim with the client's permission rules.
    acl_claim_name: String,
    /// # Disconnect after expire
    /// Ends the connection when the token expires.
    disconnect_after_expire: bool,
    #[serde(flatten)]
    pub(super) identity: IdentityClaims,
}

impl Default for ClaimSettings {
    fn default() -> Self {
        Self {
            verify_claims: Value::Null,
            expected: Vec::new(),
            issuer: Texts::default(),
            audience: Texts::default(),
            required_claims: Texts::default(),
            leeway: BoundedDuration::default(),
            max_age: None,
            acl_claim_name: "acl".to_owned(),
            disconnect_after_expire: true,
            identity: IdentityClaims::default(),
        }
    }
}

impl ClaimSettings {
    /// Reads `verify_claims`: an object of names and values, or a list of `{name, value}`.
    pub(super) fn read_expected(&mut self, violations: &mut Vec<Violation>) {
        let claims: Option<Vec<(&str, &Value)>> = match &self.verify_claims {
            Value::Null => Some(Vec::new()),
            Value::Object(claims) => Some(claims.iter().map(|(name, value)| (name.as_str(), value)).collect()),
            Value::Array(items) => items.iter().map(name_and_value).collect(),
            _ => None,
        };
        let Some(claims) = claims else {
            let why = "must be an object, or a list of {name, value}";
            violations.push(Violation::new("verify_claims", why));
            return;
        };
        for (name, value) in claims {
            let expected = match name {
                "" => Err("must have a name".to_owned()),
                name if TIME_CLAIMS.contains(&name) => Err("is always checked against the clock".to_owned()),
                _ => ExpectedValue::parse(value),
            };
            match expected {
                Ok(expected) => self.expected.push(ExpectedClaim {
                    name: name.to_owned(),
                    value: expected,
                }),
                Err(why) => violations.push(Violation::new(format!("verify_claims.{name}"), why)),
            }
        }
    }

    /// Warns about placeholders of other programs.
    pub(super) fn placeholder_warnings(&self) -> Vec<String> {
        foreign_warning("verify_claims", &self.verify_claims.to_string())
            .into_iter()
            .collect()
    }

    /// An issuer signs the tokens of all its applications with the same keys (RFC 7519 §4.1.3).
    pub(super) fn audience_warning(&self) -> Option<String> {
        if !self.audience.is_empty() || self.expected.iter().any(ExpectedClaim::names_application) {
            return None;
        }
        Some("`audience` is not set: tokens that the issuer has made for other applications are accepted".to_owned())
    }

    /// Checks all claims. `discovered` is the issuer whose discovery document has named the keys.
    pub(super) fn check(
        &self,
        claims: &Claims,
        credentials: &Credentials,
        discovered: Option<&str>,
        now: Timestamp,
    ) -> Result<ClientIdentity, Rejection> {
        let expires_at = self.check_registered(claims, discovered, now)?;
        for name in self.required_claims.iter() {
            if find(claims, name).is_none_or(Value::is_null) {
                return Err(mismatch(name, "is missing"));
            }
        }
        for ExpectedClaim { name, value: expected } in &self.expected {
            let values = find_values(claims, name).map_err(|why| mismatch(name, &why.to_string()))?;
            let claim = find(claims, name).ok_or_else(|| mismatch(name, "is missing"))?;
            let is_listed = values.is_some_and(|values| expected.is_in(&values, credentials));
            if !is_listed && !expected.equals(claim, credentials) {
                return Err(wrong_value(name, Some(claim), &[expected.shown(credentials)]));
            }
        }
        self.identity(claims, expires_at)
    }

    pub(super) fn for_audience(audience: &str) -> Self {
        Self {
            audience: Texts(vec![audience.to_owned()]),
            ..Self::default()
        }
    }

    /// Checks the times, the issuer and the audience. Returns the time when the token expires.
    pub(super) fn check_registered(
        &self,
        claims: &Claims,
        discovered: Option<&str>,
        now: Timestamp,
    ) -> Result<Option<Timestamp>, Rejection> {
        let expires_at = self.check_times(claims, now)?;
        self.check_issuer(claims, discovered)?;
        self.check_audience(claims)?;
        Ok(expires_at)
    }

    /// A provider can sign the tokens of several issuers with the same keys, so the discovered issuer counts even without the setting.
    fn check_issuer(&self, claims: &Claims, discovered: Option<&str>) -> Result<(), Rejection> {
        if self.issuer.is_empty() && discovered.is_none() {
            return Ok(());
        }
        let is_accepted = |issuer: &Value| {
            is_one_of(issuer, &self.issuer) || discovered.is_some_and(|discovered| issuer == discovered)
        };
        if claims.get("iss").is_some_and(is_accepted) {
            return Ok(());
        }
        let mut expected = self.issuer.to_vec();
        if expected.is_empty() {
            expected.extend(discovered.map(str::to_owned));
        }
        Err(wrong_value("iss", claims.get("iss"), &expected))
    }

    fn check_audience(&self, claims: &Claims) -> Result<(), Rejection> {
        let mut audience = claims.get("aud").map(json::as_list).unwrap_or_default().iter();
        if self.audience.is_empty() || audience.any(|one| is_one_of(one, &self.audience)) {
            return Ok(());
        }
        Err(wrong_value("aud", claims.get("aud"), &self.audience))
    }

    /// Whether a token can become too old before its `exp`.
    pub(super) const fn limits_age(&self) -> bool {
        self.max_age.is_some()
    }

    /// Whether a claim must have the namespace of the login.
    pub(super) fn checks_namespace(&self) -> bool {
        self.expected
            .iter()
            .any(|claim| claim.value.has(&Placeholder::Namespace))
    }

    pub(super) fn name_proof(&self) -> NameProof {
        if self.identity.gives_name() {
            return NameProof::Claim;
        }
        if self
            .expected
            .iter()
            .any(|claim| claim.value.has(&Placeholder::Username))
        {
            return NameProof::SentName;
        }
        NameProof::Subject
    }

    /// Returns the time when the token expires, with the leeway if that is what keeps it valid.
    fn check_times(&self, claims: &Claims, now: Timestamp) -> Result<Option<Timestamp>, Rejection> {
        let leeway = *self.leeway;
        let is_future = |time: Timestamp| time > now.plus(leeway);
        let expires_at = time(claims, "exp")?;
        let not_before = time(claims, "nbf")?;
        if expires_at.is_some_and(|time| time.plus(leeway) <= now) {
            return Err(Rejection::new(Reason::TokenExpired, "`exp` is in the past"));
        }
        if not_before.is_some_and(is_future) {
            return Err(Rejection::new(Reason::TokenNotYetValid, "`nbf` is in the future"));
        }
        // RFC 7519 (section 4.1.6) gives no reason to refuse a token because of its `iat`.
        if let Some(max_age) = self.max_age {
            let issued_at = time(claims, "iat")?;
            let issued_at = issued_at.ok_or_else(|| mismatch("iat", "is missing, but `max_age` needs it"))?;
            if is_future(issued_at) {
                return Err(Rejection::new(Reason::TokenNotYetValid, "`iat` is in the future"));
            }
            if issued_at.plus(*max_age).plus(leeway) <= now {
                return Err(Rejection::new(
                    Reason::TokenExpired,
                    "the token is older than `max_age`",
                ));
            }
        }
        Ok(expires_at.map(|time| if time > now { time } else { time.plus(leeway) }))
    }

    fn identity(&self, claims: &Claims, expires_at: Option<Timestamp>) -> Result<ClientIdentity, Rejection> {
        let acl = match find(claims, &self.acl_claim_name) {
            None | Some(Value::Null) => Vec::new(),
            Some(rules) => acl::rules(rules).map_err(|why| mismatch(&self.acl_claim_name, why))?,
        };
        let attributes = claims.get("client_attrs").and_then(Value::as_object);
        let client_id = claims.get("clientid_override").and_then(Value::as_str);
        let mut identity = ClientIdentity {
            is_superuser: claims.get("is_superuser").is_some_and(is_true),
            client_attrs: attributes.map(client_attrs).unwrap_or_default(),
            denying_groups: attributes.map(denying_groups).unwrap_or_default(),
            client_id_override: client_id.unwrap_or_default().to_owned(),
            acl,
            subject: Some(claims.get("sub").and_then(as_text).unwrap_or_default().into_owned()),
            ..ClientIdentity::default()
        };
        self.identity.apply(claims, &mut identity)?;
        let leeway_ms = self.leeway.as_millis() as u64;
        identity.credential_start = time(claims, "nbf")?.map(|start| Timestamp(start.0.saturating_sub(leeway_ms)));
        if self.disconnect_after_expire {
            identity.expire_at = expires_at;
        } else {
            identity.acl_expire_at = expires_at;
        }
        Ok(identity)
    }
}

fn name_and_value(item: &Value) -> Option<(&str, &Value)> {
    let name = item.get("name")?.as_str()?;
    Some((name, item.get("value")?))
}

fn is_one_of(claim: &Value, accepted: &Texts) -> bool {
    as_text(claim).is_some_and(|claim| accepted.iter().any(|text| *text == *claim))
}

/// Reads a time claim. An invalid one is an error, not a missing one.
fn time(claims: &Claims, name: &str) -> Result<Option<Timestamp>, Rejection> {
    let read = |value| parse_time(value).ok_or_else(|| mismatch(name, "is not a time in seconds"));
    claims.get(name).map(read).transpose()
}

/// Reads a NumericDate (RFC 7519, section 2). Some issuers write it as text.
pub(crate) fn parse_time(value: &Value) -> Option<Timestamp> {
    let seconds: f64 = match value {
        Value::Number(number) => number.as_f64()?,
        // `f64` also accepts `1e9` and `inf`.
        Value::String(text) if text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-')) => {
            text.parse().ok()?
        }
        _ => return None,
    };
    // Times before 1970 become 0.
    (seconds.abs() <= MAX_SECONDS).then_some(Timestamp((seconds * 1000.0) as u64))
}

pub(super) fn mismatch(name: &str, why: &str) -> Rejection {
    Rejection::new(Reason::TokenClaimMismatch, format!("claim `{name}` {why}"))
}

/// Shows both values. Only a token with a valid signature gets here, and logs leave the values out.
fn wrong_value(name: &str, found: Option<&Value>, expected: &[String]) -> Rejection {
    let shown = |text: &str| {
        let start = first_chars(&without_tokens_in(text), MAX_SHOWN_CHARS);
        printable(&start).replace('`', "'")
    };
    let found = match found {
        None => "nothing".to_owned(),
        Some(Value::String(text)) => format!("`{}`", shown(text)),
        Some(other) => format!("`{}`", shown(&other.to_string())),
    };
    let expected: Vec<_> = expected.iter().map(|text| shown(text)).collect();
    let mark = Reason::CLAIM_VALUES_MARK;
    mismatch(
        name,
        &format!("has another value{mark}{found}, expected `{}`", expected.join("` or `")),
    )
}

/// An entry of `verify_claims`.
struct ExpectedClaim {
    name: String,
    value: ExpectedValue,
}

impl ExpectedClaim {
    /// Whether the claim ties a token to one application.
    fn names_application(&self) -> bool {
        if self.name == "aud" {
            return true;
        }
        let is_clients_choice = matches!(&self.value, ExpectedValue::Text(text) if text.placeholders().count() > 0);
        APPLICATION_CLAIMS.contains(&self.name.as_str()) && !is_clients_choice
    }
}

/// The expected value of a claim. Numbers are compared by value, lists item by item. A number or Boolean also equals its text.
enum ExpectedValue {
    Text(Template),
    NumberOrBoolean(Value),
    List(Vec<Self>),
}

impl ExpectedValue {
    fn parse(value: &Value) -> Result<Self, String> {
        match value {
            Value::String(text) => {
                let template = Template::parse_strictly(text)?;
                let is_credential = |one: &Placeholder| matches!(one, Placeholder::Password | Placeholder::CertPem);
                if template.placeholders().any(is_credential) {
                    return Err("must not have `${password}` or `${cert_pem}`".to_owned());
                }
                Ok(Self::Text(template))
            }
            Value::Number(_) | Value::Bool(_) => Ok(Self::NumberOrBoolean(value.clone())),
            Value::Array(items) => items.iter().map(Self::parse).collect::<Result<_, _>>().map(Self::List),
            Value::Null | Value::Object(_) => {
                Err("must be text, a number, true or false, or a list of them".to_owned())
            }
        }
    }

    /// The value for operators, with the placeholders filled in.
    fn shown(&self, credentials: &Credentials) -> String {
        match self {
            Self::Text(template) => String::from_utf8_lossy(&template.render(credentials)).into_owned(),
            Self::NumberOrBoolean(value) => value.to_string(),
            Self::List(items) => {
                let items: Vec<_> = items.iter().map(|item| item.shown(credentials)).collect();
                format!("[{}]", items.join(", "))
            }
        }
    }

    fn has(&self, wanted: &Placeholder) -> bool {
        match self {
            Self::Text(template) => template.placeholders().any(|one| one == wanted),
            Self::NumberOrBoolean(_) => false,
            Self::List(items) => items.iter().any(|item| item.has(wanted)),
        }
    }

    fn equals(&self, claim: &Value, credentials: &Credentials) -> bool {
        match (self, claim) {
            (Self::Text(template), claim) => {
                // A missing value equals nothing, not even an empty claim.
                let has_value = |placeholder: &Placeholder| placeholder.value(credentials).is_some();
                template.placeholders().all(has_value)
                    && as_text(claim).is_some_and(|claim| template.render(credentials) == claim.as_bytes())
            }
            (Self::NumberOrBoolean(Value::Number(number)), Value::Number(claim)) => is_same_number(number, claim),
            (Self::NumberOrBoolean(value), Value::String(claim)) => as_text(value).is_some_and(|text| text == *claim),
            (Self::NumberOrBoolean(value), claim) => value == claim,
            (Self::List(items), Value::Array(claims)) => {
                let mut pairs = items.iter().zip(claims);
                items.len() == claims.len() && pairs.all(|(item, claim)| item.equals(claim, credentials))
            }
            (Self::List(_), _) => false,
        }
    }

    /// Whether a single value is an item of a list.
    fn is_in(&self, values: &Value, credentials: &Credentials) -> bool {
        match (self, values) {
            (Self::List(_), _) => false,
            (_, Value::Array(items)) => items.iter().any(|item| self.equals(item, credentials)),
            _ => false,
        }
    }
}

/// Compares integers exactly, and an integer with a float by value, because `google.protobuf.Struct` has only floats.
fn is_same_number(one: &Number, other: &Number) -> bool {
    if one.is_f64() == other.is_f64() {
        one == other
    } else {
        one.as_f64() == other.as_f64()
    }
}
