//! Decides whether a client may use a topic: by its own rules, then by the stages of `rule_order.rs`, then by the chain's `no_match`.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::rule::{Access, AclRule, Action, ClientNames, Placeholders, RulePart};
use super::rule_set::{RuleSetKey, RuleSetKind};
use crate::auth::clock::Timestamp;
use crate::auth::encoding::{Since, is_unset};
use crate::auth::logins::reason::Reason;
use crate::auth::{ConnectionValues, RuleStage, SourceRule, SourceStep, namespace_error};

/// The rules for all clients of a chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainRules {
    pub acl: Vec<AclRule>,
    /// Whether an access is allowed if no rule matches.
    pub allows_no_match: bool,
    /// Raft index of the last change; 0 if there was none.
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
    /// Whether a client is cut off if it has no ticket, and the nodes do not remember its login.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub denies_forgotten: bool,
    /// How the client IDs of each namespace must begin, with `${namespace}` for its name. An empty prefix allows every ID.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub client_id_prefix: String,
    /// Whether the rules of the chain and its sources may give a tenant topics by the names and attributes that it chooses.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub shares_tenant_topics: bool,
    /// A script has said that EMQX has `deny_action = ignore`. Only EMQX's paths read this.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub emqx_ignores_denials: bool,
}

const NAMESPACE_PLACEHOLDER: &str = "${namespace}";
const MAX_PREFIX_BYTES: usize = 64;

impl ChainRules {
    /// `None` if the clients of a namespace may have any client ID.
    pub fn client_id_prefix_of(&self, namespace: &str) -> Option<String> {
        if self.client_id_prefix.is_empty() {
            return None;
        }
        Some(self.client_id_prefix.replace(NAMESPACE_PLACEHOLDER, namespace))
    }

    /// The namespace whose prefix this client ID has. The namespace need not exist.
    pub fn namespace_in_client_id<'a>(&self, client_id: &'a str) -> Option<&'a str> {
        // Most chains have no prefix, and preparing the search costs a login 1,000 instructions.
        if self.client_id_prefix.is_empty() {
            return None;
        }
        let (before, after) = self.client_id_prefix.split_once(NAMESPACE_PLACEHOLDER)?;
        let (namespace, _) = client_id.strip_prefix(before)?.split_once(after)?;
        namespace_error(namespace).is_none().then_some(namespace)
    }
}

/// Why this text cannot be the `client_id_prefix` of a chain.
pub fn client_id_prefix_error(prefix: &str) -> Option<&'static str> {
    if prefix.is_empty() {
        return None;
    }
    if prefix.len() > MAX_PREFIX_BYTES || prefix.contains(char::is_control) {
        return Some("must have at most 64 bytes, and no control characters");
    }
    let parts = prefix.split_once(NAMESPACE_PLACEHOLDER);
    let after = match parts {
        Some((_, after)) if prefix.matches("${").count() == 1 => after,
        _ => return Some("must contain `${namespace}` once and no other placeholder, as in `${namespace}:`"),
    };
    // Otherwise the IDs of the namespace `acme-2` would also be those of `acme`.
    let ends_name = after.starts_with(|sign: char| !sign.is_ascii_alphanumeric() && !"._-".contains(sign));
    (!ends_name).then_some("must have a character after `${namespace}` that no namespace has, such as `:` or `/`")
}

/// Everything that decides about the topics of one client.
#[derive(Clone, Debug, Default)]
pub struct ClientRules {
    /// Set if the client is banned, its user is disabled, expired or deleted, or its rules have expired. Every access is then denied.
    pub blocked: Option<Reason>,
    pub is_superuser: bool,
    /// The rules from the client's user, token or backend.
    pub own: Vec<AclRule>,
    /// The rules for the client's names, groups and namespace, in the order in which they are checked.
    pub shared: Vec<(RuleSetKey, Vec<AclRule>)>,
    /// A source that was not asked leaves every access undecided that reaches it.
    pub sources: Vec<SourceStep>,
    /// For the sources: the user name of a tenant's client with its namespace.
    pub whole_usernames: Vec<String>,
    /// Only the sources read these values.
    pub connection: ConnectionValues,
    pub chain: Arc<ChainRules>,
    pub namespace: String,
    /// The attributes that the authenticator has returned.
    pub attributes: BTreeMap<String, String>,
    /// All groups of the client in their order, also those without rules. Only explanations read them.
    pub groups: Vec<String>,
    /// Replaces the user name that the client has sent: the name in its certificate, or its name within its namespace.
    pub username: Option<String>,
    /// The client is a tenant's, and its chain keeps the topics of tenants apart.
    pub is_confined: bool,
}

