//! `portcullis rules`

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::{Args, Subcommand};
use pbjson_types::FieldMask;
use portcullis_client::Client;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{AclRule, ChainPart, ChainRules, Decision, GetRulesRequest, UpdateRulesRequest};
use portcullis_model::auth;
use portcullis_model::auth::GLOBAL_CHAIN;

use super::rule_sets;
use super::rule_sets::RuleOwnerArgs;
use crate::cli::history::{HistoryCommand, HistoryObject, HistoryTarget};
use crate::cli::options::{GlobalOptions, IfRevision, NamespaceOption, one_of};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::input::read_text;
use crate::cli::terminal::output::{author, fields, note, table, time, warn};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum RulesCommand {
    /// Show the rules of a chain, a group or a name
    Get {
        #[command(flatten)]
        chain: ChainName,
        #[command(flatten)]
        owner: RuleOwnerArgs,
    },
    /// List the groups and names that have rules
    List {
        #[command(flatten)]
        chain: ChainName,
        #[command(flatten)]
        namespace: NamespaceOption,
    },
    /// Replace the rules of a chain, a group or a name
    Set(RuleChanges),
    #[command(flatten)]
    Versions(HistoryCommand<ChainName>),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct ChainName {
    /// `global` or a listener ID
    #[arg(long, default_value = GLOBAL_CHAIN)]
    chain: String,
}

impl HistoryTarget for ChainName {
    fn object(self) -> HistoryObject {
        HistoryObject::InChain {
            chain: self.chain,
            id: String::new(),
            part: ChainPart::Rules,
        }
    }
}

#[derive(Args, Debug)]
#[group(id = "change", required = true, multiple = true, args = ["rules", "file", "no_rules", "no_match", "forgotten", "client_id_prefix", "tenant_topics"])]
#[command(override_usage = "portcullis rules set [OPTIONS] [RULE]...")]
#[command(after_help = "\
A rule is: allow|deny publish|subscribe|all TOPIC [qos=0,1] [retain=true|false]
The first matching rule decides. A user's rules come first, then those of its groups, then those of the chain.

Examples:
  portcullis rules set 'allow all dev/${username}/#' 'allow subscribe news/#'
  portcullis rules set --group sensors 'allow publish data/${username}'
  portcullis rules set -f rules.txt")]
pub(in crate::cli) struct RuleChanges {
    /// All rules, in order
    #[arg(value_name = "RULE", value_parser = rule_list)]
    rules: Vec<RuleList>,
    /// File with one rule in each line, and comments after `#`; `-` is standard input
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["rules", "no_rules"])]
    file: Option<PathBuf>,
    /// Remove all rules
    #[arg(long, conflicts_with = "rules")]
    no_rules: bool,
    /// Result if no rule matches
    #[arg(long, value_name = "RESULT", value_parser = one_of(["allow", "deny"], Decision::from_str_name), conflicts_with_all = ["group", "username", "client_id", "namespace"])]
    no_match: Option<Decision>,
    /// What a client without a ticket may do if no node has a record of its login
    #[arg(long, value_name = "RIGHTS", value_parser = ["least", "deny"], conflicts_with_all = ["group", "username", "client_id", "namespace"])]
    forgotten: Option<String>,
    /// How the client IDs of each namespace must begin, such as '${namespace}:'; '' removes it
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["group", "username", "client_id", "namespace"])]
    client_id_prefix: Option<String>,
    /// Whether tenants get the topics of rules such as status/${username}
    #[arg(long, value_name = "MODE", value_parser = ["apart", "shared"], conflicts_with_all = ["group", "username", "client_id", "namespace"])]
    tenant_topics: Option<String>,
    /// `global` or a listener ID
    #[arg(long, default_value = GLOBAL_CHAIN)]
    chain: String,
    #[command(flatten)]
    owner: RuleOwnerArgs,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The rules of one argument, which can have several lines.
#[derive(Clone, Debug)]
struct RuleList(Vec<AclRule>);

