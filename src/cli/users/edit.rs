//! `portcullis user create` and `update`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, ensure};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgAction, Args};
use pbjson_types::{FieldMask, Timestamp};
use portcullis_client::Client;
use portcullis_client::pb::v1::{
    AclRule, CreateUserRequest, GetAuthenticatorRequest, NewPassword, UpdateUserRequest, User,
};
use portcullis_server::admin::Twins;
use sha2::{Digest as _, Sha256};

use super::generated::LengthOption;
use super::list_edits::ListEdits;
use super::offers::{Changed, Offers, TwinOptions};
use super::shown::user_details;
use crate::cli::legacy::require_new_node;
use crate::cli::names::resolve_authenticator;
use crate::cli::options::{DatabaseOptions, GlobalOptions, IfRevision, NewPasswordOptions};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::rules::chain_rules::rule;
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::input;
use crate::cli::terminal::output::warn;

pub(super) const SCRAM_DATABASE: &str = "scram:built_in_database";

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  portcullis user create ann
  portcullis user create sensor-1 --generate --group sensors
  portcullis user create ann --scram --attribute region=east
  portcullis user create ann --hash-stdin --algorithm sha256 --salt 5f3a <hash
  portcullis user create ann --keys-stdin --authenticator scram <keys.json")]
#[command(mut_arg("password_length", |length| length.requires("generate").conflicts_with_all(["password_stdin", "certificate", "hash_stdin", "keys_stdin"])))]
pub(in crate::cli) struct NewUserOptions {
    /// User name, at most 512 bytes
    name: String,
    /// Also create the user in the SCRAM database (`--also-in scram:built_in_database`)
    #[arg(long)]
    scram: bool,
    /// Also create the user in this authenticator, with the same password; repeat for more
    #[arg(long, value_name = "ID")]
    also_in: Vec<String>,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
    /// Generate the password, and print it once
    #[arg(long, conflicts_with_all = ["password_stdin", "hash_stdin", "keys_stdin"])]
    generate: bool,
    #[command(flatten)]
    length: LengthOption,
    /// Admit only this certificate (PEM); for a certificate authenticator
    #[arg(long, value_name = "FILE", conflicts_with_all = ["generate", "password_stdin", "hash_stdin", "keys_stdin"])]
    certificate: Option<PathBuf>,
    /// Read a password hash from standard input
    #[arg(long, conflicts_with = "password_stdin")]
    hash_stdin: bool,
    /// Read SCRAM keys from standard input: JSON with `salt`, `stored_key`, `server_key` (base64) and `iterations`
    #[arg(long, conflicts_with_all = ["password_stdin", "hash_stdin"])]
    keys_stdin: bool,
    /// Salt of the password hash
    #[arg(long, requires = "hash_stdin", default_value = "", hide_default_value = true)]
    salt: String,
    /// Algorithm of the hash or keys: a name or a JSON object [default: as in the authenticator]
    #[arg(long, default_value = "", hide_default_value = true)]
    algorithm: String,
    /// Let the user do everything, without permission checks
    #[arg(long)]
    superuser: bool,
    /// Deny all logins of the user
    #[arg(long)]
    disabled: bool,
    /// Deny logins from this time on, such as 2030-01-31T00:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    expires_at: Option<Timestamp>,
    /// Deny logins with any other client ID
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Group whose rules apply; repeat for more, in order
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// Attribute that logins return to the broker; repeat for more
    #[arg(long = "attribute", value_name = "KEY=VALUE", value_parser = attribute)]
    attributes: Vec<(String, String)>,
    /// Permission such as 'allow publish sensors/#'; repeat for more
    #[arg(long = "rule", value_name = "RULE", value_parser = rule)]
    rules: Vec<AclRule>,
    #[command(flatten)]
    pub(super) database: DatabaseOptions,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  portcullis user update ann --ask-password
  portcullis user update ann --add-group sensors --remove-group trial
  portcullis user update ann --disabled true")]
pub(in crate::cli) struct UserChanges {
    /// User name
    name: String,
    #[command(flatten)]
    password: NewPasswordOptions,
    /// Let the user do everything, without permission checks
    #[arg(long, value_name = "true|false", action = ArgAction::Set)]
    superuser: Option<bool>,
    /// Deny all logins of the user
    #[arg(long, value_name = "true|false", action = ArgAction::Set)]
    disabled: Option<bool>,
    /// Deny logins from this time on, such as 2030-01-31T00:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    expires_at: Option<Timestamp>,
    /// Remove the expiry time
    #[arg(long, conflicts_with = "expires_at")]
    never_expires: bool,
    /// Deny logins with any other client ID
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Remove the user's own client ID
    #[arg(long, conflicts_with = "client_id")]
    any_client_id: bool,
    /// Replace all groups; repeat for more, in order
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// Remove the user from all groups
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,
    /// End a rotation now: the old password or certificate stops working
    #[arg(long)]
    end_overlap: bool,
    /// Replace all attributes; repeat for more
    #[arg(long = "attribute", value_name = "KEY=VALUE", value_parser = attribute)]
    attributes: Vec<(String, String)>,
    /// Remove all attributes
    #[arg(long, conflicts_with = "attributes")]
    no_attributes: bool,
    /// Replace all permissions with rules such as 'allow publish sensors/#'; repeat for more
    #[arg(long = "rule", value_name = "RULE", value_parser = rule)]
    rules: Vec<AclRule>,
    /// Remove all rules
    #[arg(long, conflicts_with = "rules")]
    no_rules: bool,
    #[command(flatten)]
    lists: ListEdits,
    #[command(flatten)]
    pub(super) database: DatabaseOptions,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    twins: TwinOptions,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    wait: Wait,
}

pub(super) async fn create(mut options: NewUserOptions, global: &GlobalOptions) -> anyhow::Result<User> {
    for id in &mut options.also_in {
        resolve_authenticator(global, &options.database.chain, id).await?;
    }
    let client = global.connect().await?;
    if !options.groups.is_empty() || options.generate {
        require_new_node(&client, "groups and generated passwords").await?;
    }
    Offers::new(&client, &options.database, global)
        .unless(options.confirmation.yes)
        .order(&mut options.groups)
        .await?;
    options.length.check_node(&client).await?;
    let needs_no_password = !options.names_password() && is_for_certificates(&client, &options.database).await;

    let request = CreateUserRequest {
        also_in: options.other_authenticators(),
        password: Some(NewPassword {
            algorithm: options.algorithm.clone(),
            ..options.password(needs_no_password)?
        }),
        user: Some(User {
            chain: options.database.chain,
            authenticator: options.database.authenticator,
            user_id: options.name,
            is_superuser: options.superuser,
            disabled: options.disabled,
            acl: options.rules,
            groups: options.groups,
            expires_at: options.expires_at,
            client_id: options.client_id.unwrap_or_default(),
            attributes: options.attributes.into_iter().collect(),
            ..User::default()
        }),
        request_id: global.request_id(),
    };
    let user = client.users().create(request).await?.into_inner();
    warn(&user.warnings);
    Ok(user)
}

async fn is_for_certificates(client: &Client, database: &DatabaseOptions) -> bool {
    if database.authenticator_id() == "certificate" {
        return true;
    }
    let request = GetAuthenticatorRequest {
        chain: database.chain.clone(),
        id: database.authenticator_id().to_owned(),
    };
    let found = client.authenticators().get(request).await;
    found.is_ok_and(|found| found.get_ref().mechanism == "certificate")
}

pub(super) async fn update(mut options: UserChanges, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let paths = options.changed_fields();
    ensure!(
        !paths.is_empty(),
        "nothing to change. See `portcullis user update --help`."
    );
    let password = options.password.read()?;
    let client = global.connect().await?;
    let offers = Offers::new(&client, &options.database, global).unless(options.confirmation.yes);
    let names = std::slice::from_ref(&options.name);
    let is_of_credential = |path: &String| matches!(path.as_str(), "password" | "old_password_until");
    let changed = if paths.iter().all(is_of_credential) {
        Changed::OnlyCredential
    } else {
        Changed::AnyField
    };
    offers.order(&mut options.groups).await?;
    options.lists.offer_first_place(&offers, names).await?;
    let twins = offers.twins(options.twins, names, changed).await?;

    let request = UpdateUserRequest {
        password: Some(NewPassword {
            password,
            ..NewPassword::default()
        }),
        user: Some(User {
            chain: options.database.chain,
            authenticator: options.database.authenticator,
            user_id: options.name,
            is_superuser: options.superuser.unwrap_or_default(),
            disabled: options.disabled.unwrap_or_default(),
            acl: options.rules,
            groups: options.groups,
            expires_at: options.expires_at,
            client_id: options.client_id.unwrap_or_default(),
            attributes: options.attributes.into_iter().collect(),
            ..User::default()
        }),
        update_mask: Some(FieldMask { paths }),
        if_revision: options.condition.if_revision,
        request_id: global.request_id(),
    };
    let user = options.lists.update(&client, request, twins).await?;
    options
        .wait
        .show(global, &user, user_details(&user), StoredChange::of_user(&user))
        .await
}

pub(super) async fn send_update(
    client: &Client,
    request: UpdateUserRequest,
    twins: Twins,
) -> Result<User, tonic::Status> {
    let response = match twins {
        Twins::Untouched => client.users().update(request).await?,
        Twins::Included => client.users().update_with_twins(request).await?,
    };
    Ok(response.into_inner())
}

impl NewUserOptions {
    fn other_authenticators(&self) -> Vec<String> {
        let mut ids = self.also_in.clone();
        let has_scram = self.database.authenticator_id() == SCRAM_DATABASE || ids.iter().any(|id| id == SCRAM_DATABASE);
        if self.scram && !has_scram {
            ids.push(SCRAM_DATABASE.to_owned());
        }
        ids
    }

