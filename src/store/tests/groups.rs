//! The numbers and lists of the members of groups.

use super::*;
use crate::state::group_index::MAX_NAMED_MEMBERS;

fn member_of(groups: &[&str]) -> NewUser {
    NewUser {
        groups: groups.iter().map(ToString::to_string).collect(),
        attributes: [("site".into(), "meters".into())].into(),
        ..new_user("x")
    }
}

fn count(store: &Store, set: UserSet<'_>) -> u64 {
    store.count_members(&query(0).owner, set)
}

fn members(store: &Store, group: &str, page_size: usize) -> Vec<String> {
    let mut query = UserQuery {
        group: group.into(),
        ..query(page_size)
    };
    let mut found = Vec::new();
    loop {
        let page = store.users(&query).unwrap();
        found.extend(names(&page).into_iter().map(String::from));
        if !page.more {
            return found;
        }
        query.after = page.next_after;
    }
}

#[test]
fn members_are_counted_after_each_change_and_after_a_snapshot() {
    let (dir, store) = finalised_store();
    accept(&store, create_user_with("a", member_of(&["meters", "beta", "meters"])));
    accept(&store, create_user_with("b", member_of(&["meters"])));
    accept(&store, create_user_with("c", member_of(&["meters"])));
    assert_eq!(count(&store, UserSet::Group("meters")), 3);
    assert_eq!(members(&store, "meters", 1), ["a", "b", "c"]);

    let change = UserChange {
        groups: Some(vec!["beta".into()]),
        acl: Some(vec!["allow all a".parse().unwrap()]),
        ..UserChange::default()
    };
    accept(&store, update_user("a", change));
    accept(&store, delete_user("c"));
    let (_other_dir, other) = new_store();
    install(&other, &write_snapshot(&store, dir.path())).unwrap();
    for store in [&store, &other] {
        assert_eq!(count(store, UserSet::Group("meters")), 1);
        assert_eq!(members(store, "meters", 1), ["b"]);
        assert_eq!(count(store, UserSet::WithOwnRules), 1);
        let with_rules = UserQuery {
            has_own_rules: true,
            ..query(9)
        };
        assert_eq!(names(&store.users(&with_rules).unwrap()), ["a"]);
    }

    accept(&store, delete_authenticator(BUILT_IN));
    assert_eq!(count(&store, UserSet::Group("beta")), 0);
}

#[test]
fn a_group_that_is_too_large_for_its_names_is_listed_whole() {
    let (_dir, store) = finalised_store();
    let mut expected: Vec<_> = (0..=MAX_NAMED_MEMBERS).map(|number| format!("m{number}")).collect();
    apply_all(
        &store,
        expected
            .iter()
            .map(|name| create_user_with(name, member_of(&["meters"]))),
    );
    accept(&store, create_user_with("m5-outside", member_of(&[])));
    for name in ["a", "z"] {
        accept(&store, create_user_with(name, member_of(&["meters"])));
        expected.push(name.into());
    }

    expected.sort();
    assert_eq!(members(&store, "meters", 300), expected);
    assert_eq!(count(&store, UserSet::Group("meters")), expected.len() as u64);
}
