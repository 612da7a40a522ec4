//! Turns YAML files into a declared state, and remembers where each part of it stands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::{AclRule, GLOBAL_CHAIN};
use serde_json::Value;

use super::lists::{ListFile, ListKind};
use super::source;
use super::source::{Mistakes, Place};
use super::users::UserFile;
use crate::cli::authenticators::from_object;
use crate::cli::output::note;

const KEYS: [&str; 14] = [
    "revision",
    "cluster_id",
    "settings",
    "chain",
    "authenticators",
    "rules",
    "no_match",
    "forgotten",
    "client_id_prefix",
    "groups",
    "namespaces",
    "name_rules",
    "bans",
    "migrated",
];

const CUT_OFF_RULE: &str = "is cut off at ` #`, which begins a comment in YAML. Put the rule in single quotes, \
    and a topic with spaces in double quotes, as in 'deny all \"eq #\"'";

#[derive(Default)]
pub(super) struct Files {
    pub(super) state: pb::DeclaredState,
    pub(super) users: Vec<UserFile>,
    pub(super) lists: Vec<ListFile>,
    /// The chains whose files `migrate` has written.
    pub(super) migrated_chains: BTreeSet<String>,
    /// By the path in `state`.
    places: BTreeMap<String, Place>,
    /// The clusters from which the files were dumped.
    cluster_ids: BTreeSet<String>,
    mistakes: Mistakes,
}

