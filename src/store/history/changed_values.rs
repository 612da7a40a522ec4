//! The old and new values in the record of a change, for users and rule sets, which have no versions.

use portcullis_model::auth::{Feature, GLOBAL_CHAIN, RuleSet, RuleSetKind, Timestamp, UserChange, UserRecord};
use serde::{Deserialize, Serialize};

use crate::command::{Command, SetRuleSets, UpdateUser};
use crate::error::StoreError;
use crate::state::key;
use crate::state::transaction::Transaction;

/// A longer value is cut.
const MAX_VALUE_BYTES: usize = 1 << 10;
/// The values of one change have at most this size together, because each node holds 10,000 changes in memory.
const MAX_CHANGE_BYTES: usize = 4 << 10;

/// A changed field. Both values are empty for passwords and attributes, which viewers may not see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedValue {
    /// A name such as `groups` or `rule 3`. If a change has several objects, it is `OBJECT: FIELD`.
    pub field: String,
    pub before: String,
    pub after: String,
}

impl ChangedValue {
    pub(crate) fn ends_overlap(&self) -> bool {
        self.field.ends_with("overlap") && self.after == "0s"
    }
}

impl ChangedValue {
    /// This field ends the values of a change that has too many.
    pub const OMITTED: &str = "omitted";
    /// The values of this field are milliseconds since 1970.
    pub const EXPIRY: &str = "expires_at";

    /// Names a rule set among the objects of a change.
    pub fn rule_set_name(chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> String {
        let mut text = match (kind, namespace) {
            (RuleSetKind::Namespace, _) => format!("namespace {namespace}"),
            (_, "") => format!("{} {name}", kind.noun()),
            _ => format!("{} {name} in {namespace}", kind.noun()),
        };
        if chain != GLOBAL_CHAIN {
            text += &format!(" (chain {chain})");
        }
        text
    }

    /// Compares two lists of rules by position. The equal rules at their ends do not count, so an inserted rule is one change.
    pub fn of_rules<T: PartialEq + ToString>(before: &[T], after: &[T]) -> Vec<Self> {
        let ends = before.iter().rev().zip(after.iter().rev());
        let equal_end = ends.take_while(|(old, new)| old == new).count();
        let mut old_rules = before.iter().take(before.len() - equal_end);
        let mut new_rules = after.iter().take(after.len() - equal_end);
        let mut values = Vec::new();
        for number in 1..=old_rules.len().max(new_rules.len()) {
            let old = old_rules.next();
            let new = new_rules.next();
            if old != new {
                values.push(Self {
                    field: format!("rule {number}"),
                    before: old.map(T::to_string).unwrap_or_default(),
                    after: new.map(T::to_string).unwrap_or_default(),
                });
            }
        }
        values
    }
}

/// The values of a command that `tx` has just applied.
pub(crate) fn of_command(tx: &Transaction<'_>, command: &Command) -> Result<Vec<ChangedValue>, StoreError> {
    if !tx.has(Feature::ChangedValues) {
        return Ok(Vec::new());
    }
    let mut list = ValueList::default();
    match command {
        Command::CreateUsers(command) => {
            if let Some((_, user)) = command.users.first() {
                list.compare("groups", "", &user.groups.join(", "));
                list.compare("client_id", "", &user.client_id);
            }
        }
        Command::UpdateUser(command) => list.add_user(tx, command)?,
        Command::RotatePasswords(command) => {
            list.add("password", "", "");
            list.add("overlap", "", &format!("{}s", command.overlap_ms.div_ceil(1000)));
        }
        Command::SetRuleSets(command) => {
            list.names_objects = command.sets.len() > 1;
            list.add_rule_sets(tx, command)?;
        }
        Command::ApplyConfiguration(all) => {
            list.names_objects = true;
            for step in &all.steps {
                if let Command::SetRuleSets(command) = &step.command {
                    list.add_rule_sets(tx, command)?;
                }
            }
        }
        _ => {}
    }
    Ok(list.values)
}

#[derive(Default)]
struct ValueList {
    values: Vec<ChangedValue>,
    bytes: usize,
    /// Whether each field begins with the name of its rule set.
    names_objects: bool,
}

impl ValueList {
    const fn is_full(&self) -> bool {
        self.bytes > MAX_CHANGE_BYTES
    }

