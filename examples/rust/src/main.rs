//! Logs a device in, and asks whether it may publish to a topic.
//!
//! Usage: `echo PASSWORD | cargo run -- USER TOPIC`, with `PORTCULLIS_API_KEY` and optionally `PORTCULLIS_ENDPOINT` set.

use std::error::Error;
use std::time::Duration;
use std::{env, io};

use tonic::Request;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Endpoint;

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

const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [username, topic] = arguments.as_slice() else {
        return Err("pass a user name and a topic, and the password on standard input".into());
    };
    let password = io::stdin().lines().next().ok_or("the password is missing")??;
    let api_key = env::var("PORTCULLIS_API_KEY").map_err(|_| "set PORTCULLIS_API_KEY")?;
    let url = env::var("PORTCULLIS_ENDPOINT").unwrap_or_else(|_| "http://127.0.0.1:7600".to_owned());

    let channel = Endpoint::new(url)?.timeout(TIMEOUT).connect().await?;
    let bearer: AsciiMetadataValue = format!("Bearer {api_key}").parse()?;
    let mut client = LoginClient::with_interceptor(channel, move |mut request: Request<()>| {
        request.metadata_mut().insert("authorization", bearer.clone());
        Ok(request)
    });

    // An error means that the node could not decide. A wrong password is a response with the decision DENY.
    let request = AuthenticateRequest {
        username: username.clone(),
        password: Some(password.into()),
        ..Default::default()
    };
    let login = client.authenticate(request).await?.into_inner();
    if login.decision() != Decision::Allow {
        println!("login: DENY ({})", login.reason().as_str_name());
        return Ok(());
    }
    println!("login: ALLOW");

    // The ticket tells any node which login this question belongs to.
    let access = Access {
        action: Action::Publish.into(),
        topic: topic.clone(),
        ..Default::default()
    };
    let request = AuthorizeRequest {
        username: username.clone(),
        ticket: login.ticket,
        accesses: vec![access],
        ..Default::default()
    };
    for permission in client.authorize(request).await?.into_inner().permissions {
        println!("publish to {topic}: {}", permission.decision().as_str_name());
    }
    Ok(())
}
