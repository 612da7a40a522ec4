//! Writes the rules of names, and bans.

use portcullis_model::auth::{AclRule, NameKind};
use portcullis_model::rule_limits::check_rules;

use super::{MigrationOutput, shortened};
use crate::apply_files::{
    BanLine, ListedName, MAX_FIELD_BYTES, MAX_REASON_BYTES, NameRulesLine, is_storable_name, name_key, rule_lines,
};

pub(super) const BANS_FILE: &str = "bans.ndjson";

/// A user name or a client ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RuleOwner {
    pub(crate) kind: NameKind,
    pub(crate) name: String,
}

impl MigrationOutput {
    /// A name is banned if its rules cannot be stored, because without them it could be allowed more.
    pub(crate) fn name_rules(
        &mut self,
        file: &str,
        namespace: &str,
        owner: &RuleOwner,
        acl: &[AclRule],
    ) -> anyhow::Result<()> {
        if acl.is_empty() || owner.name.is_empty() {
            return Ok(());
        }
        let name = ListedName::new(owner.kind, &owner.name);
        if let Some(why) = why_unstorable(&owner.name, acl) {
            self.loss(format!(
                "The {} `{}` is banned in place of its rules: it {why}.",
                name_key(owner.kind),
                shortened(&owner.name)
            ))?;
            return self.ban(name, None, "its rules could not be migrated");
        }

        self.report.rules += acl.len() as u64;
        let line = NameRulesLine {
            name,
            rules: rule_lines(acl),
            namespace: namespace.to_owned(),
        };
        self.json_line(file, &line)
    }

    pub(crate) fn ban(&mut self, name: ListedName, until: Option<jiff::Timestamp>, reason: &str) -> anyhow::Result<()> {
        let value = name.as_str();
        if value.is_empty() || value.len() > MAX_FIELD_BYTES || value.contains('\0') {
            return self.loss(format!(
                "The ban of `{}` is left out: a ban has 1 to {MAX_FIELD_BYTES} bytes, and no NUL.",
                shortened(value)
            ));
        }
        let mut reason = reason.replace(char::is_control, " ");
        reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
        let until = until.map(|until| until.to_string());

        self.report.bans += 1;
        self.json_line(BANS_FILE, &BanLine { name, reason, until })
    }
}

fn why_unstorable(name: &str, acl: &[AclRule]) -> Option<String> {
    if let Some(fault) = check_rules(acl).first() {
        return Some(fault.why.clone());
    }
    if !is_storable_name(name) {
        return Some("is too long or has control characters".to_owned());
    }
    None
}
