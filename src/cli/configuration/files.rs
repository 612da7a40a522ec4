//! Turns YAML files into a declared state, and remembers where each part of it stands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use portcullis_client::pb::v1 as pb;
use portcullis_foreign::apply_files::{FileKey, Forgotten, TenantTopics};
use portcullis_model::auth::GLOBAL_CHAIN;
use serde_json::{Map, Value};

use super::lists::{BanFile, ListFile, NameRulesFile};
use super::mistakes::{Field, Mistakes};
use super::place::Place;
use super::rules::read_rules;
use super::source;
use super::users::UserFile;
use crate::cli::authenticators::from_object;
use crate::cli::terminal::output::note;

/// The chain that a file is about.
struct OpenChain {
    declared: pb::DeclaredChain,
    /// The path of the chain in the request, such as `chains[0]`.
    path: String,
}

impl OpenChain {
    fn rules(&mut self) -> &mut pb::ChainRules {
        self.declared.rules.get_or_insert_default()
    }
}

#[derive(Default)]
pub(super) struct Files {
    pub(super) state: pb::DeclaredState,
    pub(super) users: Vec<UserFile>,
    pub(super) lists: Vec<ListFile>,
    /// The chains whose files `migrate` has written.
    pub(super) migrated_chains: BTreeSet<String>,
    /// Where each part was declared, by its path in `state`.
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
        let around = self.places.iter().filter(|(start, _)| path.starts_with(start.as_str()));
        let (start, place) = around.max_by_key(|(start, _)| start.len())?;
        let rest = path.strip_prefix(start.as_str())?;
        Some(place.key(rest.trim_start_matches('.')))
    }

    /// Records where a part is declared. Fails if another file has declared it too.
    fn claim(&mut self, path: String, place: &Place) -> Result<(), String> {
        match self.places.insert(path, place.clone()) {
            Some(other) => Err(format!("is also in {}: keep it in one file", other.line())),
            None => Ok(()),
        }
    }

    fn document(&mut self, place: &Place, value: &Value) {
        let name = value.get("chain").map_or(Ok(GLOBAL_CHAIN), text);
        let name = match self.mistakes.take(&place.key("chain"), name) {
            None | Some("") => GLOBAL_CHAIN,
            Some(name) => name,
        };
        let at = self.find_or_add_chain(name);
        let mut chain = OpenChain {
            declared: self.state.chains.remove(at),
            path: format!("chains[{at}]"),
        };
        self.places
            .entry(format!("{}.name", chain.path))
            .or_insert_with(|| place.key("chain"));

        for field in self.mistakes.fields(place, value, &FileKey::NAMES) {
            if let Some(key) = FileKey::parse(field.key)
                && let Err(why) = self.field(&mut chain, key, &field.place, field.value)
            {
                self.mistakes.add(&field.place, &why);
            }
        }
        self.state.chains.insert(at, chain.declared);

        // A file with such a key alone would remove the rules.
        for key in ["no_match", "forgotten", "client_id_prefix", "tenant_topics"] {
            if value.get(key).is_some() && value.get("rules").is_none() {
                self.mistakes.add(
                    &place.key(key),
                    "needs `rules` in the same file; write `rules: []` for none",
                );
            }
        }
    }

    fn find_or_add_chain(&mut self, name: &str) -> usize {
        let chains = &mut self.state.chains;
        if let Some(at) = chains.iter().position(|chain| chain.name == name) {
            return at;
        }
        chains.push(pb::DeclaredChain {
            name: name.to_owned(),
            ..Default::default()
        });
        chains.len() - 1
    }

    /// Reads one key of a file. The error is about the whole value; mistakes inside it are collected.
    fn field(&mut self, chain: &mut OpenChain, key: FileKey, place: &Place, value: &Value) -> Result<(), String> {
        match key {
            FileKey::Chain => {}
            FileKey::Revision => self.add_revision(value.as_u64().ok_or("must be the number that `dump` has written")?),
            FileKey::ClusterId => {
                self.cluster_ids.insert(text(value)?.to_owned());
            }
            FileKey::Migrated => {
                if value.as_bool().ok_or("must be true or false")? {
                    self.migrated_chains.insert(chain.declared.name.clone());
                }
            }
            FileKey::Settings => {
                self.claim("settings".into(), place)?;
                self.state.settings = Some(super::settings::read(place, value, &mut self.mistakes));
            }
            FileKey::SignIn => {
                self.claim("sign_in".into(), place)?;
                self.state.sign_in = Some(super::sign_in::read(place, value, &mut self.mistakes));
            }
            FileKey::Sites => {
                for (place, value) in self.mistakes.list(place, value) {
                    let site = super::sites::read(&place, value, &chain.declared.name, &mut self.mistakes);
                    self.places.insert(format!("sites[{}]", self.state.sites.len()), place);
                    self.state.sites.push(site);
                }
            }
            FileKey::Authenticators => {
                self.claim(format!("{}.authenticators", chain.path), place)?;
                for (place, value) in self.mistakes.list(place, value) {
                    self.authenticator(&mut chain.declared, &place, value);
                }
            }
            FileKey::Rules => {
                self.claim(format!("{}.rules.acl", chain.path), place)?;
                chain.rules().acl = read_rules(place, value, &mut self.mistakes);
            }
            FileKey::NoMatch => {
                self.claim(format!("{}.rules.no_match", chain.path), place)?;
                let decision = if allows(value)? {
                    pb::Decision::Allow
                } else {
                    pb::Decision::Deny
                };
                chain.rules().no_match = decision.into();
            }
            FileKey::Forgotten => {
                self.claim(format!("{}.rules.deny_forgotten", chain.path), place)?;
                let choice = value
                    .as_str()
                    .and_then(Forgotten::parse)
                    .ok_or("must be `least` or `deny`")?;
                chain.rules().deny_forgotten = Some(choice == Forgotten::Deny);
            }
            FileKey::ClientIdPrefix => {
                self.claim(format!("{}.rules.client_id_prefix", chain.path), place)?;
                let prefix = value.as_str().ok_or("must be text, such as `${namespace}:`")?;
                chain.rules().client_id_prefix = Some(prefix.to_owned());
            }
            FileKey::TenantTopics => {
                self.claim(format!("{}.rules.share_tenant_topics", chain.path), place)?;
                let mode =
                    serde_json::from_value::<TenantTopics>(value.clone()).map_err(|_| "must be `apart` or `shared`")?;
                chain.rules().share_tenant_topics = Some(mode == TenantTopics::Shared);
            }
            FileKey::Groups => self.groups(chain, "", place, value),
            FileKey::Namespaces => self.namespaces(chain, place, value),
            FileKey::NameRules => self.lists.push(ListFile::NameRules(NameRulesFile {
                path: place.beside(text(value)?),
                chain: chain.declared.name.clone(),
            })),
            FileKey::Bans => self.lists.push(ListFile::Bans(BanFile {
                path: place.beside(text(value)?),
                chain: chain.declared.name.clone(),
            })),
        }
        Ok(())
    }

    /// The oldest dump counts. In the request, the revision 0 means that no file is from a dump.
    fn add_revision(&mut self, revision: u64) {
        let is_oldest = self.state.revision == 0 || revision < self.state.revision;
        if revision > 0 && is_oldest {
            self.state.revision = revision;
        }
    }

    fn authenticator(&mut self, chain: &mut pb::DeclaredChain, place: &Place, value: &Value) {
        if value.get("timeout").is_some_and(Value::is_number) {
            self.mistakes
                .add(&place.key("timeout"), "must have a unit, as in `5s` or `500ms`");
            return;
        }
        if let Some(why) = value.get("needs_review") {
            let why = why.as_str().unwrap_or_default().trim_end_matches('.');
            self.mistakes.add(
                &place.key("needs_review"),
                &format!("is set by `migrate`. {why}. Then remove this line."),
            );
            return;
        }
        let mut fields = Map::new();
        for field in self.mistakes.entries(place, value) {
            if field.key != "users" && !field.value.is_null() {
                fields.insert(field.key.to_owned(), field.value.clone());
            }
        }
        let mut authenticator = match from_object(fields) {
            Ok(authenticator) => authenticator,
            Err(errors) => {
                for (field, why) in errors {
                    self.mistakes.add(&place.key(&field), &why);
                }
                return;
            }
        };
        if authenticator.chain.is_empty() {
            authenticator.chain.clone_from(&chain.name);
        }

        let user_files = value.get("users").unwrap_or(&Value::Null);
        for (place, value) in self.mistakes.list(&place.key("users"), user_files) {
            self.users
                .extend(UserFile::new(&authenticator, &place, value, &mut self.mistakes));
        }
        chain.authenticators.push(authenticator);
    }

    fn namespaces(&mut self, chain: &mut OpenChain, place: &Place, value: &Value) {
        for namespace in self.mistakes.entries(place, value) {
            for field in self
                .mistakes
                .fields(&namespace.place, namespace.value, &["rules", "groups"])
            {
                if field.key == "rules" {
                    self.rule_set(chain, namespace.key, None, &field);
                } else {
                    self.groups(chain, namespace.key, &field.place, field.value);
                }
            }
        }
    }

    fn groups(&mut self, chain: &mut OpenChain, namespace: &str, place: &Place, value: &Value) {
        for group in self.mistakes.entries(place, value) {
            if group.key.is_empty() {
                self.mistakes.add(&group.place, "a group needs a name");
            }
            self.rule_set(chain, namespace, Some(group.key), &group);
        }
    }

    /// Adds the rules of a group, or else those of the whole namespace.
    fn rule_set(&mut self, chain: &mut OpenChain, namespace: &str, group: Option<&str>, rules: &Field<'_>) {
        let path = format!("{}.rule_sets[{}]", chain.path, chain.declared.rule_sets.len());
        for field in ["acl", "group", "namespace"] {
            self.places.insert(format!("{path}.{field}"), rules.place.clone());
        }
        chain.declared.rule_sets.push(pb::DeclaredRules {
            namespace: namespace.to_owned(),
            group: group.unwrap_or_default().to_owned(),
            acl: read_rules(&rules.place, rules.value, &mut self.mistakes),
        });
    }
}

fn text(value: &Value) -> Result<&str, &'static str> {
    value.as_str().ok_or("must be text")
}

pub(super) fn allows(value: &Value) -> Result<bool, &'static str> {
    match value.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("allow") => Ok(true),
        Some("deny") => Ok(false),
        _ => Err("must be `allow` or `deny`"),
    }
}
