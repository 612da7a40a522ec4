//! `revocations follow --disconnect emqx`, with a real node and a mock of EMQX's API.

mod mock;

use anyhow::Result;
use axum::http::StatusCode;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use serde_json::{Value, json};
use tokio::process::Child;

use self::mock::{EmqxMock, offline, online};
use super::disconnects::{follow, follower_says};
use super::setup::{ADA, AdapterTest};
use crate::command_line::shell::Shell;
use crate::logins::certificates::Certificates;

async fn start_follower(test: &mut AdapterTest, emqx: &EmqxMock) -> Result<Child> {
    follow(test, "emqx", emqx.serve().await?, "key:secret\r\n").await
}

/// Sends a login as EMQX does, and returns the session that EMQX would list.
async fn log_in(test: &AdapterTest, login: Value) -> Result<Value> {
    let request = reqwest::Client::new().post(test.url("/emqx/authenticate"));
    let response: Value = request.bearer_auth(&test.key).json(&login).send().await?.json().await?;
    assert_eq!(response["result"], "allow");
    let mut session = online("");
    session["connected_at"] = json!(jiff::Timestamp::now().to_string());
    session["username"] = login["username"].clone();
    session["client_attrs"] = response["client_attrs"].clone();
    Ok(session)
}

fn without_ticket(mut session: Value) -> Value {
    session["client_attrs"] = json!({});
    session
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_sessions_and_clients_with_the_new_password_stay() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let emqx = EmqxMock::default();
    let log_in_twice = async |id: &str, password: &str| {
        let login = |id: &str| json!({"username": "ada", "clientid": id, "password": password});
        emqx.add(id, without_ticket(log_in(&test, login(id)).await?));
        let id = format!("{id} with ticket");
        emqx.add(&id, log_in(&test, login(&id)).await?);
        anyhow::Ok(())
    };
    log_in_twice("old", ADA.1).await?;
    log_in_twice("back", ADA.1).await?;
    shell.text("user update ada --password-stdin <<< new").await?;
    log_in_twice("back", "new").await?;
    log_in_twice("new", "new").await?;
    emqx.add("sleepy", offline("ada"));

    let _follower = start_follower(&mut test, &emqx).await?;
    emqx.keeps_only(&["back", "back with ticket", "new", "new with ticket", "sleepy"])
        .await?;
    shell.script("ban add --client-id sleepy\nuser disable ada").await?;
    emqx.keeps_only(&["sleepy"]).await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_request_is_retried_and_holds_up_no_other() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let emqx = EmqxMock::default();
    emqx.add("a", online("ada"));
    emqx.add("b", online("root"));
    emqx.add("we/ird ü%2F?|", online("root"));
    // Every list fails, so only the lookup of its ID finds the last client.
    emqx.state().failures.insert("page=", StatusCode::BAD_GATEWAY);
    let _follower = start_follower(&mut test, &emqx).await?;
    shell
        .script("user disable ada\nban add --client-id 'we/ird ü%2F?|'")
        .await?;
    emqx.keeps_only(&["a", "b"]).await?;
    follower_says(&test, "502 Bad Gateway").await?;
    emqx.state().failures.clear();
    emqx.keeps_only(&["b"]).await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_emqx_cannot_find_by_name_are_disconnected() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let emqx = EmqxMock::default();
    let _follower = start_follower(&mut test, &emqx).await?;
    let certificate = Certificates::create(&shell).await?.read("ada.crt")?;
    let login = json!({"clientid": "certificate", "cert_pem": certificate});
    emqx.add("certificate", without_ticket(log_in(&test, login).await?));
    let login = json!({"clientid": "token", "username": "any", "password": hs256_token(&json!({"sub": "max"}))});
    emqx.add("token", log_in(&test, login).await?);
    emqx.add("long", online("root"));
    // Each check of all clients is repeated three times. The repeats would find the client of the next step too.
    let repeats_have_ended = async || {
        // On a busy machine two repeats can become one. They have ended by the deadline then.
        let _deadline = wait_for("the repeats", async || Ok((emqx.state().full_lists >= 4).then_some(()))).await;
        emqx.state().full_lists = 0;
    };

    repeats_have_ended().await;
    shell.text("user disable ada --authenticator certificate").await?;
    emqx.keeps_only(&["long", "token"]).await?;
    repeats_have_ended().await;
    shell.text("ban add --username max").await?;
    emqx.keeps_only(&["long"]).await?;
    repeats_have_ended().await;
    emqx.state().failures.insert("/long", StatusCode::URI_TOO_LONG);
    shell.text("ban add --client-id long").await?;
    emqx.keeps_only(&[]).await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_warns_of_the_caches_that_let_a_revoked_client_back_in() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let emqx = EmqxMock::default();
    emqx.state().node_cache = Some(true);
    let _follower = start_follower(&mut test, &emqx).await?;
    let lines = test.lines("EMQX", 1);
    assert_eq!(lines.lines().count(), 2);
    for line in lines.lines() {
        follower_says(&test, line).await?;
    }
    test.passed()
}

/// No ticket of these pages opens at a new cluster, so the follower must read each and disconnect its client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_reads_the_tickets_in_the_recorded_pages_of_both_versions() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let emqx = EmqxMock::default();
    let pages = [
        include_str!("../../../data/emqx-5.8/http/clients-page.json"),
        include_str!("../../../data/emqx-6.2/clients-page.json"),
    ];
    for (number, page) in pages.into_iter().enumerate() {
        let page: Value = serde_json::from_str(page)?;
        for (position, session) in page["data"].as_array().unwrap().iter().enumerate() {
            emqx.add(&format!("{number}-{position}"), session.clone());
        }
        emqx.add(&format!("plain-{number}"), without_ticket(page["data"][0].clone()));
    }
    let _follower = start_follower(&mut test, &emqx).await?;
    // The last client of 6.2 has come through an open listener.
    emqx.keeps_only(&["1-2", "plain-0", "plain-1"]).await?;
    test.passed()
}
