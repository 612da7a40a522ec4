//! Pins what each kind of connected client may do after each event, at each cluster version. `table.txt` has the results.

use std::fmt::Write as _;
use std::time::Duration;

use portcullis_model::auth::{
    AclRule, AuthenticatorKey, ClientSelector, NewUser, Reason, Timestamp, UserChange, UserKey,
};
use portcullis_store::{AuthenticatorChange, command};
use serde_json::json;

use super::credentials::Mechanism;
use super::leases::HeldLeases;
use super::node::{BEGIN, Connection, Names, Proof, TestNode, publish};
use crate::permissions::{Asker, PastLogin};

const VERSIONS: [u32; 3] = [1, 2, 3];
const CHAIN: [(&str, Mechanism); 4] = [
    ("tokens", Mechanism::Token),
    ("passwords", Mechanism::Password),
    ("scram", Mechanism::Scram),
    ("certificates", Mechanism::Certificate),
];
/// Users and tokens expire at this time, in seconds.
const END: u64 = BEGIN + 3600;

/// A kind of client.
struct Kind {
    label: &'static str,
    /// The first cluster version that has such clients.
    since: u32,
    names: Names,
    proof: Proof,
    /// Its built-in user, or the one that its name would have in the database of passwords.
    user: UserKey,
    has_user: bool,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Nothing,
    DisableUser,
    DisableAndEnableUser,
    DeleteUser,
    DeleteNamesInBatch,
    CreateUserAgain,
    ReplacePassword,
    ChangeAttributes,
    Expiry,
    Ban,
    DisableAuthenticator,
    DeleteAuthenticator,
    PurgeCache,
    DeleteNamespace,
    ForgetLogins,
}

const EVENTS: [Event; 15] = [
    Event::Nothing,
    Event::DisableUser,
    Event::DisableAndEnableUser,
    Event::DeleteUser,
    Event::DeleteNamesInBatch,
    Event::CreateUserAgain,
    Event::ReplacePassword,
    Event::ChangeAttributes,
    Event::Expiry,
    Event::Ban,
    Event::DisableAuthenticator,
    Event::DeleteAuthenticator,
    Event::PurgeCache,
    Event::DeleteNamespace,
    Event::ForgetLogins,
];

fn authenticator(id: &str) -> AuthenticatorKey {
    AuthenticatorKey {
        chain: "global".to_owned(),
        id: id.to_owned(),
    }
}

fn user_key(owner: &str, user_id: &str) -> UserKey {
    UserKey {
        chain: "global".to_owned(),
        authenticator: owner.to_owned(),
        user_id: user_id.to_owned(),
    }
}

fn rules(lines: &[&str]) -> Vec<AclRule> {
    lines.iter().map(|line| line.parse().unwrap()).collect()
}

fn kinds() -> Vec<Kind> {
    let with_user = |label, since, username: &str, proof, user| Kind {
        label,
        since,
        names: Names {
            username: username.to_owned(),
            client_id: format!("{username}-1"),
            ..Names::default()
        },
        proof,
        user,
        has_user: true,
    };
    let without_user = |label, since, username, proof| Kind {
        has_user: false,
        ..with_user(label, since, username, proof, user_key("passwords", username))
    };
    let acl = json!([
        {"permission": "allow", "action": "all", "topic": "own"},
        {"permission": "deny", "action": "all", "topic": "open"},
    ]);
    let with_rules = Proof::Token(json!({"sub": "fay", "exp": END, "acl": acl}));
    let without_rules = Proof::Token(json!({"sub": "gus", "exp": END}));
    let of_tenant = Proof::Token(json!({"sub": "hal", "exp": END, "client_attrs": {"tns": "acme"}}));
    let mut fallback = with_user("fallback user", 2, "cid", Proof::Password, user_key("passwords", "cid"));
    fallback.names.namespace = "empty".to_owned();
    vec![
        with_user("user", 1, "ada", Proof::Password, user_key("passwords", "ada")),
        with_user("superuser", 1, "root", Proof::Password, user_key("passwords", "root")),
        with_user(
            "tenant's user",
            2,
            "acme:bob",
            Proof::Password,
            user_key("passwords/acme", "bob"),
        ),
        fallback,
        with_user("SCRAM namesake", 1, "ops", Proof::Scram, user_key("scram", "ops")),
        with_user(
            "certificate",
            2,
            "dan",
            Proof::Certificate,
            user_key("certificates", "dan"),
        ),
        without_user("certificate alone", 2, "eve", Proof::Certificate),
        without_user("token with rules", 1, "fay", with_rules),
        without_user("token alone", 1, "gus", without_rules),
        without_user("tenant's token", 2, "hal", of_tenant),
    ]
}

