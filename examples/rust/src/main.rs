//! Logs a device in, and asks whether it may publish to a topic.
//!
//! Usage: `echo PASSWORD | cargo run -- USER TOPIC`. Set `PORTCULLIS_API_KEY`, and optionally `PORTCULLIS_ENDPOINT` (all nodes,
//! with commas) and `PORTCULLIS_CA_FILE`.

mod cluster;

use std::error::Error;
use std::{env, io};

use self::cluster::Cluster;
use self::v1::login_client::LoginClient;
use self::v1::{Access, Action, AuthenticateRequest, AuthorizeRequest, Decision};

#[allow(
    unreachable_pub,
    clippy::all,
    clippy::wildcard_imports,
    reason = "this code is generated"
)]
mod v1 {
    tonic::include_proto!("portcullis.v1");
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [username, topic] = arguments.as_slice() else {
        return Err("pass a user name and a topic, and the password on standard input".into());
    };
    let password = io::stdin().lines().next().ok_or("the password is missing")??;
    let cluster = Cluster::from_environment()?;

    // An error means that no node could decide. A wrong password is a response with the decision DENY.
    let request = AuthenticateRequest {
        username: username.clone(),
        password: Some(password.into()),
        fail_if_undecided: true,
        ..Default::default()
    };
    let login = cluster
        .call(request, async |node, request| {
            LoginClient::new(node).authenticate(request).await
        })
        .await?;
    if login.decision() != Decision::Allow {
        println!("login: DENY ({})", login.reason().as_str_name());
        return Ok(());
    }
    println!("login: ALLOW");

    // The ticket tells any node which login this request belongs to.
    let access = Access {
        action: Action::Publish.into(),
        topic: topic.clone(),
        ..Default::default()
    };
    let request = AuthorizeRequest {
        username: username.clone(),
        ticket: login.ticket,
        accesses: vec![access],
        fail_if_undecided: true,
        ..Default::default()
    };
    let response = cluster
        .call(request, async |node, request| {
            LoginClient::new(node).authorize(request).await
        })
        .await?;
    for permission in response.permissions {
        println!("publish to {topic}: {}", permission.decision().as_str_name());
    }
    Ok(())
}