    const fn names_password(&self) -> bool {
        self.generate || self.password_stdin || self.hash_stdin || self.keys_stdin
    }

    fn password(&self, needs_no_password: bool) -> anyhow::Result<NewPassword> {
        if self.generate || self.certificate.is_some() || needs_no_password {
            Ok(NewPassword {
                certificate_sha256: fingerprint(self.certificate.as_deref(), &self.name)?,
                ..self.length.request(self.generate)
            })
        } else if self.keys_stdin {
            scram_keys(&input::read_secret()?)
        } else if self.hash_stdin {
            Ok(NewPassword {
                password_hash: input::password_from_stdin()?.to_string(),
                salt: self.salt.clone(),
                ..NewPassword::default()
            })
        } else {
            new_password(self.password_stdin)
        }
    }
}

impl UserChanges {
    fn changed_fields(&self) -> Vec<String> {
        let fields = [
            ("password", self.password.is_given()),
            ("is_superuser", self.superuser.is_some()),
            ("disabled", self.disabled.is_some()),
            ("expires_at", self.expires_at.is_some() || self.never_expires),
            ("client_id", self.client_id.is_some() || self.any_client_id),
            (
                "attributes",
                !self.attributes.is_empty() || self.no_attributes || self.lists.edits_attributes(),
            ),
            (
                "acl",
                !self.rules.is_empty() || self.no_rules || self.lists.edits_rules(),
            ),
            (
                "groups",
                !self.groups.is_empty() || self.no_groups || self.lists.edits_groups(),
            ),
            ("old_password_until", self.end_overlap),
        ];
        let changed = fields.into_iter().filter(|(_, is_changed)| *is_changed);
        changed.map(|(field, _)| field.to_owned()).collect()
    }
}

/// Returns the SHA-256 hash of a certificate in hexadecimal, or an empty text if there is no file.
pub(super) fn fingerprint(certificate: Option<&Path>, name: &str) -> anyhow::Result<String> {
    let Some(file) = certificate else {
        return Ok(String::new());
    };
    let der = input::read_certificate(file)?;
    if !portcullis_backends::certificate_names_user(&der, name) {
        warn(&[format!(
            "the first certificate in the file does not name `{name}`, so it cannot log in as this user"
        )]);
    }
    Ok(hex::encode(Sha256::digest(der)))
}

pub(super) fn new_password(from_stdin: bool) -> anyhow::Result<NewPassword> {
    Ok(NewPassword {
        password: Some(input::new_password(from_stdin)?.to_string()),
        ..NewPassword::default()
    })
}

/// Parses SCRAM keys. The error does not repeat the text, because it is secret.
fn scram_keys(text: &str) -> anyhow::Result<NewPassword> {
    serde_json::from_str(text).map_err(|error| {
        anyhow!(
            "invalid SCRAM keys in line {}, column {}. \
             Give a JSON object with `salt`, `iterations`, `stored_key` and `server_key`.",
            error.line(),
            error.column()
        )
    })
}

pub(super) fn time(text: &str) -> Result<Timestamp, portcullis_model::text::TimeError> {
    let time: jiff::Timestamp = text.parse().or_else(|_| portcullis_model::text::parse_time(text))?;
    Ok(Timestamp {
        seconds: time.as_second(),
        nanos: time.subsec_nanosecond(),
    })
}

pub(super) fn attribute(text: &str) -> anyhow::Result<(String, String)> {
    let (key, value) = text.split_once('=').context("`=` is missing")?;
    ensure!(!key.is_empty(), "the key is missing");
    Ok((key.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    fn parse<T: Args + FromArgMatches>(options: &[&str]) -> Result<T, clap::Error> {
        let line = ["create", "ann"].iter().chain(options);
        T::from_arg_matches(&T::augment_args(Command::new("")).try_get_matches_from(line)?)
    }

    #[test]
    fn an_update_changes_only_the_given_fields() {
        let changed = |options: &[&str]| parse::<UserChanges>(options).unwrap().changed_fields();
        assert_eq!(changed(&[]), [""; 0]);
        assert_eq!(changed(&["--superuser", "false"]), ["is_superuser"]);
        assert_eq!(
            changed(&["--never-expires", "--no-attributes"]),
            ["expires_at", "attributes"]
        );
    }

    #[test]
    fn a_user_is_created_once_in_each_database() {
        let others = |options: &[&str]| parse::<NewUserOptions>(options).unwrap().other_authenticators();
        assert_eq!(others(&[]), [""; 0]);
        assert_eq!(others(&["--scram"]), [SCRAM_DATABASE]);
        assert_eq!(others(&["--scram", "--also-in", "b"]), ["b", SCRAM_DATABASE]);
        assert_eq!(others(&["--scram", "--also-in", SCRAM_DATABASE]), [SCRAM_DATABASE]);
        assert_eq!(others(&["--authenticator", SCRAM_DATABASE, "--scram"]), [""; 0]);
    }

    #[test]
    fn the_scram_database_is_named_once_in_a_namespace() {
        let mut options = parse::<NewUserOptions>(&["--scram", "--namespace", "acme"]).unwrap();
        options.database.authenticator = format!("{SCRAM_DATABASE}/acme");
        assert_eq!(options.other_authenticators(), [""; 0]);
    }

    #[test]
    fn standard_input_holds_a_password_or_a_hash_or_keys() {
        assert!(parse::<NewUserOptions>(&["--keys-stdin", "--algorithm", "sha512"]).is_ok());
        for both in [
            ["--keys-stdin", "--hash-stdin"],
            ["--keys-stdin", "--password-stdin"],
            ["--hash-stdin", "--password-stdin"],
        ] {
            assert!(parse::<NewUserOptions>(&both).is_err(), "{both:?}");
        }
    }

    #[test]
    fn invalid_scram_keys_are_not_repeated_in_errors() {
        let valid = r#"{"salt": "c2FsdA==", "iterations": 4096, "stored_key": "AAAA", "serverKey": "BBBB"}"#;
        let keys = scram_keys(valid).unwrap();
        assert_eq!(
            (keys.iterations, &*keys.stored_key, &*keys.server_key),
            (4096, "AAAA", "BBBB")
        );
        for invalid in ["", "hunter2", r#"{"hunter2": "x"}"#, r#"{"iterations": "hunter2"}"#] {
            let error = scram_keys(invalid).unwrap_err().to_string();
            assert!(error.contains("stored_key") && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn the_value_of_an_attribute_may_contain_the_separator() {
        assert_eq!(attribute("a=b=c").unwrap(), ("a".to_owned(), "b=c".to_owned()));
        assert!(attribute("a").is_err() && attribute("=b").is_err());
    }

    #[test]
    fn a_time_before_1970_is_kept() {
        let given = "1969-12-31T23:59:59.5Z";
        let sent = time(given).unwrap();
        let expected: jiff::Timestamp = given.parse().unwrap();
        assert_eq!(jiff::Timestamp::new(sent.seconds, sent.nanos).unwrap(), expected);
    }
}