    fn add(&mut self, field: &str, before: &str, after: &str) {
        if self.is_full() {
            return;
        }
        let mut value = ChangedValue {
            field: field.to_owned(),
            before: cut(before),
            after: cut(after),
        };
        self.bytes += field.len() + value.before.len() + value.after.len();
        if self.is_full() {
            value = ChangedValue {
                field: ChangedValue::OMITTED.to_owned(),
                before: String::new(),
                after: String::new(),
            };
        }
        self.values.push(value);
    }

    fn compare(&mut self, field: &str, before: &str, after: &str) {
        if before != after {
            self.add(field, before, after);
        }
    }

    fn add_user(&mut self, tx: &Transaction<'_>, command: &UpdateUser) -> Result<(), StoreError> {
        let UpdateUser { key: user, change } = command;
        let key = key::user(&user.chain, &user.authenticator, &user.user_id);
        let Some(old) = tx.get_before::<UserRecord>(&key)? else {
            return Ok(());
        };
        // The pattern names every field, so that the compiler asks about a new one.
        let UserChange {
            disabled,
            is_superuser,
            password,
            old_password,
            groups,
            client_id,
            expires_at,
            attributes,
            acl,
            last_login: _,
            valid_from: _,
            weaker_hash: _,
            #[cfg(feature = "next-version")]
                probe: _,
        } = change.as_ref();
        if let Some(disabled) = disabled {
            self.compare("disabled", &old.disabled.to_string(), &disabled.to_string());
        }
        if let Some(is_superuser) = is_superuser {
            self.compare("is_superuser", &old.is_superuser.to_string(), &is_superuser.to_string());
        }
        if password.is_some() {
            self.add("password", "", "");
        } else if old_password.is_some() && old.old_password_at(tx.at).is_some() {
            self.add("overlap", "", "0s");
        }
        if let Some(groups) = groups {
            self.compare("groups", &old.groups.join(", "), &groups.join(", "));
        }
        if let Some(client_id) = client_id {
            self.compare("client_id", &old.client_id, client_id);
        }
        if let Some(expires_at) = *expires_at {
            self.compare(ChangedValue::EXPIRY, &millis(old.expires_at), &millis(expires_at));
        }
        if attributes.as_ref().is_some_and(|new| *new != old.attributes) {
            self.add("attributes", "", "");
        }
        if let Some(acl) = acl {
            for rule in ChangedValue::of_rules(&old.acl, acl) {
                self.add(&rule.field, &rule.before, &rule.after);
            }
        }
        Ok(())
    }

    fn add_rule_sets(&mut self, tx: &Transaction<'_>, command: &SetRuleSets) -> Result<(), StoreError> {
        let SetRuleSets { chain, namespace, .. } = command;
        for set in &command.sets {
            if self.is_full() {
                break;
            }
            let old = tx.get_before::<RuleSet>(&key::rule_set(chain, namespace, set.kind, &set.name))?;
            let old_rules = old.map(|old| old.acl).unwrap_or_default();
            for mut rule in ChangedValue::of_rules(&old_rules, &set.acl) {
                if self.names_objects {
                    let object = ChangedValue::rule_set_name(chain, namespace, set.kind, &set.name);
                    rule.field = format!("{object}: {}", rule.field);
                }
                self.add(&rule.field, &rule.before, &rule.after);
            }
        }
        Ok(())
    }
}

fn millis(time: Option<Timestamp>) -> String {
    time.map(|time| time.0.to_string()).unwrap_or_default()
}

fn cut(text: &str) -> String {
    match text.split_at(text.floor_char_boundary(MAX_VALUE_BYTES)) {
        (whole, "") => whole.to_owned(),
        (start, _) => format!("{start}…"),
    }
}
