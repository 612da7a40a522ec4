//! Reads an export twice: first its settings and what concerns all clients, then its rows.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use serde_json::{Value, json};

use super::acl::{Rule, convert_rule};
use super::authenticators::Authenticators;
use super::bans::Bans;
use super::permissions::{Permissions, Row, TableSummary};
use super::{archive, erlang_source, hocon, mnesia};
use crate::migrate::input::read_text;
use crate::migrate::output::{BROKER_FILE, Chain, Output};
use crate::text::{self, Syntax, shown_path};

const MAX_SETTINGS_BYTES: usize = 16 << 20;
/// Each name is compared with all of them.
const MAX_FILE_RULES: usize = 50_000;
const TABLES: [&str; 5] = [
    "emqx_acl",
    "emqx_authn_mnesia",
    "emqx_authn_scram_mnesia",
    "emqx_enhanced_authn_scram_mnesia",
    "emqx_banned",
];
const BROKER_LINES: &str = r#"# For emqx.conf. The key: portcullis operator create emqx --role client
authentication = [{
  mechanism = password_based, backend = http, method = post
  url = "http://127.0.0.1:7603/emqx/authenticate"
  headers { authorization = "Bearer KEY" }
  body { username = "${username}", password = "${password}", clientid = "${clientid}", peerhost = "${peerhost}", listener = "${listener}"
    peerport = "${peerport}", zone = "${zone}", cert_common_name = "${cert_common_name}", cert_subject = "${cert_subject}"
    cert_pem = "${cert_pem}", namespace = "${client_attrs.tns}" }
}]
authorization {
  no_match = deny
  # With `ignore`, EMQX would acknowledge and drop messages while no node answers.
  deny_action = disconnect
  sources = [{
    type = http, method = post
    url = "http://127.0.0.1:7603/emqx/authorize"
    headers { authorization = "Bearer KEY" }
    body { username = "${username}", clientid = "${clientid}", peerhost = "${peerhost}", listener = "${listener}"
      ticket = "${client_attrs.portcullis}"
      namespace = "${client_attrs.tns}", action = "${action}", topic = "${topic}", qos = "${qos}", retain = "${retain}" }
  }]
}"#;

pub struct EmqxFiles {
    /// An export, or else settings or `acl.conf`.
    pub file: PathBuf,
    pub config: Option<PathBuf>,
    pub acl: Option<PathBuf>,
    /// The version of EMQX, for input without an archive.
    pub version: Option<String>,
}

/// Takes the bytes that were read, and those to read in all.
type Progress<'a> = &'a dyn Fn(u64, u64);

