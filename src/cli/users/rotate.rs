//! `portcullis user rotate`

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use portcullis_client::pb::v1::rotate_user_request::Keep;
use portcullis_client::pb::v1::{NewPassword, RotateUserRequest};
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::Twins;

use super::edit::{SCRAM_DATABASE, fingerprint, new_password};
use super::generated::LengthOption;
use super::offers::{Changed, Offers, TwinOptions};
use super::shown::user_details;
use crate::cli::names::resolve_authenticator;
use crate::cli::options::{DatabaseOptions, GlobalOptions, IfRevision, one_of};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::confirmation::Confirmation;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  portcullis user rotate sensor-1 --generate --overlap 7d
  portcullis user rotate stolen-1 --generate --overlap 0s --wait

`portcullis user bulk rotate` rotates a whole group.")]
#[command(mut_arg("password_length", |length| length.requires("generate").conflicts_with_all(["password_stdin", "certificate"])))]
pub(in crate::cli) struct RotateOptions {
    /// User name
    name: String,
    /// How long the old one still works; 0s also revokes connected clients
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    overlap: Duration,
    /// Generate the password, and print it once
    #[arg(long)]
    generate: bool,
    #[command(flatten)]
    length: LengthOption,
    /// Read the password from standard input
    #[arg(long, conflicts_with = "generate")]
    password_stdin: bool,
    /// Pin this certificate (PEM); for a certificate authenticator
    #[arg(long, value_name = "FILE", conflicts_with_all = ["generate", "password_stdin"])]
    certificate: Option<PathBuf>,
    /// If an overlap is still running: which of its passwords stays valid
    #[arg(long, value_parser = one_of(["current", "old"], Keep::from_str_name))]
    keep: Option<Keep>,
    /// Also rotate the user of this name in the SCRAM database
    #[arg(long)]
    scram: bool,
    /// Also rotate it in this authenticator; repeat for more
    #[arg(long, value_name = "ID")]
    also_in: Vec<String>,
    #[command(flatten)]
    pub(super) database: DatabaseOptions,
    #[command(flatten)]
    twins: TwinOptions,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    wait: Wait,
}

pub(super) async fn run(mut options: RotateOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    ensure!(
        options.certificate.is_some() || options.database.authenticator_id() != "certificate",
        "give the new certificate with --certificate"
    );
    let password = if options.generate || options.certificate.is_some() {
        NewPassword {
            certificate_sha256: fingerprint(options.certificate.as_deref(), &options.name)?,
            ..options.length.request(options.generate)
        }
    } else {
        new_password(options.password_stdin)?
    };
    for id in &mut options.also_in {
        resolve_authenticator(global, &options.database.chain, id).await?;
    }
    let has_scram = names_scram_database(&options.database, &options.also_in);
    if options.scram && !has_scram {
        options.also_in.push(SCRAM_DATABASE.to_owned());
    }

    let client = global.connect().await?;
    options.length.check_node(&client).await?;
    let offers =
        Offers::new(&client, &options.database, global).unless(options.confirmation.yes || !options.also_in.is_empty());
    let names = std::slice::from_ref(&options.name);
    let twins = offers.twins(options.twins, names, Changed::OnlyCredential).await?;
    let request = RotateUserRequest {
        chain: options.database.chain,
        authenticator: options.database.authenticator,
        namespace: String::new(),
        user_id: options.name,
        password: Some(password),
        overlap: Some(options.overlap.into()),
        also_in: options.also_in,
        keep: options.keep.unwrap_or_default().into(),
        if_revision: options.condition.if_revision,
        request_id: global.request_id(),
    };
    let response = match twins {
        Twins::Untouched => client.users().rotate(request).await?,
        Twins::Included => client.users().rotate_with_twins(request).await?,
    };
    let user = response.into_inner();
    options
        .wait
        .show(global, &user, user_details(&user), StoredChange::of_user(&user))
        .await
}

fn names_scram_database(database: &DatabaseOptions, also_in: &[String]) -> bool {
    database.authenticator_id() == SCRAM_DATABASE || also_in.iter().any(|id| id == SCRAM_DATABASE)
}

#[cfg(test)]
mod tests {
    use super::{DatabaseOptions, SCRAM_DATABASE, names_scram_database};

    #[test]
    fn an_id_that_only_begins_like_the_scram_database_is_another_one() {
        for (suffix, expected) in [("", true), ("/acme", true), ("_512", false), ("_512/acme", false)] {
            let database = DatabaseOptions {
                chain: String::new(),
                authenticator: format!("{SCRAM_DATABASE}{suffix}"),
                namespace: Default::default(),
            };
            assert_eq!(names_scram_database(&database, &[]), expected, "{suffix}");
            assert!(names_scram_database(&database, &[SCRAM_DATABASE.to_owned()]));
        }
    }
}
