//! The commands that an operator runs at the centre.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use pbjson_types::FieldMask;
use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_server::words::{FORGOTTEN_MACHINE, site_scope};

use super::shown::{deleted_site, site_details, site_list, site_with_token};
use crate::cli::options::{GlobalOptions, IfRevision, MAX_PAGE_SIZE, duration};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::output::{count, note, span, warn};

/// The first call at a node reads all its users.
const INDEX_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args, Debug)]
pub(in crate::cli) struct TermOptions {
    /// The chain that the site copies; a new site has global
    #[arg(long)]
    chain: Option<String>,
    /// Only the users of this tenant; the brokers of the site are limited to it
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Only the members of this group; can be repeated
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// Send the secrets of this authenticator; can be repeated
    #[arg(long, value_name = "ID")]
    secrets_of: Vec<String>,
    /// How long the site decides while it is offline; a new site has 30d
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_offline: Option<Duration>,
}

impl TermOptions {
    fn given_fields(&self) -> Vec<String> {
        let fields = [
            ("chain", self.chain.is_some()),
            ("namespace", self.namespace.is_some()),
            ("groups", !self.group.is_empty()),
            ("secrets_of", !self.secrets_of.is_empty()),
            ("max_offline", self.max_offline.is_some()),
        ];
        let given = fields.into_iter().filter(|(_, is_given)| *is_given);
        given.map(|(field, _)| field.to_owned()).collect()
    }

    fn into_site(self, name: String) -> pb::Site {
        let cleared = |names: Vec<String>| if names == [""] { Vec::new() } else { names };
        pb::Site {
            name,
            chain: self.chain.unwrap_or_default(),
            namespace: self.namespace.unwrap_or_default(),
            groups: cleared(self.group),
            secrets_of: cleared(self.secrets_of),
            max_offline: self.max_offline.map(Into::into),
            ..pb::Site::default()
        }
    }

    fn removes_limit(&self) -> bool {
        self.namespace.as_deref() == Some("") || self.group == [""]
    }
}

pub(super) async fn list_all(contains: String, global: &GlobalOptions) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let mut all = pb::ListSitesResponse::default();
    loop {
        let request = pb::ListSitesRequest {
            contains: contains.clone(),
            page_size: MAX_PAGE_SIZE,
            page_token: all.next_page_token,
        };
        let page = client.sites().list(request).await?.into_inner();
        all.sites.extend(page.sites);
        all.counts = page.counts;
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    global.show(&all, site_list)?;
    if all.counts.is_empty() {
        let is_site = client.sites().get_copy(pb::GetCopyRequest {}).await.is_ok();
        note(if is_site {
            "This cluster is itself a site. `portcullis site get` shows its copy."
        } else {
            "There is no site. See `portcullis site create --help`."
        });
    }
    Ok(())
}

async fn read(client: &Client, name: String) -> anyhow::Result<pb::Site> {
    Ok(client.sites().get(pb::GetSiteRequest { name }).await?.into_inner())
}

pub(super) async fn get(name: String, global: &GlobalOptions) -> anyhow::Result<()> {
    let site = read(&global.connect_with_timeout(INDEX_TIMEOUT).await?, name).await?;
    global.show(&site, site_details)?;
    warn(&site.warnings);
    Ok(())
}

pub(super) async fn create(name: String, terms: TermOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    // An unset variable of a script must not send all users to a site.
    ensure!(
        !terms.removes_limit(),
        "--namespace or --group is empty: for a site with all users, leave it out"
    );
    let request = pb::CreateSiteRequest {
        site: Some(terms.into_site(name)),
    };
    let created = global.connect().await?.sites().create(request).await?.into_inner();
    global.show(&created, site_with_token)?;
    warn(created.site.iter().flat_map(|site| &site.warnings));
    Ok(())
}

pub(super) async fn update(
    name: String,
    terms: TermOptions,
    condition: IfRevision,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    if terms.removes_limit() {
        confirmation.accept(&[format!(
            "This removes a limit of `{name}`, so it can get the password hashes of more users."
        )])?;
    }
    let paths = terms.given_fields();
    let request = pb::UpdateSiteRequest {
        site: Some(terms.into_site(name)),
        update_mask: Some(FieldMask { paths }),
        if_revision: condition.if_revision,
    };
    let site = global.connect().await?.sites().update(request).await?.into_inner();
    global.show(&site, site_details)?;
    warn(&site.warnings);
    Ok(())
}

pub(super) async fn rotate(name: String, overlap: Duration, global: &GlobalOptions) -> anyhow::Result<()> {
    let request = pb::RotateSiteRequest {
        name,
        overlap: Some(overlap.into()),
    };
    let rotated = global.connect().await?.sites().rotate(request).await?.into_inner();
    global.show(&rotated, site_with_token)?;
    let old_token = if overlap.is_zero() {
        "An earlier token no longer works.".to_owned()
    } else {
        format!("An earlier token works for another {}.", span(Some(&overlap.into())))
    };
    note(&format!(
        "\n{old_token} Run `portcullis site follow` at the site with this one."
    ));
    Ok(())
}

pub(super) async fn delete(
    name: String,
    condition: IfRevision,
    confirmation: Confirmation,
    wait: Wait,
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    let client = global.connect_with_timeout(INDEX_TIMEOUT).await?;
    if confirmation.will_ask() {
        let site = read(&client, name.clone()).await?;
        let users = count(site.users(), "user");
        confirmation.accept(&[format!(
            "At its next contact, `{name}` erases its copy with {users} ({}), and then admits no client.",
            site_scope(&site)
        )])?;
    }
    let request = pb::DeleteSiteRequest {
        name,
        if_revision: condition.if_revision,
    };
    let mut sites = client.sites().max_decoding_message_size(usize::MAX);
    let deleted = sites.delete(request).await?.into_inner();
    let text = deleted_site(&deleted);
    let change = StoredChange {
        revision: deleted.revision,
        ..StoredChange::default()
    };
    wait.show(global, &deleted, text, change).await
}

pub(super) async fn forget(
    name: String,
    machine: String,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    if confirmation.will_ask() {
        confirmation.accept(&[FORGOTTEN_MACHINE.to_owned()])?;
    }
    let text = format!("Forgot the machine {machine} of `{name}`");
    let request = pb::ForgetMachineRequest { name, machine };
    let forgotten = global.connect().await?.sites().forget_machine(request).await?;
    global.show(forgotten.get_ref(), |forgotten| {
        format!("{text} (revision {})", forgotten.revision)
    })
}

pub(super) async fn accept_restore(
    name: Option<String>,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    ensure!(
        name.as_deref() != Some(""),
        "the name is empty: for all sites, use --all"
    );
    let who = name.as_ref().map_or("Each site".to_owned(), |name| format!("`{name}`"));
    if confirmation.will_ask() {
        confirmation.accept(&[format!(
            "{who} will lose the bans, deletions and new passwords that this cluster has lost in its restore."
        )])?;
    }
    let request = pb::AcceptRestoreRequest {
        name: name.unwrap_or_default(),
    };
    let accepted = global.connect().await?.sites().accept_restore(request).await?;
    global.show(accepted.get_ref(), |accepted| {
        format!(
            "{who} takes the state of this cluster at its next contact (revision {})",
            accepted.revision
        )
    })
}
