//! Lists and deletes the users, the rules of names and the bans of a cluster in one way.

use std::collections::{BTreeMap, HashSet};

use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::{ban, rule_set};
use portcullis_server::admin::Twins;
use tonic::Status;

use super::lists::PAGE_SIZE;
use crate::cli::terminal::output::warn;
use crate::cli::users::send_deletion;

const USER_PAGE_SIZE: i32 = 1000;

/// This many of the longest names fit into a request.
const NAMES_PER_DELETION: usize = 500;

pub(super) type NamesByNamespace = BTreeMap<String, HashSet<String>>;

/// Entries that the cluster lists together. Each namespace has its own.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Collection {
    Users { chain: String, authenticator: String },
    NameRules { chain: String, kind: rule_set::Kind },
    Bans(ban::Kind),
}

#[derive(Default)]
pub(super) struct NamePage {
    pub(super) names: Vec<String>,
    /// The bans that the applied files have not brought, or not only they.
    pub(super) foreign_names: Vec<String>,
    pub(super) next_page_token: String,
}

impl Collection {
    pub(super) fn of_name_rules(chain: &str) -> [Self; 2] {
        [rule_set::Kind::Username, rule_set::Kind::ClientId].map(|kind| Self::NameRules {
            chain: chain.to_owned(),
            kind,
        })
    }

    pub(super) fn of_bans() -> [Self; 3] {
        [ban::Kind::Username, ban::Kind::ClientId, ban::Kind::Address].map(Self::Bans)
    }

    /// What messages call one entry.
    pub(super) const fn noun(&self) -> &'static str {
        match self {
            Self::Users { .. } => "user",
            Self::NameRules { .. } => "rule set",
            Self::Bans(_) => "ban",
        }
    }

    /// Completes a phrase such as "2 users of".
    pub(super) fn owner(&self) -> String {
        match self {
            Self::Users { chain, authenticator } => format!("{chain}/{authenticator}"),
            Self::NameRules {
                chain,
                kind: rule_set::Kind::Username,
            } => format!("user names in {chain}"),
            Self::NameRules { chain, .. } => format!("client IDs in {chain}"),
            Self::Bans(ban::Kind::Username) => "user names".to_owned(),
            Self::Bans(ban::Kind::ClientId) => "client IDs".to_owned(),
            Self::Bans(_) => "addresses".to_owned(),
        }
    }

    /// The signs after which the cluster takes the beginning of a name for its namespace.
    pub(super) fn separators(&self, authenticators: &[pb::Authenticator]) -> Vec<String> {
        let reads_names = |one: &&pb::Authenticator| match self {
            Self::Users { chain, authenticator } => one.chain == *chain && one.id == *authenticator,
            Self::NameRules { chain, kind } => one.chain == *chain && *kind == rule_set::Kind::Username,
            Self::Bans(_) => false,
        };
        authenticators
            .iter()
            .filter(reads_names)
            .filter_map(separator_of)
            .collect()
    }

    /// `ban_chains` are the chains whose files of bans are applied.
    pub(super) async fn list(
        &self,
        client: &Client,
        namespace: &str,
        ban_chains: &[&str],
        page_token: String,
    ) -> Result<NamePage, Status> {
        match self.clone() {
            Self::Users { chain, authenticator } => {
                let request = pb::ListUsersRequest {
                    chain,
                    authenticator,
                    namespace: namespace.to_owned(),
                    page_size: USER_PAGE_SIZE,
                    page_token,
                    ..Default::default()
                };
                let mut service = client.users().max_decoding_message_size(usize::MAX);
                let page = service.list(request).await?.into_inner();
                Ok(NamePage {
                    names: page.users.into_iter().map(|user| user.user_id).collect(),
                    foreign_names: Vec::new(),
                    next_page_token: page.next_page_token,
                })
            }
            Self::NameRules { chain, kind } => {
                let request = pb::ListRuleSetsRequest {
                    chain,
                    namespace: namespace.to_owned(),
                    kind: kind.into(),
                    page_size: PAGE_SIZE,
                    page_token,
                };
                let page = client.rule_sets().list(request).await?.into_inner();
                Ok(NamePage {
                    names: page.sets.into_iter().map(|set| set.name).collect(),
                    foreign_names: Vec::new(),
                    next_page_token: page.next_page_token,
                })
            }
            Self::Bans(kind) => {
                let request = pb::ListBansRequest {
                    namespace: namespace.to_owned(),
                    kind: kind.into(),
                    page_size: PAGE_SIZE,
                    page_token,
                    ..Default::default()
                };
                let mut page = client.bans().list(request).await?.into_inner();
                // A list without a namespace has the bans of all namespaces.
                page.bans.retain(|ban| ban.namespace == namespace);
                let is_owned = |ban: &&pb::Ban| {
                    !ban.files_of.is_empty() && ban.files_of.iter().all(|chain| ban_chains.contains(&chain.as_str()))
                };
                let value = |ban: &pb::Ban| ban.value.clone();
                Ok(NamePage {
                    names: page.bans.iter().filter(is_owned).map(value).collect(),
                    foreign_names: page.bans.iter().filter(|ban| !is_owned(ban)).map(value).collect(),
                    next_page_token: page.next_page_token,
                })
            }
        }
    }

    pub(super) async fn delete(
        &self,
        client: &Client,
        namespace: &str,
        names: &[String],
        twins: Twins,
    ) -> Result<(), Status> {
        for batch in names.chunks(NAMES_PER_DELETION) {
            match self
                .delete_batch(client, namespace.to_owned(), batch.to_vec(), twins)
                .await
            {
                // Somebody else has deleted them, or the bans have ended.
                Err(error) if error.code() == tonic::Code::NotFound => {}
                result => result?,
            }
        }
        Ok(())
    }

    async fn delete_batch(
        &self,
        client: &Client,
        namespace: String,
        names: Vec<String>,
        twins: Twins,
    ) -> Result<(), Status> {
        let request_id = uuid::Uuid::new_v4().to_string();
        match self.clone() {
            Self::Users { chain, authenticator } => {
                let request = pb::BatchDeleteUsersRequest {
                    chain,
                    authenticator,
                    user_ids: names,
                    request_id,
                    namespace,
                };
                warn(&send_deletion(client, request, twins).await?.warnings);
            }
            Self::NameRules { chain, kind } => {
                let without_rules = |name| pb::RuleSet {
                    kind: kind.into(),
                    name,
                    ..Default::default()
                };
                let request = pb::SetRuleSetsRequest {
                    chain,
                    namespace,
                    sets: names.into_iter().map(without_rules).collect(),
                    request_id,
                    ..Default::default()
                };
                client.rule_sets().set(request).await?;
            }
            Self::Bans(kind) => {
                let ban = |value| pb::Ban {
                    kind: kind.into(),
                    value,
                    ..Default::default()
                };
                let request = pb::RemoveBansRequest {
                    bans: names.into_iter().map(ban).collect(),
                    namespace,
                    request_id,
                };
                client.bans().remove(request).await?;
            }
        }
        Ok(())
    }
}

fn separator_of(authenticator: &pb::Authenticator) -> Option<String> {
    let settings = serde_json::to_value(&authenticator.settings).ok()?;
    let separator = settings.get("namespace_separator")?.as_str()?;
    (!separator.is_empty()).then(|| separator.to_owned())
}
