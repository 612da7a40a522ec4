//! Creates and tests authenticators that a file describes.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::authenticator_status::Status;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{
    Authenticator, CreateAuthenticatorRequest, NodeTest, TestAuthenticatorRequest, TestAuthenticatorResponse,
};
use portcullis_model::auth::GLOBAL_CHAIN;

use super::file::{AuthenticatorFile, require_match};
use super::tables::{authenticator_details, test_results};
use crate::cli::options::{GlobalOptions, IfRevision};
use crate::cli::terminal::confirmation::{AcceptedWarnings, Confirmation};
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{exit_code, warn};

/// Nodes wait up to 20 s for a backend that is tested.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Debug)]
pub(in crate::cli) struct AuthenticatorId {
    /// ID or name, such as `password_based:mysql` or `mysql`
    pub(super) id: String,
    /// Chain: `global` or a listener ID
    #[arg(long, default_value = GLOBAL_CHAIN)]
    pub(super) chain: String,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct ChangeTarget {
    #[command(flatten)]
    pub(super) authenticator: AuthenticatorId,
    #[command(flatten)]
    pub(super) condition: IfRevision,
}

pub(super) async fn test(file: &Path, chain: Option<String>, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut authenticator = AuthenticatorFile::read(file)?.authenticator;
    authenticator.chain = chain.unwrap_or(authenticator.chain);
    let client = global.connect_with_timeout(TEST_TIMEOUT).await?;
    let response = request_test(&client, authenticator, TestDepth::Connection).await?;
    warn(&response.warnings);
    global.show(&response, test_results)?;
    Ok(exit_code(response.nodes.iter().all(is_connected)))
}

pub(super) async fn create(
    file: &Path,
    chain: Option<String>,
    no_test: bool,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let mut authenticator = AuthenticatorFile::read(file)?.authenticator;
    if let Some(chain) = chain {
        require_match(&authenticator, None, &chain)?;
        authenticator.chain = chain;
    }
    let client = global.connect_with_timeout(TEST_TIMEOUT).await?;
    let request = CreateAuthenticatorRequest {
        authenticator: Some(authenticator.clone()),
        request_id: global.request_id(),
    };
    let mut accepted = AcceptedWarnings::default();
    // A disabled authenticator gets no logins, so it need not work yet.
    if authenticator.enabled == Some(false) {
        accepted = confirmation
            .accept_change(&client, Change::CreateAuthenticator(request.clone()))
            .await?;
    } else if !no_test {
        let errors = test_errors(&client, &authenticator).await?;
        ensure!(
            errors.is_empty(),
            "nothing was created, because the test failed:{errors}\n\
             To create it anyway, use --no-test, or set `\"enable\": false` in the file."
        );
    }
    let created = client.authenticators().create(request).await?.into_inner();
    accepted.warn_of_others(&created.warnings);
    global.show(&created, |created| {
        if screen().stdout.is_none() {
            return authenticator_details(created);
        }
        let state = if created.enabled() { "" } else { ", disabled" };
        format!(
            "Created `{}` in the chain `{}`{state} (revision {})",
            created.id, created.chain, created.revision
        )
    })
}

/// Returns a line for each node on which the authenticator does not work. Nodes that did not run the test are ignored.
pub(super) async fn test_errors(client: &Client, authenticator: &Authenticator) -> anyhow::Result<String> {
    let response = request_test(client, authenticator.clone(), TestDepth::Connection).await?;
    let failed = response.nodes.iter();
    let failed = failed.filter(|node| node.answered && !is_connected(node));
    let errors = failed.map(|node| match node.error.as_str() {
        "" => format!("\n  node {}: no connection yet", node.node),
        error => format!("\n  node {}: {error}", node.node),
    });
    let errors: String = errors.collect();
    if errors.is_empty() {
        warn_of_test(&response);
    } else {
        warn(&response.warnings);
    }
    Ok(errors)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TestDepth {
    SettingsOnly,
    /// Each node also connects to the backend.
    Connection,
}

pub(super) async fn request_test(
    client: &Client,
    authenticator: Authenticator,
    depth: TestDepth,
) -> anyhow::Result<TestAuthenticatorResponse> {
    let request = TestAuthenticatorRequest {
        authenticator: Some(authenticator),
        warnings_only: depth == TestDepth::SettingsOnly,
    };
    Ok(client.authenticators().test(request).await?.into_inner())
}

fn is_connected(node: &NodeTest) -> bool {
    node.answered && node.status() == Status::Connected
}

/// Shows the warnings that only the test could find. Those about the settings come with the stored authenticator.
pub(in crate::cli) fn warn_of_test(response: &TestAuthenticatorResponse) {
    let is_of_node = |warning: &&String| response.nodes.iter().any(|node| node.error == **warning);
    warn(response.warnings.iter().filter(is_of_node));
}
