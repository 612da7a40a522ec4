//! Deleting a namespace.

use portcullis_model::auth::UserOwner;

use super::bans::{add_ban, username};
use super::rules::set_groups;
use super::*;

/// Each command creates one kind of object that can belong to a namespace.
fn contents_of(namespace: &str) -> [Command; 5] {
    let owner = UserOwner::new(&authenticator_key(BUILT_IN), namespace);
    let users = vec![(owner.user("ann"), new_user("$hash$"))];
    let mut sets = set_groups(&["sensors"]);
    sets.namespace = namespace.into();
    let mut key = OperatorRecord::new(namespace, "key", Role::Editor, [3; 32]);
    key.scope.namespace = Some(namespace.into());
    let account = NewAccount {
        name: format!("ann@{namespace}"),
        role: Role::Editor,
        password: PasswordRecord::new("$hash$"),
        namespace: Some(namespace.into()),
    };
    [
        command::CreateUsers { users }.into(),
        sets.into(),
        add_ban(namespace, username("bob"), None).into(),
        command::CreateOperator(key.into()).into(),
        command::CreateAccount { account }.into(),
    ]
}

#[test]
fn a_deletion_removes_all_of_one_namespace_and_nothing_of_another() {
    let (_dir, store) = finalised_store();
    for command in [contents_of("acme"), contents_of("acme2")].concat() {
        accept(&store, command);
    }
    let reply = apply(&store, command::DeleteNamespace("acme".into()).into());
    assert_eq!(reply, Reply::UsersDeleted { deleted: 1, missing: 0 });
    assert_eq!(store.namespaces(), BTreeMap::from([("acme2".to_owned(), 1)]));
    assert_eq!(store.ban_count(), 1);
    assert_eq!(store.rule_set_tables().len(), 1);
    assert_eq!(store.operators().len(), 1);
    assert_eq!(store.accounts().len(), 1);
    let all_clients = Revoked::Owner(UserOwner::whole_namespace("acme"));
    assert!(last_revocations(&store).contains(&(RevocationCause::NamespaceDeleted, all_clients)));
}

#[test]
fn anything_but_a_ban_creates_a_deleted_namespace_again() {
    let (_dir, store) = finalised_store();
    let deletion = || command::DeleteNamespace("acme".into());
    accept(&store, add_ban("acme", username("bob"), None));
    accept(&store, deletion());
    for command in contents_of("acme") {
        assert_eq!(refusal_of(&store, deletion()), Refusal::not_found("namespace", "acme"));
        let is_ban = matches!(command, Command::AddBans(_));
        accept(&store, command);
        assert_eq!(store.namespace_deletion("acme").unwrap().is_created_again, !is_ban);
        accept(&store, deletion());
    }
}
