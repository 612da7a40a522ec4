//! Lists of users.

use super::*;

fn filled() -> (TempDir, Store) {
    let (dir, store) = new_store();
    let users = ["b2", "a1", "c3", "b1", "a2"].map(create_user);
    apply_all(
        &store,
        [create_authenticator(BUILT_IN), create_authenticator("other")]
            .into_iter()
            .chain(users),
    );
    let key = UserKey {
        authenticator: "other".into(),
        ..user_key("a0")
    };
    let user = NewUser {
        is_superuser: true,
        ..new_user("x")
    };
    apply(
        &store,
        Command::from(command::CreateUsers {
            users: vec![(key, user)],
        }),
    );
    (dir, store)
}

#[test]
fn pages_are_sorted_without_gaps_or_overlaps() {
    let (_dir, store) = filled();
    let mut seen = Vec::new();
    let mut query = query(2);
    loop {
        let page = store.users(&query).unwrap();
        assert_eq!(page.total, Some(5));
        seen.extend(names(&page).into_iter().map(String::from));
        if !page.more {
            break;
        }
        query.after = page.next_after;
    }
    assert_eq!(seen, ["a1", "a2", "b1", "b2", "c3"]);
}

#[test]
fn a_prefix_limits_the_list_and_its_total() {
    let (_dir, store) = filled();
    let page = store
        .users(&UserQuery {
            prefix: "b".into(),
            ..query(1)
        })
        .unwrap();
    assert_eq!((names(&page), page.more, page.total), (vec!["b1"], true, Some(2)));
    let page = store
        .users(&UserQuery {
            prefix: "b".into(),
            after: page.next_after,
            ..query(1)
        })
        .unwrap();
    assert_eq!((names(&page), page.more, page.total), (vec!["b2"], false, Some(2)));
}

#[test]
fn the_total_changes_when_users_are_created_and_deleted() {
    let (dir, store) = filled();
    let total = |prefix: &str| {
        let query = UserQuery {
            prefix: prefix.into(),
            ..query(1)
        };
        store.users(&query).unwrap().total
    };
    assert_eq!(
        (total("b"), total("b"), total("a"), total("b")),
        (Some(2), Some(2), Some(2), Some(2))
    );
    apply_all(&store, ["b3", "c4"].map(create_user));
    assert_eq!((total("b"), total("c")), (Some(3), Some(2)));
    apply_all(&store, [delete_user("b1"), create_user("b4"), delete_user("b2")]);
    assert_eq!((total("b"), total("b")), (Some(2), Some(2)));
    let file = write_snapshot(&store, dir.path());
    apply_all(&store, [create_user("b5")]);
    assert_eq!(total("b"), Some(3));
    install(&store, &file).unwrap();
    assert_eq!(total("b"), Some(2));
}

#[test]
fn filters_select_users_and_disable_the_total() {
    let (_dir, store) = filled();
    let page = store
        .users(&UserQuery {
            contains: "1".into(),
            ..query(10)
        })
        .unwrap();
    assert_eq!((names(&page), page.more, page.total), (vec!["a1", "b1"], false, None));
    let page = store
        .users(&UserQuery {
            is_superuser: Some(true),
            ..query(10)
        })
        .unwrap();
    assert!(page.users.is_empty());
    let other = UserQuery {
        owner: authenticator_key("other").into(),
        is_superuser: Some(true),
        ..query(10)
    };
    assert_eq!(names(&store.users(&other).unwrap()), ["a0"]);
}

#[test]
fn an_authenticator_without_users_has_an_empty_page() {
    let (_dir, store) = filled();
    let page = store
        .users(&UserQuery {
            owner: authenticator_key("none").into(),
            ..query(10)
        })
        .unwrap();
    assert_eq!((names(&page), page.more, page.total), (vec![], false, Some(0)));
}

/// More users than are read at a time, in many blocks.
fn many_names(letter: char) -> Vec<String> {
    (0..1200).map(|n| format!("{letter}-{n:04}")).collect()
}

fn import_all(store: &Store, names: &[String]) {
    let rows: Vec<_> = names
        .iter()
        .map(|name| (name.as_str(), "$a$hash$of$some$length"))
        .collect();
    apply(store, import(OnConflict::Replace, &rows));
}

#[test]
fn many_users_are_counted_and_listed_completely() {
    let (_dir, store) = filled();
    import_all(&store, &many_names('m'));
    let mut wanted: Vec<_> = ["a1", "a2", "b1", "b2", "c3"].map(String::from).into();
    wanted.extend(many_names('m'));
    let mut query = query(700);
    let mut seen = Vec::new();
    loop {
        let page = store.users(&query).unwrap();
        seen.extend(names(&page).into_iter().map(String::from));
        query.after = page.next_after;
        if !page.more {
            break;
        }
    }
    assert_eq!(seen, wanted);
    let counted = |prefix: &str| {
        let prefix = prefix.into();
        store
            .users(&UserQuery {
                prefix,
                ..super::query(1)
            })
            .unwrap()
            .total
    };
    assert_eq!(
        (counted("m-"), counted("m-01"), counted("n")),
        (Some(1200), Some(100), Some(0))
    );
}

#[test]
fn a_list_contains_all_users_that_exist_while_it_is_read() {
    let (_dir, store) = filled();
    import_all(&store, &many_names('m'));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0..30 {
                let temporary: Vec<_> = many_names('m').iter().map(|name| format!("{name}-{round}")).collect();
                import_all(&store, &temporary);
                apply(
                    &store,
                    Command::from(command::DeleteUsers {
                        owner: authenticator_key(BUILT_IN).into(),
                        user_ids: temporary,
                    }),
                );
            }
        });
        for _ in 0..30 {
            let page = store.users(&query(10_000)).unwrap();
            let mut seen = names(&page);
            assert!(seen.is_sorted_by(|one, next| one < next));
            seen.retain(|name| name.len() == "m-0000".len());
            assert_eq!(seen, many_names('m'));
        }
    });
}

#[test]
fn superusers_disabled_and_expired_users_are_found_after_very_many_others() {
    use portcullis_model::auth::{Reason, Timestamp};

    let (dir, store) = filled();
    import_all(&store, &(0..21_000).map(|n| format!("m-{n:05}")).collect::<Vec<_>>());
    let flagged = |name, is_superuser, disabled, expires_at| {
        create_user_with(
            name,
            NewUser {
                is_superuser,
                disabled,
                expires_at,
                ..new_user("x")
            },
        )
    };
    apply_all(
        &store,
        [
            flagged("root", true, false, None),
            flagged("off", false, true, None),
            flagged("off-deleted", false, true, None),
            flagged("old", false, false, Some(Timestamp(5))),
            flagged("valid", false, false, Some(Timestamp(50))),
            delete_user("off-deleted"),
        ],
    );
    let check = || {
        for (is_superuser, reason, expected) in [
            (Some(true), None, "root"),
            (None, Some(Reason::UserDisabled), "off"),
            (None, Some(Reason::CredentialExpired), "old"),
        ] {
            let blocked = Some((reason, Timestamp(10)));
            let page = store
                .users(&UserQuery {
                    is_superuser,
                    blocked,
                    ..query(10)
                })
                .unwrap();
            assert_eq!((names(&page), page.more), (vec![expected], false));
        }
    };
    check();
    install(&store, &write_snapshot(&store, dir.path())).unwrap();
    check();
}
