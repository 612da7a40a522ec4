//! `portcullis login`

use std::process::ExitCode;

use clap::Args;
use zeroize::Zeroizing;

use super::input;
use super::options::GlobalOptions;
use super::output::{fields, list, pairs, span, table, time, yes_no};
use crate::hash::{ScramClient, ScramHash};
use crate::wire::Client;
use crate::wire::pb::v1::{
    Access, Action, AuthenticateRequest, AuthenticateResponse, Consistency, Decision, ExplainResponse, Permission,
    Reason, Step,
};

/// Exit codes of `portcullis login`.
const DENIED: u8 = 1;
pub(super) const UNDECIDED: u8 = 2;

#[derive(Args, Debug)]
#[command(after_help = "\
Exit codes: 0 allowed, 1 denied, 2 not decided

Examples:
  portcullis login --username ann
  portcullis login --username ann --explain
  portcullis login --username ann --scram sha256 --password-stdin <password.txt")]
pub(super) struct LoginOptions {
    /// User name of the client
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    username: String,
    /// MQTT client ID
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    client_id: String,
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
    #[arg(long, value_name = "HASH", value_parser = ["sha256", "sha512"], conflicts_with_all = ["no_password", "explain"])]
    scram: Option<String>,
    /// Listener of the client, which selects the chain
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    listener: String,
    /// Use all changes that were committed before the login; needs a quorum
    #[arg(long)]
    linearizable: bool,
    /// Wait until the node has applied this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    min_revision: u64,
    /// Show the result of each authenticator; the login is not counted
    #[arg(long)]
    explain: bool,
    /// Also explain whether the client may publish to this topic; repeat for more
    #[arg(long, value_name = "TOPIC", requires = "explain")]
    publish: Vec<String>,
    /// Also explain whether the client may subscribe to this filter; repeat for more
    #[arg(long, value_name = "FILTER", requires = "explain")]
    subscribe: Vec<String>,
}

pub(super) async fn run(options: LoginOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let password = if options.no_password {
        Zeroizing::default()
    } else {
        input::password(options.password_stdin || options.token_stdin, false)?
    };
    let client = global.connect().await?;
    // SCRAM proves the password without sending it.
    let sends_password = !options.no_password && options.scram.is_none();
    let consistency = match options.linearizable {
        true => Consistency::Linearizable,
        false => Consistency::Local,
    };
    let mut accesses = Vec::new();
    for (action, topics) in [
        (Action::Publish, options.publish),
        (Action::Subscribe, options.subscribe),
    ] {
        accesses.extend(topics.into_iter().map(|topic| Access {
            action: action.into(),
            topic,
            ..Access::default()
        }));
    }
    let request = AuthenticateRequest {
        accesses: accesses.clone(),
        listener: options.listener,
        client_id: options.client_id,
        username: options.username,
        password: sends_password.then(|| bytes::Bytes::copy_from_slice(password.as_bytes())),
        consistency: consistency.into(),
        min_revision: options.min_revision,
        ..AuthenticateRequest::default()
    };
    if options.explain {
        let explained = client.login().explain(request).await?.into_inner();
        global.show(&explained, |explained| match explained.permissions.as_slice() {
            [] => explanation(explained),
            permissions => format!(
                "{}\n\n{}",
                explanation(explained),
                permission_table(&accesses, permissions)
            ),
        })?;
        if !all_allowed(&explained.permissions) {
            return Ok(ExitCode::from(DENIED));
        }
        return Ok(exit_code(&explained.decision.unwrap_or_default()));
    }
    let response = match options.scram {
        Some(hash) => log_in_with_scram(&client, &hash, request, password).await?,
        None => client.login().authenticate(request).await?.into_inner(),
    };
    global.show(&response, result)?;
    Ok(exit_code(&response))
}

async fn log_in_with_scram(
    client: &Client,
    hash: &str,
    request: AuthenticateRequest,
    password: Zeroizing<String>,
) -> anyhow::Result<AuthenticateResponse> {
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
    let challenge = client.login().authenticate(first.clone()).await?.into_inner();
    if challenge.decision() != Decision::Continue {
        return Ok(challenge);
    }
    let proof = scram.prove(&challenge.auth_data).map_err(anyhow::Error::msg)?;
    let last = AuthenticateRequest {
        auth_data: proof.message.clone().into(),
        exchange: challenge.exchange,
        ..first
    };
    let response = client.login().authenticate(last).await?.into_inner();
    if response.decision() == Decision::Allow && !proof.is_confirmed_by(&response.auth_data) {
        anyhow::bail!("the server allows the login, but its signature is wrong. Do not trust this server.");
    }
    Ok(response)
}

