//! The lines that turn the claims of a person into a role: `ROLE [in NAMESPACE] if CLAIM = VALUE`.

use portcullis_model::auth::namespace_error;
use portcullis_model::text::{first_chars, printable};

use crate::jwt::{Claims, find_values};
use crate::lookups::account::is_true;
use crate::lookups::json::{as_list, as_text};

/// These claims confirm the address in `email`. Entra ID has only the second, which is about the owner of the domain.
pub(super) const EMAIL_CONFIRMATIONS: [&str; 2] = ["email_verified", "xms_edov"];
const FORM: &str = "must have the form `ROLE if CLAIM = VALUE` or `ROLE in NAMESPACE if CLAIM = VALUE`";
/// A message shows this many claims, and this much of each.
const MAX_SHOWN_CLAIMS: usize = 5;
const MAX_SHOWN_CHARS: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrantedRole {
    Viewer,
    Editor,
    Admin,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleGrant {
    pub role: GrantedRole,
    pub namespace: Option<String>,
    /// The line that has matched.
    pub line: String,
    /// Why an earlier line with more rights could not be checked.
    pub unchecked_line: Option<RoleError>,
}

/// Why a person has no role.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoleError {
    /// The claims prove no role. The text is for that person.
    #[error("{0}")]
    NotProved(String),
    /// A line needs a claim from the `userinfo_endpoint`, which has failed. The text is only for admins.
    #[error("{0}")]
    NoUserInfo(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Tenant {
    Any,
    Named(String),
    OfClaim(String),
}

#[derive(Clone, Debug)]
pub(super) struct RoleLine {
    text: String,
    role: GrantedRole,
    tenant: Tenant,
    claim: String,
    value: String,
}

impl RoleLine {
    /// The error continues a sentence whose subject is the line.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (head, value) = text.split_once('=').ok_or(FORM)?;
        let words: Vec<_> = head.split_whitespace().collect();
        let (role, tenant, claim) = match words[..] {
            [role, "if", claim] => (role, Tenant::Any, claim),
            [role, "in", namespace, "if", claim] => (role, Tenant::parse(namespace)?, claim),
            _ => return Err(FORM.to_owned()),
        };
        let role = match role.to_ascii_lowercase().as_str() {
            "viewer" => GrantedRole::Viewer,
            "editor" => GrantedRole::Editor,
            "admin" => GrantedRole::Admin,
            _ => return Err("must begin with `viewer`, `editor` or `admin`".to_owned()),
        };
        if role == GrantedRole::Admin && !matches!(tenant, Tenant::Any) {
            return Err("gives `admin` in a namespace, where only `viewer` and `editor` exist".to_owned());
        }
        // `!=` would otherwise be read as the end of a claim's name.
        if claim.ends_with(['!', '~', '<', '>']) || value.starts_with(['=', '~']) {
            return Err("must compare with a single `=`".to_owned());
        }
        let value = match inside_quotes(value.trim()) {
            Some(value) => value,
            None if value.split_whitespace().any(is_conjunction) => {
                return Err(
                    "can have only one condition: write a line for each, or put the value in quotes".to_owned(),
                );
            }
            None => value.trim(),
        };
        if value.is_empty() {
            return Err("has no value after `=`".to_owned());
        }
        Ok(Self {
            text: text.to_owned(),
            role,
            tenant,
            claim: claim.to_owned(),
            value: value.to_owned(),
        })
    }

    /// A comma is a part of the value, but looks like a list. A DN has commas too, and quotes show the intention.
    pub(super) fn warning(&self) -> Option<String> {
        if !self.value.contains(',') || self.value.contains('=') || self.text.ends_with(['"', '\'']) {
            return None;
        }
        let value = shown(&self.value);
        Some(format!(
            "`{value}` in `roles` is one value with a comma: write a line for each value, or put it in quotes"
        ))
    }

    pub(super) fn reads(&self, claim: &str) -> bool {
        self.claim == claim
    }

    /// Whether the line needs a claim that the provider has not sent.
    fn lacks_claim(&self, claims: &Claims) -> bool {
        let lacks = |name: &str| find_values(claims, name) == Ok(None);
        if lacks(&self.claim) {
            return true;
        }
        if self.has_value(claims) != Ok(true) {
            return false;
        }
        let lacks_confirmation = self.claim == "email" && EMAIL_CONFIRMATIONS.into_iter().all(lacks);
        lacks_confirmation || matches!(&self.tenant, Tenant::OfClaim(claim) if lacks(claim))
    }

    fn has_value(&self, claims: &Claims) -> Result<bool, RoleError> {
        let texts = texts_in(claims, &self.claim)?;
        if self.claim == "email" {
            return Ok(texts.iter().any(|text| text.eq_ignore_ascii_case(&self.value)));
        }
        Ok(texts.contains(&self.value))
    }

    /// Returns `None` if the line does not match, and an error if it cannot be checked.
    fn grant(&self, claims: &Claims) -> Result<Option<RoleGrant>, RoleError> {
        if !self.has_value(claims)? {
            return Ok(None);
        }
        // Many providers let people enter any address.
        let confirmation = EMAIL_CONFIRMATIONS.into_iter().find_map(|name| claims.get(name));
        if self.claim == "email" && !confirmation.is_some_and(is_true) {
            let why = "the provider does not confirm the e-mail address (`email_verified` or `xms_edov`)";
            return Err(RoleError::NotProved(why.to_owned()));
        }
        let namespace = match &self.tenant {
            Tenant::Any => None,
            Tenant::Named(name) => Some(name.clone()),
            Tenant::OfClaim(claim) => Some(namespace_in(claims, claim)?),
        };
        Ok(Some(RoleGrant {
            role: self.role,
            namespace,
            line: self.text.clone(),
            unchecked_line: None,
        }))
    }

    /// Whether the line matches, or could with further claims.
    pub(super) fn can_match(&self, claims: &Claims) -> bool {
        self.lacks_claim(claims) || matches!(self.grant(claims), Ok(Some(_)))
    }

    pub(super) fn can_give(&self, role: GrantedRole, namespace: Option<&str>) -> bool {
        let has_namespace = match &self.tenant {
            Tenant::Any => namespace.is_none(),
            Tenant::Named(name) => namespace == Some(name),
            Tenant::OfClaim(_) => namespace.is_some(),
        };
        has_namespace && self.role == role
    }

    /// Whether the line would give all the rights of a grant, if it matched.
    fn includes(&self, grant: &RoleGrant) -> bool {
        let has_namespace = match &self.tenant {
            Tenant::Any => true,
            Tenant::Named(name) => grant.namespace.as_ref() == Some(name),
            Tenant::OfClaim(_) => false,
        };
        has_namespace && self.role >= grant.role
    }
}

impl Tenant {
    fn parse(word: &str) -> Result<Self, String> {
        if let Some(claim) = word.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')) {
            return Ok(Self::OfClaim(claim.to_owned()));
        }
        match namespace_error(word) {
            Some(why) => Err(format!("has a namespace that {why}")),
            None => Ok(Self::Named(word.to_owned())),
        }
    }
}

