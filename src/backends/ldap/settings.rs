//! Settings of LDAP.

use portcullis_model::fields::{
    DependentField, Fields, KEEPS_SECRETS, Violation, check_dependent, ignored, marked, nested, required, section,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::NameAttribute;
use super::query::{QueryTemplate, normalize_filter, parse_base, parse_filter};
use crate::connections::address::ServerAddress;
use crate::connections::ssl::Ssl;
use crate::lookups::spelling::NameMatching;
use crate::lookups::template::Template;
use crate::resilience::{LookupTimeout, RemoteSettings};
use crate::secrets::values::SecretSource;
use crate::settings::expected;

/// Maximum length of an attribute name, in bytes.
const MAX_ATTRIBUTE_NAME: usize = 256;

/// # LDAP
/// Users in a directory. Those who are locked, or whose `isEnabled` is false, cannot log in.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = required(&["server", "base_dn"]),
    transform = marked(KEEPS_SECRETS, &[
        "filter", "name_matching", "method", "allow_legacy_hashes", "publish_attribute", "subscribe_attribute",
        "all_attribute", "acl_rule_attribute", "acl_ttl_attribute",
        "groups_base_dn", "groups_attribute",
    ]),
    transform = section("Permission attributes", &[
        "publish_attribute", "subscribe_attribute", "all_attribute", "acl_rule_attribute", "acl_ttl_attribute",
        "groups_base_dn", "groups_attribute",
    ]),
    transform = section("Connections", &["query_timeout"]),
    transform = ignored(&["request_timeout"]),
)]
#[schemars(extend(
    "x-summary" = "Active Directory, OpenLDAP",
    "x-basic" = ["server", "username", "password", "ssl.enable", "base_dn", "filter", "method.type"],
    "x-initial" = {"filter": "(uid=${username})"},
    "x-when" = {
        "method.password_attribute": {"method.type": ["hash"]},
        "method.bind_password": {"method.type": ["bind"]},
    },
    "x-expects" = expected::ldap_entry(),
    "examples" = [{
        "server": "ldap.internal", "username": "cn=portcullis,dc=example,dc=com", "password": "file:ldap-password",
        "ssl": {"enable": true}, "base_dn": "ou=devices,dc=example,dc=com", "filter": "(uid=${username})",
        "method": {"type": "bind"},
    }],
))]
pub(crate) struct LdapSettings {
    /// # Server
    /// Default port: 389, or 636 with TLS.
    pub(super) server: ServerAddress<0>,
    /// # User
    /// DN of the user that searches the directory. Without one, the search is anonymous.
    pub(super) username: String,
    /// # Password
    pub(super) password: SecretSource,
    /// # StartTLS
    /// Connects without TLS, and switches to it before the login.
    pub(super) starttls: bool,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(super) ssl: Ssl,
    /// # Base DN
    /// Where users are searched, such as `ou=${zone},dc=example,dc=com`.
    pub(super) base_dn: String,
    /// # Filter
    /// Finds the entry of a client, such as `(uid=${username})`. Default: `(objectClass=mqttUser)`.
    pub(super) filter: String,
    /// `base_dn` and `filter`, parsed.
    #[serde(skip)]
    pub(super) query: QueryTemplate,
    /// The attributes that `query` compares with a name of the client.
    #[serde(skip)]
    pub(super) name_attributes: Vec<NameAttribute>,
    /// # Name matching
    /// How a client's name may differ from the stored one. Without a choice, it must be equal.
    pub(super) name_matching: Option<NameMatching>,
    /// # Method
    /// How an entry is read.
    #[serde(deserialize_with = "nested")]
    pub(super) method: LdapMethod,
    /// # Legacy hashes
    /// When hashes are compared: accepts those that are too weak for new passwords.
    #[serde(default = "accept_legacy_hashes")]
    pub(super) allow_legacy_hashes: Option<bool>,
    /// # Publish attribute
    /// Lists topics that the client may publish to.
    pub(super) publish_attribute: String,
    /// # Subscribe attribute
    /// Lists topics that the client may subscribe to.
    pub(super) subscribe_attribute: String,
    /// # Topic attribute
    /// Lists topics for both.
    pub(super) all_attribute: String,
    /// # Rule attribute
    /// Lists access rules as JSON.
    pub(super) acl_rule_attribute: String,
    /// # Rule lifetime
    /// Names the attribute with a duration, after which clients with access rules must log in again.
    pub(super) acl_ttl_attribute: String,
    /// # Base DN of groups
    /// The groups below this DN become groups of the client. Empty: none do.
    pub(super) groups_base_dn: String,
    /// # Groups attribute
    /// Lists the DNs of the client's groups. Default: `memberOf`, or else a search for the groups.
    pub(super) groups_attribute: String,
    /// # Query timeout
    /// How long the directory may take for one search.
    pub(super) query_timeout: LookupTimeout,
    #[serde(flatten)]
    pub(super) remote: RemoteSettings,
}

/// How passwords are checked, and attributes that each entry may have.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(description = "")]
pub(super) struct LdapMethod {
    /// # Password check
    /// Active Directory shows no hashes, so it needs a bind.
    pub(super) r#type: LdapMethodType,
    /// # Password attribute
    /// Has the hash that is compared.
    pub(super) password_attribute: Option<String>,
    /// # Bind password
    /// The password of the bind. Default: `${password}`.
    #[schemars(extend("x-mask" = "constants"))]
    bind_password: String,
    /// `bind_password`, parsed.
    #[serde(skip)]
    pub(super) bind_template: Template,
    /// # Superuser attribute
    /// Marks superusers.
    pub(super) is_superuser_attribute: String,
    /// # Client ID attribute
    /// Replaces the client's own ID.
    pub(super) clientid_override_attribute: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"hash": "Compare the stored hash", "bind": "Bind as the client"}))]
