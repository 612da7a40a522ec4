//! The rules that a client would have after a login. They answer the questions of operators, and never those of a broker.

use portcullis_model::auth::{
    Chain, ClientRules, ConnectionValues, NameProof, UserKey, UserName, UserSource, namespace_error,
};

use super::client::{BackendRights, Client, Source, StoreView};
use super::cut_off::cut_off;
use super::facts::KeptLogin;
use super::least::Basis;
use super::memory::LoginMemory;
use super::proof::LoginProof;
use super::question::{Asker, ExpiryCheck, PastLogin, Question};
use super::rules::rules_of;

pub(crate) fn assumed_rules_of_user(user: &UserKey, users: UserSource, view: StoreView<'_>) -> ClientRules {
    let owner = user.owner();
    let name = UserName {
        namespace: owner.namespace(),
        user_id: &user.user_id,
    };
    let client = Client::of_user(owner.chain(), owner.authenticator_id(), users, name);
    rules_with_status(&client, view)
}

/// The client is taken to have proved its name. A client without a name is anonymous, if the chain admits such clients.
pub(crate) fn assumed_rules_without_user(chain: &Chain, view: StoreView<'_>) -> ClientRules {
    let mut client = Client::without_login(&chain.name, &view.sent.namespace.name);
    client.subject.clone_from(&view.sent.username);
    // A certificate without a user can have its namespace in front of its name.
    let mut databases = chain
        .links
        .iter()
        .filter(|link| link.enabled)
        .filter_map(|link| link.users);
    if let Some(users) = databases.find(|users| users.is_optional) {
        let claimed = users.claimed(&view.sent.namespace, &view.sent.username);
        if namespace_error(claimed.namespace).is_none() {
            claimed.namespace.clone_into(&mut client.namespace);
            client.rule_name = Some(claimed.user_id.to_owned());
        }
    }
    let anonymous = chain.links.iter().find(|link| link.enabled && link.anonymous.is_some());
    if let Some(link) = anonymous
        && view.sent.username.is_empty()
    {
        client.authenticator.clone_from(&link.id);
        client.source = Source::Backend(BackendRights {
            proof: LoginProof {
                name: NameProof::Anonymous,
                lacks_subject: false,
            },
            ..BackendRights::default()
        });
    }
    rules_with_status(&client, view)
}

/// The rules of a client that a token or a backend has admitted with these names, if the nodes remember its login.
pub(crate) fn rules_of_remembered_login(
    memory: &LoginMemory,
    chain: &Chain,

    view: StoreView<'_>,
) -> Option<ClientRules> {
    let found = memory.permissions(Question {
        view,
        chain,
        past: &PastLogin::default(),
        asker: Asker::Service,
        operator: "",
        only_chain: Some(&chain.name),
        expiry: ExpiryCheck::Exact,
        is_check: true,
    });
    if found.basis != Basis::RememberedLogin {
        return None;
    }
    let client = found
        .clients
        .iter()
        .find(|client| matches!(client.source, Source::Backend(_)))?;
    Some(rules_with_status(client, view))
}

fn rules_with_status(client: &Client, view: StoreView<'_>) -> ClientRules {
    let user = client.user(view.store);
    let blocked = cut_off(client, user.as_ref(), view);
    let mut rules = ClientRules {
        blocked,
        ..rules_of(client, user, view)
    };
    if client.kept == KeptLogin::Nothing {
        rules.connection = ConnectionValues::of_login(view.sent);
    }
    rules
}
