//! Reads rules from the rows of EMQX's tables, documents and hashes.

use std::fmt::Display;

use portcullis_model::auth::{Access, AclRule, Action, FailureScope, ProviderError, SourceAnswer, SourceRule};
use serde_json::Value;

use super::{RuleFormat, strict};
use crate::lookups::account::bad_response;
use crate::lookups::acl;

/// The limit of the rows, and of the rules, that a source returns for one client.
pub(crate) const MAX_ROWS: usize = 10_000;

pub(crate) struct FoundRow {
    /// The place in the answer, counted from 1.
    pub(crate) number: u32,
    pub(crate) fields: Value,
    /// False if the backend has found the row for another spelling of the client's name. Such a row allows nothing.
    pub(crate) is_own: bool,
}

pub(crate) fn own_rows(rows: &[FoundRow]) -> impl Iterator<Item = &FoundRow> {
    rows.iter().filter(|row| row.is_own)
}

/// Fails at a row that cannot be read, because that row could deny.
pub(crate) fn read_rows(rows: &[FoundRow], format: RuleFormat) -> Result<SourceAnswer, ProviderError> {
    let is_strict = format == RuleFormat::EmqxStrict;
    let mut rules = Vec::with_capacity(rows.len());
    for found in rows {
        let row = found.number;
        let read = rules_in(&found.fields);
        if is_strict
            && strict::allows(&found.fields)
            && (read.is_err() || !strict::has_spellings_of_emqx(&found.fields))
        {
            continue;
        }
        let mut read = read.map_err(|why| bad_row(row, why))?;
        if is_strict {
            read = read
                .into_iter()
                .filter_map(strict::without_short_placeholders)
                .collect();
        }
        read.retain(|rule| found.is_own || !rule.allows());
        rules.extend(read.into_iter().map(|rule| SourceRule { row, rule }));
    }
    if rows.len().max(rules.len()) > MAX_ROWS {
        return Err(too_many_rows());
    }
    Ok(SourceAnswer::Rules(rules.into()))
}

fn rules_in(row: &Value) -> Result<Vec<AclRule>, String> {
    let rules = acl::rule(row)?;
    for rule in &rules {
        let topic = rule.topic.strip_prefix("eq ").unwrap_or(&rule.topic);
        if let Err((_, why)) = Access::new(Action::Subscribe, topic).check() {
            return Err(format!("has an invalid topic: it {why}"));
        }
    }
    Ok(rules)
}

/// `why` continues the sentence "row 2 …".
pub(crate) fn bad_row(row: u32, why: impl Display) -> ProviderError {
    bad_response(format!("row {row} {why}")).about(FailureScope::Record)
}

pub(crate) fn too_many_rows() -> ProviderError {
    bad_response(format!("the answer has more than {MAX_ROWS} rows or rules")).about(FailureScope::Record)
}

/// A client must not escape its rules by a value with which they cannot be looked up.
pub(crate) fn unusable_value(why: &str) -> ProviderError {
    bad_response(format!("the source cannot be asked: {why}")).about(FailureScope::Login)
}
