//! Tests of sealing and opening tickets.

use portcullis_model::auth::{ClusterKey, UserName, UserSource};

use super::*;
use crate::permissions::client::{BackendRights, Source};

const NAMES: ClientNames<'static> = ClientNames {
    username: "sensor-000123",
    client_id: "c1",
};

fn key(cluster_id: &str) -> LoginKey {
    LoginKey::new(&ClusterKey::new([7; 32]), cluster_id).unwrap()
}

fn tickets<'a>(key: &'a LoginKey, table: &'a LoginTable) -> Tickets<'a> {
    Tickets {
        key,
        table,
        now: Timestamp(1000),
    }
}

fn user() -> Client {
    let name = UserName {
        namespace: "",
        user_id: NAMES.username,
    };
    Client {
        login: LoginTime::Revision(70_000),
        kept: KeptLogin::WithoutFacts,
        ..Client::of_user(
            "global",
            "password_based:built_in_database",
            UserSource::default(),
            name,
        )
    }
}

fn with_rules(count: usize) -> Client {
    let rule = |number| {
        format!("allow publish site/{number}/# qos=1 retain=false")
            .parse()
            .unwrap()
    };
    Client {
        authenticator: "jwt".to_owned(),
        login: LoginTime::Revision(9),
        kept: KeptLogin::WithoutFacts,
        subject: "ada".to_owned(),
        rule_name: Some("ada".to_owned()),
        source: Source::Backend(BackendRights {
            is_superuser: true,
            acl: (0..count).map(rule).collect(),
            attributes: [("site".to_owned(), "north".to_owned())].into(),
            expires_at: Some(Timestamp(5)),
            ..BackendRights::default()
        }),
        ..Client::without_login("tcp:default", "acme")
    }
}

/// Connections outlast upgrades, so each release must open these.
#[test]
fn tickets_of_format_1_keep_their_bytes() {
    let key = key("one");
    let table = LoginTable::default();
    let without_login = Client {
        kept: KeptLogin::WithoutFacts,
        ..Client::without_login("global", "")
    };
    let clients = [user(), with_rules(1), without_login];
    let issued = clients
        .each_ref()
        .map(|client| tickets(&key, &table).issue(client, &[NAMES]).unwrap());
    let pinned = [
        "t1/z1DTQV1LogJPRhujGdWGJJCI_a4ji8boct3jK8T-5vCoyIqS9cOApU7TPODlagjYPvmoEXpwuH_oNviZo9rxJXQhfmbTbtzWNXJiEtgWJOPee5EHbE8RG9oUsw",
        "t1/Vt5rdtV3xTCj8wMtebvwiYMpl-qwljc0dsON4RMINFTOgal-iq7eRHHG86aXH8d8i34RVJ-3Sx7mG8ezXrXbd_F9CQ1ummgBOEXIfNBWPsSbKsds6cOBPYePOc-3xUa7qvdXuyWXOr8",
        "t1/n23fG4TAT_ESd2usAQiOMXj8j8sst-0WzarcohNJjpsZGlh3J-CkTA",
    ];
    assert_eq!(issued, pinned);
    assert_eq!(
        pinned.map(|ticket| tickets(&key, &table).open(ticket, NAMES).unwrap()),
        clients
    );
}

#[test]
fn a_ticket_keeps_the_facts_of_its_login_also_if_its_rules_are_too_long() {
    let key = key("one");
    let table = LoginTable::default();
    let mut facts = LoginFacts {
        client_ids: vec!["sent".to_owned(), "final".to_owned()],
        ends_at: Some(Timestamp(5)),
        denying_groups: vec!["quarantine".to_owned()],
        stored_usernames: vec!["Ada".to_owned()],
        ..LoginFacts::of_empty_connection()
    };
    facts.connection.peer_host = Some("192.0.2.1".to_owned());
    facts.connection.cert_pem = None;
    for rules in [1, 500] {
        let client = Client {
            kept: KeptLogin::Whole(Box::new(facts.clone())),
            ..with_rules(rules)
        };
        let ticket = tickets(&key, &table).issue(&client, &[NAMES]).unwrap();
        assert_eq!(tickets(&key, &table).open(&ticket, NAMES), Ok(client));
    }
}

#[test]
fn a_ticket_opens_only_unchanged_with_its_names_and_in_its_cluster() {
    let (key, other_key, table) = (key("one"), key("two"), LoginTable::default());
    let ticket = tickets(&key, &table).issue(&user(), &[NAMES]).unwrap();
    let open = |ticket: &str, names| tickets(&key, &table).open(ticket, names);
    assert_eq!(open(&ticket, NAMES), Ok(user()));

    for (username, client_id) in [
        ("root", "c1"),
        (NAMES.username, "c2"),
        ("sensor-000123c", "1"),
        ("", ""),
    ] {
        assert_eq!(
            open(&ticket, ClientNames { username, client_id }),
            Err(Reason::TicketInvalid)
        );
    }
    for position in 0..ticket.len() {
        let mut changed = ticket.clone();
        changed.replace_range(
            position..=position,
            if &ticket[position..=position] == "A" { "B" } else { "A" },
        );
        assert_eq!(open(&changed, NAMES), Err(Reason::TicketInvalid));
        assert_eq!(open(&ticket[..position], NAMES), Err(Reason::TicketInvalid));
    }
    assert_eq!(
        tickets(&other_key, &table).open(&ticket, NAMES),
        Err(Reason::TicketInvalid)
    );
}

#[test]
fn rules_that_are_too_long_for_a_ticket_are_remembered_once() {
    let key = key("one");
    let table = LoginTable::default();
    let empty_table = LoginTable::default();
    let later = Client {
        login: LoginTime::Revision(10),
        ..with_rules(500)
    };
    for client in [with_rules(500), later] {
        let ticket = tickets(&key, &table).issue(&client, &[NAMES]).unwrap();
        assert!(ticket.len() < 100);
        assert_eq!(tickets(&key, &table).open(&ticket, NAMES), Ok(client));
        assert_eq!(
            tickets(&key, &empty_table).open(&ticket, NAMES),
            Err(Reason::LoginForgotten)
        );
    }
    assert_eq!(table.count(), 1);
}
