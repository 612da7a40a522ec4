//! Takes the user name, the groups and further attributes of a client from the claims of its token.

use std::collections::BTreeMap;

use portcullis_model::auth::{ClientIdentity, Feature, GROUPS_ATTRIBUTE, NAMESPACE_ATTRIBUTE, Rejection};
use portcullis_model::fields::{KEEPS_SECRETS, Violation, marked, section};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::claim_values::{Claims, find, find_values};
use super::claims::mismatch;
use crate::backend::VersionedSetting;
use crate::lookups::account::is_attribute_name;
use crate::lookups::groups::NamedGroups;
use crate::lookups::json::as_text;

const ALL: &[&str] = &["username_claim", "groups_claim", "attribute_claims"];
const MAX_CLAIMED_NAME_BYTES: usize = 1024;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, ALL), transform = section("Attributes", &["attribute_claims"]))]
pub(super) struct IdentityClaims {
    /// # Username claim
    /// Rules use this claim in place of the user name that the client sends. A name or a path, such as `sub`.
    username_claim: String,
    /// # Groups claim
    /// Lists the groups of the client, such as `realm_access.roles`.
    groups_claim: String,
    /// # Attribute claims
    /// The claim for each attribute, such as `{"site": "location.id"}`.
    #[schemars(extend("additionalProperties" = {"title": "Claim", "type": "string"}))]
    attribute_claims: BTreeMap<String, String>,
}

impl IdentityClaims {
    pub(super) fn check(&self, violations: &mut Vec<Violation>) {
        for (attribute, claim) in &self.attribute_claims {
            let why = if !is_attribute_name(attribute) {
                "must be named with letters, digits, `_` and `-`"
            } else if attribute == GROUPS_ATTRIBUTE {
                "is set by `groups_claim`"
            } else if claim.is_empty() {
                "must name a claim"
            } else {
                continue;
            };
            violations.push(Violation::new(format!("attribute_claims.{attribute}"), why));
        }
    }

    pub(super) fn since(&self) -> Option<VersionedSetting> {
        let name = if self.gives_name() {
            "username_claim"
        } else if !self.groups_claim.is_empty() {
            "groups_claim"
        } else if !self.attribute_claims.is_empty() {
            "attribute_claims"
        } else {
            return None;
        };
        Some(VersionedSetting {
            name,
            feature: Feature::IdentityClaims,
        })
    }

    /// Whether the token has a claim `groups` that no setting reads.
    pub(super) fn ignores_groups_of(&self, claims: &Claims) -> bool {
        self.groups_claim.is_empty() && claims.get(GROUPS_ATTRIBUTE).is_some()
    }

    pub(super) const fn gives_name(&self) -> bool {
        !self.username_claim.is_empty()
    }

    /// The named claims replace what the token has in `sub` and in `client_attrs`, also if they are absent.
    pub(super) fn apply(&self, claims: &Claims, identity: &mut ClientIdentity) -> Result<(), Rejection> {
        if self.gives_name() {
            identity.subject = Some(name_in(claims, &self.username_claim)?);
            identity.is_named_by_subject = true;
        }
        let attributes = &mut identity.client_attrs;
        for (attribute, claim) in &self.attribute_claims {
            attributes.remove(attribute);
            if attribute == NAMESPACE_ATTRIBUTE {
                // Without this claim, the client of a tenant would get the rules of those that have no namespace.
                attributes.insert(attribute.clone(), name_in(claims, claim)?);
            } else if let Some(text) = find(claims, claim).and_then(as_text) {
                attributes.insert(attribute.clone(), text.into_owned());
            }
        }
        if !self.groups_claim.is_empty() {
            attributes.remove(GROUPS_ATTRIBUTE);
            identity.denying_groups.clear();
            groups_in(claims, &self.groups_claim)?.add_to(identity);
        }
        Ok(())
    }
}

fn name_in(claims: &Claims, path: &str) -> Result<String, Rejection> {
    let claim = find(claims, path).ok_or_else(|| mismatch(path, "is missing"))?;
    let name = as_text(claim).unwrap_or_default();
    if name.is_empty() || name.len() > MAX_CLAIMED_NAME_BYTES || name.contains(char::is_control) {
        return Err(mismatch(
            path,
            &format!("must be a name of 1 to {MAX_CLAIMED_NAME_BYTES} bytes without control characters"),
        ));
    }
    Ok(name.into_owned())
}

/// A claim that cannot be read refuses the token, because one of its groups could deny.
fn groups_in(claims: &Claims, path: &str) -> Result<NamedGroups, Rejection> {
    let values = find_values(claims, path).map_err(|why| mismatch(path, &why.to_string()))?;
    NamedGroups::read(values.as_deref().unwrap_or(&Value::Null)).ok_or_else(|| mismatch(path, "is no list of names"))
}
