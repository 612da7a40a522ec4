//! What namespaces and bans cost a login, beside a node without them.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{credentials, import, set_algorithm};
use cluster_tests::{Cluster, Options};
use portcullis::wire::pb::v1;
use serde_json::json;

use crate::logins::unary_each;
use crate::node_program;
use crate::table::Table;

/// The nodes take turns, so that a change of the machine's speed affects all.
const ROUNDS: u32 = 5;

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let (users, many) = (users.clamp(10, 100_000), (users / 10).clamp(1, 10_000));
    let mut nodes = Vec::new();
    for (namespaces, bans) in [(0, 0), (1, 0), (many, 0), (0, users)] {
        nodes.push((start(users, namespaces, bans).await?, namespaces, 0.0));
    }
    // The first round also records the last logins, and does not count.
    for round in 0..=ROUNDS {
        for (cluster, namespaces, micros) in &mut nodes {
            let namespaces = *namespaces;
            let login = move |number: u64| {
                let user = number.wrapping_mul(7919) % users;
                v1::AuthenticateRequest {
                    namespace: namespace(user, namespaces),
                    client_id: format!("device-{user}"),
                    peer_host: "10.1.2.3".to_owned(),
                    ..credentials(&format!("user-{user}"), "pw")
                }
            };
            let measured = unary_each(
                vec![cluster.client(1).await?],
                cluster.pid(1)?,
                if round == 0 { span } else { span / ROUNDS },
                login,
            )
            .await?;
            *micros += if round == 0 {
                0.0
            } else {
                measured.micros_each / f64::from(ROUNDS)
            };
        }
    }
    if let [(.., plain), (.., one), (.., all), (.., banned)] = nodes[..] {
        table.compare("login in one namespace, beside none", "µs", one, plain, "");
        table.compare(
            &format!("login with {many} namespaces, beside one"),
            "µs",
            all,
            one,
            "≤ 1",
        );
        table.compare(
            &format!("login with {users} bans, beside none"),
            "µs",
            banned,
            plain,
            "≤ 1",
        );
    }
    nodes.into_iter().try_for_each(|(cluster, ..)| cluster.passed())
}

fn namespace(user: u64, namespaces: u64) -> String {
    user.checked_rem(namespaces)
        .map(|number| format!("tenant-{number}"))
        .unwrap_or_default()
}

async fn start(users: u64, namespaces: u64, bans: u64) -> Result<Cluster> {
    let cluster = Options::as_shipped(node_program::path()?, 1)
        .set("admin", "last_login_interval_s", 1)
        .start()
        .await?;
    let client = cluster.patient_client(1).await?;
    set_algorithm(&client, json!({"name": "sha256"})).await?;
    let file = (0..users).fold("user_id,password,namespace\n".to_owned(), |file, user| {
        file + format!("user-{user},pw,{}\n", namespace(user, namespaces)).as_str()
    });
    import(&client, v1::ImportUsersHeader::default(), file.into()).await?;
    let ban = |number: u64| {
        let (kind, value) = match number % 3 {
            0 => (v1::ban::Kind::Username, format!("thief-{number}")),
            1 => (v1::ban::Kind::ClientId, format!("stolen-{number}")),
            _ => (
                v1::ban::Kind::Address,
                format!(
                    "11.{}.{}.0/{}",
                    number / 256 % 256,
                    number % 256,
                    24 + number / 65536 * 8
                ),
            ),
        };
        v1::Ban {
            kind: kind.into(),
            value,
            ..v1::Ban::default()
        }
    };
    for first in (0..bans).step_by(1000) {
        client
            .bans()
            .add(v1::AddBansRequest {
                bans: (first..bans.min(first + 1000)).map(ban).collect(),
                ..v1::AddBansRequest::default()
            })
            .await?;
    }
    Ok(cluster)
}
