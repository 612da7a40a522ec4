//! Turns the state of a cluster into the files of `apply`.

use std::time::Duration;

use portcullis_client::pb::v1 as pb;
use portcullis_foreign::apply_files::{
    ApplyFile, AuthenticatorEntry, Forgotten, SETTINGS_FILE, TenantTopics, chain_file,
};
use portcullis_model::auth::{OnFailure, RulePermission, default_id};
use portcullis_server::admin::DEFAULT_TIMEOUT;
use portcullis_server::cluster_settings::{SETTINGS, SettingKind};
use serde_json::{Map, Value};

use super::rules::written_rules;
use super::sites::{self, SITES_FILE};
use crate::cli::terminal::output::normalize;

pub(super) struct DumpedFile {
    pub(super) name: String,
    pub(super) content: ApplyFile,
}

/// One file has the settings, one the sites, and each chain has its own.
pub(super) fn dumped_files(state: &pb::DeclaredState) -> Vec<DumpedFile> {
    let mut files = vec![DumpedFile {
        name: SETTINGS_FILE.to_owned(),
        content: ApplyFile {
            settings: Some(settings(&state.settings.clone().unwrap_or_default())),
            sign_in: state.sign_in.as_ref().map(super::sign_in::written),
            ..ApplyFile::default()
        },
    }];
    for declared in &state.chains {
        files.push(DumpedFile {
            name: chain_file(&declared.name),
            content: chain(declared),
        });
    }
    if !state.sites.is_empty() {
        files.push(DumpedFile {
            name: SITES_FILE.to_owned(),
            content: ApplyFile {
                sites: state.sites.iter().map(sites::written).collect(),
                ..ApplyFile::default()
            },
        });
    }
    for file in &mut files {
        file.content.revision = Some(state.revision);
        file.content.cluster_id.clone_from(&state.cluster_id);
    }
    files
}

fn settings(settings: &pb::ClusterSettings) -> Value {
    let mut values = Map::new();
    for setting in SETTINGS {
        let value = match &setting.kind {
            SettingKind::Decision(field) => Value::from(field.sent_word(settings)),
            SettingKind::Switch(field) => Value::from(field.sent(settings)),
            SettingKind::Duration(field, _) => Value::from(exact(field.sent(settings))),
            SettingKind::Limit(field) => Value::from(field.sent(settings)),
            SettingKind::Networks(field) => Value::from(field.sent(settings).unwrap_or_default().networks),
        };
        let Some(group) = setting.group() else {
            values.insert(setting.path.to_owned(), value);
            continue;
        };
        if let Value::Object(members) = values.entry(group).or_insert_with(|| Map::new().into()) {
            members.insert(setting.name().to_owned(), value);
        }
    }
    Value::Object(values)
}

fn chain(chain: &pb::DeclaredChain) -> ApplyFile {
    let rules = chain.rules.clone().unwrap_or_default();
    let mut file = ApplyFile {
        chain: Some(chain.name.clone()),
        authenticators: Some(chain.authenticators.iter().map(authenticator).collect()),
        rules: Some(written_rules(&rules.acl)),
        no_match: Some(RulePermission::allow_if(rules.no_match() == pb::Decision::Allow)),
        client_id_prefix: rules.client_id_prefix.clone(),
        tenant_topics: rules.share_tenant_topics.map(|shares| {
            if shares {
                TenantTopics::Shared
            } else {
                TenantTopics::Apart
            }
        }),
        ..ApplyFile::default()
    };
    if rules.deny_forgotten() {
        file.forgotten = Some(Forgotten::Deny);
    }
    for set in &chain.rule_sets {
        let lines = written_rules(&set.acl);
        if set.namespace.is_empty() {
            file.groups.insert(set.group.clone(), lines);
            continue;
        }
        let namespace = file.namespaces.entry(set.namespace.clone()).or_default();
        if set.group.is_empty() {
            namespace.rules = Some(lines);
        } else {
            namespace.groups.insert(set.group.clone(), lines);
        }
    }
    file
}

/// Fields that have their default are left out.
fn authenticator(stored: &pb::Authenticator) -> AuthenticatorEntry {
    let mut settings = serde_json::to_value(&stored.settings).unwrap_or_default();
    normalize(&mut settings);
    let on_failure = if stored.on_failure() == pb::authenticator::OnFailure::Deny {
        OnFailure::Deny
    } else {
        OnFailure::Next
    };
    AuthenticatorEntry {
        id: unless_default(stored.id.clone(), default_id(&stored.mechanism, &stored.backend)),
        mechanism: stored.mechanism.clone(),
        backend: stored.backend.clone(),
        enabled: unless_default(stored.enabled(), true),
        precondition: stored.precondition.clone(),
        on_failure,
        timeout: unless_default(exact(stored.timeout), exact(Some(DEFAULT_TIMEOUT.into()))),
        settings: unless_default(settings, Map::new().into()),
        ..AuthenticatorEntry::default()
    }
}

fn unless_default<T: PartialEq>(value: T, default: T) -> Option<T> {
    if value == default { None } else { Some(value) }
}

/// Writes a duration in the largest unit that loses nothing.
fn exact(duration: Option<pbjson_types::Duration>) -> String {
    let nanos = duration
        .and_then(|duration| Duration::try_from(duration).ok())
        .unwrap_or_default()
        .as_nanos();
    let units = [
        ("h", 3_600_000_000_000),
        ("m", 60_000_000_000),
        ("s", 1_000_000_000),
        ("ms", 1_000_000),
    ];
    match units.into_iter().find(|(_, length)| nanos.is_multiple_of(*length)) {
        Some((unit, length)) => format!("{}{unit}", nanos / length),
        None => format!("{}.{:06}ms", nanos / 1_000_000, nanos % 1_000_000),
    }
}
