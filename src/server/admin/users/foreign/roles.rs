//! Converts the roles of Mosquitto's dynamic security to rules that never allow more.
//!
//! Mosquitto has one right to subscribe and another to receive. Here, a rule for subscriptions decides both.

use std::cmp::Reverse;

use serde::Deserialize;

use super::entry::{filter_rule, rule, unwritable_denial};
use crate::auth::{AclRule, covers, overlaps};

/// ACLs of one client in all its roles, and the rules made of them. Fewer fit into a stored user.
pub(super) const MAX_ACLS: usize = 1000;
const SUBSCRIBE: &str = "subscribe";
const SEND: &str = "publishClientSend";
const RECEIVE: &str = "publishClientReceive";
const LITERAL: &str = "subscribeLiteral";
const PATTERN: &str = "subscribePattern";

#[derive(Deserialize)]
pub(super) struct MosquittoRole {
    pub(super) rolename: String,
    allowwildcardsubs: Option<bool>,
    #[serde(default)]
    pub(super) acls: Vec<MosquittoAcl>,
}

#[derive(Deserialize)]
pub(super) struct MosquittoAcl {
    acltype: String,
    pub(super) topic: String,
    #[serde(default)]
    pub(super) allow: bool,
    #[serde(default)]
    priority: f64,
}

impl MosquittoAcl {
    /// Whether rules stand for ACLs of its type.
    pub(super) fn is_converted(&self) -> bool {
        let mut kinds = [SEND, RECEIVE, LITERAL, PATTERN].into_iter();
        kinds.any(|kind| self.acltype.eq_ignore_ascii_case(kind))
    }
}

impl MosquittoRole {
    /// Brings the ACLs into the order in which Mosquitto checks them.
    pub(super) fn sort(&mut self) {
        self.acls.sort_by_key(|acl| Reverse(acl.priority as i64));
    }

    fn acls_of(&self, kind: &str) -> impl Iterator<Item = &MosquittoAcl> {
        let acls = self.acls.iter();
        acls.filter(move |acl| acl.acltype.eq_ignore_ascii_case(kind))
    }
}

/// The rules of one client.
#[derive(Default)]
pub(super) struct RoleRules {
    pub(super) rules: Vec<AclRule>,
    /// They can allow less than the roles did.
    pub(super) is_stricter: bool,
}

impl RoleRules {
    /// Converts roles in the order in which Mosquitto checks them.
    pub(super) fn new(roles: &[&MosquittoRole], receives_by_default: bool) -> Result<Self, String> {
        if roles.iter().any(|role| role.allowwildcardsubs == Some(false)) {
            let why = "has a role that forbids wildcards in subscriptions, which rules here cannot express: \
                       to import it without that limit, remove `allowwildcardsubs` from the file";
            return Err(why.to_owned());
        }
        if roles.iter().map(|role| role.acls.len()).sum::<usize>() > MAX_ACLS {
            return Err(too_many());
        }
        let mut converted = Self::default();
        for acl in roles.iter().flat_map(|role| role.acls_of(SEND)) {
            converted.add_filter(acl.allow, "publish", &acl.topic)?;
        }
        let receive = roles.iter().flat_map(|role| role.acls_of(RECEIVE));
        let receive: Vec<_> = receive.collect();
        for role in roles {
            let literals = role.acls_of(LITERAL).map(|acl| (acl, true));
            for (acl, is_literal) in literals.chain(role.acls_of(PATTERN).map(|acl| (acl, false))) {
                if !acl.allow || converted.limit_to_received(&acl.topic, &receive, receives_by_default)? {
                    converted.add_subscription(acl, is_literal)?;
                }
            }
        }
        // These must also hold for subscriptions that the chain allows.
        for acl in receive.iter().filter(|acl| !acl.allow) {
            converted.is_stricter = true;
            converted.add_filter(false, SUBSCRIBE, &acl.topic)?;
        }
        Ok(converted)
    }

    fn add_subscription(&mut self, acl: &MosquittoAcl, is_literal: bool) -> Result<(), String> {
        if is_literal {
            let exact = rule(acl.allow, SUBSCRIBE, format!("eq {}", acl.topic));
            return self.add(acl.allow, exact.check().is_ok().then_some(exact));
        }
        // Mosquitto denies only the subscriptions inside the pattern, not all that overlap with it.
        self.is_stricter |= !acl.allow;
        self.add_filter(acl.allow, SUBSCRIBE, &acl.topic)
    }

    /// Adds rules for the parts of a filter that the ACLs for receiving treat differently. Returns whether the client receives the rest.
    fn limit_to_received(&mut self, filter: &str, receive: &[&MosquittoAcl], by_default: bool) -> Result<bool, String> {
        for acl in receive {
            if covers(&acl.topic, filter) {
                if !acl.allow {
                    self.add_filter(false, SUBSCRIBE, filter)?;
                }
                return Ok(acl.allow);
            }
            if acl.allow && covers(filter, &acl.topic) {
                self.add_filter(true, SUBSCRIBE, &acl.topic)?;
            } else if !acl.allow && overlaps(&with_wildcards(filter), &with_wildcards(&acl.topic)) {
                self.add_filter(false, SUBSCRIBE, &acl.topic)?;
            }
        }
        self.is_stricter |= !by_default;
        Ok(by_default)
    }

    fn add_filter(&mut self, allows: bool, action: &str, filter: &str) -> Result<(), String> {
        self.add(allows, filter_rule(allows, action, filter))
    }

    /// `None` is a rule that cannot be written here.
    fn add(&mut self, allows: bool, rule: Option<AclRule>) -> Result<(), String> {
        match rule {
            Some(rule) if self.rules.contains(&rule) => {}
            Some(_) if self.rules.len() >= MAX_ACLS => return Err(too_many()),
            Some(rule) => self.rules.push(rule),
            None if allows => self.is_stricter = true,
            None => return Err(unwritable_denial()),
        }
        Ok(())
    }
}

pub(super) fn too_many() -> String {
    format!("has more than {MAX_ACLS} roles or ACLs: combine them with wildcards")
}

pub(super) fn is_placeholder(level: &str) -> bool {
    matches!(level, "%u" | "%c")
}

/// A filter for the topics of all clients.
fn with_wildcards(filter: &str) -> String {
    let levels = filter
        .split('/')
        .map(|level| if is_placeholder(level) { "+" } else { level });
    levels.collect::<Vec<_>>().join("/")
}