fn inside_quotes(text: &str) -> Option<&str> {
    let inside = |quote: char| {
        text.strip_prefix(quote)?
            .strip_suffix(quote)
            .filter(|inner| !inner.contains(quote))
    };
    inside('"').or_else(|| inside('\''))
}

fn is_conjunction(word: &str) -> bool {
    ["or", "and", "||", "&&"]
        .iter()
        .any(|known| word.eq_ignore_ascii_case(known))
}

fn texts_in(claims: &Claims, name: &str) -> Result<Vec<String>, RoleError> {
    let claim = find_values(claims, name).map_err(|why| RoleError::NotProved(format!("the claim `{name}` {why}")))?;
    let values = claim.as_deref().map(as_list).unwrap_or_default();
    Ok(values.iter().filter_map(as_text).map(String::from).collect())
}

fn namespace_in(claims: &Claims, claim: &str) -> Result<String, RoleError> {
    if let [name] = &texts_in(claims, claim)?[..]
        && !name.is_empty()
        && namespace_error(name).is_none()
    {
        return Ok(name.clone());
    }
    let why = format!("{}, but it must name one namespace", described(claims, claim));
    Err(RoleError::NotProved(why))
}

/// Whether a claim is missing for one of the lines up to the first that matches.
pub(super) fn needs_user_info(lines: &[RoleLine], claims: &Claims) -> bool {
    for line in lines {
        if line.lacks_claim(claims) {
            return true;
        }
        if matches!(line.grant(claims), Ok(Some(_))) {
            return false;
        }
    }
    false
}