/// The decision about one access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// `None` if the access is allowed.
    pub denial: Option<Reason>,
    pub source: PermissionSource,
    /// The first rule that matches.
    pub rule: Option<AclRule>,
    /// The group, name, namespace or rule source that has this rule.
    pub source_name: String,
    /// The kind of the rule set that has this rule.
    pub rule_set: Option<RuleSetKind>,
    /// The place of a stored rule in its list, counted from 1; otherwise 0.
    pub rule_number: usize,
    /// The row of the rule source that has this rule; otherwise 0.
    pub source_row: u32,
    /// Why a rule source has failed. Only operators see this text.
    pub detail: String,
}

impl Permission {
    /// Why there is no decision, if a rule source has failed.
    pub fn failure(&self) -> Option<Reason> {
        self.denial.filter(|reason| reason.is_failure())
    }

    pub(in crate::auth) fn new(is_allowed: bool, source: PermissionSource) -> Self {
        Self {
            denial: if is_allowed { None } else { Some(Reason::NotAuthorized) },
            source,
            rule: None,
            source_name: String::new(),
            rule_set: None,
            rule_number: 0,
            source_row: 0,
            detail: String::new(),
        }
    }

    pub(in crate::auth) fn by_rule(rule: &AclRule, source: PermissionSource) -> Self {
        Self {
            rule: Some(rule.clone()),
            ..Self::new(rule.allows(), source)
        }
    }

    /// The decision of the first rule of a list that matches.
    fn by_list(acl: &[AclRule], source: PermissionSource, access: &Access, values: Placeholders<'_>) -> Option<Self> {
        let (index, rule) = acl.iter().enumerate().find(|(_, rule)| rule.matches(access, values))?;
        Some(Self {
            rule_number: index + 1,
            ..Self::by_rule(rule, source)
        })
    }

    pub fn origin(&self) -> PermissionOrigin {
        PermissionOrigin {
            source: self.source,
            name: self.source_name.clone(),
            rule_set: self.rule_set,
            rule_number: self.rule_number,
            denial: self.denial,
        }
    }

    fn blocked(reason: Reason) -> Self {
        let source = match reason {
            Reason::Banned => PermissionSource::Ban,
            _ => PermissionSource::UserStatus,
        };
        Self {
            denial: Some(reason),
            ..Self::new(false, source)
        }
    }
}

/// The parts of a [`Permission`] that name what has decided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermissionOrigin {
    pub source: PermissionSource,
    /// The group, name, namespace or rule source.
    pub name: String,
    pub rule_set: Option<RuleSetKind>,
    pub rule_number: usize,
    pub denial: Option<Reason>,
}

/// What has decided about an access. Nodes send the variants by their position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PermissionSource {
    UserStatus,
    Superuser,
    ClientRule,
    ChainRule,
    NoMatch,
    GroupRule,
    NameRule,
    NamespaceRule,
    Ban,
    RuleSource,
}

impl From<RuleSetKind> for PermissionSource {
    fn from(kind: RuleSetKind) -> Self {
        match kind {
            RuleSetKind::ClientId | RuleSetKind::Username => Self::NameRule,
            RuleSetKind::Group => Self::GroupRule,
            RuleSetKind::Namespace => Self::NamespaceRule,
        }
    }
}

impl PermissionSource {
    /// The rules of a chain and of its sources serve all tenants, and can name others. So no tenant may see them.
    pub const fn is_shared_by_tenants(self) -> bool {
        matches!(self, Self::ChainRule | Self::RuleSource)
    }

    /// The name in the public API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::UserStatus => "USER_STATUS",
            Self::Superuser => "SUPERUSER",
            Self::ClientRule => "CLIENT_RULE",
            Self::ChainRule => "CHAIN_RULE",
            Self::NoMatch => "NO_MATCH",
            Self::GroupRule => "GROUP_RULE",
            Self::NameRule => "NAME_RULE",
            Self::NamespaceRule => "NAMESPACE_RULE",
            Self::Ban => "BAN",
            Self::RuleSource => "RULE_SOURCE",
        }
    }
}

impl ClientRules {
    pub fn placeholders<'a>(&'a self, names: ClientNames<'a>) -> Placeholders<'a> {
        Placeholders {
            names: ClientNames {
                username: self.username.as_deref().unwrap_or(names.username),
                ..names
            },
            namespace: &self.namespace,
            attributes: &self.attributes,
            is_confined: false,
        }
    }

    /// The values for the rules that all tenants share: those of the chain and of its sources.
    pub fn shared_placeholders<'a>(&'a self, names: ClientNames<'a>) -> Placeholders<'a> {
        Placeholders {
            is_confined: self.is_confined,
            ..self.placeholders(names)
        }
    }

