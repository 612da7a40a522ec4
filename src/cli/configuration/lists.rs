//! Files with the rules of names, or with bans: a JSON object on each line. Entries that the file lacks stay in the cluster.

use std::collections::HashMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use portcullis_client::Client;
use portcullis_client::pb::v1::{ban, rule_set};
use portcullis_client::pb::{timestamp, v1 as pb};
use portcullis_model::auth::{AclRule, Clock as _, SystemClock, namespace_error};
use portcullis_model::rule_limits::check_rules;
use portcullis_model::text;
use portcullis_model::text::{TextReader, shown_path};
use portcullis_server::admin::ban_subject;
use serde::Deserialize;

use super::difference::FileOutcome;
use super::source::Mistakes;
use crate::cli::output::warn;

const MAX_LINE_BYTES: u64 = 64 << 10;
/// Lines of the file in one request, and their bytes.
const BATCH: (usize, usize) = (1000, 256 << 10);
/// A page of the largest rule sets fits into a response.
const PAGE_SIZE: i32 = 200;
/// Mistakes and conflicts that are shown for one file.
const MAX_SHOWN: usize = 10;

pub(super) struct ListFile {
    pub(super) path: PathBuf,
    pub(super) kind: ListKind,
}

pub(super) enum ListKind {
    NameRules { chain: String },
    Bans,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    #[serde(default)]
    namespace: String,
    username: Option<String>,
    client_id: Option<String>,
    address: Option<String>,
    rules: Option<Vec<String>>,
    until: Option<String>,
    reason: Option<String>,
}

/// A ban, or a name with its rules.
struct Entry {
    namespace: String,
    ban: pb::Ban,
    acl: Vec<pb::AclRule>,
    bytes: usize,
}

/// The content of a name, in the cluster or earlier in the file.
struct Known {
    digest: u64,
    is_from_file: bool,
}

impl Known {
    /// The reason of a ban does not count.
    fn new(acl: &[pb::AclRule], until: Option<&pbjson_types::Timestamp>, is_from_file: bool) -> Self {
        let rules: Vec<_> = acl.iter().map(|rule| AclRule::from(rule.clone()).to_string()).collect();
        let mut hasher = DefaultHasher::new();
        (rules, until.map(|time| time.seconds)).hash(&mut hasher);
        Self {
            digest: hasher.finish(),
            is_from_file,
        }
    }
}

impl ListFile {
    /// The error of a line has its place. Bans that have expired are left out.
    fn entries(&self) -> anyhow::Result<impl Iterator<Item = Result<Entry, String>>> {
        let name = shown_path(&self.path);
        let file = File::open(&self.path).with_context(|| format!("cannot open `{name}`"))?;
        let mut reader = BufReader::new(TextReader::new(file));
        let lines = std::iter::from_fn(move || {
            let mut line = String::new();
            match reader.by_ref().take(MAX_LINE_BYTES).read_line(&mut line) {
                Ok(0) => None,
                Ok(length) if length as u64 == MAX_LINE_BYTES => Some(Err("is longer than 64 KiB".to_owned())),
                read => Some(read.map(|_| line).map_err(|error| error.to_string())),
            }
        });
        let lines = (1_u64..)
            .zip(lines)
            .filter(|(_, line)| !line.as_ref().is_ok_and(|line| line.trim().is_empty()));
        Ok(lines.filter_map(move |(number, line)| {
            line.and_then(|line| self.entry(&line))
                .map_err(|why| format!("{name}:{number}: {why}"))
                .transpose()
        }))
    }

    fn entry(&self, json: &str) -> Result<Option<Entry>, String> {
        let line: Line = serde_json::from_str(json).map_err(|error| {
            format!(
                "each line must be one JSON object: {}",
                error.to_string().split(" at line ").next().unwrap_or_default()
            )
        })?;
        let is_ban = matches!(self.kind, ListKind::Bans);
        let (kind, value) = match (line.username, line.client_id, line.address) {
            (Some(name), None, None) => (ban::Kind::Username, name),
            (None, Some(id), None) => (ban::Kind::ClientId, id),
            (None, None, Some(address)) if is_ban => (ban::Kind::Address, address),
            _ => return Err("must have one of `username` and `client_id`, or for a ban `address`".into()),
        };
        let value = ban_subject(kind, &value)
            .map_err(|fault| format!("the name {}", fault.why))?
            .to_string();
        if let Some(why) = namespace_error(&line.namespace).filter(|_| !line.namespace.is_empty()) {
            return Err(format!("`namespace` {why}"));
        }
        let acl = line
            .rules
            .iter()
            .flatten()
            .map(|rule| rule.parse())
            .collect::<Result<Vec<AclRule>, _>>()?;
        let reason = line.reason.unwrap_or_default();
        let (text, limit) = if is_ban { (&reason, 256) } else { (&value, 512) };
        if is_ban != acl.is_empty() || !is_ban && (line.until.is_some() || !reason.is_empty()) {
            return Err("the rules of a name have `rules`; a ban can have `until` and `reason`".into());
        } else if text.len() > limit || text.contains(char::is_control) {
            return Err(format!(
                "the {} must have at most {limit} bytes, and no control characters",
                if is_ban { "reason" } else { "name" }
            ));
        } else if let Some(fault) = check_rules(&acl).first() {
            return Err(fault.why.clone());
        }
        let until = line
            .until
            .map(|text| text::parse_time(&text))
            .transpose()
            .map_err(|error| format!("`until` {error}"))?;
        let until = until.map(|time| portcullis_model::auth::Timestamp(time.as_millisecond().try_into().unwrap_or(0)));
        let ban = pb::Ban {
            kind: kind.into(),
            value,
            reason,
            until: until.map(timestamp),
            ..Default::default()
        };
        let entry = Entry {
            namespace: line.namespace,
            ban,
            acl: acl.into_iter().map(Into::into).collect(),
            bytes: json.len(),
        };
        Ok(until.is_none_or(|end| end > SystemClock.now()).then_some(entry))
    }

