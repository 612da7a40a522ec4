//! Creates users: in one built-in database, or in several of a chain at once.
#![warn(clippy::large_futures)]

use std::collections::BTreeMap;

use portcullis_hash::Algorithm;
use portcullis_model::auth::{
    AclRule, KeyScope, NAMESPACE_ATTRIBUTE, RABBITMQ_TAGS_ATTRIBUTE, Timestamp, UserKey, UserOwner,
};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::check_rules;
use portcullis_store::{NewUser, command};

use super::passwords::{CheckedPassword, NewPassword};
use super::service::UserService;
use crate::admin::access::{Call, ChainName, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::directory::limits::check_groups;
use crate::admin::directory::list::User;
use crate::admin::directory::names::stored_name;
use crate::admin::error::AdminError;
use crate::admin::rules::chain_rules::check_rules_inside;

const MAX_FURTHER_DATABASES: usize = 7;
/// A login has the same limit.
const MAX_CLIENT_ID_BYTES: usize = 1024;
const MAX_ATTRIBUTES: usize = 64;
const MAX_ATTRIBUTE_NAME_BYTES: usize = 128;
const MAX_ATTRIBUTE_BYTES: usize = 1024;

/// A new user.
#[derive(Clone, Debug, Default)]
pub struct UserDraft {
    /// Further authenticators of the chain in which the user is created too.
    pub also_in: Vec<String>,
    pub user_id: String,
    pub password: NewPassword,
    pub is_superuser: bool,
    pub disabled: bool,
    /// This time may be in the past.
    pub expires_at: Option<Timestamp>,
    pub attributes: BTreeMap<String, String>,
    pub acl: Vec<AclRule>,
    /// Empty text lets the user have any client ID.
    pub client_id: String,
    pub groups: Vec<String>,
}

impl UserService {
    /// Creates a user in the database of the call and in those that the draft names, or in none. Returns the user in the first one.
    pub async fn create_user(
        &self,
        call: &Call<op::CreateUser>,
        mut draft: Box<UserDraft>,
    ) -> Result<User, AdminError> {
        let options = &call.options;
        let mut owner = call.target.clone();
        self.directory
            .catch_up_for_prefixes(&owner, &draft.user_id, ReadFor::Change)
            .await?;
        if let Some(claimed) = self.directory.claimed_user(&owner, &draft.user_id) {
            owner = claimed.owner();
            draft.user_id = claimed.user_id;
        }
        let owner = &owner;
        if !draft.also_in.is_empty() {
            call.require_within(&ChainName(owner.chain().to_owned()))?;
        }
        if !owner.namespace().is_empty() {
            self.context
                .require_finalised("namespaces need", ReadFor::Change)
                .await?;
        }
        self.rules.require_placeholders(&draft.acl).await?;

        let generated = self.generate(&mut draft.password).await?;
        let databases = self.databases(owner, &draft.also_in, &draft.password).await?;
        let mut violations = self.check_user_fields(&draft, owner, &call.scope);
        let checked = check_in_databases(&draft, &databases, &mut violations);
        AdminError::unless_empty(violations)?;

        let plain: Vec<_> = checked.iter().map(|(_, password)| password.plain()).collect();
        let mut users = Vec::with_capacity(checked.len());
        for (key, password) in checked {
            let user = NewUser {
                is_superuser: draft.is_superuser,
                disabled: draft.disabled,
                expires_at: draft.expires_at,
                attributes: draft.attributes.clone(),
                acl: draft.acl.clone(),
                client_id: draft.client_id.clone(),
                groups: draft.groups.clone(),
                ..NewUser::new(self.hash_password(password).await?)
            };
            users.push((key, user));
        }
        let command = command::CreateUsers { users };
        let mut user = self.write_user(options, command, &plain, generated).await?;
        self.safeguards
            .review_creation(&call.scope, &mut user, draft.password.password.as_ref());
        Ok(user)
    }

    /// Checks the fields that are the same in every database.
    fn check_user_fields(&self, draft: &UserDraft, owner: &UserOwner, scope: &KeyScope) -> Vec<Violation> {
        let mut violations = check_attributes(&draft.attributes);
        violations.extend(check_rules(&draft.acl));
        violations.extend(check_client_id(&draft.client_id));
        violations.extend(self.rules.check_tenants_client_id(owner, &draft.client_id));
        violations.extend(check_groups(&draft.groups));
        violations.extend(check_rules_inside(scope, &draft.acl));
        violations.extend(check_in_namespace(
            owner.namespace(),
            draft.is_superuser,
            &draft.attributes,
        ));
        violations
    }

    /// The databases in which the user is created, with the algorithms of their passwords.
    pub(super) async fn databases(
        &self,
        first: &UserOwner,
        also_in: &[String],
        password: &NewPassword,
    ) -> Result<Vec<(UserOwner, Algorithm)>, AdminError> {
        check_further_databases(first.authenticator_id(), also_in)?;
        // A hash that names its algorithm does not depend on the settings of the authenticator.
        let needs_settings = !also_in.is_empty() || !password.names_algorithm();
        if needs_settings || !self.context.store.has_authenticator_of(first) {
            self.context.ensure_linearizable(ReadFor::Change).await?;
        }
        let mut databases = vec![(first.clone(), self.directory.algorithm_of(first)?)];
        for (at, id) in also_in.iter().enumerate() {
            let key = UserOwner::from_stored(first.chain(), id).in_namespace(first.namespace());
            let algorithm = self.directory.password_algorithm(&key, &format!("also_in[{at}]"))?;
            databases.push((key, algorithm));
        }
        Ok(databases)
    }
}

fn check_further_databases(first: &str, also_in: &[String]) -> Result<(), AdminError> {
    if also_in.len() > MAX_FURTHER_DATABASES {
        let why = format!(
            "must name at most {MAX_FURTHER_DATABASES} authenticators, not {}",
            also_in.len()
        );
        return Err(AdminError::invalid("also_in", why));
    }
    let mut violations = Vec::new();
    for (at, id) in also_in.iter().enumerate() {
        let why = if id.is_empty() || id.contains('/') {
            "must be the id of an authenticator".to_owned()
        } else if id == first || also_in.iter().take(at).any(|other| other == id) {
            format!("names `{id}` twice")
        } else {
            continue;
        };
        violations.push(Violation::new(format!("also_in[{at}]"), why));
    }
    AdminError::unless_empty(violations)
}

/// Checks name and password for each database. Violations that several databases share are reported once.
fn check_in_databases(
    draft: &UserDraft,
    databases: &[(UserOwner, Algorithm)],
    violations: &mut Vec<Violation>,
) -> Vec<(UserKey, CheckedPassword)> {
    let scram = databases.iter().filter(|(_, algorithm)| algorithm.is_scram()).count();
    if scram > 0 && scram < databases.len() {
        violations.extend(draft.password.check_is_plain());
    }
    let mut users = Vec::new();
    for (owner, algorithm) in databases {
        let name = stored_name(&draft.user_id, algorithm.is_scram());
        let name = name.map_err(|why| vec![Violation::new("user_id", why)]);
        match (name, draft.password.check(algorithm)) {
            (Ok(name), Ok(password)) => users.push((owner.user(&name), password)),
            (name, password) => {
                let found = [name.err(), password.err()].into_iter().flatten().flatten();
                let new: Vec<_> = found.filter(|violation| !violations.contains(violation)).collect();
                violations.extend(new);
            }
        }
    }
    users
}

/// A user of a namespace must have no right that reaches beyond it.
pub(crate) fn check_in_namespace(
    namespace: &str,
    is_superuser: bool,
    attributes: &BTreeMap<String, String>,
) -> Option<Violation> {
    if namespace.is_empty() {
        return None;
    }
    if is_superuser {
        return Some(Violation::new("is_superuser", "must be false in a namespace"));
    }
    let reserved = [NAMESPACE_ATTRIBUTE, RABBITMQ_TAGS_ATTRIBUTE]
        .into_iter()
        .find(|name| attributes.contains_key(*name))?;
    Some(Violation::new(
        format!("attributes.{reserved}"),
        "cannot be set in a namespace",
    ))
}

pub(crate) fn check_client_id(client_id: &str) -> Option<Violation> {
    let why = if client_id.len() > MAX_CLIENT_ID_BYTES {
        format!("must have at most {MAX_CLIENT_ID_BYTES} bytes")
    } else if client_id.chars().any(char::is_control) {
        "must not contain control characters".to_owned()
    } else if !client_id.is_empty() && client_id.trim().is_empty() {
        "must not be only spaces".to_owned()
    } else {
        return None;
    };
    Some(Violation::new("client_id", why))
}

pub(crate) fn check_attributes(attributes: &BTreeMap<String, String>) -> Vec<Violation> {
    if attributes.len() > MAX_ATTRIBUTES {
        let why = format!("must have at most {MAX_ATTRIBUTES} entries");
        return vec![Violation::new("attributes", why)];
    }
    let is_invalid = |text: &str, max_bytes| text.len() > max_bytes || text.contains('\0');
    let violations = attributes.iter().filter_map(|(name, value)| {
        if name.is_empty() || is_invalid(name, MAX_ATTRIBUTE_NAME_BYTES) {
            let why = format!("a name must have 1 to {MAX_ATTRIBUTE_NAME_BYTES} bytes and no NUL");
            Some(Violation::new("attributes", why))
        } else if is_invalid(value, MAX_ATTRIBUTE_BYTES) {
            let why = format!("must have at most {MAX_ATTRIBUTE_BYTES} bytes and no NUL");
            Some(Violation::new(format!("attributes.{name}"), why))
        } else {
            None
        }
    });
    violations.collect()
}

#[cfg(test)]
mod tests {
    use portcullis_hash::Scram;
    use portcullis_model::auth::Secret;
    use serde_json::json;

    use super::*;
    use crate::admin::directory::names::user_database;

    const BUILT_IN: &str = "password_based:built_in_database";
    const SCRAM: &str = "scram:built_in_database";

    fn draft(user_id: &str, password: NewPassword) -> UserDraft {
        UserDraft {
            user_id: user_id.into(),
            password,
            ..UserDraft::default()
        }
    }

    fn plain(password: &str) -> NewPassword {
        NewPassword {
            password: Some(Secret::new(password)),
            ..NewPassword::default()
        }
    }

    /// The keys of the users to create, and the fields at fault.
    fn check(draft: &UserDraft, ids: &[&str]) -> (Vec<UserKey>, Vec<Violation>) {
        let database = |id: &&str| {
            let algorithm = if id.starts_with("scram") {
                Algorithm::Scram(Scram::default())
            } else {
                Algorithm::parse(&json!("sha256")).unwrap()
            };
            (user_database("", id), algorithm)
        };
        let databases: Vec<_> = ids.iter().map(database).collect();
        let mut violations = Vec::new();
        let users = check_in_databases(draft, &databases, &mut violations);
        (users.into_iter().map(|(key, _)| key).collect(), violations)
    }

    fn fields(violations: &[Violation]) -> Vec<&str> {
        violations.iter().map(|violation| violation.field.as_str()).collect()
    }

    #[test]
    fn each_database_stores_its_own_form_of_the_name() {
        let (keys, violations) = check(&draft("zoe\u{308}", plain("x")), &[BUILT_IN, SCRAM]);
        assert_eq!(violations, []);
        let names: Vec<_> = keys.iter().map(|key| (&*key.authenticator, &*key.user_id)).collect();
        assert_eq!(names, [(BUILT_IN, "zoe\u{308}"), (SCRAM, "zo\u{eb}")]);
    }

    #[test]
    fn a_violation_in_several_databases_is_reported_once() {
        let (_, violations) = check(&draft("", plain("")), &[BUILT_IN, "other", SCRAM]);
        assert_eq!(fields(&violations), ["user_id", "password"]);
        let (_, violations) = check(&draft("\u{202e}ann", plain("\u{202e}x")), &[BUILT_IN, SCRAM]);
        assert_eq!(fields(&violations), ["user_id", "password"]);
        assert!(violations.iter().all(|violation| violation.why.contains("SASLprep")));
    }

    #[test]
    fn a_hash_fits_databases_for_passwords_or_for_scram_but_not_both() {
        let hash = NewPassword {
            password_hash: Some(Secret::new("ab".repeat(32))),
            algorithm: "sha256".into(),
            ..NewPassword::default()
        };
        let (_, violations) = check(&draft("ann", hash.clone()), &[BUILT_IN, SCRAM]);
        assert_eq!(
            fields(&violations)[..2],
            ["password.password_hash", "password.algorithm"]
        );
        let (keys, violations) = check(&draft("ann", hash), &[BUILT_IN, "other"]);
        assert_eq!((keys.len(), violations), (2, vec![]));
    }

    #[test]
    fn each_further_authenticator_is_another_one() {
        let faults = |ids: &[&str]| {
            let ids: Vec<_> = ids.iter().map(|id| (*id).to_owned()).collect();
            match check_further_databases(BUILT_IN, &ids) {
                Ok(()) => Vec::new(),
                Err(AdminError::Invalid(violations)) => violations.into_iter().map(|fault| fault.field).collect(),
                Err(other) => panic!("{other}"),
            }
        };
        assert_eq!(faults(&[SCRAM, "other"]), [""; 0]);
        assert_eq!(
            faults(&[SCRAM, "", BUILT_IN, SCRAM]),
            ["also_in[1]", "also_in[2]", "also_in[3]"]
        );
        assert_eq!(faults(&["a", "b", "c", "d", "e", "f", "g", "h"]), ["also_in"]);
    }

    #[test]
    fn all_invalid_attributes_are_reported() {
        let attributes = [("", "x"), ("tenant", "a\0"), ("valid", "y")];
        let attributes = attributes.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let violations = check_attributes(&attributes.into());
        assert_eq!(fields(&violations), ["attributes", "attributes.tenant"]);
    }
}
