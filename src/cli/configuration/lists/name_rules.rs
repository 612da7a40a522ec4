//! A file with the rules of user names and client IDs.

use std::hash::Hash;
use std::path::{Path, PathBuf};

use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::rule_set;
use portcullis_foreign::apply_files::{Line, ListedName, MAX_NAME_BYTES};
use portcullis_model::rule_limits::check_rules;

use super::entries::{HAS_WRONG_KEYS, ListFormat, NEEDS_ONE_NAME, check_text, checked_subject};
use super::upload::{EntryBatch, EntryPage, ListService, NameScope, PAGE_SIZE, UploadMode};
use crate::cli::configuration::rules::written_rules;
use crate::cli::terminal::output::warn;

pub(in crate::cli::configuration) struct NameRulesFile {
    pub(in crate::cli::configuration) path: PathBuf,
    pub(in crate::cli::configuration) chain: String,
}

impl ListFormat for NameRulesFile {
    type Message = pb::RuleSet;

    fn path(&self) -> &Path {
        &self.path
    }

    fn message(line: &Line) -> Result<Option<pb::RuleSet>, String> {
        let kind = match line.name() {
            Some(ListedName::Username(_)) => rule_set::Kind::Username,
            Some(ListedName::ClientId(_)) => rule_set::Kind::ClientId,
            Some(ListedName::Address(_)) | None => return Err(NEEDS_ONE_NAME.to_owned()),
        };
        let name = checked_subject(line)?.to_string();
        let acl = line.parsed_rules()?;
        let has_reason = line.reason.as_ref().is_some_and(|reason| !reason.is_empty());
        if acl.is_empty() || line.until.is_some() || has_reason || line.spares_tenants.is_some() {
            return Err(HAS_WRONG_KEYS.to_owned());
        }
        check_text("name", &name, MAX_NAME_BYTES)?;
        if let Some(fault) = check_rules(&acl).first() {
            return Err(fault.why.clone());
        }
        Ok(Some(pb::RuleSet {
            kind: kind.into(),
            name,
            acl: acl.into_iter().map(Into::into).collect(),
            ..Default::default()
        }))
    }
}

impl ListService for NameRulesFile {
    const NOUN: &'static str = "rule set";

    fn kind(set: &pb::RuleSet) -> i32 {
        set.kind
    }

    fn name(set: &pb::RuleSet) -> &str {
        &set.name
    }

    fn content(set: &pb::RuleSet) -> impl Hash {
        written_rules(&set.acl)
    }

    async fn list(
        &self,
        client: &Client,
        scope: &NameScope,
        page_token: String,
    ) -> anyhow::Result<EntryPage<pb::RuleSet>> {
        let request = pb::ListRuleSetsRequest {
            chain: self.chain.clone(),
            namespace: scope.namespace.clone(),
            kind: scope.kind,
            page_size: PAGE_SIZE,
            page_token,
        };
        let page = client.rule_sets().list(request).await?.into_inner();
        Ok(EntryPage {
            unclaimed: Default::default(),
            messages: page.sets,
            next_page_token: page.next_page_token,
        })
    }

    async fn send(&self, client: &Client, batch: EntryBatch<pb::RuleSet>, mode: UploadMode) -> anyhow::Result<()> {
        let request = pb::SetRuleSetsRequest {
            chain: self.chain.clone(),
            namespace: batch.namespace,
            sets: batch.messages,
            only_new: !mode.overwrite,
            if_revision: 0,
            request_id: uuid::Uuid::new_v4().to_string(),
        };
        warn(&client.rule_sets().set(request).await?.get_ref().warnings);
        Ok(())
    }
}
