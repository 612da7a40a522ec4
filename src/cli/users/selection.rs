//! The options that choose users, for `user list` and `user bulk`.

use std::collections::BTreeSet;
use std::io;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{ArgAction, Args};
use portcullis_client::Client;
use portcullis_client::pb::v1::{ListUsersRequest, ListUsersResponse, User};
use portcullis_model::text::{lines, read_text_file};
use portcullis_server::admin::BATCH_USERS;

use super::edit::attribute;
use crate::cli::input::read_input;
use crate::cli::options::{DatabaseOptions, duration, require_new_node};
use crate::cli::output::{count, note, warn};

/// These limit a list of names, so that a wrong file does not fill the memory.
const MAX_NAMES: usize = 1_000_000;
pub(super) const MAX_LIST_BYTES: usize = 256 << 20;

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
    ) -> anyhow::Result<()> {
        let mut request = self.request(client, database).await?;
        let Some(file) = &self.names else {
            return visit_pages(client, request, &mut visit).await;
        };
        let names: BTreeSet<_> = read_name_file(file)?.into_iter().collect();
        let names = Vec::from_iter(names);
        let mut found = 0;
        for batch in names.chunks(BATCH_USERS) {
            request.user_ids = batch.to_vec();
            let mut count_and_visit = |user| {
                found += 1;
                visit(user);
            };
            visit_pages(client, request.clone(), &mut count_and_visit).await?;
        }
        // The file can be a wrong one with passwords, so the warning quotes no line.
        if found < names.len() && !self.is_given_besides_names() {
            let listed = count(names.len() as u64, "name");
            note(&format!(
                "warning: the list has {listed}; {} of them found no user",
                names.len() - found
            ));
        }
        Ok(())
    }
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

fn read_name_file(file: &Path) -> anyhow::Result<Vec<String>> {
    if file == Path::new("-") {
        return read_names(io::stdin());
    }
    let source = format!("`{}`", file.display());
    let text = read_text_file(file, MAX_LIST_BYTES).with_context(|| format!("cannot read {source}"))?;
    names_in(&text, &source)
}

pub(super) fn read_names(input: impl Read) -> anyhow::Result<Vec<String>> {
    names_in(&read_input(input, MAX_LIST_BYTES)?, "standard input")
}

/// Reads a name from each line. Spaces belong to the name; empty lines are skipped.
fn names_in(text: &str, source: &str) -> anyhow::Result<Vec<String>> {
    let names: Vec<_> = lines(text)
        .filter(|name| !name.trim().is_empty())
        .map(str::to_owned)
        .collect();
    ensure!(
        names.len() <= MAX_NAMES,
        "{source} is too long. Name at most {MAX_NAMES} users at once."
    );
    ensure!(!names.is_empty(), "{source} has no names");
    let padded = names.iter().filter(|name| name.trim().len() < name.len()).count();
    if padded > 0 {
        note(&format!(
            "warning: {padded} names begin or end with a space, which counts as a part of them"
        ));
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::read_names;

    #[test]
    fn each_line_is_a_name() {
        let names = read_names("\u{feff}ann\r\n \n of bob \rzoë".as_bytes()).unwrap();
        assert_eq!(names, ["ann", " of bob ", "zoë"]);
        assert_eq!(read_names(&b"zo\xeb\n"[..]).unwrap(), ["zoë"]);
        assert!(read_names("\n\r\n".as_bytes()).is_err());
    }
}