impl Files {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let mut files = Self::default();
        for (place, value) in source::read(path, &mut files.mistakes)? {
            files.document(&place, &value);
        }
        std::mem::take(&mut files.mistakes).check()?;
        if files.cluster_ids.len() > 1 && files.state.revision > 0 {
            note("warning: the files are dumps of different clusters, so their `revision` is ignored");
            files.state.revision = 0;
        }
        files.state.cluster_id = files.cluster_ids.pop_first().unwrap_or_default();
        Ok(files)
    }

    /// Finds a path of the request in the files.
    pub(super) fn place_of(&self, path: &str) -> Option<Place> {
        let (_, place, rest) = self
            .places
            .iter()
            .filter_map(|(start, place)| Some((start.len(), place, path.strip_prefix(start)?)))
            .max_by_key(|(length, ..)| *length)?;
        Some(place.key(rest.trim_start_matches('.')))
    }

    /// Fails if another file has declared the same.
    fn claim(&mut self, path: String, place: &Place) -> bool {
        let other = self.places.insert(path, place.clone());
        other
            .inspect(|other| {
                self.mistakes
                    .add(place, &format!("is also in {}: keep it in one file", other.line()))
            })
            .is_none()
    }

    fn document(&mut self, place: &Place, value: &Value) {
        let name = value.get("chain").map_or(Ok(GLOBAL_CHAIN), text);
        let name = self
            .mistakes
            .take(&place.key("chain"), name)
            .filter(|name| !name.is_empty())
            .unwrap_or(GLOBAL_CHAIN);
        let at = self
            .state
            .chains
            .iter()
            .position(|chain| chain.name == name)
            .unwrap_or(self.state.chains.len());
        if at == self.state.chains.len() {
            self.state.chains.push(pb::DeclaredChain {
                name: name.to_owned(),
                ..Default::default()
            });
        }
        let mut chain = self.state.chains.remove(at);
        let path = format!("chains[{at}]");
        self.places
            .entry(format!("{path}.name"))
            .or_insert_with(|| place.key("chain"));
        for (key, place, value) in self.mistakes.fields(place, value, &KEYS) {
            match key {
                "revision" => {
                    let revision = self.mistakes.take(
                        &place,
                        value.as_u64().ok_or("must be the number that `dump` has written"),
                    );
                    self.state.revision = revision
                        .into_iter()
                        .chain([self.state.revision])
                        .filter(|known| *known > 0)
                        .min()
                        .unwrap_or(0);
                }
                "cluster_id" => {
                    let id = self.mistakes.take(&place, text(value));
                    self.cluster_ids.extend(id.map(str::to_owned));
                }
                "migrated" => {
                    let is_migrated = value.as_bool().ok_or("must be true or false");
                    if self.mistakes.take(&place, is_migrated) == Some(true) {
                        self.migrated_chains.insert(name.to_owned());
                    }
                }
                "settings" if self.claim("settings".into(), &place) => self.settings(&place, value),
                "authenticators" if self.claim(format!("{path}.authenticators"), &place) => {
                    self.authenticators(&mut chain, &place, value)
                }
                "rules" if self.claim(format!("{path}.rules.acl"), &place) => {
                    chain.rules.get_or_insert_default().acl = self.rules(&place, value)
                }
                "no_match" if self.claim(format!("{path}.rules.no_match"), &place) => {
                    let decision = self.mistakes.take(&place, allows(value)).map(|allows| {
                        if allows {
                            pb::Decision::Allow
                        } else {
                            pb::Decision::Deny
                        }
                    });
                    chain.rules.get_or_insert_default().no_match = decision.unwrap_or_default().into();
                }
                "forgotten" if self.claim(format!("{path}.rules.deny_forgotten"), &place) => {
                    let denies = match value.as_str() {
                        Some("deny") => Ok(true),
                        Some("least") => Ok(false),
                        _ => Err("must be `least` or `deny`"),
                    };
                    chain.rules.get_or_insert_default().deny_forgotten = self.mistakes.take(&place, denies);
                }
                "client_id_prefix" if self.claim(format!("{path}.rules.client_id_prefix"), &place) => {
                    let prefix = value.as_str().ok_or("must be text, such as `${namespace}:`");
                    chain.rules.get_or_insert_default().client_id_prefix =
                        self.mistakes.take(&place, prefix).map(str::to_owned);
                }
                "groups" => self.groups(&mut chain, &path, "", &place, value),
                "namespaces" => self.namespaces(&mut chain, &path, &place, value),
                "name_rules" | "bans" => {
                    let kind = if key == "bans" {
                        ListKind::Bans
                    } else {
                        ListKind::NameRules { chain: name.to_owned() }
                    };
                    let file = self.mistakes.take(&place, text(value)).map(|name| place.beside(name));
                    self.lists.extend(file.map(|path| ListFile { path, kind }));
                }
                _ => {}
            }
        }
        // Otherwise a file with such a key alone would remove the rules.
        for key in ["no_match", "forgotten", "client_id_prefix"] {
            if value.get(key).is_some() && value.get("rules").is_none() {
                self.mistakes.add(
                    &place.key(key),
                    "needs `rules` in the same file; write `rules: []` for none",
                );
            }
        }
        self.state.chains.insert(at, chain);
    }

    fn settings(&mut self, place: &Place, value: &Value) {
        let settings = super::settings::read(place, value, &mut self.mistakes);
        self.state.settings = Some(settings);
    }

    fn authenticators(&mut self, chain: &mut pb::DeclaredChain, place: &Place, value: &Value) {
        for (place, value) in self.mistakes.list(place, value) {
            if value.get("timeout").is_some_and(Value::is_number) {
                self.mistakes
                    .add(&place.key("timeout"), "must have a unit, as in `5s` or `500ms`");
                continue;
            }
            let fields = self
                .mistakes
                .entries(&place, value)
                .into_iter()
                .filter(|(key, _, value)| *key != "users" && !value.is_null());
            match from_object(fields.map(|(key, _, value)| (key.to_owned(), value.clone())).collect()) {
                Err(errors) => errors
                    .iter()
                    .for_each(|(field, why)| self.mistakes.add(&place.key(field), why)),
                Ok(mut authenticator) => {
                    if authenticator.chain.is_empty() {
                        authenticator.chain.clone_from(&chain.name);
                    }
                    for (place, file) in self
                        .mistakes
                        .list(&place.key("users"), value.get("users").unwrap_or(&Value::Null))
                    {
                        self.users
                            .extend(UserFile::new(&authenticator, &place, file, &mut self.mistakes));
                    }
                    chain.authenticators.push(authenticator);
                }
            }
        }
    }

    fn namespaces(&mut self, chain: &mut pb::DeclaredChain, path: &str, place: &Place, value: &Value) {
        for (namespace, place, value) in self.mistakes.entries(place, value) {
            for (key, place, value) in self.mistakes.fields(&place, value, &["rules", "groups"]) {
                match key {
                    "rules" => self.rule_set(chain, path, (namespace, ""), &place, value),
                    _ => self.groups(chain, path, namespace, &place, value),
                }
            }
        }
    }

    fn groups(&mut self, chain: &mut pb::DeclaredChain, path: &str, namespace: &str, place: &Place, value: &Value) {
        for (group, place, value) in self.mistakes.entries(place, value) {
            if group.is_empty() {
                self.mistakes.add(&place, "a group needs a name");
            }
            self.rule_set(chain, path, (namespace, group), &place, value);
        }
    }

    fn rule_set(
        &mut self,
        chain: &mut pb::DeclaredChain,
        path: &str,
        (namespace, group): (&str, &str),
        place: &Place,
        value: &Value,
    ) {
        for field in ["acl", "group", "namespace"] {
            self.places.insert(
                format!("{path}.rule_sets[{}].{field}", chain.rule_sets.len()),
                place.clone(),
            );
        }
        chain.rule_sets.push(pb::DeclaredRules {
            namespace: namespace.to_owned(),
            group: group.to_owned(),
            acl: self.rules(place, value),
        });
    }

    fn rules(&mut self, place: &Place, value: &Value) -> Vec<pb::AclRule> {
        let parse = |place: &Place, value: &Value| {
            let line = value
                .as_str()
                .ok_or("must be one line, such as `allow publish a/#`; quote a rule that contains `: `")?;
            match line.parse::<AclRule>() {
                Err(_) if line.split_whitespace().count() == 2 => {
                    Err("has no topic; if it is `#`, put the whole rule in quotes".to_owned())
                }
                _ if place
                    .comment_after(line)
                    .is_some_and(|comment| is_cut_off(line, comment)) =>
                {
                    Err(CUT_OFF_RULE.to_owned())
                }
                rule => rule.map(Into::into),
            }
        };
        self.mistakes
            .list(place, value)
            .into_iter()
            .filter_map(|(place, value)| self.mistakes.take(&place, parse(&place, value)))
            .collect()
    }
}

/// Whether the `#` of a comment was probably meant as the end of the rule's topic.
fn is_cut_off(line: &str, comment: &str) -> bool {
    let is_valid_with_comment = format!("{line} {comment}").parse::<AclRule>().is_ok();
    let Ok(rule) = line.parse::<AclRule>() else {
        return is_valid_with_comment;
    };
    if rule.topic.ends_with('#') {
        return false;
    }
    rule.topic == "eq" || !is_valid_with_comment
}

pub(super) fn text(value: &Value) -> Result<&str, &'static str> {
    value.as_str().ok_or("must be text")
}

pub(super) fn allows(value: &Value) -> Result<bool, &'static str> {
    match value.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("allow") => Ok(true),
        Some("deny") => Ok(false),
        _ => Err("must be `allow` or `deny`"),
    }
}
