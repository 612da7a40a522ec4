//! Users of the same name in other databases of a chain, such as the second user of `user create --scram`.

use crate::cli::output::warn;
use crate::wire::Client;
use crate::wire::pb::v1::{GetUserRequest, ListAuthenticatorsRequest, User};

/// For a key that may not list the authenticators.
const USUAL_DATABASES: [&str; 3] = [
    "password_based:built_in_database",
    "scram:built_in_database",
    "certificate",
];

/// Warns about each that a change of `user` has not reached, as far as the key may read it. Returns whether there is one.
pub(super) async fn warn_about(client: &Client, user: &User, is_missed: impl Fn(&User) -> bool) -> bool {
    let request = ListAuthenticatorsRequest {
        chain: user.chain.clone(),
        ..ListAuthenticatorsRequest::default()
    };
    let databases: Vec<_> = match client.authenticators().list(request).await {
        Ok(listed) => {
            let all = listed.into_inner().authenticators.into_iter();
            all.filter(|found| found.backend == "built_in_database" || found.mechanism == "certificate")
                .map(|found| found.id)
                .collect()
        }
        Err(_) => USUAL_DATABASES.map(str::to_owned).into(),
    };
    let mut warnings = Vec::new();
    for id in databases.into_iter().filter(|id| *id != user.authenticator) {
        let request = GetUserRequest {
            chain: user.chain.clone(),
            authenticator: id.clone(),
            namespace: user.namespace.clone(),
            user_id: user.user_id.clone(),
        };
        if client
            .users()
            .get(request)
            .await
            .is_ok_and(|other| is_missed(other.get_ref()))
        {
            warnings.push(format!(
                "the user of this name in `{id}` is unchanged: repeat the command with `--authenticator {id}`"
            ));
        }
    }
    warn(&warnings);
    !warnings.is_empty()
}

/// Continues "3 of 3 nodes" after a user was disabled or deleted. A receipt must not promise more than that.
pub(super) async fn refusal(client: &Client, user: &User) -> String {
    if warn_about(client, user, |other| !other.disabled).await {
        format!(
            "refuse {} in `{}`, but it can still log in with another authenticator",
            user.user_id, user.authenticator
        )
    } else {
        format!("refuse {}", user.user_id)
    }
}
