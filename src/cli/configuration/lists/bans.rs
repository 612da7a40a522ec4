//! A file of bans.

use std::hash::Hash;
use std::path::{Path, PathBuf};

use portcullis_client::Client;
use portcullis_client::pb::{timestamp, v1 as pb};
use portcullis_foreign::apply_files::{Line, MAX_REASON_BYTES};
use portcullis_model::auth::{Clock as _, SystemClock, Timestamp};
use portcullis_model::text::{parse_time, shown_path};
use portcullis_server::admin::{ban_kind, ban_subject};

use super::entries::{HAS_WRONG_KEYS, ListFormat, MAX_SHOWN, check_text, checked_subject, read_entries};
use super::upload::{EntryBatch, EntryPage, ListService, NameScope, PAGE_SIZE, UploadMode};
use crate::cli::terminal::output::warn;

pub(in crate::cli::configuration) struct BanFile {
    pub(in crate::cli::configuration) path: PathBuf,
    /// The chain whose YAML file names this file.
    pub(in crate::cli::configuration) chain: String,
}

impl BanFile {
    pub(super) fn warn_of_doubtful_bans(&self) {
        let Ok(entries) = read_entries(self) else {
            return;
        };
        let warnings = entries
            .map_while(Result::ok)
            .filter_map(|entry| self.warning(&entry.message));
        warn(&warnings.take(MAX_SHOWN).collect::<Vec<_>>());
    }

    fn warning(&self, ban: &pb::Ban) -> Option<String> {
        let subject = ban_subject(ban.kind(), &ban.value).ok()?;
        let doubt = subject.doubt()?;
        Some(format!("{}: {}", shown_path(&self.path), doubt.warning(&subject)))
    }
}

impl ListFormat for BanFile {
    type Message = pb::Ban;

    fn path(&self) -> &Path {
        &self.path
    }

    /// A ban that has expired is left out.
    fn message(line: &Line) -> Result<Option<pb::Ban>, String> {
        let subject = checked_subject(line)?;
        if !line.parsed_rules()?.is_empty() {
            return Err(HAS_WRONG_KEYS.to_owned());
        }
        let reason = line.reason.clone().unwrap_or_default();
        check_text("reason", &reason, MAX_REASON_BYTES)?;

        let until = line.until.as_deref().map(parse_end).transpose()?;
        if until.is_some_and(|end| end <= SystemClock.now()) {
            return Ok(None);
        }
        Ok(Some(pb::Ban {
            kind: ban_kind(&subject).into(),
            value: subject.to_string(),
            reason,
            until: until.map(timestamp),
            spares_tenants: line.spares_tenants,
            ..Default::default()
        }))
    }
}

fn parse_end(text: &str) -> Result<Timestamp, String> {
    let time = parse_time(text).map_err(|error| format!("`until` {error}"))?;
    Ok(Timestamp(time.as_millisecond().try_into().unwrap_or(0)))
}

impl ListService for BanFile {
    const NOUN: &'static str = "ban";

    fn kind(ban: &pb::Ban) -> i32 {
        ban.kind
    }

    fn name(ban: &pb::Ban) -> &str {
        &ban.value
    }

    /// The reason of a ban does not count.
    fn content(ban: &pb::Ban) -> impl Hash {
        ban.until.as_ref().map(|end| end.seconds)
    }

    async fn list(&self, client: &Client, scope: &NameScope, page_token: String) -> anyhow::Result<EntryPage<pb::Ban>> {
        let request = pb::ListBansRequest {
            namespace: scope.namespace.clone(),
            kind: scope.kind,
            page_size: PAGE_SIZE,
            page_token,
            ..Default::default()
        };
        let mut page = client.bans().list(request).await?.into_inner();
        page.bans.retain(|ban| ban.namespace == scope.namespace);
        let unclaimed = page
            .bans
            .iter()
            .filter(|ban| page.has_files && !ban.files_of.contains(&self.chain));
        Ok(EntryPage {
            unclaimed: unclaimed.map(|ban| ban.value.clone()).collect(),
            messages: page.bans,
            next_page_token: page.next_page_token,
        })
    }

    async fn send(&self, client: &Client, batch: EntryBatch<pb::Ban>, mode: UploadMode) -> anyhow::Result<()> {
        let request = pb::AddBansRequest {
            bans: batch.messages,
            namespace: batch.namespace,
            only_new: !mode.overwrite,
            request_id: uuid::Uuid::new_v4().to_string(),
            spare_namesakes: false,
            file_of: self.chain.clone(),
        };
        let added = client.bans().add(request).await?.into_inner();
        warn(added.warnings.iter().take(MAX_SHOWN));
        Ok(())
    }
}
