//! The commands that an operator runs at a site.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use portcullis_client::pb::v1 as pb;
use portcullis_model::text::PemKind;

use super::shown::copy_details;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::input::{read_key, read_pem};
use crate::cli::terminal::output::warn;

/// The site asks its centre first, and waits half a minute each for the handshake and the answer.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(70);

#[derive(Args, Debug)]
pub(in crate::cli) struct FollowOptions {
    /// The gRPC addresses of the centre's nodes, or of its load balancer
    #[arg(value_name = "URL", required = true, value_delimiter = ',')]
    centre: Vec<String>,
    /// File with the token from `portcullis site create`
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// CA certificate of the centre [default: those of the system]
    #[arg(long, value_name = "FILE")]
    centre_ca: Option<PathBuf>,
    /// Client certificate, if the centre demands one
    #[arg(long, value_name = "FILE", requires = "centre_key")]
    centre_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "centre_cert")]
    centre_key: Option<PathBuf>,
    /// Let the copy replace this cluster's own chain with its users, or a newer copy
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(super) async fn follow(options: FollowOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let pem = |file: Option<PathBuf>, kind| file.map_or(Ok(String::new()), |file| read_pem(&file, kind));
    let request = pb::FollowRequest {
        endpoints: options.centre,
        token: read_key(&options.token_file)?,
        ca_pem: pem(options.centre_ca, PemKind::Certificates)?,
        cert_pem: pem(options.centre_cert, PemKind::Certificates)?,
        key_pem: pem(options.centre_key, PemKind::PrivateKey)?,
        replace: options.replace,
    };
    if options.replace && options.confirmation.will_ask() {
        let warning =
            "This deletes the authenticators, users and rules that this cluster has in the chain of the site.";
        options.confirmation.accept(&[warning.to_owned()])?;
    }
    let client = global.connect_with_timeout(FOLLOW_TIMEOUT).await?;
    let copy = client.sites().follow(request).await?.into_inner();
    global.show(&copy, |copy| {
        let name = copy.site.as_ref().map_or("", |site| &site.name);
        let next = if copy.age.is_some() {
            "Its copy stays in force until the next one is complete."
        } else {
            "It decides no login until its first copy is complete."
        };
        format!("This cluster follows its centre as the site `{name}`. {next} `portcullis status` shows how far it is.")
    })?;
    warn(&copy.warnings);
    Ok(())
}

pub(super) async fn get(global: &GlobalOptions) -> anyhow::Result<()> {
    let copy = match global.connect().await?.sites().get_copy(pb::GetCopyRequest {}).await {
        Err(status) if status.code() == tonic::Code::NotFound => {
            bail!("this cluster follows no centre: name one of the sites that `portcullis site list` shows")
        }
        result => result?.into_inner(),
    };
    global.show(&copy, copy_details)?;
    warn(&copy.warnings);
    Ok(())
}

pub(super) async fn unfollow(
    lift_limits: bool,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    if confirmation.will_ask() {
        let warning = "No ban or deletion of the centre reaches this cluster any more, and its copy never expires.";
        let mut warnings = vec![warning.to_owned()];
        if lift_limits {
            let warning = "Listeners fall back to `global`, and clients of other tenants or groups can get in.";
            warnings.push(warning.to_owned());
        }
        confirmation.accept(&warnings)?;
    }
    let request = pb::UnfollowRequest { lift_limits };
    let ended = global.connect().await?.sites().unfollow(request).await?.into_inner();
    global.show(&ended, |ended| {
        let lifted = if lift_limits {
            " has none of the limits of a site,"
        } else {
            ""
        };
        format!(
            "This cluster follows no centre any more,{lifted} and can change all its chains (revision {})",
            ended.revision
        )
    })?;
    warn(&ended.warnings);
    Ok(())
}