async fn new_user(key: &UserKey) -> NewUser {
    let (_, mechanism) = CHAIN.iter().find(|(id, _)| key.authenticator.starts_with(id)).unwrap();
    NewUser {
        // The superuser `ops` has a password. Its namesake uses SCRAM, and is no superuser.
        is_superuser: key.user_id == "root" || *key == user_key("passwords", "ops"),
        expires_at: Some(Timestamp(END * 1000)),
        acl: rules(&["allow all own", "deny all open"]),
        ..NewUser::new(mechanism.password_record().await)
    }
}

async fn create_user(node: &TestNode, key: &UserKey) {
    node.write(command::CreateUsers {
        users: vec![(key.clone(), new_user(key).await)],
    });
}

async fn prepare(node: &TestNode, kinds: &[Kind]) {
    for (id, mechanism) in CHAIN {
        node.write(command::CreateAuthenticator(Box::new(
            mechanism.authenticator(authenticator(id)),
        )));
    }
    node.write(command::UpdateChainRules {
        chain: "global".to_owned(),
        acl: Some(rules(&["allow all open"])),
        ..Default::default()
    });
    create_user(node, &user_key("passwords", "ops")).await;
    for kind in kinds.iter().filter(|kind| kind.has_user) {
        create_user(node, &kind.user).await;
    }
}

impl Event {
    const fn since(self) -> u32 {
        if matches!(self, Self::Ban | Self::DeleteNamespace) {
            2
        } else {
            1
        }
    }

    /// Lets the event happen to each client that it can happen to.
    async fn happen(self, node: &mut TestNode, kinds: &[Kind]) {
        match self {
            Self::Expiry => node.clock.advance(Duration::from_secs(2 * 3600)),
            Self::DeleteNamespace => node.write(command::DeleteNamespace("acme".to_owned())),
            Self::ForgetLogins => node.start_again(),
            _ => {}
        }
        for (id, _) in CHAIN {
            self.happen_to_authenticator(node, authenticator(id));
        }
        for kind in kinds {
            self.happen_to_name(node, &kind.user);
        }
        for kind in kinds.iter().filter(|kind| kind.has_user) {
            self.happen_to_user(node, &kind.user).await;
        }
    }

    fn happen_to_authenticator(self, node: &TestNode, key: AuthenticatorKey) {
        let change = AuthenticatorChange {
            enabled: Some(false),
            ..AuthenticatorChange::default()
        };
        match self {
            Self::DisableAuthenticator => node.write(command::UpdateAuthenticator { key, change }),
            Self::DeleteAuthenticator => node.write(command::DeleteAuthenticator { key }),
            Self::PurgeCache => node.purge_cache(&key),
            _ => {}
        }
    }

    fn happen_to_name(self, node: &TestNode, key: &UserKey) {
        match self {
            Self::DeleteNamesInBatch => node.write(command::DeleteUsers {
                owner: key.owner(),
                user_ids: vec![key.user_id.clone()],
            }),
            Self::Ban => node.write(command::AddBans {
                namespace: String::new(),
                bans: vec![command::NewBan {
                    spares_tenants: false,
                    subject: ClientSelector::Username(key.user_id.clone()),
                    until: None,
                    reason: String::new(),
                }],
                only_new: false,
                file_of: String::new(),
            }),
            _ => {}
        }
    }