pub fn emqx(files: &EmqxFiles, output: &mut Output, progress: Progress<'_>) -> anyhow::Result<()> {
    let (path, mut start) = (&files.file, Vec::new());
    ensure!(
        path.is_file() || !path.exists(),
        "`{}` is no regular file: give the archive itself",
        shown_path(path)
    );
    File::open(path)
        .and_then(|file| file.take(512).read_to_end(&mut start))
        .with_context(|| format!("cannot read `{}`", shown_path(path)))?;
    ensure!(!start.is_empty(), "`{}` is empty", shown_path(path));
    let is_archive = archive::is_archive(&start);
    let (mut tables, mut acl) = (TableSummary::default(), files.acl.as_deref());
    let exported = if is_archive {
        survey(path, &mut tables, progress)?
    } else if is_acl_conf(&read_text(path, MAX_SETTINGS_BYTES)?) {
        acl = Some(path);
        json!({"authorization": {"sources": [{"type": "file"}]}})
    } else {
        output.loss("Built-in users, built-in rules and bans are only in the archive of `emqx ctl data export`.")?;
        read_settings(path)?
    };
    let mut settings = exported.clone();
    match &files.config {
        Some(config) => hocon::merge(&mut settings, read_settings(config)?),
        None if is_archive => output.loss("The archive lacks the settings of emqx.conf and of variables. If you have any for logins or topics, add --config with the output of `emqx ctl conf show`.")?,
        None => {}
    }
    if settings
        .get("gateway")
        .and_then(Value::as_object)
        .is_some_and(|gateways| gateways.values().any(|one| one.get("authentication").is_some()))
    {
        output.loss("The authenticators of gateways are left out: they stay with the broker.")?;
    }

    let mut authenticators = Authenticators::new(&settings, &exported, files.config.is_some(), output)?;
    let sources = Sources {
        exported: &exported,
        acl,
        folder: files.config.as_ref().unwrap_or(path).with_file_name(""),
    };
    let (mut permissions, mut bans) = (sources.read(&settings, tables, output)?, Bans::default());
    if is_archive {
        read_archive(path, 1, progress, &mut |name, file| {
            if !is_table(name, &TABLES) {
                return Ok(());
            }
            mnesia::read_rows(file, &mut |table, columns| {
                Row::read(table, columns)?
                    .map(|row| permissions.write_row(row, output))
                    .transpose()?;
                authenticators.write_row(table, columns, output)?;
                bans.write_row(table, columns, output)
            })
        })?;
    }
    output.loss("A subscription is denied if it overlaps with a rule that denies, also if it is wider. With the new lines, EMQX disconnects a client that is denied a topic.")?;
    let rules = permissions.finish(authenticators.namespaces, output)?;
    for (name, own) in authenticators.chains {
        output.chain(Chain {
            name,
            authenticators: bans.authenticator().into_iter().chain(own).collect(),
            ..rules.clone()
        })?;
    }
    output.line(BROKER_FILE, &broker_lines(authenticators.has_open_listener))
}

/// On a listener without authentication a client can send any name, so only a ticket may give it the rights of a user.
fn broker_lines(has_open_listener: bool) -> String {
    if has_open_listener {
        BROKER_LINES.replace("body { ", "body { require_ticket = \"true\", ")
    } else {
        BROKER_LINES.to_owned()
    }
}

fn is_acl_conf(content: &str) -> bool {
    text::other_syntax(content) == Some(Syntax::ErlangTerms) || content.trim_start().starts_with('%')
}

/// Also with an ending such as `_ns`.
fn is_table(path: &str, names: &[&str]) -> bool {
    path.strip_prefix("mnesia/")
        .is_some_and(|table| names.iter().any(|name| table.starts_with(name)))
}

fn read_settings(path: &Path) -> anyhow::Result<Value> {
    hocon::parse(&text::with_line_feeds(&read_text(path, MAX_SETTINGS_BYTES)?))
        .with_context(|| format!("cannot read `{}` as HOCON", shown_path(path)))
}

/// Returns the settings of the archive.
fn survey(path: &Path, tables: &mut TableSummary, progress: Progress<'_>) -> anyhow::Result<Value> {
    let (mut settings, mut is_export) = (json!({}), false);
    read_archive(path, 0, progress, &mut |name, file| {
        is_export |= name == "META.hocon";
        if name == "cluster.hocon" {
            let bytes = text::read_limited(file, MAX_SETTINGS_BYTES)?;
            settings = hocon::parse(&text::with_line_feeds(
                &text::decode(&bytes).map_err(|error| anyhow!("it {error}"))?.text,
            ))?;
        } else if is_table(name, &["emqx_acl"]) {
            mnesia::read_rows(file, &mut |table, columns| {
                Row::read(table, columns).map(|row| row.into_iter().for_each(|row| tables.add(row)))
            })?;
        } else if is_table(name, &TABLES) {
            // A table that is not even one is refused before the rest is unpacked.
            mnesia::check_head(file)?;
        }
        Ok(())
    })?;
    ensure!(
        is_export,
        "`{}` has no `META.hocon`, so it is not from `emqx ctl data export`",
        shown_path(path)
    );
    Ok(settings)
}

