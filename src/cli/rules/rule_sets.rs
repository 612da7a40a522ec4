//! `portcullis rules` for groups, user names, client IDs and namespaces.

use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::rule_set::Kind;
use portcullis_client::pb::v1::{
    AclRule, GetRuleSetRequest, ListRuleSetsRequest, ListRuleSetsResponse, RuleSet, SetRuleSetsRequest,
};

use super::chain_rules::rule_table;
use crate::cli::options::{GlobalOptions, MAX_PAGE_SIZE, NamespaceOption};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::output;
use crate::cli::terminal::output::{Column, author, fields, time};

pub(in crate::cli) const KINDS: [Kind; 4] = [Kind::ClientId, Kind::Username, Kind::Group, Kind::Namespace];

const COLUMNS: &[Column<RuleSet>] = &[
    ("KIND", |set| noun(set.kind())),
    ("NAME", |set| set.name.clone()),
    ("RULES", |set| set.acl.len().to_string()),
    ("UPDATED", |set| time(set.updated_at.as_ref())),
];

/// Selects rules for some clients instead of those of the chain.
#[derive(Args, Debug)]
pub(in crate::cli) struct RuleOwnerArgs {
    /// The rules of this group instead of those of the chain
    #[arg(long, value_name = "NAME", conflicts_with_all = ["username", "client_id"])]
    group: Option<String>,
    /// The rules for this user name, which needs no built-in user
    #[arg(long, value_name = "NAME", conflicts_with = "client_id")]
    username: Option<String>,
    /// The rules for this client ID
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Namespace of the group or name; alone: the rules for all its clients
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
}

impl RuleOwnerArgs {
    /// `None` if the rules of the chain are meant.
    pub(in crate::cli) fn key(&self, chain: &str) -> Option<GetRuleSetRequest> {
        let (kind, name) = if let Some(group) = &self.group {
            (Kind::Group, group.clone())
        } else if let Some(username) = &self.username {
            (Kind::Username, username.clone())
        } else if let Some(client_id) = &self.client_id {
            (Kind::ClientId, client_id.clone())
        } else if self.namespace.is_some() {
            (Kind::Namespace, String::new())
        } else {
            return None;
        };
        Some(GetRuleSetRequest {
            chain: chain.to_owned(),
            namespace: self.namespace.clone().unwrap_or_default(),
            kind: kind.into(),
            name,
        })
    }
}

pub(in crate::cli) fn noun(kind: Kind) -> String {
    kind.as_str_name().to_ascii_lowercase().replace('_', "-")
}

pub(in crate::cli) async fn get(key: GetRuleSetRequest, global: &GlobalOptions) -> anyhow::Result<()> {
    let namespace = key.namespace.clone();
    let set = global.connect().await?.rule_sets().get(key).await?;
    global.show(set.get_ref(), |set| {
        let name = if set.kind() == Kind::Namespace {
            namespace
        } else {
            set.name.clone()
        };
        fields([
            (noun(set.kind()), name),
            ("revision".into(), set.revision.to_string()),
            ("updated".into(), time(set.updated_at.as_ref())),
            ("updated by".into(), author(&set.updated_by, &set.updated_by_name)),
        ]) + &rule_table(&set.acl)
    })
}

pub(in crate::cli) async fn set(
    key: GetRuleSetRequest,
    acl: Vec<AclRule>,
    if_revision: u64,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let mut verb = "Set the rules of";
    if acl.is_empty() {
        verb = "Removed the rules of";
        let stored = client.rule_sets().get(key.clone()).await;
        if stored.is_err_and(|error| error.code() == tonic::Code::NotFound) {
            verb = "Nothing to remove: the cluster has no rules of";
        }
    }
    let name = if key.kind() == Kind::Namespace {
        &key.namespace
    } else {
        &key.name
    };
    let owner = format!("the {} `{name}`", noun(key.kind()));

    let sets = vec![RuleSet {
        kind: key.kind,
        name: key.name,
        acl: acl.clone(),
        ..RuleSet::default()
    }];
    let request = SetRuleSetsRequest {
        chain: key.chain,
        namespace: key.namespace,
        sets,
        only_new: false,
        if_revision,
        request_id: global.request_id(),
    };
    let accepted = confirmation
        .accept_change(&client, Change::SetRuleSets(request.clone()))
        .await?;
    let changed = client.rule_sets().set(request).await?;
    accepted.warn_of_others(&changed.get_ref().warnings);
    global.show(changed.get_ref(), |changed| {
        format!("{verb} {owner} (revision {}){}", changed.revision, rule_table(&acl))
    })
}

/// The sets of all kinds, in the order in which they are checked.
pub(in crate::cli) async fn list_all(client: &Client, chain: &str, namespace: &str) -> anyhow::Result<Vec<RuleSet>> {
    let mut sets = Vec::new();
    for kind in KINDS {
        let mut request = ListRuleSetsRequest {
            chain: chain.to_owned(),
            namespace: namespace.to_owned(),
            kind: kind.into(),
            page_size: MAX_PAGE_SIZE,
            page_token: String::new(),
        };
        loop {
            let page = client.rule_sets().list(request.clone()).await?.into_inner();
            sets.extend(page.sets);
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
    }
    Ok(sets)
}

pub(in crate::cli) async fn list(
    chain: &str,
    namespace: NamespaceOption,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let sets = list_all(&client, chain, &namespace.name).await?;
    let first_group = ListRuleSetsRequest {
        chain: chain.to_owned(),
        namespace: namespace.name,
        page_size: 1,
        ..ListRuleSetsRequest::default()
    };
    let all = ListRuleSetsResponse {
        groups_without_rules: client
            .rule_sets()
            .list(first_group)
            .await?
            .into_inner()
            .groups_without_rules,
        total_size: sets.len() as u64,
        sets,
        next_page_token: String::new(),
    };
    global.show(&all, |all| {
        let mut text = output::list(COLUMNS, &all.sets);
        if !all.groups_without_rules.is_empty() {
            let groups = all.groups_without_rules.iter();
            let rows = groups.map(|(name, members)| [name.clone(), members.to_string()]);
            text += &format!("\n\n{}", output::table(["GROUP WITHOUT RULES", "MEMBERS"], rows));
        }
        text
    })
}
