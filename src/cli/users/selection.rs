//! The options that choose users, for `user list` and `user bulk`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::{ArgAction, Args};
use portcullis_client::Client;
use portcullis_client::pb::v1::{ListUsersRequest, ListUsersResponse, User};
use portcullis_server::admin::BATCH_USERS;

use super::edit::attribute;
use super::name_lists::{ListedName, read_name_file, warn_of_unknown_names};
use crate::cli::legacy::require_new_node;
use crate::cli::options::{DatabaseOptions, duration};
use crate::cli::terminal::output::{count, note, warn};

/// A user must pass all filters.
#[derive(Args, Debug)]
#[command(next_help_heading = "Which users")]
pub(super) struct UserFilter {
    /// Only the members of this group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Only users with this attribute; repeat for more
    #[arg(long = "attribute", value_name = "KEY=VALUE", value_parser = attribute)]
    attributes: Vec<(String, String)>,
    /// Only names that begin with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Only names that contain this text
    #[arg(long, value_name = "TEXT")]
    contains: Option<String>,
    /// Only users without a login for this long, such as 90d
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    unused_for: Option<Duration>,
    /// Only users that still need their old password or certificate
    #[arg(long)]
    old_password: bool,
    /// Only superusers (true) or only other users (false)
    #[arg(long, value_name = "true|false", action = ArgAction::Set)]
    superuser: Option<bool>,
    /// Only the names in this file, one per line; `-` reads standard input
    #[arg(long, value_name = "FILE")]
    pub(super) names: Option<PathBuf>,
}

impl UserFilter {
    pub(super) fn is_given(&self) -> bool {
        self.is_given_besides_names() || self.names.is_some()
    }

    fn is_given_besides_names(&self) -> bool {
        let texts = [&self.group, &self.prefix, &self.contains];
        texts.into_iter().flatten().any(|text| !text.is_empty())
            || !self.attributes.is_empty()
            || self.superuser.is_some()
            || self.reads_last_login()
    }

    pub(super) const fn reads_last_login(&self) -> bool {
        self.unused_for.is_some() || self.old_password
    }

    /// An unset variable of a script must not choose more users than its author meant.
    pub(super) fn refuse_empty_values(&self) -> anyhow::Result<()> {
        for (option, value) in [
            ("group", &self.group),
            ("prefix", &self.prefix),
            ("contains", &self.contains),
        ] {
            ensure!(value.as_deref() != Some(""), "--{option} is empty");
        }
        Ok(())
    }

    /// The request for the first page, without the names.
    async fn request(&self, client: &Client, database: &DatabaseOptions) -> anyhow::Result<ListUsersRequest> {
        let group = self.group.clone().unwrap_or_default();
        if self.reads_last_login() || !group.is_empty() {
            require_new_node(client, "this filter").await?;
        }
        let request = ListUsersRequest {
            chain: database.chain.clone(),
            authenticator: database.authenticator.clone(),
            group,
            attributes: self.attributes.iter().cloned().collect(),
            prefix: self.prefix.clone().unwrap_or_default(),
            contains: self.contains.clone().unwrap_or_default(),
            unused_for: self.unused_for.map(Into::into),
            uses_old_password: self.old_password,
            is_superuser: self.superuser,
            page_size: i32::try_from(BATCH_USERS)?,
            ..ListUsersRequest::default()
        };
        ensure!(
            request.attributes.len() == self.attributes.len(),
            "--attribute has the same key twice, but a user has one value for it"
        );
        Ok(request)
    }

    /// Reads one page, without regard to `--names`.
    pub(super) async fn page(
        &self,
        client: &Client,
        database: &DatabaseOptions,
        page_size: i32,
        page_token: String,
    ) -> anyhow::Result<ListUsersResponse> {
        let request = ListUsersRequest {
            page_size,
            page_token,
            ..self.request(client, database).await?
        };
        read_page(client, &request).await
    }

    /// Passes on every user that is chosen, in the order of the names.
    pub(super) async fn visit(
        &self,
        client: &Client,
        database: &DatabaseOptions,
        mut visit: impl FnMut(User),
    ) -> anyhow::Result<ListMisses> {
        let mut request = self.request(client, database).await?;
        let Some(file) = &self.names else {
            visit_pages(client, request, &mut visit).await?;
            return Ok(ListMisses::default());
        };
        let mut listed = read_name_file(file)?;
        let mut unknown: BTreeSet<_> = listed.iter().map(|listed| listed.name.clone()).collect();
        let names = Vec::from_iter(unknown.iter().cloned());
        let mut filtered_out = 0;
        for batch in names.chunks(BATCH_USERS) {
            request.user_ids = batch.to_vec();
            let mut choose = |user: User| {
                unknown.remove(&user.user_id);
                visit(user);
            };
            visit_pages(client, request.clone(), &mut choose).await?;
            if self.is_given_besides_names() {
                let unfiltered = ListUsersRequest {
                    chain: request.chain.clone(),
                    authenticator: request.authenticator.clone(),
                    page_size: request.page_size,
                    user_ids: batch.to_vec(),
                    ..ListUsersRequest::default()
                };
                let mut leave_out = |user: User| filtered_out += u64::from(unknown.remove(&user.user_id));
                visit_pages(client, unfiltered, &mut leave_out).await?;
            }
        }
        if filtered_out > 0 {
            note(&format!(
                "The other filters leave out {} of the list.",
                count(filtered_out, "user")
            ));
        }
        listed.retain(|listed| unknown.contains(&listed.name));
        warn_of_unknown_names(&listed);
        Ok(ListMisses {
            unknown: listed,
            is_whole_list: unknown.len() == names.len(),
        })
    }
}

/// The lines of `--names` that have found no user.
#[derive(Default)]
pub(super) struct ListMisses {
    pub(super) unknown: Vec<ListedName>,
    pub(super) is_whole_list: bool,
}

async fn visit_pages(
    client: &Client,
    mut request: ListUsersRequest,
    visit: &mut impl FnMut(User),
) -> anyhow::Result<()> {
    loop {
        let page = read_page(client, &request).await?;
        page.users.into_iter().for_each(&mut *visit);
        if page.next_page_token.is_empty() {
            return Ok(());
        }
        request.page_token = page.next_page_token;
    }
}

/// An older node ignores the attributes and the names, so they are checked here again. The names of the request are sorted.
async fn read_page(client: &Client, request: &ListUsersRequest) -> anyhow::Result<ListUsersResponse> {
    let mut service = client.users().max_decoding_message_size(usize::MAX);
    let mut page = service.list(request.clone()).await?.into_inner();
    warn(&page.warnings);
    let listed = page.users.len();
    page.users.retain(|user| {
        let mut attributes = request.attributes.iter();
        attributes.all(|(name, value)| user.attributes.get(name) == Some(value))
            && (request.user_ids.is_empty() || request.user_ids.binary_search(&user.user_id).is_ok())
    });
    if page.users.len() < listed {
        page.total_size = 0;
    }
    Ok(page)
}
