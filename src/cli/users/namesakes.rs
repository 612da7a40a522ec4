//! Users of the same name in other databases of a chain, such as the second user of `user create --scram`.

use portcullis_client::Client;
use portcullis_client::pb::v1::{GetUserRequest, ListAuthenticatorsRequest, User};

use crate::cli::options::DatabaseOptions;

/// These databases are searched if the key may not list the authenticators.
const USUAL_DATABASES: [&str; 3] = [
    "password_based:built_in_database",
    "scram:built_in_database",
    "certificate",
];

/// The users of this name in the other databases of its chain, as far as the key may read them.
async fn namesakes(client: &Client, user: &User) -> Vec<User> {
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
    let mut found = Vec::new();
    for id in databases.into_iter().filter(|id| *id != user.authenticator) {
        let request = GetUserRequest {
            chain: user.chain.clone(),
            authenticator: id,
            namespace: user.namespace.clone(),
            user_id: user.user_id.clone(),
            with_rules: false,
        };
        if let Ok(namesake) = client.users().get(request).await {
            found.push(namesake.into_inner());
        }
    }
    found
}

/// The hint for a name that `database` lacks, if another one has it.
pub(in crate::cli) async fn found_elsewhere(client: &Client, name: &str, database: &DatabaseOptions) -> Option<String> {
    let missing = User {
        chain: database.chain.clone(),
        authenticator: database.authenticator_id().to_owned(),
        namespace: database.namespace.name.clone(),
        user_id: name.to_owned(),
        ..User::default()
    };
    let id = namesakes(client, &missing).await.into_iter().next()?.authenticator;
    Some(format!(
        "Another authenticator has this user: add `--authenticator {id}`."
    ))
}