/// The first line that matches decides. After a line that cannot be checked, a later one counts only if it gives no more.
///
/// `user_info_failure` says why the claims are only those of the ID token.
pub(super) fn find_role(
    lines: &[RoleLine],
    claims: &Claims,
    user_info_failure: Option<&str>,
) -> Result<RoleGrant, RoleError> {
    let mut unchecked: Vec<(&RoleLine, RoleError)> = Vec::new();
    for line in lines {
        let checked = match user_info_failure {
            Some(why) if line.lacks_claim(claims) => Err(RoleError::NoUserInfo(why.to_owned())),
            _ => line.grant(claims),
        };
        match checked {
            Ok(None) => {}
            Err(why) => unchecked.push((line, why)),
            Ok(Some(mut grant)) => {
                if let Some((_, why)) = unchecked.iter().find(|(earlier, _)| !earlier.includes(&grant)) {
                    return Err(why.clone());
                }
                unchecked.retain(|(earlier, _)| earlier.role != line.role || earlier.tenant != line.tenant);
                grant.unchecked_line = unchecked.into_iter().next().map(|(_, why)| why);
                return Ok(grant);
            }
        }
    }
    match unchecked.into_iter().next() {
        Some((_, why)) => Err(why),
        None => Err(RoleError::NotProved(found_values(lines, claims))),
    }
}

/// The expected values are not for a person without a role.
fn found_values(lines: &[RoleLine], claims: &Claims) -> String {
    let mut names = Vec::new();
    for line in lines {
        if names.len() < MAX_SHOWN_CLAIMS && !names.contains(&&line.claim) {
            names.push(&line.claim);
        }
    }
    let found: Vec<_> = names.iter().map(|name| described(claims, name)).collect();
    found.join(", and ")
}

fn described(claims: &Claims, name: &str) -> String {
    let texts = texts_in(claims, name).unwrap_or_default();
    if !texts.is_empty() {
        return format!("the claim `{name}` has `{}`", shown(&texts.join(", ")));
    }
    match find_values(claims, name) {
        Ok(Some(claim)) if !as_list(&claim).is_empty() => format!("the claim `{name}` is no name and no list of names"),
        _ => format!("the provider has sent no value for `{name}`"),
    }
}

