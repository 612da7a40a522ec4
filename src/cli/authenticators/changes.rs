//! Creates, updates and tests authenticators that a file describes.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use pbjson_types::FieldMask;

use super::file::{AuthenticatorFile, require_match};
use super::tables::{authenticator_details, show, test_results};
use crate::cli::input::confirm;
use crate::cli::options::{GLOBAL_CHAIN, GlobalOptions, IfRevision};
use crate::cli::output::{exit_code, warn};
use crate::wire::Client;
use crate::wire::pb::v1::authenticator_status::Status;
use crate::wire::pb::v1::{
    Authenticator, CreateAuthenticatorRequest, GetAuthenticatorRequest, NodeTest, TestAuthenticatorRequest,
    TestAuthenticatorResponse, UpdateAuthenticatorRequest,
};

/// Nodes wait up to 20 s for a backend that is tested.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Debug)]
pub(in crate::cli) struct AuthenticatorId {
    /// Authenticator ID, such as `password_based:mysql`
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
    let response = request_test(&client, authenticator, false).await?;
    warn(&response.warnings);
    global.show(&response, test_results)?;
    Ok(exit_code(response.nodes.iter().all(is_connected)))
}

pub(super) async fn create(
    file: &Path,
    chain: Option<String>,
    no_test: bool,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let mut authenticator = AuthenticatorFile::read(file)?.authenticator;
    if let Some(chain) = chain {
        require_match(&[("chain", &authenticator.chain, &chain)])?;
        authenticator.chain = chain;
    }
    let client = global.connect_with_timeout(TEST_TIMEOUT).await?;
    // A disabled authenticator gets no logins, so it need not work yet.
    if !no_test && authenticator.enabled != Some(false) {
        require_success(&client, &authenticator).await?;
    }
    let request = CreateAuthenticatorRequest {
        authenticator: Some(authenticator),
        request_id: global.request_id(),
    };
    show(client.authenticators().create(request).await?.get_ref(), global)
}

/// Fails if the authenticator does not work on a node. Nodes that did not run the test are ignored.
async fn require_success(client: &Client, authenticator: &Authenticator) -> anyhow::Result<()> {
    let response = request_test(client, authenticator.clone(), false).await?;
    let failed = response.nodes.iter();
    let failed = failed.filter(|node| node.answered && !is_connected(node));
    let errors = failed.map(|node| match node.error.as_str() {
        "" => format!("\n  node {}: no connection yet", node.node),
        error => format!("\n  node {}: {error}", node.node),
    });
    let errors: String = errors.collect();
    // Otherwise they are shown with the new authenticator.
    if !errors.is_empty() {
        warn(&response.warnings);
    }
    ensure!(
        errors.is_empty(),
        "nothing was created, because the test failed:{errors}\n\
         To create it anyway, use --no-test, or set `\"enable\": false` in the file."
    );
    Ok(())
}

pub(super) async fn update(target: ChangeTarget, file: &Path, global: &GlobalOptions) -> anyhow::Result<()> {
    let AuthenticatorFile { authenticator, changes } = AuthenticatorFile::read(file)?;
    ensure!(
        !changes.is_empty(),
        "`{}` contains nothing that can be changed",
        file.display()
    );
    let (id, chain) = (target.authenticator.id, target.authenticator.chain);
    require_match(&[("id", &authenticator.id, &id), ("chain", &authenticator.chain, &chain)])?;
    let authenticator = Authenticator {
        chain,
        id,
        ..authenticator
    };
    let client = global.connect().await?;
    let confirmed = match authenticator.settings {
        Some(_) => confirm_new_warnings(&client, &authenticator).await?,
        None => Vec::new(),
    };
    let request = UpdateAuthenticatorRequest {
        authenticator: Some(authenticator),
        update_mask: Some(FieldMask { paths: changes }),
        if_revision: target.condition.if_revision,
        request_id: global.request_id(),
    };
    let updated = client.authenticators().update(request).await?.into_inner();
    warn(updated.warnings.iter().filter(|warning| !confirmed.contains(warning)));
    global.show(&updated, authenticator_details)
}

/// Shows the warnings that an update would add. Fails if the user does not confirm them; otherwise returns them.
async fn confirm_new_warnings(client: &Client, changed: &Authenticator) -> anyhow::Result<Vec<String>> {
    let request = GetAuthenticatorRequest {
        chain: changed.chain.clone(),
        id: changed.id.clone(),
    };
    let stored = client.authenticators().get(request).await?.into_inner();
    let changed = Authenticator {
        mechanism: stored.mechanism,
        backend: stored.backend,
        timeout: changed.timeout.or(stored.timeout),
        ..changed.clone()
    };
    let mut warnings = request_test(client, changed, true).await?.warnings;
    warnings.retain(|warning| !stored.warnings.contains(warning));
    warn(&warnings);
    ensure!(
        warnings.is_empty() || confirm("Apply these settings?")?,
        "cancelled; nothing was changed"
    );
    Ok(warnings)
}

async fn request_test(
    client: &Client,
    authenticator: Authenticator,
    warnings_only: bool,
) -> anyhow::Result<TestAuthenticatorResponse> {
    let request = TestAuthenticatorRequest {
        authenticator: Some(authenticator),
        warnings_only,
    };
    Ok(client.authenticators().test(request).await?.into_inner())
}

fn is_connected(node: &NodeTest) -> bool {
    node.answered && node.status() == Status::Connected
}
