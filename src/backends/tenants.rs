//! Keeps the logins of an API key that is limited to a namespace inside that namespace.

use portcullis_model::auth::{
    Credentials, NAMESPACE_ATTRIBUTE, Provider, RABBITMQ_TAGS_ATTRIBUTE, Reason, Rejection, Verdict,
};

const OUTSIDE: &str =
    "the answer does not name the namespace of the API key in `tns`, and the lookup has no `${namespace}`";

/// Restricts the verdict if the API key is limited to a namespace. A client that is no built-in user is then allowed only if the answer
/// names that namespace, or if the lookup has used it. The client gets no right that reaches beyond the namespace.
pub(super) fn confine(verdict: Verdict, provider: &dyn Provider, credentials: &Credentials) -> Verdict {
    let namespace = &credentials.namespace;
    if !namespace.is_from_key {
        return verdict;
    }
    let has_password = provider.lookup_name(credentials).is_some();
    match verdict {
        Verdict::Allow(mut identity) if identity.user.is_none() => {
            let is_inside = match identity.client_attrs.get(NAMESPACE_ATTRIBUTE) {
                Some(named) => *named == namespace.name,
                None => provider.looks_up_namespace(),
            };
            if !is_inside {
                return if has_password {
                    like_wrong_password(credentials)
                } else {
                    outside()
                };
            }
            identity.is_superuser = false;
            identity.client_attrs.remove(RABBITMQ_TAGS_ATTRIBUTE);
            Verdict::Allow(identity)
        }
        Verdict::Deny(_) if has_password && !provider.looks_up_namespace() => like_wrong_password(credentials),
        other => other,
    }
}

fn outside() -> Verdict {
    Verdict::Deny(Rejection::new(Reason::NotAuthorized, OUTSIDE))
}

/// All denials look the same, or a tenant could test the passwords of users that are not its own.
fn like_wrong_password(credentials: &Credentials) -> Verdict {
    let is_exchange = !credentials.auth_method.is_empty();
    let reason = if is_exchange {
        Reason::ScramBadProof
    } else {
        Reason::BadUsernameOrPassword
    };
    Verdict::Deny(Rejection::new(reason, format!("the password is wrong, or {OUTSIDE}")))
}
