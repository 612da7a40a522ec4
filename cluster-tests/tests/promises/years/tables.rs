//! Fills each bounded table of the nodes, and leaves nothing behind that an operator has stored.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::calls::{
    BUILT_IN, authenticate, create_built_in, create_operator, credentials, delete_user, ensure_account, message,
    new_user, update_authenticator, with_listener,
};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis_model::auth::BoundedTable;
use serde_json::json;

use super::fixture::{
    ACCOUNT_PASSWORD, AgeingCluster, OLDEST_NODE, PASSWORD, admits_from, exhaust_address, limited_token, meters,
};

/// Returns the tables that have no file in the folder into which the nodes report.
pub(super) fn never_filled(folder: &Path) -> Vec<BoundedTable> {
    let all = BoundedTable::ALL.iter().copied();
    all.filter(|table| !folder.join(format!("{table:?}")).exists())
        .collect()
}

/// Each step has its own names.
pub(super) async fn fill(test: &AgeingCluster, step: u64) -> Result<()> {
    let client = test.cluster.client(OLDEST_NODE).await?;
    create_and_delete_users(test, &client, step).await?;
    create_and_delete_chain(&client, &format!("trial-{step}")).await?;
    log_in_and_guess(test, &client, step).await?;
    use_new_broker(test, &client, step).await?;
    use_dashboard(test, &client).await
}

async fn use_dashboard(test: &AgeingCluster, client: &Client) -> Result<()> {
    ensure_account(client, "frequent", v1::Role::Editor, ACCOUNT_PASSWORD).await?;
    let sign_in = async || test.browser(OLDEST_NODE)?.sign_in("frequent", ACCOUNT_PASSWORD).await;
    sign_in().await?;
    sign_in().await?;
    let form = format!("/authenticators/{BUILT_IN}/users/import");
    let file = ("users.csv", "user_id,password\nsilo,pw\n");
    let browser = sign_in().await?;
    let started = browser.upload(&form, &[("check_only", "on")], file).await?;
    ensure!(started.status == 303, "{started:?}");

    let form = format!("/authenticators/{BUILT_IN}/bulk");
    let mut fields = vec![("prefix", "meter-29"), ("do", "enable")];
    let counted = browser.post(&form, &fields).await?.hidden_field("counted")?;
    fields.push(("counted", &counted));
    let started = browser.post(&format!("{form}/start"), &fields).await?;
    ensure!(started.status == 303, "{started:?}");
    Ok(())
}

async fn create_and_delete_users(test: &AgeingCluster, client: &Client, step: u64) -> Result<()> {
    for number in 0..12 {
        let name = format!("visitor-{step}-{number}");
        client.users().create(new_user(&name, PASSWORD, &name)).await?;
        delete_user(client, &name).await?;
    }
    let prefix = format!("guest-{step}-");
    test.import(OLDEST_NODE, &meters(40).replace("meter-", &prefix)).await?;
    let request = v1::BatchDeleteUsersRequest {
        user_ids: (0..40).map(|number| format!("{prefix}{number}")).collect(),
        ..Default::default()
    };
    client.users().batch_delete(request).await?;
    Ok(())
}

/// The chain has one login, and its authenticator has large versions.
async fn create_and_delete_chain(client: &Client, chain: &str) -> Result<()> {
    let id = create_built_in(client, json!({"chain": chain})).await?.id;
    for version in 0..3 {
        let precondition = format!("username != '{}'", version.to_string().repeat(3000));
        let changed = json!({"chain": chain, "id": id, "precondition": precondition});
        update_authenticator(client, changed, &["precondition"]).await?;
    }
    authenticate(client, with_listener(chain, credentials(chain, PASSWORD))).await?;
    let request: v1::DeleteAuthenticatorRequest = message(json!({"chain": chain, "id": id}))?;
    client.authenticators().delete(request).await?;
    Ok(())
}

async fn log_in_and_guess(test: &AgeingCluster, client: &Client, step: u64) -> Result<()> {
    for number in 10..110 {
        let address = format!("10.{step}.{number}.1");
        ensure!(admits_from(client, &address, &format!("meter-{number}"), PASSWORD).await?);
        ensure!(!admits_from(client, &address, &format!("stranger-{step}-{number}"), PASSWORD).await?);
    }
    for id in test.cluster.ids() {
        exhaust_address(&test.cluster.client(id).await?, &format!("11.{step}.{id}.1")).await?;
    }
    Ok(())
}

async fn use_new_broker(test: &AgeingCluster, client: &Client, step: u64) -> Result<()> {
    let broker = create_operator(client, &format!("broker-{step}"), v1::Role::Client).await?;
    let ask = async |endpoint, fields| test.ask_as_plugin(OLDEST_NODE, &broker.api_key, endpoint, fields).await;
    for subject in ["one", "two", "three"] {
        let login = json!({"username": "shared", "client_id": "shared", "password": limited_token(subject)});
        ensure!(ask("login", login).await?["result"] == "allow");
    }
    for number in 0..12 {
        let name = format!("guest-{step}-{number}");
        let question = json!({"username": name, "client_id": name, "action": "publish", "topic": "data/kwh"});
        ensure!(
            ask("authorize", question).await?["result"] == "deny",
            "a deleted user has a topic"
        );
    }
    let request: v1::DeleteOperatorRequest = message(json!({"id": broker.operator.unwrap().id}))?;
    client.operators().delete(request).await?;
    Ok(())
}
