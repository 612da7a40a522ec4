//! An entry of an LDAP directory, and what it says about a client.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::auth::{AclRule, ClientIdentity, ProviderError, Reason, Rejection, Timestamp};
use portcullis_model::fields::parse_duration;
use serde_json::{Value, json};

use super::groups::groups_below;
use super::settings::LdapSettings;
use crate::lookups::account::{Account, StoredPassword, bad_response, is_true};
use crate::lookups::groups::NamedGroups;
use crate::lookups::{acl, json};

/// Attribute that disables a user, as in EMQX.
pub(super) const IS_ENABLED: &str = "isEnabled";
/// Maximum number of password hashes of an entry.
const MAX_PASSWORDS: usize = 8;

/// An entry has no `Debug`, because it can contain hashes.
pub(super) struct LdapEntry {
    pub(super) dn: String,
    pub(super) attributes: Vec<LdapAttribute>,
}

pub(super) struct LdapAttribute {
    pub(super) name: String,
    pub(super) values: Vec<Vec<u8>>,
}

impl LdapEntry {
    /// The account of a client, for checking its password on this node. `policy` says how long a lockout lasts.
    pub(super) fn account(
        &self,
        settings: &LdapSettings,
        policy: Option<&Self>,
        now: Timestamp,
    ) -> Result<Account, ProviderError> {
        let mut lock = self.lock(policy, now);
        if lock.is_none() && self.is_disabled()? {
            lock = Some(IS_ENABLED);
        }
        // A locked entry must cause no error, or the next authenticator could let its user in.
        if let Some(attribute) = lock {
            return Ok(Account {
                passwords: self.passwords(settings).unwrap_or_default(),
                refusal: Some(Rejection::new(
                    Reason::UserDisabled,
                    format!("the entry is locked by `{attribute}`"),
                )),
                identity: ClientIdentity::default(),
            });
        }
        Ok(Account {
            passwords: self.passwords(settings)?,
            refusal: None,
            identity: self.identity(settings, now)?,
        })
    }

    fn passwords(&self, settings: &LdapSettings) -> Result<Vec<StoredPassword>, ProviderError> {
        let name = settings.method.password_attribute.as_deref().unwrap_or_default();
        let hashes = self.values(name);
        if hashes.len() > MAX_PASSWORDS {
            let why = format!("the entry has more than {MAX_PASSWORDS} values of `{name}`");
            return Err(bad_response(why));
        }
        // An entry can have several hashes, for example during a change. Unusable ones are ignored if there is another.
        let mut passwords = Vec::new();
        let mut error = None;
        for hash in hashes.iter().filter(|hash| !is_locked_hash(hash)) {
            // EMQX also accepts values that were base64-encoded twice.
            let decoded = STANDARD.decode(hash).ok().filter(|decoded| decoded.starts_with(b"{"));
            match StoredPassword::parse(decoded.as_ref().unwrap_or(hash)) {
                Ok(password) => passwords.push(password),
                Err(unusable) => error = Some(unusable),
            }
        }
        match error {
            Some(error) if passwords.is_empty() => Err(error),
            _ => Ok(passwords),
        }
    }

    pub(super) fn is_disabled(&self) -> Result<bool, ProviderError> {
        Ok(self.flag(IS_ENABLED)? == Some(false))
    }

    /// What the client gets with its login.
    pub(super) fn identity(&self, settings: &LdapSettings, now: Timestamp) -> Result<ClientIdentity, ProviderError> {
        let acl = self.rules(settings)?;
        let client_id_override = self.single_value(&settings.method.clientid_override_attribute)?;
        let mut groups = NamedGroups::default();
        for name in groups_below(&settings.groups_base_dn, &self.texts(settings.groups_attribute())?) {
            groups.add(&name);
        }
        let mut identity = ClientIdentity {
            is_superuser: self.flag(&settings.method.is_superuser_attribute)?.unwrap_or(false),
            client_id_override: client_id_override.unwrap_or_default().to_owned(),
            // As in EMQX, only clients with rules must log in again.
            expire_at: match self.single_value(&settings.acl_ttl_attribute)? {
                Some(lifetime) if !acl.is_empty() => Some(expiry(lifetime, now)?),
                _ => None,
            },
            acl,
            ..ClientIdentity::default()
        };
        groups.add_to(&mut identity);
        Ok(identity)
    }