fn exit_code(response: &AuthenticateResponse) -> ExitCode {
    match response.decision() {
        Decision::Allow => ExitCode::SUCCESS,
        Decision::Deny => ExitCode::from(DENIED),
        Decision::Continue | Decision::Unspecified => ExitCode::from(UNDECIDED),
    }
}

fn result(response: &AuthenticateResponse) -> String {
    if let Some(error) = &response.error {
        return fields([
            ("decision", "none".to_owned()),
            ("reason", reason_name(error.reason())),
            ("error", error.message.clone()),
            ("node", response.node.clone()),
        ]);
    }
    fields([
        ("decision", response.decision().as_str_name().to_owned()),
        ("reason", reason_name(response.reason())),
        ("authenticator", response.authenticator.clone()),
        ("superuser", yes_no(response.is_superuser)),
        ("attributes", pairs(&response.client_attrs)),
        ("client id", response.client_id_override.clone()),
        ("expires", time(response.expire_at.as_ref())),
        ("rules", response.acl.len().to_string()),
        ("node", response.node.clone()),
        ("revision", response.revision.to_string()),
        ("staleness", span(response.staleness.as_ref())),
    ])
}

/// Formats what each authenticator did, then the result.
fn explanation(explained: &ExplainResponse) -> String {
    let steps = list::<Step>(
        &[
            ("AUTHENTICATOR", |step| step.authenticator.clone()),
            ("VERDICT", |step| step.verdict().as_str_name().to_owned()),
            ("REASON", |step| reason_name(step.reason())),
            ("TOOK", |step| span(step.took.as_ref())),
            ("QUEUE", |step| span(step.queued.as_ref())),
            ("BACKEND", |step| span(step.backend.as_ref())),
            ("HASHING", |step| span(step.hashing.as_ref())),
        ],
        &explained.steps,
    );
    let with_detail = explained.steps.iter().filter(|step| !step.detail.is_empty());
    let details: Vec<_> = with_detail
        .map(|step| [step.authenticator.clone(), step.detail.clone()])
        .collect();
    let details = match details.as_slice() {
        [] => String::new(),
        _ => format!("\n\n{}", table(["AUTHENTICATOR", "DETAIL"], details)),
    };
    let decision = explained.decision.clone().unwrap_or_default();
    format!("{steps}{details}\n\n{}", result(&decision))
}

pub(super) fn all_allowed(permissions: &[Permission]) -> bool {
    permissions
        .iter()
        .all(|permission| permission.decision() == Decision::Allow)
}

pub(super) fn permission_table(accesses: &[Access], permissions: &[Permission]) -> String {
    let rows = accesses.iter().zip(permissions).map(|(access, permission)| {
        [
            access.action().as_str_name().to_ascii_lowercase(),
            access.topic.clone(),
            permission.decision().as_str_name().to_owned(),
            reason_name(permission.reason()),
            permission.source().as_str_name().to_ascii_lowercase().replace('_', " "),
            permission.rule.clone(),
        ]
    });
    table(["ACTION", "TOPIC", "DECISION", "REASON", "DECIDED BY", "RULE"], rows)
}

/// Formats a reason, or nothing if there is none.
pub(super) fn reason_name(reason: Reason) -> String {
    match reason {
        Reason::Unspecified => String::new(),
        _ => reason.as_str_name().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::pb::v1::{Undecided, Verdict};

    #[test]
    fn an_explanation_shows_the_detail_of_each_step_and_why_there_is_no_decision() {
        let step = Step {
            authenticator: "users".into(),
            verdict: Verdict::Failed.into(),
            reason: Reason::Overloaded.into(),
            detail: "No free connection.".into(),
            ..Step::default()
        };
        let error = Undecided {
            reason: Reason::Overloaded.into(),
            message: "too many logins".into(),
            ..Undecided::default()
        };
        let text = explanation(&ExplainResponse {
            decision: Some(AuthenticateResponse {
                error: Some(error),
                ..AuthenticateResponse::default()
            }),
            steps: vec![step],
            permissions: Vec::new(),
        });
        for end in ["No free connection.", "too many logins"] {
            assert!(text.lines().any(|line| line.trim().ends_with(end)), "{end}: {text}");
        }
    }

    #[test]
    fn denied_and_undecided_logins_have_different_exit_codes() {
        for (decision, code) in [
            (Decision::Allow, 0),
            (Decision::Deny, 1),
            (Decision::Continue, 2),
            (Decision::Unspecified, 2),
        ] {
            let response = AuthenticateResponse {
                decision: decision.into(),
                ..AuthenticateResponse::default()
            };
            assert_eq!(exit_code(&response), ExitCode::from(code));
        }
    }
}