pub(super) enum LdapMethodType {
    #[default]
    Hash,
    Bind,
}

impl Default for LdapMethod {
    fn default() -> Self {
        Self {
            r#type: LdapMethodType::default(),
            password_attribute: Some("userPassword".to_owned()),
            bind_password: String::new(),
            bind_template: Template::default(),
            is_superuser_attribute: "isSuperuser".to_owned(),
            clientid_override_attribute: "clientIdOverride".to_owned(),
        }
    }
}

impl Fields for LdapMethod {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        let is_bind = self.r#type == LdapMethodType::Bind;
        if is_bind {
            // Remove the default, which applies only to the method `hash`.
            if self.password_attribute.as_deref() == Some("userPassword") {
                self.password_attribute = None;
            }
            if self.bind_password.is_empty() {
                "${password}".clone_into(&mut self.bind_password);
            }
        } else if self.bind_password == "${password}" {
            // Remove the default, which applies only to the method `bind`.
            self.bind_password.clear();
        }
        let password_attribute = self.password_attribute.as_deref().unwrap_or_default();
        let fields = [
            DependentField::required("password_attribute", !password_attribute.is_empty(), !is_bind),
            DependentField::required("bind_password", !self.bind_password.is_empty(), is_bind),
        ];
        check_dependent("type", &fields, violations);
        for (field, name) in [
            ("password_attribute", password_attribute),
            ("is_superuser_attribute", &self.is_superuser_attribute),
            ("clientid_override_attribute", &self.clientid_override_attribute),
        ] {
            check_attribute(field, name, violations);
        }
        match Template::parse_strictly(&self.bind_password) {
            // A constant password would let everyone in.
            Ok(template) if is_bind && template.placeholders().next().is_none() => {
                violations.push(Violation::new(
                    "bind_password",
                    "must have a placeholder, such as `${password}`",
                ));
            }
            Ok(template) => self.bind_template = template,
            Err(why) => violations.push(Violation::new("bind_password", why)),
        }
    }
}

impl Fields for LdapSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        match (self.username.is_empty(), self.password.is_empty()) {
            (false, true) => violations.push(Violation::new("password", "is required with `username`")),
            (true, false) => violations.push(Violation::new("username", "is required with `password`")),
            _ => {}
        }
        if self.starttls && self.ssl.enable {
            violations.push(Violation::new("starttls", "and `ssl.enable` exclude each other"));
        }
        if self.filter.trim().is_empty() {
            "(objectClass=mqttUser)".clone_into(&mut self.filter);
        }
        match parse_base(&self.base_dn) {
            Ok(base) => self.query.base = base,
            Err(why) => violations.push(Violation::new("base_dn", why)),
        }
        match parse_filter(&self.filter) {
            Ok(filter) => self.query.filter = filter,
            Err(why) => violations.push(Violation::new("filter", why)),
        }
        self.name_attributes = NameAttribute::all_in(&self.base_dn, &normalize_filter(&self.filter));
        if self.method.r#type == LdapMethodType::Bind {
            // Remove the default, which applies only to the method `hash`.
            if self.allow_legacy_hashes == Some(true) {
                self.allow_legacy_hashes = None;
            }
            let field = DependentField::optional("allow_legacy_hashes", self.allow_legacy_hashes.is_some(), false);
            check_dependent("method.type", &[field], violations);
        }
        for (field, name) in [
            ("publish_attribute", &self.publish_attribute),
            ("subscribe_attribute", &self.subscribe_attribute),
            ("all_attribute", &self.all_attribute),
            ("acl_rule_attribute", &self.acl_rule_attribute),
            ("acl_ttl_attribute", &self.acl_ttl_attribute),
            ("groups_attribute", &self.groups_attribute),
        ] {
            check_attribute(field, name, violations);
        }
        violations.extend(self.check_groups());
    }
}

impl LdapSettings {
    /// The attribute with the groups of a client; empty if groups are not read.
    pub(super) fn groups_attribute(&self) -> &str {
        if self.groups_attribute.is_empty() && !self.groups_base_dn.is_empty() {
            return "memberOf";
        }
        &self.groups_attribute
    }

    /// Whether the groups of an entry without `memberOf` are searched. An operator who names the attribute relies on it alone.
    pub(super) const fn searches_groups(&self) -> bool {
        self.groups_attribute.is_empty() && !self.groups_base_dn.is_empty()
    }

    fn check_groups(&self) -> Option<Violation> {
        let base = &self.groups_base_dn;
        let is_valid = !base.is_empty() && !base.contains("${") && parse_base(base).is_ok();
        if is_valid || self.groups_attribute().is_empty() {
            return None;
        }
        Some(Violation::new(
            "groups_base_dn",
            "must be a distinguished name without placeholders, such as `ou=groups,dc=example,dc=com`",
        ))
    }
}

/// Legacy hashes are accepted by default, because directories make few other hashes.
fn accept_legacy_hashes() -> Option<bool> {
    Some(true)
}

fn check_attribute(field: &str, name: &str, violations: &mut Vec<Violation>) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b';');
    if name.len() > MAX_ATTRIBUTE_NAME || !name.bytes().all(is_allowed) {
        let why = "must be the name of an attribute: letters, digits, `-`, `.` and `;`";
        violations.push(Violation::new(field, why));
    }
}