    /// Access rules in EMQX's order: `all`, `publish`, `subscribe`, then complete rules.
    fn rules(&self, settings: &LdapSettings) -> Result<Vec<AclRule>, ProviderError> {
        let mut rules = Vec::new();
        for (action, name) in [
            ("all", &settings.all_attribute),
            ("publish", &settings.publish_attribute),
            ("subscribe", &settings.subscribe_attribute),
        ] {
            for topic in self.texts(name)? {
                rules.push(json!({"permission": "allow", "action": action, "topic": topic}));
            }
        }
        let name = &settings.acl_rule_attribute;
        for text in self.texts(name)? {
            match json::value(text.as_bytes()) {
                Ok(Value::Array(several)) => rules.extend(several),
                Ok(rule) => rules.push(rule),
                Err(_) => return Err(bad_response(format!("`{name}` is not JSON, or has a name twice"))),
            }
        }
        acl::rules(&Value::Array(rules)).map_err(|why| bad_response(format!("the entry {why}")))
    }

    /// The values of an attribute. Names are case-insensitive.
    pub(super) fn values(&self, name: &str) -> &[Vec<u8>] {
        let mut attributes = self.attributes.iter();
        let found = attributes.find(|attribute| attribute.name.eq_ignore_ascii_case(name));
        found.map_or(&[], |attribute| &attribute.values)
    }

    /// The first value of an attribute. A value that is not UTF-8 counts as empty.
    pub(super) fn first_text(&self, name: &str) -> Option<&str> {
        let value = self.values(name).first()?;
        Some(std::str::from_utf8(value).unwrap_or_default())
    }

    pub(super) fn texts(&self, name: &str) -> Result<Vec<&str>, ProviderError> {
        let values = self.values(name).iter().map(|value| std::str::from_utf8(value));
        values
            .collect::<Result<_, _>>()
            .map_err(|_| bad_response(format!("`{name}` is not text")))
    }

