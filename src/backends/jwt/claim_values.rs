//! Finds a claim, and reads the forms in which providers list groups and roles. Tokens and single sign-on both use this.

use std::borrow::Cow;

use serde_json::{Map, Value};

use crate::lookups::json::as_list;

/// The payload of a token.
pub(crate) type Claims = Map<String, Value>;

/// Claims whose text is a list of words (RFC 8693 §4.2). In all others a space is part of the value.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];

/// The provider has values for a claim, but the token lacks them. That must not be read as an empty list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "is left out, because it has too many values. \
     An admin can let the provider send app roles, or only the groups of this application"
)]
pub(crate) struct ClaimLeftOut;

/// Finds a claim by name or by dotted path. The exact name comes first, because claims named by URLs contain dots.
pub(crate) fn find<'a>(claims: &'a Claims, path: &str) -> Option<&'a Value> {
    if let Some(found) = claims.get(path) {
        return Some(found);
    }
    path.match_indices('.').find_map(|(dot, _)| {
        let (name, rest) = path.split_at_checked(dot)?;
        find(claims.get(name)?.as_object()?, rest.strip_prefix('.')?)
    })
}

/// Finds a claim that can have several values. Scopes and the roles of Zitadel become a list, and all else stays as it is.
pub(crate) fn find_values<'a>(claims: &'a Claims, path: &str) -> Result<Option<Cow<'a, Value>>, ClaimLeftOut> {
    let Some(claim) = find(claims, path).filter(|claim| !claim.is_null()) else {
        return if is_left_out(claims, path) {
            Err(ClaimLeftOut)
        } else {
            Ok(None)
        };
    };
    if SCOPE_CLAIMS.contains(&path)
        && let Some(scopes) = claim.as_str()
    {
        return Ok(Some(Cow::Owned(scopes.split(' ').collect())));
    }
    Ok(Some(role_names(claim).map_or(Cow::Borrowed(claim), Cow::Owned)))
}

/// Entra ID names a claim with more than 200 values in `_claim_names` (Core 1.0, section 5.6.2), or sends `hasgroups`.
fn is_left_out(claims: &Claims, name: &str) -> bool {
    let is_elsewhere = claims
        .get("_claim_names")
        .is_some_and(|names| names.get(name).is_some());
    is_elsewhere || name == "groups" && claims.contains_key("hasgroups")
}

/// Zitadel sends `{"ROLE": {"ID of an organisation": "its domain"}}`, and its manual also shows a list of such objects.
///
/// Other objects give no names. So a path that stops too early, such as `realm_access`, is not taken for a list of roles.
fn role_names(claim: &Value) -> Option<Value> {
    let is_organisations = |value: &Value| value.as_object().is_some_and(|all| all.values().all(Value::is_string));
    let mut names = Vec::new();
    for item in as_list(claim) {
        for (role, organisations) in item.as_object()? {
            if !is_organisations(organisations) {
                return None;
            }
            names.push(Value::from(role.as_str()));
        }
    }
    Some(Value::Array(names))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_form_of_several_values_becomes_a_list() {
        let roles = json!({"ops": {"1001": "example.com"}});
        for (claims, path, expected) in [
            (json!({"scope": "a b"}), "scope", Ok(Some(json!(["a", "b"])))),
            (json!({"groups": "a b"}), "groups", Ok(Some(json!("a b")))),
            (json!({"urn:roles": roles}), "urn:roles", Ok(Some(json!(["ops"])))),
            (json!({"urn:roles": [roles]}), "urn:roles", Ok(Some(json!(["ops"])))),
            (
                json!({"urn:roles": roles}),
                "urn:roles.ops.1001",
                Ok(Some(json!("example.com"))),
            ),
            (
                json!({"realm": {"roles": ["a"]}}),
                "realm",
                Ok(Some(json!({"roles": ["a"]}))),
            ),
            (json!({"hasgroups": true}), "groups", Err(ClaimLeftOut)),
            (json!({"_claim_names": {"groups": "src1"}}), "groups", Err(ClaimLeftOut)),
            (json!({"_claim_names": {"groups": "src1"}}), "roles", Ok(None)),
        ] {
            let found = find_values(claims.as_object().unwrap(), path);
            assert_eq!(found.map(|claim| claim.map(Cow::into_owned)), expected, "{claims}");
        }
    }
}