    async fn happen_to_user(self, node: &TestNode, key: &UserKey) {
        let update = |change| {
            node.write(command::UpdateUser {
                key: key.clone(),
                change: Box::new(change),
            })
        };
        let set_disabled = |disabled| {
            update(UserChange {
                disabled: Some(disabled),
                ..UserChange::default()
            });
        };
        let delete = command::DeleteUser {
            key: key.clone(),
            can_restore: false,
        };
        match self {
            Self::DisableUser => set_disabled(true),
            Self::DisableAndEnableUser => {
                set_disabled(true);
                set_disabled(false);
            }
            Self::DeleteUser => node.write(delete),
            Self::CreateUserAgain => {
                node.write(delete);
                create_user(node, key).await;
            }
            Self::ReplacePassword => update(UserChange {
                password: Some(new_user(key).await.password),
                ..UserChange::default()
            }),
            Self::ChangeAttributes => update(UserChange {
                attributes: Some([("site".to_owned(), "north".to_owned())].into()),
                ..UserChange::default()
            }),
            _ => {}
        }
    }
}

/// What a client may do, in one word. `open` is allowed by the chain, and denied by the client's own rules.
fn rights(node: &TestNode, names: &Names, past: &PastLogin) -> String {
    let permissions = node.permissions(Asker::Broker, names, past);
    let denials = ["own", "open", "other"].map(|topic| publish(&permissions, names, topic).denial);
    match denials {
        [None, None, None] => "all".to_owned(),
        [None, Some(_), Some(_)] => "own".to_owned(),
        [Some(_), None, Some(_)] => "chain".to_owned(),
        [_, _, Some(Reason::NotAuthorized | Reason::ClientUncertain)] => "nothing".to_owned(),
        [_, _, reason] => reason.unwrap().to_string(),
    }
}

/// One cell for each kind of client, with `-` where the version does not have the kind or the event.
async fn column(version: u32, event: Event) -> Vec<String> {
    let mut present = kinds();
    present.retain(|kind| kind.since.max(event.since()) <= version);
    if present.is_empty() {
        return kinds().iter().map(|_| "-".to_owned()).collect();
    }
    let mut node = TestNode::new(version);
    prepare(&node, &present).await;
    let mut connections = Vec::new();
    for kind in &present {
        let connection = node.log_in(&kind.names, &kind.proof).await;
        connections.push(connection.unwrap_or_else(|reason| panic!("{}: {reason}", kind.label)));
    }
    let held = HeldLeases::issue(&node, &connections);
    event.happen(&mut node, &present).await;
    let cell = |Connection { names, session, .. }: &Connection| {
        let by_names = rights(&node, names, &PastLogin::default());
        let by_session = rights(&node, names, session);
        if by_names == by_session {
            by_names
        } else {
            format!("{by_names}/{by_session}")
        }
    };
    let connection_of = |kind: &Kind| connections.iter().find(|connection| connection.names == kind.names);
    let cells = kinds()
        .into_iter()
        .map(|kind| connection_of(&kind).map_or("-".to_owned(), cell))
        .collect();
    // This comes last, because a question with a ticket restores a forgotten login.
    held.check(&node, &format!("{event:?} at version {version}"));
    cells
}

#[tokio::test]
async fn each_event_leaves_each_kind_of_client_the_rights_in_the_table() {
    let mut table = String::new();
    for event in EVENTS {
        let mut columns = Vec::new();
        for version in VERSIONS {
            columns.push(column(version, event).await);
        }
        writeln!(table, "\n{event:?}").unwrap();
        for (row, kind) in kinds().iter().enumerate() {
            let cells: Vec<_> = columns.iter().map(|column| format!("{:26}", column[row])).collect();
            writeln!(table, "  {:20}{}", kind.label, cells.concat().trim_end()).unwrap();
        }
    }
    let (_, expected) = include_str!("table.txt").split_once("---\n").unwrap();
    assert!(
        table == expected,
        "the results differ from `table.txt`:\n---\n{table}---"
    );
}
