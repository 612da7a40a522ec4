//! Checks the border of a tenant after each authenticator has answered. The tenant is the namespace of the API key, or the one that
//! the broker names.

use portcullis_model::auth::{
    ClientIdentity, Credentials, NAMESPACE_ATTRIBUTE, Provider, RABBITMQ_TAGS_ATTRIBUTE, Reason, Rejection, Verdict,
};

const OUTSIDE: &str =
    "the answer does not name the namespace of the API key in `tns`, and the lookup has no `${namespace}`";
const OTHER_TENANT: &str = "the answer names another namespace in `tns` than the broker";

/// Where an authenticator has found a client that is no built-in user.
enum Origin {
    /// The answer names the requested namespace, or the lookup has used it.
    Inside,
    OtherTenant,
    Unstated,
}

/// A client of another tenant is denied, and one of this tenant gets no right that reaches beyond it. A tenant's key also admits
/// no client of unstated origin.
pub(crate) fn confine(verdict: Verdict, provider: &dyn Provider, credentials: &Credentials) -> Verdict {
    let namespace = &credentials.namespace;
    if namespace.name.is_empty() {
        return verdict;
    }
    let is_shared =
        || namespace.is_from_key && !provider.looks_up_namespace() && provider.lookup_name(credentials).is_some();

    match verdict {
        Verdict::Allow(mut identity) if identity.user.is_none() => match origin_of(&identity, provider, credentials) {
            Origin::Inside => {
                identity.is_superuser = false;
                identity.client_attrs.remove(RABBITMQ_TAGS_ATTRIBUTE);
                Verdict::Allow(identity)
            }
            Origin::Unstated if !namespace.is_from_key => Verdict::Allow(identity),
            _ if !namespace.is_from_key => Verdict::Deny(Rejection::new(Reason::NotAuthorized, OTHER_TENANT)),
            _ => outside(provider, credentials),
        },
        Verdict::Deny(_) if is_shared() => Verdict::Deny(like_wrong_password(credentials)),
        Verdict::Ignore(rejection) if rejection.reason == Reason::UnknownUser && is_shared() => like_unknown_user(),
        other => other,
    }
}

fn origin_of(identity: &ClientIdentity, provider: &dyn Provider, credentials: &Credentials) -> Origin {
    match identity.client_attrs.get(NAMESPACE_ATTRIBUTE) {
        Some(named) if *named == credentials.namespace.name => Origin::Inside,
        Some(named) if !named.is_empty() => Origin::OtherTenant,
        None if provider.looks_up_namespace() => Origin::Inside,
        Some(_) | None => Origin::Unstated,
    }
}

/// A tenant must not learn that it has sent the right password of a user that is not its own. Some backends answer a wrong
/// password as they answer an unknown user, so this login goes on too.
fn outside(provider: &dyn Provider, credentials: &Credentials) -> Verdict {
    if provider.lookup_name(credentials).is_none() {
        return Verdict::Deny(Rejection::new(Reason::NotAuthorized, OUTSIDE));
    }
    if credentials.auth_method.is_empty() {
        return like_unknown_user();
    }
    Verdict::Deny(like_wrong_password(credentials))
}

/// If no later authenticator knows the client, the node lets the login end like a wrong password.
fn like_unknown_user() -> Verdict {
    Verdict::Ignore(Rejection::new(Reason::UnknownUser, vague_detail()))
}

fn like_wrong_password(credentials: &Credentials) -> Rejection {
    let is_exchange = !credentials.auth_method.is_empty();
    let reason = if is_exchange {
        Reason::ScramBadProof
    } else {
        Reason::BadUsernameOrPassword
    };
    Rejection::new(reason, vague_detail())
}

fn vague_detail() -> String {
    format!("the name or the password is wrong, or {OUTSIDE}")
}
