//! `portcullis login`

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::permission::Source;
use portcullis_client::pb::v1::{
    Access, Action, AuthenticateRequest, AuthenticateResponse, Consistency, Decision, ExplainResponse, Permission,
    Reason,
};
use portcullis_hash::{ScramClient, ScramHash};
use portcullis_model::text::printable;
use zeroize::Zeroizing;

use super::login_result::{explanation, is_decided, is_failure, reason_name, result};
use crate::cli::options::{GlobalOptions, NamespaceOption};
use crate::cli::terminal::input;
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{join, table};

/// Exit codes of `portcullis login`.
const DENIED: u8 = 1;
pub(in crate::cli) const UNDECIDED: u8 = 2;

#[derive(Args, Debug)]
#[command(after_help = "\
Exit codes: 0 allowed, 1 denied, 2 not decided, as when a backend is down

Examples:
  portcullis login --username ann
  portcullis login --username ann --explain
  portcullis login --username ann --publish sensors/1
  portcullis login --username ann --scram sha256 --password-stdin <password.txt")]
pub(in crate::cli) struct LoginOptions {
    /// User name of the client
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    username: String,
    /// MQTT client ID
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    client_id: String,
    /// IP address of the client
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
    /// Read a token (JWT) from standard input and send it as the password
    #[arg(long, conflicts_with = "password_stdin")]
    token_stdin: bool,
    /// Send no password, not even an empty one
    #[arg(long, conflicts_with_all = ["password_stdin", "token_stdin"])]
    no_password: bool,
    /// Use SCRAM with this hash instead of sending the password
    #[arg(long, value_name = "HASH", value_parser = ["sha256", "sha512"], conflicts_with = "no_password")]
    scram: Option<String>,
    /// Listener of the client, which selects the chain
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    listener: String,
    #[command(flatten)]
    namespace: NamespaceOption,
    /// Log in with this client certificate (PEM), as if a broker had checked its key
    #[arg(long, value_name = "FILE", conflicts_with = "scram")]
    certificate: Option<PathBuf>,
    /// Use all changes that were committed before the login; needs a quorum
    #[arg(long)]
    linearizable: bool,
    /// Wait until the node has applied this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    min_revision: u64,
    /// Show the result of each authenticator; metrics leave the login out, but a wrong password is a guess
    #[arg(long)]
    explain: bool,
    /// Explain the login, and whether the client may publish to this topic; repeat for more
    #[arg(long, value_name = "TOPIC")]
    publish: Vec<String>,
    /// Explain the login, and whether the client may subscribe to this filter; repeat for more
    #[arg(long, value_name = "FILTER")]
    subscribe: Vec<String>,
}

pub(in crate::cli) async fn run(mut options: LoginOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let certificate = options
        .certificate
        .as_deref()
        .map(input::read_certificate_chain)
        .transpose()?;
    let reads_stdin = options.password_stdin || options.token_stdin;
    if certificate.is_some() && !reads_stdin {
        options.no_password = true;
    }
    let password = if options.no_password {
        Zeroizing::default()
    } else {
        input::password(reads_stdin)?
    };
    let client = global.connect().await?;
    // SCRAM proves the password without sending it.
    let sends_password = !options.no_password && options.scram.is_none();
    let consistency = if options.linearizable {
        Consistency::Linearizable
    } else {
        Consistency::Local
    };
    let mut accesses = accesses_to(Action::Publish, options.publish);
    accesses.extend(accesses_to(Action::Subscribe, options.subscribe));
    let request = AuthenticateRequest {
        accesses,
        namespace: options.namespace.checked(&client).await?,
        cert_pem: certificate.unwrap_or_default().into(),
        listener: options.listener,
        client_id: options.client_id,
        peer_host: options.address.map(|ip| ip.to_string()).unwrap_or_default(),
        username: options.username,
        password: sends_password.then(|| bytes::Bytes::copy_from_slice(password.as_bytes())),
        consistency: consistency.into(),
        min_revision: options.min_revision,
        ..AuthenticateRequest::default()
    };

    let accesses = request.accesses.clone();
    let sender = LoginSender {
        client,
        explains: options.explain || !accesses.is_empty(),
    };
    let outcome = match options.scram {
        Some(hash) => log_in_with_scram(&sender, &hash, request, password).await?,
        None => sender.send(request).await?,
    };
    if sender.explains {
        return show_explanation(outcome, &accesses, global);
    }
    let response = outcome.decision.unwrap_or_default();
    global.show(&response, result)?;
    Ok(exit_code(&response))
}

struct LoginSender {
    client: Client,
    explains: bool,
}

impl LoginSender {
    /// Without an explanation, the response has only the decision.
    async fn send(&self, request: AuthenticateRequest) -> anyhow::Result<ExplainResponse> {
        if self.explains {
            return Ok(self.client.login().explain(request).await?.into_inner());
        }
        Ok(ExplainResponse {
            decision: Some(self.client.login().authenticate(request).await?.into_inner()),
            ..ExplainResponse::default()
        })
    }
}

fn accesses_to(action: Action, topics: Vec<String>) -> Vec<Access> {
    let access = |topic| Access {
        action: action.into(),
        topic,
        ..Access::default()
    };
    topics.into_iter().map(access).collect()
}

