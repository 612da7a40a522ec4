//! Finds the users, rules of names and bans that the cluster has and the files lack.

use std::collections::BTreeMap;

use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_model::text::printable;
use portcullis_server::admin::Twins;
use serde::Serialize;
use tonic::Code;

use super::collection::{Collection, NamePage, NamesByNamespace};
use super::files::Files;
use super::lists::ListFile;
use super::users::{UserFile, authenticator_id};
use crate::cli::authenticators::list_all;
use crate::cli::terminal::output::count;

const SHOWN_NAMES: usize = 10;

/// The entries of one collection and namespace that no file has.
#[derive(Serialize)]
pub(super) struct Surplus {
    #[serde(skip)]
    collection: Collection,
    #[serde(skip)]
    twins: Twins,
    kind: &'static str,
    owner: String,
    namespace: String,
    pub(super) names: Vec<String>,
}

impl Surplus {
    pub(super) const fn has_users(&self) -> bool {
        matches!(self.collection, Collection::Users { .. })
    }

    pub(super) fn heading(&self) -> String {
        let mut entries = count(self.names.len() as u64, self.kind);
        if self.twins == Twins::Included {
            entries += " (with twins)";
        }
        let owner = printable(&self.owner);
        if self.namespace.is_empty() {
            return format!("{entries} of {owner}");
        }
        format!("{entries} of {owner}, namespace {}", self.namespace)
    }

    /// Announces the deletion, with the first names.
    pub(super) fn describe(&self) -> String {
        let mut lines = vec![format!("- {}", self.heading())];
        for name in self.names.iter().take(SHOWN_NAMES) {
            lines.push(format!("    - {}", printable(name)));
        }
        if self.names.len() > SHOWN_NAMES {
            lines.push("    …; `--dry-run -o json` lists all".to_owned());
        }
        lines.join("\n")
    }

    pub(super) async fn delete(&self, client: &Client) -> anyhow::Result<()> {
        Ok(self
            .collection
            .delete(client, &self.namespace, &self.names, self.twins)
            .await?)
    }
}

/// The names that the files have for one collection.
struct DeclaredNames<'a> {
    files: &'a [&'a NamesByNamespace],
    /// With the separator `:`, a file can write `bob` of the namespace `acme` as `acme:bob`.
    separators: Vec<String>,
}

impl DeclaredNames<'_> {
    fn contains(&self, namespace: &str, name: &str) -> bool {
        if self.has_written(namespace, name) {
            return true;
        }
        let mut whole_names = self
            .separators
            .iter()
            .map(|separator| format!("{namespace}{separator}{name}"));
        !namespace.is_empty()
            && whole_names.any(|whole| self.has_written("", &whole) || self.has_written(namespace, &whole))
    }

    fn has_written(&self, namespace: &str, name: &str) -> bool {
        let mut of_namespace = self.files.iter().filter_map(|file| file.get(namespace));
        of_namespace.any(|names| names.contains(name))
    }
}

/// All entries that the files lack.
#[derive(Default)]
pub(super) struct FoundSurplus {
    /// `--sync` deletes these.
    pub(super) owned: Vec<Surplus>,
    /// Bans hold in the whole cluster, so these can be an operator's, a tenant's or those of another chain's file.
    pub(super) foreign_bans: Vec<Surplus>,
}

pub(super) async fn find_surplus(client: &Client, files: &Files) -> anyhow::Result<FoundSurplus> {
    let mut listed = BTreeMap::new();
    for list in &files.lists {
        list.add_names(&mut listed)?;
    }
    let mut declared = BTreeMap::<Collection, Vec<&NamesByNamespace>>::new();
    for collection in migrated_collections(files) {
        declared.entry(collection).or_default();
    }
    for (collection, names) in &listed {
        declared.entry(collection.clone()).or_default().push(names);
    }
    for users in &files.users {
        declared.entry(users.collection()).or_default().push(&users.names);
    }
    if declared.is_empty() {
        return Ok(FoundSurplus::default());
    }

    let namespaces = all_namespaces(client).await?;
    let authenticators = list_all(client, "").await?.authenticators;
    let ban_chains: Vec<_> = files.lists.iter().filter_map(ListFile::chain_of_bans).collect();
    let mut found = FoundSurplus::default();
    let with_twins = files.users.iter().filter(|file| file.twins == Twins::Included);
    let with_twins: Vec<_> = with_twins.map(UserFile::collection).collect();
    for (collection, files) in &declared {
        let in_files = DeclaredNames {
            files,
            separators: collection.separators(&authenticators),
        };
        for namespace in &namespaces {
            let lacking = names_not_in(&in_files, client, collection, namespace, &ban_chains).await?;
            let surplus = |names| Surplus {
                collection: collection.clone(),
                twins: Twins::included_if(with_twins.contains(collection)),
                kind: collection.noun(),
                owner: collection.owner(),
                namespace: namespace.clone(),
                names,
            };
            if !lacking.names.is_empty() {
                found.owned.push(surplus(lacking.names));
            }
            if !lacking.foreign_names.is_empty() {
                found.foreign_bans.push(surplus(lacking.foreign_names));
            }
        }
    }
    Ok(found)
}

/// `migrate` writes no empty files. So a migrated chain that names no file has no such entries.
fn migrated_collections(files: &Files) -> Vec<Collection> {
    let mut collections = Vec::new();
    for chain in &files.state.chains {
        if !files.migrated_chains.contains(&chain.name) {
            continue;
        }
        collections.extend(Collection::of_name_rules(&chain.name));
        for authenticator in &chain.authenticators {
            if authenticator.backend == "built_in_database" {
                collections.push(Collection::Users {
                    chain: chain.name.clone(),
                    authenticator: authenticator_id(authenticator),
                });
            }
        }
    }
    collections
}

/// The first name is empty, and stands for the entries outside of namespaces.
async fn all_namespaces(client: &Client) -> anyhow::Result<Vec<String>> {
    let mut names = vec![String::new()];
    let mut request = pb::ListNamespacesRequest::default();
    loop {
        let page = client.users().list_namespaces(request.clone()).await?.into_inner();
        names.extend(page.namespaces.into_iter().map(|namespace| namespace.name));
        if page.next_page_token.is_empty() {
            return Ok(names);
        }
        request.page_token = page.next_page_token;
    }
}

/// Reads all pages, and returns them as one.
async fn names_not_in(
    declared: &DeclaredNames<'_>,
    client: &Client,
    collection: &Collection,
    namespace: &str,
    ban_chains: &[&str],
) -> anyhow::Result<NamePage> {
    let mut all = NamePage::default();
    let mut page_token = String::new();
    loop {
        let page = match collection.list(client, namespace, ban_chains, page_token).await {
            // The files bring a new authenticator.
            Err(error) if error.code() == Code::NotFound => return Ok(NamePage::default()),
            page => page?,
        };
        let is_lacking = |name: &String| !declared.contains(namespace, name);
        all.names.extend(page.names.into_iter().filter(is_lacking));
        all.foreign_names
            .extend(page.foreign_names.into_iter().filter(is_lacking));
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        page_token = page.next_page_token;
    }
}