    /// The rules in the order in which they are checked, each with the values of its placeholders. They end with the first source that
    /// no access gets past.
    pub fn in_order<'a>(&'a self, names: ClientNames<'a>) -> impl Iterator<Item = (&'a AclRule, Placeholders<'a>)> {
        let values = self.placeholders(names);
        let shared_values = self.shared_placeholders(names);
        let mut listed: Vec<_> = self.own.iter().map(|rule| (rule, values)).collect();
        for stage in RuleStage::all(&self.sources) {
            match stage {
                RuleStage::RuleSets => {
                    listed.extend(self.shared.iter().flat_map(|(_, acl)| acl).map(|rule| (rule, values)))
                }
                RuleStage::Chain => listed.extend(self.chain.acl.iter().map(|rule| (rule, shared_values))),
                RuleStage::Source(index) => {
                    let Some(step) = self.sources.get(index) else { continue };
                    let values = step.placeholders(shared_values);
                    listed.extend(step.rules().iter().map(|SourceRule { rule, .. }| (rule, values)));
                    if step.is_last() {
                        break;
                    }
                }
            }
        }
        listed.into_iter()
    }

    /// Whether an access is allowed that no rule of [`Self::in_order`] matches. `None` if a source must be asked.
    pub fn allows_rest(&self) -> Option<bool> {
        match self.sources.iter().find(|step| step.is_last()) {
            Some(step) => step.answer()?.allows_rest(),
            None => Some(self.chain.allows_no_match),
        }
    }

    pub fn decide(&self, access: &Access, names: ClientNames<'_>) -> Permission {
        if let Some(permission) = self.decide_at_once(access, names) {
            return permission;
        }
        let decided = RuleStage::all(&self.sources).find_map(|stage| match stage {
            RuleStage::Source(index) => self.sources.get(index)?.decide(access, self.shared_placeholders(names)),
            RuleStage::RuleSets => self.decide_by_rule_sets(access, names),
            RuleStage::Chain => self.decide_by_chain(access, names),
        });
        decided.unwrap_or_else(|| Permission::new(self.chain.allows_no_match, PermissionSource::NoMatch))
    }

    /// The decisions for which no source is asked, wherever it stands.
    pub(in crate::auth) fn decide_at_once(&self, access: &Access, names: ClientNames<'_>) -> Option<Permission> {
        if let Some(reason) = self.blocked {
            return Some(Permission::blocked(reason));
        }
        if self.is_superuser {
            return Some(Permission::new(true, PermissionSource::Superuser));
        }
        let values = self.placeholders(names);
        if let Some(permission) = Permission::by_list(&self.own, PermissionSource::ClientRule, access, values) {
            return Some(permission);
        }
        // A rule source is not asked about a right that every client has.
        if access.amqp.as_ref().is_some_and(|right| right.is_given_by_default) {
            let stored = self
                .decide_by_rule_sets(access, names)
                .or_else(|| self.decide_by_chain(access, names));
            return Some(stored.unwrap_or_else(|| Permission::new(true, PermissionSource::NoMatch)));
        }
        None
    }

    pub(in crate::auth) fn decide_by_rule_sets(&self, access: &Access, names: ClientNames<'_>) -> Option<Permission> {
        let values = self.placeholders(names);
        self.shared.iter().find_map(|(key, acl)| {
            let permission = Permission::by_list(acl, key.kind.into(), access, values)?;
            Some(Permission {
                source_name: key.subject().to_owned(),
                rule_set: Some(key.kind),
                ..permission
            })
        })
    }

    pub(in crate::auth) fn decide_by_chain(&self, access: &Access, names: ClientNames<'_>) -> Option<Permission> {
        let values = self.shared_placeholders(names);
        Permission::by_list(&self.chain.acl, PermissionSource::ChainRule, access, values)
    }

    /// Whether the client may receive some of the topics of a subscription. That is enough for a broker that asks about each delivery.
    pub fn allows_part_of(&self, access: &Access, names: ClientNames<'_>) -> bool {
        // A member of a shared subscription would take the other topics' messages away from its group.
        if self.blocked.is_some() || access.action != Action::Subscribe || access.topic.starts_with("$share/") {
            return false;
        }
        let mut has_part = false;
        let mut denied_filters = Vec::new();
        for part in self
            .in_order(names)
            .filter_map(|(rule, values)| rule.part_of(access, values))
        {
            match part {
                RulePart::AllowsRest => return true,
                RulePart::Allows(filter) if denied_filters.contains(&filter) => return false,
                RulePart::Allows(_) => has_part = true,
                RulePart::DeniesFilter(filter) => denied_filters.push(filter),
                RulePart::DeniesRest => return has_part,
                RulePart::Refuses => return false,
            }
        }
        has_part || self.allows_rest() == Some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::client_id_prefix_error;

    #[test]
    fn the_prefix_of_one_namespace_cannot_begin_that_of_another() {
        for valid in ["", "${namespace}:", "site-${namespace}/x"] {
            assert_eq!(client_id_prefix_error(valid), None, "{valid}");
        }
        let too_long = format!("${{namespace}}:{}", "x".repeat(52));
        for invalid in [
            "acme:",
            "${namespace}",
            "${namespace}-",
            "${namespace}:${username}",
            "${namespace}:\n",
            &too_long,
        ] {
            assert!(client_id_prefix_error(invalid).is_some(), "{invalid}");
        }
    }
}
