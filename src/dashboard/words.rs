//! The words that pages and the command line show instead of ids, reason codes, paths of settings and error chains.

use portcullis_model::auth::{FailureCause, Reason, StepVerdict, default_id};
use serde_json::Value;

pub const USER_EXPIRED: &str = "User expired";
pub const WEAK_HASH: &str = "Weak hash";

/// Name, title, description.
pub(super) static MECHANISMS: &[(&str, &str, &str)] = &[
    ("password_based", "Password", "Username or client ID, and a password."),
    ("jwt", "Token", "Signed by your identity provider."),
    ("scram", "SCRAM", "The password is never sent."),
    ("certificate", "Certificate", "The broker checks its key."),
    ("cinfo", "Client information", "No password needed."),
];

pub(super) fn mechanism(name: &str) -> &str {
    MECHANISMS
        .iter()
        .find(|(known, ..)| *known == name)
        .map_or(name, |(_, title, _)| title)
}

/// The operator's name for an authenticator, otherwise its product: `PostgreSQL`.
pub fn authenticator(id: &str) -> &str {
    let id = id.split_once('/').map_or(id, |(id, _namespace)| id);
    let mut kinds = portcullis_backends::kinds().iter();
    kinds
        .find(|kind| id.ends_with(kind.backend) && default_id(kind.mechanism, kind.backend) == id)
        .map_or(id, |kind| kind.title)
}

pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters
        .next()
        .into_iter()
        .flat_map(char::to_uppercase)
        .chain(letters)
        .collect()
}

pub fn reason(reason: Reason) -> String {
    match reason {
        Reason::BadUsernameOrPassword | Reason::ScramBadProof => "Wrong password",
        Reason::CredentialExpired => "Expired or weak hash",
        Reason::ClientIdMismatch => "Wrong client ID",
        Reason::CertificateNameMismatch => "Wrong name in certificate",
        Reason::Locked => "Name is locked",
        Reason::RateLimited => "Address is rate limited",
        Reason::TokenBadSignature => "Wrong signature",
        Reason::TokenUnknownKey => "Unknown signing key",
        Reason::TokenClaimMismatch => "Wrong claim",
        Reason::TokenMalformed => "Not a token",
        Reason::ScramBadState => "Invalid SCRAM exchange",
        Reason::BackendUnavailable => "Backend is down",
        Reason::BackendTimeout => "Backend timed out",
        Reason::BackendBadResponse => "Backend sent an error",
        Reason::Overloaded => "Node overloaded",
        Reason::Stale => "Data too old",
        Reason::PreconditionFalse => "Precondition not met",
        Reason::MethodMismatch => "Other login method",
        Reason::Disabled => "Switched off",
        _ => return capitalized(&reason.name().to_lowercase().replace('_', " ")),
    }
    .to_owned()
}

pub const fn verdict(verdict: StepVerdict) -> &'static str {
    match verdict {
        StepVerdict::Allowed => "Allowed",
        StepVerdict::Denied => "Denied",
        StepVerdict::NotFound => "Not found",
        StepVerdict::Skipped => "Skipped",
        StepVerdict::Failed => "Error",
        StepVerdict::Continues => "Continues",
        StepVerdict::NotReached => "Not reached",
    }
}

/// A reason that names the backend: `PostgreSQL is down`.
pub fn reason_at(why: Reason, id: &str) -> String {
    if id.is_empty() {
        reason(why)
    } else {
        reason(why).replace("Backend", authenticator(id))
    }
}

/// The words for the reason of a step. Its detail distinguishes a weak hash from an expired user.
pub fn reason_of_step(why: Reason, id: &str, detail: Option<&str>) -> String {
    match (why, detail) {
        (Reason::CredentialExpired, Some(detail)) if detail.contains(Reason::WEAK_HASH_DETAIL) => WEAK_HASH.to_owned(),
        (Reason::CredentialExpired, Some(_)) => USER_EXPIRED.to_owned(),
        _ => reason_at(why, id),
    }
}

/// The error of a backend.
pub fn cause(error: &str) -> String {
    match FailureCause::of(error) {
        FailureCause::ConnectionRefused => "Connection refused".to_owned(),
        FailureCause::UnknownHost => "Server name not found. Check the address".to_owned(),
        FailureCause::Other(detail) => capitalized(detail.trim_end_matches('.')),
    }
}

/// The schema of a setting of any backend, from its path: `ssl.verify`.
fn setting_schema(path: &str) -> Option<&'static Value> {
    let child = |schema: &'static Value, name: &str| match schema.get("oneOf").and_then(Value::as_array) {
        Some(alternatives) => alternatives
            .iter()
            .find(|one| one.get("title").is_some_and(|title| title == name)),
        None => schema.get("properties")?.get(name),
    };
    let find = |schema: &'static Value| path.split('.').try_fold(schema, child);
    portcullis_backends::kinds().iter().find_map(|kind| find(&kind.schema))
}

fn backend_setting(path: &str) -> Option<&'static str> {
    setting_schema(path)?.get("title")?.as_str()
}

/// The label of a value of this setting, or of one within it.
fn value_label(schema: &'static Value, value: &str) -> Option<&'static str> {
    let own = schema.get("x-labels").and_then(|labels| labels.get(value)?.as_str());
    own.or_else(|| {
        schema
            .get("properties")?
            .as_object()?
            .values()
            .find_map(|inner| value_label(inner, value))
    })
}

/// The label of a field of a form or a version.
pub(super) fn field(path: &str) -> String {
    let known = [
        ("id", "Name"),
        ("user_id", "Username"),
        ("timeout", "Login timeout"),
        ("on_failure", "While down"),
        ("again", "Repeated password"),
        ("no_authenticator", "Empty chains"),
        ("max_staleness", "Maximum staleness"),
        ("session_idle", "Idle timeout"),
        ("key_name", "Purpose"),
        ("key_role", "Role"),
        ("key_expiry", "Expires"),
        ("key_networks", "Addresses"),
    ];
    let label = known.iter().find(|(name, _)| *name == path).map(|(_, label)| *label);
    let label = label.or_else(|| backend_setting(path.strip_prefix("settings.")?));
    let (parent, name) = path.rsplit_once('.').unwrap_or(("settings", path));
    let name = label.map_or_else(|| name.replace('_', " "), str::to_owned);
    if parent == "settings" {
        capitalized(&name)
    } else {
        format!("{}, {name}", field(parent))
    }
}

/// Replaces the paths of settings in a message with their labels, and also their values.
pub(super) fn with_labels(message: &str) -> String {
    let codes = message.split('`').skip(1).step_by(2).filter(|code| !code.is_empty());
    let named: Vec<_> = codes.clone().filter_map(setting_schema).collect();
    let value = |code: &str| {
        // A plain word such as `deny` can also mean something else.
        let all = portcullis_backends::kinds()
            .iter()
            .map(|kind| &kind.schema)
            .filter(|_| code.contains(['_', '-']));
        named
            .iter()
            .copied()
            .chain(all)
            .find_map(|schema| value_label(schema, code))
    };
    let labels = codes.filter_map(|code| Some((code, backend_setting(code).or_else(|| value(code))?)));
    labels.fold(message.to_owned(), |text, (path, label)| {
        text.replace(&format!("`{path}`"), &format!("“{label}”"))
    })
}