/// `pass` is 0 or 1.
fn read_archive(
    path: &Path,
    pass: u64,
    progress: Progress<'_>,
    sink: &mut archive::FileSink<'_>,
) -> anyhow::Result<()> {
    struct Counted<'a>(File, u64, &'a dyn Fn(u64));
    impl Read for Counted<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = self.0.read(buffer)?;
            self.1 += length as u64;
            self.2(self.1);
            Ok(length)
        }
    }
    let mut read = || {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        archive::read(Counted(file, pass * size, &|done| progress(done, 2 * size)), sink)
    };
    read().with_context(|| format!("cannot migrate `{}`", shown_path(path)))
}

/// Where the rules of `authorization.sources` are found.
struct Sources<'a> {
    exported: &'a Value,
    acl: Option<&'a Path>,
    /// Of the settings.
    folder: PathBuf,
}

impl Sources<'_> {
    fn read(&self, settings: &Value, tables: TableSummary, output: &mut Output) -> anyhow::Result<Permissions> {
        let no_match = settings.pointer("/authorization/no_match");
        let (mut rules, mut built_in, mut allows_no_match) =
            (Vec::new(), None, no_match.is_some_and(|word| word == "allow"));
        let default = json!([{"type": "file"}]);
        let sources = settings
            .pointer("/authorization/sources")
            .or(self.acl.map(|_| &default));
        if sources.is_none() {
            allows_no_match = false;
            output.loss("The settings have no `authorization.sources`, so no topic is allowed. EMQX then reads its acl.conf: add it with --acl.")?;
        } else if no_match.is_none() {
            output.loss("The settings have no `authorization.no_match`, so a topic without a rule is denied.")?;
        }
        let is_enabled = |source: &&Value| {
            source
                .get("enable")
                .is_none_or(|enabled| enabled != false && enabled != "false")
        };
        for source in hocon::items(sources.unwrap_or(&Value::Null))
            .into_iter()
            .filter(is_enabled)
        {
            match source.get("type").and_then(Value::as_str).unwrap_or_default() {
                "built_in_database" => built_in = Some(rules.len()),
                "file" => rules.extend(self.file_rules(source, output)?),
                other => {
                    allows_no_match = false;
                    output.loss(format!("The source `{other}` is left out, and so are all after it, because it could deny any topic. What earlier sources do not allow is denied."))?;
                    break;
                }
            }
        }
        Permissions::new(rules, built_in, allows_no_match, tables, output)
    }

    fn file_rules(&self, source: &Value, output: &mut Output) -> anyhow::Result<Vec<Rule>> {
        let mut exported =
            hocon::items(self.exported.pointer("/authorization/sources").unwrap_or(&Value::Null)).into_iter();
        let inline = source
            .get("rules")
            .or_else(|| exported.find_map(|source| source.get("rules")))
            .and_then(Value::as_str);
        let named = Path::new(source.get("path").and_then(Value::as_str).unwrap_or("acl.conf"));
        let found = [
            named.to_owned(),
            self.folder.join(named.file_name().unwrap_or_default()),
        ]
        .into_iter()
        .find(|path| path.is_file());
        let (name, content) = match (self.acl, inline, found.as_deref()) {
            (Some(path), ..) | (None, None, Some(path)) => {
                (shown_path(path), read_text(path, MAX_SETTINGS_BYTES)?.to_string())
            }
            (None, Some(rules), _) => ("acl.conf".to_owned(), rules.to_owned()),
            (None, None, None) => bail!(
                "the settings name the rules in `{}`: give that file with --acl",
                shown_path(named)
            ),
        };
        let (mut rules, mut losses) = (Vec::new(), Vec::new());
        for (line, term) in
            erlang_source::parse(&text::with_line_feeds(&content)).with_context(|| format!("cannot read `{name}`"))?
        {
            rules.extend(
                convert_rule(&term, &format!("{name}:{line}:"), &mut losses)
                    .with_context(|| format!("{name}:{line}"))?,
            );
            ensure!(
                rules.len() <= MAX_FILE_RULES,
                "`{name}` has more than {MAX_FILE_RULES} rules"
            );
        }
        losses.into_iter().try_for_each(|loss| output.loss(loss))?;
        Ok(rules)
    }
}
