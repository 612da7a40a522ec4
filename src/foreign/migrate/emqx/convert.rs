//! The steps of a move from EMQX.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use portcullis_model::auth::AclRule;
use portcullis_model::text::shown_path;
use serde_json::{Value, json};

use super::acl_location::AclLocation;
use super::authenticators::Authenticators;
use super::bans::Bans;
use super::broker_lines::{BrokerLines, choose_version};
use super::export::{Progress, Survey};
use super::external_sources::use_sent_names;
use super::listeners::EmqxListener;
use super::permissions::BuiltInRules;
use super::profile::{SecurityProfile, apply_profile};
use super::remains::Remains;
use super::rule_table::RuleRow;
use super::settings::{Layer, MAX_SETTINGS_BYTES, is_acl_conf, list, read_settings};
use super::sources::RuleSources;
use super::version::EmqxVersion;
use super::{archive, export, hocon};
use crate::migrate::input::read_text;
use crate::migrate::output::{MigratedChain, MigrationOutput};

pub struct EmqxFiles {
    /// An export, or else settings or `acl.conf`.
    pub file: PathBuf,
    pub config: Option<PathBuf>,
    pub acl: Option<PathBuf>,
    /// The version of EMQX that gets the new lines. It overrides the one that an archive names.
    pub version: Option<String>,
    /// The operator says that EMQX has no authenticator that the input lacks.
    pub admits_anonymous: bool,
    pub profile: Option<SecurityProfile>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum InputKind {
    Archive,
    Settings,
    Rules,
}

pub fn emqx(files: &EmqxFiles, output: &mut MigrationOutput, progress: Progress<'_>) -> anyhow::Result<()> {
    let kind = input_kind(&files.file)?;
    let survey = read_input(files, kind, output, progress)?;
    let known_version = files
        .version
        .as_deref()
        .or(survey.version.as_deref())
        .map(EmqxVersion::parse)
        .transpose()?;
    let settings = effective_settings(files, kind, &survey.settings, output)?;
    let main_chain = output.main_chain().to_owned();
    let listeners = EmqxListener::read_all(&settings, &main_chain)?;
    let mut authenticators =
        Authenticators::new(&settings, &survey.settings, &listeners, has_top_layer(files), output)?;
    // From version 6 on, a security profile in the environment can close a broker without authenticators.
    let first_with_profiles = EmqxVersion::parse("6.0.0")?;
    let is_open_by_default = known_version.is_some_and(|version| version < first_with_profiles);
    let profile = files.profile.or(is_open_by_default.then_some(SecurityProfile::Legacy));
    apply_profile(profile, &settings, &mut authenticators, output)?;
    let has_all_authenticators = is_complete(&settings) && settings.get("authentication").is_some();
    authenticators.open_empty_chains(
        files.admits_anonymous || is_open_by_default && has_all_authenticators,
        output,
    )?;
    let version = choose_version(known_version, &authenticators, output)?;

    let location = AclLocation {
        given: if kind == InputKind::Rules {
            Some(&files.file)
        } else {
            files.acl.as_deref()
        },
        input: &files.file,
        exported: &survey.settings,
        settings_folder: files.config.as_ref().unwrap_or(&files.file).with_file_name(""),
    };
    let mut sources = RuleSources::read(&settings, &location, &survey, output)?;
    let has_namespace_rules = !survey.rules.namespaces.is_empty();
    let mut built_in = BuiltInRules::new(survey.rules, sources.has_built_in, output)?;
    let mut bans = Bans::default();
    if kind == InputKind::Archive {
        export::read_rows(&files.file, progress, &mut |table, columns| {
            if let Some(row) = RuleRow::read(table, columns)? {
                built_in.write_row(row, output)?;
            }
            authenticators.write_row(table, columns, output)?;
            bans.write_row(table, columns, output)
        })?;
    }
    authenticators.list_bootstrap_files(output)?;
    output.loss(
        "A subscription is denied if it overlaps with a rule that denies, also if it is wider. A rule for `a/+` \
         does not allow `a/#`. With the new configuration, EMQX disconnects a client that is denied a topic.",
    )?;
    let remains = Remains {
        settings: &settings,
        listeners: &listeners,
        authenticators: &authenticators,
    };
    let bypasses = remains.bypasses()?;
    if !bypasses.is_empty() || !authenticators.prove_names() {
        use_sent_names(&mut sources.entries, output)?;
    }
    if sources.has_external() && !authenticators.namespaces.is_empty() {
        output
            .loss("A rule source allows the clients of a namespace something only if its lookup has `${namespace}`.")?;
    }
    let mut rules = built_in.finish(authenticators.namespaces.clone(), output)?;
    rules.sources = sources.entries;
    rules.allows_no_match = sources.allows_no_match;
    // EMQX gives the clients of a namespace all rules of its sources.
    let has_namespaces = has_namespace_rules || !authenticators.namespaces.is_empty();
    rules.shares_tenant_topics =
        has_namespaces && (sources.trusts_tenants_names || rules.rules.iter().any(AclRule::trusts_tenants_names));
    if authenticators.chains.len() > 1 {
        output.loss(
            "Each chain has its own copy of the rules and sources. Scripts for EMQX change only those of `global`.",
        )?;
    }
    for (name, own) in &authenticators.chains {
        output.chain(MigratedChain {
            name: name.clone(),
            authenticators: bans.authenticator().into_iter().chain(own.iter().cloned()).collect(),
            ..rules.clone()
        })?;
    }

    report_remains(&remains, &bypasses, &bans, output)?;
    if !built_in.has_allowed && !sources.can_allow && !sources.allows_no_match {
        report_no_topic(sources.gap.as_deref(), &authenticators, output)?;
    } else if let Some(gap) = sources.gap {
        output.major_loss(gap)?;
    }
    let lines = BrokerLines {
        version,
        main_chain: &main_chain,
        authenticators: &authenticators,
        listeners: &listeners,
        sources: &rules.sources,
        has_namespaces,
        bypass: bypasses.first().map(String::as_str),
    };
    lines.write(output)
}

fn report_remains(
    remains: &Remains<'_>,
    bypasses: &[String],
    bans: &Bans,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    for place in bypasses {
        output.loss(format!(
            "EMQX does not ask Portcullis about the logins that {place} admits. Those clients get only the \
                 rules of their names and of the chain."
        ))?;
    }
    remains.list_unknown_settings(output)?;
    remains.list_removals(bans.has_rows, output)?;
    if let Some(cause) = remains.authenticators.why_no_login() {
        if bypasses.is_empty() {
            output.no_client_works(cause)?;
        } else {
            output.loss(cause)?;
        }
    }
    Ok(())
}

fn input_kind(path: &Path) -> anyhow::Result<InputKind> {
    ensure!(
        path.is_file() || !path.exists(),
        "`{}` is no regular file: give the archive itself",
        shown_path(path)
    );
    let mut start = Vec::new();
    File::open(path)
        .and_then(|file| file.take(archive::HEADER_BYTES).read_to_end(&mut start))
        .with_context(|| format!("cannot read `{}`", shown_path(path)))?;
    ensure!(!start.is_empty(), "`{}` is empty", shown_path(path));
    if archive::is_archive(&start) {
        Ok(InputKind::Archive)
    } else if is_acl_conf(&read_text(path, MAX_SETTINGS_BYTES)?) {
        Ok(InputKind::Rules)
    } else {
        Ok(InputKind::Settings)
    }
}

fn read_input(
    files: &EmqxFiles,
    kind: InputKind,
    output: &mut MigrationOutput,
    progress: Progress<'_>,
) -> anyhow::Result<Survey> {
    output.record_read(&files.file);
    let settings = match kind {
        InputKind::Archive => {
            let survey = export::survey(&files.file, progress)?;
            if !survey.has_ban_table {
                output.loss("The archive has no table of bans, so keep the bans in EMQX.")?;
            }
            return Ok(survey);
        }
        InputKind::Settings => read_settings(&files.file, output)?,
        InputKind::Rules => {
            ensure!(
                files.acl.is_none(),
                "`{}` is an acl.conf already: leave out --acl",
                shown_path(&files.file)
            );
            json!({})
        }
    };
    output.loss("Built-in users, built-in rules and bans are only in the archive of `emqx ctl data export`.")?;
    Ok(Survey {
        settings,
        ..Survey::default()
    })
}

fn has_top_layer(files: &EmqxFiles) -> bool {
    files.config.as_deref().map(Layer::of) == Some(Layer::Top)
}

/// Merges the settings of the input with those of `--config`, in EMQX's order.
fn effective_settings(
    files: &EmqxFiles,
    kind: InputKind,
    input: &Value,
    output: &mut MigrationOutput,
) -> anyhow::Result<Value> {
    let input_layer = if kind == InputKind::Archive {
        Layer::Cluster
    } else {
        Layer::of(&files.file)
    };
    let mut settings = input.clone();
    if let Some(path) = &files.config {
        let config = read_settings(path, output)?;
        if Layer::of(path) < input_layer {
            settings = config;
            hocon::merge(&mut settings, input.clone());
        } else {
            hocon::merge(&mut settings, config);
        }
        let earlier_types = source_types(input);
        if !earlier_types.is_empty() && earlier_types != source_types(&settings) {
            output.loss(format!(
                "The `authorization.sources` of `{}` are left out, because `{}` has others and overrides \
                     them, as emqx.conf does.",
                shown_path(&files.file),
                shown_path(path)
            ))?;
        }
    }
    if !is_complete(&settings) {
        output.loss(
            "EMQX merges base.hocon, cluster.hocon, emqx.conf and variables, and the input has only some of them. \
             If the others have settings for logins or topics, give --config the output of `emqx ctl conf show`.",
        )?;
    }
    Ok(settings)
}

/// Hardly any file has all of these keys, except for the output of `emqx ctl conf show`.
fn is_complete(settings: &Value) -> bool {
    ["node", "sysmon", "mqtt", "listeners"]
        .iter()
        .all(|key| settings.get(key).is_some())
}

fn source_types(settings: &Value) -> Vec<&Value> {
    list(settings, "/authorization/sources")
        .into_iter()
        .filter_map(|source| source.get("type"))
        .collect()
}

/// Rules that allow nothing are intended if clients bring their own rights, and no source is lost.
fn report_no_topic(
    gap: Option<&str>,
    authenticators: &Authenticators,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    const ONLY_OWN_RIGHTS: &str =
        "No rule allows any topic, except for superusers and for clients that get rules from a token or a backend.";
    match gap {
        Some(gap) => output.no_client_works(format!("{ONLY_OWN_RIGHTS} {gap}")),
        None if authenticators.can_grant_rights() => output.loss(ONLY_OWN_RIGHTS),
        None => output.no_client_works("No rule allows any topic. Add rules to the YAML file of the chain."),
    }
}