pub(in crate::cli) async fn run(mut command: RulesCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    if let RulesCommand::Set(changes) = &mut command
        && let Some(file) = &changes.file
    {
        let rules = rule_list(&read_text(file)?);
        changes.rules = vec![rules.map_err(|why| anyhow!("`{}`: {why}", file.display()))?];
    }

    let client = global.connect().await?;
    match command {
        RulesCommand::Versions(command) => return command.run(global).await,
        RulesCommand::List { chain, namespace } => rule_sets::list(&chain.chain, namespace, global).await?,
        RulesCommand::Get { chain, owner } => get(&client, chain.chain, &owner, global).await?,
        RulesCommand::Set(changes) => set(&client, changes, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn get(client: &Client, chain: String, owner: &RuleOwnerArgs, global: &GlobalOptions) -> anyhow::Result<()> {
    if let Some(key) = owner.key(&chain) {
        return rule_sets::get(key, global).await;
    }
    let rules = client.authenticators().get_rules(GetRulesRequest { chain }).await?;
    warn(&rules.get_ref().warnings);
    global.show(rules.get_ref(), details)
}

async fn set(client: &Client, changes: RuleChanges, global: &GlobalOptions) -> anyhow::Result<()> {
    if let Some(key) = changes.owner.key(&changes.chain) {
        let acl = changes.rules.into_iter().flat_map(|RuleList(rules)| rules).collect();
        return rule_sets::set(key, acl, changes.condition.if_revision, changes.confirmation, global).await;
    }
    let confirmation = changes.confirmation;
    let request = changes.request(global);
    let accepted = confirmation
        .accept_change(client, Change::UpdateRules(request.clone()))
        .await?;
    let rules = client.authenticators().update_rules(request).await?.into_inner();
    accepted.warn_of_others(&rules.warnings);
    global.show(&rules, details)
}

fn details(rules: &ChainRules) -> String {
    let mut lines = vec![
        ("chain", rules.chain.clone()),
        ("no match", rules.no_match().as_str_name().to_ascii_lowercase()),
    ];
    if rules.deny_forgotten() {
        lines.push(("forgotten", "deny".to_owned()));
    }
    if rules.share_tenant_topics() {
        lines.push(("tenant topics", "shared".to_owned()));
    }
    if let Some(prefix) = &rules.client_id_prefix {
        lines.push(("client ID prefix", prefix.clone()));
    }
    lines.push(("revision", rules.revision.to_string()));
    lines.push(("updated", time(rules.updated_at.as_ref())));
    lines.push(("updated by", author(&rules.updated_by, &rules.updated_by_name)));
    fields(lines) + &rule_table(&rules.acl)
}

impl RuleChanges {
    fn request(self, global: &GlobalOptions) -> UpdateRulesRequest {
        let mut paths = Vec::new();
        if self.no_rules || !self.rules.is_empty() {
            paths.push("acl".to_owned());
        }
        if self.no_match.is_some() {
            paths.push("no_match".to_owned());
        }
        if self.forgotten.is_some() {
            paths.push("deny_forgotten".to_owned());
        }
        if self.tenant_topics.is_some() {
            paths.push("share_tenant_topics".to_owned());
        }
        if self.client_id_prefix.is_some() {
            paths.push("client_id_prefix".to_owned());
        }

        UpdateRulesRequest {
            rules: Some(ChainRules {
                chain: self.chain,
                acl: self.rules.into_iter().flat_map(|RuleList(rules)| rules).collect(),
                no_match: self.no_match.unwrap_or_default().into(),
                deny_forgotten: self.forgotten.map(|rights| rights == "deny"),
                client_id_prefix: self.client_id_prefix,
                share_tenant_topics: self.tenant_topics.map(|mode| mode == "shared"),
                ..ChainRules::default()
            }),
            update_mask: Some(FieldMask { paths }),
            if_revision: self.condition.if_revision,
            request_id: global.request_id(),
        }
    }
}

/// An empty file must not remove all rules by accident.
fn rule_list(text: &str) -> Result<RuleList, String> {
    let rules = auth::AclRule::parse_lines(text)?;
    if rules.is_empty() {
        return Err("there is no rule; `--no-rules` removes all rules".to_owned());
    }
    Ok(RuleList(rules.into_iter().map(Into::into).collect()))
}

pub(in crate::cli) fn rule(text: &str) -> Result<AclRule, String> {
    text.parse::<auth::AclRule>().map(Into::into)
}

/// Formats rules as a further paragraph, or nothing if there are none. Warns about stored rules that could not be written today.
pub(in crate::cli) fn rule_table(rules: &[AclRule]) -> String {
    if rules.is_empty() {
        return String::new();
    }
    let rules: Vec<_> = rules.iter().cloned().map(auth::AclRule::from).collect();
    for rule in &rules {
        if let Err(why) = rule.check() {
            note(&format!("warning: `{rule}`: {why}"));
        }
    }
    let rows = rules.iter().map(|rule| [rule.to_string()]);
    format!("\n\n{}", table(["RULES"], rows))
}
