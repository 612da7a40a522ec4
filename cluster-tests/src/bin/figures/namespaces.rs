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

/// A node whose users are spread over some namespaces.
struct Setup {
    cluster: Cluster,
    users: u64,
    namespaces: u64,
}

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let many = (users / 10).clamp(1, 10_000);
    let users = users.clamp(10, 100_000);
    let plain = start(users, 0, 0).await?;
    let with_one = start(users, 1, 0).await?;
    let with_many = start(users, many, 0).await?;
    let with_bans = start(users, 0, users).await?;
    // These logins are recorded as last logins, and do not count.
    for setup in [&plain, &with_one, &with_many, &with_bans] {
        setup.login_micros(2 * span).await?;
    }
    for _ in table.rounds() {
        let banned = with_bans.login_micros(span).await?;
        let none = plain.login_micros(span).await?;
        let one = with_one.login_micros(span).await?;
        let all = with_many.login_micros(span).await?;
        table.compare("login in one namespace, beside none", "µs", one, none, "");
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
            none,
            "≤ 1",
        );
    }
    for setup in [plain, with_one, with_many, with_bans] {
        setup.cluster.passed()?;
    }
    Ok(())
}

impl Setup {
    /// The node's processor time for each login.
    async fn login_micros(&self, span: Duration) -> Result<f64> {
        let Self { users, namespaces, .. } = *self;
        let login = move |number: u64| {
            let user = number.wrapping_mul(7919) % users;
            v1::AuthenticateRequest {
                namespace: namespace(user, namespaces),
                client_id: format!("device-{user}"),
                peer_host: "10.1.2.3".to_owned(),
                ..credentials(&format!("user-{user}"), "pw")
            }
        };
        let clients = vec![self.cluster.client(1).await?];
        let measured = unary_each(clients, self.cluster.pid(1)?, span, login).await?;
        Ok(measured.micros_each)
    }
}

fn namespace(user: u64, namespaces: u64) -> String {
    user.checked_rem(namespaces)
        .map(|number| format!("tenant-{number}"))
        .unwrap_or_default()
}

async fn start(users: u64, namespaces: u64, bans: u64) -> Result<Setup> {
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
    Ok(Setup {
        cluster,
        users,
        namespaces,
    })
}
