//! The settings of the OpenID provider.

use std::sync::Arc;

use portcullis_model::fields::{self, Fields, KEEPS_SECRETS, Texts, Violation, marked, nested, section};
use reqwest::Url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::roles::RoleLine;
use crate::connections::discovery::issuer_in;
use crate::connections::ssl::Ssl;
use crate::http::ProxySettings;
use crate::http::client::parse_url;
use crate::secrets::values::SecretSource;
use crate::settings::unfilled::unfilled_in;

/// The page of the dashboard to which the provider sends the browser back.
pub const CALLBACK_PATH: &str = "/login/callback";
const MAX_ROLE_LINES: usize = 1000;
const MAX_NAME_CHARS: usize = 40;
/// Each of these texts becomes part of a URL.
const MAX_TEXT_BYTES: usize = 1024;

/// # OpenID provider
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked(KEEPS_SECRETS, &["name", "roles", "scopes", "name_claim", "dashboard_url"]),
    transform = section("Scopes and names", &["scopes", "name_claim"]),
)]
pub(super) struct OpenIdSettings {
    /// # Name
    /// Optional. Shown on the button of the sign-in page.
    pub(super) name: String,
    /// # Issuer
    /// The URL of the provider, such as `https://id.example.com/realms/staff`.
    pub(super) issuer: String,
    /// # Client ID
    /// The name of Portcullis at the provider.
    pub(super) client_id: String,
    /// # Client secret
    /// Or `file:NAME` or `env:NAME`. A public client has none.
    pub(super) client_secret: SecretSource,
    /// # Dashboard URL
    /// Where browsers reach this dashboard. The provider must allow it with `/login/callback` as a redirect URI.
    pub(super) dashboard_url: String,
    /// # Roles
    /// Such as `admin if groups = ops` or `editor in acme if groups = acme-staff`. The first match counts.
    roles: Texts,
    #[serde(skip)]
    pub(super) role_lines: Vec<RoleLine>,
    /// # Scopes
    /// Separated by spaces. Default: `openid`, and those of `profile`, `email` and `groups` that the provider allows.
    pub(super) scopes: String,
    /// # Name claim
    /// Names a new account. Default: `preferred_username`, `email`, `name`, `upn` or `cognito:username`.
    pub(super) name_claim: String,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(super) ssl: Ssl,
    #[serde(flatten)]
    pub(super) proxy: ProxySettings,
}

impl Fields for OpenIdSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        // Operators often paste the URL of the discovery document, or the redirect URI.
        self.issuer = issuer_in(self.issuer.trim()).to_owned();
        let dashboard = self.dashboard_url.trim().trim_end_matches('/');
        self.dashboard_url = dashboard.strip_suffix(CALLBACK_PATH).unwrap_or(dashboard).to_owned();

        for (field, url) in [("issuer", &self.issuer), ("dashboard_url", &self.dashboard_url)] {
            if let Err(why) = check_url(url) {
                violations.push(Violation::new(field, why));
            }
        }
        if self.client_id.is_empty() {
            violations.push(Violation::new("client_id", "is required"));
        }
        for (field, text) in [
            ("issuer", &self.issuer),
            ("dashboard_url", &self.dashboard_url),
            ("client_id", &self.client_id),
            ("scopes", &self.scopes),
            ("name_claim", &self.name_claim),
        ] {
            if text.len() > MAX_TEXT_BYTES {
                violations.push(Violation::new(
                    field,
                    format!("can have at most {MAX_TEXT_BYTES} bytes"),
                ));
            }
        }
        if self.name.chars().count() > MAX_NAME_CHARS || self.name.contains(char::is_control) {
            let why = format!("must be one line of at most {MAX_NAME_CHARS} characters");
            violations.push(Violation::new("name", why));
        }
        self.read_roles(violations);
        self.proxy.check(&self.ssl, violations);
    }
}

