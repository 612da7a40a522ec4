//! Waits for the cluster, creates an authenticator and a user, and tests logins on each node.

use std::time::Duration;

use anyhow::bail;
use portcullis_client::pb::v1::{
    AuthenticateRequest, Authenticator, CreateAuthenticatorRequest, CreateSetupTokenRequest, CreateSetupTokenResponse,
    CreateUserRequest, FinaliseRequest, GetNodeStatusRequest, GetUserRequest, NewPassword, Node, User,
};
use portcullis_client::{Client, Connection};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::{Code, Status};

use super::files::{DevLayout, DevNode, DevState};
use crate::cli::logins::login_result::reason_name;
use crate::cli::terminal::error::describe;
use crate::cli::terminal::output::{note, table};

pub(in crate::cli) const DEMO_USER: &str = "demo";

/// Limits each step of the start.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// The nodes report their versions once a second.
const FINALISE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn connect(node: &DevNode, api_key: &str) -> anyhow::Result<Client> {
    let connection = Connection {
        endpoints: vec![node.endpoint()],
        api_key: Some(api_key.to_owned()),
        ..Connection::default()
    };
    Ok(Client::connect(&connection).await?)
}

pub(super) async fn wait_until_ready(layout: &DevLayout, api_key: &str) -> anyhow::Result<()> {
    for node in &layout.nodes {
        wait_for(&format!("node {} to be ready", node.id), async || {
            let status = node_status(&connect(node, api_key).await?).await?;
            if status.ready { Ok(()) } else { bail!(status.error) }
        })
        .await?;
    }
    Ok(())
}

/// Ends an upgrade, because a trial needs no way back to an older release. `dev` starts even if the cluster refuses.
pub(super) async fn finalise(client: &Client) {
    let attempt = async || Ok(client.nodes().finalise(FinaliseRequest {}).await?);
    if timeout(FINALISE_TIMEOUT, wait_for("the end of the upgrade", attempt))
        .await
        .is_err()
    {
        note("The cluster was not finalised. `portcullis cluster finalise` says why.");
    }
}

async fn node_status(client: &Client) -> Result<Node, Status> {
    let request = GetNodeStatusRequest::default();
    Ok(client.nodes().get_node_status(request).await?.into_inner())
}

/// Repeats an attempt until it succeeds or the time is up.
async fn wait_for<T>(step: &str, mut attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    let mut retries = interval(RETRY_INTERVAL);
    retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        retries.tick().await;
        match attempt().await {
            Err(error) if Instant::now() > deadline => {
                bail!("waited {STEP_TIMEOUT:?} for {step}: {}", describe(&error));
            }
            Err(_) => {}
            success => return success,
        }
    }
}

/// Creates a new setup token, because an earlier one may have expired. Returns an empty one if there is an account.
pub(super) async fn create_setup_token(client: &Client) -> anyhow::Result<CreateSetupTokenResponse> {
    match client.operators().create_setup_token(CreateSetupTokenRequest {}).await {
        Err(status) if status.code() == Code::FailedPrecondition => Ok(CreateSetupTokenResponse::default()),
        response => Ok(response?.into_inner()),
    }
}

/// Creates the authenticator and the demo user if they do not exist. Returns the revision of the user.
pub(super) async fn create_demo_user(client: &Client, password: &str) -> anyhow::Result<u64> {
    let authenticator = Authenticator {
        mechanism: "password_based".to_owned(),
        backend: "built_in_database".to_owned(),
        ..Authenticator::default()
    };
    let request = CreateAuthenticatorRequest {
        authenticator: Some(authenticator),
        ..CreateAuthenticatorRequest::default()
    };
    match client.authenticators().create(request).await {
        Err(status) if status.code() != Code::AlreadyExists => return Err(status.into()),
        _ => {}
    }
    let request = CreateUserRequest {
        user: Some(User {
            user_id: DEMO_USER.to_owned(),
            ..User::default()
        }),
        password: Some(NewPassword {
            password: Some(password.to_owned()),
            ..NewPassword::default()
        }),
        ..CreateUserRequest::default()
    };
    let user = match client.users().create(request).await {
        Err(status) if status.code() == Code::AlreadyExists => {
            let request = GetUserRequest {
                user_id: DEMO_USER.to_owned(),
                ..GetUserRequest::default()
            };
            client.users().get(request).await?
        }
        response => response?,
    };
    Ok(user.get_ref().revision)
}

pub(super) struct LoginTests {
    /// A table with a row for each node.
    pub(super) results: String,
    pub(super) passed: bool,
}

/// Logs in on each node with the right and a wrong password. `revision` is that of the demo user.
pub(super) async fn test_logins(state: &DevState, revision: u64) -> LoginTests {
    let mut rows = Vec::new();
    let mut passed = true;
    for node in &state.nodes {
        let mut row = vec![node.id.to_string(), node.grpc.clone()];
        for (password, expected) in [
            (state.demo_password.as_str(), "ALLOW"),
            // A broken backend also denies logins, but for another reason.
            ("wrong", "DENY BAD_USERNAME_OR_PASSWORD"),
        ] {
            let result = log_in(node, state, password, revision).await;
            let result = result.unwrap_or_else(|error| describe(&error));
            passed &= result.starts_with(expected);
            row.push(result);
        }
        rows.push(row);
    }
    let headings = ["NODE", "ADDRESS", "RIGHT PASSWORD", "WRONG PASSWORD"];
    LoginTests {
        results: table(headings, rows),
        passed,
    }
}

/// Returns the decision and the reason.
async fn log_in(node: &DevNode, state: &DevState, password: &str, min_revision: u64) -> anyhow::Result<String> {
    let request = AuthenticateRequest {
        username: DEMO_USER.to_owned(),
        client_id: "portcullis-dev".to_owned(),
        password: Some(password.to_owned().into()),
        min_revision,
        ..AuthenticateRequest::default()
    };
    let client = connect(node, &state.admin_api_key).await?;
    let response = client.login().authenticate(request).await?.into_inner();
    let decision = response.decision().as_str_name();
    Ok(format!("{decision} {}", reason_name(response.reason())))
}