fn show_explanation(
    explained: ExplainResponse,
    accesses: &[Access],
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    global.show(&explained, |explained| match explained.permissions.as_slice() {
        [] => explanation(explained),
        permissions => format!(
            "{}\n\n{}",
            explanation(explained),
            permission_table(accesses, permissions)
        ),
    })?;
    if !all_allowed(&explained.permissions) {
        return Ok(permissions_exit_code(&explained.permissions));
    }
    Ok(exit_code(&explained.decision.unwrap_or_default()))
}

async fn log_in_with_scram(
    sender: &LoginSender,
    hash: &str,
    request: AuthenticateRequest,
    password: Zeroizing<String>,
) -> anyhow::Result<ExplainResponse> {
    let hash = match hash {
        "sha512" => ScramHash::Sha512,
        _ => ScramHash::Sha256,
    };
    let scram = ScramClient::new(hash, &request.username, password).map_err(anyhow::Error::msg)?;
    let first = AuthenticateRequest {
        auth_method: hash.mechanism().to_owned(),
        auth_data: scram.first().into(),
        ..request
    };
    let outcome = sender.send(first.clone()).await?;
    let challenge = outcome.decision.clone().unwrap_or_default();
    if challenge.decision() != Decision::Continue {
        return Ok(outcome);
    }
    let proof = scram.prove(&challenge.auth_data).map_err(anyhow::Error::msg)?;
    let last = AuthenticateRequest {
        auth_data: proof.message.clone().into(),
        exchange: challenge.exchange,
        ..first
    };
    let outcome = sender.send(last).await?;
    let response = outcome.decision.clone().unwrap_or_default();
    if response.decision() == Decision::Allow && !proof.is_confirmed_by(&response.auth_data) {
        anyhow::bail!("the server allows the login, but its signature is wrong. Do not trust this server.");
    }
    Ok(outcome)
}

fn exit_code(response: &AuthenticateResponse) -> ExitCode {
    match response.decision() {
        Decision::Allow => ExitCode::SUCCESS,
        _ if is_decided(response) => ExitCode::from(DENIED),
        _ => ExitCode::from(UNDECIDED),
    }
}

pub(in crate::cli) fn permissions_exit_code(permissions: &[Permission]) -> ExitCode {
    if permissions.iter().any(|permission| is_failure(permission.reason())) {
        ExitCode::from(UNDECIDED)
    } else if all_allowed(permissions) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(DENIED)
    }
}

fn all_allowed(permissions: &[Permission]) -> bool {
    permissions
        .iter()
        .all(|permission| permission.decision() == Decision::Allow)
}

pub(in crate::cli) fn permission_table(accesses: &[Access], permissions: &[Permission]) -> String {
    let rows = accesses.iter().zip(permissions).map(|(access, permission)| {
        [
            access.action().as_str_name().to_ascii_lowercase(),
            access.topic.clone(),
            permission.decision().as_str_name().to_owned(),
            shown_reason(permission),
            decided_by(permission),
            permission.rule.clone(),
        ]
    });
    table(["ACTION", "TOPIC", "DECISION", "REASON", "DECIDED BY", "RULE"], rows)
        + &source_failure(permissions).unwrap_or_default()
}

/// A line about the first rule source that has failed.
fn source_failure(permissions: &[Permission]) -> Option<String> {
    let failed = permissions.iter().find(|permission| is_failure(permission.reason()))?;
    let name = &failed.source_name;
    let line = match failed.detail.as_str() {
        "" => format!("Not decided: see `portcullis authenticator status {name}`."),
        detail => format!("Not decided, because `{name}` has failed: {detail}."),
    };
    Some(format!("\n{}", printable(&line)))
}

/// A terminal shows only the reasons that say more than the next column.
fn shown_reason(permission: &Permission) -> String {
    let says_more = permission.source() == Source::UserStatus
        || permission.reason() == Reason::ClientUncertain
        || is_failure(permission.reason());
    if says_more || screen().stdout.is_none() {
        reason_name(permission.reason())
    } else {
        String::new()
    }
}

/// A terminal shows the name that the rule has on every page. Scripts keep the names of the API.
fn decided_by(permission: &Permission) -> String {
    if screen().stdout.is_some() && !permission.decided_by.is_empty() {
        return match permission.source_row {
            0 => permission.decided_by.clone(),
            row => format!("{}, row {row}", permission.decided_by),
        };
    }
    if permission.source() == Source::RuleSource {
        return match permission.source_row {
            0 => permission.source_name.clone(),
            row => format!("row {row} of {}", permission.source_name),
        };
    }
    let source = permission.source().as_str_name().to_ascii_lowercase().replace('_', " ");
    join(" of ", &[&source, &permission.source_name])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_and_undecided_logins_have_different_exit_codes() {
        for (decision, reason, code) in [
            (Decision::Allow, Reason::Unspecified, 0),
            (Decision::Deny, Reason::BadUsernameOrPassword, 1),
            (Decision::Deny, Reason::NoAuthenticator, 1),
            (Decision::Deny, Reason::BackendUnavailable, 2),
            (Decision::Deny, Reason::BackendTimeout, 2),
            (Decision::Continue, Reason::Unspecified, 2),
            (Decision::Unspecified, Reason::Unspecified, 2),
        ] {
            let response = AuthenticateResponse {
                decision: decision.into(),
                reason: reason.into(),
                ..AuthenticateResponse::default()
            };
            assert_eq!(exit_code(&response), ExitCode::from(code), "{reason:?}");
        }
    }
}
