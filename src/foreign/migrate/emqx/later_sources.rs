//! The part of EMQX's list that begins with a database, a service or a rule for a prefix.
//!
//! Stored rules of names come before all rule sources, and those of the chain after them. So the rules in between become rule lists.

use portcullis_backends::{AuthenticatorTexts, MAX_RULE_BLOCKS};
use portcullis_model::auth::{AclRule, NameKind, RULES_MECHANISM};
use serde_json::{Map, Value, json};

use super::acl::EmqxRule;
use super::authenticator_entry::{adapt_settings, review, take_entry};
use super::condition::Who;
use super::permissions::Permissions;
use super::rule_table::RuleRow;
use super::settings::is_on;
use crate::apply_files::{AuthenticatorEntry, rule_lines};
use crate::migrate::MigrationOutput;
use crate::migrate::output::MigratedChain;

pub(super) const EXTERNAL_TYPES: [&str; 5] = ["http", "postgresql", "mysql", "mongodb", "redis"];

pub(super) enum LaterSource {
    Rules(Vec<EmqxRule>),
    BuiltIn,
    External(Box<AuthenticatorEntry>),
}

#[derive(Default)]
pub(super) struct LaterSources {
    pub(super) all: Vec<LaterSource>,
    /// The rows of the built-in database, if that is one of these sources.
    pub(super) rows: Vec<RuleRow>,
}

/// Rules in a row that are for the same clients.
struct Block {
    who: Who,
    acl: Vec<AclRule>,
}

impl LaterSources {
    pub(super) fn has_built_in(&self) -> bool {
        self.all.iter().any(|source| matches!(source, LaterSource::BuiltIn))
    }

    pub(super) fn has_external(&self) -> bool {
        self.all.iter().any(|source| matches!(source, LaterSource::External(_)))
    }

    /// `broker` has all settings of EMQX.
    pub(super) fn add_external(
        &mut self,
        kind: &str,
        source: &Value,
        broker: &Value,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<()> {
        // Only MQTT clients log in here.
        let mut settings: Map<String, Value> =
            serde_json::from_str(&source.to_string().replace("${proto_name}", "MQTT"))?;
        settings.shift_remove("type");
        if let Some(cache) = broker.pointer("/authorization/cache") {
            let has_exceptions = cache.pointer("/excludes/0").is_some();
            if has_exceptions || !is_on(cache, "enable")? {
                settings.insert("cache".to_owned(), json!({"enable": false}));
            } else if let Some(ttl) = cache.get("ttl").filter(|ttl| ttl.is_string()) {
                settings.insert("cache".to_owned(), json!({"ttl": ttl}));
            }
        }
        let mut entry = AuthenticatorEntry {
            mechanism: RULES_MECHANISM.to_owned(),
            backend: kind.to_owned(),
            ..take_entry(&mut settings)
        };
        let settings = adapt_settings(&entry, settings);
        let chain = output.main_chain().to_owned();
        review(&mut entry, &settings, &chain, output)?;
        entry.settings = Some(settings);
        self.all.push(LaterSource::External(Box::new(entry)));

        let remark = if kind == "http" {
            "Status 401 and 404 are failures, and 403 denies."
        } else {
            "In its topics, `%u` and `%c` are now placeholders."
        };
        output.loss(format!("While the source `{kind}` fails, the topics that reach it are refused; EMQX went on to the next source. {remark}"))
    }

    /// Puts the sources into a chain that has the rules before them.
    pub(super) fn write(
        mut self,
        chain: &mut MigratedChain,
        permissions: &mut Permissions,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<()> {
        if !chain.rules.is_empty() && !self.all.is_empty() {
            output.loss("The rules for all clients that come before a source are now in the rule list `acl-1`. Scripts for EMQX cannot change or delete them there.")?;
        }
        let mut blocks = vec![Block {
            who: Who::AllClients,
            acl: std::mem::take(&mut chain.rules),
        }];
        for source in std::mem::take(&mut self.all) {
            let rules = match source {
                LaterSource::Rules(rules) => rules,
                LaterSource::BuiltIn => self.built_in_rules(output)?,
                LaterSource::External(entry) => {
                    add_lists(std::mem::take(&mut blocks), chain);
                    chain.sources.push(*entry);
                    continue;
                }
            };
            for rule in rules {
                let acl = permissions.flatten(std::slice::from_ref(&rule), output)?;
                match blocks.last_mut() {
                    Some(last) if last.who == rule.who => last.acl.extend(acl),
                    _ => blocks.push(Block { who: rule.who, acl }),
                }
            }
        }
        if let Some(last) = blocks.pop_if(|block| block.who == Who::AllClients) {
            chain.rules = last.acl;
        }
        add_lists(blocks, chain);
        Ok(())
    }

    /// EMQX checks the rules of the client ID, then those of the user name, then those for all.
    fn built_in_rules(&mut self, output: &mut MigrationOutput) -> anyhow::Result<Vec<EmqxRule>> {
        self.rows
            .sort_by_key(|row| std::cmp::Reverse(row.who.owner().map(|owner| owner.kind)));
        let mut rules = Vec::new();
        for row in self.rows.drain(..) {
            output.loss("The built-in rules come after another source, so they are now in a rule list. Scripts for EMQX do not change them there.")?;
            row.losses.into_iter().try_for_each(|loss| output.loss(loss))?;
            rules.extend(row.rules);
        }
        Ok(rules)
    }
}

fn add_lists(mut blocks: Vec<Block>, chain: &mut MigratedChain) {
    blocks.retain(|block| !block.acl.is_empty());
    for part in blocks.chunks(MAX_RULE_BLOCKS) {
        let blocks: Vec<_> = part.iter().map(Block::to_json).collect();
        let number = 1 + chain.sources.iter().filter(|source| source.backend == "list").count();
        chain.sources.push(AuthenticatorEntry::rule_source(
            format!("acl-{number}"),
            "list",
            json!({"blocks": blocks}),
        ));
    }
}

impl Block {
    fn to_json(&self) -> Value {
        let rules = rule_lines(&self.acl);
        let (Who::Name(owner) | Who::Prefix(owner)) = &self.who else {
            return json!({"rules": rules});
        };
        let variable = match owner.kind {
            NameKind::Username => "username",
            NameKind::ClientId => "clientid",
        };
        let name = Value::from(owner.name.as_str());
        let when = match self.who {
            Who::Prefix(_) if owner.name.is_empty() => format!("{variable} != ''"),
            Who::Prefix(_) => format!("{variable}.startsWith({name})"),
            _ => format!("{variable} == {name}"),
        };
        json!({"when": when, "rules": rules})
    }
}

/// Whether a source of the chain depends on this property of clients.
pub(super) fn any_reads(sources: &[AuthenticatorEntry], variable: &str) -> bool {
    sources.iter().any(|source| {
        let settings = json!(source.settings).to_string();
        AuthenticatorTexts {
            mechanism: &source.mechanism,
            precondition: &source.precondition,
            settings: &settings,
        }
        .reads(variable)
    })
}

/// Gives the sources the user name as a client sends it, as EMQX does.
pub(super) fn use_sent_names(sources: &mut [AuthenticatorEntry], output: &mut MigrationOutput) -> anyhow::Result<()> {
    for source in sources {
        if let Some(Value::Object(settings)) = &mut source.settings {
            settings.insert("use_sent_username".to_owned(), true.into());
            output.loss("As before, some clients can send the user name of another, and get its rules from the sources (`use_sent_username`).")?;
        }
    }
    Ok(())
}