    /// Several values are an error, because they have no order.
    fn single_value(&self, name: &str) -> Result<Option<&str>, ProviderError> {
        match *self.texts(name)? {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            _ => Err(bad_response(format!("the entry has several values of `{name}`"))),
        }
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, ProviderError> {
        let value = self.single_value(name)?;
        Ok(value.map(|value| is_true(&Value::from(value.to_ascii_lowercase()))))
    }
}

/// Tools in the tradition of `passwd -l` lock an account with `!` or `*` before its hash, or instead of it.
fn is_locked_hash(hash: &[u8]) -> bool {
    let after_scheme = hash
        .strip_prefix(b"{")
        .and_then(|rest| rest.splitn(2, |byte| *byte == b'}').nth(1));
    matches!(after_scheme.unwrap_or(hash), [b'!' | b'*', ..])
}

fn expiry(lifetime: &str, now: Timestamp) -> Result<Timestamp, ProviderError> {
    let lifetime =
        parse_duration(lifetime).map_err(|_| bad_response("the lifetime of the rules is not like `1h30m`"))?;
    let lifetime = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
    Ok(Timestamp(now.0.saturating_add(lifetime)))
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{ClientIdentity, ProviderError, Reason, Timestamp};

    use super::{LdapAttribute, LdapEntry};
    use crate::ldap::settings::LdapSettings;

    fn entry(attributes: &[(&str, &[&str])]) -> LdapEntry {
        let bytes = |values: &[&str]| values.iter().map(|value| value.as_bytes().to_vec()).collect();
        let attributes = attributes.iter().map(|(name, values)| LdapAttribute {
            name: (*name).to_owned(),
            values: bytes(values),
        });
        LdapEntry {
            dn: "uid=ada,dc=io".to_owned(),
            attributes: attributes.collect(),
        }
    }

    fn identity(attributes: &[(&str, &[&str])]) -> Result<ClientIdentity, ProviderError> {
        let settings = LdapSettings {
            publish_attribute: "mqttPub".to_owned(),
            subscribe_attribute: "mqttSub".to_owned(),
            all_attribute: "mqttPubSub".to_owned(),
            acl_rule_attribute: "mqttRule".to_owned(),
            acl_ttl_attribute: "mqttTtl".to_owned(),
            ..LdapSettings::default()
        };
        entry(attributes).identity(&settings, Timestamp(1000))
    }

    #[test]
    fn all_attributes_of_an_entry_are_read() {
        let identity = identity(&[
            ("ISSUPERUSER", &["TRUE"]),
            ("clientIdOverride", &["c1"]),
            ("mqttPub", &["p/1", "p/2"]),
            ("mqttSub", &["s/#"]),
            ("mqttPubSub", &["a"]),
            (
                "mqttRule",
                &[
                    r#"{"permission": "deny", "action": "all", "topic": "x"}"#,
                    r#"[{"permission": "allow", "action": "publish", "topics": ["y", "z"]}]"#,
                ],
            ),
            ("mqttTtl", &["1m"]),
        ])
        .unwrap();
        assert!(identity.is_superuser);
        assert_eq!(identity.client_id_override, "c1");
        assert_eq!(identity.expire_at, Some(Timestamp(61_000)));
        let rules = identity.acl.iter();
        let rules: Vec<_> = rules
            .map(|rule| format!("{} {} {}", rule.permission, rule.action, rule.topic))
            .collect();
        assert_eq!(
            rules,
            [
                "allow all a",
                "allow publish p/1",
                "allow publish p/2",
                "allow subscribe s/#",
                "deny all x",
                "allow publish y",
                "allow publish z",
            ]
        );
    }

    #[test]
    fn a_locked_entry_is_refused_although_its_flag_is_invalid() {
        let locked = entry(&[("nsAccountLock", &["TRUE"]), ("isEnabled", &["TRUE", "FALSE"])]);
        let account = locked.account(&LdapSettings::default(), None, Timestamp(0)).unwrap();
        assert_eq!(account.refusal.unwrap().reason, Reason::UserDisabled);
    }

    #[test]
    fn clients_without_rules_do_not_expire() {
        assert_eq!(identity(&[("mqttTtl", &["1m"])]).unwrap(), ClientIdentity::default());
    }

    #[test]
    fn invalid_attributes_are_errors() {
        for attribute in [
            ("clientIdOverride", &["a", "b"][..]),
            ("isSuperuser", &["TRUE", "FALSE"]),
            ("mqttRule", &["x"]),
            ("mqttRule", &[r#"{"permission": "allow"}"#]),
            (
                "mqttRule",
                &[r#"{"permission": "deny", "action": "all", "topic": "x", "permission": "allow"}"#],
            ),
        ] {
            let error = identity(&[attribute]).unwrap_err();
            assert_eq!(error.reason, Reason::BackendBadResponse, "{attribute:?}");
        }
        let error = identity(&[("mqttPub", &["a"]), ("mqttTtl", &["soon"])]).unwrap_err();
        assert_eq!(error.reason, Reason::BackendBadResponse);
    }

    #[test]
    fn users_are_enabled_unless_the_entry_says_otherwise() {
        for (values, is_disabled) in [
            (&[][..], false),
            (&["TRUE"], false),
            (&["1"], false),
            (&["FALSE"], true),
            (&["no"], true),
        ] {
            let entry = entry(&[("isEnabled", values)]);
            assert_eq!(entry.is_disabled().unwrap(), is_disabled, "{values:?}");
        }
    }
}