    pub(super) fn check(&self, mistakes: &mut Mistakes) {
        match self.entries() {
            Ok(entries) => mistakes.0.extend(entries.filter_map(Result::err).take(MAX_SHOWN)),
            Err(error) => mistakes.0.push(format!("{error:#}")),
        }
        if matches!(self.kind, ListKind::Bans) {
            self.warn_of_doubtful_bans();
        }
    }

    fn warn_of_doubtful_bans(&self) {
        let Ok(entries) = self.entries() else {
            return;
        };
        let warnings = entries.map_while(Result::ok).filter_map(|entry| {
            let subject = ban_subject(entry.ban.kind(), &entry.ban.value).ok()?;
            Some(format!(
                "{}: {}",
                shown_path(&self.path),
                subject.doubt()?.warning(&subject)
            ))
        });
        warn(&warnings.take(MAX_SHOWN).collect::<Vec<_>>());
    }

    /// Without `overwrite`, the cluster refuses an entry that differs from its own.
    pub(super) async fn add(&self, client: &Client, dry_run: bool, overwrite: bool) -> anyhow::Result<FileOutcome> {
        let mut outcome = FileOutcome::new(
            &self.path,
            if matches!(self.kind, ListKind::Bans) {
                "ban"
            } else {
                "rule set"
            },
        );
        let mut present = HashMap::new();
        let mut batch = Vec::<Entry>::new();
        let mut bytes = 0;
        for entry in self.entries()? {
            let entry = entry.map_err(anyhow::Error::msg)?;
            let table = (entry.namespace.clone(), entry.ban.kind());
            if !present.contains_key(&table) {
                present.insert(table.clone(), self.names(client, &table).await?);
            }
            let name = &entry.ban.value;
            let new = Known::new(&entry.acl, entry.ban.until.as_ref(), true);
            let digest = new.digest;
            match present.entry(table).or_default().insert(name.clone(), new) {
                None => outcome.added += 1,
                Some(old) if old.digest == digest => {
                    outcome.kept += 1;
                    continue;
                }
                Some(old) => {
                    ensure!(
                        !old.is_from_file,
                        "`{}` has two different lines for `{}`: keep one",
                        outcome.file,
                        text::printable(name)
                    );
                    outcome.replaced += 1;
                    if outcome.differing.len() < MAX_SHOWN {
                        outcome.differing.push(name.clone());
                    }
                }
            }
            if batch.len() == BATCH.0
                || bytes > BATCH.1
                || batch.first().is_some_and(|first| first.namespace != entry.namespace)
            {
                bytes = 0;
                self.send(client, std::mem::take(&mut batch), overwrite).await?;
            }
            bytes += entry.bytes;
            batch.extend((!dry_run).then_some(entry));
        }
        self.send(client, batch, overwrite).await.map(|()| outcome)
    }

    /// Those that the cluster has.
    async fn names(
        &self,
        client: &Client,
        (namespace, kind): &(String, ban::Kind),
    ) -> anyhow::Result<HashMap<String, Known>> {
        let mut names = HashMap::new();
        let mut page_token = String::new();
        loop {
            page_token = if let ListKind::NameRules { chain } = &self.kind {
                let request = pb::ListRuleSetsRequest {
                    chain: chain.clone(),
                    namespace: namespace.clone(),
                    kind: set_kind(*kind),
                    page_size: PAGE_SIZE,
                    page_token,
                };
                let page = client.rule_sets().list(request).await?.into_inner();
                names.extend(
                    page.sets
                        .into_iter()
                        .map(|set| (set.name, Known::new(&set.acl, None, false))),
                );
                page.next_page_token
            } else {
                let request = pb::ListBansRequest {
                    namespace: namespace.clone(),
                    kind: (*kind).into(),
                    page_size: PAGE_SIZE,
                    page_token,
                    ..Default::default()
                };
                let page = client.bans().list(request).await?.into_inner();
                names.extend(
                    page.bans
                        .into_iter()
                        .filter(|ban| ban.namespace == *namespace)
                        .map(|ban| (ban.value, Known::new(&[], ban.until.as_ref(), false))),
                );
                page.next_page_token
            };
            if page_token.is_empty() {
                return Ok(names);
            }
        }
    }

    async fn send(&self, client: &Client, batch: Vec<Entry>, overwrite: bool) -> anyhow::Result<()> {
        let Some(namespace) = batch.first().map(|first| first.namespace.clone()) else {
            return Ok(());
        };
        let request_id = uuid::Uuid::new_v4().to_string();
        let entries = batch.into_iter();
        if let ListKind::NameRules { chain } = &self.kind {
            let sets = entries.map(|entry| pb::RuleSet {
                kind: set_kind(entry.ban.kind()),
                name: entry.ban.value,
                acl: entry.acl,
                ..Default::default()
            });
            client
                .rule_sets()
                .set(pb::SetRuleSetsRequest {
                    chain: chain.clone(),
                    namespace,
                    sets: sets.collect(),
                    only_new: !overwrite,
                    if_revision: 0,
                    request_id,
                })
                .await?;
        } else {
            client
                .bans()
                .add(pb::AddBansRequest {
                    bans: entries.map(|entry| entry.ban).collect(),
                    namespace,
                    only_new: !overwrite,
                    request_id,
                })
                .await?;
        }
        Ok(())
    }
}

fn set_kind(kind: ban::Kind) -> i32 {
    if kind == ban::Kind::Username {
        rule_set::Kind::Username
    } else {
        rule_set::Kind::ClientId
    }
    .into()
}