impl OpenIdSettings {
    fn read_roles(&mut self, violations: &mut Vec<Violation>) {
        let lines: Vec<_> = self.roles.iter().flat_map(|text| text.lines()).map(str::trim).collect();
        if lines.len() > MAX_ROLE_LINES {
            violations.push(Violation::new(
                "roles",
                format!("can have at most {MAX_ROLE_LINES} lines"),
            ));
            return;
        }
        if lines.iter().all(|line| line.is_empty()) {
            violations.push(Violation::new(
                "roles",
                "must have a line such as `admin if groups = ops`",
            ));
        }
        for (at, line) in lines.into_iter().enumerate().filter(|(_, line)| !line.is_empty()) {
            match RoleLine::parse(line) {
                Ok(line) => self.role_lines.push(line),
                Err(why) => violations.push(Violation::new("roles", format!("line {} {why}", at + 1))),
            }
        }
    }
}

fn check_url(text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Err("is required".to_owned());
    }
    let url = parse_url(text)?;
    if url.query().is_some() || url.fragment().is_some() {
        return Err("must not have `?` or `#`".to_owned());
    }
    Ok(())
}

/// Checked settings of a provider. This type has no `Debug`, because they hold secrets.
#[derive(Clone)]
pub struct OpenIdProvider {
    pub(super) settings: Arc<OpenIdSettings>,
}

impl OpenIdProvider {
    pub fn schema() -> &'static Value {
        fields::schema::<OpenIdSettings>()
    }

    /// Checks settings. The path of each violation begins with `settings`, as for an authenticator.
    pub fn read(given: &Value) -> Result<Self, Vec<Violation>> {
        match fields::read::<OpenIdSettings>(given) {
            Ok(settings) => Ok(Self {
                settings: Arc::new(settings),
            }),
            Err(violations) => Err(violations.into_iter().map(|one| one.within("settings")).collect()),
        }
    }

    /// The secrets among settings that are only the placeholder for one.
    pub fn unfilled_secrets(given: &Value) -> Vec<Violation> {
        unfilled_in(Self::schema(), "", given)
    }

    /// The settings without those that have their default.
    pub fn json(&self) -> Value {
        let mut json = fields::to_json(&*self.settings);
        remove_defaults(&mut json, &fields::to_json(&OpenIdSettings::default()));
        json
    }

    /// The name of the provider for people.
    pub fn name(&self) -> String {
        if !self.settings.name.is_empty() {
            return self.settings.name.clone();
        }
        let url = Url::parse(&self.settings.issuer).ok();
        url.as_ref().and_then(Url::host_str).unwrap_or_default().to_owned()
    }

    pub fn issuer(&self) -> &str {
        &self.settings.issuer
    }

    pub fn dashboard_url(&self) -> &str {
        &self.settings.dashboard_url
    }

    pub fn redirect_uri(&self) -> String {
        format!("{}{CALLBACK_PATH}", self.settings.dashboard_url)
    }

    /// What is allowed but unwise.
    pub fn warnings(&self) -> Vec<String> {
        let is_plain = |text: &str| {
            let is_remote =
                |url: &Url| !["localhost", "127.0.0.1", "[::1]"].contains(&url.host_str().unwrap_or_default());
            Url::parse(text).is_ok_and(|url| url.scheme() == "http" && is_remote(&url))
        };
        let mut warnings = Vec::new();
        if is_plain(&self.settings.issuer) {
            warnings.push("`issuer` has no TLS: anyone in the network can act as the provider and sign in".to_owned());
        }
        if is_plain(&self.settings.dashboard_url) {
            warnings.push("`dashboard_url` has no TLS, so browsers will refuse the cookies of a sign-in".to_owned());
        }
        warnings.extend(self.settings.ssl.warnings("ssl", true));
        warnings.extend(self.settings.role_lines.iter().filter_map(RoleLine::warning));
        warnings
    }
}

fn remove_defaults(value: &mut Value, defaults: &Value) {
    let Value::Object(fields) = value else {
        return;
    };
    fields.retain(|name, field| {
        let default = defaults.get(name).unwrap_or(&Value::Null);
        let is_default = field == default;
        remove_defaults(field, default);
        !is_default
    });
}