fn shown(text: &str) -> String {
    printable(&first_chars(text, MAX_SHOWN_CHARS)).replace('`', "'")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn role_of(lines: &[&str], claims: Value) -> Result<(GrantedRole, Option<String>), RoleError> {
        let lines: Vec<_> = lines.iter().map(|line| RoleLine::parse(line).unwrap()).collect();
        find_role(&lines, claims.as_object().unwrap(), None).map(|grant| (grant.role, grant.namespace))
    }

    #[test]
    fn the_first_line_with_the_whole_value_counts() {
        let lines = [
            "Admin if realm_access.roles = ops",
            "editor in acme if groups = \"CN=Acme and Sons,DC=corp\"",
            "viewer if https://example.com/staff=true",
        ];
        let role = |claims| role_of(&lines, claims);
        let both = json!({"groups": "CN=Acme and Sons,DC=corp", "realm_access": {"roles": ["a", "ops"]}});
        assert_eq!(role(both), Ok((GrantedRole::Admin, None)));
        let tenant = json!({"groups": ["CN=Acme and Sons,DC=corp"], "realm_access": {"roles": ["devops", "OPS"]}});
        assert_eq!(role(tenant), Ok((GrantedRole::Editor, Some("acme".into()))));
        assert_eq!(
            role(json!({"https://example.com/staff": true})),
            Ok((GrantedRole::Viewer, None))
        );

        let Err(RoleError::NotProved(why)) = role(json!({"groups": ["sales", "all"]})) else {
            panic!("a role without a match");
        };
        assert!(
            why.contains("`groups` has `sales, all`") && !why.contains("Acme"),
            "{why}"
        );
    }

    #[test]
    fn a_line_that_cannot_be_checked_never_leads_to_a_later_one_with_more_rights() {
        let lines = [
            "editor in ${org} if groups = tenants",
            "viewer if email = ann@example.com",
            "editor if hd = example.com",
        ];
        for mut claims in [
            json!({"_claim_names": {"groups": "src1"}}),
            json!({"hasgroups": true}),
            json!({"groups": ["tenants"]}),
            json!({"groups": ["tenants"], "org": ""}),
            json!({"groups": ["tenants"], "org": ["a", "b"]}),
            json!({"groups": ["tenants"], "org": "a/#"}),
            json!({"email": "ann@example.com"}),
            json!({"email": "ann@example.com", "email_verified": false, "xms_edov": true}),
        ] {
            claims["hd"] = "example.com".into();
            assert!(
                matches!(role_of(&lines, claims.clone()), Err(RoleError::NotProved(_))),
                "{claims}"
            );
        }
        let verified = json!({"email": "Ann@example.com", "email_verified": true});
        assert_eq!(role_of(&lines, verified), Ok((GrantedRole::Viewer, None)));
        let tenant = json!({"groups": ["tenants"], "org": ["acme"]});
        assert_eq!(role_of(&lines, tenant), Ok((GrantedRole::Editor, Some("acme".into()))));
    }

    #[test]
    fn a_later_line_with_no_more_rights_counts_and_a_lower_role_says_why() {
        let lines = [
            "admin if email = ann@example.com",
            "admin if roles = Admin",
            "viewer if roles = Staff",
        ];
        let lines = lines.map(|line| RoleLine::parse(line).unwrap());
        let grant = |role: &str| {
            let claims = json!({"email": "ann@example.com", "roles": [role]});
            let grant = find_role(&lines, claims.as_object().unwrap(), None).unwrap();
            (grant.role, grant.unchecked_line.is_some())
        };
        assert_eq!(grant("Admin"), (GrantedRole::Admin, false));
        assert_eq!(grant("Staff"), (GrantedRole::Viewer, true));
    }

    #[test]
    fn only_a_line_that_is_reached_needs_the_user_info() {
        let lines = [
            "admin if groups = ops",
            "admin if email = a@b",
            "viewer in ${tenant} if groups = customers",
        ];
        let lines = lines.map(|line| RoleLine::parse(line).unwrap());
        for (claims, is_needed) in [
            (json!({"groups": "ops"}), false),
            (json!({"groups": "sales"}), true),
            (json!({"groups": "sales", "email": "c@d"}), false),
            (json!({"groups": "sales", "email": "a@b"}), true),
            (json!({"groups": "sales", "email": "a@b", "xms_edov": "1"}), false),
            (json!({"groups": "customers", "email": "c@d"}), true),
        ] {
            assert_eq!(
                needs_user_info(&lines, claims.as_object().unwrap()),
                is_needed,
                "{claims}"
            );
        }
    }

    #[test]
    fn a_value_that_looks_like_a_list_gets_a_warning() {
        for (value, is_warned) in [("ops, sre", true), ("\"ops, sre\"", false), ("CN=ops,DC=corp", false)] {
            let line = RoleLine::parse(&format!("admin if groups = {value}")).unwrap();
            assert_eq!(line.warning().is_some(), is_warned, "{value}");
        }
    }

    #[test]
    fn a_line_that_could_be_misread_is_refused() {
        for line in [
            "admin",
            "client if a = b",
            "admin in acme if a = b",
            "admin if a != b",
            "admin if a!=b",
            "admin if a == b",
            "admin if a = b or a = c",
            "admin if a = \"b\" AND c = \"d\"",
            "admin if a = \"\"",
            "viewer in a/b if a = b",
        ] {
            assert!(RoleLine::parse(line).is_err(), "{line}");
        }
    }
}
